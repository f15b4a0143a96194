/* SPDX-License-Identifier: Apache-2.0 */
/* The position of a rewritten file among deferred renames. */
#ifndef ZC_STAGE_REWRITE_H
#define ZC_STAGE_REWRITE_H

#include "data/staging/stage.h"

/* Keeps the previous save of a file that is about to be sealed, and gives the file the last
 * position, if a deferred rename lies between them. The caller holds only the content lock. */
void rewrite_choose_position(struct zc_staged *f);
/* Returns true if the file's upload may have to wait for a deferred rename. The caller holds only
 * the content lock. */
bool rewrite_follows_rename(struct zc_staged *f);
/* Like overwrite_detach_previous, but leaves f the saves that are kept. */
struct zc_staged *rewrite_detach_superseded(struct zc_staged *f);
/* Makes `previous` the previous save of f and returns true, if it was kept for f. Both are recovered
 * files of one path that have no source yet. Without locks. */
bool rewrite_relink(struct zc_staged *f, struct zc_staged *previous);

#endif
