/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The owner's side of shared listings.
 *
 * A request that waits for the store is answered with LISTING_PENDING after a short time, and is
 * then repeated. The requester can thus distinguish a slow store from an unresponsive owner.
 */
#include "cluster/peer/listing/listing_owner.h"
#include "backend/change_times.h"
#include "cluster/peer/peer_priv.h"

#include "base/lock.h"
#include "base/units.h"

#define OWNER_HOLD_NS (400 * ZC_NS_PER_MS)
#define OWNER_FILL_NS (15 * ZC_NS_PER_S)
#define OWNER_ANY_GROUP UINT64_MAX /* a principal has only 63 bits */

struct peer_listings {
    struct zc_peer *p;
    /* Protects the members below, the waiters and the sources' private members. Replies are sent
     * and fills are cancelled under it. */
    pthread_mutex_t lock;
    pthread_cond_t unused; /* a source has lost a user */
    struct zc_list sources;
    struct listing_cache cache;
};

/* A request that waits for an incomplete page. Its timer frees it. */
struct owner_waiter {
    struct zc_list link;
    struct peer_listings *all;
    struct peer_reply *reply; /* NULL once it is answered */
    int64_t arrived_ns;
};

/* A request to the store on behalf of other nodes. */
struct owner_fill {
    struct zc_list link;
    struct listing_source *source;
    struct listing_page *page; /* for LIST */
    struct peer_reply *reply;  /* for LOCATE */
    struct zc_req req;
};

uint64_t peer_listing_group(const struct listing_source *source)
{
    return source->any_credentials ? OWNER_ANY_GROUP : zc_backend_principal(source->store);
}

/* Encodes the response for a page, which may be NULL or incomplete. */
static void owner_encode(const struct listing_page *page, size_t offset, int64_t arrived_ns,
                         struct zc_buf *out)
{
    if (!page || !page->complete) {
        zc_buf_addc(out, page ? LISTING_PENDING : LISTING_MISSING);
        return;
    }
    peer_listing_encode_head(&page->head, ZC_MAX(arrived_ns - page->listed_ns, (int64_t)0), out);
    if (offset < page->entries.len)
        zc_buf_add(out, page->entries.p + offset, page->entries.len - offset);
}

void peer_listings_publish(struct listing_source *source, struct listing_page *page,
                           const struct zc_result *result)
{
    struct peer_listings *all = source->all;
    pthread_mutex_lock(&all->lock);
    /* The source may have switched to credentials with other permissions during the request. */
    bool stored = result && peer_listing_group(source) == page->query.group &&
                  peer_listing_cache_complete(&all->cache, page, result);
    zc_list_drain (struct owner_waiter, waiter, &page->waiters, link) {
        zc_autobuf struct zc_buf response = {0};
        owner_encode(stored ? page : NULL, 0, waiter->arrived_ns, &response);
        peer_reply_send(zc_steal_ptr(&waiter->reply), &response);
    }
    if (!stored)
        peer_listing_cache_remove(&all->cache, page);
    peer_listing_cache_trim(&all->cache, all->cache.limit);
    pthread_mutex_unlock(&all->lock);
}

/* Finds a page that is also newer than the last change that this node knows of. The requester's
 * limit alone would accept an older page if this node's clock is slower or was suspended. */
static struct listing_page *owner_find_page(struct peer_listings *all, struct listing_query query,
                                            int64_t now_ns, size_t *offset)
{
    zc_assert_locked(&all->lock);
    int64_t changed_ns = zc_change_times_last(all->p->changes, query.source, query.path);
    query.max_age_ns = ZC_MIN(query.max_age_ns, now_ns - changed_ns - 1);
    return peer_listing_cache_find(&all->cache, &query, now_ns, offset);
}

struct listing_page *peer_listings_query(struct peer_listings *all,
                                         const struct listing_query *query, int64_t now_ns,
                                         struct zc_buf *response)
{
    size_t offset;
    pthread_mutex_lock(&all->lock);
    const struct listing_page *page = owner_find_page(all, *query, now_ns, &offset);
    owner_encode(page, offset, now_ns, response);
    struct listing_page *added = page ? NULL : peer_listing_cache_add(&all->cache, query, now_ns);
    pthread_mutex_unlock(&all->lock);
    return added;
}

/* Removes one user of the source, and frees its fill if it has one. */
static void owner_release(struct listing_source *source, struct owner_fill *fill)
{
    struct peer_listings *all = source->all;
    pthread_mutex_lock(&all->lock);
    if (fill)
        zc_list_del(&fill->link);
    free(fill);
    source->users--;
    pthread_cond_broadcast(&all->unused);
    pthread_mutex_unlock(&all->lock);
}

static void owner_filled(struct zc_req *req, int err)
{
    struct owner_fill *fill = zc_container_of(req, struct owner_fill, req);
    peer_listings_publish(fill->source, fill->page, err == 0 ? &req->result : NULL);
    owner_release(fill->source, fill);
}

/* Adds an incomplete page and prepares its request. Returns NULL without memory. */
static struct owner_fill *owner_fill_new(struct listing_source *source,
                                         const struct listing_query *query, int64_t now_ns)
{
    zc_assert_locked(&source->all->lock);
    const struct zc_req req = {.op = ZC_OP_LIST,
                               .prio = ZC_PRIO_DEMAND,
                               .deadline_ns = now_ns + OWNER_FILL_NS,
                               .path = query->path,
                               .from = query->kind == LISTING_TREE ? query->start : NULL,
                               .token = query->kind == LISTING_TOKEN ? query->start : NULL,
                               .after = query->kind == LISTING_AFTER ? query->start : NULL};
    struct owner_fill *fill = zc_req_copy(&req, sizeof(*fill), offsetof(struct owner_fill, req));
    if (!fill)
        return NULL;
    fill->page = peer_listing_cache_add(&source->all->cache, query, now_ns);
    if (!fill->page) {
        free(fill);
        return NULL;
    }
    fill->source = source;
    fill->req.done = owner_filled;
    zc_list_push_back(&source->fills, &fill->link);
    source->users += 2; /* the fill can end before its submission returns */
    return fill;
}

static void owner_hold_expired(void *arg, bool shutting_down)
{
    zc_autofree struct owner_waiter *waiter = arg;
    zc_autobuf struct zc_buf response = {0};
    zc_buf_addc(&response, LISTING_PENDING);
    pthread_mutex_lock(&waiter->all->lock);
    if (waiter->reply) {
        zc_list_del(&waiter->link);
        peer_reply_send(waiter->reply, &response);
    }
    pthread_mutex_unlock(&waiter->all->lock);
}

/* Makes the request wait for an incomplete page. If that fails, the request has no response, and
 * the server closes the connection. */
static void owner_hold(struct peer_listings *all, struct listing_page *page,
                       struct zc_server_req *q, int64_t now_ns)
{
    zc_assert_locked(&all->lock);
    struct owner_waiter *waiter = malloc(sizeof(*waiter));
    if (!waiter)
        return;
    *waiter = (struct owner_waiter){.all = all, .arrived_ns = now_ns};
    if (zc_net_timer(all->p->net, 0, OWNER_HOLD_NS, owner_hold_expired, waiter) < 0) {
        free(waiter);
        return;
    }
    waiter->reply = peer_reply_defer(&all->p->replies, q);
    if (waiter->reply)
        zc_list_push_back(&page->waiters, &waiter->link);
}

/* Returns a source that has the requester's credentials, or NULL. */
static struct listing_source *owner_find_source(struct peer_listings *all,
                                                const struct listing_query *query)
{
    zc_assert_locked(&all->lock);
    bool needs_trees = query->kind == LISTING_TREE || query->kind == LISTING_AFTER;
    zc_list_each (struct listing_source, source, &all->sources, link) {
        if (strcmp(source->identity, query->source) == 0 &&
            peer_listing_group(source) == query->group &&
            (!needs_trees || source->store->traits.trees))
            return source;
    }
    return NULL;
}

/* Answers or holds the request. Returns a fill to submit, or NULL. */
static struct owner_fill *owner_answer(struct listing_source *source,
                                       const struct listing_query *query, struct zc_server_req *q)
{
    zc_assert_locked(&source->all->lock);
    struct peer_listings *all = source->all;
    int64_t now = zc_now_ns();
    size_t offset;
    struct listing_page *page = owner_find_page(all, *query, now, &offset);
    struct owner_fill *fill = page ? NULL : owner_fill_new(source, query, now);
    if (fill)
        page = fill->page;
    if (page && !page->complete) {
        owner_hold(all, page, q, now);
        return fill;
    }
    zc_autobuf struct zc_buf response = {0};
    owner_encode(page, offset, now, &response);
    size_t n = response.len;
    if (!response.failed)
        zc_server_bytes(q, 200, NULL, zc_buf_steal(&response), n);
    return NULL;
}

typedef struct owner_fill *owner_answer_fn(struct listing_source *source,
                                           const struct listing_query *query,
                                           struct zc_server_req *q);

static void owner_serve(struct peer_listings *all, struct zc_server_req *q, owner_answer_fn *answer)
{
    struct listing_query query;
    if (peer_listing_decode_query(q->body.p, q->body.len, &query) < 0) {
        zc_server_text(q, 400, "malformed listing request\n");
        return;
    }
    pthread_mutex_lock(&all->lock);
    struct listing_source *source = owner_find_source(all, &query);
    struct owner_fill *fill = source ? answer(source, &query, q) : NULL;
    pthread_mutex_unlock(&all->lock);
    if (!source) {
        zc_server_text(q, 404, "no such source with these credentials\n");
    } else if (fill) {
        zc_backend_submit(source->store, &fill->req);
        owner_release(source, NULL);
    }
}

static void owner_located(struct zc_req *req, int err)
{
    struct owner_fill *fill = zc_container_of(req, struct owner_fill, req);
    const char *url = err == 0 ? req->result.text : "";
    zc_autobuf struct zc_buf response = {0};
    zc_buf_add(&response, url, strlen(url) + 1);
    peer_reply_send(fill->reply, &response);
    owner_release(fill->source, fill);
}

/* Defers the response, and prepares the request for a location. Returns NULL if it cannot. */
static struct owner_fill *owner_locate(struct listing_source *source,
                                       const struct listing_query *query, struct zc_server_req *q)
{
    zc_assert_locked(&source->all->lock);
    if (source->store->manifest && !source->store->manifest->complete) {
        zc_server_text(q, 404, "the source is not listed yet\n");
        return NULL;
    }
    const struct zc_req req = {.op = ZC_OP_LOCATE,
                               .prio = ZC_PRIO_DEMAND,
                               .deadline_ns = zc_now_ns() + PEER_LOCATE_NS,
                               .path = query->path,
                               .token = query->kind == LISTING_TOKEN ? query->start : NULL};
    zc_autofree struct owner_fill *fill =
        zc_req_copy(&req, sizeof(*fill), offsetof(struct owner_fill, req));
    if (!fill || !(fill->reply = peer_reply_defer(&source->all->p->replies, q)))
        return NULL;
    fill->source = source;
    fill->req.done = owner_located;
    zc_list_push_back(&source->fills, &fill->link);
    source->users += 2; /* the fill can end before its submission returns */
    return zc_steal_ptr(&fill);
}

static struct owner_fill *owner_send_manifest(struct listing_source *source,
                                              const struct listing_query *query,
                                              struct zc_server_req *q)
{
    struct zc_manifest *manifest = source->store->manifest;
    zc_autobuf struct zc_buf response = {0};
    uint64_t page;
    if (!manifest) {
        zc_server_text(q, 404, "the source has no manifest\n");
        return NULL;
    }
    peer_manifest_encode_state(manifest, &response);
    if (zc_parse_uint(query->start, 0, UINT32_MAX, &page) == 0)
        manifest->encode(manifest, (uint32_t)page, &response);
    size_t n = response.len;
    if (!response.failed)
        zc_server_bytes(q, 200, NULL, zc_buf_steal(&response), n);
    return NULL;
}

void peer_listings_serve_manifest(struct peer_listings *all, struct zc_server_req *q)
{
    owner_serve(all, q, owner_send_manifest);
}

void peer_listings_serve(struct peer_listings *all, struct zc_server_req *q)
{
    owner_serve(all, q, owner_answer);
}

void peer_listings_serve_location(struct peer_listings *all, struct zc_server_req *q)
{
    owner_serve(all, q, owner_locate);
}

void peer_listings_attach(struct peer_listings *all, struct listing_source *source)
{
    source->all = all;
    zc_list_init(&source->fills);
    pthread_mutex_lock(&all->lock);
    zc_list_push_back(&all->sources, &source->link);
    pthread_mutex_unlock(&all->lock);
}

void peer_listings_detach(struct listing_source *source)
{
    struct peer_listings *all = source->all;
    if (!all)
        return;
    pthread_mutex_lock(&all->lock);
    zc_list_del(&source->link);
    zc_list_each (struct owner_fill, fill, &source->fills, link)
        zc_backend_cancel(source->store, &fill->req);
    while (source->users)
        pthread_cond_wait(&all->unused, &all->lock);
    source->all = NULL;
    pthread_mutex_unlock(&all->lock);
}

uint64_t peer_listings_bytes(struct peer_listings *all)
{
    pthread_mutex_lock(&all->lock);
    uint64_t bytes = all->cache.bytes;
    pthread_mutex_unlock(&all->lock);
    return bytes;
}

struct peer_listings *peer_listings_new(struct zc_peer *p)
{
    struct peer_listings *all = calloc(1, sizeof(*all));
    if (!all)
        return NULL;
    all->p = p;
    pthread_mutex_init(&all->lock, NULL);
    zc_cond_init(&all->unused);
    zc_list_init(&all->sources);
    peer_listing_cache_init(&all->cache, p->cfg.listing_memory);
    return all;
}

void peer_listings_detach_all(struct peer_listings *all)
{
    if (!all)
        return;
    zc_list_each_safe (struct listing_source, source, &all->sources, link)
        peer_listings_detach(source);
}

void peer_listings_free(struct peer_listings *all)
{
    if (!all)
        return;
    peer_listing_cache_trim(&all->cache, 0);
    pthread_cond_destroy(&all->unused);
    pthread_mutex_destroy(&all->lock);
    free(all);
}
