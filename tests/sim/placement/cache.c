/* SPDX-License-Identifier: Apache-2.0 */
/* A model of the cache: a table of equally sized files under the production eviction policy. It
 * replaces data/cache/holdings.c. */
#include "sim.h"

#define NONE UINT32_MAX

void sim_cache_init(struct zc_cache *c, uint32_t capacity)
{
    *c = (struct zc_cache){.capacity = capacity,
                           .ids = sim_checked(calloc(capacity, sizeof(*c->ids))),
                           .buckets = sim_checked(calloc(capacity, sizeof(*c->buckets))),
                           .next = sim_checked(calloc(capacity, sizeof(*c->next)))};
}

void sim_cache_free(struct zc_cache *c)
{
    zc_policy_free(c->policy);
    free(c->ids);
    free(c->buckets);
    free(c->next);
}

/* Returns the link that points to the file's slot, or the end of its chain. */
static uint32_t *cache_link(struct zc_cache *c, struct zc_objid id)
{
    uint32_t *link = &c->buckets[id.id.hi % c->capacity];
    while (*link && !zc_digest_eq(c->ids[*link - 1].id, id.id))
        link = &c->next[*link - 1];
    return link;
}

static bool cache_is_spare(struct zc_cache *c, struct zc_objid id)
{
    struct sim_node *n = zc_container_of(c, struct sim_node, cache);
    uint64_t key = zc_cluster_key(id.id, 0);
    uint8_t holder[ZC_NODE_ID];
    bool holds = peer_holders_find(&n->peer.directory.holders, key, holder) &&
                 zc_digest_eq(zc_digest_load(holder), zc_digest_load(n->member.id));
    return !holds && zc_cluster_spare(n->peer.cfg.cluster, key);
}

static void cache_mark(struct zc_cache *c, uint32_t slot)
{
    zc_policy_set_own(c->policy, slot, cache_is_spare(c, c->ids[slot]) ? 0 : UINT64_MAX);
}

void sim_cache_reopen(struct zc_cache *c)
{
    zc_policy_free(c->policy);
    if (zc_policy_new(c->capacity * SIM_FILE_SIZE, &c->policy) < 0)
        abort();
    for (uint32_t slot = 0; slot < c->count; slot++) {
        if (zc_policy_add(c->policy, slot, c->ids[slot].id.lo, SIM_FILE_SIZE) < 0)
            abort();
    }
}

void sim_cache_reevaluate(struct zc_cache *c)
{
    for (uint32_t slot = 0; slot < c->count; slot++)
        cache_mark(c, slot);
}

bool sim_cache_use(struct zc_cache *c, struct zc_objid id)
{
    uint32_t link = *cache_link(c, id);
    if (link)
        zc_policy_touch(c->policy, link - 1);
    return link != 0;
}

static bool cache_may_evict(void *user, uint32_t slot)
{
    return true;
}

void sim_cache_add(struct zc_cache *c, struct zc_objid id)
{
    uint32_t slot = c->count;
    if (c->count < c->capacity) {
        c->count++;
    } else {
        slot = zc_policy_victim(c->policy, ZC_POLICY_NEW, cache_may_evict, NULL);
        if (slot == NONE)
            return;
        zc_policy_remove(c->policy, slot);
        *cache_link(c, c->ids[slot]) = c->next[slot];
    }
    c->ids[slot] = id;
    c->next[slot] = 0;
    *cache_link(c, id) = slot + 1;
    if (zc_policy_add(c->policy, slot, id.id.lo, 0) < 0)
        abort();
    cache_mark(c, slot);
    zc_policy_touch(c->policy, slot);
    zc_policy_resize(c->policy, slot, SIM_FILE_SIZE);
}

bool zc_cache_has(struct zc_cache *c, struct zc_objid id)
{
    return *cache_link(c, id) != 0;
}

bool zc_cache_holding(struct zc_cache *c, struct zc_holding *h)
{
    h->units = *cache_link(c, h->object) != 0;
    return false;
}

bool zc_cache_next_holding(struct zc_cache *c, struct zc_holding_cursor *at, struct zc_holding *out)
{
    if (at->slot == c->count)
        return false;
    *out = (struct zc_holding){.object = c->ids[at->slot++], .units = 1};
    return true;
}

double zc_cache_fill_ratio(struct zc_cache *c, uint64_t bytes)
{
    uint64_t kept = zc_policy_bytes(c->policy) - zc_policy_copy_bytes(c->policy);
    return (double)(kept + bytes) / (double)(c->capacity * SIM_FILE_SIZE);
}

void zc_cache_reevaluate_object(struct zc_cache *c, struct zc_objid id)
{
    uint32_t link = *cache_link(c, id);
    if (link)
        cache_mark(c, link - 1);
}

void zc_cache_note_remote_use(struct zc_cache *c, struct zc_objid id)
{
    zc_policy_note(c->policy, id.id.lo);
}

void zc_cache_set_shared(struct zc_cache *c, bool shared)
{
    zc_policy_set_shared(c->policy, shared);
}
