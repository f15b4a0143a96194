/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The window of one operation: how many of its requests may be in flight at a store that queues or
 * refuses them. docs/design/backends.md states the policy.
 *
 * A request that waited for T as the n-th in flight shows that n * target / T requests are answered
 * within the target, even if the store serves one at a time. Every answer may raise the size to
 * that number, but the requests that it has overtaken do not count toward n. An answer may lower it
 * only if waits have grown and it shows a queue: the store has answered other requests one after
 * another throughout its wait, which neither a single slow request nor a slow, parallel batch does.
 * Other nodes' answers are invisible, so a wait of half the timeout also counts as a queue.
 *
 * Timeouts and refusals cut the size below that number for as long as they last. A request that a
 * much later one has passed is in no queue, and gives up its place in the window.
 *
 * The caller serializes the calls and passes the time.
 */
#ifndef ZC_BACKEND_WINDOW_H
#define ZC_BACKEND_WINDOW_H

#include "base/list.h"
#include "base/silence.h"

#define WINDOW_UNLIMITED 65536U

struct window {
    unsigned size;          /* 0 until the first answer or cut */
    unsigned running;       /* requests in flight that were not passed */
    unsigned uncut_size;    /* while silent or throttled: the size to return to */
    unsigned proven;        /* the size that the last answer shows to be safe; 0 before it */
    struct zc_list tickets; /* of these requests, the oldest first */
    int64_t answer_ns;      /* when the last answer came */
    int64_t wait_ns;        /* how long it took */
    bool silent;            /* a request has timed out, and no answer has come since */
    bool throttled;         /* refusals have recently cut the size */
    uint64_t started;       /* number of the last request */
    int64_t started_ns;     /* when it was sent */
    uint64_t round;         /* the requests with higher numbers belong to the current round */
    uint64_t cautious;      /* up to this request, sizes are rounded down, because of a timeout */
    uint64_t answered;      /* the highest number of an answered request */
    uint64_t answers;       /* how many requests were answered */
    int64_t base_ns;        /* the wait that fewer requests would not shorten */
    int64_t alone_ns;       /* the wait of the last request that had no other beside it */
    /* The state before the last cuts, until they have shortened the waits; position 0: none. */
    struct {
        unsigned position;
        int64_t wait_ns;
    } before;
    struct {
        unsigned responses, refusals; /* counted since the last change of the size */
        int64_t cut_ns;               /* of the last cut for refusals */
    } rate;
};

struct window_ticket {
    struct zc_list link;
    int64_t sent_ns;
    int64_t gap_ns; /* the longest time without any answer since then */
    uint64_t number;
    uint64_t answers;  /* window.answers at the start */
    unsigned position; /* requests in flight at the start, including this one */
    bool passed;
    bool bulk; /* the store has much data to write, which may explain a long wait */
};

void window_init(struct window *w);
/* Returns 0 if a request may start. Otherwise returns when to ask again, at the latest; INT64_MAX
 * means after the end of a request. `first_size` applies while the window has no size. */
int64_t window_next_start_ns(struct window *w, unsigned first_size, int64_t now_ns);
/* Records the start of a request. The ticket must stay in place until window_ended. */
void window_started(struct window *w, struct window_ticket *t, bool bulk, int64_t now_ns);
/* Records the end of a request. `failed`: it has to be retried. */
void window_ended(struct window *w, struct window_ticket *t, const struct zc_silence *silence,
                  bool failed, int64_t now_ns);
/* Counts an answer or a refusal for a request that shares a rate limit with the window's. The size
 * halves as soon as a round of responses has more than the odd refusal, and recovers by a quarter
 * after any other round. */
void window_count_response(struct window *w, int64_t sent_ns, bool refused, int64_t now_ns);
/* Returns how many requests, up to its position, were answered since a request started. */
unsigned window_served(const struct window *w, const struct window_ticket *t);
/* Returns a size for operations that have had no answer yet, if the store has needed wait_ns for
 * `served` requests. */
unsigned window_first_size(unsigned served, int64_t wait_ns);

#endif
