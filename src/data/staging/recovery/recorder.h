/* SPDX-License-Identifier: Apache-2.0 */
/* The recovery record of a staged file, and the events that outdate it. */
#ifndef ZC_STAGE_RECORDER_H
#define ZC_STAGE_RECORDER_H

#include "data/staging/recovery/record.h"
#include "data/staging/stage.h"

#include <pthread.h>

/* The state of a file's recovery record. The file's lock covers the members, except those that `lock`
 * covers. */
struct staged_record {
    /* Held while the record is written. It covers `synced`, `synced_change` and `missing_at`. */
    pthread_mutex_t lock;
    bool exists;            /* the record is on disk, or is being written */
    bool outdated;          /* the record must be rewritten or removed */
    bool failed;            /* the last write failed, so the periodic scan repeats it */
    bool synced;            /* the record and the data are durable across a power failure */
    uint64_t synced_change; /* the last sealed change that is known to be durable */
    bool safe;              /* the record on disk may say that the file is confirmed */
    bool bounded;           /* the record has the sealed size, because the file may be longer */
    bool finished;          /* the record on disk may say so (stage_record.finished) */
    int64_t written_ns;     /* for an inherited file: when the record was written */
    char *missing_at;       /* the path of the file's ZC_LOSS_UNRECORDED; NULL: it has none */
};

static inline void record_free(struct staged_record *record)
{
    pthread_mutex_destroy(&record->lock);
    free(record->missing_at);
}

/* Writes the file's current state to its recovery record, or removes the record if nothing is
 * unsent. With `sync`, the caller has synced the data, and the record is durable on return.
 * Returns 0 or negative errno. */
[[nodiscard]] int file_record(struct zc_staged *f, bool sync);
/* Like file_record without `sync`, after an event that has happened and cannot be refused. If the
 * disk refuses the record, the failure is logged, and the write is repeated until it succeeds. */
void record_update(struct zc_staged *f);
/* Updates the record before a modification if the next mount would take the modified file for
 * confirmed, or a command would take it for finished. The caller holds only the content lock. */
[[nodiscard]] int record_prepare_modification(struct zc_staged *f);

/* The remaining functions are called under the lock. */
/* Returns true if the recovery record is to say `finished` (record.h). */
bool file_is_finished(const struct zc_staged *f);
/* Returns true if an unsent file must outlive its mount. An empty one must only if it is a save, such as
 * a marker or a truncation, that was confirmed or has failed. */
bool file_needs_record(const struct zc_staged *f);
/* Returns true if the periodic scan must write the file's first record, or repeat a failed write. */
bool record_is_due(const struct zc_staged *f);
/* Makes the next commit_step write or remove the record. */
void record_mark_outdated(struct zc_staged *f);
/* Like record_mark_outdated, but only if the file has a record. */
void record_refresh(struct zc_staged *f);
/* Returns true, once, after either of them. */
bool record_take_outdated(struct zc_staged *f);
/* Notes that the whole file is confirmed, so that its record needs no sealed size. */
void record_unbound(struct zc_staged *f);
/* Notes that the file is left to the next source with its identity. */
void record_note_left_behind(struct zc_staged *f);
/* Notes that a span has become resident. The caller holds the record's lock too. */
void record_note_fault_in(struct zc_staged *f);
/* Gives p, the previous save of a fork, the record of f, or if the fork is reversed, the copy of that
 * record. The caller holds the record's lock too. */
void record_fork(struct zc_staged *f, struct zc_staged *p, bool reversed);

#endif
