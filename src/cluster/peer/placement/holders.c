/* SPDX-License-Identifier: Apache-2.0 */
/* The table of holders, as a set-associative hash table. An entry is in one of two sets of WAYS
 * adjacent slots; the choice keeps the sets evenly filled. The table doubles when an entry finds no
 * slot, up to its maximum size. */
#include "cluster/peer/placement/holders.h"
#include "base/lock.h"

#include <errno.h>
#include <string.h>

#define WAYS 8U
#define FIRST 4096U
#define HINTS_MAX 65536U /* only records make the table grow beyond this size */
#define EACH_BATCH 256U  /* divides every size of the table */
#define SOON_S 10U
#define STALE_S 3600U

void peer_holders_init(struct peer_holders *h)
{
    pthread_mutex_init(&h->lock, NULL);
}

void peer_holders_free(struct peer_holders *h)
{
    free(h->of);
    pthread_mutex_destroy(&h->lock);
}

/* The static functions below are called with the lock held. */

/* Returns the key's first or second set. */
static struct peer_holder *holders_at(struct peer_holder *of, uint32_t cap, uint64_t key,
                                      unsigned choice)
{
    return &of[key * (choice ? 0xbf58476d1ce4e5b9 : 0x9e3779b97f4a7c15) >> 32 & (cap - WAYS)];
}

static struct peer_holder *holders_find(const struct peer_holders *h, uint64_t key)
{
    zc_assert_locked(&h->lock);
    for (unsigned choice = 0; h->of && choice < 2; choice++) {
        struct peer_holder *at = holders_at(h->of, h->cap, key, choice);
        for (unsigned i = 0; i < WAYS; i++) {
            if (at[i].key == key && at[i].at_s)
                return &at[i];
        }
    }
    return NULL;
}

/* Returns a free slot, or else the oldest entry, of the key's set that has fewer records. The result
 * is a record only if both sets have nothing else. */
static struct peer_holder *holders_victim(struct peer_holder *of, uint32_t cap, uint64_t key)
{
    struct peer_holder *victims[2];
    unsigned records[2] = {0};
    for (unsigned choice = 0; choice < 2; choice++) {
        struct peer_holder *at = holders_at(of, cap, key, choice), *victim = at;
        for (unsigned i = 0; i < WAYS; i++) {
            bool record = at[i].kind == PEER_RECORD;
            records[choice] += record;
            if (record == (victim->kind == PEER_RECORD) ? at[i].at_s < victim->at_s : !record)
                victim = &at[i];
        }
        victims[choice] = victim;
    }
    if (records[0] != records[1])
        return victims[records[1] < records[0]];
    return victims[victims[1]->at_s < victims[0]->at_s];
}

static bool holders_grow(struct peer_holders *h)
{
    uint32_t cap = h->of ? h->cap * 2 : FIRST;
    struct peer_holder *of = cap <= PEER_HOLDERS_MAX ? calloc(cap, sizeof(*of)) : NULL;
    if (!of)
        return false;
    for (uint32_t i = 0; h->of && i < h->cap; i++) {
        if (h->of[i].at_s)
            *holders_victim(of, cap, h->of[i].key) = h->of[i];
    }
    free(h->of);
    h->of = of;
    h->cap = cap;
    return true;
}

static uint32_t holders_now(int64_t now_ns)
{
    return (uint32_t)(now_ns / ZC_NS_PER_S) + 1;
}

static void holders_set_kind(struct peer_holders *h, struct peer_holder *e,
                             enum peer_holder_kind kind)
{
    if (kind == PEER_RECORD && e->kind != PEER_RECORD)
        h->records++;
    else if (kind != PEER_RECORD && e->kind == PEER_RECORD)
        h->records--;
    e->kind = kind;
    e->offered = 0;
}

/* Returns the key's entry, creating it if necessary. Returns NULL if memory is exhausted, or if an
 * entry of this kind finds no slot. */
static struct peer_holder *holders_get(struct peer_holders *h, uint64_t key,
                                       enum peer_holder_kind kind)
{
    struct peer_holder *e = holders_find(h, key);
    if (e || (!h->of && !holders_grow(h)))
        return e;
    e = holders_victim(h->of, h->cap, key);
    while (e->at_s && (h->cap < HINTS_MAX || (e->kind == PEER_RECORD && kind == PEER_RECORD)) &&
           holders_grow(h))
        e = holders_victim(h->of, h->cap, key);
    if (e->kind == PEER_RECORD && kind != PEER_RECORD)
        return NULL;
    holders_set_kind(h, e, PEER_REQUESTER);
    *e = (struct peer_holder){.key = key};
    return e;
}

static struct peer_holder *holders_put(struct peer_holders *h, uint64_t key,
                                       enum peer_holder_kind kind, const uint8_t node[ZC_NODE_ID],
                                       int64_t now_ns)
{
    struct peer_holder *e = holders_get(h, key, kind);
    if (e) {
        memcpy(e->node, node, ZC_NODE_ID);
        e->at_s = holders_now(now_ns);
        holders_set_kind(h, e, kind);
    }
    return e;
}

/* Returns the key's record or hint, or NULL. */
static struct peer_holder *holders_find_holder(const struct peer_holders *h, uint64_t key)
{
    struct peer_holder *e = holders_find(h, key);
    return e && e->kind != PEER_REQUESTER ? e : NULL;
}

static bool holders_has_space(const struct peer_holders *h, uint64_t key, int64_t now_ns)
{
    if (h->cap < PEER_HOLDERS_MAX || holders_find(h, key))
        return true;
    const struct peer_holder *e = holders_victim(h->of, h->cap, key);
    return e->kind != PEER_RECORD || holders_now(now_ns) > e->at_s + STALE_S;
}

/* ------------------------------------------------------------------ public functions */

bool peer_holders_find(struct peer_holders *h, uint64_t key, uint8_t node[ZC_NODE_ID])
{
    pthread_mutex_lock(&h->lock);
    const struct peer_holder *e = holders_find_holder(h, key);
    if (e)
        memcpy(node, e->node, ZC_NODE_ID);
    pthread_mutex_unlock(&h->lock);
    return e != NULL;
}

void peer_holders_set(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                      int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    holders_put(h, key, PEER_RECORD, node, now_ns);
    pthread_mutex_unlock(&h->lock);
}

void peer_holders_hint(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                       int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    holders_put(h, key, PEER_HINT, node, now_ns);
    pthread_mutex_unlock(&h->lock);
}

bool peer_holders_has_space(struct peer_holders *h, uint64_t key, int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    bool space = holders_has_space(h, key, now_ns);
    pthread_mutex_unlock(&h->lock);
    return space;
}

int peer_holders_offer(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                       uint8_t units, int64_t now_ns)
{
    int r = -ENOSPC;
    pthread_mutex_lock(&h->lock);
    struct peer_holder *e = holders_find(h, key);
    bool recorded = e && e->kind == PEER_RECORD;
    if (recorded && (!e->offered || e->offered >= units)) {
        r = memcmp(e->node, node, ZC_NODE_ID) == 0;
    } else if (holders_has_space(h, key, now_ns) &&
               (e = holders_put(h, key, PEER_RECORD, node, now_ns))) {
        e->offered = units;
        r = 1;
    }
    pthread_mutex_unlock(&h->lock);
    return r;
}

bool peer_holders_was_offered(struct peer_holders *h, uint64_t key)
{
    pthread_mutex_lock(&h->lock);
    const struct peer_holder *e = holders_find(h, key);
    bool offered = e && e->offered;
    pthread_mutex_unlock(&h->lock);
    return offered;
}

bool peer_holders_set_queued(struct peer_holders *h, uint64_t key, bool queued)
{
    pthread_mutex_lock(&h->lock);
    struct peer_holder *e = holders_find(h, key);
    bool changed = e && e->queued != queued;
    if (changed)
        e->queued = queued;
    pthread_mutex_unlock(&h->lock);
    return changed;
}

void peer_holders_replace(struct peer_holders *h, uint64_t key, const uint8_t *expected,
                          uint8_t node[ZC_NODE_ID], int64_t now_ns)
{
    pthread_mutex_lock(&h->lock);
    const struct peer_holder *e = holders_find_holder(h, key);
    if (e && (!expected || memcmp(e->node, expected, ZC_NODE_ID) != 0))
        memcpy(node, e->node, ZC_NODE_ID);
    else
        holders_put(h, key, PEER_RECORD, node, now_ns);
    pthread_mutex_unlock(&h->lock);
}

bool peer_holders_release(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID])
{
    pthread_mutex_lock(&h->lock);
    struct peer_holder *e = holders_find_holder(h, key);
    bool matches = e && memcmp(e->node, node, ZC_NODE_ID) == 0;
    if (matches)
        holders_set_kind(h, e, PEER_REQUESTER);
    pthread_mutex_unlock(&h->lock);
    return matches;
}

void peer_holders_remove(struct peer_holders *h, uint64_t key)
{
    pthread_mutex_lock(&h->lock);
    struct peer_holder *e = holders_find(h, key);
    if (e)
        holders_set_kind(h, e, PEER_REQUESTER);
    pthread_mutex_unlock(&h->lock);
}

bool peer_holders_each(struct peer_holders *h, const uint8_t node[ZC_NODE_ID],
                       bool (*fn)(void *user, const struct peer_holder *record), void *user)
{
    struct peer_holder batch[EACH_BATCH];
    for (uint32_t first = 0; h->records; first += EACH_BATCH) {
        pthread_mutex_lock(&h->lock);
        bool more = first < h->cap;
        if (more)
            memcpy(batch, h->of + first, sizeof(batch));
        pthread_mutex_unlock(&h->lock);
        if (!more)
            break;
        for (const struct peer_holder *e = batch; e < batch + EACH_BATCH; e++) {
            if (e->kind == PEER_RECORD && memcmp(e->node, node, ZC_NODE_ID) == 0 && fn(user, e))
                return true;
        }
    }
    return false;
}

void peer_holders_demote(struct peer_holders *h, struct zc_cluster *c)
{
    struct zc_cluster_node self;
    zc_cluster_self(c, &self);
    for (uint32_t i = 0; h->records; i++) {
        pthread_mutex_lock(&h->lock);
        struct peer_holder e = i < h->cap ? h->of[i] : (struct peer_holder){0};
        bool last = i + 1 >= h->cap;
        pthread_mutex_unlock(&h->lock);
        /* Ranking can be slow, so it is done without the lock. */
        if (e.kind == PEER_RECORD && memcmp(e.node, self.id, ZC_NODE_ID) != 0 &&
            !zc_cluster_owns(c, e.key)) {
            pthread_mutex_lock(&h->lock);
            struct peer_holder *same = holders_find_holder(h, e.key);
            if (same && memcmp(same->node, e.node, ZC_NODE_ID) == 0)
                holders_set_kind(h, same, PEER_HINT);
            pthread_mutex_unlock(&h->lock);
        }
        if (last)
            break;
    }
}

bool peer_holders_note_request(struct peer_holders *h, uint64_t key, const uint8_t node[ZC_NODE_ID],
                               int64_t now_ns)
{
    uint32_t now = holders_now(now_ns);
    pthread_mutex_lock(&h->lock);
    struct peer_holder *e = holders_get(h, key, PEER_REQUESTER);
    bool again = e && e->at_s && now - e->at_s <= SOON_S && memcmp(e->node, node, ZC_NODE_ID) != 0;
    if (e && e->kind == PEER_REQUESTER)
        memcpy(e->node, node, ZC_NODE_ID);
    if (e)
        e->at_s = now;
    pthread_mutex_unlock(&h->lock);
    return again;
}
