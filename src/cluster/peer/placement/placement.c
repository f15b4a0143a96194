/* SPDX-License-Identifier: Apache-2.0 */
/* The placement thread, and the entry points through which the peer server reaches placement. */
#include "base/thread.h"
#include "cluster/peer/peer_priv.h"

#include <errno.h>
#include <string.h>

#define PLACEMENT_TICK_NS (200 * ZC_NS_PER_MS)

void peer_placement_init(struct peer_placement *pl, peer_call_fn *call)
{
    pl->call = call;
    pthread_mutex_init(&pl->lock, NULL);
    zc_cond_init(&pl->changed);
    zc_list_init(&pl->queue);
}

static void *placement_main(void *arg)
{
    struct zc_peer *p = arg;
    struct peer_placement *pl = &p->placement;
    pthread_setname_np(pthread_self(), "zc-placement");
    while (!pl->stopped) {
        peer_offers_step(p);
        peer_pulls_step(p);
        pthread_mutex_lock(&pl->lock);
        if (!pl->stopped)
            zc_cond_wait_until(&pl->changed, &pl->lock, zc_now_ns() + PLACEMENT_TICK_NS);
        pthread_mutex_unlock(&pl->lock);
    }
    return NULL;
}

int peer_placement_start(struct zc_peer *p, struct zc_error *err)
{
    if (!p->cfg.cache)
        return 0;
    int r = pthread_create(&p->placement.thread, NULL, placement_main, p);
    if (r != 0)
        return zc_error_set(err, -r, "cannot start the placement thread: %s", strerror(r));
    p->placement.runs = true;
    return 0;
}

/* The thread is not joined here, because a handover must not wait for a call to a silent node. */
void peer_placement_stop(struct zc_peer *p)
{
    pthread_mutex_lock(&p->placement.lock);
    p->placement.stopped = true;
    pthread_mutex_unlock(&p->placement.lock);
    zc_peer_cancel_pulls(p);
}

void peer_placement_free(struct zc_peer *p)
{
    struct peer_placement *pl = &p->placement;
    if (pl->runs)
        pthread_join(pl->thread, NULL);
    free(pl->targets);
    pthread_cond_destroy(&pl->changed);
    pthread_mutex_destroy(&pl->lock);
}

uint64_t peer_placement_pending(struct zc_peer *p)
{
    struct peer_placement *pl = &p->placement;
    if (!p->cfg.cache || pl->stopped)
        return 0;
    bool unnoticed_change = pl->membership != zc_cluster_incarnations(p->cfg.cluster);
    return (uint64_t)unnoticed_change + pl->offers + pl->pulls;
}

int peer_placement_answer(struct zc_peer *p, const char *op, const void *body, size_t len,
                          struct zc_buf *reply)
{
    if (p->cfg.cache && strcmp(op, PEER_DEPARTURE_OP) == 0) {
        if (len != ZC_NODE_ID)
            return -EBADMSG;
        return zc_buf_addc(reply, peer_departure_answer(p, body) ? 1 : 0) < 0 ? -ENOMEM : 1;
    }
    bool offer = strcmp(op, PEER_OFFER_OP) == 0;
    if (!p->cfg.cache || (!offer && strcmp(op, PEER_CLAIM_OP) != 0))
        return 0;
    zc_autofree struct peer_piece *pieces = NULL;
    struct zc_cluster_node sender;
    uint8_t id[ZC_NODE_ID];
    int n = peer_pieces_decode(body, len, id, &pieces);
    if (n < 0)
        return n;
    bool known = zc_cluster_find(p->cfg.cluster, id, &sender) && !sender.is_self;
    for (int i = 0; i < n; i++) {
        if (!known)
            pieces[i].verdict = PEER_RETRY;
        else if (offer)
            peer_offer_answer(p, &sender, &pieces[i]);
        else
            peer_claim_answer(p, &pieces[i]);
    }
    peer_verdicts_encode(pieces, (size_t)n, reply);
    return reply->failed ? -ENOMEM : 1;
}

bool peer_placement_refer(struct zc_peer *p, const struct peer_request *r, struct zc_objid id,
                          uint8_t refer[ZC_NODE_ID])
{
    struct zc_cache *cache = p->cfg.cache;
    bool full = cache && zc_cache_fill_ratio(cache, r->len) > PEER_OWNER_FILL;
    p->directory.full = full;
    if (!peer_directory_refer(&p->directory, r, zc_cluster_key(id.id, r->off), p->cfg.cluster,
                              zc_now_ns(), refer))
        return false;
    if (r->reach != ZC_REACH_STORE)
        return true;
    if (full) /* if the holder cannot keep the piece either, the next epoch admits it here */
        zc_cache_note_remote_use(cache, id);
    else
        peer_pull_add(p, r->source, &(struct zc_fetch_file){r->path, r->version, r->size}, id,
                      r->off);
    return true;
}
