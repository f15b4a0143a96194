/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The flock(2) locks of a mount with --global-locks. An exclusive lock on a lock file also needs a
 * lease in the store, and so excludes other mounts. All other locks behave as in the kernel.
 * docs/design/locks.md explains the design.
 *
 * Paths are relative to the mount. Any thread may call these functions, and they do not block
 * unless their comment says so.
 */
#ifndef ZC_LOCKS_H
#define ZC_LOCKS_H

#include "backend/backend.h"

#define ZC_LOCKS_DIRECTORY ".zcache/locks" /* of the leases, relative to the source */

struct zc_locks;
struct zc_locks_source;

/* ------------------------------------------------------------------ lifecycle */

/* Returns a paused table, or NULL without memory. */
struct zc_locks *zc_locks_new(void);

/* The side that faces the applications. The callbacks run without locks, except `is_named`. */
struct zc_locks_frontend {
    /* Ends a request for which zc_locks_lock has returned -EINPROGRESS. */
    void (*reply)(void *user, uint64_t request, int err);
    /* Waits briefly, and returns true if the kernel has dropped all expired names. Optional. */
    bool (*await_expiry)(void *user);
    /* Returns true if the inode is the one that its path leads to. Needed for zc_locks_inode_at. */
    bool (*is_named)(void *user, uint64_t inode);
    void *user;
};
/* Sets the front end and the journal, after the first sources were added. `journal` is the result
 * of a previous daemon's zc_locks_journal, which the table takes, or -1 for a new mount. With
 * `crashed`, that daemon's waiting requests are dropped, because the kernel sends them again.
 * Returns 0 or a negative errno. */
int zc_locks_open(struct zc_locks *all, const struct zc_locks_frontend *frontend, int journal,
                  bool crashed);
/* Returns the descriptor of the memory file that always has all locks and waiting requests. */
int zc_locks_journal(const struct zc_locks *all);
/* Pauses or resumes the background work. A paused table sends no request or reply, and does not
 * change the journal by itself. Pausing blocks briefly, but does not wait for a store. */
void zc_locks_pause(struct zc_locks *all, bool pause);
/* Fails all waiting requests with `err`. */
void zc_locks_fail_waiters(struct zc_locks *all, int err);
/* Releases the leases of all sources like zc_locks_remove_source, and ends the threads. The sources
 * must still be removed. Accepts NULL. */
void zc_locks_stop(struct zc_locks *all);
/* Frees a stopped table without sources. Accepts NULL. */
void zc_locks_free(struct zc_locks *all);

/* ------------------------------------------------------------------ sources */

/* The table does not copy the strings. They and the backend must outlive the source. */
struct zc_locks_source_config {
    const char *at;        /* the source's path in the mount */
    const char *directory; /* of the leases, relative to the source */
    /* A store without retries or queues, whose connections nothing else uses. */
    struct zc_backend *be;
    int64_t timeout_ns; /* a lock fails with -ENOLCK after the store has failed for this long */
    /* Expires the cached names of the source. Optional. */
    void (*expire)(void *user);
    void *user;
};

/* Checks, without a request, that a store has what leases need. Returns 0, or -ENOTSUP with a
 * message. */
int zc_locks_check_traits(const struct zc_backend *be, struct zc_error *err);
/* Tests that the store evaluates the preconditions of writes in the directory of the leases. Blocks.
 * Returns 0, or a negative errno with a message. */
int zc_locks_probe(struct zc_backend *be, const char *directory, struct zc_error *err);
/* Returns 0 or -ENOMEM. */
int zc_locks_add_source(struct zc_locks *all, const struct zc_locks_source_config *cfg,
                        struct zc_locks_source **out);
/* Fails the source's waiting requests, releases its leases and frees it. Its locks remain as local
 * locks. Blocks for the store, but only for some seconds. */
void zc_locks_remove_source(struct zc_locks *all, struct zc_locks_source *source);

/* ------------------------------------------------------------------ locks */

enum zc_lock_mode { ZC_LOCK_NONE, ZC_LOCK_SHARED, ZC_LOCK_EXCLUSIVE };

/* An open file description. */
struct zc_lock_file {
    uint64_t id;      /* unique among the open files of all daemons of the mount */
    uint64_t inode;   /* as the kernel knows it */
    const char *path; /* NULL if it is unknown */
};

/* Reports an open. The table follows lock files from then on, through renames and crashes. */
void zc_locks_opened(struct zc_locks *all, const struct zc_lock_file *file);
/* Reports the last close of any file, which releases its lock. */
void zc_locks_closed(struct zc_locks *all, uint64_t id);

/* Implements flock(2). Returns 0, -EWOULDBLOCK, -ENOLCK, or -EINPROGRESS if the front end gets the
 * result for `request`, possibly before this call returns. Even without `blocks`, a request waits
 * for the store. */
int zc_locks_lock(struct zc_locks *all, const struct zc_lock_file *file, enum zc_lock_mode mode,
                  bool blocks, uint64_t request);
/* Ends a request with -EINTR if it is waiting. A request that does not block gets some time to
 * finish, because applications do not expect that error from it. */
void zc_locks_interrupt(struct zc_locks *all, uint64_t request);

/* Returns the inode of the open lock file at a path, or 0. Call it before the path is removed or
 * replaced, and pass the result to the next functions. */
uint64_t zc_locks_inode_at(struct zc_locks *all, const char *path);
/* Report an unlink or a rename of this mount, before the application gets the result. */
void zc_locks_unlinked(struct zc_locks *all, const char *path, uint64_t inode);
void zc_locks_renamed(struct zc_locks *all, const char *from, const char *to, uint64_t replaced);

/* ------------------------------------------------------------------ status */

#define ZC_LOCKS_STATS(S)                                                                          \
    S(held, GAUGE, COUNT, "lock files that this mount holds")                                      \
    S(awaited, GAUGE, COUNT, "lock files for whose leases applications wait")                      \
    S(acquired, COUNTER, COUNT, "leases that this mount has acquired")                             \
    S(taken_over, COUNTER, COUNT, "of these, leases that another mount had stopped renewing")      \
    S(lost, ERRORS, COUNT, "leases that were lost while an application held the lock file")
struct zc_locks_stats {
    ZC_STAT_MEMBERS(ZC_LOCKS_STATS)
};
extern const struct zc_stat_table zc_locks_stat_table;

struct zc_lock_status {
    const char *path;
    const char *state;  /* "held", "awaited" or "lost" */
    unsigned waiters;   /* requests on this mount */
    const char *holder; /* the host of another mount that holds the lease; "" if none is known */
    const char *error;  /* why requests to the store fail, or "" */
};
/* Fills in the statistics, and calls fn, under the table's lock, for each lock file that is held or
 * awaited. */
typedef void zc_lock_status_fn(void *user, const struct zc_lock_status *status);
void zc_locks_status(struct zc_locks *all, struct zc_locks_stats *out, zc_lock_status_fn *fn,
                     void *user);

#endif
