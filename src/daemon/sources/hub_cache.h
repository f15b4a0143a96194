/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The layout of --hub-cache, which is that of a repository in the Hub client's cache:
 *
 *     PATH/refs/REVISION       the commit
 *     PATH/snapshots/COMMIT/   the repository's files
 *
 * Each of the two directories is a source of the vfs. The files therefore keep their paths within the
 * source, from which caches and other nodes derive their identities, whatever the layout.
 */
#ifndef ZC_DAEMON_HUB_CACHE_H
#define ZC_DAEMON_HUB_CACHE_H

#include "daemon/internal.h"

/* Returns the value of s->root for a source whose commit, if it has one, is known. The caller frees
 * it; NULL without memory. */
char *zc_hub_cache_root(const struct zc_daemon_source *s);
/* Adds the source to the vfs as s->vfs, and with --hub-cache also its refs. Fails like
 * zc_vfs_source_add, and then adds nothing. */
int zc_hub_cache_add(struct zc_daemon *d, struct zc_daemon_source *s,
                     const struct zc_vfs_source_config *files, struct zc_error *err);
/* Removes the source's refs from the vfs, if it has any, even if they are open. */
void zc_hub_cache_remove_refs(struct zc_daemon *d, struct zc_daemon_source *s);

#endif
