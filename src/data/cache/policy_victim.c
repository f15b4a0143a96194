/* SPDX-License-Identifier: Apache-2.0 */
/* The eviction policy's choice of a victim. policy.c explains the rules. */
#include "data/cache/policy_internal.h"

#define GAIN 8
#define GAIN_SINGLE 20
#define SINGLE_LEAST (uint64_t)32 /* a shorter single gap says no more than this */
#define REQUEST_WORTH ZC_MIB      /* bytes that cost as much as a request */
#define ADMIT_MAX 1024            /* objects that one search moves to the main queue */
#define SKIP_MAX 1024             /* residents that one search by age may pass */
#define SURVEY_MAX 64             /* so many abandoned residents stand for any amount of space */
/* The uses of other objects for which an unread newcomer waits for its reader. A busy job makes
 * thousands between two reads of a slow one. */
#define UNREAD_USES (1U << 20)

/* The oldest that may go, or NONE after each was refused once. */
static uint32_t queue_find(struct zc_policy *p, struct queue *q,
                           bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    if (++q->searches >= q->refused)
        q->hand = NONE;
    for (uint32_t asked = 0; asked < q->n; asked++) {
        if (q->hand == NONE) {
            q->hand = q->oldest;
            q->refused = q->searches = 0;
        }
        if (may_evict(user, q->hand))
            return q->hand;
        q->hand = slot_at(p, q->hand)->prev;
        q->refused++;
    }
    return NONE;
}

static double policy_weight(const struct slot *s)
{
    double bytes = (double)size_of(s) + 1;
    return bytes / (bytes + (double)REQUEST_WORTH);
}

/* Returns the oldest abandoned resident that may go, or NONE. */
static uint32_t policy_find_abandoned(struct zc_policy *p,
                                      bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    uint32_t i = p->abandoned_hand == NONE ? p->parts[OWN].main.oldest : p->abandoned_hand;
    for (unsigned skipped = 0; i != NONE && skipped < SKIP_MAX; skipped++) {
        const struct slot *s = slot_at(p, i);
        p->abandoned_hand = i;
        if (!horizon_excludes(&p->horizon, p->clock, s->last))
            break;
        if (!s->insists && may_evict(user, i))
            return i;
        i = s->prev;
    }
    return NONE;
}

/* Does the newcomer replace the resident? grows: it will be larger than it is, and counts as large. */
static bool policy_replaces(struct zc_policy *p, struct slot *newcomer, bool grows,
                            const struct slot *resident)
{
    uint32_t idle = p->clock - resident->last;
    if (newcomer->place == EXEMPT || newcomer->preserved)
        return true;
    if (newcomer->insists)
        return idle > p->clock - newcomer->last;
    if (!newcomer->gap || newcomer->unread)
        return false;
    if (gaps_dead(&p->gaps, idle))
        return true;
    if (newcomer->single)
        return GAIN_SINGLE * ZC_MAX(gap_of(newcomer->gap), SINGLE_LEAST) < idle;
    double gap = GAIN * (double)gap_of(newcomer->gap);
    return gap * gap * (grows ? 1 : policy_weight(newcomer)) <
           (double)idle * (double)idle * policy_weight(resident);
}

/* Have residents taken what is the newcomers'? A little of it does not matter. */
static bool part_crowded(const struct part *t)
{
    uint64_t share = part_share(t);
    return part_main_bytes(t) > share + (t->capacity - share) / 2;
}

/* Returns the slot whose last known use is earlier. Either may be NONE. */
static uint32_t policy_older(const struct zc_policy *p, uint32_t a, uint32_t b)
{
    if (a == NONE || b == NONE)
        return a == NONE ? b : a;
    return p->clock - slot_at(p, a)->last >= p->clock - slot_at(p, b)->last ? a : b;
}

/* Returns true if a newcomer was prefetched, and its reader may still be on the way. */
static bool policy_awaits_reader(const struct zc_policy *p, uint32_t slot)
{
    const struct slot *s = slot_at(p, slot);
    return s->unread && s->copy == OWN && p->clock - s->last <= UNREAD_USES;
}

struct read_filter {
    const struct zc_policy *p;
    bool (*may_evict)(void *user, uint32_t slot);
    void *user;
};

static bool read_filter_accepts(void *user, uint32_t slot)
{
    const struct read_filter *f = user;
    return !policy_awaits_reader(f->p, slot) && f->may_evict(f->user, slot);
}

/* When a cache first runs out of files instead of bytes, millions of objects may be due to leave
   the window. Moving them in steps costs one early eviction per ADMIT_MAX of them. */
static uint32_t part_victim(struct zc_policy *p, struct part *t, struct slot *grows, bool must,
                            bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    bool resident =
        grows && grows->place == MAIN && !grows->preserved && part_main_bytes(t) >= part_share(t);
    for (unsigned admitted = 0;; admitted++) {
        uint32_t w = resident ? NONE : queue_find(p, &t->window, may_evict, user);
        if (w != NONE && admitted < ADMIT_MAX && part_fits(t, size_of(slot_at(p, w)))) {
            policy_admit(p, w);
            continue;
        }
        struct slot *newcomer = w == NONE ? grows : slot_at(p, w);
        bool inherits = newcomer && newcomer->fits && t == &p->parts[OWN];
        p->abandoned_victim = inherits ? policy_find_abandoned(p, may_evict, user) : NONE;
        if (p->abandoned_victim != NONE)
            return p->abandoned_victim;
        if (w != NONE && !must && policy_awaits_reader(p, w) && !slot_has_priority(grows) &&
            t->window.unread_bytes <= t->capacity / WINDOW_PART) {
            w = queue_find(p, &t->window, read_filter_accepts,
                           &(struct read_filter){p, may_evict, user});
            newcomer = w == NONE ? grows : slot_at(p, w);
        }
        uint32_t m = queue_find(p, &t->main, may_evict, user);
        if (t->unobserved.n && ((m == NONE && w == NONE && must) || slot_has_priority(newcomer)))
            m = policy_older(p, m, queue_find(p, &t->unobserved, may_evict, user));
        if (m == NONE || (!(w == NONE && must) && (resident || !part_crowded(t)) &&
                          !(newcomer && policy_replaces(p, newcomer, w == NONE, slot_at(p, m)))))
            return w;
        return m;
    }
}

uint32_t zc_policy_copy_victim(struct zc_policy *p, bool (*may_evict)(void *user, uint32_t slot),
                               void *user)
{
    struct part *t = &p->parts[COPY];
    if (t->window.n + t->main.n == 0)
        return NONE;
    if (!t->pressed)
        t->capacity = t->window.bytes + part_main_bytes(t);
    t->pressed = true;
    if (t->main.n && slot_at(p, t->main.oldest)->demoted) {
        uint32_t m = queue_find(p, &t->main, may_evict, user);
        if (m != NONE && slot_at(p, m)->demoted && !slot_has_priority(slot_at(p, m)))
            return m;
    }
    return part_victim(p, t, NULL, true, may_evict, user);
}

uint32_t zc_policy_victim(struct zc_policy *p, uint32_t grows,
                          bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    uint32_t victim = zc_policy_copy_victim(p, may_evict, user);
    if (victim != NONE)
        return victim;
    struct slot *s = grows >= ZC_POLICY_NEW ? NULL : slot_at(p, grows);
    p->tight = true;
    return part_victim(p, &p->parts[OWN], s, grows == ZC_POLICY_MUST, may_evict, user);
}

bool zc_policy_chose_abandoned(const struct zc_policy *p, uint32_t slot)
{
    return p->abandoned_victim == slot;
}

bool zc_policy_has_abandoned(struct zc_policy *p, uint64_t bytes,
                             bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    uint32_t i = policy_find_abandoned(p, may_evict, user);
    uint64_t found = 0;
    for (unsigned n = 0, skipped = 0; i != NONE && skipped < SKIP_MAX; i = slot_at(p, i)->prev) {
        const struct slot *s = slot_at(p, i);
        if (!horizon_excludes(&p->horizon, p->clock, s->last))
            break;
        if (s->insists || !may_evict(user, i)) {
            skipped++;
            continue;
        }
        found += size_of(s);
        if (found >= bytes || ++n == SURVEY_MAX)
            return true;
    }
    return false;
}

bool zc_policy_reaches_insisting(const struct zc_policy *p, uint64_t bytes,
                                 bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    const struct part *t = &p->parts[OWN];
    if (!t->window.insisting && !t->main.insisting)
        return false;
    uint64_t found = 0;
    uint32_t i = t->main.oldest;
    for (unsigned n = 0; found < bytes && n < SKIP_MAX; n++, i = slot_at(p, i)->prev) {
        if (i == NONE || slot_at(p, i)->insists)
            return true;
        if (may_evict(user, i))
            found += size_of(slot_at(p, i));
    }
    return false;
}

uint32_t zc_policy_min_idle(struct zc_policy *p, uint32_t grows,
                            bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    uint32_t oldest = queue_find(p, &p->parts[OWN].main, may_evict, user);
    uint32_t low = oldest == NONE ? 1 : p->clock - slot_at(p, oldest)->last + 1, high = UINT32_MAX;
    while (low < high) {
        uint32_t idle = low + (high - low) / 2;
        const struct slot resident = {.size = size_pack(ZC_GIB), .last = p->clock - idle};
        if (policy_replaces(p, slot_at(p, grows), true, &resident))
            high = idle;
        else
            low = idle + 1;
    }
    return low;
}
