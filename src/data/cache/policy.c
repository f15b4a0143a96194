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
 * the other part away, and what is left is no copy.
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
#include "data/cache/policy.h"

#include "base/buf.h"
#include "data/cache/policy_reuse_distance.h"
#include "data/cache/policy_history.h"
#include "data/cache/policy_horizon.h"

#include <assert.h>
#include <errno.h>

#define NONE UINT32_MAX
#define WINDOW_PART 64 /* of the capacity */
#define GAIN 8
#define GAIN_SINGLE 20
#define SINGLE_LEAST (uint64_t)32 /* a shorter single gap says no more than this */
#define REQUEST_WORTH ZC_MIB      /* bytes that cost as much as a request */
#define NEAR_MIN 1u               /* uses of others between two uses that count */
#define NEAR_MAX 64u
#define MISSED_MOST 2     /* read more often in a row, an object insists */
#define ADMIT_MAX 1024    /* objects that one search moves to the main queue */
#define SKIP_MAX 1024     /* residents that one search for abandoned ones may skip */
#define SURVEY_MAX 64     /* so many abandoned residents stand for any amount of space */
#define UNREAD_USES 2048U /* uses of others for which an unread newcomer waits for its reader */
#define SEGMENT_BITS 14
#define SEGMENT ((uint32_t)1 << SEGMENT_BITS)
#define USED_ONCE 255 /* gap code in the history */

enum place { FREE, WINDOW, MAIN, UNOBSERVED, EXEMPT };
enum part_of { OWN, COPY, PARTS };

struct slot {
    uint32_t hash;
    uint32_t size;       /* bytes; with the top bit set, units of 4 KiB */
    uint32_t prev, next; /* prev: towards the newest */
    uint32_t last;       /* clock at the last use that counted */
    uint32_t own;        /* units of 4 KiB that no other node owns; OWN_ALL: all of it */
    uint8_t gap;         /* code of the average gap; 0: not known */
    uint8_t place;
    bool fresh : 1;     /* the use that it was added for is still to be told */
    bool single : 1;    /* its gap is no average yet */
    uint8_t missed : 2; /* times that it was read since `last`, and not kept */
    bool insists : 1;   /* see zc_policy_insist */
    bool preserved : 1; /* see zc_policy_preserve */
    bool unread : 1;    /* see zc_policy_set_unread */
    bool fits : 1;      /* see zc_policy_set_fits */
    uint8_t copy;       /* its part: OWN or COPY */
};
_Static_assert(sizeof(struct slot) == 28, "28 bytes a slot are promised");
#define OWN_ALL UINT32_MAX
#define OWN_AHEAD 4 /* times what is there of an object, its own part counts at most */

struct queue {
    uint32_t newest, oldest;
    uint32_t n, insisting;
    uint64_t bytes, unread_bytes;
    /* Where the next search goes on: those behind it were refused. It starts afresh from the oldest
       after as many searches as there were refusals, so that a refused one costs two questions at
       most for each search. */
    uint32_t hand, refused, searches;
};

/* Copies have queues of their own, and compete among themselves only. */
struct part {
    struct queue window, main;
    struct queue unobserved; /* counts as a part of `main`; see zc_policy_set_observed */
    uint64_t capacity;
    bool pressed; /* of copies: a victim was asked for since the last growth */
};

struct zc_policy {
    struct slot **segments; /* of SEGMENT slots each: no big copy while the cache grows */
    uint32_t n_segments;
    struct part parts[PARTS];
    struct queue exempt;    /* see zc_policy_exempt */
    uint64_t copied;        /* bytes that other nodes own, too */
    uint64_t own;           /* see zc_policy_own_bytes */
    _Atomic uint32_t clock; /* uses; wraps, only differences count */
    bool tight;             /* there was not space for all, at some time */
    bool shared;            /* see zc_policy_set_shared */
    uint64_t removed_size;  /* moving average of the sizes of removed objects */

    struct horizon horizon;
    /* Where the search for abandoned residents goes on, in the main queue of OWN. Those behind it
     * were open or warmed. NONE: at the oldest. */
    uint32_t abandoned_hand;

    struct history history;
    uint8_t neighbour; /* gap code of the last newcomer that was looked up */
    bool neighbour_single;
    struct gaps gaps;
};

static struct slot *slot_at(const struct zc_policy *p, uint32_t i)
{
    return &p->segments[i >> SEGMENT_BITS][i & (SEGMENT - 1)];
}

/* ---- codes ---- */

#define SIZE_UNITS ((uint32_t)1 << 31)

static uint32_t size_pack(uint64_t bytes)
{
    if (bytes < SIZE_UNITS)
        return (uint32_t)bytes;
    return SIZE_UNITS | (uint32_t)ZC_MIN((bytes >> 12) + 1, (uint64_t)SIZE_UNITS - 1);
}

static uint64_t size_of(const struct slot *s)
{
    return s->size & SIZE_UNITS ? (uint64_t)(s->size & ~SIZE_UNITS) << 12 : s->size;
}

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

static uint64_t gap_of(uint8_t code)
{
    return code < 16 ? code : (uint64_t)(8 + (code & 7)) << ((code >> 3) - 1);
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

static uint64_t part_main_bytes(const struct part *t)
{
    return t->main.bytes + t->unobserved.bytes;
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
}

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

/* ---- who goes ---- */

static double policy_weight(const struct slot *s)
{
    double bytes = (double)size_of(s) + 1;
    return bytes / (bytes + (double)REQUEST_WORTH);
}

/* A resident that was loaded from the index and has not been used since may have been warmed. */
static bool slot_may_be_abandoned(const struct slot *s)
{
    return !s->insists && !s->fresh;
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
        if (slot_may_be_abandoned(s) && may_evict(user, i))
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

/* Bytes that the main queue should hold. */
static uint64_t part_share(const struct part *t)
{
    return t->capacity - t->capacity / WINDOW_PART;
}

static void policy_admit(struct zc_policy *p, uint32_t i)
{
    queue_unlink(p, i);
    queue_push(p, MAIN, i);
}

/* Has the main queue space for a newcomer? */
static bool part_fits(const struct part *t, uint64_t bytes)
{
    return part_main_bytes(t) + bytes <= part_share(t);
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

/* Have residents taken what is the newcomers'? A little of it does not matter. */
static bool part_crowded(const struct part *t)
{
    uint64_t share = part_share(t);
    return part_main_bytes(t) > share + (t->capacity - share) / 2;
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
    p->abandoned_hand = NONE;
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
    policy_change(p, slot, slot_at(p, slot)->size, own);
}

bool zc_policy_is_copy(const struct zc_policy *p, uint32_t slot)
{
    return zc_policy_knows(p, slot) && slot_at(p, slot)->copy == COPY;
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

static bool slot_has_priority(const struct slot *s)
{
    return s && (s->insists || s->preserved || s->place == EXEMPT);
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
        uint32_t m = inherits ? policy_find_abandoned(p, may_evict, user) : NONE;
        if (m != NONE)
            return m;
        if (w != NONE && !must && policy_awaits_reader(p, w) && !slot_has_priority(grows) &&
            t->window.unread_bytes <= t->capacity / WINDOW_PART) {
            w = queue_find(p, &t->window, read_filter_accepts,
                           &(struct read_filter){p, may_evict, user});
            newcomer = w == NONE ? grows : slot_at(p, w);
        }
        m = queue_find(p, &t->main, may_evict, user);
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

bool zc_policy_has_abandoned(struct zc_policy *p, uint64_t bytes,
                             bool (*may_evict)(void *user, uint32_t slot), void *user)
{
    uint32_t i = policy_find_abandoned(p, may_evict, user);
    uint64_t found = 0;
    for (unsigned n = 0, skipped = 0; i != NONE && skipped < SKIP_MAX; i = slot_at(p, i)->prev) {
        const struct slot *s = slot_at(p, i);
        if (!horizon_excludes(&p->horizon, p->clock, s->last))
            break;
        if (!slot_may_be_abandoned(s) || !may_evict(user, i)) {
            skipped++;
            continue;
        }
        found += size_of(s);
        if (found >= bytes || ++n == SURVEY_MAX)
            return true;
    }
    return false;
}

bool zc_policy_has_insisting(const struct zc_policy *p)
{
    const struct part *t = &p->parts[OWN];
    return t->window.insisting || t->main.insisting;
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
