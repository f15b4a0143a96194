/* SPDX-License-Identifier: Apache-2.0 */
/* The order of uploads after deferred renames. */
#ifndef ZC_STAGE_ORDER_H
#define ZC_STAGE_ORDER_H

#include "base/worker.h"
#include "data/staging/stage.h"

/* Whether a file got its name from a deferred rename that the store has not seen. */
enum order_state {
    ORDER_NONE,
    ORDER_WAITING, /* its upload waits for earlier saves */
    ORDER_READY    /* the store has those saves */
};

struct stage_order {
    struct zc_job job;
    _Atomic int64_t latest_ns; /* no confirmed file has a later time.dirty_ns */
    _Atomic int64_t delay_ns;  /* between an upload and the next pass; 0: no file is waiting */
    unsigned suspended;        /* zc_stage.lock covers it */
};

void order_init(struct stage_order *o);
/* Makes the file wait for the saves that were confirmed so far. Under the file's lock. */
void order_enqueue(struct zc_staged *f);
/* Starts or fails the uploads that need not wait any longer. On the worker, without locks. */
void order_pass(struct zc_stage *s);
/* Prevent passes while the caller starts the uploads of many files, one after the other. */
void order_suspend(struct zc_stage *s);
void order_resume(struct zc_stage *s);

#endif
