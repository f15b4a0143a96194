/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The record of lost changes: those that neither reached the store nor remain staged, although their
 * application may believe that they have succeeded. The status, `zcache staged list`, the unmount and
 * the removal of a source report them.
 *
 *     table.c     the sorted entries
 *     entries.c   the operations that keep the table and the journal in step
 *     changes.c   the events that add, move and end them
 *     check.c     their comparison with the store
 *     report.c    their lists and messages
 *     journal.c   their copy on disk, in the format of format.c
 *     unmounted.c the commands on a journal that no daemon has
 *     state.c     the record's life cycle and handover
 */
#ifndef ZC_STAGE_LOSSES_H
#define ZC_STAGE_LOSSES_H

#include "data/staging/losses/journal.h"

struct stage_losses {
    pthread_mutex_t lock; /* a leaf lock */
    struct loss_table table;
    bool overflowed;     /* an entry is missing for lack of memory */
    bool reported;       /* the unmount has made its report */
    struct zc_job check; /* waits for the store, so it runs on the worker of the fragments */
    struct loss_journal journal;
};

/* state.c */
void losses_init(struct stage_losses *all);
void losses_free(struct zc_stage *s);
/* Saves or loads the entries, within zc_stage_state. */
void losses_state(struct zc_stage *s, struct zc_state *st);

/* entries.c. These may be called under a file's lock, so they leave journal_flush to the caller. Each
 * commit_step includes it. */
/* Like loss_table_insert. The caller holds stage_losses.lock. */
bool losses_insert(struct stage_losses *all, struct loss *take);
/* Adds a copy of the entry. Returns true if its path had none of this kind. */
bool losses_add(struct stage_losses *all, struct loss like);
/* Ends the entries of a range for which `selects` returns true, or all if it is NULL. The caller holds
 * stage_losses.lock. */
void losses_remove(struct stage_losses *all, struct loss_range range, loss_filter *selects,
                   void *user);
void losses_end(struct stage_losses *all, const char *identity, const char *path,
                enum zc_loss_kind kind);
/* Runs the comparisons that are due at this time. */
void losses_schedule_check(struct zc_stage *s, int64_t at_ns);

/* changes.c. The same holds for the first three of these. */
/* Like zc_stage_note_loss. */
void losses_note(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                 enum zc_loss_kind kind);
/* Records ZC_LOSS_FRAGMENT or ZC_LOSS_UNRECORDED for an unsent file, under its lock. `src` may be NULL.
 * Returns false if the file needs no entry, as a superseded one does not. */
bool losses_note_file(const struct zc_staged *f, struct zc_stage_source *src,
                      enum zc_loss_kind kind);
/* Ends the entries that a successful commit makes up for, before the file notes it. Under its lock. */
void losses_note_upload(const struct zc_staged *f);

/* The remaining functions are called without locks. */
/* Ends the fragments that a file succeeds which was written at this time, and has been uploaded. */
void losses_supersede(struct zc_stage *s, const char *identity, const char *path,
                      int64_t written_ns);
/* Like zc_stage_note_rename. */
void losses_note_rename(struct zc_stage *s, const struct zc_stage_source *src, const char *dir);
/* Moves the inherited entries below a directory whose interrupted rename has been completed. */
void losses_follow_resumed_rename(struct zc_stage *s, const char *identity, const char *from,
                                  const char *to);

/* check.c */
void losses_check(struct zc_job *job, bool ending);
/* Gives a new source the entries that earlier mounts have left for it, and compares them. */
void losses_attach(struct zc_stage *s, struct zc_stage_source *src);
/* Schedules a comparison with the store for the entries that a change of this path may have ended. */
void losses_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path);
/* Compares the files of `src`, or of all sources if it is NULL, with the store for the last time, and
 * leaves the remaining ones to zc_stage_report_losses. Waits a limited time for the store. */
void losses_settle(struct zc_stage *s, const struct zc_stage_source *src);

/* report.c */
/* Gives up the lost change with this ID. Returns 0 or -ENOENT. */
[[nodiscard]] int losses_drop(struct zc_stage *s, const char *id);

#endif
