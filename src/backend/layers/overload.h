/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Overload control for a store that queues requests instead of refusing them: a window of requests
 * in flight for one operation, which keeps their waits well below the stall timeout.
 *
 * A request that waited for T as the n-th in flight shows that n * target / T requests are answered
 * within the target, even if the store serves one at a time. Every answer may raise the window to
 * that number, but the requests that it has overtaken do not count toward n. An answer may lower it
 * only if no later request has overtaken it, so a few slow keys do not, and only if waits have
 * grown, so a store that is slow but parallel keeps its window.
 *
 * The caller serializes the calls.
 */
#ifndef ZC_BACKEND_OVERLOAD_H
#define ZC_BACKEND_OVERLOAD_H

#include "base/silence.h"

#define OVERLOAD_UNLIMITED 65536U

/* Must be zeroed before use. */
struct overload {
    unsigned window; /* 0 until the first answer or timeout */
    unsigned running;
    bool silent;       /* the window was cut for a timeout, and no answer has come since */
    uint64_t started;  /* number of the last request */
    uint64_t round;    /* the requests with higher numbers belong to the current round */
    uint64_t cautious; /* up to this request, windows are rounded down, because of a timeout */
    uint64_t answered; /* the highest number of an answered request */
    uint64_t answers;  /* how many requests were answered */
    int64_t base_ns;   /* the wait that fewer requests would not shorten */
    /* The state before the last cuts, until they have shortened the waits; position 0: none. */
    struct {
        unsigned position;
        int64_t wait_ns;
    } before;
};

struct overload_ticket {
    uint64_t number;
    uint64_t answers;  /* overload.answers at the start */
    unsigned position; /* requests in flight at the start, including this one */
    bool bulk;         /* the store has much data to write, which may explain a long wait */
};

struct overload_ticket overload_started(struct overload *o, bool bulk);
/* Records the end of a request. `failed`: it has to be retried. */
void overload_ended(struct overload *o, struct overload_ticket t, const struct zc_silence *silence,
                    bool failed);
/* Returns how many requests, up to its position, were answered since a request started. */
unsigned overload_served(const struct overload *o, struct overload_ticket t);
/* Returns a window for operations that have had no answer yet, if the store has needed wait_ns for
 * `served` requests. */
unsigned overload_first_window(unsigned served, int64_t wait_ns);

#endif
