/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the index, shared by index.c (open), index_read.c, index_writer.c (write
 * queue and thread), index_check.c (seal, salvage), index_guard.c (disk failures) and index_env.c
 * (LMDB). */
#ifndef ZC_CACHE_INDEX_PRIV_H
#define ZC_CACHE_INDEX_PRIV_H

#include "data/cache/index.h"
#include "data/cache/index_queue.h"

#include <limits.h>
#include <lmdb.h>
#include <pthread.h>
#include <stdatomic.h>

#define INDEX_READERS 512 /* maximum number of concurrent readers */

struct index_dbs {
    MDB_dbi obj, loc, lst, meta;
};

struct zc_index {
    MDB_env *env;
    struct index_dbs db;
    char path[PATH_MAX], lock_path[PATH_MAX]; /* index.mdb, and LMDB's reader table */
    uint64_t map_size;
    /* Held for reading around every transaction, and for writing to grow the map, because LMDB
     * allows growth only while no transaction is open. */
    pthread_rwlock_t map;

    pthread_mutex_t lock; /* protects the members below; innermost, never held over LMDB calls */
    pthread_cond_t wake;  /* wakes the writer thread */
    pthread_cond_t done;  /* signaled when a batch has been applied */
    struct index_queue queue;
    size_t max_backlog; /* bytes at which index_throttle waits */
    bool urgent, stop, broken;
    bool started;
    pthread_t thread;
    int64_t sealed_ns, seal_as_of_ns; /* see index.h */

    _Atomic bool lost;        /* the map is unreadable or gone, so LMDB must not be called */
    _Atomic(char *) map_at;   /* address of LMDB's map; NULL if unknown */
    _Atomic uint64_t touched; /* estimate of bytes faulted in since the map was last trimmed */
};

/* Converts an LMDB result code to a negative errno. */
int index_errno(int rc);
/* Opens an LMDB environment with MDB_NOSUBDIR plus `flags`. The caller closes it. */
int index_env_open(const char *path, uint64_t map_size, unsigned flags, MDB_env **out);
int index_dbs_open(MDB_txn *txn, bool create, struct index_dbs *db);
/* Calls fn, in key order, for each record whose key starts with the digest `of` (NULL: every
 * record). If fn returns non-zero, the iteration stops and that value is returned. Otherwise
 * returns 0 or a negative errno. */
int index_walk(MDB_txn *txn, MDB_dbi db, const struct zc_digest *of,
               int (*fn)(void *arg, const MDB_val *key, const MDB_val *val), void *arg);
/* Returns the address at which this process has mapped the file and stores the length in *len.
 * Returns NULL if the file is not mapped. */
char *index_mapped(const char *path, size_t *len);
/* Updates x->map_at. Call it after LMDB has created or moved its map. */
void index_find_map(struct zc_index *x);
/* The bytes that one page fault maps, because the kernel also maps neighboring pages
 * (fault_around_bytes). */
#define INDEX_FAULT_BYTES (64 * ZC_KIB)
/* Accounts for accessed bytes of LMDB's map. Past a threshold, drops the map's pages from this
 * process's resident set; they stay in the page cache. */
void index_touched(struct zc_index *x, uint64_t bytes);

/* Calls fn, which may call LMDB, with protection against SIGBUS. Returns -EIO if a disk read of
 * LMDB's map fails during this call or has failed earlier. Such a failure aborts fn midway, so fn
 * must hold no lock and must not modify anything that the caller reads after an error. Memory that
 * fn allocated is leaked. */
int index_guarded(struct zc_index *x, int (*fn)(struct zc_index *x, void *arg), void *arg);
/* Installs the SIGBUS handler. Call it before using the guard, because other code may have replaced
 * the handler. */
void index_guard_install(void);
/* Suspends the SIGBUS guard for a call, made inside index_guarded, that must not be aborted midway.
 * The call must not use LMDB or access its map. */
#define INDEX_UNGUARDED(call)                                                                      \
    ({                                                                                             \
        void *guard_ = index_guard_pause();                                                        \
        int r_ = (call);                                                                           \
        index_guard_resume(guard_);                                                                \
        r_;                                                                                        \
    })
void *index_guard_pause(void);
void index_guard_resume(void *out);

int index_writer_start(struct zc_index *x);
void index_writer_stop(struct zc_index *x);

/* Validates and then removes the seal file of the index at `path`. Returns 1 if the seal matches
 * the index, 0 if there is no seal, or -EBADMSG if it does not match. *same_boot is set if the
 * index was sealed as trusted since the last boot. */
int index_seal_check(const char *path, bool *same_boot, int64_t *sealed_ns);
/* Writes the seal file. If `as_of_ns` is not 0, it is recorded as the shutdown time instead of the
 * current time. */
int index_seal_write(const char *path, bool trusted, int64_t as_of_ns);
/* Rebuilds the index in a child process by copying its records to a new file. Returns 0, -EBADMSG
 * if the index is unreadable, or another error such as -ENOSPC, which does not imply damage. */
int index_salvage(const char *path, uint64_t map_size);

#endif
