/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renaming of a resident object to another ID. The ID is the key of the object's index records and
 * the name of its backing file, so the file is renamed and the records are rewritten. A crash in
 * between leaves a file without records or records without a file; the next open removes both.
 * During the rename a SLOT_BUSY placeholder occupies the new ID, because the rename would replace a
 * file that another thread created under that ID.
 */
#include "data/cache/cache_priv.h"
#include "data/cache/pins/retain.h"

#include <errno.h>

/* Renames the backing file and rewrites the index records. Called without the lock, with the slot
 * marked SLOT_BUSY. `bits` is the object's chunk bitmap. On entry, *changed says whether the file
 * still has to be checked for changes; on return, whether it needs verification. */
static int rename_do(struct zc_cache *c, struct zc_objid from, struct zc_objid to,
                     const struct rec_obj *rec, const uint64_t *bits, bool *changed)
{
    struct stat st;
    int r = store_file_stat(c->store, from, &st);
    if (r < 0)
        return r;
    *changed = *changed && cache_is_changed(c, &st); /* check first: the rename updates ctime */
    zc_autofree struct zc_digest *sums =
        index_get_sums(c->index, from, (uint32_t)rec_obj_chunks(rec), bits);
    r = sums ? store_file_rename(c->store, from, to) : -EBADMSG;
    if (r < 0)
        return r;
    if (rec->complete && st.st_nlink > 1)
        r = index_put_linked(c->index, to, rec, sums);
    else
        r = index_put_all(c->index, to, rec, sums, bits);
    if (index_del_obj(c->index, from) < 0 || r < 0)
        c->untidy = true;
    return 0;
}

/* Returns the object's slot if it is unused, after revoking an idle lease; otherwise SLOT_NONE.
 * May drop the lock temporarily. */
static uint32_t rename_find(struct zc_cache *c, struct zc_objid id)
{
    zc_assert_locked(&c->lock);
    uint32_t slot = cache_find_idle(c, id);
    if (slot != SLOT_NONE &&
        (table_slot(&c->table, slot)->flags & (SLOT_LEASED | SLOT_PINNED)) == SLOT_LEASED) {
        uint64_t borrower = table_slot(&c->table, slot)->u.borrower;
        pthread_mutex_unlock(&c->lock);
        cache_recall(c, borrower);
        pthread_mutex_lock(&c->lock);
        slot = cache_find_idle(c, id);
    }
    return slot == SLOT_NONE || table_slot(&c->table, slot)->flags & (SLOT_PINNED | SLOT_LEASED)
               ? SLOT_NONE
               : slot;
}

bool zc_cache_rename(struct zc_cache *c, struct zc_objid from, struct zc_objid to,
                     const char *source, const char *path)
{
    if (zc_cache_is_bypassed(c))
        return false;
    index_throttle(c->index);
    pthread_mutex_lock(&c->lock);
    uint32_t slot = rename_find(c, from), place;
    if (slot == SLOT_NONE || c->handed_over || table_find(&c->table, to) != SLOT_NONE ||
        table_add(&c->table, to, &place) < 0) {
        pthread_mutex_unlock(&c->lock);
        return false;
    }
    table_slot(&c->table, place)->flags = SLOT_BUSY | SLOT_DYING;
    struct slot *s = table_slot(&c->table, slot);
    bool changed = s->flags & SLOT_UNSEEN;
    struct rec_obj rec = cache_record(c, source, path, s->size, s->flags & SLOT_COMPLETE);
    const uint64_t *bits = rec.complete ? NULL : slot_bits(s, c->shift);
    s->flags |= SLOT_BUSY;
    pthread_mutex_unlock(&c->lock);
    int r = rename_do(c, from, to, &rec, bits, &changed);
    pthread_mutex_lock(&c->lock);
    table_remove(&c->table, place);
    if (r == 0) {
        table_rename(&c->table, slot, to);
        c->unverified += changed && !(s->flags & SLOT_UNVERIFIED);
        s->flags =
            (s->flags & ~(uint32_t)(SLOT_UNSEEN | SLOT_RETIRED)) | (changed ? SLOT_UNVERIFIED : 0);
        /* The owner of the new name has no copy yet, so the rename must not make this one spare.
         * Larger objects are evicted by piece, for which the policy must follow the new name. */
        if (s->size > zc_cache_piece_size(c) || zc_policy_is_copy(c->policy, slot))
            spare_mark(c, slot);
        else
            retain_mark(c, slot);
    }
    cache_idle(c, s);
    pthread_mutex_unlock(&c->lock);
    return r == 0;
}
