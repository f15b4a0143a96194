/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives a resident another id. The index has records under the id, and a file is named by it, so
 * the records are written again. A crash in the middle leaves a file without records or records
 * without a file, both of which the next open removes. Meanwhile the new id has a slot that is BUSY: a
 * file that another thread made under it would be replaced by this one.
 */
#include "cache/cache_priv.h"

#include <errno.h>
#include <string.h>

struct renaming {
    struct zc_objid from, to;
    uint64_t size;
    uint32_t nchunks;
    const uint64_t *bits; /* recorded chunks; NULL: all */
    struct zc_digest *sums;
    struct rec_obj rec;
};

static bool rename_has(const struct renaming *n, uint32_t chunk)
{
    return !n->bits || (n->bits[chunk / 64] >> chunk % 64 & 1);
}

/* What was recorded a moment ago may not be in the index yet. */
static int rename_sum(struct zc_cache *c, const struct renaming *n, uint32_t chunk)
{
    int r = index_get_sum(c->index, n->from, chunk, &n->sums[chunk]);
    if (r == 0) {
        index_flush(c->index);
        r = index_get_sum(c->index, n->from, chunk, &n->sums[chunk]);
    }
    return r == 1 ? 0 : -EBADMSG;
}

static int rename_read_sums(struct zc_cache *c, struct renaming *n)
{
    n->sums = calloc(n->nchunks + 1, sizeof(*n->sums));
    if (!n->sums)
        return -ENOMEM;
    for (uint32_t i = 0; i < n->nchunks; i++) {
        if (rename_has(n, i) && rename_sum(c, n, i) < 0)
            return -EBADMSG;
    }
    return 0;
}

/* The object's own record comes with its last chunk: a reader of the index that finds it complete
   finds all sums. */
static int rename_records(struct zc_cache *c, const struct renaming *n)
{
    uint32_t last = 0;
    int r = n->nchunks ? 0 : index_put_obj(c->index, n->to, &n->rec);
    for (uint32_t i = 0; i < n->nchunks; i++)
        last = rename_has(n, i) ? i : last;
    for (uint32_t i = 0; i < n->nchunks && r == 0; i++) {
        if (rename_has(n, i))
            r = index_put_chunk(c->index, n->to, i, n->sums[i], i == last ? &n->rec : NULL);
    }
    int d = index_del_obj(c->index, n->from);
    return r < 0 ? r : d;
}

/* Without the lock; the slot is BUSY. *changed: the file may not be what was written. */
static int rename_do(struct zc_cache *c, struct renaming *n, bool unseen, bool *changed)
{
    struct stat st;
    int r = store_file_stat(c->store, n->from, &st);
    if (r == 0)
        r = rename_read_sums(c, n);
    if (r < 0)
        return r;
    *changed = unseen && cache_is_changed(c, &st); /* renaming changes the time that tells */
    r = store_file_rename(c->store, n->from, n->to);
    if (r == 0 && rename_records(c, n) < 0)
        c->untidy = true;
    return r;
}

/* The slot of a resident that nobody uses, or SLOT_NONE. Under the lock, lets go of it to wait. */
static uint32_t rename_find(struct zc_cache *c, struct zc_objid id)
{
    uint32_t slot = cache_find_idle(c, id);
    if (slot != SLOT_NONE &&
        (table_slot(&c->table, slot)->flags & (SLOT_LENT | SLOT_HELD)) == SLOT_LENT) {
        uint64_t borrower = table_slot(&c->table, slot)->u.borrower;
        pthread_mutex_unlock(&c->lock);
        budget_recall(c, borrower);
        pthread_mutex_lock(&c->lock);
        slot = cache_find_idle(c, id);
    }
    return slot == SLOT_NONE || table_slot(&c->table, slot)->flags & (SLOT_HELD | SLOT_LENT)
               ? SLOT_NONE
               : slot;
}

bool zc_cache_rename(struct zc_cache *c, struct zc_objid from, struct zc_objid to,
                     const char *source, const char *path)
{
    if (cache_bypassed(c))
        return false;
    index_throttle(c->index);
    pthread_mutex_lock(&c->lock);
    uint32_t slot = rename_find(c, from), place;
    if (slot == SLOT_NONE || c->given || table_find(&c->table, to) != SLOT_NONE ||
        table_add(&c->table, to, &place) < 0) {
        pthread_mutex_unlock(&c->lock);
        return false;
    }
    table_slot(&c->table, place)->flags = SLOT_BUSY | SLOT_DYING;
    struct slot *s = table_slot(&c->table, slot);
    bool complete = s->flags & SLOT_COMPLETE, unseen = s->flags & SLOT_UNSEEN, changed = false;
    struct renaming n = {.from = from,
                         .to = to,
                         .size = s->size,
                         .nchunks = cache_nchunks(s->size, c->shift),
                         .bits = complete ? NULL : slot_bits(s, c->shift),
                         .rec = {.size = s->size,
                                 .chunk_size = (uint32_t)c->chunk_size,
                                 .complete = complete,
                                 .source = source,
                                 .path = path,
                                 .source_len = strlen(source),
                                 .path_len = strlen(path)}};
    s->flags |= SLOT_BUSY;
    pthread_mutex_unlock(&c->lock);
    int r = rename_do(c, &n, unseen, &changed);
    free(n.sums);
    pthread_mutex_lock(&c->lock);
    table_remove(&c->table, place);
    if (r == 0) {
        table_rename(&c->table, slot, to);
        c->doubted += changed && !(s->flags & SLOT_DOUBTED);
        s->flags =
            (s->flags & ~(uint32_t)(SLOT_UNSEEN | SLOT_RETIRED)) | (changed ? SLOT_DOUBTED : 0);
        spare_mark(c, slot);
    }
    cache_idle(c, s);
    pthread_mutex_unlock(&c->lock);
    return r == 0;
}
