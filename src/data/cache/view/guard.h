/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The guard that protects the layers of a kernel view from deletion while they are mounted.
 *
 * If a layer loses a directory, overlayfs fails its listing with ENOENT, which the C library reports
 * as the end of the directory. Containers and working directories can keep an overlay after its
 * daemon has exited, and no mount table need show it. Every overlay references the FUSE superblock,
 * though, and sysfs has an entry for as long as that exists. The guard is a symbolic link in the cache
 * directory whose text identifies that entry, so any process can test it.
 *
 * `dir` is the descriptor of a cache directory. Any thread may call these functions.
 */
#ifndef ZC_CACHE_VIEW_GUARD_H
#define ZC_CACHE_VIEW_GUARD_H

#include "base/base.h"

#include <sys/types.h>

/* Records that new layers are not mounted yet, unless there is a guard. */
void view_guard_init(int dir);
/* Guards the layers for the lifetime of the FUSE file system with this device number. Returns 0 or
 * a negative errno. */
int view_guard_set(int dir, dev_t device);
/* Returns true if the layers may still be mounted. */
bool view_guard_holds(int dir);
/* Returns true for the entries of a cache directory that are the guard or contain layers. */
bool view_guard_covers(const char *name);

#endif
