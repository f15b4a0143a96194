/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Overload control for a store that queues requests instead of refusing them: a window of requests
 * in flight for one operation, which keeps their waits well below the stall timeout.
 *
 * A request that waited for T as the n-th in flight shows that n * target / T requests are answered
 * within the target, even if the store serves one at a time. Every answer may raise the window to
 * that number, but the requests that it has overtaken do not count toward n. An answer may lower it
 * only if waits have grown and it shows a queue: the store has answered other requests one after
 * another throughout its wait, which neither a single slow request nor a slow, parallel batch does.
 * Other nodes' answers are invisible, so a wait of half the timeout also counts as a queue.
 *
 * A request that a much later one has passed is in no queue, and gives up its place in the window.
 *
 * The caller serializes the calls.
 */
#ifndef ZC_BACKEND_OVERLOAD_H
#define ZC_BACKEND_OVERLOAD_H

#include "base/list.h"
#include "base/silence.h"

#define OVERLOAD_UNLIMITED 65536U

struct overload {
    unsigned window;  /* 0 until the first answer or timeout */
    unsigned running; /* requests in flight that were not passed */
    unsigned window_before_silence;
    unsigned proven;        /* the window that the last answer shows to be safe; 0 before it */
    struct zc_list tickets; /* of these requests, the oldest first */
    int64_t answer_ns;      /* when the last answer came */
    int64_t wait_ns;        /* how long it took */
    bool silent;            /* a request has timed out, and no answer has come since */
    uint64_t started;       /* number of the last request */
    uint64_t round;         /* the requests with higher numbers belong to the current round */
    uint64_t cautious;      /* up to this request, windows are rounded down, because of a timeout */
    uint64_t answered;      /* the highest number of an answered request */
    uint64_t answers;       /* how many requests were answered */
    int64_t base_ns;        /* the wait that fewer requests would not shorten */
    int64_t alone_ns;       /* the wait of the last request that had no other beside it */
    /* The state before the last cuts, until they have shortened the waits; position 0: none. */
    struct {
        unsigned position;
        int64_t wait_ns;
    } before;
};

struct overload_ticket {
    struct zc_list link;
    int64_t sent_ns;
    int64_t gap_ns; /* the longest time without any answer since then */
    uint64_t number;
    uint64_t answers;  /* overload.answers at the start */
    unsigned position; /* requests in flight at the start, including this one */
    bool passed;
    bool bulk; /* the store has much data to write, which may explain a long wait */
};

void overload_init(struct overload *o);
/* Records the start of a request. The ticket must stay in place until overload_ended. */
void overload_started(struct overload *o, struct overload_ticket *t, bool bulk, int64_t now_ns);
/* Records the end of a request. `failed`: it has to be retried. */
void overload_ended(struct overload *o, struct overload_ticket *t, const struct zc_silence *silence,
                    bool failed, int64_t now_ns);
/* Returns how many requests, up to its position, were answered since a request started. */
unsigned overload_served(const struct overload *o, const struct overload_ticket *t);
/* Returns a window for operations that have had no answer yet, if the store has needed wait_ns for
 * `served` requests. */
unsigned overload_first_window(unsigned served, int64_t wait_ns);

#endif
