/* SPDX-License-Identifier: Apache-2.0 */
/* The state of one staged file, and the queries that several parts make of it. */
#ifndef ZC_STAGE_FILE_H
#define ZC_STAGE_FILE_H

#include "base/lock.h"
#include "data/staging/commit/commit.h"
#include "data/staging/commit/invalidate.h"
#include "data/staging/commit/multipart.h"
#include "data/staging/commit/precondition.h"
#include "data/staging/commit/seal.h"
#include "data/staging/content/checksums.h"
#include "data/staging/content/content.h"
#include "data/staging/content/generation.h"
#include "data/staging/content/space.h"
#include "data/staging/content/spans.h"
#include "data/staging/ordering/order.h"
#include "data/staging/ordering/overwrite.h"
#include "data/staging/policy/diagnosis.h"
#include "data/staging/policy/log.h"
#include "data/staging/policy/transition.h"
#include "data/staging/policy/working.h"
#include "data/staging/recovery/fragments.h"
#include "data/staging/recovery/handover.h"
#include "data/staging/recovery/recorder.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

/* A file's timestamps, in nanoseconds since the epoch. */
struct staged_time {
    int64_t mtime_ns;    /* the modification time, which applications can set */
    int64_t written_ns;  /* the time of the last write, whatever applications have set */
    int64_t named_ns;    /* for zc_req.named_ns; 0 once the store has the name */
    int64_t reported_ns; /* the mtime that stat has shown since a close; 0: the store's time */
};

/*
 * Any part may read any member. A member whose type a subdirectory defines is changed only by that
 * directory, which scripts/check-layers enforces. The other parts report events to it.
 */
struct zc_staged {
    struct zc_list link; /* in zc_stage.files */
    struct zc_staged_name name;
    struct zc_stage *stage;
    _Atomic unsigned refs;  /* zc_stage.files holds one reference */
    char id[RECORD_ID + 1]; /* a fork changes it, while it holds all locks */
    char *identity;         /* of the source */
    char *credentials;      /* as in zc_stage_source, of the source that wrote the file */

    pthread_mutex_t lock;           /* covers all members below, unless their types say otherwise */
    struct zc_stage_source *source; /* NULL: inherited, and its source is not mounted */
    char *path;
    bool inherited; /* an earlier mount left this file behind */
    unsigned writers;
    struct zc_set set; /* attributes that the next commit sets */
    struct staged_time time;

    /* policy/ */
    enum stage_state state;
    struct staged_working working;
    struct staged_log log;
    struct diagnosis diagnosis;

    /* content/ */
    struct staged_content content;
    struct staged_space space;
    struct staged_run run;
    struct stage_spans spans; /* which parts of a large file are resident */
    struct stage_checksums checksums;

    /* commit/ */
    struct staged_change change;
    struct staged_seal seal;
    struct staged_commit commit;
    struct staged_precondition precondition;
    struct staged_rename rename;
    struct stage_upload *upload; /* the current multipart upload; or NULL */
    struct staged_transport transport;
    struct staged_failures failures;
    struct staged_remote remote;
    struct staged_invalidation invalidation;

    /* ordering/ */
    struct staged_order order;
    struct staged_overwrite overwrite;

    /* recovery/ */
    struct staged_record record;
    struct staged_fragment fragment;
    struct staged_handover handover;
};

/* ------------------------------------------------------------------ queries, under the lock */

static inline bool file_is_unsent(const struct zc_staged *f)
{
    return f->change.stored < f->change.last && f->state < STAGED_CACHED;
}
static inline bool file_is_discarded(const struct zc_staged *f)
{
    return f->state >= STAGED_DISCARDED;
}
static inline bool file_is_quarantined(const struct zc_staged *f)
{
    return f->state == STAGED_QUARANTINED || f->state == STAGED_DROPPED;
}

/* Returns true if the file's last commit has failed, or it is known to be incomplete. */
static inline bool file_has_error(const struct zc_staged *f)
{
    return f->diagnosis.kind != DIAGNOSIS_NONE;
}
static inline bool file_is_superseded_fragment(const struct zc_staged *f)
{
    return f->diagnosis.kind == DIAGNOSIS_SUPERSEDED;
}

static inline bool file_is_committing(const struct zc_staged *f)
{
    return f->commit.phase != COMMIT_IDLE;
}

/* Returns true if the file has a sealed generation that the store lacks. */
static inline bool file_has_seal(const struct zc_staged *f)
{
    return f->seal.change > f->change.stored;
}

/* Returns true if close or fsync has succeeded for bytes that the store does not have. */
static inline bool file_is_confirmed(const struct zc_staged *f)
{
    return f->seal.promise == PROMISE_CONFIRMED;
}

/* Returns the number of the last change that is sealed or stored. */
static inline uint64_t file_sealed_change(const struct zc_staged *f)
{
    return ZC_MAX(f->seal.change, f->change.stored);
}

/* Returns true for a recovered file whose bytes must stay as they are, because only comparing them
 * can show whether the crashed daemon's upload has reached the store (reconcile.c). A file that
 * follows a kept save has had no upload. */
static inline bool file_awaits_comparison(const struct zc_staged *f)
{
    return f->inherited && f->precondition.base.outcome == OUTCOME_UNKNOWN && f->source &&
           !f->source->be->traits.marks && !f->failures.count && !f->overwrite.previous;
}

/* Returns true if a reconciliation may need the sealed bytes, so that no later save may supersede
 * them. Unlike other uploads, an append has no fingerprint. */
static inline bool file_is_evidence(const struct zc_staged *f)
{
    return file_awaits_comparison(f) ||
           (f->commit.appends &&
            (file_is_committing(f) || f->precondition.base.outcome == OUTCOME_UNKNOWN));
}

/* See zc_staged_status.saved. */
static inline bool file_is_saved(const struct zc_staged *f)
{
    return f->writers == 0 && f->state == STAGED_LIVE && f->seal.change == f->change.last &&
           file_is_unsent(f) && f->content.size > 0 && !f->content.passthrough &&
           !f->spans.nonresident && !file_is_evidence(f);
}

/* See zc_staged_status.replaceable. After a failed upload, only a rename that waits for the store
 * can report the error. */
static inline bool file_is_replaceable(const struct zc_staged *f)
{
    return f->writers == 0 && f->state == STAGED_LIVE && f->seal.change == f->change.last &&
           file_is_confirmed(f) && !file_has_error(f) && !f->spans.nonresident &&
           !file_is_evidence(f);
}

/* Returns true if a commit of the file has been requested and has not ended. commit.err is set
 * while the waiters of a failed commit have not been notified. */
static inline bool file_is_uploading(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->change.wanted > f->change.stored || file_is_committing(f) || f->commit.err;
}

/* Returns true if the file's source is being removed, so that no further commit may begin. */
static inline bool file_is_leaving(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->source && atomic_load(&f->source->removal) == ZC_REMOVAL_DRAINED;
}

/* Returns true if the file's last failed commit found the store full or its quota exceeded. */
static inline bool file_found_store_full(const struct zc_staged *f)
{
    return f->failures.last_err == -ENOSPC || f->failures.last_err == -EDQUOT;
}

/* Returns true if the file's upload replaces a version that may have bytes. */
static inline bool file_replaces_data(const struct zc_staged *f)
{
    return f->precondition.base.exists && !f->precondition.base.empty;
}

/* Returns true if the store has the file's bytes, but not its mode or mtime. */
static inline bool file_lacks_only_attributes(const struct zc_staged *f)
{
    return file_is_unsent(f) && f->change.last - f->change.stored <= f->change.attributes;
}
/* Returns true if only a log's timer has asked for the unsent changes. */
static inline bool commit_is_periodic(const struct zc_staged *f)
{
    return f->change.requested <= f->change.stored && !file_is_confirmed(f);
}
/* Returns true if stat keeps reporting the local mtime after the file has been uploaded. */
static inline bool file_keeps_mtime(const struct zc_staged *f)
{
    return f->time.reported_ns || (f->set.mtime_set && f->source && !f->source->be->traits.owned);
}

#endif
