/* SPDX-License-Identifier: Apache-2.0 */
/* Retention of the blocks of incomplete chunks of closed objects (see blocks.h). The list of blocks
 * is attached to the object's slot and freed with it. */
#include "data/cache/blocks.h"

#include "base/state.h"
#include "data/cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

uint64_t zc_blocks_charge(uint64_t chunk_size, uint64_t len, uint64_t mask)
{
    uint64_t block = chunk_size / ZC_BLOCKS, bytes = 0;
    unsigned step = (unsigned)ZC_MAX(CACHE_BLOCK / block, 1u);
    uint64_t page = step == ZC_BLOCKS ? UINT64_MAX : ((uint64_t)1 << step) - 1;
    for (unsigned i = 0; i < ZC_BLOCKS && i * block < len; i += step) {
        if (mask >> i & page)
            bytes += cache_blocks(ZC_MIN(step * block, len - i * block));
    }
    return bytes;
}

int64_t zc_cobj_blocks(struct zc_cache *c, struct zc_cobj *o, struct zc_blocks **out)
{
    int64_t n = 0;
    pthread_mutex_lock(&c->lock);
    struct left *l = o->slot == SLOT_NONE ? NULL : table_partial_chunks(&c->table, o->slot);
    if (l && !l->held) {
        l->held = true;
        o->committed -= l->bytes;
        o->reserved += l->bytes;
    }
    if (l) {
        *out = malloc(l->n * sizeof(l->at[0]));
        n = *out ? (int64_t)l->n : -ENOMEM;
        if (*out)
            memcpy(*out, l->at, l->n * sizeof(l->at[0]));
    }
    pthread_mutex_unlock(&c->lock);
    return n;
}

static struct left *left_new(const struct zc_cache *c, const struct zc_cobj *o,
                             const struct zc_blocks *b, uint32_t n)
{
    struct left *l = n ? malloc(sizeof(*l) + n * sizeof(*b)) : NULL;
    if (!l)
        return NULL;
    *l = (struct left){.n = n, .held = true};
    memcpy(l->at, b, n * sizeof(*b));
    for (uint32_t i = 0; i < n; i++)
        l->bytes += zc_blocks_charge(c->chunk_size, zc_cobj_chunk_len(o, b[i].chunk), b[i].mask);
    return l;
}

void zc_cobj_keep_blocks(struct zc_cache *c, struct zc_cobj *o, const struct zc_blocks *b,
                         uint32_t n)
{
    struct left *l = left_new(c, o, b, c->handed_over ? 0 : n);
    pthread_mutex_lock(&c->lock);
    if (o->slot != SLOT_NONE) {
        table_set_partial_chunks(&c->table, o->slot, NULL);
        if (l && l->bytes <= o->reserved &&
            c->table.n_partial_chunks + n <= c->max_partial_chunks &&
            table_set_partial_chunks(&c->table, o->slot, l) == 0)
            cobj_unreserve(c, o, o->reserved - zc_steal_ptr(&l)->bytes);
        else if (o->reserved)
            o->torn = true;
    }
    pthread_mutex_unlock(&c->lock);
    free(l);
}

void blocks_drop(struct zc_cache *c, uint32_t n)
{
    zc_assert_locked(&c->lock);
    struct slot *s = table_slot(&c->table, n);
    const uint64_t *bits = slot_bits(s, c->shift);
    bool some = false;
    for (uint32_t i = 0; i < (cache_nchunks(s->size, c->shift) + 63) / 64; i++)
        some |= bits[i] != 0;
    if (some) {
        s->flags |= SLOT_BUSY;
        pthread_mutex_unlock(&c->lock);
        {
            zc_autoclose int fd = store_file_open(c->store, s->id, O_RDWR);
            some = fd >= 0 && cache_punch(fd, s->size, c->shift, bits) == 0;
        }
        pthread_mutex_lock(&c->lock);
        cache_idle(c, s);
    }
    if (!some) {
        evict_object(c, n);
        return;
    }
    uint64_t bytes = table_partial_chunks(&c->table, n)->bytes;
    s->bytes -= bytes;
    budget_give(c, bytes);
    zc_policy_resize(c->policy, n, s->bytes);
    table_set_partial_chunks(&c->table, n, NULL);
}

void zc_cache_drop_blocks(struct zc_cache *c)
{
    if (!c->keep || c->handed_over)
        return;
    pthread_mutex_lock(&c->lock);
    for (uint32_t n = 0; n < c->table.top && c->table.n_partial_chunks;) {
        if (table_partial_chunks(&c->table, n) && table_slot(&c->table, n)->flags & SLOT_BUSY) {
            pthread_cond_wait(&c->changed, &c->lock); /* being evicted or verified */
            continue;
        }
        if (table_partial_chunks(&c->table, n))
            blocks_drop(c, n);
        n++;
    }
    pthread_mutex_unlock(&c->lock);
}

/* ------------------------------------------------------------------ handover */

/* Saves or loads the key of an object. */
static void blocks_key_state(struct zc_state *s, struct zc_objid *id, uint64_t *size)
{
    ZC_STATE(s, "id_high", id->id.hi);
    ZC_STATE(s, "id_low", id->id.lo);
    ZC_STATE(s, "size", *size);
}

static void blocks_chunk_state(struct zc_state *s, struct zc_blocks *b)
{
    ZC_STATE(s, "number", b->chunk);
    ZC_STATE(s, "blocks", b->mask);
}

/* Saves the blocks of one object. */
static void blocks_record(struct zc_state *s, struct zc_objid id, uint64_t size,
                          const struct zc_blocks *b, uint32_t n)
{
    if (!zc_state_enter(s, "object"))
        return;
    blocks_key_state(s, &id, &size);
    for (uint32_t i = 0; i < n && zc_state_enter(s, "chunk"); i++) {
        struct zc_blocks chunk = b[i];
        blocks_chunk_state(s, &chunk);
        zc_state_leave(s);
    }
    zc_state_leave(s);
}

static void blocks_save(struct zc_cache *c, struct zc_state *s)
{
    pthread_mutex_lock(&c->lock);
    c->table.saved_blocks_stale = false;
    for (uint32_t n = 0; n < c->table.top && !c->handed_over; n++) {
        struct slot *at = table_slot(&c->table, n);
        const struct left *l = table_partial_chunks(&c->table, n);
        at->flags &= ~(uint32_t)SLOT_BLOCKS_SAVED;
        if (!at->used || !l || at->flags & (SLOT_PINNED | SLOT_BUSY))
            continue;
        at->flags |= SLOT_BLOCKS_SAVED;
        blocks_record(s, at->id, at->size, l->at, l->n);
    }
    pthread_mutex_unlock(&c->lock);
}

void zc_cobj_blocks_save(struct zc_cache *c, struct zc_cobj *o, struct zc_blocks *b, uint32_t n,
                         struct zc_state *s)
{
    pthread_mutex_lock(&c->lock);
    bool resident = o->slot != SLOT_NONE && !c->handed_over;
    if (resident)
        table_slot(&c->table, o->slot)->flags |= SLOT_BLOCKS_SAVED;
    pthread_mutex_unlock(&c->lock);
    if (resident)
        blocks_record(s, o->id, o->size, b, n);
}

/* Creates a slot for an object that has no complete chunk, because the index has no record of such
 * an object. */
static int blocks_slot(struct zc_cache *c, struct zc_objid id, uint64_t size, uint32_t *slot)
{
    uint32_t chunks = cache_nchunks(size, c->shift);
    int r = cache_add(c, id, size, slot);
    if (r < 0)
        return r;
    struct slot *s = table_slot(&c->table, *slot);
    if (chunks > 64 && !(s->u.words = calloc((chunks + 63) / 64, sizeof(uint64_t)))) {
        cache_unadd(c, *slot);
        return -ENOMEM;
    }
    cache_idle(c, s);
    return 0;
}

/* Restores the blocks of one object after a handover. Takes ownership of `l`. */
static void blocks_restore(struct zc_cache *c, struct zc_objid id, uint64_t size, struct left *l)
{
    zc_assert_locked(&c->lock);
    uint32_t slot = table_find(&c->table, id), n = 0;
    if (slot == SLOT_NONE && blocks_slot(c, id, size, &slot) < 0) {
        free(l);
        return;
    }
    struct slot *s = table_slot(&c->table, slot);
    const uint64_t *bits = s->flags & SLOT_COMPLETE ? NULL : slot_bits(s, c->shift);
    for (uint32_t i = 0; i < l->n && bits; i++) {
        uint32_t chunk = l->at[i].chunk;
        if (chunk_in(bits, chunk)) /* the chunk was completed after the save */
            continue;
        l->at[n++] = l->at[i];
        l->bytes +=
            zc_blocks_charge(c->chunk_size, cache_chunk_len(size, c->shift, chunk), l->at[i].mask);
    }
    l->n = n;
    uint64_t bytes = l->bytes;
    if (n == 0 || table_set_partial_chunks(&c->table, slot, l) < 0) {
        free(l);
        return;
    }
    s->bytes += bytes;
    c->used += bytes;
    zc_policy_resize(c->policy, slot, s->bytes);
}

static void blocks_load(struct zc_cache *c, struct zc_state *s)
{
    struct zc_objid id = {0};
    uint64_t size = 0;
    blocks_key_state(s, &id, &size);
    size_t n = zc_state_count(s, "chunk");
    zc_autofree struct left *l = calloc(1, sizeof(*l) + n * sizeof(l->at[0]));
    if (!l) {
        zc_state_fail(s, -ENOMEM);
        return;
    }
    for (size_t at = 0; zc_state_next(s, "chunk", &at); zc_state_leave(s)) {
        blocks_chunk_state(s, &l->at[l->n]);
        if (l->at[l->n++].chunk >= cache_nchunks(size, c->shift))
            zc_state_fail(s, -EBADMSG);
    }
    pthread_mutex_lock(&c->lock);
    if (c->trusted && n && !s->err)
        blocks_restore(c, id, size, zc_steal_ptr(&l));
    pthread_mutex_unlock(&c->lock);
}

void zc_cache_blocks_state(struct zc_cache *c, struct zc_state *s)
{
    if (!s->loads)
        blocks_save(c, s);
    for (size_t at = 0; zc_state_next(s, "object", &at); zc_state_leave(s))
        blocks_load(c, s);
}
