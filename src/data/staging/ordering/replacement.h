/* SPDX-License-Identifier: Apache-2.0 */
/* Deferred renames onto an unsent file. The caller has paused both files, and holds the content
 * lock of the renamed one. */
#ifndef ZC_STAGE_REPLACEMENT_H
#define ZC_STAGE_REPLACEMENT_H

#include "data/staging/ordering/overwrite.h"

/* The state that the renamed file inherits from its target. */
struct replacement {
    struct zc_staged *target;
    bool keeps;              /* the target is uploaded too */
    struct stage_turn *turn; /* with a reference */
    struct staged_precondition precondition;
    int64_t position, covered_ns;
};

/* Prepares the rename of f to `path`, the path of r->target. Returns -EAGAIN if it cannot be
 * deferred. After a success, the caller must call replacement_end. */
[[nodiscard]] int replacement_begin(struct replacement *r, struct zc_staged *f, const char *path);
/* Gives f the values that its recovery record needs under the new path. Under its lock. */
void replacement_inherit(const struct replacement *r, struct zc_staged *f);
/* Makes f the next save of the target's path, unless the rename has failed with `err`. */
void replacement_end(const struct replacement *r, struct zc_staged *f, int err);

#endif
