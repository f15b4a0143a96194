/* SPDX-License-Identifier: Apache-2.0 */
/* struct zc_cobj, the handle of a pinned object: its allocation, and the accessors that need no lock.
 * object_open.c attaches a handle to a slot, and object.c changes and releases it. */
#include "data/cache/cache_priv.h"

#include <string.h>
#include <unistd.h>

struct zc_cobj *cobj_new(struct zc_cache *c, struct zc_objid id, uint64_t size, bool complete,
                         const char *source, const char *path)
{
    uint32_t nchunks = cache_nchunks(size, c->shift);
    size_t words = ((size_t)nchunks + 63) / 64;
    struct zc_cobj *o = calloc(1, sizeof(*o) + words * sizeof(o->bits[0]));
    if (!o)
        return NULL;
    o->id = id;
    o->size = size;
    o->slot = SLOT_NONE;
    o->nchunks = nchunks;
    o->shift = c->shift;
    o->fd = -1;
    o->refs = 1;
    o->state = complete ? ZC_COBJ_COMPLETE : ZC_COBJ_PARTIAL;
    o->present = complete ? nchunks : 0;
    if (!complete) {
        o->source = strdup(source);
        o->path = strdup(path);
        if (!o->source || !o->path) {
            cobj_free(o);
            return NULL;
        }
    }
    return o;
}

void cobj_free(struct zc_cobj *o)
{
    if (!o)
        return;
    if (o->fd >= 0)
        close(o->fd);
    free(o->source);
    free(o->path);
    free(o);
}

int zc_cobj_fd(struct zc_cobj *o)
{
    return o->fd;
}

enum zc_cobj_state zc_cobj_state(struct zc_cobj *o)
{
    return (enum zc_cobj_state)atomic_load_explicit(&o->state, memory_order_acquire);
}

bool zc_cobj_has_chunk(struct zc_cobj *o, uint32_t chunk)
{
    if (chunk >= o->nchunks)
        return false;
    if (zc_cobj_state(o) == ZC_COBJ_COMPLETE)
        return true;
    return atomic_load_explicit(&o->bits[chunk / 64], memory_order_acquire) >> chunk % 64 & 1;
}

uint32_t zc_cobj_chunks(const struct zc_cobj *o)
{
    return o->nchunks;
}

uint64_t zc_cobj_chunk_len(const struct zc_cobj *o, uint32_t chunk)
{
    return cache_chunk_len(o->size, o->shift, chunk);
}
