/* SPDX-License-Identifier: Apache-2.0 */
/* Building blocks of a commit, which only this directory uses. */
#ifndef ZC_STAGE_COMMIT_INTERNAL_H
#define ZC_STAGE_COMMIT_INTERNAL_H

#include "data/staging/internal.h"

/* A caller that waits for a commit, or for its turn to pause the file. */
struct stage_waiter {
    struct zc_list link;
    uint64_t until;  /* the change number that the store must have */
    bool paused;     /* the caller has paused the file and called zc_staged_send */
    int64_t call_ns; /* when the application's call began */
    bool gone;       /* see zc_staged_orphan */
    const struct zc_requester *caller; /* of zc_staged_send; may be NULL */
    int err;
    zc_staged_fn *fn;
    void *user;
};

struct stage_request {
    struct zc_req req;
    struct zc_list link; /* in staged_transport.requests */
    struct stage_request *next;
    struct zc_staged *f;     /* with a reference */
    struct stage_upload *up; /* the multipart upload that it belongs to; or NULL */
    uint64_t changes;        /* the request carries all changes up to this number */
    bool periodic;           /* PUT, FINISH: commit_is_periodic held when the request was created */
    enum upload_outcome prior;       /* stage_base.outcome when the request was created */
    struct zc_staged *detached;      /* as in staged_commit */
    struct zc_publishing publishing; /* PUT, FINISH */
    struct zc_progress progress;
    struct zc_requester caller; /* PUT, FINISH that may replace any version */
    /* owned string that `req` points to: its path or its part list */
    char *text;
    char version[ZC_VERSION_MAX + 1]; /* storage for req.version */
    /* GET: compares a version in the store with the staging file. */
    struct {
        struct zc_attr attr; /* attributes of that version */
        uint64_t at;         /* offset of the next byte to compare */
        bool differs;        /* a byte differed, as opposed to a failed download */
    } compare;
};

/* Work that commit_step collects under the file's lock, and performs after releasing the lock. */
struct todo {
    struct stage_request *first, **end;
    void (*done)(struct zc_req *, int err); /* completion callback of the requests */
    struct zc_list completed;               /* struct stage_waiter: the waiters to notify */
    struct zc_staged *obsolete;             /* a previous save to discard */
    struct zc_staged *released;             /* a borrowed file to return */
    bool record;                            /* write the recovery record */
    bool unname;                            /* remove the file's name from the mount */
    bool fault_in;                          /* start the job of missing_spans.c */
    bool promote;                           /* start the promotion to the cache */
    bool parts_limited; /* a part is ready, but the file has too many in flight */
};

/* Moves the commit to the phase that follows the event. Under the lock. */
void commit_advance(struct zc_staged *f, enum commit_event event);
/* Aborts a test whose file is in an impossible state (base/invariant.h). Under the lock. */
void commit_check_invariants(struct zc_staged *f);
/* Sets the attributes and version of this file's copy in the store. Under the lock. */
void file_set_attr(struct zc_staged *f, const struct zc_attr *attr);
/* Keep and release a previous save and its descriptor. Both accept NULL. */
struct zc_staged *file_borrow(struct zc_staged *f);
void file_return(struct zc_staged *f);

/* Creates a request and adds it to `todo`. The request takes ownership of take_text, which may be
 * NULL. Under the lock, as are all functions down to uploads_abort. */
struct stage_request *request_add(struct zc_staged *f, struct todo *todo, enum zc_op op,
                                  struct stage_upload *up, char *take_text);
void requests_promote(struct zc_staged *f);
/* Withdraws the requests of one upload, or all requests except ABORT if `up` is NULL. A request
 * that has been sent continues, so that its outcome is known. At shutdown it is cancelled, and the
 * next mount finds out its outcome. */
void requests_drop(struct zc_staged *f, const struct stage_upload *up);
/* Creates a multipart upload that suits the file's current size. Takes ownership of `take_path`.
 * Returns NULL without memory. */
struct stage_upload *file_new_upload(const struct zc_staged *f, char *take_path);
void upload_drop(struct zc_staged *f);
/* Abandons the multipart upload so that the next commit starts a new one, unless the upload has the
 * only copy of some bytes. */
void upload_abandon(struct zc_staged *f);
/* Ends a detached multipart commit, whose generation the previous save then uploads. */
void commit_cancel_detached(struct zc_staged *f);
/* Sends ABORT for each abandoned upload that has no request in flight. Does nothing for an
 * inherited file until its source is mounted. */
void uploads_abort(struct zc_staged *f, struct todo *todo);

/* Makes the request spare newer versions once no application waits for it. Under the lock. */
void orphan_prepare(struct zc_staged *f, struct stage_request *r);
/* Tells such requests whether an application still waits. Under the lock. */
void orphan_update(struct zc_staged *f);

/* All outcome functions are called under the lock. */

/* Ends the commit successfully: the store has all changes up to number `changes`, in the version
 * that `attr` describes. */
void outcome_succeeded(struct zc_staged *f, uint64_t changes, const struct zc_attr *attr);
/* Notes that the multipart upload has become a file of `size` bytes, so that the store's version
 * has the spans that were only in the upload. */
void outcome_upload_stored(struct zc_staged *f, uint64_t size);

/* The other ends, which outcome.c describes. */
void outcome_conflict(struct zc_staged *f, int err, const char *why);
void outcome_overtaken(struct zc_staged *f, const char *why);
void outcome_attributes_failed(struct zc_staged *f, int err, const char *why);
void outcome_skipped(struct zc_staged *f);
void outcome_declined(struct zc_staged *f);
void outcome_log_conflict(struct zc_staged *f);

/* Updates the file with the response to a request that writes. */
void response_take(struct zc_staged *f, struct stage_request *r, int err);

/* Starts a commit of the sealed generation. Under the lock. */
void commit_begin(struct zc_staged *f, struct todo *todo);
/* Starts the requests of a multipart upload that are due: BEGIN, parts or FINISH. Under the lock. */
void commit_send(struct zc_staged *f, struct todo *todo);
/* Rounds an upload's part size up to the store's unit, before its first part is sent. Without
 * locks. */
void commit_align_parts(struct zc_staged *f, struct stage_upload *up, uint64_t unit);

/* Completes those of a list of waiters whose changes go up to `until`. Under the lock. */
void waiters_complete(struct zc_staged *f, struct zc_list *from, struct todo *todo, uint64_t until,
                      int err);
/* Grants the next waiting pause. If the file has lost its name, fails all waiting pauses instead,
 * but only after the source has been notified. Under the lock. */
void pausers_grant(struct zc_staged *f, struct todo *todo);
/* Fails the waiting pauses whose time is up. The commit that they wait for may have begun later
 * than their calls, and has the whole timeout. Under the lock. */
void pausers_expire(struct zc_staged *f, struct todo *todo);

/* Returns true if the next commit must start with a STAT, to learn the outcome of an earlier
 * upload. Under the lock. */
bool reconcile_is_due(const struct zc_staged *f);
/* Handles the response to that STAT, and may add a GET to `todo`. Under the lock. */
void reconcile_found(struct zc_staged *f, struct stage_request *r, int err, struct todo *todo);
/* Handles the end of that GET. Under the lock. */
void reconcile_compared(struct zc_staged *f, struct stage_request *r, int err);
/* The callback of stage_request.publishing. Without locks. */
bool reconcile_publishing(struct zc_publishing *publishing, const char *fingerprint);

#endif
