/* SPDX-License-Identifier: Apache-2.0 */
/* The journal, which keeps the lost changes in the staging directory for the next mount. */
#ifndef ZC_STAGE_LOSSES_JOURNAL_H
#define ZC_STAGE_LOSSES_JOURNAL_H

#include "base/worker.h"
#include "data/staging/losses/table.h"
#include "data/staging/recovery/record.h"

#include <pthread.h>

struct loss_journal {
    /* Under stage_losses.lock: the lines of the changes that have not been written. */
    struct zc_buf pending;
    _Atomic bool behind;   /* such lines exist, or are being written */
    _Atomic bool outdated; /* the time of an entry has changed */
    pthread_mutex_t lock;  /* held while the files are written; covers the remaining members */
    bool started;          /* this daemon owns the files */
    int fd;                /* of the journal; -1: there is none */
    char id[RECORD_ID + 1];
    /* Unnamed files with reserved space, for the next journal and for its rewrite. */
    int spares[2];
    size_t spares_n;
    char (*earlier)[RECORD_ID + 1]; /* the journals that the next rewrite makes obsolete */
    size_t earlier_n;
    size_t bytes, rewritten_bytes; /* the journal's size, now and after its last rewrite */
    bool incomplete;               /* the journal lacks a change, and needs a rewrite */
    bool removed;                  /* a journal was removed since the last sync */
    bool failure_logged;
    struct zc_job job; /* syncs and rewrites it, on the stage's worker */
};

void journal_init(struct loss_journal *j);
/* Syncs and closes the journal. It stays on disk if it has entries. */
void journal_free(struct zc_stage *s);
/* Reads the entries that earlier daemons have left. Returns 0 or negative errno. */
[[nodiscard]] int journal_load(struct zc_stage *s);
/* Begins to write the journal, once no other daemon can continue with the mount. May be repeated. */
void journal_start(struct zc_stage *s);
/* Notes that an entry was added or changed, or that it ends. The caller holds stage_losses.lock. */
void journal_note(struct loss_journal *j, const struct loss *loss, bool ends);
/* Likewise for an entry that has only a later time, which can wait for the next sync. */
void journal_note_repetition(struct loss_journal *j);
/* Writes the noted changes, which then survive a crash of the daemon, and schedules their sync. It is
 * cheap if there are none. The caller holds neither the stage's lock nor a file's. */
void journal_flush(struct zc_stage *s);
/* Like journal_flush, but the changes also survive a power failure. */
void journal_sync(struct zc_stage *s);

#endif
