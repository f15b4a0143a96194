/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stage, and the declarations that all parts of the staging module share. This directory has the
 * stage's life cycle, the creation of files and the commands of `zcache staged`. The parts are:
 *
 *     policy/     decisions without requests: which changes are published, and in which order
 *     content/    the bytes: writes, cache space, non-resident spans, and promotion to the cache
 *     commit/     seals, and the state machine that uploads them
 *     ordering/   the order among saves, renames and deletions
 *     recovery/   the state that outlives a daemon: recovery records and handovers
 *     losses/     the record of lost changes, and its journal
 *
 * Each part owns some members of a staged file (file.h). docs/design/write-path.md has the design.
 *
 * Lock order: zc_staged.content.lock, zc_staged.record.lock, loss_journal.lock, zc_stage.lock,
 * zc_staged.lock. None is held across a request or a callback, and the last two not across a
 * read or write. "Under the lock" means that the caller holds zc_staged.lock.
 */
#ifndef ZC_STAGE_INTERNAL_H
#define ZC_STAGE_INTERNAL_H

#include "base/worker.h"
#include "data/staging/file.h"
#include "data/staging/losses/losses.h"
#include "data/staging/policy/creations.h"
#include "data/staging/policy/history.h"
#include "data/staging/policy/series.h"
#include "data/staging/policy/temp_names.h"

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
    struct stage_losses losses;
    /* Handover state. */
    struct zc_stage_source **sources; /* in the order in which they were saved or loaded */
    uint32_t sources_n;
    uint32_t saves, saved_n;  /* handovers attempted, and files loaded */
    struct zc_staged **saved; /* the loaded files by number, each with a reference */
};

/* lifecycle.c */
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
[[nodiscard]] int stage_directory(struct zc_stage *s);
/* Allocates a staged file with one reference, which file_enlist passes to zc_stage.files. Takes
 * ownership of fd on success. Returns NULL without memory. */
struct zc_staged *file_new(struct zc_stage *s, const char *identity, const char *path, int fd);
void file_enlist(struct zc_staged *f);
/* Removes a promoted or discarded file from zc_stage.files, and drops the list's reference. */
void file_delist(struct zc_staged *f);
/* Queues a job on the module's worker unless it is queued already. At shutdown, runs it at once. */
void stage_run(struct zc_stage *s, struct zc_job *job);
/* Returns true on the module's worker thread, which must not wait for its own jobs. */
bool stage_is_thread(const struct zc_stage *s);

/* wait_limits.c */
/* Returns true if the calling thread's modification is cancelled; see zc_stage_set_cancel. */
bool stage_is_cancelled(void);
/* Returns true if a call that began at call_ns has used up the source's timeout in an outage. */
bool stage_call_timed_out(const struct zc_stage_source *src, int64_t call_ns);

#endif
