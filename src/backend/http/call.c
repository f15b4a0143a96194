/* SPDX-License-Identifier: Apache-2.0 */
/* One HTTP request to a store, with its redirects and the renewal of its credentials. The layers
 * above the backend retry all other failures. */
#include "backend/http/range.h"
#include "backend/http/store.h"

#include "base/backoff.h"
#include "base/release.h"
#include "base/units.h"
#include "net/client/text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define CALL_ERROR_BODY ((size_t)64 << 10)
#define CALL_RESPONSE_HEADERS ((size_t)256 << 10)
#define CALL_RENEWALS 3 /* the replacement credentials may be stale, too */
#define CALL_RENEWAL_NS (30 * ZC_NS_PER_S)
#define CALL_STALL_NS (15 * ZC_NS_PER_S)
#define CALL_LIST_STALL_NS (35 * ZC_NS_PER_S) /* Azure may work on a page for 30 s */
#define CALL_WRITE_STALL_NS (35 * ZC_NS_PER_S)
#define CALL_SLOW_STALL_NS (600 * ZC_NS_PER_S)
#define CALL_BUSY_NS (60 * ZC_NS_PER_S) /* how long a write without a timeout is postponed */
#define CALL_BUSY_PAUSE_NS (500 * ZC_NS_PER_MS) /* doubles; the jitter adds as much again */
#define CALL_BUSY_PAUSE_MAX_NS (2 * ZC_NS_PER_S)

static void call_send(struct http_call *c, const char *url);

static void call_truncate(struct zc_buf *b, size_t len)
{
    if (b->p)
        b->p[b->len = len] = '\0';
}

void http_call_init(struct http_call *c, struct http_op *op, enum http_call_kind kind)
{
    if (!c->op) {
        c->op = op;
        pthread_mutex_lock(&op->store->lock);
        c->next = op->calls;
        op->calls = c;
        pthread_mutex_unlock(&op->store->lock);
    }
    c->kind = kind;
    c->renewals = c->postponements = 0;
    c->sends_file = c->slow = false;
    c->response_headers.max = CALL_RESPONSE_HEADERS;
    zc_buf_reset(&c->url);
    zc_buf_reset(&c->text);
    zc_buf_reset(&c->trailer);
    zc_buf_reset(&c->headers);
    http_call_header(c, "%s", zc_agent_header());
    if (kind == HTTP_CALL_DOWNLOAD)
        http_call_header(c, "Range: bytes=%" PRIu64 "-%" PRIu64, op->req->off,
                         op->req->off + op->req->len - 1);
    if (kind == HTTP_CALL_PUT || kind == HTTP_CALL_POST) /* "100-continue" costs a round trip */
        http_call_header(c, "Expect:");
}

void http_call_header(struct http_call *c, const char *fmt, ...)
{
    zc_autosecret_string char *line = NULL;
    va_list args;
    va_start(args, fmt);
    if (vasprintf(&line, fmt, args) < 0)
        line = NULL;
    va_end(args);
    if (!line) {
        c->headers.failed = true;
        return;
    }
    zc_text_one_line(line);
    zc_buf_add(&c->headers, line, strlen(line) + 1);
}

/* Sends the request to its original URL. */
static void call_restart(void *arg, bool shutting_down)
{
    struct http_call *c = arg;
    const struct http_store *s = c->op->store;
    c->redirects =
        (struct http_redirects){.store = s->endpoint, .endpoints = s->redirect_endpoints};
    call_send(c, c->url.p);
}

void http_call_start(struct http_call *c)
{
    c->common_headers = c->headers.len;
    c->started_ns = zc_now_ns();
    if (c->url.failed || c->text.failed || c->trailer.failed)
        c->done(c, zc_error_set(&c->message, -ENOMEM, "out of memory"));
    else
        call_restart(c, false);
}

/* ---- renewal of credentials ---- */

/* Ends a call whose credentials are unusable, and could not be replaced. */
static void call_fail_rejected(void *arg, bool shutting_down)
{
    struct http_call *c = arg;
    struct zc_error why = {0};
    int r = -EACCES;
    if (c->keys)
        s3_creds_last_error(c->op->store->creds, &why);
    if (why.code)
        zc_error_prefix(&c->message, "credentials could not be renewed (%.400s)", why.text);
    if (shutting_down || atomic_load(&c->op->req->cancelled))
        r = -ECANCELED;
    else if (c->keys && s3_keys_expired(c->keys))
        r = -EKEYEXPIRED;
    else if (why.code == -EAGAIN)
        r = -EAGAIN;
    c->done(c, c->message.code = r);
}

static void call_fail_late(void *arg, bool shutting_down)
{
    struct http_call *c = arg;
    c->done(c, zc_error_set(&c->message, -ETIMEDOUT,
                            "the credentials have expired, and their provider did not respond "
                            "before the request timed out"));
}

/* Continues on the network loop, because other requests wait for the thread that loads credentials. */
static void call_renewed(void *arg, int result)
{
    struct http_call *c = arg;
    zc_net_fn *next = call_fail_rejected;
    if (result == -ETIME)
        next = call_fail_late;
    else if (result > 0 || !c->message.code) /* the store may still accept expired credentials */
        next = call_restart;
    if (zc_net_timer(c->op->net, c->op->lane, 0, next, c) < 0)
        next(c, true);
}

static void call_renew(struct http_call *c)
{
    struct http_store *s = c->op->store;
    struct zc_req *req = c->op->req;
    struct s3_keys *old = c->keys;
    struct zc_wait wait = {call_renewed, c, c->op->net, c->op->lane, req->deadline_ns};
    if (!wait.until_ns)
        wait.until_ns = zc_now_ns() + (req->stall_ns ? req->stall_ns : CALL_RENEWAL_NS);
    c->renewals++;
    atomic_fetch_add(&old->refs, 1); /* the call may end before s3_creds_renew returns */
    s3_creds_renew(s->creds, old, &wait, &req->cancelled);
    s3_keys_unref(old);
}

static void call_on_rejection(struct http_call *c)
{
    if (!c->keys || c->renewals >= CALL_RENEWALS) {
        call_fail_rejected(c, false);
        return;
    }
    s3_creds_invalidate(c->op->store->creds, c->keys);
    call_renew(c);
}

/* ---- writes to a busy object ---- */

static void call_resume(void *arg, bool shutting_down)
{
    struct http_call *c = arg;
    const struct zc_req *req = c->op->req;
    if (shutting_down || atomic_load(&req->cancelled) || atomic_load(&req->recalled))
        c->done(c, c->message.code = -ECANCELED);
    else if (zc_req_needs_check(req))
        c->done(c, c->message.code = -EOWNERDEAD);
    else
        call_restart(c, false);
}

/* Waits within the call, because the layers above take -EAGAIN for a sign that the whole store is
 * overloaded, and would slow down the requests for other objects. */
static void call_postpone(struct http_call *c)
{
    const struct zc_req *req = c->op->req;
    int64_t pause_ns =
        zc_backoff_ns(CALL_BUSY_PAUSE_NS, CALL_BUSY_PAUSE_MAX_NS, c->postponements++);
    int64_t until_ns = c->started_ns + (req->stall_ns ? req->stall_ns : CALL_BUSY_NS);
    pause_ns += zc_jitter(pause_ns);
    if (req->deadline_ns)
        until_ns = ZC_MIN(until_ns, req->deadline_ns);
    if (zc_now_ns() + pause_ns >= until_ns)
        c->done(c, c->message.code = -EAGAIN);
    else if (zc_net_timer(c->op->net, c->op->lane, pause_ns, call_resume, c) < 0)
        call_resume(c, true);
}

/* ---- the response ---- */

static bool call_succeeded(const struct http_call *c)
{
    return c->http.status / 100 == 2;
}

static void call_on_header(struct zc_http *http, const char *line, size_t n)
{
    struct http_call *c = zc_container_of(http, struct http_call, http);
    if (n >= 5 && memcmp(line, "HTTP/", 5) == 0) /* discard an interim response */
        zc_buf_reset(&c->response_headers);
    while (n > 0 && zc_text_blank(line[n - 1]))
        n--;
    zc_buf_add(&c->response_headers, line, strnlen(line, n));
    zc_buf_addc(&c->response_headers, '\0');
}

static int call_check(struct http_call *c)
{
    uint64_t seconds;
    if (c->response_headers.failed)
        return zc_error_set(&c->message, -EBADMSG, "the headers of the response are too large");
    if (zc_parse_uint(http_response_header(c, "Retry-After"), 0, INT32_MAX, &seconds) == 0)
        c->pause_ns = (int64_t)seconds * ZC_NS_PER_S;
    int r = c->check(c);
    if (r < 0 || !call_succeeded(c))
        return r;
    if (c->keys)
        atomic_store(&c->keys->accepted, true);
    if (c->sends_file)
        zc_stat_count(&c->op->store->stats.sent_bytes, c->op->req->len);
    if (c->kind != HTTP_CALL_DOWNLOAD)
        return 0;
    const char *problem =
        http_range_mismatch(&c->http, http_response_header(c, "Content-Range"), c->op->req);
    if (problem)
        return zc_error_set(&c->message, -EBADMSG, "the response %s", problem);
    c->accepted = true;
    return 0;
}

/* Returns a value for http_call.stopped. */
static int call_deliver(struct http_call *c, const void *p, size_t n)
{
    struct zc_req *req = c->op->req;
    size_t wanted = (size_t)ZC_MIN((uint64_t)n, req->len - c->received);
    int r = c->accepted ? 0 : call_check(c);
    if (r == 0 && wanted && c->inspect)
        r = c->inspect(c, p, wanted);
    if (r == 0 && wanted) {
        zc_stat_count(&c->op->store->stats.bytes, wanted);
        c->received += wanted;
        r = req->data(req, p, wanted);
    }
    return r < 0 ? r : wanted < n;
}

static int call_on_data(struct zc_http *http, const void *p, size_t n)
{
    struct http_call *c = zc_container_of(http, struct http_call, http);
    if (!call_succeeded(c))
        zc_buf_add(&c->body, p, ZC_MIN(n, CALL_ERROR_BODY - ZC_MIN(c->body.len, CALL_ERROR_BODY)));
    else if (c->kind == HTTP_CALL_DOWNLOAD)
        c->stopped = call_deliver(c, p, n);
    else if (zc_buf_add(&c->body, p, n) < 0)
        c->stopped = zc_error_set(&c->message, -EBADMSG, "the response is too large");
    return c->stopped ? -ECANCELED : 0;
}

static void call_follow(struct http_call *c)
{
    zc_autosecret_string char *url = NULL;
    if (http_call_writes(c)) {
        c->done(c, zc_error_set(&c->message, -EIO, "%s redirects a write: check %s",
                                c->op->store->endpoint, c->op->store->protocol->endpoint_setting));
        return;
    }
    int r = http_redirect_follow(&c->redirects, c->target.p, http_response_header(c, "Location"),
                                 &url, &c->message);
    if (r < 0)
        c->done(c, r);
    else
        call_send(c, url);
}

static void call_on_done(struct zc_http *http, int err)
{
    struct http_call *c = zc_container_of(http, struct http_call, http);
    struct http_store *s = c->op->store;
    pthread_mutex_lock(&s->lock);
    c->active = false;
    pthread_mutex_unlock(&s->lock);
    if (http->status)
        atomic_store(&c->op->answered, true);

    if (c->stopped)
        err = ZC_MIN(c->stopped, 0);
    else if (err < 0)
        err = http_response_missing(c, err);
    else if (!c->accepted)
        err = call_check(c);

    if (err == -EKEYREJECTED)
        call_on_rejection(c);
    else if (err == -EBUSY && http_call_writes(c))
        call_postpone(c);
    else if (err == 0 && http_is_redirect(http->status))
        call_follow(c);
    else if (err == 0 && c->kind == HTTP_CALL_DOWNLOAD && c->received < c->op->req->len)
        c->done(c, zc_error_set(&c->message, -ECONNRESET, "the response ended early"));
    else
        c->done(c, err);
}

/* ---- the request ---- */

static _Atomic uint64_t *call_counter(const struct http_call *c)
{
    struct zc_backend_stats *stats = &c->op->store->stats;
    switch (c->kind) {
    case HTTP_CALL_DOWNLOAD:
        return &stats->gets;
    case HTTP_CALL_LIST:
        return &stats->lists;
    case HTTP_CALL_METADATA:
    case HTTP_CALL_HEAD:
        return &stats->heads;
    case HTTP_CALL_PUT:
    case HTTP_CALL_POST:
    case HTTP_CALL_DELETE:
        return &stats->puts;
    case HTTP_CALL_OTHER:
        break;
    }
    return &stats->others;
}

static void call_on_resent(struct zc_http *http)
{
    struct http_call *c = zc_container_of(http, struct http_call, http);
    zc_stat_count(call_counter(c), 1);
    zc_stat_count(&c->op->store->stats.reissued, 1);
}

static enum zc_http_read call_read_kind(const struct http_call *c)
{
    switch (c->kind) {
    case HTTP_CALL_DOWNLOAD:
        return ZC_HTTP_READ_DATA;
    case HTTP_CALL_LIST:
        return ZC_HTTP_READ_LISTING;
    default:
        return http_call_writes(c) ? ZC_HTTP_READ_NONE : ZC_HTTP_READ_METADATA;
    }
}

static const char *call_method(const struct http_call *c)
{
    switch (c->kind) {
    case HTTP_CALL_HEAD:
        return "HEAD";
    case HTTP_CALL_PUT:
        return "PUT";
    case HTTP_CALL_POST:
        return "POST";
    case HTTP_CALL_DELETE:
        return "DELETE";
    default:
        return "GET";
    }
}

static int64_t call_stall_ns(const struct http_call *c)
{
    if (c->slow)
        return CALL_SLOW_STALL_NS;
    if (http_call_writes(c))
        return CALL_WRITE_STALL_NS;
    return c->kind == HTTP_CALL_LIST ? CALL_LIST_STALL_NS : CALL_STALL_NS;
}

static void call_set_body(struct http_call *c)
{
    const struct zc_req *req = c->op->req;
    c->http.body_len = c->text.len;
    if (!c->sends_file) {
        c->http.body = c->text.len ? c->text.p : NULL;
        return;
    }
    c->http.body_in_file = true;
    c->http.body_fd = req->fd;
    c->http.body_off = req->off;
    c->http.body_len += req->len + c->trailer.len;
    c->http.progress = req->progress;
    if (c->text.len) {
        c->http.body_before = c->text.p;
        c->http.body_after = c->trailer.p;
    }
}

/* Discards the previous request and its response. */
static void call_reset(struct http_call *c, const char *url)
{
    const struct zc_req *req = c->op->req;
    s3_keys_unref(zc_steal_ptr(&c->keys));
    call_truncate(&c->headers, c->common_headers);
    zc_buf_reset(&c->response_headers);
    zc_buf_reset(&c->body);
    zc_buf_adds(&c->body, "");
    zc_buf_reset(&c->target);
    zc_buf_adds(&c->target, url);
    c->message.code = c->stopped = 0;
    c->pause_ns = 0;
    c->accepted = false;
    c->http = (struct zc_http){
        .method = call_method(c),
        .tls = &c->op->store->tls,
        .expect = c->kind == HTTP_CALL_DOWNLOAD ? req->len : c->kind == HTTP_CALL_LIST,
        .stall_ns = zc_req_transfer_stall_ns(req, call_stall_ns(c)),
        .silence = &c->op->req->silence,
        .steady = !http_call_writes(c),
        .read = call_read_kind(c),
        .resent = call_on_resent,
        .deadline_ns = req->deadline_ns,
        .loop = c->op->lane,
        .header = call_on_header,
        .data = call_on_data,
        .done = call_on_done,
    };
    call_set_body(c);
}

static int call_submit(struct http_call *c)
{
    struct http_store *s = c->op->store;
    size_t n = 0;
    if (c->target.failed || c->headers.failed || c->body.failed)
        return -ENOMEM;
    for (size_t at = 0; at < c->headers.len; at += strlen(c->headers.p + at) + 1) {
        if (!zc_grow(c->lines, c->lines_capacity, n + 2))
            return -ENOMEM;
        c->lines[n++] = c->headers.p + at;
    }
    c->lines[n] = NULL;
    c->http.headers = c->lines;
    c->http.url = c->target.p;
    /* Under the lock, so that a cancellation finds the request either unsent or active. */
    pthread_mutex_lock(&s->lock);
    int r = atomic_load(&c->op->req->cancelled) ? -ECANCELED : zc_net_start(c->op->net, &c->http);
    c->active = r == 0;
    if (r == 0)
        zc_stat_count(call_counter(c), 1);
    if (r == 0 && c->kind == HTTP_CALL_DELETE)
        zc_stat_count(&s->stats.removes, 1);
    pthread_mutex_unlock(&s->lock);
    return r == -ESHUTDOWN ? -ECANCELED : r;
}

static void call_send(struct http_call *c, const char *url)
{
    struct http_store *s = c->op->store;
    call_reset(c, url);
    bool own_origin = !c->target.failed && !c->headers.failed && http_same_origin(s->endpoint, url);
    if (own_origin && s->creds)
        c->keys = s3_creds_get(s->creds);
    if (c->keys && c->renewals == 0 && s3_keys_expired(c->keys)) {
        call_renew(c);
        return;
    }
    int r = own_origin ? s->protocol->authorize(c) : 0;
    if (r == 0)
        r = call_submit(c);
    if (r < 0)
        c->done(c, r);
}
