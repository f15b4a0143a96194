/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The engine that fetches files before they are read:
 *
 *     paths --(walkers)--> queue --(worker)--> in flight --> closed, or held until it is released
 *
 * Its owners (prefetch.c, warm.c, follow.c) say which files come next and how long each is held.
 * Files start in the order in which they were given. A path keeps its place in the queue while it is
 * looked up, so several walkers may wait for listings at the same time. One worker opens the files,
 * since that may wait for the cache disk.
 *
 * All engines of a vfs share one lock, zc_vfs.ahead_lock, which owners use for their own state, too.
 * Functions are called without it, unless they say otherwise.
 */
#ifndef ZC_VFS_AHEAD_H
#define ZC_VFS_AHEAD_H

#include "base/worker.h"
#include "vfs/vfs.h"

#define AHEAD_PARALLEL 64u /* files in flight, unless the user says otherwise */
#define AHEAD_WALKERS 8u

struct vfs_ahead;
struct vfs_dir;

/* Entries of a directory in a row, which wait in the queue. */
struct ahead_run {
    struct zc_list link;
    struct vfs_dir *d; /* pinned while it is queued; NULL: the place of a path */
    uint32_t from, to;
    uint64_t number; /* of the path that has brought it, from 1 on */
    uint64_t bytes;  /* fetched of a file at most */
};

/* A file that was started. An owner may make it the first member of a larger struct. */
struct ahead_file {
    struct zc_list link; /* vfs_ahead.held, or .released */
    struct vfs_ahead *a;
    struct vfs_dir *d; /* pinned */
    uint32_t index;
    uint64_t number, bytes; /* of its run */
    struct zc_object *o;
    struct zc_objid id; /* needed with vfs_ahead.part only */
    /* The engine's. */
    struct zc_waiter waiter;
    uint64_t pos, wanted; /* the piece that is waited for */
    bool in_flight;
};

enum ahead_turn { AHEAD_START, AHEAD_WAIT, AHEAD_SKIP };

struct ahead_ops {
    const char *name; /* of the threads */
    size_t file_size; /* of the owner's struct for a file */
    enum zc_prio prio;
    unsigned walkers; /* at most AHEAD_WALKERS */
    bool holds;       /* files stay open until ahead_release */
    /* A walker has found a file, whose size is in run->bytes. False: it is not to be queued. */
    bool (*found)(struct vfs_ahead *a, struct ahead_run *run);
    /* What becomes of the first file of the queue, for now. Under the lock. */
    enum ahead_turn (*turn)(struct vfs_ahead *a, struct ahead_run *run);
    /* Sets f->o. 1: nothing is to be fetched, and `ended` is not called. May shorten the run. */
    int (*open)(struct ahead_file *f, struct ahead_run *run);
    /* A piece of the file has come. */
    void (*came)(struct ahead_file *f, uint64_t bytes);
    /* All has come; or the file has failed, perhaps in `open`. */
    void (*ended)(struct ahead_file *f, int err);
    void (*close)(struct zc_object *o);
    /* These entries were dropped from the queue. */
    void (*dropped)(const struct ahead_run *run);
    /* found, turn, came and dropped may be NULL. */
};

struct vfs_ahead {
    /* Filled by the owner. */
    struct zc_vfs *v;
    const struct ahead_ops *ops;
    unsigned parallel;        /* files in flight */
    unsigned cap;             /* runs in the queue */
    struct zc_warm_part part; /* the pieces that are fetched; mine NULL: all */

    /* Under the lock. */
    int64_t until_ns;       /* it cancels itself then, unless the owner puts that off; 0: never */
    pthread_cond_t changed; /* a path was walked, the queue has space, or all is done */
    struct zc_list paths;   /* struct ahead_path that no walker has taken yet */
    struct zc_list queue;   /* struct ahead_run */
    struct zc_list held;    /* struct ahead_file, in the order in which they were started */
    struct zc_list released;
    uint64_t numbers; /* paths so far */
    unsigned walking; /* of these, not walked to their ends yet */
    unsigned queued, in_flight, held_n;
    uint64_t held_bytes;
    bool cancelled;
    unsigned drops; /* calls that want the queue to be dropped */
    uint64_t failed;
    char error[300]; /* the first failure */

    struct zc_worker worker;
    struct zc_job job;
    pthread_t walkers[AHEAD_WALKERS];
    unsigned walkers_n;
};

void ahead_init(struct vfs_ahead *a);
/* Queues all files at these paths and below. -ENOMEM, -EAGAIN: there is no thread. Under the lock. */
int ahead_add_paths(struct vfs_ahead *a, const char *const *paths, size_t n);
/* Queues a copy of the run. False: the queue is full, or takes nothing. */
bool ahead_add(struct vfs_ahead *a, const struct ahead_run *run);
/* A file that is held is closed, as soon as it is not in flight. Under the lock. */
void ahead_release(struct ahead_file *f);
/* Counts a file that has failed, and keeps the message if it is the first one. */
void ahead_fail(struct vfs_ahead *a, const struct vfs_dir *d, uint32_t index, const char *why);
/* The message for a file that has ended with this error. */
const char *ahead_why(const struct vfs_ahead *a, int err);

/* Is this piece of an object to be fetched? */
static inline bool ahead_is_mine(const struct vfs_ahead *a, struct zc_objid id, uint64_t off)
{
    return !a->part.mine || a->part.mine(a->part.user, id, off);
}
/* Is nothing being walked, queued or in flight? Under the lock. */
static inline bool ahead_is_idle(const struct vfs_ahead *a)
{
    return a->walking + a->queued + a->in_flight == 0;
}
/* Nothing more is started or held. Under the lock. */
void ahead_cancel(struct vfs_ahead *a);
/* Drops what is queued, and waits for what is in flight until a time. */
void ahead_drop(struct vfs_ahead *a, int64_t until_ns);
/* The same for good and without a limit; closes all files. May be called again. */
void ahead_end(struct vfs_ahead *a);
void ahead_free(struct vfs_ahead *a); /* after ahead_end */

/* ------------------------------------------------------------------ owners */

/* prefetch.c: read-ahead over files. zc_vfs.prefetch is to be ended with `ending` set, after zc_fetch_shutdown. */
void vfs_prefetch_init(struct zc_vfs *v);
/* An entry was opened; miss: the cache did not have it. */
void vfs_prefetch_note(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, bool miss);
/* It was taken from the cache on purpose: who reads it again begins anew. */
void vfs_prefetch_left(struct vfs_dir *d, uint32_t index);
/* What was to be fetched is not; waits up to a second for what is in flight. */
void vfs_prefetch_forget(struct zc_vfs *v);

/* follow.c: read-ahead in the reader's order. */
/* An entry was opened. */
void vfs_follow_note(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* With v->ending set, after zc_fetch_shutdown. */
void vfs_follow_end(struct zc_vfs *v);

/* All its jobs. Under zc_vfs.ahead_lock. */
#define FOLLOW_OPENED 4096u
struct vfs_follows {
    struct zc_list jobs;
    _Atomic unsigned n; /* of them */
    unsigned ids;
    unsigned files; /* that all windows together may have ... */
    uint64_t bytes; /* ... and their bytes */
    struct follow_open {
        uint64_t node;
        uint32_t at_s;
    } opened[FOLLOW_OPENED]; /* a ring of what readers opened before a job came to it */
    unsigned opens;          /* so far */
};

#endif
