/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ZC_OP_KEYS: one page of all keys below a directory. Bare markers and folders are reported like the
 * markers of S3, with a trailing slash. Only the keys within one page are sorted.
 *
 * The directory's own folder arises with its first file, such as the lock object of a rename, so it
 * does not show that somebody has created the directory. It is reported only if it is empty.
 *
 * Google lists folders apart from objects, so a token starts with a letter that names its listing.
 * If that listing is denied, as it may be with a grant on a managed folder, a walk with one listing of
 * objects per folder finds them all, and the last page has the result.
 */
#include "backend/cloud/bucket.h"

#include "base/text.h"

#include <errno.h>

#define KEYS_OBJECTS 'o'
#define KEYS_FOLDERS 'f'

struct keys_op {
    struct http_op op;
    struct cloud_page page;
    struct cloud_object marker; /* the directory's own bare marker */
    char *prefix, *next_token;
    struct zc_key *keys; /* each name is one allocation, which includes the version */
    size_t n, capacity;
    bool has_own_folder;
    struct cloud_page walk; /* lists the children of one folder */
    char *walk_prefix;
    size_t walked; /* keys[walked..n) are folders whose children have not been listed yet */
};

static struct keys_op *keys_of(const struct http_call *c)
{
    return zc_container_of(c->op, struct keys_op, op);
}

static void keys_free(struct http_op *op)
{
    struct keys_op *k = zc_container_of(op, struct keys_op, op);
    for (size_t i = 0; i < k->n; i++)
        free((char *)k->keys[i].name);
    free(k->keys);
    cloud_page_free(&k->page);
    cloud_page_free(&k->walk);
    free(k->walk_prefix);
    free(k->prefix);
    free(k->next_token);
}

/* Markers get no version, because a directory may have several, and they are deleted together. */
static int keys_append(struct keys_op *k, const char *name, const struct cloud_object *o)
{
    size_t n = strlen(name);
    bool has_slash = n == 0 || name[n - 1] == '/', is_directory = o->attr.kind == ZC_KIND_DIR;
    bool is_marker = is_directory || (has_slash && o->attr.size == 0);
    char *text = zc_text_format("%s%s%c%s", name, is_directory && !has_slash ? "/" : "", 0,
                                is_marker ? "" : o->version);
    if (!text || !zc_grow(k->keys, k->capacity, k->n + 1)) {
        free(text);
        return -ENOMEM;
    }
    struct zc_key *key = &k->keys[k->n++];
    *key = (struct zc_key){.name = text, .text = text + strlen(text) + 1, .class = ""};
    key->attr = http_attr(key->text, o->attr.size, 0, o->attr.archived);
    key->attr.mtime_ns = o->exact_mtime_ns;
    return 0;
}

static int keys_add(struct cloud_page *p, const char *key, const struct cloud_object *o)
{
    struct keys_op *k = keys_of(&p->call);
    const char *name = key + strlen(k->prefix);
    if (o->is_folder && !name[0])
        k->has_own_folder = true;
    else if (!o->is_part)
        return keys_append(k, name, o);
    return 0;
}

static int keys_compare(const void *a, const void *b)
{
    return strcmp(((const struct zc_key *)a)->name, ((const struct zc_key *)b)->name);
}

/* Sorts the keys, and merges the markers of one directory. One with content wins. */
static void keys_sort(struct keys_op *k)
{
    size_t n = 0;
    if (k->n)
        qsort(k->keys, k->n, sizeof(*k->keys), keys_compare);
    for (size_t i = 0; i < k->n; i++) {
        if (n > 0 && keys_compare(&k->keys[n - 1], &k->keys[i]) == 0) {
            if (k->keys[i].attr.size == 0) {
                free((char *)k->keys[i].name);
                continue;
            }
            free((char *)k->keys[--n].name);
        }
        k->keys[n++] = k->keys[i];
    }
    k->n = n;
}

static int keys_finish(struct keys_op *k, bool has_more)
{
    const struct cloud_page *p = &k->page;
    struct zc_req *req = k->op.req;
    const struct cloud_object folder = {.attr.kind = ZC_KIND_DIR};
    if (k->has_own_folder && k->n == 0 && !req->token && keys_append(k, "", &folder) < 0)
        return -ENOMEM;
    if (has_more) {
        k->next_token = zc_text_format("%c%s", p->lists_folders ? KEYS_FOLDERS : KEYS_OBJECTS,
                                       p->next_token ? p->next_token : "");
        if (!k->next_token)
            return -ENOMEM;
    }
    req->result = (struct zc_result){.keys = k->keys, .n = k->n, .next_token = k->next_token};
    return 0;
}

/* ---- the walk through the folders ---- */

static void walk_listed(struct http_call *c, int err);

static void walk_folder(struct keys_op *k, const char *name)
{
    struct cloud_page *p = &k->walk;
    free(k->walk_prefix);
    free(zc_steal_ptr(&p->token));
    p->paging = (struct zc_paging){0};
    p->prefix = p->listing.prefix = k->walk_prefix = zc_text_format("%s%s", k->prefix, name);
    p->call.done = walk_listed;
    if (p->prefix)
        cloud_page_start(p, &k->op);
    else
        http_op_end(&k->op, -ENOMEM, NULL);
}

/* Moves the folders of the walk's last page to the keys. */
static int walk_collect(struct keys_op *k)
{
    const struct cloud_object folder = {.attr.kind = ZC_KIND_DIR};
    struct http_listing *listing = &k->walk.listing;
    struct zc_result page = {0};
    int r = http_listing_finish(listing, &page);
    for (size_t i = 0; i < page.n && r == 0; i++) {
        if (page.entries[i].attr.kind != ZC_KIND_DIR)
            continue;
        zc_autofree char *name =
            zc_text_format("%s%s", k->walk_prefix + strlen(k->prefix), page.entries[i].name);
        r = name ? keys_append(k, name, &folder) : -ENOMEM;
    }
    http_listing_free(listing);
    *listing = (struct http_listing){.prefix = k->walk_prefix};
    return r;
}

static void walk_listed(struct http_call *c, int err)
{
    struct keys_op *k = keys_of(c);
    if (err == 0)
        err = walk_collect(k);
    if (err < 0) {
        http_op_end(c->op, err, &c->message);
    } else if (k->walk.next_token) {
        cloud_page_next(&k->walk);
    } else if (k->walked < k->n) {
        walk_folder(k, k->keys[k->walked++].name);
    } else {
        keys_sort(k);
        http_op_end(c->op, keys_finish(k, false), NULL);
    }
}

static void walk_own_folder_found(struct http_call *c, int err)
{
    struct keys_op *k = keys_of(c);
    k->has_own_folder = err == 0;
    k->walked = k->n;
    if (err == 0 || err == -ENOENT || err == -EACCES)
        walk_folder(k, "");
    else
        http_op_end(c->op, err, &c->message);
}

static void walk_start(struct keys_op *k)
{
    struct http_call *c = &k->page.call;
    http_call_init(c, &k->op, HTTP_CALL_METADATA);
    c->check = cloud_check_status;
    c->done = walk_own_folder_found;
    cloud_bucket_of(&k->op)->api->request_folder(c, k->prefix);
    http_call_start(c);
}

/* ---- the listings of objects and folders ---- */

static void keys_listed(struct http_call *c, int err)
{
    struct keys_op *k = keys_of(c);
    struct cloud_page *p = &k->page;
    if (err == -EACCES && p->lists_folders && k->prefix[0]) {
        walk_start(k);
        return;
    }
    bool starts_folders =
        !p->next_token && !p->lists_folders && atomic_load(&cloud_bucket_of(c->op)->has_folders);
    bool has_more = p->next_token || starts_folders;
    p->lists_folders |= starts_folders;
    keys_sort(k);
    /* Callers take a short page for the whole tree. */
    if (err < 0 || !has_more || k->n >= ZC_MAX(c->op->req->max, 1u)) {
        http_op_end(c->op, err < 0 ? err : keys_finish(k, has_more), &c->message);
    } else if (starts_folders) {
        free(zc_steal_ptr(&p->token));
        cloud_page_start(p, c->op);
    } else {
        cloud_page_next(p);
    }
}

static void keys_list(struct keys_op *k)
{
    k->page.call.done = keys_listed;
    cloud_page_start(&k->page, &k->op);
}

static int keys_check_marker(struct http_call *c)
{
    return cloud_check_lookup(c, &keys_of(c)->marker);
}

static void keys_marker_found(struct http_call *c, int err)
{
    struct keys_op *k = keys_of(c);
    if (err == 0 && k->marker.attr.kind == ZC_KIND_DIR)
        err = keys_add(&k->page, k->prefix, &k->marker);
    if (err < 0 && err != -ENOENT)
        http_op_end(c->op, err, &c->message);
    else
        keys_list(k);
}

/* The directory's bare marker does not start with its prefix, so it needs a lookup. */
static void keys_find_marker(struct keys_op *k)
{
    const struct cloud_api *api = cloud_bucket_of(&k->op)->api;
    struct http_call *c = &k->page.call;
    zc_autofree char *key = strndup(k->prefix, strlen(k->prefix) - 1);
    if (!key) {
        http_op_end(&k->op, -ENOMEM, NULL);
        return;
    }
    http_call_init(c, &k->op, api->lookup);
    c->check = keys_check_marker;
    c->done = keys_marker_found;
    api->request_object(c, key, NULL);
    http_call_start(c);
}

void cloud_keys(struct cloud_bucket *b, struct zc_req *req)
{
    struct keys_op *k = http_op_new(&b->store, req, sizeof(*k), keys_free);
    if (!k)
        return;
    const char *token = req->token && req->token[0] && req->token[1] ? req->token + 1 : NULL;
    k->prefix = zc_text_format("%s%s%s", b->prefix, req->path, req->path[0] ? "/" : "");
    k->page.prefix = k->prefix;
    k->page.max = req->max;
    k->page.on_object = keys_add;
    k->page.lists_folders = req->token && req->token[0] == KEYS_FOLDERS;
    if (!k->prefix || (token && !(k->page.token = strdup(token))))
        http_op_end(&k->op, -ENOMEM, NULL);
    else if (b->api->bare_markers && !req->token && req->path[0] &&
             b->api->classify(k->prefix) == CLOUD_KEY_ORDINARY)
        keys_find_marker(k);
    else
        keys_list(k);
}
