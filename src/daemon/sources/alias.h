/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The alias layer: a backend wrapper that makes a source's writes visible at the other paths of the
 * mount that show the same files. It completes a write only after the directory caches of those
 * sources, and the kernel's, have been invalidated.
 */
#ifndef ZC_DAEMON_ALIAS_H
#define ZC_DAEMON_ALIAS_H

#include "daemon/internal.h"

/* Returns a text that names the place of the source's root among all stores, or NULL without
 * memory. A source lies below another one exactly if its location is a path below the other's.
 * Caller frees. */
char *zc_alias_location(const struct zc_daemon_source *s);
/* Wraps s->be in the alias layer. 0 or -ENOMEM. */
int zc_alias_wrap(struct zc_daemon *d, struct zc_daemon_source *s);

#endif
