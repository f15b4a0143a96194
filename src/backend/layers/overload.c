/* SPDX-License-Identifier: Apache-2.0 */
/* The overload windows of the concurrency-limiting layer. */
#include "backend/layers/overload.h"

#define WINDOW_AFTER_TIMEOUT 2U /* so that one stuck connection does not block an operation */
#define CAUTIOUS_REQUESTS 32U
/* Reads share the store's queue with operations that have longer timeouts. */
#define READ_TIMEOUT_NS (15 * ZC_NS_PER_S)
#define FIRST_WAIT_NS (2 * ZC_NS_PER_S) /* the target for an operation's first requests */
#define FAST_NS (50 * ZC_NS_PER_MS)     /* a store that answers this quickly starts without limit */

/* Returns how many requests wait for at most target_ns if the store serves one at a time. */
static unsigned window_for(unsigned position, int64_t wait_ns, int64_t target_ns)
{
    double n = (double)position * (double)target_ns / (double)ZC_MAX(wait_ns, (int64_t)1);
    return n >= OVERLOAD_UNLIMITED ? OVERLOAD_UNLIMITED : ZC_MAX((unsigned)n, 1U);
}

/* Returns a quarter of the timeout, so that four nodes can start together. */
static int64_t least_target_ns(const struct overload_ticket *t, const struct zc_silence *s)
{
    return (t->bulk ? s->timeout_ns : ZC_MIN(s->timeout_ns, READ_TIMEOUT_NS)) / 4;
}

/* Returns the wait from which the store is taken to queue requests. */
static int64_t grown_ns(const struct overload *o, const struct zc_silence *s)
{
    return ZC_MIN(2 * o->base_ns, s->timeout_ns / 4 * 3);
}

static unsigned proven_window(const struct overload *o, const struct overload_ticket *t,
                              const struct zc_silence *s)
{
    int64_t target_ns = ZC_MAX(least_target_ns(t, s), grown_ns(o, s));
    unsigned window = window_for(t->position, s->ns, target_ns);
    /* Without rounding up, a small window could never grow on a very slow store. */
    return s->ns < target_ns && t->number > o->cautious ? ZC_MAX(window, t->position + 1) : window;
}

/* Undoes cuts that have not shortened the waits: the store is slow for another reason than this
 * node's requests. Returns true if it did. */
static bool undo_useless_cuts(struct overload *o, const struct overload_ticket *t, int64_t wait_ns)
{
    unsigned before = o->before.position;
    if (wait_ns < o->before.wait_ns / 8 * 7)
        o->before.position = 0;
    if (4 * t->position > 3 * o->before.position)
        return false;
    o->before.position = 0;
    o->base_ns = wait_ns;
    o->window = ZC_MAX(o->window, before);
    return true;
}

static bool was_alone(const struct overload *o, const struct overload_ticket *t)
{
    return t->position == 1 && t->number == o->started;
}

/* Returns true if other answers have divided a request's time into at least three short steps. The
 * answers to other nodes are invisible, so a wait of half the timeout is suspect in any case. */
static bool may_have_queued(const struct overload *o, const struct overload_ticket *t,
                            const struct zc_silence *s)
{
    if (t->passed || was_alone(o, t))
        return false;
    return t->gap_ns < (o->answer_ns - t->sent_ns) / 5 * 2 || s->ns > s->timeout_ns / 2;
}

/* Judges the window by the first answer of a round, or by an earlier one that misses the target. */
static void end_round(struct overload *o, const struct overload_ticket *t,
                      const struct zc_silence *s)
{
    o->round = o->started;
    bool suspect = may_have_queued(o, t, s);
    bool queues = !undo_useless_cuts(o, t, s->ns) && s->ns > least_target_ns(t, s) / 4 &&
                  s->ns > grown_ns(o, s) && suspect;
    if (queues)
        o->window = proven_window(o, t, s);
    if (queues && o->window < t->position && t->position >= o->before.position) {
        o->before.position = t->position;
        o->before.wait_ns = s->ns;
    }
    if (was_alone(o, t) || (!suspect && s->ns < 2 * least_target_ns(t, s)))
        o->base_ns = s->ns;
}

static void note_gap(const struct overload *o, struct overload_ticket *t, int64_t now_ns)
{
    t->gap_ns = ZC_MAX(t->gap_ns, now_ns - ZC_MAX(t->sent_ns, o->answer_ns));
}

/* Stops counting the requests that were sent well before an answered one. Requests that start
 * together reach the store in any order. Returns true if there were any. */
static bool pass_earlier(struct overload *o, const struct overload_ticket *t)
{
    int64_t together_ns = t->sent_ns - (o->answer_ns - t->sent_ns) / 4;
    unsigned running = o->running;
    zc_list_each_safe (struct overload_ticket, other, &o->tickets, link) {
        if (other->sent_ns >= together_ns)
            break;
        zc_list_del(&other->link);
        other->passed = true;
        o->running--;
    }
    return o->running < running;
}

static void begin_silence(struct overload *o, const struct overload_ticket *t)
{
    if (!o->silent)
        o->window_before_silence = o->window;
    o->silent = true;
    if (was_alone(o, t))
        return;
    bool was_too_large = o->window == WINDOW_AFTER_TIMEOUT && t->number > o->round;
    o->window = was_too_large || o->window == 1 ? 1 : WINDOW_AFTER_TIMEOUT;
    o->cautious = o->started + CAUTIOUS_REQUESTS;
    o->round = o->started;
    o->before.position = 0;
}

/* An answer that is as prompt as before the timeouts shows that no queue has caused them. */
static void end_silence(struct overload *o, const struct overload_ticket *t,
                        const struct zc_silence *s)
{
    o->silent = false;
    if (s->ns < ZC_MIN(grown_ns(o, s) + FAST_NS, least_target_ns(t, s)))
        o->window = ZC_MAX(o->window, o->window_before_silence);
}

void overload_init(struct overload *o)
{
    *o = (struct overload){0};
    zc_list_init(&o->tickets);
}

void overload_started(struct overload *o, struct overload_ticket *t, bool bulk, int64_t now_ns)
{
    *t = (struct overload_ticket){.sent_ns = now_ns,
                                  .number = ++o->started,
                                  .answers = o->answers,
                                  .position = ++o->running,
                                  .bulk = bulk};
    zc_list_push_back(&o->tickets, &t->link);
}

unsigned overload_served(const struct overload *o, const struct overload_ticket *t)
{
    return (unsigned)ZC_MIN(o->answers - t->answers, (uint64_t)t->position);
}

void overload_ended(struct overload *o, struct overload_ticket *t, const struct zc_silence *silence,
                    bool failed, int64_t now_ns)
{
    zc_list_del(&t->link);
    o->running -= !t->passed;
    /* The answer to a later request would show that only this connection was stuck. */
    if (failed && silence->timed_out && t->number > o->answered)
        begin_silence(o, t);
    if (failed || !silence->timeout_ns)
        return;
    note_gap(o, t, now_ns);
    zc_list_each (struct overload_ticket, other, &o->tickets, link)
        note_gap(o, other, now_ns);
    o->answer_ns = now_ns;
    o->wait_ns = silence->ns;
    bool passes = pass_earlier(o, t);
    if (o->silent)
        end_silence(o, t, silence);
    if (!o->answered || silence->ns < o->base_ns)
        o->base_ns = silence->ns;
    bool overtaken = t->number < o->answered;
    o->answered = ZC_MAX(o->answered, t->number);
    o->answers++;
    /* The position says little about a queue, because requests reach the store in any order. */
    struct overload_ticket in_queue = *t;
    in_queue.position = passes ? t->position : overload_served(o, t);
    o->window = ZC_MAX(o->window, proven_window(o, &in_queue, silence));
    if (was_alone(o, t))
        o->alone_ns = silence->ns;
    o->proven =
        window_for(t->position, silence->ns, ZC_MAX(least_target_ns(t, silence), 2 * o->alone_ns));
    if (t->number > o->round || (!overtaken && proven_window(o, t, silence) < t->position))
        end_round(o, t, silence);
}

unsigned overload_first_window(unsigned served, int64_t wait_ns)
{
    if (wait_ns <= FAST_NS)
        return OVERLOAD_UNLIMITED;
    return ZC_MAX(window_for(served, wait_ns, FIRST_WAIT_NS), WINDOW_AFTER_TIMEOUT);
}
