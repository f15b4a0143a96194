/* SPDX-License-Identifier: Apache-2.0 */
/* What other nodes may have of an object: see fetch.h. */
#include "base/log.h"

#include "backend/manifest.h"
#include "data/fetch/internal.h"

#include <errno.h>
#include <string.h>

static bool node_downloads_for(struct zc_fetch_src *s, uint64_t principal)
{
    if (s->be->manifest && !s->be->manifest->complete) /* the peer would wait for the listing */
        return false;
    return !s->be->tenant || (principal && principal == zc_backend_principal(s->be));
}

static struct zc_fetch_src *node_find(struct zc_fetch *f, const char *identity,
                                      const uint64_t *principal)
{
    struct zc_fetch_src *found = NULL;
    pthread_mutex_lock(&f->lock);
    zc_list_each (struct zc_fetch_src, s, &f->srcs, link) {
        bool named = strcmp(s->identity, identity) == 0;
        if (!found && !s->closed && named && (!principal || node_downloads_for(s, *principal)))
            found = s;
    }
    pthread_mutex_unlock(&f->lock);
    return found;
}

struct zc_fetch_src *zc_fetch_src_find(struct zc_fetch *f, const char *identity)
{
    return node_find(f, identity, NULL);
}

struct zc_fetch_src *zc_fetch_src_find_for(struct zc_fetch *f, const char *identity,
                                           uint64_t principal)
{
    return node_find(f, identity, &principal);
}

enum zc_proof zc_fetch_version_proof(struct zc_fetch *f, const char *identity, const char *version)
{
    const struct zc_fetch_src *s = node_find(f, identity, NULL);
    pthread_mutex_lock(&f->lock);
    enum zc_proof proof =
        s && !s->closed ? zc_backend_version_proof(s->be, version) : ZC_PROOF_NONE;
    pthread_mutex_unlock(&f->lock);
    return proof;
}

struct zc_objid zc_object_id(const struct zc_object *via)
{
    return via->shared->id;
}

/* An owner waits for nobody, one that stands in for it waits for the owner alone, and whoever was
   named in a referral for all: so no two wait for each other. Under o->lock. */
static bool node_abroad(struct fetch_object *o, uint64_t off, uint64_t len, enum zc_reach reach)
{
    unsigned most = reach == ZC_REACH_STORE   ? ZC_FETCHED_BY_SELF
                    : reach == ZC_REACH_OWNER ? ZC_FETCHED_BY_OWNER
                                              : ZC_FETCHED_BY_REPLICA;
    zc_list_each (struct fetch_request, fl, &o->flights, link) {
        if (fl->off + fl->announced < off + len && fl->off + fl->len > off &&
            atomic_load(&fl->peering.fetched_by) > most)
            return true;
    }
    return false;
}

bool zc_object_waits_for_peer(struct zc_object *via, uint64_t off, uint64_t len,
                              enum zc_reach reach)
{
    struct fetch_object *o = via->shared;
    pthread_mutex_lock(&o->lock);
    bool abroad = node_abroad(o, off, len, reach);
    pthread_mutex_unlock(&o->lock);
    return abroad;
}

bool zc_object_is_arriving(struct zc_object *via, uint64_t off, uint64_t len, enum zc_reach reach)
{
    struct fetch_object *o = via->shared;
    if (fetch_object_complete(o))
        return true;
    if (fetch_prepare_chunks(o, off, len) < 0)
        return false;
    pthread_mutex_lock(&o->lock);
    bool arriving = fetch_present_or_in_flight(o, off, len) && !node_abroad(o, off, len, reach);
    pthread_mutex_unlock(&o->lock);
    return arriving;
}

int zc_object_request_for_peer(struct zc_object *via, uint64_t off, uint64_t len,
                               enum zc_reach reach, enum zc_prio prio, struct zc_waiter *w)
{
    struct fetch_object *o = via->shared;
    int r = 0;
    if (off >= o->size || len == 0 || fetch_object_complete(o))
        return 1;
    len = ZC_MIN(len, o->size - off);
    r = fetch_prepare_chunks(o, off, len);
    if (r == 0)
        r = fetch_verify(o, off, len);
    if (r < 0)
        return r;
    const struct fetch_name *name = atomic_load(&o->name);
    if ((reach == ZC_REACH_PRESENT || reach == ZC_REACH_IN_FLIGHT) &&
        zc_fetch_sibling_has(via->src, name->path, name->version, o->size, off))
        reach = ZC_REACH_STORE; /* the request ends at that cache */
    fetch_object_ref(o);        /* as in zc_object_request */
    pthread_mutex_lock(&o->lock);
    if (fetch_present(o, off, len))
        r = 1;
    else if (atomic_load(&o->stale))
        r = -ESTALE;
    else if (reach == ZC_REACH_PRESENT ||
             (reach == ZC_REACH_IN_FLIGHT && !fetch_present_or_in_flight(o, off, len)))
        r = -ENOENT;
    else if (node_abroad(o, off, len, reach))
        r = -EBUSY;
    if (r == 0) {
        fetch_await(via, off, len, prio, w);
        w->node = true;
    }
    pthread_mutex_unlock(&o->lock);
    if (r == 0 && reach != ZC_REACH_IN_FLIGHT)
        fetch_start(via, off, len, prio, reach == ZC_REACH_STORE ? FETCH_OWNER : FETCH_REPLICA);
    fetch_object_unref(o);
    return r;
}

void zc_object_prefetch_for_peer(struct zc_object *via, uint64_t off, uint64_t len,
                                 enum zc_reach reach, enum zc_prio prio, bool exact)
{
    struct fetch_object *o = via->shared;
    uint64_t cs = o->fetch->cfg.chunk_size, end = off + ZC_MIN(len, o->size - off);
    if (off >= o->size || len == 0 || fetch_object_complete(o) || atomic_load(&o->stale))
        return;
    if (!exact) {
        off -= off % cs;
        end = ZC_MIN((end + cs - 1) / cs * cs, o->size);
    }
    if (fetch_prepare_chunks(o, off, end - off) < 0)
        return;
    unsigned role = reach == ZC_REACH_STORE ? FETCH_OWNER : FETCH_REPLICA;
    uint32_t chunk = (uint32_t)(off / cs);
    /* Only the owner sees the random reads of all nodes, so it decides to complete a chunk. */
    pthread_mutex_lock(&o->lock);
    fetch_want_again(o, off, end - off);
    bool rest = exact && chunk == (end - 1) / cs && !fetch_present(o, off, end - off) &&
                fetch_rest_pays(o, chunk, off, end - off);
    pthread_mutex_unlock(&o->lock);
    if (fetch_start(via, off, end - off, prio, role | (exact ? FETCH_EXACT : 0)) == 0 && rest)
        fetch_start(via, chunk * cs, fetch_chunk_len(o, chunk), ZC_PRIO_AHEAD,
                    role | FETCH_REST | FETCH_DISK_ONLY);
}

uint64_t zc_object_recorded_bytes(struct zc_object *via, uint64_t off, uint64_t len)
{
    struct fetch_object *o = via->shared;
    uint64_t cs = o->fetch->cfg.chunk_size, end = off;
    if (off >= o->size || fetch_object_fd(o) < 0)
        return 0;
    len = ZC_MIN(len, o->size - off);
    if (fetch_object_complete(o))
        return len;
    if (fetch_prepare_chunks(o, off, len) < 0)
        return 0;
    pthread_mutex_lock(&o->lock);
    while (end < off + len) {
        uint32_t c = (uint32_t)(end / cs);
        if (!fetch_chunk(o, c)->recorded || fetch_chunk(o, c)->unverified)
            break;
        end = (uint64_t)c * cs + fetch_chunk_len(o, c);
    }
    pthread_mutex_unlock(&o->lock);
    return ZC_MIN(end, off + len) - off;
}

int zc_object_checksum(struct zc_object *via, uint32_t chunk, struct zc_digest *sum)
{
    struct fetch_object *o = via->shared;
    if (atomic_load(&o->bad))
        return -EBADMSG;
    if (!o->cobj || chunk >= o->nchunks)
        return 0;
    if (!fetch_object_complete(o)) {
        /* The cache keeps the sums of an object that it has lost some of until it is closed: what
           came since for such a chunk is in memory, and perhaps not all of it. */
        int r = fetch_prepare_chunks(o, (uint64_t)chunk * o->fetch->cfg.chunk_size, 1);
        if (r < 0)
            return r;
        pthread_mutex_lock(&o->lock);
        bool in_file = fetch_chunk(o, chunk)->recorded;
        pthread_mutex_unlock(&o->lock);
        if (!in_file)
            return 0;
    }
    int r = zc_cobj_checksum(o->fetch->cache, o->cobj, chunk, sum);
    /* Without a sum its bytes go out as they are; the sums go when others begin to change the file. */
    return atomic_load(&o->bad) ? -EBADMSG : r;
}

void zc_object_report_corrupt(struct zc_object *via, uint32_t chunk)
{
    struct fetch_object *o = via->shared;
    if (!o->cobj)
        return;
    if (!atomic_exchange(&o->bad, true))
        zc_cobj_bad(o->fetch->cache, o->cobj, chunk);
    if (fetch_discard_chunk(o, chunk) < 0)
        zc_warn("%s: no memory to fetch a damaged chunk again", fetch_object_path(o));
}
