/* SPDX-License-Identifier: Apache-2.0 */
/* The start of a write operation: the validation of its keys, and the choice of its steps. */
#include "backend/cloud/write.h"

#include "base/text.h"
#include "base/utf8.h"

#include <errno.h>

int cloud_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err)
{
    const struct cloud_bucket *b = zc_container_of(be, struct cloud_bucket, store.be);
    zc_autofree char *key =
        zc_text_format("%s%s%s", b->prefix, path, kind == ZC_KIND_DIR ? "/" : "");
    if (!key)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (!zc_utf8_is_valid(path, strlen(path)))
        return zc_error_set(err, -EILSEQ, "%s/%s: the store accepts only UTF-8 names", be->url,
                            path);
    if (b->api->classify(key) == CLOUD_KEY_IMPOSSIBLE)
        return zc_error_set(err, -ENAMETOOLONG,
                            "%s/%.300s...: the store allows no path of this length", be->url, path);
    const char *problem = b->api->write->name_problem(key);
    if (problem)
        return zc_error_set(err, -EINVAL,
                            "%s/%.300s cannot be written, because %s: choose another name", be->url,
                            path, problem);
    return 0;
}

static void write_put(struct cloud_write *w)
{
    cloud_write_checksum(w, cloud_write_api_of(w)->put);
}

static void write_copy(struct cloud_write *w)
{
    w->condition = w->op.req->no_replace ? "" : NULL;
    if (cloud_write_api_of(w)->copy)
        cloud_write_api_of(w)->copy(w);
    else
        cloud_write_end(w, -ENOTSUP);
}

static void write_free(struct http_op *op)
{
    struct cloud_write *w = zc_container_of(op, struct cloud_write, op);
    if (w->service)
        w->free_service(w->service);
    cloud_page_free(&w->page);
    json_decref(w->properties);
    zc_buf_free(&w->text);
    free(w->parts);
    free(w->key);
    free(w->source);
}

/* The service would apply a request for an ambiguous key to another object. */
static int write_check_key(struct cloud_write *w, const char *key)
{
    const struct cloud_api *api = cloud_bucket_of(&w->op)->api;
    if (!key)
        return -ENOMEM;
    if (api->classify(key) != CLOUD_KEY_AMBIGUOUS)
        return 0;
    return zc_error_set(&w->call.message, -EINVAL, "%s: use the store's own tools for this name",
                        api->write->name_problem(key));
}

/* A key that ends in a slash is a marker, unless it has content, or a REMOVE names its version. */
static bool write_names_marker(const struct zc_req *req)
{
    bool has_slash = req->path[strlen(req->path) - 1] == '/';
    if (req->op == ZC_OP_REMOVE)
        return req->kind == ZC_KIND_DIR || (has_slash && !req->version);
    return req->op == ZC_OP_MKDIR || (req->op == ZC_OP_PUT && has_slash && req->len == 0);
}

static int write_set_keys(struct cloud_write *w, const struct cloud_bucket *b)
{
    const struct zc_req *req = w->op.req;
    bool copies = req->op == ZC_OP_COPY || req->op == ZC_OP_BEGIN || req->op == ZC_OP_PART;
    int n = (int)strlen(req->path);
    w->is_marker = write_names_marker(req);
    n -= w->is_marker && req->path[n - 1] == '/';
    /* A REMOVE deletes both forms of a marker. */
    bool has_slash = w->is_marker && (!b->api->bare_markers || req->op == ZC_OP_REMOVE);
    w->key = zc_text_format("%s%.*s%s", b->prefix, n, req->path, has_slash ? "/" : "");
    int r = write_check_key(w, w->key);
    if (r < 0 || !copies || !req->source)
        return r;
    w->source = zc_text_format("%s%s", b->prefix, req->source);
    return write_check_key(w, w->source);
}

static void write_start(struct cloud_write *w)
{
    switch (w->op.req->op) {
    case ZC_OP_PUT:
    case ZC_OP_MKDIR:
        cloud_write_prepare(w, write_put);
        break;
    case ZC_OP_BEGIN:
        cloud_upload_begin(w);
        break;
    case ZC_OP_PART:
        cloud_upload_part(w);
        break;
    case ZC_OP_FINISH:
        cloud_upload_finish(w);
        break;
    case ZC_OP_ABORT:
        cloud_upload_abort(w);
        break;
    case ZC_OP_COPY:
        write_copy(w);
        break;
    case ZC_OP_REMOVE:
        cloud_remove(w);
        break;
    default:
        cloud_write_end(w, -ENOTSUP);
    }
}

void cloud_write(struct cloud_bucket *b, struct zc_req *req)
{
    struct cloud_write *w = http_op_new(&b->store, req, sizeof(*w), write_free);
    if (!w)
        return;
    /* Objects have no POSIX attributes, and the root always exists. */
    if (req->op == ZC_OP_SET || (req->op == ZC_OP_MKDIR && !req->path[0])) {
        cloud_write_end(w, 0);
        return;
    }
    int r = req->path[0] ? write_set_keys(w, b) : -EINVAL;
    /* Equal bytes would get a new version, which fails the readers on other machines. */
    if (r == 0 && req->same_bytes && (req->op == ZC_OP_BEGIN || req->len > 0))
        r = zc_error_set(&w->call.message, -ENOTSUP, "a rewrite would change the object's version");
    if (r < 0)
        cloud_write_end(w, r);
    else
        write_start(w);
}
