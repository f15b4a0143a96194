/* SPDX-License-Identifier: Apache-2.0 */
/* ZC_OP_GET. The request names the version as a precondition. The response's own version is checked
 * too, because a proxy or an emulator may ignore preconditions. */
#include "backend/cloud/bucket.h"

#include "backend/aws/checksum.h"
#include "backend/http/range.h"
#include "base/log.h"
#include "base/text.h"

#include <errno.h>

struct get_op {
    struct http_op op;
    struct http_call download, lookup;
    char *key;
    struct cloud_object object;
    struct s3_sum sum;
};

static struct get_op *get_of(const struct http_call *c)
{
    return zc_container_of(c->op, struct get_op, op);
}

static void get_free(struct http_op *op)
{
    free(zc_container_of(op, struct get_op, op)->key);
}

static int get_stale(struct http_call *c)
{
    return zc_error_set(&c->message, -ESTALE, "the file has changed in the store");
}

/* Withholds the last bytes of a damaged object. -ESTALE discards the bytes that are already cached. */
static int get_verify(struct http_call *c, const void *p, size_t n)
{
    struct get_op *g = get_of(c);
    const struct zc_req *req = c->op->req;
    char actual[S3_CRC32C_TEXT];
    if (req->len != req->size || !g->object.crc32c[0])
        return 0;
    s3_sum_add(&g->sum, p, n);
    if (c->received + n < req->len)
        return 0;
    s3_sum_text(&g->sum, actual);
    if (strcmp(actual, g->object.crc32c) == 0)
        return 0;
    zc_error_set(&c->message, -ESTALE, "the downloaded data does not match the store's checksum");
    zc_warn("%s/%s: %s, and is discarded", c->op->store->be.url, req->path, c->message.text);
    return -ESTALE;
}

static int get_check(struct http_call *c)
{
    struct get_op *g = get_of(c);
    const struct zc_req *req = c->op->req;
    if (c->http.status != 200 && c->http.status != 206) {
        int r = cloud_check_status(c);
        return r == -ENOENT || r == -ESTALE ? get_stale(c) : r;
    }
    int r = cloud_check_parsed(c, cloud_bucket_of(c->op)->api->parse_download(c, &g->object));
    if (r < 0)
        return r;
    if (strcmp(g->object.version, req->version) != 0)
        return get_stale(c);
    uint64_t total = http_range_total(&c->http, http_response_header(c, "Content-Range"));
    if (req->size && total != UINT64_MAX && total != req->size)
        return zc_error_set(&c->message, -EBADMSG,
                            "the response has another size than the listed object: check for a "
                            "proxy that changes downloads");
    return 0;
}

static int get_check_lookup(struct http_call *c)
{
    if (c->http.status != 200)
        return cloud_check_status(c);
    return cloud_bucket_of(c->op)->api->parse_lookup(c, &get_of(c)->object);
}

static void get_lookup_done(struct http_call *c, int err)
{
    struct get_op *g = get_of(c);
    if (err == -ENOENT || (err == 0 && strcmp(g->object.version, c->op->req->version) != 0))
        http_op_end(c->op, get_stale(c), &c->message);
    else
        http_op_end(c->op, err == -ECANCELED ? err : -EREMOTE, &g->download.message);
}

static void get_done(struct http_call *c, int err)
{
    struct get_op *g = get_of(c);
    const struct cloud_api *api = cloud_bucket_of(c->op)->api;
    int status = c->http.status;
    if (err != -EREMOTE || (status != 404 && status != 412 && status != 416)) {
        http_op_end(c->op, err, &c->message);
        return;
    }
    /* The error suggests a change, but lacks the store's evidence. The object's metadata decides. */
    http_call_init(&g->lookup, c->op, api->lookup);
    g->lookup.check = get_check_lookup;
    g->lookup.done = get_lookup_done;
    api->request_object(&g->lookup, g->key, NULL);
    http_call_start(&g->lookup);
}

void cloud_get(struct cloud_bucket *b, struct zc_req *req)
{
    struct get_op *g = http_op_new(&b->store, req, sizeof(*g), get_free);
    if (!g)
        return;
    g->key = zc_text_format("%s%s", b->prefix, req->path);
    if (!g->key) {
        http_op_end(&g->op, -ENOMEM, NULL);
        return;
    }
    s3_sum_crc32c(&g->sum);
    http_call_init(&g->download, &g->op, HTTP_CALL_DOWNLOAD);
    g->download.check = get_check;
    g->download.inspect = get_verify;
    g->download.done = get_done;
    b->api->request_object(&g->download, g->key, req->version);
    http_call_start(&g->download);
}
