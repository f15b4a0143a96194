/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Window and gaps: the eviction policy.
 *
 * Training reads a data set over and over, each item once an epoch, mostly in a new order. What is
 * worth most then is not what was used last (LRU hits on nothing in an order that repeats), nor
 * what was counted most: all items have equal counts, give or take those that this epoch has not
 * reached yet, and a sketch that is halved meanwhile makes these look old. So nothing is counted
 * here. What is measured is the gap: how many uses of anything lie between two uses of one object.
 *
 * - A newcomer enters a small window (FIFO, 1/64 of the bytes). While the main list has space, the
 * oldest in the window move on to it. Then it is compared with the resident that was idle for
 * longest (the main list is LRU), and one of the two goes. Ties stay.
 * - Whoever grows is asked the same before space is taken: a resident goes for it only if it loses
 * the comparison. So a file that is larger than the window is cached as far as there is space, and
 * the rest of it is fetched to memory (data/fetch/memory.c). That is what makes shards hit on capacity /
 * size, however few of them fit, and what keeps one large file from emptying the cache. Residents
 * that grow leave the window's space alone.
 * - A newcomer without a known gap (never seen before, as far as the history of evicted keys tells)
 * goes: a scan passes through the window, however long it is. Its second pass is a workload like
 * any other.
 * - One that is known to come back is let in if the resident is dead, that is, idle for longer than
 * the gaps that are usual lately (the longest of a sample, but for one in 200: strays must not
 * count). While epochs go on no resident is ever dead: at any moment of an epoch those that wait
 * for their turn have been idle for just as long as the gaps of those whose turn it is, shuffled or
 * not. So a data set larger than the cache keeps its residents, and hits on capacity / size. When
 * the workload changes, the gaps are those of the new one, its second pass finds all of the old one
 * dead, and replaces it.
 * - Or if its average gap is GAIN times shorter than the resident has been idle (what a small new
 * data set, or a popular object, looks like). Within a factor of GAIN chance decides who looks
 * better, so that the resident stays. Sizes come in here: the worth of a byte is the rate of use
 * times (1 + 1 MiB / size), a request costing about as much as 1 MiB; its square root, since a gap
 * is a guess.
 * - A single gap says less than an average: early in the second epoch of a shuffled data set,
 * objects come back that were read at the end of the first one. So their gap must be GAIN_SINGLE
 * times shorter, whatever their size.
 * - One that was read and not kept for the third time, while nothing else was used, takes the place
 * of what was not used since. So does what a person wants in the cache (zcache warm).
 *
 * Gaps cannot tell a finished job from one whose turn has not come, so time decides that:
 *
 * - A resident is abandoned if neither it nor anything older was used for a period
 * (policy_horizon.h). It gives way to any newcomer whose data set fits the cache. A scan of more
 * than that would gain nothing from the space, and would take all of a paused job's data.
 * - A prefetched object is unread until its first use. Until then it displaces only abandoned
 * residents, and leaves no history. In the window, it outlasts the newcomers that have been read.
 *
 * A use shortly after another one (a file opened twice by its reader) is one use. In a cluster, a
 * scan by several nodes reaches an object once for each node. A second use therefore counts only
 * after half a cache's worth of other uses, which also bounds the delay for a new working set.
 *
 * The history of evicted keys has the time of their last use and their average gap. Where there are too
 * many, it has a sample, and a key that is not in it is treated like the one of it that came before.
 *
 * Capacity is told whenever space is short: the free-space floor of the disk may be reached before
 * the configured size.
 *
 * Copies of what another node owns and can be asked for go before all else, because losing one
 * costs a way over the local network and not one to the store. Among themselves they are judged as
 * above, in queues of their own; gaps and history are common, so that one that becomes this node's
 * own, when the other node has gone, is not a newcomer. An object of which another node owns a part
 * counts as a copy while it holds more bytes than this node's own part has: the cache then takes
 * the other part away, and what is left is no copy. A copy that was prefetched and held only for other
 * nodes goes before all other copies.
 *
 * Measured by tests/unit/data/cache/test_policy.c (5,000 residents of equal size; share of accesses that hit):
 *                                                this   LRU    S3-FIFO  W-TinyLFU
 *   epochs, data set 2 x capacity, shuffled      0.494  0.153  0.191    0.387
 *   the same order each time                     0.495  0.000  0.000    0.495
 *   epochs, data set 10 x capacity, shuffled     0.099  0.005  0.006    0.053
 *   3rd pass of a new data set 0.5 x after 2 x   0.982  1.000  1.000    0.073
 *   3rd pass of a new data set 2 x after 0.9 x   0.477  0.154  0.180    0.049
 *   working set 0.9 x, after a scan of 3 x       1.000  0.000  1.000    0.988
 *   Zipf 0.8, cache holds 10 % of the objects    0.575  0.461  0.550    0.558
 *   Zipf 1.0, cache holds 10 % of the objects    0.788  0.721  0.775    0.777
 * Memory: 28 bytes a slot, and the history. A search for a victim is O(open objects), and all other
 * calls are O(1).
 *
 * After: LIRS (Jiang and Zhang, 2002) for gaps against idleness, W-TinyLFU (Einziger, Friedman and
 * Manes, 2017) for the window in front of an admission, SHARDS (Waldspurger and others, 2015) for
 * picking keys by hash.
 */
#include "data/cache/policy_internal.h"

#include "base/buf.h"

#include <assert.h>
#include <errno.h>

#define NEAR_MIN 1u /* uses of others between two uses that count */
#define NEAR_MAX 64u
#define MISSED_MOST 2 /* read more often in a row, an object insists */
#define USED_ONCE 255 /* gap code in the history */

/* ---- codes ---- */

/* Bytes of it that another node owns. */
static uint64_t size_copied(const struct slot *s)
{
    uint64_t own = (uint64_t)s->own << 12, size = size_of(s);
    if (s->own == 0)
        return size;
    return s->own == OWN_ALL || size <= own + 4096 ? 0 : size - own; /* both were rounded up */
}

/* What it will hold of this node's own. When little of it is there, nobody may ever want the rest. */
static uint64_t size_own(const struct slot *s)
{
    uint64_t size = size_of(s);
    return s->own == OWN_ALL ? size : ZC_MIN((uint64_t)s->own << 12, size * OWN_AHEAD);
}

/* One that nothing of is this node's own is a copy before it has its first byte. */
static enum part_of size_part(const struct slot *s)
{
    return s->own == 0 || size_copied(s) ? COPY : OWN;
}

/* A float of 5 bits exponent and 3 bits mantissa, exact below 16; never 0 nor USED_ONCE. */
static uint8_t gap_pack(uint64_t g)
{
    if (g < 8)
        return (uint8_t)ZC_MAX(g, (uint64_t)1);
    unsigned e = 63 - (unsigned)__builtin_clzll(g);
    unsigned code = (e - 2) << 3 | ((unsigned)(g >> (e - 3)) & 7);
    return (uint8_t)ZC_MIN(code, (unsigned)USED_ONCE - 1);
}

/* Average with what was known. */
static uint8_t gap_mix(uint8_t code, uint32_t gap)
{
    return gap_pack(code ? (gap_of(code) + gap) / 2 : gap);
}

/* Keys may be anything, so they are mixed (the finaliser of MurmurHash3, Appleby). */
static uint32_t hash_of(uint64_t key)
{
    key ^= key >> 33;
    key *= 0xff51afd7ed558ccdULL;
    key ^= key >> 33;
    key *= 0xc4ceb9fe1a85ec53ULL;
    key ^= key >> 33;
    return (uint32_t)key;
}

/* ---- queues ---- */

static struct queue *queue_of(struct zc_policy *p, const struct slot *s)
{
    struct part *t = &p->parts[s->copy];
    if (s->place == EXEMPT)
        return &p->exempt;
    if (s->place == UNOBSERVED)
        return &t->unobserved;
    return s->place == MAIN ? &t->main : &t->window;
}

/* Residents that have proven themselves, and all of them. */
static uint32_t policy_mains(const struct zc_policy *p)
{
    return p->parts[OWN].main.n + p->parts[OWN].unobserved.n + p->parts[COPY].main.n;
}

static uint32_t policy_residents(const struct zc_policy *p)
{
    return policy_mains(p) + p->parts[OWN].window.n + p->parts[COPY].window.n;
}

/* Returns true if a use that comes `gap` uses after an object's first one belongs to the same pass.
 * Large objects that pass through a cache of small ones amount to its size in fewer uses. */
static bool policy_is_same_pass(const struct zc_policy *p, uint32_t gap)
{
    return p->shared && gap <= policy_residents(p) / 2 &&
           gap <= p->parts[OWN].capacity / (p->removed_size + 1) / 2;
}

static void policy_judge(struct zc_policy *p)
{
    gaps_judge(&p->gaps, p->clock, policy_mains(p), p->history.sample);
}

static uint64_t size_unread(const struct slot *s)
{
    return s->unread ? size_of(s) : 0;
}

static void policy_set_insists(struct zc_policy *p, struct slot *s, bool insists)
{
    struct queue *q = queue_of(p, s);
    q->insisting = q->insisting - s->insists + insists;
    s->insists = insists;
    s->unopened &= !insists;
}

static void queue_push(struct zc_policy *p, enum place place, uint32_t i)
{
    struct slot *s = slot_at(p, i);
    s->place = (uint8_t)place;
    struct queue *q = queue_of(p, s);
    s->prev = NONE;
    s->next = q->newest;
    if (q->newest != NONE)
        slot_at(p, q->newest)->prev = i;
    else
        q->oldest = i;
    q->newest = i;
    q->n++;
    q->insisting += s->insists;
    q->bytes += size_of(s);
    q->unread_bytes += size_unread(s);
}

static void queue_unlink(struct zc_policy *p, uint32_t i)
{
    struct slot *s = slot_at(p, i);
    struct queue *q = queue_of(p, s);
    if (q->hand == i)
        q->hand = s->prev;
    if (p->abandoned_hand == i)
        p->abandoned_hand = s->prev;
    if (p->abandoned_victim == i)
        p->abandoned_victim = NONE;
    if (s->prev != NONE)
        slot_at(p, s->prev)->next = s->next;
    else
        q->newest = s->next;
    if (s->next != NONE)
        slot_at(p, s->next)->prev = s->prev;
    else
        q->oldest = s->prev;
    q->n--;
    q->insisting -= s->insists;
    q->bytes -= size_of(s);
    q->unread_bytes -= size_unread(s);
    s->place = FREE;
    s->demoted = false;
}

/* Makes the newest of a queue that is not empty its oldest, and the start of the next search. */
static void queue_rotate(struct zc_policy *p, struct queue *q)
{
    struct slot *s = slot_at(p, q->newest);
    s->prev = q->oldest;
    slot_at(p, q->oldest)->next = q->newest;
    q->oldest = q->newest;
    q->newest = s->next;
    s->next = slot_at(p, q->newest)->prev = q->hand = NONE;
}

void policy_admit(struct zc_policy *p, uint32_t i)
{
    queue_unlink(p, i);
    queue_push(p, MAIN, i);
}

/* After growth. A few at a time move on, so that no call takes long. */
static void policy_fill(struct zc_policy *p, struct part *t)
{
    t->pressed = false;
    t->capacity = ZC_MAX(t->capacity, t->window.bytes + part_main_bytes(t));
    uint64_t share = part_share(t);
    for (int i = 0; i < 4 && t->window.bytes > t->capacity - share &&
                    part_fits(t, size_of(slot_at(p, t->window.oldest)));
         i++)
        policy_admit(p, t->window.oldest);
}

/* ---- the interface ---- */

int zc_policy_new(uint64_t capacity, struct zc_policy **out)
{
    struct zc_policy *p = calloc(1, sizeof(*p));
    if (!p)
        return -ENOMEM;
    if (history_init(&p->history) < 0) {
        free(p);
        return -ENOMEM;
    }
    for (int i = 0; i < PARTS; i++) {
        struct part *t = &p->parts[i];
        t->window = t->main = t->unobserved =
            (struct queue){.newest = NONE, .oldest = NONE, .hand = NONE};
        t->capacity = capacity;
    }
    p->exempt = (struct queue){.newest = NONE, .oldest = NONE, .hand = NONE};
    p->abandoned_hand = p->abandoned_victim = NONE;
    *out = p;
    return 0;
}

void zc_policy_free(struct zc_policy *p)
{
    if (!p)
        return;
    for (uint32_t i = 0; i < p->n_segments; i++)
        free(p->segments[i]);
    free(p->segments);
    history_free(&p->history);
    free(p);
}

void zc_policy_set_capacity(struct zc_policy *p, uint64_t capacity)
{
    p->parts[OWN].capacity = capacity;
}

void zc_policy_set_shared(struct zc_policy *p, bool shared)
{
    p->shared = shared;
}

void zc_policy_note(struct zc_policy *p, uint64_t key)
{
    uint32_t hash = hash_of(key);
    struct ghost g = {.last = p->clock, .tag = USED_ONCE};
    if (!history_keeps(&p->history, hash))
        return;
    if (!history_take(&p->history, hash, &g))
        p->clock++;
    history_put(&p->history, p->clock, hash, g.last, (uint8_t)(g.tag & 255));
}

static int policy_reach(struct zc_policy *p, uint32_t slot)
{
    uint32_t need = (slot >> SEGMENT_BITS) + 1;
    if (need <= p->n_segments)
        return 0;
    if (!zc_resize(p->segments, need))
        return -ENOMEM;
    while (p->n_segments < need) {
        p->segments[p->n_segments] = calloc(SEGMENT, sizeof(struct slot));
        if (!p->segments[p->n_segments])
            return -ENOMEM;
        p->n_segments++;
    }
    return 0;
}

int zc_policy_add(struct zc_policy *p, uint32_t slot, uint64_t key, uint64_t bytes)
{
    assert(slot != NONE);
    int r = policy_reach(p, slot);
    if (r < 0)
        return r;
    struct slot *s = slot_at(p, slot);
    assert(s->place == FREE);
    history_grow(&p->history, p->clock, policy_residents(p));
    p->clock++;
    policy_judge(p);
    *s = (struct slot){.hash = hash_of(key),
                       .size = size_pack(bytes),
                       .last = p->clock,
                       .own = OWN_ALL,
                       .fresh = true};
    struct ghost g;
    if (!history_keeps(&p->history, s->hash)) {
        s->gap = p->neighbour;
        s->single = p->neighbour_single;
    } else {
        bool seen = history_take(&p->history, s->hash, &g);
        if (seen)
            horizon_note(&p->horizon, p->clock, g.last);
        if (seen && (g.tag & 255) == USED_ONCE && policy_is_same_pass(p, p->clock - g.last)) {
            s->last = g.last;
        } else if (seen) {
            uint8_t code = (uint8_t)(g.tag & 255);
            gaps_add(&p->gaps, p->clock, policy_mains(p), p->clock - g.last);
            s->single = code == USED_ONCE;
            s->gap = gap_mix(s->single ? 0 : code, p->clock - g.last);
        }
        p->neighbour = s->gap;
        p->neighbour_single = s->single;
    }
    p->own += size_own(s);
    queue_push(p, WINDOW, slot);
    policy_fill(p, &p->parts[OWN]);
    return 0;
}

/* The resident has another size, or another part of it is this node's own. */
static void policy_change(struct zc_policy *p, uint32_t slot, uint32_t size, uint32_t own)
{
    struct slot *s = slot_at(p, slot);
    enum place place = (enum place)s->place;
    assert(place != FREE);
    struct slot next = *s;
    uint64_t before = size_of(s);
    next.size = size;
    next.own = own;
    p->copied += size_copied(&next) - size_copied(s);
    p->own += size_own(&next) - size_own(s);
    bool moves = size_part(&next) != s->copy;
    if (moves) {
        queue_unlink(p, slot);
    } else {
        queue_of(p, s)->bytes += size_of(&next) - before;
        queue_of(p, s)->unread_bytes += size_unread(&next) - size_unread(s);
    }
    s->size = size;
    s->own = own;
    s->copy = (uint8_t)size_part(s);
    if (moves)
        queue_push(p, place == UNOBSERVED ? MAIN : place, slot);
    if (moves || size_of(s) > before)
        policy_fill(p, &p->parts[s->copy]);
}

void zc_policy_resize(struct zc_policy *p, uint32_t slot, uint64_t bytes)
{
    policy_change(p, slot, size_pack(bytes), slot_at(p, slot)->own);
}

bool zc_policy_knows(const struct zc_policy *p, uint32_t slot)
{
    return slot >> SEGMENT_BITS < p->n_segments && slot_at(p, slot)->place != FREE;
}

void zc_policy_set_own(struct zc_policy *p, uint32_t slot, uint64_t bytes)
{
    uint32_t own = bytes >> 12 >= OWN_ALL ? OWN_ALL : (uint32_t)((bytes + 4095) >> 12);
    struct slot *s = slot_at(p, slot);
    bool given_up = s->own && !own;
    policy_change(p, slot, s->size, own);
    /* The admission rule would keep it for epochs, in place of the copies that are read here. */
    if (given_up && s->unopened && !slot_has_priority(s)) {
        policy_admit(p, slot);
        queue_rotate(p, &p->parts[COPY].main);
        s->demoted = true;
    }
}

bool zc_policy_is_copy(const struct zc_policy *p, uint32_t slot)
{
    return zc_policy_knows(p, slot) && slot_at(p, slot)->copy == COPY;
}

void zc_policy_set_unopened(struct zc_policy *p, uint32_t slot, bool unopened)
{
    slot_at(p, slot)->unopened = unopened;
}

uint64_t zc_policy_copy_bytes(const struct zc_policy *p)
{
    return p->copied;
}

uint64_t zc_policy_bytes(const struct zc_policy *p)
{
    uint64_t sum = 0;
    for (int i = 0; i < PARTS; i++)
        sum += p->parts[i].window.bytes + part_main_bytes(&p->parts[i]);
    return sum;
}

void zc_policy_exempt(struct zc_policy *p, uint32_t slot, bool exempt)
{
    if (exempt == (slot_at(p, slot)->place == EXEMPT))
        return;
    queue_unlink(p, slot);
    queue_push(p, exempt ? EXEMPT : MAIN, slot);
}

void zc_policy_set_observed(struct zc_policy *p, uint32_t slot, bool observed)
{
    struct slot *s = slot_at(p, slot);
    if (s->place == EXEMPT || s->copy == COPY || observed == (s->place != UNOBSERVED))
        return;
    queue_unlink(p, slot);
    queue_push(p, observed ? MAIN : UNOBSERVED, slot);
    if (observed)
        s->last = p->clock;
}

uint32_t zc_policy_next_unobserved(struct zc_policy *p)
{
    uint32_t oldest = p->parts[OWN].unobserved.oldest;
    if (oldest != NONE) {
        queue_unlink(p, oldest);
        queue_push(p, UNOBSERVED, oldest);
    }
    return oldest;
}

bool zc_policy_is_admitted(const struct zc_policy *p, uint32_t slot)
{
    return slot_at(p, slot)->place != WINDOW;
}

bool zc_policy_has_priority(const struct zc_policy *p, uint32_t grows)
{
    return grows < ZC_POLICY_NEW && slot_has_priority(slot_at(p, grows));
}

void zc_policy_insist(struct zc_policy *p, uint32_t slot)
{
    policy_set_insists(p, slot_at(p, slot), true);
}

void zc_policy_renew(struct zc_policy *p, uint32_t slot)
{
    struct slot *s = slot_at(p, slot);
    enum place place = (enum place)s->place;
    queue_unlink(p, slot);
    queue_push(p, place, slot);
    s->last = ++p->clock;
    policy_set_insists(p, s, true);
}

void zc_policy_preserve(struct zc_policy *p, uint32_t slot, bool preserved)
{
    slot_at(p, slot)->preserved = preserved;
}

void zc_policy_missed(struct zc_policy *p, uint32_t slot)
{
    struct slot *s = slot_at(p, slot);
    if (s->missed == MISSED_MOST)
        policy_set_insists(p, s, true);
    s->missed += s->missed < MISSED_MOST;
}

uint64_t zc_policy_kept(const struct zc_policy *p, uint32_t grows, bool fits)
{
    const struct part *t = &p->parts[OWN];
    const struct slot *s = grows >= ZC_POLICY_NEW ? NULL : slot_at(p, grows);
    if (!s || s->place != MAIN || s->copy || s->insists || s->preserved || (fits && !p->tight))
        return 0;
    uint64_t window = t->capacity - part_share(t);
    return window - ZC_MIN(window, t->window.bytes);
}

uint64_t zc_policy_own_bytes(const struct zc_policy *p)
{
    return p->own;
}

uint64_t zc_policy_copied(const struct zc_policy *p, uint32_t slot)
{
    return size_copied(slot_at(p, slot));
}

void zc_policy_set_fits(struct zc_policy *p, uint32_t slot, bool fits)
{
    slot_at(p, slot)->fits = fits;
}

void zc_policy_set_unread(struct zc_policy *p, uint32_t slot)
{
    struct slot *s = slot_at(p, slot);
    queue_of(p, s)->unread_bytes += size_of(s) - size_unread(s);
    s->unread = true;
}

bool zc_policy_is_unread(const struct zc_policy *p, uint32_t slot)
{
    return slot_at(p, slot)->unread;
}

/* The time since its prefetch is no gap, or a prefetched scan would seem to come back. */
static void policy_first_read(struct zc_policy *p, uint32_t slot)
{
    struct slot *s = slot_at(p, slot);
    queue_of(p, s)->unread_bytes -= size_of(s);
    s->unread = false;
    s->last = p->clock;
    if (s->place == MAIN)
        policy_admit(p, slot);
}

void zc_policy_note_close(struct zc_policy *p, uint32_t slot)
{
    horizon_note(&p->horizon, p->clock, slot_at(p, slot)->last);
}

void zc_policy_age(struct zc_policy *p)
{
    horizon_advance(&p->horizon, p->clock);
    p->abandoned_hand = NONE;
}

void zc_policy_touch(struct zc_policy *p, uint32_t slot)
{
    struct slot *s = slot_at(p, slot);
    assert(s->place != FREE);
    horizon_note(&p->horizon, p->clock, s->last);
    if (s->demoted)
        policy_admit(p, slot);
    if (s->unread) {
        policy_first_read(p, slot);
        return;
    }
    uint32_t near = ZC_MAX(ZC_MIN(policy_residents(p) / 64, NEAR_MAX), NEAR_MIN);
    uint32_t gap = p->clock - s->last;
    /* Others may have been added between its own add and touch. */
    bool own = s->fresh && (gap <= NEAR_MAX || policy_is_same_pass(p, gap));
    s->fresh = false;
    if (own || gap == 0) /* time does not pass for who uses one file again and again */
        return;
    p->clock++;
    policy_judge(p);
    if (++gap <= near)
        return;
    s->missed = 0;
    if (!s->gap && policy_is_same_pass(p, gap))
        return;
    gaps_add(&p->gaps, p->clock, policy_mains(p), gap);
    s->single = s->gap == 0;
    s->gap = gap_mix(s->gap, gap);
    s->last = p->clock;
    policy_set_insists(p, s, false);
    if (s->place == MAIN) {
        queue_unlink(p, slot);
        queue_push(p, MAIN, slot);
    }
}

void zc_policy_remove(struct zc_policy *p, uint32_t slot)
{
    struct slot *s = slot_at(p, slot);
    assert(s->place != FREE);
    p->copied -= size_copied(s);
    p->own -= size_own(s);
    if (s->size)
        p->removed_size = (7 * p->removed_size + size_of(s)) / 8;
    queue_unlink(p, slot);
    if ((s->gap || !s->unread) && history_keeps(&p->history, s->hash))
        history_put(&p->history, p->clock, s->hash, s->last, s->gap ? s->gap : USED_ONCE);
}

/* A quarter of the window is left to the objects that are open, and to other readers' misses. */
bool zc_policy_can_recycle(const struct zc_policy *p, uint64_t bytes)
{
    const struct queue *window = &p->parts[OWN].window;
    return bytes + window->unread_bytes <= window->bytes / 4 * 3;
}

uint32_t zc_policy_clock(const struct zc_policy *p)
{
    return p->clock;
}
