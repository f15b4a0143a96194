/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deferred removal of cache directories, and helpers for reading directories.
 *
 * A directory is first moved to the trash: it is renamed to `removed-...` in the same parent, which
 * is instantaneous. Its files are unlinked later. The process that removes it holds its `lock` file
 * meanwhile. An unlocked `removed-...` directory was left by a killed process, and any process may
 * finish removing it.
 *
 * Layers that are still mounted (view/guard.h) lose only their files. The remaining directories are
 * renamed to `mounted-...`, which earlier releases ignore, until a sweep finds them unmounted.
 */
#ifndef ZC_CACHE_TRASH_H
#define ZC_CACHE_TRASH_H

#include "base/base.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdatomic.h>

/* Opens a directory without following a symbolic link. Returns the same as openat(2). */
static inline int cache_dir_open(int dir, const char *name)
{
    return openat(dir, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}
/* Opens a directory for reading without following a symbolic link. Returns NULL and sets errno on
 * failure. */
DIR *cache_dir_list(int dir, const char *name);
/* Returns the next entry name, skipping "." and "..". Returns NULL at the end or if `d` is NULL. */
const char *cache_dir_next(DIR *d);
void cache_dir_close(DIR **d);
#define autodir __attribute__((cleanup(cache_dir_close)))

#define TRASH_NAME_MAX 40
void trash_name(char out[TRASH_NAME_MAX]);
bool trash_is_name(const char *name);
/* Moves the entry `name` of the directory `dir` to the trash and stores its new name in `out`. */
int trash_put(int dir, const char *name, char out[TRASH_NAME_MAX]);

/* In the functions below, `stop` is an optional cancellation flag that is checked between files. If
 * it is given, the removal uses only one thread. */

/* Removes a directory tree or a file. `take_lock` is the directory's lock file if the caller holds
 * it, else -1; this function closes it. Returns 0 when everything is removed, -EWOULDBLOCK if
 * another process is removing the directory, or -ECANCELED if `stop` was set. */
int trash_remove(int dir, const char *name, int take_lock, _Atomic bool *stop);
/* Removes the cache `name` unless it is locked, which gives -EWOULDBLOCK. */
int trash_remove_cache(int dir, const char *name);
/* Removes everything in the open directory except its lock file. */
int trash_clear(int dir_fd, _Atomic bool *stop);
/* Removes all `removed-...` entries of `dir` and adds their number to *removed. Returns the number
 * of entries that other processes are removing, or -ECANCELED. */
int trash_sweep(int dir, _Atomic bool *stop, unsigned *removed);

#endif
