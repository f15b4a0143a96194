/* SPDX-License-Identifier: Apache-2.0 */
/* The order of uploads after deferred renames, and of the retries of failed saves. */
#ifndef ZC_STAGE_ORDER_H
#define ZC_STAGE_ORDER_H

#include "base/worker.h"
#include "data/staging/recovery/record.h"
#include "data/staging/stage.h"

/* With more waiting files, renames are not deferred, because each upload costs a pass over all. */
#define ORDER_MAX_WAITING 1024

/* How a file's upload depends on the deferred renames that the store has not seen. */
enum order_state {
    ORDER_NONE,
    ORDER_FOLLOWING, /* it was saved under its name, and waits for earlier renames */
    ORDER_WAITING,   /* it was renamed, and waits for earlier saves */
    ORDER_READY      /* it was renamed, and the store has those saves */
};

static inline bool order_waits(enum order_state state)
{
    return state == ORDER_FOLLOWING || state == ORDER_WAITING;
}

static inline bool order_is_renamed(enum order_state state)
{
    return state == ORDER_WAITING || state == ORDER_READY;
}

/* A file's place among the unsent saves. */
struct staged_order {
    enum order_state state;
    /* The time of the oldest change that the store lacks, since the epoch. It is also the file's
     * position in the order of uploads. */
    int64_t dirty_ns;
    int64_t covered_ns;   /* the store has all saves that were confirmed before this zc_now_ns() */
    uint64_t held_change; /* a retry of this seal must follow the earlier failed saves; 0: none */
};

struct stage_order {
    struct zc_job job; /* a pass: starts or fails the uploads that need not wait any longer */
    _Atomic int64_t latest_ns; /* no confirmed file has a later order.dirty_ns */
    _Atomic int64_t next_ns;   /* no pass starts before this zc_now_ns() */
    _Atomic size_t waiting;    /* files that the last pass left waiting */
    unsigned suspended;        /* zc_stage.lock covers it */
};

void order_init(struct stage_order *o);
/* Schedules another upload of a save that has failed, which would release the
 * files that wait for it. Under the file's lock. */
void order_retry(struct zc_staged *f);
/* Prevent passes while the caller starts the uploads of many files, one after the other. */
void order_suspend(struct zc_stage *s);
void order_resume(struct zc_stage *s);

/* position.c. These functions are called under the file's lock. */
void position_init(struct zc_staged *f);
/* Makes later deferred renames follow this file, even if the clock is set back. */
void position_publish(const struct zc_staged *f);
/* Notes the time of the first change since the store had the whole file. */
void position_note_change(struct zc_staged *f, int64_t at_ns);
/* Notes that a commit has stored all changes up to this number. */
void position_note_stored(struct zc_staged *f, uint64_t changes);
/* Notes that a commit has failed. Without write-back, that calls order_hold_retry. */
void position_note_failure(struct zc_staged *f);
/* Makes the next retry of the file's failed save follow the earlier failed saves. */
void order_hold_retry(struct zc_staged *f);
/* Returns true if the file's next upload is such a retry. */
bool order_is_retry(const struct zc_staged *f);
/* Returns true if that retry is requested and has to wait. A call such as fsync does not. */
bool order_holds_retry(const struct zc_staged *f);
/* Undoes order_enqueue. `before` is a copy of the file's earlier state. */
void position_revert(struct zc_staged *f, const struct staged_order *before);
/* Returns true for a confirmed save that deferred renames may precede. */
bool order_may_follow(const struct zc_staged *f);
/* Gives the file the last position, and a state that waits. */
void order_enqueue(struct zc_staged *f, enum order_state state);
/* Makes a confirmed save wait for deferred renames at its current position, if it has to. */
void order_follow(struct zc_staged *f);

/* state.c */
/* Restores the position of a file from its recovery record. */
void order_recover(struct zc_staged *f, const struct stage_record *r);

#endif
