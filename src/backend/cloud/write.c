/* SPDX-License-Identifier: Apache-2.0 */
/* The steps that the write operations share: lookups, the request that publishes an object, and the end. */
#include "backend/cloud/write.h"

#include "backend/layers/layers.h"
#include "base/hex.h"
#include "base/log.h"
#include "base/text.h"

#include <errno.h>
#include <sys/random.h>

#define WRITE_RANDOM_MAX 64

int cloud_random_hex(char *out, size_t n)
{
    uint8_t bytes[WRITE_RANDOM_MAX];
    if (n > sizeof(bytes) || getrandom(bytes, n, 0) != (ssize_t)n)
        return -EAGAIN;
    zc_hex(out, bytes, n);
    return 0;
}

/* ---- steps ---- */

/* Returns true if the store may have carried out a request that failed with `err`. */
static bool write_is_lost(const struct http_call *c, int err)
{
    int status = c->http.status;
    if (err == -ECANCELED)
        return status < 300;
    return zc_error_is_retryable(err) && err != -ECONNREFUSED && err != -EHOSTUNREACH &&
           (status < 300 || status >= 500);
}

void cloud_write_end(struct cloud_write *w, int err)
{
    struct zc_req *req = w->op.req;
    req->lost = err < 0 && w->publishing && write_is_lost(&w->call, err);
    /* Staging reports failed uploads. The callers of other operations learn nothing from -EIO. */
    bool reported = zc_req_is_upload(req) && !w->is_marker && req->op != ZC_OP_ABORT;
    if (err == -EIO && !reported && w->call.message.code)
        zc_warn("%s/%s: %s", w->op.store->be.url, req->path, w->call.message.text);
    http_op_end(&w->op, err, &w->call.message);
}

void cloud_write_succeed(struct cloud_write *w)
{
    w->op.req->result.attr = w->written.attr;
    w->op.req->result.text = w->written.version;
    cloud_write_end(w, 0);
}

static void write_call_done(struct http_call *c, int err)
{
    cloud_write_of(c)->next(cloud_write_of(c), err);
}

void cloud_write_send(struct cloud_write *w, int (*check)(struct http_call *), cloud_step_fn *next)
{
    w->next = next;
    w->call.check = check;
    w->call.done = write_call_done;
    http_call_start(&w->call);
}

static int write_check_lookup(struct http_call *c)
{
    return cloud_check_lookup(c, &cloud_write_of(c)->found);
}

void cloud_write_lookup(struct cloud_write *w, const char *key, cloud_step_fn *next)
{
    const struct cloud_api *api = cloud_bucket_of(&w->op)->api;
    http_call_init(&w->call, &w->op, api->lookup);
    api->request_object(&w->call, key, NULL);
    cloud_write_send(w, write_check_lookup, next);
}

static int write_check_published(struct http_call *c)
{
    struct cloud_write *w = cloud_write_of(c);
    if (c->http.status / 100 != 2)
        return cloud_check_status(c);
    return cloud_check_parsed(c, cloud_write_api_of(w)->parse_written(c, &w->written));
}

static void write_failed(struct cloud_write *w, int err)
{
    const struct zc_req *req = w->op.req;
    if (err == -ENOENT && req->op == ZC_OP_PUT && w->condition)
        err = -ESTALE;
    if ((err == -ESTALE || err == -EEXIST) && w->condition) {
        err = w->condition[0] ? -ESTALE : -EEXIST;
        zc_error_set(&w->call.message, err, "another client has written this name");
        if (!req->version) /* the condition came from the lookup, which the next attempt repeats */
            err = -EAGAIN;
    }
    cloud_write_end(w, err);
}

static void write_obstacle_found(struct cloud_write *w, int err)
{
    if (err == 0 && w->found.is_folder)
        err = zc_error_set(&w->call.message, -EEXIST, "a directory has this name");
    else if (!zc_error_is_retryable(err) && err != -ECANCELED)
        err = zc_error_set(&w->call.message, w->refusal.code, "%s", w->refusal.text);
    write_failed(w, err);
}

/* A hierarchical namespace refuses a write onto a directory with one of several codes, such as
 * OperationNotAllowedInCurrentState and PathConflict. They have other causes too, so a lookup decides. */
static bool write_may_meet_folder(const struct cloud_write *w, int err)
{
    int status = w->call.http.status;
    return cloud_bucket_of(&w->op)->api->bare_markers && (err == -EIO || err == -ENOTDIR) &&
           (status == 400 || status == 409);
}

static void write_published(struct cloud_write *w, int err)
{
    if (err == 0) {
        w->then(w);
    } else if (err == -EACCES && w->on_denial) {
        w->publishing = false;
        w->on_denial(w);
    } else if (write_may_meet_folder(w, err)) {
        w->publishing = false;
        zc_error_set(&w->refusal, err, "%s", w->call.message.text);
        cloud_write_lookup(w, w->key, write_obstacle_found);
    } else {
        write_failed(w, err);
    }
}

void cloud_write_publish(struct cloud_write *w, cloud_write_fn *then)
{
    w->publishing = w->op.req->op != ZC_OP_MKDIR; /* the retry layer repeats that one */
    w->then = then;
    cloud_write_send(w, write_check_published, write_published);
}

/* ---- the object that is replaced ---- */

static bool write_inherits(const struct cloud_write *w)
{
    return w->op.req->op == ZC_OP_PUT && w->op.req->keep != ZC_KEEP_NONE;
}

static bool write_checks_kind(const struct cloud_write *w)
{
    return cloud_bucket_of(&w->op)->api->bare_markers && !w->op.req->version;
}

static int write_check_kind(struct cloud_write *w, bool exists)
{
    bool is_marker = exists && w->found.attr.kind == ZC_KIND_DIR;
    if (is_marker && !w->is_marker)
        return zc_error_set(&w->call.message, -EISDIR, "a directory has this name");
    if (exists && !is_marker && w->is_marker)
        return zc_error_set(&w->call.message, -ENOTDIR, "a file has this name");
    if (w->is_marker) /* it must not replace a file that appears meanwhile */
        w->condition = exists ? w->found.version : "";
    return 0;
}

static void write_complete_properties(struct cloud_write *w)
{
    const struct zc_req *req = w->op.req;
    if (!w->properties)
        w->properties = cloud_properties_from_headers(req->headers);
    if (cloud_properties_complete(w->properties, w->is_marker ? "" : w->key, req->mark) < 0)
        cloud_write_end(w, -ENOMEM);
    else
        w->then(w);
}

static void write_target_found(struct cloud_write *w, int err)
{
    bool exists = err == 0;
    if (exists && write_inherits(w)) {
        json_auto_t *old = cloud_write_api_of(w)->parse_properties(&w->call);
        w->properties = old ? cloud_properties_inherit(old, w->op.req->keep, false) : NULL;
        err = w->properties ? 0 : -ENOMEM;
    }
    if (err == -ENOENT || err == -EACCES) /* credentials may allow writing but not reading */
        err = 0;
    if (err == 0 && write_checks_kind(w))
        err = write_check_kind(w, exists);
    if (err < 0) {
        cloud_write_end(w, err);
    } else if (exists && w->is_marker && w->found.is_folder) {
        /* A folder is not replaced, so it gets no mark. move_target.c notices that. */
        w->written.attr = http_attr(w->written.version, 0, w->found.exact_mtime_ns, false);
        cloud_write_succeed(w);
    } else {
        write_complete_properties(w);
    }
}

void cloud_write_prepare(struct cloud_write *w, cloud_write_fn *then)
{
    w->then = then;
    w->condition = w->op.req->version;
    if (write_inherits(w) || write_checks_kind(w))
        cloud_write_lookup(w, w->key, write_target_found);
    else
        write_complete_properties(w);
}
