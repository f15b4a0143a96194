/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the lock table. zc_locks.lock protects all of these structs, and every
 * function below needs it unless its comment says otherwise. */
#ifndef ZC_LOCKS_INTERNAL_H
#define ZC_LOCKS_INTERNAL_H

#include "base/lock.h"
#include "base/worker.h"
#include "fs/locks/journal.h"
#include "fs/locks/locks.h"
#include "fs/locks/object.h"

#define LOCKS_BUCKETS 1021

struct zc_locks_source {
    struct zc_list link; /* in zc_locks.sources */
    struct zc_locks_source_config cfg;
    struct zc_list leases;
    bool leaving;   /* it is being removed, and its locks need no leases any more */
    bool abandoned; /* its removal has stopped waiting for the store */
    bool logged_shared, logged_exclusive; /* that such a lock stays local */
    int64_t throttled_ns;                 /* when the store last delayed a write */
    /* Expiries of the source's names are numbered, so that several leases can share one. */
    uint64_t expiry_wanted, expiry_begun;
    bool expiring; /* cfg.expire is running */
};

/* The lease of one path, which all locks on that path share. */
struct path_lease {
    struct zc_list link; /* in zc_locks_source.leases */
    struct zc_locks_source *source;
    char *path;   /* of the lock file */
    char *object; /* of the lease, relative to the source */
    uint32_t slot;
    struct lease state;
    unsigned holders, waiters;
    bool awaited;             /* a waiter lacks only the lease; valid during a pass of the worker */
    bool lost;                /* since the current holders got their locks */
    uint64_t expiry;          /* the number of the expiry that it waits for, or 0 */
    char mark[ZC_MARK_BYTES]; /* of its last write */
    struct zc_req *request;   /* for `state`, while in flight */
    char *error;              /* the message of the last failure, or NULL */
    int64_t denied_ns;        /* when a request last failed in a way that retries cannot fix */
    /* Another mount that holds the lease. */
    struct lease_holder {
        char mark[ZC_MARK_BYTES];
        char host[OBJECT_HOST_BYTES];
        char version[ZC_VERSION_MAX + 1]; /* as a GET takes it */
        uint64_t size;
        int64_t read_ns; /* when to download the lease for its host; INT64_MAX: not any more */
        struct zc_req *request;
    } holder;
};

/* An open file that is a lock file, or that flock(2) has been called on. */
struct open_file {
    struct zc_list id_link;    /* in zc_locks.by_id */
    struct zc_list inode_link; /* in zc_locks.by_inode, while it has a lock */
    struct zc_list path_link;  /* in zc_locks.by_path, while it has a path */
    uint64_t id, inode;
    uint32_t slot;
    char *path;    /* NULL unless it is a lock file */
    bool unlinked; /* by this mount, so the path that the front end reports is out of date */
    enum zc_lock_mode mode;
    struct path_lease *lease; /* of its lock, or NULL */
};

struct waiter {
    struct zc_list link; /* in zc_locks.waiters, and then in a list of replies */
    uint64_t request;
    uint32_t slot;
    struct open_file *file;
    enum zc_lock_mode mode;
    struct path_lease *lease; /* NULL if it needs none */
    bool lost_source;         /* it needs a lease, but this daemon lacks the source */
    bool blocks, interrupted;
    int64_t since_ns;
    int result;
};

struct zc_locks {
    pthread_mutex_t lock;   /* precedes the locks of the vfs */
    pthread_cond_t changed; /* a lease, a request or an expiry of a leaving source has ended */
    struct zc_locks_frontend frontend;
    struct journal journal;
    char secret[ZC_MARK_BYTES]; /* the same in all daemons of the mount */
    struct zc_list sources, waiters;
    struct zc_list by_id[LOCKS_BUCKETS], by_inode[LOCKS_BUCKETS], by_path[LOCKS_BUCKETS];
    _Atomic unsigned ids[LOCKS_BUCKETS]; /* the lengths of by_id, so most closes need no lock */
    unsigned paths;                      /* the number of files in by_path */
    struct zc_worker worker, expirer;
    struct zc_job pass, expire;
    struct zc_locks_stats stats;
};

/* Makes the worker examine all waiters and leases. Needs no lock. */
static inline void locks_wake(struct zc_locks *all)
{
    zc_worker_post(&all->worker, &all->pass, 0);
}

/* ------------------------------------------------------------------ names.c */

/* Returns true if a path, relative to its source, names a lock file. Needs no lock. */
bool name_is_lock_file(const char *path);
/* Returns the part of `path` below `directory`, or NULL if it is not there. Needs no lock. */
const char *name_below(const char *path, const char *directory);
/* Returns the source with leases that contains a path, or NULL. */
struct zc_locks_source *name_source(struct zc_locks *all, const char *path);
/* Returns that source if the path, which may be NULL, is one of its lock files; else NULL. */
struct zc_locks_source *name_lock_source(struct zc_locks *all, const char *path);

/* ------------------------------------------------------------------ path_lease.c */

/* Finds or creates the lease of a lock file. Returns NULL without memory. */
struct path_lease *path_lease_get(struct zc_locks *all, struct zc_locks_source *source,
                                  const char *path);
/* Creates a lease. `slot` is its slot in a previous daemon's journal, or 0. */
struct path_lease *path_lease_new(struct zc_locks *all, struct zc_locks_source *source,
                                  const char *path, uint32_t slot);
void path_lease_set_lost(struct zc_locks *all, struct path_lease *p, bool lost);
void path_lease_free(struct zc_locks *all, struct path_lease *p);

/* ------------------------------------------------------------------ open_file.c */

struct open_file *open_file_find(struct zc_locks *all, uint64_t id);
/* Adds a file without a path, a lock or a slot. Returns NULL without memory. */
struct open_file *open_file_new(struct zc_locks *all, uint64_t id, uint64_t inode);
/* These change only the memory, and open_file_record then writes the journal. The first takes `path`,
 * which may be NULL. */
void open_file_set_path(struct zc_locks *all, struct open_file *f, char *path);
void open_file_set_lock(struct zc_locks *all, struct open_file *f, enum zc_lock_mode mode,
                        struct path_lease *lease);
int open_file_record(struct zc_locks *all, struct open_file *f);
/* Returns true if another open file has a lock that excludes this one. */
bool open_file_conflicts(struct zc_locks *all, const struct open_file *f, enum zc_lock_mode mode);
/* Gives the file a lock, or ZC_LOCK_NONE, and records that. Returns 0 or -ENOLCK. */
int open_file_lock(struct zc_locks *all, struct open_file *f, enum zc_lock_mode mode,
                   struct path_lease *lease);
/* Frees a file without changing the journal. */
void open_file_free(struct zc_locks *all, struct open_file *f);

/* ------------------------------------------------------------------ waiters.c */

/* Adds a copy of the waiter, and records it unless it has a slot. Returns 0 or -ENOLCK. */
int waiter_add(struct zc_locks *all, const struct waiter *waiter);
/* Moves a waiter to `replies`. */
void waiter_end(struct zc_locks *all, struct waiter *w, int result, struct zc_list *replies);
/* Ends the waiters that have a result, sets path_lease.awaited for the others, and lowers *wake_ns
 * to the first timeout. */
void waiters_examine(struct zc_locks *all, int64_t now, struct zc_list *replies, int64_t *wake_ns);
/* Sends and frees the replies. The lock must not be held. */
void waiters_reply(struct zc_locks *all, struct zc_list *replies);

/* ------------------------------------------------------------------ requests.c */

/* Add a request to `unsent`: that of the lease's state machine, or a download of the holder's host
 * if one is due. */
void request_prepare(struct zc_locks *all, struct path_lease *p, struct zc_list *unsent);
void request_prepare_host(struct zc_locks *all, struct path_lease *p, struct zc_list *unsent);
/* Submits the requests. The lock must not be held. */
void requests_submit(struct zc_list *unsent);

/* ------------------------------------------------------------------ worker.c */

/* The jobs zc_locks.pass and zc_locks.expire. They take the lock. */
void locks_run_pass(struct zc_job *job, bool ending);
void locks_run_expiry(struct zc_job *job, bool ending);

/* ------------------------------------------------------------------ restore.c */

/* Loads the journal into an empty table. Returns 0 or a negative errno. */
int locks_restore(struct zc_locks *all, bool crashed);

#endif
