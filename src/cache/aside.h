/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removing caches without anybody waiting for it. A folder is first renamed to `removed-...` beside
 * the others, which is done at once, and its files are unlinked afterwards. Its `lock` is held
 * meanwhile; what nobody holds was left by a process that was killed, and anybody may go on.
 */
#ifndef ZC_CACHE_ASIDE_H
#define ZC_CACHE_ASIDE_H

#include "base/base.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdatomic.h>

/* Opens a folder, but not by a link. As openat(2). */
static inline int folder_open(int dir, const char *name)
{
    return openat(dir, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}
/* The same to be listed. NULL and errno. */
DIR *folder_list(int dir, const char *name);
/* Its next name but "." and "..". NULL at the end, and for NULL. */
const char *folder_next(DIR *d);
void folder_close(DIR **d);
#define autodir __attribute__((cleanup(folder_close)))

#define ASIDE_NAME_MAX 40
void aside_name(char out[ASIDE_NAME_MAX]);
bool aside_is_name(const char *name);
/* Renames `name` in the directory `dir`; out gets the new name. */
int aside_put(int dir, const char *name, char out[ASIDE_NAME_MAX]);

/* `stop` ends those below between two files, and has them work on one thread only. It may be
   NULL. */

/* Removes a folder or file; take_lock: its lock, if the caller holds that, else -1. Returns when
   all is gone: 0; -EWOULDBLOCK: another process removes it; -ECANCELED: stopped. */
int aside_remove(int dir, const char *name, int take_lock, _Atomic bool *stop);
/* Removes what is in the open folder but for its lock. */
int aside_clear(int folder, _Atomic bool *stop);
/* Removes all that was put aside in `dir`. *removed counts them. Returns how many others are
   removing, or -ECANCELED. */
int aside_sweep(int dir, _Atomic bool *stop, unsigned *removed);

#endif
