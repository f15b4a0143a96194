/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replay of a trace with LRU and with Belady's algorithm.
 *
 * Both evict the extent with the highest rank: the one whose last use is earliest, or whose next use
 * is latest. They evict only as many of its pages as they need. Pages have equal sizes, so Belady's
 * algorithm is optimal although extents have not.
 */
#include "yardstick.h"

#include "base/buf.h"
#include "unit.h"

#define PAGE 4096U
#define NEVER UINT32_MAX
#define EXTENTS_BITS 17 /* the hash table has 2^17 chains */

struct extent {
    uint64_t key;
    uint64_t downloaded; /* by the cache under test */
    uint32_t size;
    uint32_t chain;    /* the next extent in the hash chain; 0: none */
    uint32_t last_use; /* NEVER before the first */
};

struct use {
    uint32_t extent, read;
    uint32_t next; /* the next use of the same extent, or NEVER */
    enum trace_access access;
};

struct trace {
    uint32_t chains[1U << EXTENTS_BITS];
    struct extent *extents; /* the first is unused */
    struct use *uses;
    size_t extents_cap, uses_cap;
    uint32_t n_extents, n_uses, first_scored;
    uint32_t read; /* the number of the current read, from 1 */
    enum trace_access access;
};

/* ------------------------------------------------------------------ recording */

struct trace *trace_new(void)
{
    struct trace *t = calloc(1, sizeof(*t));
    assert_non_null(t);
    t->n_extents = 1;
    return t;
}

void trace_free(struct trace *t)
{
    free(t->extents);
    free(t->uses);
    free(t);
}

/* Returns the number of an extent, which it adds if the key is new. */
static uint32_t trace_extent(struct trace *t, uint64_t key, uint32_t size)
{
    uint32_t *chain = &t->chains[key * 0x9e3779b97f4a7c15ULL >> (64 - EXTENTS_BITS)];
    for (uint32_t i = *chain; i; i = t->extents[i].chain) {
        if (t->extents[i].key == key)
            return i;
    }
    assert_true(zc_grow(t->extents, t->extents_cap, (size_t)t->n_extents + 1));
    t->extents[t->n_extents] =
        (struct extent){.key = key, .size = size, .chain = *chain, .last_use = NEVER};
    *chain = t->n_extents++;
    return *chain;
}

void trace_begin(struct trace *t, enum trace_access access)
{
    t->read++;
    t->access = access;
}

void trace_add_extent(struct trace *t, uint64_t key, uint32_t size)
{
    uint32_t number = trace_extent(t, key, size);
    struct extent *e = &t->extents[number];
    assert_true(zc_grow(t->uses, t->uses_cap, (size_t)t->n_uses + 1));
    if (e->last_use != NEVER)
        t->uses[e->last_use].next = t->n_uses;
    e->last_use = t->n_uses;
    t->uses[t->n_uses++] =
        (struct use){.extent = number, .read = t->read, .next = NEVER, .access = t->access};
}

void trace_start_scoring(struct trace *t)
{
    t->first_scored = t->n_uses;
}

uint64_t trace_note_download(struct trace *t, uint64_t key, uint32_t size, uint64_t bytes)
{
    uint32_t number = trace_extent(t, key, size);
    struct extent *e = &t->extents[number];
    uint64_t first = ZC_MIN(bytes, size - e->downloaded);
    e->downloaded += first;
    return bytes - first;
}

/* ------------------------------------------------------------------ replay */

/* A use of an extent. It is obsolete once the extent has been used again. */
struct candidate {
    uint32_t rank, use;
};

struct resident {
    uint32_t pages, last_use;
    bool seen;
};

struct replay {
    const struct trace *t;
    struct resident *residents; /* one per extent */
    struct candidate *heap;     /* the highest rank first */
    size_t candidates;
    uint64_t pages;
};

static void heap_push(struct replay *r, struct candidate c)
{
    size_t at = r->candidates++;
    for (; at > 0 && r->heap[(at - 1) / 2].rank < c.rank; at = (at - 1) / 2)
        r->heap[at] = r->heap[(at - 1) / 2];
    r->heap[at] = c;
}

static void heap_pop(struct replay *r)
{
    struct candidate last = r->heap[--r->candidates];
    size_t at = 0;
    for (size_t child = 1; child < r->candidates; child = 2 * at + 1) {
        if (child + 1 < r->candidates && r->heap[child + 1].rank > r->heap[child].rank)
            child++;
        if (r->heap[child].rank <= last.rank)
            break;
        r->heap[at] = r->heap[child];
        at = child;
    }
    r->heap[at] = last;
}

static void replay_evict(struct replay *r, uint64_t most_pages)
{
    while (r->pages > most_pages) {
        uint32_t use = r->heap[0].use;
        struct resident *victim = &r->residents[r->t->uses[use].extent];
        if (victim->last_use == use) {
            uint32_t pages = (uint32_t)ZC_MIN((uint64_t)victim->pages, r->pages - most_pages);
            victim->pages -= pages;
            r->pages -= pages;
        }
        if (victim->last_use != use || victim->pages == 0)
            heap_pop(r);
    }
}

struct score trace_replay(const struct trace *t, enum yardstick yardstick, uint64_t capacity)
{
    struct score score = {0};
    struct replay r = {.t = t,
                       .residents = calloc(t->n_extents, sizeof(*r.residents)),
                       .heap = calloc((size_t)t->n_uses + 1, sizeof(*r.heap))};
    assert_true(r.residents && r.heap);
    uint32_t missed_read = 0;
    for (uint32_t i = 0; i < t->n_uses; i++) {
        const struct use *use = &t->uses[i];
        struct resident *resident = &r.residents[use->extent];
        uint32_t size = t->extents[use->extent].size, pages = (size + PAGE - 1) / PAGE;
        uint32_t missing = size - ZC_MIN(size, resident->pages * PAGE);
        if (missing && i >= t->first_scored) {
            score.downloaded += missing;
            score.repeated += resident->seen ? missing : 0;
            score.misses += use->access != TRACE_WARM && use->read != missed_read;
            missed_read = use->read;
        }
        if (use->access == TRACE_PROBE)
            continue;
        r.pages += pages - resident->pages;
        *resident = (struct resident){.pages = pages, .last_use = i, .seen = true};
        heap_push(&r, (struct candidate){yardstick == YARDSTICK_LRU ? NEVER - i : use->next, i});
        replay_evict(&r, capacity / PAGE);
    }
    free(r.residents);
    free(r.heap);
    return score;
}
