/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of the staging module. Each file uses only those listed above it:
 *
 *     temp_names.c, record.c, stagedir.c, legacy_format.c, checksums.c, multipart.c, spans.c,
 *     precedence.c, series.c,
 *     publication.c     independent helpers
 *     creations.c       creation times of recent files
 *     history.c         predictions from earlier large saves
 *     log.c             recognition of logs, and their periodic commits
 *     working.c         the states by which the publication policy decides
 *     lifecycle.c       life cycle and recovery record of a staged file
 *     invalidate.c      changes of a staged file's path by other nodes
 *     fragments.c       detection of superseded fragments
 *     promote.c         promotion of an uploaded file to the cache
 *     precondition.c    write preconditions
 *     overwrite.c       overwriting a file whose previous save is unsent
 *     orphan.c          commits whose callers are gone
 *     request.c         requests of a commit
 *     seal.c            sealing and quarantine, by the policy in publication.c
 *     outcome.c         handling of their responses
 *     reconcile.c       the outcome of an upload whose response was lost
 *     commit.c          the commit state machine
 *     order.c           ordering of uploads after deferred renames
 *     rewrite.c         the position of a rewritten file in that order
 *     replacement.c     deferred renames onto an unsent file
 *     generation.c      protection of sealed bytes against modifications
 *     barrier.c         ordering of deletions, renames and links after earlier saves
 *     fill.c            copying a version into a staging file for modification
 *     space.c           space reservation, and eviction of uploaded spans
 *     fault_in.c        faulting in non-resident spans
 *     disk_writeback.c  early writeback to the local disk
 *     staged.c          creation of a staged file, and queries of its state
 *     modify.c          writes, truncation and attribute changes
 *     save.c            close, fsync and rename
 *     recover.c         crash recovery
 *     inspect.c         inspection of a staging directory without its mount
 *     handover.c        handover to the next daemon
 *     operator.c        the commands of `zcache staged`
 *     stage.c           start, shutdown and periodic work
 *
 * Lock order: zc_staged.content.lock, zc_staged.record.lock, zc_stage.lock, zc_staged.lock. None is
 * held across a request or a callback, and the last two not across a read or write.
 * "Under the lock" means that the caller holds zc_staged.lock.
 */
#ifndef ZC_STAGE_INTERNAL_H
#define ZC_STAGE_INTERNAL_H

#include "base/lock.h"
#include "base/worker.h"
#include "data/staging/commit/invalidate.h"
#include "data/staging/commit/commit.h"
#include "data/staging/content/content.h"
#include "data/staging/recovery/recorder.h"
#include "data/staging/recovery/handover.h"
#include "data/staging/policy/working.h"
#include "data/staging/policy/temp_names.h"
#include "data/staging/policy/series.h"
#include "data/staging/commit/multipart.h"
#include "data/staging/content/checksums.h"
#include "data/staging/policy/creations.h"
#include "data/staging/recovery/fragments.h"
#include "data/staging/content/generation.h"
#include "data/staging/policy/diagnosis.h"
#include "data/staging/policy/history.h"
#include "data/staging/policy/log.h"
#include "data/staging/ordering/order.h"
#include "data/staging/ordering/overwrite.h"
#include "data/staging/commit/seal.h"
#include "data/staging/content/space.h"
#include "data/staging/content/spans.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#define STAGE_TICK_NS (250 * ZC_NS_PER_MS)
#define STAGE_TEMPORARY_NS (10 * ZC_NS_PER_S) /* delay before a temporary name is uploaded */
#define STAGE_GRACE_NS (250 * ZC_NS_PER_MS)   /* delay of an upload with write-back */
#define STAGE_LOG_NS (10 * ZC_NS_PER_S)       /* interval between commits of a TensorBoard log */
#define STAGE_CLOSING_NS (200 * ZC_NS_PER_MS) /* time from a close's commit to its release */
#define STAGE_LEAVE_NS (20 * ZC_NS_PER_MS)    /* polling interval while a source is removed */
#define STAGE_RETRY_NS (60 * ZC_NS_PER_S)     /* pause of early parts after one has failed */
#define STAGE_UPLOADED_IDS ((size_t)16384)    /* capacity of zc_stage.uploaded */

struct zc_stage {
    struct zc_stage_config cfg;
    _Atomic int64_t share_slack; /* bytes that any tenant may reserve without a count */
    char *dir;
    /* Held while a source inherits files, so that it gets all of a removed source's, or none. */
    pthread_mutex_t recovery_lock;
    pthread_mutex_t lock;
    pthread_cond_t changed;         /* signalled when a request ends or a file leaves `files` */
    struct zc_list files;           /* struct zc_staged: the live and the quarantined files */
    struct zc_list invalid_files;   /* those that zc_staged_invalidate has marked */
    _Atomic bool has_invalid_files; /* false only if that list is empty */
    struct zc_list moves;           /* struct stage_move: renames that wait to be resumed */
    _Atomic unsigned abandoned_moves;
    int dirfd;                      /* the staging directory; -1 until it is needed */
    _Atomic unsigned requests;      /* number of in-flight requests */
    _Atomic unsigned space_waiters; /* writers that wait for cache space */
    _Atomic bool draining;          /* zc_stage_drain has been called */
    _Atomic bool stopping;          /* the mount is stopping, so no upload may start */
    _Atomic bool frozen;            /* quiesced for a handover, so no upload may start */
    _Atomic bool parts_held;        /* a handover is imminent; see zc_stage_hold_parts */
    struct zc_worker worker;
    struct zc_job tick, sync;
    struct zc_stage_stats stats; /* the counters; gauges are computed on demand */
    /* A ring of the files that were uploaded last. The daemon retries uploads by itself, so it can
     * overtake an operator who lists the files and then retries each. */
    struct {
        char (*ids)[RECORD_ID + 1];
        size_t count;
    } uploaded;
    struct stage_history history;
    struct stage_creations creations;
    struct stage_order order;
    struct stage_fragments fragments;
    /* Handover state. */
    struct zc_stage_source **sources; /* in the order in which they were saved or loaded */
    uint32_t sources_n;
    uint32_t saves, saved_n;  /* handovers attempted, and files loaded */
    struct zc_staged **saved; /* the loaded files by number, each with a reference */
};

/* The life cycle of a staged file. The code compares these values, so their order matters. */
enum stage_state {
    STAGED_LIVE,        /* visible under its name: being written or uploaded, or still open */
    STAGED_QUARANTINED, /* has no name, and is uploaded only on the operator's request */
    STAGED_CACHED,      /* promoted to the cache; this and later states are not in zc_stage.files */
    STAGED_DISCARDED,   /* unlinked or replaced */
    STAGED_DROPPED      /* discarded after quarantine; commits still fail with -ESTALE */
};

/* A file's timestamps, in nanoseconds since the epoch. */
struct staged_time {
    int64_t mtime_ns;    /* the modification time, which applications can set */
    int64_t written_ns;  /* the time of the last write, whatever applications have set */
    int64_t named_ns;    /* for zc_req.named_ns; 0 once the store has the name */
    int64_t reported_ns; /* the mtime that stat has shown since a close; 0: the store's time */
};

struct zc_staged {
    struct zc_list link; /* in zc_stage.files */
    struct staged_fragment fragment;
    struct zc_staged_name name;
    struct zc_stage *stage;
    _Atomic unsigned refs;  /* zc_stage.files holds one reference */
    char id[RECORD_ID + 1]; /* a fork changes it, while it holds all locks */
    struct staged_content content;
    char *identity;    /* of the source */
    char *credentials; /* as in zc_stage_source, of the source that wrote the file */
    struct staged_handover handover;

    pthread_mutex_t lock;           /* covers all members below */
    struct zc_stage_source *source; /* NULL: inherited, and its source is not mounted */
    char *path;
    struct diagnosis diagnosis;
    enum stage_state state;
    bool inherited; /* an earlier mount left this file behind */
    unsigned writers;
    struct zc_set set; /* attributes that the next commit sets */

    struct staged_change change;
    struct staged_working working;
    struct staged_seal seal;
    struct staged_commit commit;
    struct staged_failures failures;
    struct staged_transport transport;
    struct staged_log log;
    struct staged_precondition precondition;
    struct staged_remote remote;
    struct staged_invalidation invalidation;
    struct staged_record record;
    struct staged_rename rename;
    struct staged_order order;
    struct staged_overwrite overwrite;
    struct staged_space space;
    struct staged_time time;
    struct staged_run run;
    struct stage_checksums checksums;
    struct stage_spans spans; /* which parts of a large file are resident */

    struct stage_upload *upload; /* the current multipart upload; or NULL */
};

/* Life cycle of a staged file. */
/* Waits at most `ns` for zc_stage.changed. The caller holds the stage's lock. */
void stage_wait(struct zc_stage *s, int64_t ns);
struct files {
    struct zc_staged **at; /* each with a reference */
    size_t n;
};
/* Returns a snapshot of the file list, for use without the stage's lock. It is empty without
 * memory. */
struct files files_get(struct zc_stage *s);
void files_free(struct files *all);
#define autofiles __attribute__((cleanup(files_free))) struct files
/* Returns the staging directory's descriptor or negative errno. Creates the directory if needed. */
int stage_directory(struct zc_stage *s);
/* Allocates a staged file with one reference, which file_enlist passes to zc_stage.files. Takes
 * ownership of fd on success. Returns NULL without memory. */
struct zc_staged *file_new(struct zc_stage *s, const char *identity, const char *path, int fd);
void file_enlist(struct zc_staged *f);
/* Removes a promoted or discarded file from zc_stage.files, and drops the list's reference. */
void file_delist(struct zc_staged *f);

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
/* Queues a job on the module's worker unless it is queued already. At shutdown, runs it at once. */
void stage_run(struct zc_stage *s, struct zc_job *job);
/* Returns true on the module's worker thread, which must not wait for its own jobs. */
bool stage_is_thread(const struct zc_stage *s);
/* Returns true if the calling thread's modification is cancelled; see zc_stage_set_cancel. */
bool stage_is_cancelled(void);
/* Returns true if a call that began at call_ns has used up the source's timeout in an outage. */
bool stage_call_timed_out(const struct zc_stage_source *src, int64_t call_ns);

#endif
