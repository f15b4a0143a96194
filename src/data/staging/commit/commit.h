/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commit state of a staged file, and the functions by which the other parts report events to it.
 *
 * An event only changes the state, under the file's lock. The caller then releases the lock and
 * calls commit_step, which does the work that has become due.
 */
#ifndef ZC_STAGE_COMMIT_H
#define ZC_STAGE_COMMIT_H

#include "base/wait.h"
#include "base/worker.h"
#include "data/staging/commit/machine.h"
#include "data/staging/commit/multipart.h"
#include "data/staging/policy/publication.h"
#include "data/staging/recovery/record.h"
#include "data/staging/stage.h"

/* Whether the vfs has paused the file to change its name. */
enum stage_pause {
    PAUSE_NONE,
    PAUSE_IDLE,      /* paused: nothing is uploaded */
    PAUSE_COMMITTING /* paused, but the commit that zc_staged_send asked for is running */
};

/* Whether a thread is running commit_step for the file. */
enum stage_step {
    STEP_IDLE,
    STEP_RUNNING,
    STEP_REPEAT /* running, and the file has changed since, so that thread must look again */
};

/* Each write or truncation of a file gets the next change number. */
struct staged_change {
    uint64_t last;      /* the most recent change */
    uint64_t stored;    /* the store has all changes up to this one */
    uint64_t wanted;    /* a commit is requested for all changes up to this one */
    uint64_t requested; /* the last change that was sealed other than by a log's timer */
    uint64_t failed;    /* the last commit failed, and included changes up to this one */
    /* Lowest offsets that were modified, or UINT64_MAX. They decide whether an append suffices. */
    uint64_t first_offset; /* since the last commit started */
    uint64_t prior_offset; /* between the last successful commit and the start of the last commit */
    uint64_t attributes;   /* how many of the most recent changes altered only the mode or mtime */
};

/* The commit in progress, and the schedule of the next one. */
struct staged_commit {
    enum commit_phase phase;
    uint64_t change, size; /* the change number and the file size that it uploads */
    int64_t written_ns;    /* staged_seal.written_ns of that generation */
    int64_t begun_ns;
    bool appends; /* the last upload was an APPEND */
    /* The previous save whose staging file it has borrowed; NULL: the file's own. */
    struct zc_staged *detached;
    int fault_in_err;  /* the error of faulting in the spans that it needs */
    unsigned restarts; /* consecutive requests that failed because the file was modified */
    int64_t due_ns;    /* when a background commit starts; 0: none is scheduled */

    struct zc_list waiters; /* struct stage_waiter */
    int err;                /* the error of a failed commit, until the waiters have been notified */

    enum stage_pause pause;
    int64_t pause_call_ns;  /* when the call that holds the pause began */
    struct zc_list pausers; /* struct stage_waiter: the calls that wait for their turn */

    enum stage_step step;
    bool unname; /* the source must be notified that the file has lost its name */
};

/* The last seal that the store has rejected. */
struct staged_rejection {
    uint64_t change;
    int64_t known_ns; /* from this zc_now_ns() on, its writer is assumed to know of the rejection */
};

/* The failed commits of a file. */
struct staged_failures {
    uint64_t count;
    int64_t last_ns; /* by zc_now_ns() */
    int last_err;
    pid_t group;    /* see zc_staged_set_group */
    bool unchecked; /* see zc_staged_set_unchecked */
    struct staged_rejection rejection;
    int64_t full_retry_ns; /* when a save that found the store full is retried at the latest */
    uint64_t deletions;    /* zc_stage_source.deletions when the last commit began */
};

/* The requests that carry a file to the store. No member affects which bytes are published. */
struct staged_transport {
    struct zc_list requests;          /* struct stage_request: in flight */
    struct zc_list abandoned_uploads; /* multipart uploads that still have to be aborted */
    struct zc_job fault_in_job;       /* see missing_spans.c */
    /* Detached commits and requests of a later save that read the staging file. */
    _Atomic unsigned borrowers;
    struct zc_timed_wait parts_wait; /* runs while a part waits for the limit on parts in flight */
    int64_t early_parts_ns;          /* no part is uploaded ahead of a commit before this time */
    int parts_err;                   /* why no part has been uploaded since the last one; or 0 */
    bool no_part_copy;               /* the store failed to copy parts from its version */
    bool no_multipart;               /* the store accepts this file only in a single PUT */
};

/* The version in the store that the file was filled from or last committed as. */
struct staged_remote {
    struct zc_attr attr; /* valid if change.stored > 0 */
    char version[ZC_VERSION_MAX + 1];
    int64_t committed_ns; /* when the last commit succeeded; 0: none has */
    int64_t uploaded_ns;  /* the same since the epoch; see zc_staged_status */
    int64_t closed_ns;    /* when close last asked for a commit; 0: it has not */
    /* Since when the file is closed and not revalidated; 0: it was opened or changed since. */
    int64_t idle_ns;
};

/* ------------------------------------------------------------------ before the file is shared */

void commit_init(struct zc_staged *f);
/* Initializes the job that faults in spans for a commit. Call it for each new file. */
void missing_spans_init(struct zc_staged *f);
/* Restores the seal, the precondition and the unfinished upload from a recovery record. The file's
 * size and times are set. Takes the strings of the upload from `r`. */
void commit_recover(struct zc_staged *f, struct stage_record *r);
void commit_free(struct zc_staged *f);

/* ------------------------------------------------------------------ events, under the lock */

/* Requests a commit of the sealed generation. */
void commit_request(struct zc_staged *f);
/* Lets the periodic scan start a background commit at this zc_now_ns(). */
void commit_schedule(struct zc_staged *f, int64_t due_ns);
/* Ends or refuses the commit with an error; `why` is the error message or NULL. */
void outcome_failed(struct zc_staged *f, int err, const char *why);
/* Quarantines the file, and schedules the removal of its name from the mount. */
void file_quarantine(struct zc_staged *f);

/* Notes a modification of the file's bytes: assigns the next change number. */
void commit_note_change(struct zc_staged *f);
/* Notes that [off, end) has that change, and creates the multipart upload once the file needs one.
 * Returns true if a part may have become ready for an early upload. */
bool commit_note_range(struct zc_staged *f, uint64_t off, uint64_t end);
/* Assigns the next change number to a change of the mode or mtime. */
void commit_note_attributes(struct zc_staged *f);
/* Notes the mtime that an application has set on a file that the store has. */
void commit_note_mtime(struct zc_staged *f, int64_t mtime_ns);
/* Notes that the staging file equals this version in the store. */
void commit_note_fill(struct zc_staged *f, const struct zc_attr *attr);
/* Makes the next commit upload the whole file. An append would have no fingerprint, by which the
 * next save of the path must recognize it after a crash. */
void commit_forbid_append(struct zc_staged *f);
/* Recalls requests for bytes that a truncation has removed, since retrying them could never
 * succeed. */
void requests_recall_truncated(struct zc_staged *f);
/* Starts the uploads that can free the file's cache space. Returns true if commit_step has new work. */
bool commit_note_pressure(struct zc_staged *f);
/* Passes the sealed generation and its commit to p, the previous save of a fork. */
void commit_fork(struct zc_staged *f, struct zc_staged *p);
/* Ends the commits of a file whose source is being removed, and schedules the removal of its name. */
void commit_leave_behind(struct zc_staged *f);
/* Moves the waiting pauses of a promoted file to `completed`, for waiters_notify. */
void pausers_refuse(struct zc_staged *f, struct zc_list *completed);

/* ------------------------------------------------------------------ queries, under the lock */

/* Returns true if a living application waits for the file's commit. */
bool file_is_awaited(struct zc_staged *f);
/* Returns true if some bytes of the file exist only in its unfinished multipart upload. */
bool upload_has_only_copy(const struct zc_staged *f);
/* Returns true if the multipart upload runs under a path that the file does not have. */
bool upload_is_elsewhere(const struct zc_staged *f);
/* Returns the multipart upload that the next mount must abort if this daemon crashes, or NULL. */
const struct stage_upload *upload_unfinished(const struct zc_staged *f);
/* Returns true if the last commit has failed for a reason other than an outage or a full store. */
bool outcome_is_rejection(const struct zc_staged *f);
/* Returns staged_rejection.known_ns for the file's seal, or INT64_MAX if that was not rejected. */
int64_t outcome_rejection_known_ns(const struct zc_staged *f);
/* Makes the file's seal count as rejected from `known_ns` on, at the latest. */
void outcome_share_rejection(struct zc_staged *f, int64_t known_ns);
/* Returns true if the error may end by itself, so that the commit is worth a retry. */
bool error_is_outage(int err);
/* Returns true if a save that found the store full should be tried again. */
bool outcome_may_fit(const struct zc_staged *f);

/* ------------------------------------------------------------------ without locks */

/* Does all work that is due for the file in its current state. */
void commit_step(struct zc_staged *f);
/* Requests a commit that no call waits for, and starts it. */
void commit_start_background(struct zc_staged *f);
/* Calls and frees completed waiters. */
void waiters_notify(struct zc_list *completed);
/* Discards the file and returns true if that is the verdict for the event. */
bool file_discard_on(struct zc_staged *f, enum publication_event event);
/* Discards a detached previous save, which may be NULL, and drops its reference. */
void overwrite_discard(struct zc_staged *previous);

#endif
