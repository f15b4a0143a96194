/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ZC_OP_STAT and ZC_OP_LOOK.
 *
 * A directory exists if any key lies below it, and hides an object of the same name. STAT therefore
 * looks up the object and lists the directory concurrently. If the caller has seen an object at the
 * path, the directory is listed only when that object is gone.
 */
#include "backend/cloud/bucket.h"

#include "base/date.h"
#include "base/text.h"
#include "base/utf8.h"

#include <errno.h>

struct stat_op {
    struct http_op op;
    char *key, *directory_key, *parent_key;
    struct cloud_page self; /* its call is a lookup, unless the key is ambiguous */
    struct cloud_page children;
    struct cloud_object object;
    int64_t asked_ns; /* since the epoch */
    atomic_uint running;
    int object_result, directory_result; /* 0 if it exists */
};

static struct stat_op *stat_of(const struct http_call *c)
{
    return zc_container_of(c->op, struct stat_op, op);
}

static void stat_free(struct http_op *op)
{
    struct stat_op *st = zc_container_of(op, struct stat_op, op);
    cloud_page_free(&st->self);
    cloud_page_free(&st->children);
    free(st->key);
    free(st->directory_key);
    free(st->parent_key);
}

static void stat_end_directory(struct stat_op *st)
{
    st->op.req->result.attr = http_attr(NULL, 0, 0, false);
    http_op_end(&st->op, 0, NULL);
}

/* With bare markers, a file and a marker compete for one name. A LOOK reports the other kind as an
 * object that has no version: an exclusive creation then fails, and any other write looks for itself. */
static void stat_describe_look(struct stat_op *st)
{
    struct zc_req *req = st->op.req;
    const struct cloud_object *o = &st->object;
    const char *date = st->self.call.http.date;
    int64_t date_ns = 0;
    bool wants_marker = req->path[0] && req->path[strlen(req->path) - 1] == '/';
    bool other_kind = cloud_bucket_of(&st->op)->api->bare_markers &&
                      wants_marker != (o->attr.kind == ZC_KIND_DIR);
    const char *version = other_kind ? "" : o->version;
    zc_date_parse(date, strlen(date), &date_ns);
    req->result.attr = http_attr(version, o->attr.size, o->exact_mtime_ns, o->attr.archived);
    req->result.text = version;
    req->result.mark = other_kind ? "" : o->mark;
    req->result.same = req->version && version[0] && strcmp(req->version, version) == 0;
    req->result.clock_lead_ns = zc_clock_lead_ns(st->asked_ns, date_ns);
}

/* Returns true if the object decides although the listing has failed. After a temporary failure, the
 * next attempt may still find a directory that hides the object, unless the namespace rules that out. */
static bool stat_object_suffices(const struct stat_op *st)
{
    bool refused = st->directory_result == -EACCES || st->directory_result == -EIO;
    return st->object_result == 0 && (refused || st->object.is_leaf || st->object.is_folder);
}

static void stat_branch_done(struct stat_op *st)
{
    struct zc_req *req = st->op.req;
    if (atomic_fetch_sub(&st->running, 1) != 1)
        return;
    if (st->directory_result == 0) {
        stat_end_directory(st);
    } else if (st->directory_result != -ENOENT && !stat_object_suffices(st)) {
        http_op_end(&st->op, st->directory_result, &st->children.call.message);
    } else {
        req->result.attr = st->object.attr;
        if (req->op == ZC_OP_LOOK && st->object_result == 0)
            stat_describe_look(st);
        http_op_end(&st->op, st->object_result, &st->self.call.message);
    }
}

/* ---- the directory ---- */

static void stat_folder_done(struct http_call *c, int err)
{
    /* A role that may only list and read objects sees no empty folders. */
    stat_of(c)->directory_result = err == -EACCES ? -ENOENT : err;
    stat_branch_done(stat_of(c));
}

static void stat_children_done(struct http_call *c, int err)
{
    struct stat_op *st = stat_of(c);
    const struct cloud_bucket *b = cloud_bucket_of(c->op);
    bool empty = err == 0 && st->children.listing.keys == 0;
    if (empty && st->children.next_token) {
        cloud_page_next(&st->children);
    } else if (empty && atomic_load(&b->has_folders)) {
        http_call_init(c, c->op, HTTP_CALL_METADATA);
        c->check = cloud_check_status;
        c->done = stat_folder_done;
        b->api->request_folder(c, st->directory_key);
        http_call_start(c);
    } else {
        st->directory_result = empty ? -ENOENT : err;
        stat_branch_done(st);
    }
}

static void stat_directory(struct stat_op *st)
{
    if (cloud_bucket_of(&st->op)->api->classify(st->directory_key) == CLOUD_KEY_IMPOSSIBLE) {
        stat_branch_done(st);
        return;
    }
    st->children.prefix = st->children.listing.prefix = st->directory_key;
    st->children.max = 1;
    st->children.call.done = stat_children_done;
    cloud_page_start(&st->children, &st->op);
}

/* ---- the object ---- */

static int stat_check_lookup(struct http_call *c)
{
    return cloud_check_lookup(c, &stat_of(c)->object);
}

static void stat_object_done(struct http_call *c, int err)
{
    struct stat_op *st = stat_of(c);
    const struct zc_req *req = c->op->req;
    st->object_result = err;
    if (err == -ENOENT && req->op == ZC_OP_STAT && req->version)
        stat_directory(st);
    else
        stat_branch_done(st);
}

/* An object precedes all other keys that start with its key. */
static void stat_object_listed(struct http_call *c, int err)
{
    struct stat_op *st = stat_of(c);
    struct zc_result page = {0};
    if (err == 0 && st->self.listing.keys == 0 && st->self.next_token) {
        cloud_page_next(&st->self);
        return;
    }
    if (err == 0)
        err = http_listing_finish(&st->self.listing, &page);
    if (err == 0 && (!page.n || strcmp(page.entries->name, st->key + strlen(st->parent_key)) != 0))
        err = -ENOENT;
    if (err == 0) {
        st->object.attr = page.entries->attr;
        st->object.exact_mtime_ns = st->object.attr.mtime_ns;
        strcpy(st->object.version, st->object.attr.version);
    }
    stat_object_done(c, err);
}

static void stat_object(struct stat_op *st)
{
    const struct cloud_api *api = cloud_bucket_of(&st->op)->api;
    struct http_call *c = &st->self.call;
    if (api->classify(st->key) == CLOUD_KEY_AMBIGUOUS) {
        st->self.prefix = st->key;
        st->self.listing.prefix = st->parent_key;
        st->self.max = 1;
        c->done = stat_object_listed;
        cloud_page_start(&st->self, &st->op);
        return;
    }
    http_call_init(c, &st->op, api->lookup);
    c->check = stat_check_lookup;
    c->done = stat_object_done;
    api->request_object(c, st->key, NULL);
    http_call_start(c);
}

static int stat_set_keys(struct stat_op *st, const struct cloud_bucket *b, const char *path)
{
    st->key = zc_text_format("%s%s", b->prefix, path);
    if (!st->key)
        return -ENOMEM;
    size_t n = strlen(st->key);
    /* With an empty path, the probe asks whether the prefix is an object. */
    if (n && st->key[n - 1] == '/' && (!path[0] || b->api->bare_markers))
        st->key[n - 1] = '\0';
    if (!st->key[0] || !zc_utf8_is_valid(st->key, strlen(st->key)) ||
        b->api->classify(st->key) == CLOUD_KEY_IMPOSSIBLE)
        return -ENOENT;
    const char *slash = strrchr(st->key, '/');
    st->parent_key = strndup(st->key, slash ? (size_t)(slash + 1 - st->key) : 0);
    st->directory_key = zc_text_format("%s/", st->key);
    return st->parent_key && st->directory_key ? 0 : -ENOMEM;
}

void cloud_stat(struct cloud_bucket *b, struct zc_req *req)
{
    struct stat_op *st = http_op_new(&b->store, req, sizeof(*st), stat_free);
    if (!st)
        return;
    if (req->op == ZC_OP_STAT && !req->path[0]) {
        stat_end_directory(st);
        return;
    }
    int r = stat_set_keys(st, b, req->path);
    if (r < 0) {
        http_op_end(&st->op, r, NULL);
        return;
    }
    bool both = req->op == ZC_OP_STAT && !req->version;
    st->asked_ns = zc_wall_ns();
    st->running = both ? 2 : 1;
    st->directory_result = -ENOENT;
    stat_object(st);
    if (both)
        stat_directory(st);
}
