/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The `lock` file of a cache directory. An flock(2) on it shows that a daemon uses the directory,
 * and its text describes that daemon and the cache:
 *
 *     zcache 1
 *     ending 0            1 once the daemon has started to shut down
 *     pid 4711
 *     keep 1              the directory outlives its daemon
 *     chunk 4194304       chunk size in bytes
 *     machine 0           on a shared file system: the owning machine's ID, in hex
 *     inode 1234          this file's inode number, which reveals a copied directory
 *     read-only 1         the daemon does not use the staging directory; absent before 0.7
 *     shares 1            the daemon thaws a file before it changes it (store.h); absent before 0.11
 *     identity s3://...   the cache's identity, up to the end of the line
 *     removing 0 0        present only during removal; earlier releases wrote their progress here
 */
#ifndef ZC_CACHE_LOCK_FILE_H
#define ZC_CACHE_LOCK_FILE_H

#include "base/base.h"

#define MARKER_NAME "lock"
#define MARKER_TEXT 4096

struct marker {
    bool keep, ending, removing, read_only, shares;
    long pid;
    uint64_t chunk, machine, inode; /* 0 if absent from the file */
    char identity[MARKER_TEXT];     /* truncated if longer */
};

/* Parses a lock file. Returns false if it is not a zcache lock file. */
bool marker_read(int fd, struct marker *out);
/* Writes the lock file from m->keep, m->chunk, m->machine, m->read_only and `identity`. The other
 * fields are filled in automatically. */
int marker_write(int fd, const struct marker *m, const char *identity);
int marker_ending(int fd);
/* If no daemon holds the lock, sets "read-only", and leaves a shared lock on `fd`. A process that locks
 * the directory only to remove it is then not mistaken for a daemon that has its staged files. */
void marker_note_no_writer(int fd);
/* Appends the line that marks the directory as being removed. */
void marker_removing(int fd);

/* Tries to lock `fd`. Returns 1 if it is locked and is still the directory's lock file, 0 if the
 * file has been unlinked or replaced, or -EWOULDBLOCK if another process holds the lock. */
int marker_lock(int dir_fd, int fd);

#endif
