/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Downloads from the Hub.
 *
 * The Hub redirects each download to the file's location, usually a signed URL of its CDN, and limits
 * the rate of these requests. A GET of a whole file simply follows the redirect. All other GETs of a
 * file share one location, which the first of them obtains from another node (zc_req.locator) or by
 * a HEAD request. A location is used until the CDN rejects it, so no clock is involved.
 *
 * The URL names the commit, so the bytes cannot change. A CDN's or mirror's response has no header
 * that identifies the file. Its evidence is a Content-Range with the listed size, or else the hash.
 */
#include "backend/http/range.h"
#include "backend/hub/internal.h"
#include "net/client/text.h"

#include <errno.h>

#define GET_BUFFER_MAX (16 * ZC_MIB) /* the Hub keeps files of up to 10 MiB in git */
#define GET_PEER_REJECTIONS 2 /* then ask the Hub, since a URL may be valid for only one client */
#define GET_REJECTIONS 4
#define GET_WAIT_NS (20 * ZC_NS_PER_S)

/* The results by which get_check ends a call, so that the operation can continue. */
#define GET_LOCATED (-EINPROGRESS)
#define GET_REJECTED (-EKEYREVOKED)
#define GET_NEEDS_HASH (-ERANGE)

struct get_op {
    struct http_op op;
    struct http_call call;
    struct hub_file *file;
    char *location; /* NULL: use the Hub's URL */
    char *rejected; /* the last location that did not work, or NULL */
    unsigned rejections;
    int64_t wait_until_ns; /* the end of its wait for another operation */
    bool locating;         /* this operation has set file->locating */
    bool confirmed;        /* the Hub has confirmed the file to this operation */
};

static void get_locate(struct get_op *g);

/* ---- responses ---- */

/* Compares the headers in which the Hub describes the file with the listing. */
static int get_check_identity(struct get_op *g)
{
    struct http_call *c = &g->call;
    const char *commit = http_response_header(c, "X-Repo-Commit");
    const char *etag = http_response_header(c, "X-Linked-ETag");
    if ((*commit && strcmp(commit, hub_of(g->op.store)->commit) != 0) ||
        (*etag && !strstr(etag, hub_file_hash(g->file))))
        return zc_error_set(&c->message, -EIO,
                            "the server offers another version of the file than this commit has: "
                            "check the mirror or proxy");
    g->confirmed = g->confirmed || *commit;
    return 0;
}

static int get_check_redirect(struct get_op *g)
{
    struct http_call *c = &g->call;
    const struct hub *h = hub_of(g->op.store);
    if (!g->confirmed && !g->location && !hub_redirects_to(c, h->commit))
        return http_response_foreign(c);
    if (c->kind != HTTP_CALL_HEAD || !g->confirmed)
        return 0;
    int r = http_redirect_follow(&c->redirects, c->target.p, http_response_header(c, "Location"),
                                 &g->location, &c->message);
    return r < 0 ? r : GET_LOCATED;
}

static int get_check_success(struct get_op *g)
{
    struct http_call *c = &g->call;
    const struct hub_file *file = g->file;
    if (c->kind == HTTP_CALL_HEAD) { /* a mirror, which serves the bytes itself */
        if (!g->confirmed)
            return http_response_foreign(c);
        g->location = strdup(c->target.p);
        return g->location ? GET_LOCATED : -ENOMEM;
    }
    if (c->kind == HTTP_CALL_OTHER)
        return hub_file_matches(file, c->body.p, c->body.len) ? 0 : http_response_foreign(c);

    uint64_t total = http_range_total(&c->http, http_response_header(c, "Content-Range"));
    if (c->http.status != 200 || file->size > GET_BUFFER_MAX)
        return total == file->size ? 0 : http_response_foreign(c);
    /* The server has ignored Range, or this is a proxy's page. */
    if (total != file->size && total != UINT64_MAX)
        return http_response_foreign(c);
    bool identified = strstr(http_response_header(c, "ETag"), hub_file_hash(file));
    return identified && total == file->size && g->op.req->off == 0 ? 0 : GET_NEEDS_HASH;
}

static int get_check(struct http_call *c)
{
    struct get_op *g = zc_container_of(c, struct get_op, call);
    int status = c->http.status;
    if (status / 100 == 2 || http_is_redirect(status)) {
        int r = get_check_identity(g);
        if (r < 0)
            return r;
        return status / 100 == 2 ? get_check_success(g) : get_check_redirect(g);
    }
    bool may_have_expired = g->location && !g->confirmed && strchr(g->location, '?');
    if (may_have_expired && status >= 400 && status <= 410 && g->rejections < GET_REJECTIONS)
        return GET_REJECTED;
    return hub_check_failure(c);
}

/* ---- requests ---- */

static void get_send(struct get_op *g, enum http_call_kind kind)
{
    const struct hub *h = hub_of(g->op.store);
    struct zc_buf *url = &g->call.url;
    http_call_init(&g->call, &g->op, kind);
    if (g->location) {
        zc_buf_adds(url, g->location);
    } else {
        zc_buf_addf(url, "%s/%s/resolve/%s/", h->store.endpoint, h->repository, h->commit);
        zc_buf_add_urlenc(url, h->prefix, strlen(h->prefix), true);
        zc_buf_adds(url, *h->prefix ? "/" : "");
        zc_buf_add_urlenc(url, g->file->path, strlen(g->file->path), true);
    }
    hub_call_start(&g->call);
}

/* Ends this operation's turn at locating the file: keeps the location if it has one, and wakes the
 * waiters. After a failure, the next of them takes a turn. */
static void get_publish(struct get_op *g)
{
    struct hub *h = hub_of(g->op.store);
    struct zc_list waiters = ZC_LIST_INIT(waiters);
    if (!g->locating)
        return;
    pthread_mutex_lock(&h->store.lock);
    g->locating = g->file->locating = false;
    if (g->location) {
        struct hub_file **slot = &h->located[h->next_located++ % HUB_LOCATIONS];
        if (*slot)
            zc_secret_free_string(&(*slot)->location);
        *slot = g->file;
        g->file->location = strdup(g->location);
    }
    zc_list_splice(&waiters, &h->waiters);
    pthread_mutex_unlock(&h->store.lock);
    zc_waiters_wake(&waiters, 0);
}

static void get_end(struct get_op *g, int err)
{
    get_publish(g);
    http_op_end(&g->op, err, &g->call.message);
}

static void get_use_location(struct get_op *g)
{
    get_publish(g);
    if (g->op.req->op == ZC_OP_GET) {
        get_send(g, HTTP_CALL_DOWNLOAD);
        return;
    }
    g->op.req->result.text = g->location;
    get_end(g, 0);
}

static void get_done(struct http_call *c, int err)
{
    struct get_op *g = zc_container_of(c, struct get_op, call);
    struct zc_req *req = g->op.req;
    if (c->received > 0) { /* `err` may be the reader's own */
        get_end(g, err);
        return;
    }
    if (err == GET_LOCATED) {
        get_use_location(g);
    } else if (err == GET_NEEDS_HASH) {
        get_send(g, HTTP_CALL_OTHER);
    } else if (err == GET_REJECTED) {
        free(g->rejected);
        g->rejected = zc_steal_ptr(&g->location);
        g->rejections++;
        get_locate(g);
    } else if (err == 0 && c->kind == HTTP_CALL_OTHER) {
        zc_stat_count(&g->op.store->stats.bytes, c->body.len);
        get_end(g, req->data(req, c->body.p + req->off, req->len));
    } else {
        get_end(g, err);
    }
}

/* ---- sharing a location ---- */

/* Receives another node's location, which must obey the same rules as a redirect. */
static void get_peer_answered(void *arg, const char *url)
{
    struct get_op *g = arg;
    const struct http_store *s = g->op.store;
    struct http_redirects rules = {.store = s->endpoint, .endpoints = s->redirect_endpoints};
    if (url &&
        http_redirect_follow(&rules, s->endpoint, url, &g->location, &(struct zc_error){0}) == 0)
        get_use_location(g);
    else
        get_send(g, HTTP_CALL_HEAD);
}

static void get_resume(void *arg, bool shutting_down)
{
    if (shutting_down)
        get_end(arg, -ECANCELED);
    else
        get_locate(arg);
}

/* Continues on the network loop, so that a series of immediate failures does not recurse. */
static void get_woken(void *arg, int result)
{
    struct get_op *g = arg;
    if (result == 0)
        result = zc_net_timer(g->op.store->net, g->op.lane, 0, get_resume, g);
    if (result < 0)
        get_end(g, result == -ETIME ? -ETIMEDOUT : -ECANCELED);
}

static void get_locate(struct get_op *g)
{
    struct hub *h = hub_of(g->op.store);
    struct hub_file *file = g->file;
    struct zc_req *req = g->op.req;
    int r = 0;
    pthread_mutex_lock(&h->store.lock);
    if (file->location && g->rejected && strcmp(file->location, g->rejected) == 0)
        zc_secret_free_string(&file->location);
    bool waits = file->locating;
    if (atomic_load(&req->cancelled)) {
        r = -ECANCELED;
    } else if (file->location) {
        g->location = strdup(file->location);
        r = g->location ? 0 : -ENOMEM;
    } else if (waits) {
        g->op.waits_in = &h->waiters;
        r = zc_waiters_add(&h->waiters, &(struct zc_wait){get_woken, g, h->store.net, g->op.lane,
                                                          g->wait_until_ns});
    } else {
        g->locating = file->locating = true;
    }
    pthread_mutex_unlock(&h->store.lock);

    if (r < 0)
        get_end(g, r);
    else if (waits)
        return;
    else if (g->location)
        get_use_location(g);
    else if (req->locator && g->rejections < GET_PEER_REJECTIONS)
        req->locator->fn(req->locator, g->rejected, get_peer_answered, g);
    else
        get_send(g, HTTP_CALL_HEAD);
}

static void get_free(struct http_op *op)
{
    struct get_op *g = zc_container_of(op, struct get_op, op);
    zc_secret_free_string(&g->location);
    free(g->rejected);
}

void hub_get(struct hub *h, struct hub_file *file, struct zc_req *req)
{
    struct get_op *g = http_op_new(&h->store, req, sizeof(*g), get_free);
    if (!g)
        return;
    g->file = file;
    g->call.check = get_check;
    g->call.done = get_done;
    g->wait_until_ns =
        zc_now_ns() + (req->stall_ns ? ZC_MIN(req->stall_ns, GET_WAIT_NS) : GET_WAIT_NS);
    if (req->deadline_ns)
        g->wait_until_ns = ZC_MIN(g->wait_until_ns, req->deadline_ns);
    if (req->op == ZC_OP_LOCATE && req->token)
        g->rejected = strdup(req->token);

    if (req->op == ZC_OP_GET && req->len == file->size)
        get_send(g, HTTP_CALL_DOWNLOAD);
    else if (req->op == ZC_OP_GET || req->op == ZC_OP_LOCATE)
        get_locate(g);
    else
        get_send(g, HTTP_CALL_HEAD);
}
