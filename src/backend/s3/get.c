/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ranged GetObject of a pinned version. The store is asked to refuse any other version (If-Match),
 * and the answer's own headers are checked before its first byte is passed on, because not every
 * store, cache or proxy in between honours the condition. Some refuse the right ETag too (weak ones
 * never match): after a refusal it is asked without the condition, and the answer's headers alone
 * tell.
 *
 * Some stores unpack what was stored as gzip for a client that does not take it: such an answer has
 * neither length nor ETag. It is then asked for once more, packed as it is stored.
 *
 * Where the store has a checksum of the object and the request is for all of it, the last bytes are
 * held back until the checksum is seen to fit. If it does not, the version counts as gone: all that
 * was cached of it is dropped, and the next open asks for it again.
 */
#include "backend/s3/internal.h"

#include "backend/http/range.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>

struct s3_get {
    struct s3_op op;
    struct s3_call call;
    char *query;
    const char *etag;   /* of the pinned version, or NULL: */
    int64_t modified_s; /* its time and size */
    uint64_t size;      /* of the object; 0: not known */
    uint64_t got;
    bool checked; /* the answer is what was asked for */
    bool enough;  /* stopped because the store sends more than was asked for */
    bool damaged; /* the bytes are not those that the store has a checksum of */
    struct s3_sum sum;
    struct zc_buf about; /* for req->about */
    int theirs;          /* what the caller's data() returned */
};

static int get_stale(struct s3_get *g)
{
    return zc_error_set(&g->call.message, -ESTALE, "s3://%s/%.300s has changed in the store",
                        g->call.s3->bucket, g->op.key);
}

static int get_odd(struct s3_get *g, const char *what)
{
    return zc_error_set(&g->call.message, -EBADMSG, "s3://%s/%.300s: the store's answer %s",
                        g->call.s3->bucket, g->op.key, what);
}

/* total: bytes of the object, UINT64_MAX when the answer does not tell. */
static int get_check_version(struct s3_get *g, uint64_t total)
{
    const struct s3_response *a = &g->call.response;
    if (g->etag) {
        if (!a->etag[0])
            return get_odd(g, "has no ETag, unlike its listing");
        if (!s3_same_etag(g->etag, strlen(g->etag), a->etag)) {
            /* It was replaced, or the store lists other ETags than it sends. If the next listing has
               this one again, the object is known by time and size. */
            s3_etags_mark_unreliable(g->call.s3->etags, g->etag, strlen(g->etag));
            return get_stale(g);
        }
        if (!g->size || total == UINT64_MAX || total == g->size)
            return 0;
        s3_etags_mark_unreliable(g->call.s3->etags, a->etag, strlen(a->etag));
        return get_stale(g);
    }
    if (!a->modified_ns || total == UINT64_MAX)
        return get_odd(g, "has neither ETag nor Last-Modified");
    return a->modified_ns / ZC_NS_PER_S == g->modified_s && total == g->size ? 0 : get_stale(g);
}

static int get_check(struct s3_get *g)
{
    const struct s3_call *c = &g->call;
    const char *range = c->response.content_range;
    uint64_t total = http_range_total(&c->http, range);
    int r = get_check_version(g, total);
    if (r < 0)
        return r;
    /* Packed on the way and not in the store: then nobody knows the length before. */
    if (c->accepts_gzip && c->http.status == 200 && total == UINT64_MAX)
        return get_odd(g, "is not the range that was asked for");
    const char *mismatch = http_range_mismatch(&c->http, range, c->req);
    return mismatch ? get_odd(g, mismatch) : 0;
}

/* Did the store unpack the object, which would come as it is stored if gzip were taken? */
static bool get_unpacked(const struct s3_get *g)
{
    const struct s3_call *c = &g->call;
    return !c->accepts_gzip && !g->checked && s3_ok(c->http.status) && c->http.content_length < 0 &&
           g->etag && !c->response.etag[0];
}

/* Sums the next bytes. False: they are the last ones, and the object is damaged. */
static bool get_sound(struct s3_get *g, const void *p, size_t n)
{
    const struct s3_call *c = &g->call;
    s3_sum_add(&g->sum, p, n);
    if (g->got + n < c->req->len || s3_sum_matches(&g->sum))
        return true;
    g->damaged = true;
    zc_error_set(&g->call.message, -ESTALE,
                 "s3://%s/%.300s: the downloaded data does not match the store's checksum (%s)",
                 c->s3->bucket, g->op.key, c->response.sum.name);
    zc_warn("%s: the data is discarded; if the store's checksums are wrong, set "
            "AWS_RESPONSE_CHECKSUM_VALIDATION=when_required",
            c->message.text);
    return false;
}

static void get_header(struct s3_call *c, const char *line, size_t n)
{
    s3_about_header(&zc_container_of(c, struct s3_get, call)->about, line, n);
}

static int get_data(struct s3_call *c, const void *p, size_t n)
{
    struct s3_get *g = zc_container_of(c, struct s3_get, call);
    struct zc_req *req = g->call.req;
    if (!g->checked) {
        int r = get_check(g);
        if (r < 0)
            return r;
        g->checked = true;
        if (req->about && !g->about.failed)
            req->about->fn(req->about, g->about.p ? g->about.p : "");
        if (c->summed && c->http.status == 200)
            s3_sum_begin(&g->sum, &c->response.sum);
    }
    size_t take = (size_t)ZC_MIN((uint64_t)n, req->len - g->got);
    if (take) {
        atomic_fetch_add_explicit(&c->s3->stats.bytes, take, memory_order_relaxed);
        if (!get_sound(g, p, take))
            return -ESTALE;
        g->got += take;
        g->theirs = req->data(req, p, take);
        if (g->theirs < 0)
            return g->theirs;
    }
    if (take < n) {
        g->enough = true;
        return -ECANCELED;
    }
    return 0;
}

static void get_done(struct s3_call *c, int err)
{
    struct s3_get *g = zc_container_of(c, struct s3_get, call);
    struct zc_req *req = g->call.req;
    if (err == -ESTALE && c->http.status == 412 && c->if_match) {
        c->if_match = NULL;
        s3_call_start(c);
        return;
    }
    if (err < 0 && get_unpacked(g)) {
        c->accepts_gzip = true;
        s3_call_start(c);
        return;
    }
    if (g->enough)
        err = 0;
    else if (g->theirs < 0)
        err = g->theirs;
    else if (err == 0 && !g->checked)
        err = get_check(g); /* not a byte came */
    else if ((err == -ESTALE && !g->damaged) ||
             (err == -ENOENT && strcmp(c->xml.code, "NoSuchBucket") != 0))
        err = get_stale(g); /* there was such an object: that is how its version came to be known */
    if (err == 0 && g->got < req->len)
        err = zc_error_set(&c->message, -ECONNRESET, "s3://%s/%.300s: the answer ended early",
                           c->s3->bucket, g->op.key);
    /* The response for a whole object also gives the result of ZC_OP_CHECKSUM. */
    char checksum[S3_STRONG_SUM_TEXT] = "";
    if (err == 0 && g->etag && c->summed && c->http.status == 200 && !g->enough)
        s3_strong_sum_text(&c->response.sum, checksum);
    req->result.text = checksum[0] ? checksum : NULL;
    s3_op_end(&g->op, err, g->theirs ? NULL : &c->message);
}

static void get_free(struct s3_op *op)
{
    struct s3_get *g = zc_container_of(op, struct s3_get, op);
    s3_sum_free(&g->sum);
    zc_buf_free(&g->about);
    free(g->query);
}

/* Takes the request's version, which may name the id of one in a bucket that keeps them. */
static int get_version(struct s3_get *g, const struct zc_req *req)
{
    size_t n;
    if (s3_text_version_parse(s3_versions_id(req->version, &n), &g->etag, &g->modified_s,
                              &g->size) < 0)
        return zc_error_set(&g->call.message, -ESTALE,
                            "%s/%s: its version is not one of this store's", g->op.s3->be.url,
                            req->path);
    if (g->etag)
        g->size = req->size;
    if (!n)
        return 0;
    struct zc_buf q = {0};
    zc_buf_adds(&q, "versionId=");
    zc_buf_add_urlenc(&q, req->version + 1, n, false);
    g->call.query = g->query = zc_buf_steal(&q);
    return g->query ? 0 : -ENOMEM;
}

void s3_get(struct s3 *s, struct zc_req *req)
{
    struct s3_get *g = s3_op_new(s, req, sizeof(*g), false, get_free);
    if (!g)
        return;
    int r = get_version(g, req);
    if (r < 0) {
        s3_op_end(&g->op, r, &g->call.message);
        return;
    }
    g->call.method = "GET";
    g->call.key = g->op.key;
    g->call.off = req->off;
    g->call.len = g->call.expect = req->len;
    g->call.whole = req->off == 0 && req->len == g->size;
    g->call.if_match = g->etag;
    g->call.unmodified_s = g->etag ? 0 : g->modified_s;
    g->call.header = req->about ? get_header : NULL;
    g->call.data = get_data;
    g->call.done = get_done;
    s3_op_add(&g->op, &g->call);
    s3_call_start(&g->call);
}
