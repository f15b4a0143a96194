/* SPDX-License-Identifier: Apache-2.0 */
/* The window of one operation in the concurrency-limiting layer. */
#include "backend/layers/window.h"

#define SIZE_AFTER_TIMEOUT 2U /* so that one stuck connection does not block an operation */
#define CAUTIOUS_REQUESTS 32U
/* Reads share the store's queue with operations that have longer timeouts. */
#define READ_TIMEOUT_NS (15 * ZC_NS_PER_S)
#define FIRST_WAIT_NS (2 * ZC_NS_PER_S) /* the target for an operation's first requests */
#define FAST_NS (50 * ZC_NS_PER_MS)     /* a store that answers this quickly starts without limit */
#define ROUND_MIN 32U    /* responses over which refusals are counted, unless more are in flight */
#define REFUSAL_SHARE 16 /* a smaller share of refusals is a store's usual error rate */
#define THROTTLED_NS (5 * ZC_NS_PER_S) /* after a cut for refusals */
/* A throttled window admits a request this often, so that long transfers cannot block all others. */
#define TRICKLE_NS (100 * ZC_NS_PER_MS)

/* ---- waits ---- */

/* Applies evidence that the store answers `size` requests in time. That says nothing about its rate
 * limit, so a throttled window gets the size only later. */
static void raise_size(struct window *w, unsigned size)
{
    unsigned *raised = w->throttled ? &w->uncut_size : &w->size;
    *raised = ZC_MAX(*raised, size);
}

/* Applies evidence that the store answers only `size` requests in time. */
static void set_size(struct window *w, unsigned size)
{
    w->size = w->throttled ? ZC_MIN(w->size, size) : size;
    w->uncut_size = size;
}

/* Returns how many requests wait for at most target_ns if the store serves one at a time. */
static unsigned size_for(unsigned position, int64_t wait_ns, int64_t target_ns)
{
    double n = (double)position * (double)target_ns / (double)ZC_MAX(wait_ns, (int64_t)1);
    return n >= WINDOW_UNLIMITED ? WINDOW_UNLIMITED : ZC_MAX((unsigned)n, 1U);
}

/* Returns a quarter of the timeout, so that four nodes can start together. */
static int64_t least_target_ns(const struct window_ticket *t, const struct zc_silence *s)
{
    return (t->bulk ? s->timeout_ns : ZC_MIN(s->timeout_ns, READ_TIMEOUT_NS)) / 4;
}

/* Returns the wait from which the store is taken to queue requests. */
static int64_t grown_ns(const struct window *w, const struct zc_silence *s)
{
    return ZC_MIN(2 * w->base_ns, s->timeout_ns / 4 * 3);
}

static unsigned proven_size(const struct window *w, const struct window_ticket *t,
                            const struct zc_silence *s)
{
    int64_t target_ns = ZC_MAX(least_target_ns(t, s), grown_ns(w, s));
    unsigned size = size_for(t->position, s->ns, target_ns);
    /* Without rounding up, a small window could never grow on a very slow store. */
    return s->ns < target_ns && t->number > w->cautious ? ZC_MAX(size, t->position + 1) : size;
}

/* Undoes cuts that have not shortened the waits: the store is slow for another reason than this
 * node's requests. Returns true if it did. */
static bool undo_useless_cuts(struct window *w, const struct window_ticket *t, int64_t wait_ns)
{
    unsigned before = w->before.position;
    if (wait_ns < w->before.wait_ns / 8 * 7)
        w->before.position = 0;
    if (4 * t->position > 3 * w->before.position)
        return false;
    w->before.position = 0;
    w->base_ns = wait_ns;
    raise_size(w, before);
    return true;
}

static bool was_alone(const struct window *w, const struct window_ticket *t)
{
    return t->position == 1 && t->number == w->started;
}

/* Returns true if other answers have divided a request's time into at least three short steps. The
 * answers to other nodes are invisible, so a wait of half the timeout is suspect in any case. */
static bool may_have_queued(const struct window *w, const struct window_ticket *t,
                            const struct zc_silence *s)
{
    if (t->passed || was_alone(w, t))
        return false;
    return t->gap_ns < (w->answer_ns - t->sent_ns) / 5 * 2 || s->ns > s->timeout_ns / 2;
}

/* Judges the window by the first answer of a round, or by an earlier one that misses the target. */
static void end_round(struct window *w, const struct window_ticket *t, const struct zc_silence *s)
{
    w->round = w->started;
    bool suspect = may_have_queued(w, t, s);
    bool queues = !undo_useless_cuts(w, t, s->ns) && s->ns > least_target_ns(t, s) / 4 &&
                  s->ns > grown_ns(w, s) && suspect;
    if (queues)
        set_size(w, proven_size(w, t, s));
    if (queues && w->uncut_size < t->position && t->position >= w->before.position) {
        w->before.position = t->position;
        w->before.wait_ns = s->ns;
    }
    if (was_alone(w, t) || (!suspect && s->ns < 2 * least_target_ns(t, s)))
        w->base_ns = s->ns;
}

static void note_gap(const struct window *w, struct window_ticket *t, int64_t now_ns)
{
    t->gap_ns = ZC_MAX(t->gap_ns, now_ns - ZC_MAX(t->sent_ns, w->answer_ns));
}

/* Stops counting the requests that were sent well before an answered one. Requests that start
 * together reach the store in any order. Returns true if there were any. */
static bool pass_earlier(struct window *w, const struct window_ticket *t)
{
    int64_t together_ns = t->sent_ns - (w->answer_ns - t->sent_ns) / 4;
    unsigned running = w->running;
    zc_list_each_safe (struct window_ticket, other, &w->tickets, link) {
        if (other->sent_ns >= together_ns)
            break;
        zc_list_del(&other->link);
        other->passed = true;
        w->running--;
    }
    return w->running < running;
}

/* ---- timeouts ---- */

/* Remembers the size before the first of consecutive cuts for timeouts or refusals. */
static void save_size(struct window *w)
{
    if (!w->silent && !w->throttled)
        w->uncut_size = w->size;
}

static void begin_silence(struct window *w, const struct window_ticket *t)
{
    save_size(w);
    w->silent = true;
    if (was_alone(w, t))
        return;
    bool was_too_large = w->size == SIZE_AFTER_TIMEOUT && t->number > w->round;
    w->size = was_too_large || w->size == 1 ? 1 : SIZE_AFTER_TIMEOUT;
    w->cautious = w->started + CAUTIOUS_REQUESTS;
    w->round = w->started;
    w->before.position = 0;
}

/* An answer that is as prompt as before the timeouts shows that no queue has caused them. */
static void end_silence(struct window *w, const struct window_ticket *t, const struct zc_silence *s)
{
    w->silent = false;
    if (s->ns < ZC_MIN(grown_ns(w, s) + FAST_NS, least_target_ns(t, s)))
        raise_size(w, w->uncut_size);
    else
        w->uncut_size = w->size;
}

/* ---- refusals ---- */

static void expire_throttling(struct window *w, int64_t now_ns)
{
    if (!w->throttled || now_ns < w->rate.cut_ns + THROTTLED_NS)
        return;
    w->throttled = false;
    if (!w->silent)
        w->size = w->uncut_size;
}

void window_count_response(struct window *w, int64_t sent_ns, bool refused, int64_t now_ns)
{
    expire_throttling(w, now_ns);
    if (sent_ns < w->rate.cut_ns) /* the request says nothing about the current size */
        return;
    unsigned round = ZC_MAX(w->running, ROUND_MIN);
    w->rate.responses++;
    w->rate.refusals += refused;
    if (w->rate.refusals >= round / REFUSAL_SHARE) {
        save_size(w);
        w->size = ZC_MAX((w->size ? ZC_MIN(w->size, w->running) : w->running) / 2, 1U);
        w->throttled = true;
        w->rate.cut_ns = now_ns;
    } else if (w->rate.responses < round) {
        return;
    } else if (w->throttled && w->size < w->uncut_size) {
        w->size = ZC_MIN(w->size + ZC_MAX(w->size / 4, 1U), w->uncut_size);
    }
    w->rate.responses = w->rate.refusals = 0;
}

/* ---- requests ---- */

void window_init(struct window *w)
{
    *w = (struct window){0};
    zc_list_init(&w->tickets);
}

int64_t window_next_start_ns(struct window *w, unsigned first_size, int64_t now_ns)
{
    expire_throttling(w, now_ns);
    if (w->running < (w->size ? w->size : first_size))
        return 0;
    if (!w->throttled)
        return INT64_MAX;
    if (w->silent || w->running >= (w->uncut_size ? w->uncut_size : first_size))
        return w->rate.cut_ns + THROTTLED_NS;
    return now_ns - w->started_ns >= TRICKLE_NS ? 0 : w->started_ns + TRICKLE_NS;
}

void window_started(struct window *w, struct window_ticket *t, bool bulk, int64_t now_ns)
{
    w->started_ns = now_ns;
    *t = (struct window_ticket){.sent_ns = now_ns,
                                .number = ++w->started,
                                .answers = w->answers,
                                .position = ++w->running,
                                .bulk = bulk};
    zc_list_push_back(&w->tickets, &t->link);
}

unsigned window_served(const struct window *w, const struct window_ticket *t)
{
    return (unsigned)ZC_MIN(w->answers - t->answers, (uint64_t)t->position);
}

void window_ended(struct window *w, struct window_ticket *t, const struct zc_silence *silence,
                  bool failed, int64_t now_ns)
{
    zc_list_del(&t->link);
    w->running -= !t->passed;
    /* The answer to a later request would show that only this connection was stuck. */
    if (failed && silence->timed_out && t->number > w->answered)
        begin_silence(w, t);
    if (failed || !silence->timeout_ns)
        return;
    note_gap(w, t, now_ns);
    zc_list_each (struct window_ticket, other, &w->tickets, link)
        note_gap(w, other, now_ns);
    w->answer_ns = now_ns;
    w->wait_ns = silence->ns;
    bool passes = pass_earlier(w, t);
    if (w->silent)
        end_silence(w, t, silence);
    if (!w->answered || silence->ns < w->base_ns)
        w->base_ns = silence->ns;
    bool overtaken = t->number < w->answered;
    w->answered = ZC_MAX(w->answered, t->number);
    w->answers++;
    /* The position says little about a queue, because requests reach the store in any order. */
    struct window_ticket in_queue = *t;
    in_queue.position = passes ? t->position : window_served(w, t);
    raise_size(w, proven_size(w, &in_queue, silence));
    if (was_alone(w, t))
        w->alone_ns = silence->ns;
    w->proven =
        size_for(t->position, silence->ns, ZC_MAX(least_target_ns(t, silence), 2 * w->alone_ns));
    if (t->number > w->round || (!overtaken && proven_size(w, t, silence) < t->position))
        end_round(w, t, silence);
}

unsigned window_first_size(unsigned served, int64_t wait_ns)
{
    if (wait_ns <= FAST_NS)
        return WINDOW_UNLIMITED;
    return ZC_MAX(size_for(served, wait_ns, FIRST_WAIT_NS), SIZE_AFTER_TIMEOUT);
}
