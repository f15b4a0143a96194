/* SPDX-License-Identifier: Apache-2.0 */
/* The state of the eviction policy. policy.c records uses in it, and policy_victim.c searches it. */
#ifndef ZC_CACHE_POLICY_INTERNAL_H
#define ZC_CACHE_POLICY_INTERNAL_H

#include "data/cache/policy.h"
#include "data/cache/policy_history.h"
#include "data/cache/policy_horizon.h"
#include "data/cache/policy_reuse_distance.h"

#define NONE UINT32_MAX
#define WINDOW_PART 64 /* of the capacity */
#define SEGMENT_BITS 14
#define SEGMENT ((uint32_t)1 << SEGMENT_BITS)
#define SIZE_UNITS ((uint32_t)1 << 31)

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
    bool unopened : 1;  /* see zc_policy_set_unopened */
    bool demoted : 1;   /* it became a copy while it was unopened, and has not been used since */
    uint8_t copy : 1;   /* its part: OWN or COPY */
};
_Static_assert(sizeof(struct slot) == 28, "28 bytes a slot are promised");
#define OWN_ALL UINT32_MAX
#define OWN_AHEAD 4 /* times what is there of an object, its own part counts at most */

struct queue {
    uint32_t newest, oldest;
    uint32_t n, insisting;
    uint64_t bytes, unread_bytes;
    /* The start of the next search: those behind it were refused. It starts afresh from the oldest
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
    /* The start of the next search for abandoned residents, in the main queue of OWN. Those behind
     * it were open or warmed. NONE: the oldest. */
    uint32_t abandoned_hand;
    uint32_t abandoned_victim; /* see zc_policy_chose_abandoned; NONE if there is none */

    struct history history;
    uint8_t neighbour; /* gap code of the last newcomer that was looked up */
    bool neighbour_single;
    struct gaps gaps;
};

static inline struct slot *slot_at(const struct zc_policy *p, uint32_t i)
{
    return &p->segments[i >> SEGMENT_BITS][i & (SEGMENT - 1)];
}

static inline uint32_t size_pack(uint64_t bytes)
{
    if (bytes < SIZE_UNITS)
        return (uint32_t)bytes;
    return SIZE_UNITS | (uint32_t)ZC_MIN((bytes >> 12) + 1, (uint64_t)SIZE_UNITS - 1);
}

static inline uint64_t size_of(const struct slot *s)
{
    return s->size & SIZE_UNITS ? (uint64_t)(s->size & ~SIZE_UNITS) << 12 : s->size;
}

static inline uint64_t gap_of(uint8_t code)
{
    return code < 16 ? code : (uint64_t)(8 + (code & 7)) << ((code >> 3) - 1);
}

static inline uint64_t part_main_bytes(const struct part *t)
{
    return t->main.bytes + t->unobserved.bytes;
}

/* Bytes that the main queue should hold. */
static inline uint64_t part_share(const struct part *t)
{
    return t->capacity - t->capacity / WINDOW_PART;
}

/* Has the main queue space for a newcomer? */
static inline bool part_fits(const struct part *t, uint64_t bytes)
{
    return part_main_bytes(t) + bytes <= part_share(t);
}

static inline bool slot_has_priority(const struct slot *s)
{
    return s && (s->insists || s->preserved || s->place == EXEMPT);
}

/* Moves a slot to the newest end of the main queue. */
void policy_admit(struct zc_policy *p, uint32_t i);

#endif
