/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The move layer: copies, and renames for stores that have none. Each of its files uses only those
 * listed before it:
 *
 *     move_request.c     sub-requests
 *     copy.c         the copy of one file
 *     move_renewal.c the renewal of a directory rename's lock object
 *     move_target.c  exclusive creation of a directory name
 *     move_tree.c    the rename of a directory
 *     move.c         the layer itself, and the rename of a file
 *
 * The layer's lock protects the state that the sub-requests of one move share. It may be held
 * across zc_backend_cancel, which runs no callback on the calling thread.
 */
#ifndef ZC_BACKEND_MOVE_H
#define ZC_BACKEND_MOVE_H

#include "backend/layers/layer.h"
#include "backend/paging.h"
#include "backend/layers/layers.h"
#include "backend/rename_locks.h"

#include "base/list.h"

#include <string.h>

/* Concurrent items of a loop whose data may pass through this machine, such as a file's parts. */
#define MOVE_WIDTH 16U

struct move;

struct move_layer {
    struct zc_layer layer;
    unsigned connections;
    const _Atomic unsigned *window; /* see zc_move_config */
    uint64_t memory_target;
    struct zc_list renames; /* struct move: the directory renames in progress */
    unsigned n_renames;
};

/* ---- move_request.c ---- */

typedef void move_fn(void *arg, struct zc_req *req, int err);
struct move_sub {
    struct zc_list link; /* in move.subs */
    struct move *m;
    move_fn *done;
    void *arg;
    bool aside; /* see move_submit_aside */
    struct zc_req req;
};
/* Sends a copy of `req` as a sub-request; its strings must stay valid until `done`. The lower
 * layers retry it within the timeouts of the original request. */
void move_submit(struct move *m, const struct zc_req *req, move_fn *done, void *arg);
/* The same for a request that is no step of the move. It has its own stall_ns, and neither its error
 * nor its progress counts as that of the move. */
void move_submit_aside(struct move *m, const struct zc_req *req, move_fn *done, void *arg);

/* A parallel loop over n work items. The loops of a directory rename stay within its share of
 * the connections. */
struct move_each {
    struct move *m;
    size_t n;
    /* starts item i, which must end with move_each_done */
    void (*one)(struct move_each *, size_t i);
    /* Called after the last item. `err` has the first error, after which no further item starts. */
    void (*all)(struct move_each *);
    bool wide; /* it may run more than MOVE_WIDTH items at a time; under the layer's lock */
    int err;
    /* private */
    size_t next;
    unsigned running;
    bool filling;
};
void move_each(struct move_each *e);
void move_each_done(struct move_each *e, int err);

/* ---- copy.c ---- */

struct move_copy {
    /* --- set by the caller; the strings must stay valid until `done` --- */
    struct move *m;
    const char *from, *to;
    const char *version, *class; /* source version and storage class, as COPY and PART take them */
    struct zc_attr attr;         /* attributes of the source; on success, those of the copy */
    char mark[ZC_MARK_BYTES];    /* of the file, or "" */
    bool no_replace;
    bool is_one_of_many; /* so many large files are being copied that parts would gain nothing */
    /* If not NULL, `from` equals `to`, and the copy gives the file these attributes. It then replaces
     * only `version`, and fails with -ENOTSUP unless the store copies parts. */
    const struct zc_set *in_place;
    void (*done)(struct move_copy *, int err); /* -ESTALE: the source no longer has that version */

    /* --- results --- */
    char now[ZC_VERSION_MAX + 1]; /* buffer for attr.version */
    /* the copy's version in the form that REMOVE takes; "" if unknown */
    char made[ZC_VERSION_MAX + 1];
    int err; /* the store's error, even if the copy turned out to exist */

    /* --- private --- */
    struct move_each parts;
    uint64_t part; /* part size in bytes */
    size_t n_parts;
    bool tried_whole;   /* COPY was tried, or is not an option */
    bool replaces_copy; /* the multipart upload is only a faster way to the result of COPY */
    bool relays;        /* the data passes through this machine */
    unsigned tries;
    char upload_mark[ZC_MARK_BYTES];
    char *upload, *lines, **texts;
    int fd;
};
void move_copy(struct move_copy *c);

/* ---- move_renewal.c ---- */

typedef void move_step_fn(struct move *m, int err);

struct move_renewal {
    bool started;
    _Atomic bool lost; /* the lock has been deleted, or replaced by that of another rename */
    _Atomic int64_t confirmed_ns, confirmed_wall_ns; /* when the store last had the lock */
    /* Under the layer's lock. While `running`, the renewal owns the lock's version in move_target. */
    bool running, stopped;
    move_step_fn *then; /* the step that waits for the running renewal, or NULL */
    int then_err;
};
/* Starts to renew the lock periodically. A resumed rename first renews or creates it, and sets `lost`
 * if another rename has it. */
void move_renewal_start(struct move *m, move_step_fn *done);
/* Ends the renewals, and calls done(m, err) once none is running. */
void move_renewal_stop(struct move *m, move_step_fn *done, int err);
/* Returns true if the rename has a lock that it could not renew for long. */
bool move_renewal_is_overdue(const struct move *m);
/* Looks at the lock, and either confirms it or sets `lost`. */
void move_renewal_check(struct move *m, move_step_fn *done);

/* ---- move_target.c ---- */

/* The directory name that a mkdir or a directory rename creates. */
struct move_target {
    char *marker_path, *lock_path;
    char lock_version[ZC_VERSION_MAX + 1]; /* in the form that REMOVE takes; "" if unknown */
    bool locked;                           /* the store may have a lock object of this rename */
    bool lock_confirmed;  /* the store has acknowledged the creation of that object */
    bool created_marker;  /* the target had no marker before this rename */
    bool marker_refused;  /* the store has refused to create the marker conditionally */
    bool replaces_marker; /* the source's marker has content, so its copy will erase the mark */
    bool lock_is_proof;   /* the lock object, not the marker, carries the rename's mark */
    bool claimed;         /* this rename owns the target and may copy keys into it */
    int text_fd;          /* the content that is being written to the lock object */
    move_step_fn *done;   /* callback of the step in progress */
};
/* Runs an exclusive MKDIR and completes the caller's request. */
void move_mkdir(struct move *m);
/* Prepares m->target for the directory `dir`. 0 or -ENOMEM; call move_target_free in both cases. */
int move_target_init(struct move *m, const char *dir);
void move_target_free(struct move *m);
/* Claims the target. -EEXIST: it is not empty, or another rename is claiming it. */
void move_target_claim(struct move *m, move_step_fn *done);
/* For a resumed rename: sets `claimed` if the crashed daemon had claimed the target. */
void move_target_verify(struct move *m, move_step_fn *done);
/* Removes the lock object, if this rename has one. Failures other than -ECANCELED are only
 * logged. */
void move_target_unlock(struct move *m, move_step_fn *done);
/* After a failed rename: removes the marker if the rename created it, then unlocks. */
void move_target_undo(struct move *m, move_step_fn *done);

/* ---- one rename, copy, attribute change or exclusive mkdir ---- */

struct move_key;
struct move {
    struct zc_layer_req base;
    struct zc_list subs; /* struct move_sub: sub-requests in flight */
    unsigned n_subs;
    struct zc_error why; /* error of the last failed sub-request */

    /* State for a file. */
    struct move_copy copy;
    char version[ZC_VERSION_MAX + 1], class[64];
    bool same;

    /* State for a directory. */
    struct zc_list link;              /* in move_layer.renames, or empty */
    struct zc_move_progress progress; /* under the layer's lock */
    bool relayed;                     /* a file has passed through this machine; likewise */
    size_t n_large;                   /* files above traits.put_size_max that this round copies */
    struct move_target target;
    struct move_renewal renewal;
    struct move_each each;
    struct move_key *keys; /* every key seen so far; the first `sorted` are ordered by name */
    size_t n_keys, sorted, room;
    char *token;
    struct zc_paging paging;
    unsigned rounds;
    size_t removed; /* old keys removed in this round */
    unsigned depth; /* depth of the directory markers that are being removed */
    bool removes;   /* the removal of old keys has begun, so no rollback is possible */
    int failed;     /* the error for which the copies are being rolled back, or 0 */
    struct zc_error failure;
};

static inline struct move_layer *move_layer_of(const struct move *m)
{
    return zc_container_of(m->base.layer, struct move_layer, layer);
}

static inline pthread_mutex_t *move_lock(struct move *m)
{
    return &m->base.layer->lock;
}

/* Generates the mark for a write of the lock object. Only a proof has the rename's own mark. */
static inline void move_lock_mark(const struct move *m, char out[ZC_MARK_BYTES])
{
    if (m->target.lock_is_proof)
        strcpy(out, m->base.in.mark);
    else
        zc_mark_new(m->base.in.mark, out);
}

/* Tells the caller that the rename is going to fail because of the lock object at `path`. */
static inline void move_report_lock(const struct move *m, const char *path)
{
    if (m->base.in.found_lock)
        m->base.in.found_lock->fn(m->base.in.found_lock, path);
}

/* Completes the caller's request. */
void move_end(struct move *m, int err);
void move_tree(struct move *m);

#endif
