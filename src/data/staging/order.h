/* SPDX-License-Identifier: Apache-2.0 */
/* The order of uploads after deferred renames. */
#ifndef ZC_STAGE_ORDER_H
#define ZC_STAGE_ORDER_H

#include "base/worker.h"
#include "data/staging/stage.h"

/* With more waiting files, renames are not deferred, because each upload costs a pass over all. */
#define ORDER_MAX_WAITING 1024

/* Whether a file got its name from a deferred rename that the store has not seen. */
enum order_state {
    ORDER_NONE,
    ORDER_WAITING, /* its upload waits for earlier saves */
    ORDER_READY    /* the store has those saves */
};

struct stage_order {
    struct zc_job job; /* a pass: starts or fails the uploads that need not wait any longer */
    _Atomic int64_t latest_ns; /* no confirmed file has a later time.dirty_ns */
    _Atomic int64_t next_ns;   /* no pass starts before this zc_now_ns() */
    _Atomic size_t waiting;    /* files that the last pass left waiting */
    unsigned suspended;        /* zc_stage.lock covers it */
};

void order_init(struct stage_order *o);
/* Makes the file wait for the saves that were confirmed so far. Under the file's lock. */
void order_enqueue(struct zc_staged *f);
/* Prevent passes while the caller starts the uploads of many files, one after the other. */
void order_suspend(struct zc_stage *s);
void order_resume(struct zc_stage *s);

#endif
