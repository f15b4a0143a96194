/* SPDX-License-Identifier: Apache-2.0 */
/* Verification of an open object's chunks after a crash, and replacement of damaged chunks. */
#include "data/fetch/internal.h"

#include "base/log.h"

#include <string.h>

int fetch_chunk_lost(struct fetch_object *o, uint32_t chunk, int err)
{
    zc_warn("%s: the cache disk cannot read it back (%s): it is fetched again",
            fetch_object_path(o), err ? strerror(err) : "checksum mismatch");
    if (err)
        zc_cache_disk_error(o->fetch->cache, err);
    /* Unverified chunks still need their checksums, so such an object is dropped at its close. */
    if (!o->unverified_chunks)
        zc_cobj_drop(o->fetch->cache, o->cobj);
    int r = fetch_discard_chunk(o, chunk);
    return r < 0 ? r : -EAGAIN;
}

bool zc_fetch_damaged(const struct zc_fetch *f)
{
    return atomic_load(&f->damaged);
}

int fetch_discard_chunk(struct fetch_object *o, uint32_t chunk)
{
    atomic_store(&o->fetch->damaged, true);
    pthread_mutex_lock(&o->lock);
    o->lost = true;
    pthread_mutex_unlock(&o->lock);
    int r = fetch_mark_incomplete(o);
    if (r == 0)
        r = fetch_prepare_chunks(o, (uint64_t)chunk * o->fetch->cfg.chunk_size, 1);
    if (r < 0)
        return r;
    struct fetch_chunk *ch = fetch_chunk(o, chunk);
    uint64_t cs = o->fetch->cfg.chunk_size, len = fetch_chunk_len(o, chunk);
    pthread_mutex_lock(&o->lock);
    uint64_t reserved = ch->recorded ? 0 : zc_blocks_charge(cs, len, ch->charged);
    fetch_chunk_forget_stored(ch);
    pthread_mutex_unlock(&o->lock);
    if (reserved)
        zc_cobj_unreserve(o->fetch->cache, o->cobj, reserved);
    fetch_wake(o, chunk * cs, len, true);
    return 0;
}

static int object_check_chunk(struct fetch_object *o, uint32_t c)
{
    pthread_mutex_lock(&o->lock);
    bool unverified = fetch_chunk(o, c)->unverified;
    pthread_mutex_unlock(&o->lock);
    if (!unverified)
        return 0;
    int r = zc_cobj_check(o->fetch->cache, o->cobj, c);
    if (r == -ENOMEM)
        return r;
    if (r <= 0) {
        r = fetch_chunk_lost(o, c, -r);
        if (r != -EAGAIN)
            return r;
    }
    pthread_mutex_lock(&o->lock);
    fetch_chunk(o, c)->unverified = false;
    bool good = --o->unverified_chunks == 0 && !o->lost;
    o->recording += good; /* keeps a reclaim out until `complete` is set */
    pthread_mutex_unlock(&o->lock);
    if (good) {
        zc_cobj_set_verified(o->fetch->cache, o->cobj);
        bool whole = zc_cobj_state(o->cobj) == ZC_COBJ_COMPLETE;
        pthread_mutex_lock(&o->lock);
        o->recording--;
        if (whole && !o->lost) /* a read may have failed meanwhile */
            atomic_store_explicit(&o->complete, true, memory_order_release);
        pthread_mutex_unlock(&o->lock);
    }
    return 0;
}

int fetch_verify(struct fetch_object *o, uint64_t off, uint64_t len)
{
    uint64_t cs = o->fetch->cfg.chunk_size;
    int r = 0;
    if (!o->unverified_chunks)
        return 0;
    pthread_mutex_lock(&o->check);
    for (uint32_t c = (uint32_t)(off / cs);
         r == 0 && c < o->nchunks && (uint64_t)c * cs < off + len; c++)
        r = object_check_chunk(o, c);
    pthread_mutex_unlock(&o->check);
    return r;
}
