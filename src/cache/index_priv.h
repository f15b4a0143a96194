/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of the index share: index.c (open), index_read.c, index_writer.c (queue and its
 * thread), index_check.c (seal, salvage), index_guard.c (failing disks) and index_env.c (LMDB). */
#ifndef ZC_CACHE_INDEX_PRIV_H
#define ZC_CACHE_INDEX_PRIV_H

#include "cache/index.h"

#include <limits.h>
#include <lmdb.h>
#include <pthread.h>
#include <stdatomic.h>

#define INDEX_LISTINGS 256
#define INDEX_READERS 512 /* at a time */

struct index_dbs {
    MDB_dbi obj, loc, lst, meta;
};

struct index_queue {
    uint8_t *p;
    size_t len, cap;
    uint64_t last; /* number of its last record */
};

struct zc_index {
    MDB_env *env;
    struct index_dbs db;
    char path[PATH_MAX], lock_path[PATH_MAX]; /* of index.mdb, and of LMDB's table of readers */
    uint64_t map_size;
    /* Read-held around every transaction, write-held to grow the map: LMDB allows that only between
     * them. */
    pthread_rwlock_t map;

    pthread_mutex_t lock; /* all below; innermost, never held over LMDB */
    pthread_cond_t wake;  /* the writer's */
    pthread_cond_t done;  /* a batch was applied */
    struct index_queue queue;
    uint64_t pushed, applied; /* numbers of records */
    /* Numbers of the last pushed records that touched a listing, by the directory's digest. */
    uint64_t listing[INDEX_LISTINGS];
    bool urgent, stop, broken;
    bool started;
    pthread_t thread;
    int64_t sealed_ns, seal_as_of_ns; /* see index.h */

    _Atomic bool lost;        /* the disk could not be read: LMDB must not be called any more */
    _Atomic(char *) map_at;   /* where LMDB's map lies; NULL: unknown */
    _Atomic uint64_t touched; /* about so many bytes became resident since index_trim */
};

/* LMDB's code -> negative errno. */
int index_errno(int rc);
/* env is closed by the caller. `flags` are added to MDB_NOSUBDIR. */
int index_env_open(const char *path, uint64_t map_size, unsigned flags, MDB_env **out);
int index_dbs_open(MDB_txn *txn, bool create, struct index_dbs *db);
/* Calls fn for the records whose keys begin with the digest (NULL: for all), in their order. Stops
   on a non-zero return and returns it; else 0 or negative errno. */
int index_walk(MDB_txn *txn, MDB_dbi db, const struct zc_digest *of,
               int (*fn)(void *arg, const MDB_val *key, const MDB_val *val), void *arg);
/* Where this process has mapped a file, and how much of it; NULL: it has not. */
char *index_mapped(const char *path, size_t *len);
/* Finds out where the map lies: after it was made or moved. */
void index_find_map(struct zc_index *x);
/* A look at one cold page of a file makes its neighbours resident, too (fault_around_bytes). */
#define INDEX_FAULT_BYTES (64 * ZC_KIB)
/* Counts bytes of the map that were looked at, and when that is much, drops its pages from this
   process's resident set; they stay in the page cache. */
void index_touched(struct zc_index *x, uint64_t bytes);

/* Calls fn, which may call LMDB. -EIO when the disk could not read what LMDB has mapped, then or
   before. fn does not go on then: it must hold no lock and change nothing that the caller looks at
   after an error. What it had allocated is lost. */
int index_guarded(struct zc_index *x, int (*fn)(struct zc_index *x, void *arg), void *arg);
/* Called before: others may have set the signal's action since the last time. */
void index_guard_install(void);
/* For what fn calls that is not LMDB and must not be left in its middle. It must not look at what
   LMDB has mapped. */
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

/* 1: the seal at `path`.sum fits the file; 0: there is no seal; -EBADMSG: there is one that does
   not fit. Removes it. same_boot: sealed as trusted since the machine started. */
int index_seal_check(const char *path, bool *same_boot, int64_t *sealed_ns);
/* as_of_ns: the time that it tells, if not its own; 0: none. */
int index_seal_write(const char *path, bool trusted, int64_t as_of_ns);
/* Has a child make a new file from the records of the old one. 0; -EBADMSG: unreadable; -ENOSPC and
 * other errors that say nothing of the file. */
int index_salvage(const char *path, uint64_t map_size);

#endif
