/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The completion and the abort of multipart uploads. Each part is a temporary object in the source's
 * root, where it is in the way of no rmdir and no rename. `compose` concatenates the parts, and deletes
 * them without leaving soft-deleted copies, which Google would bill.
 *
 * One request takes 32 sources, so a longer list is first shortened by composing groups into further
 * parts. A group's ID is the hash of its members' IDs. If a FINISH is repeated, the request for a group
 * fails because the group exists or its members are gone, and is ignored. Only the last request decides:
 * it fails if any group is really missing.
 *
 * A retention policy or a hold protects the parts too, and Google may then refuse a request that would
 * delete them. After a denial, the composition therefore starts again and keeps its sources.
 */
#include "backend/gcs/internal.h"

#include "base/digest.h"
#include "base/log.h"
#include "base/text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define COMPOSE_SOURCES ((size_t)32)
#define COMPOSE_WIDTH ((size_t)16) /* concurrent requests of one operation */

struct part_id {
    char digits[GCS_PART_DIGITS + 1];
};

struct batch_call {
    struct http_call call;
    int err;
};

/* The state of a FINISH or an ABORT. */
struct compose {
    struct cloud_write *w;
    struct part_id *ids; /* the parts to compose or to delete */
    size_t n, capacity;
    size_t consumed; /* ids[0..consumed) have gone into groups, */
    size_t groups;   /* whose IDs have replaced ids[0..groups) */
    size_t deleted;
    bool keeps_sources;
    char *prefix; /* of the keys of the upload's parts */

    /* Concurrent requests, after all of which batch_done is called. */
    struct batch_call calls[COMPOSE_WIDTH];
    size_t batch_size;
    atomic_size_t running;
    cloud_step_fn *batch_done;
};

/* ---- state ---- */

static void compose_free(void *service)
{
    struct compose *s = service;
    free(s->ids);
    free(s->prefix);
    free(s);
}

static struct compose *compose_new(struct cloud_write *w)
{
    struct compose *s = calloc(1, sizeof(*s));
    if (!s)
        return NULL;
    w->service = s;
    w->free_service = compose_free;
    s->w = w;
    s->prefix = gcs_part_key(w, NULL);
    return s->prefix ? s : NULL;
}

static int compose_add_id(struct compose *s, const char *digits)
{
    if (!zc_grow(s->ids, s->capacity, s->n + 1))
        return -ENOMEM;
    snprintf(s->ids[s->n++].digits, sizeof(struct part_id), "%.*s", GCS_PART_DIGITS, digits);
    return 0;
}

/* ---- concurrent requests ---- */

/* Neither a missing part nor an existing group is an error of a batch. */
static void batch_call_done(struct http_call *c, int err)
{
    struct compose *s = cloud_write_of(c)->service;
    zc_container_of(c, struct batch_call, call)->err = err == -ENOENT || err == -ESTALE ? 0 : err;
    if (atomic_fetch_sub(&s->running, 1) != 1)
        return;
    int first = 0;
    for (size_t i = 0; i < s->batch_size && first == 0; i++) {
        first = s->calls[i].err;
        s->w->call.message = s->calls[i].call.message;
    }
    s->batch_size = 0;
    s->batch_done(s->w, first);
}

/* A success needs no evidence here: the last compose proves the groups, and a part that was not really
 * deleted only takes space. */
static int batch_check(struct http_call *c)
{
    return c->http.status / 100 == 2 ? 0 : cloud_check_status(c);
}

static struct http_call *batch_add(struct compose *s, enum http_call_kind kind)
{
    struct http_call *c = &s->calls[s->batch_size++].call;
    http_call_init(c, &s->w->op, kind);
    c->check = batch_check;
    c->done = batch_call_done;
    return c;
}

static void batch_start(struct compose *s, cloud_step_fn *done)
{
    size_t n = s->batch_size; /* the operation may be gone once the last call has started */
    s->batch_done = done;
    s->running = n;
    for (size_t i = 0; i < n; i++)
        http_call_start(&s->calls[i].call);
}

/* ---- the deletion of remaining parts ---- */

/* The object of a FINISH is stored by now, whatever has become of its parts. */
static void cleanup_end(struct cloud_write *w, int err)
{
    const struct compose *s = w->service;
    if (w->op.req->op == ZC_OP_ABORT) {
        cloud_write_end(w, err);
        return;
    }
    if (err < 0)
        zc_warn("%s/%s is stored, but temporary objects may remain; delete %s*: %s",
                w->op.store->be.url, w->op.req->path, s->prefix,
                w->call.message.code ? w->call.message.text : strerror(-err));
    cloud_write_succeed(w);
}

static void cleanup_continue(struct cloud_write *w, int err)
{
    struct compose *s = w->service;
    while (err == 0 && s->deleted < s->n && s->batch_size < COMPOSE_WIDTH) {
        zc_autofree char *key = gcs_part_key(w, s->ids[s->deleted++].digits);
        if (key)
            gcs_url(batch_add(s, HTTP_CALL_DELETE), "/o/", key);
        else
            err = -ENOMEM;
    }
    if (err == 0 && s->batch_size)
        batch_start(s, cleanup_continue);
    else if (err == 0 && w->page.next_token)
        cloud_page_next(&w->page);
    else
        cleanup_end(w, err);
}

static int cleanup_note_part(struct cloud_page *p, const char *key, const struct cloud_object *o)
{
    struct compose *s = cloud_write_of(&p->call)->service;
    return o->is_part ? compose_add_id(s, key + strlen(s->prefix)) : 0;
}

static void cleanup_listed(struct http_call *c, int err)
{
    cloud_write_of(c)->call.message = c->message;
    cleanup_continue(cloud_write_of(c), err);
}

/* A listing also finds the parts that were sent again, or whose response was lost. */
static void cleanup_start(struct cloud_write *w)
{
    struct compose *s = w->service;
    s->n = 0;
    w->page.prefix = s->prefix;
    w->page.on_object = cleanup_note_part;
    w->page.call.done = cleanup_listed;
    cloud_page_start(&w->page, &w->op);
}

void gcs_delete_parts(struct cloud_write *w)
{
    if (compose_new(w))
        cleanup_start(w);
    else
        cloud_write_end(w, -ENOMEM);
}

/* ---- composition ---- */

static void compose_request(struct http_call *c, const char *key, const char *condition,
                            json_t *properties, const struct part_id *ids, size_t n)
{
    const struct compose *s = cloud_write_of(c)->service;
    json_t *sources = json_array();
    for (size_t i = 0; i < n; i++) {
        zc_autofree char *name = gcs_part_key(cloud_write_of(c), ids[i].digits);
        c->text.failed |= json_array_append_new(sources, json_pack("{s:s}", "name", name)) < 0;
    }
    c->slow = true;
    gcs_url_path(c, "/o/", key);
    zc_buf_adds(&c->url, "/compose");
    gcs_url_query(c);
    gcs_add_condition(c, condition);
    http_call_header(c, "Content-Type: application/json");
    gcs_add_document(c, json_pack("{s:o,s:O,s:b}", "sourceObjects", sources, "destination",
                                  properties, "deleteSourceObjects", !s->keeps_sources));
}

/* Returns the size of the next group. Groups take only as many parts as the list has too many. */
static size_t compose_group_size(const struct compose *s)
{
    size_t rest = s->n - s->consumed, length = s->groups + rest;
    if (length <= COMPOSE_SOURCES || rest < 2)
        return 0;
    size_t size = ZC_MIN(rest, length - COMPOSE_SOURCES + 1);
    return ZC_MIN(size, COMPOSE_SOURCES);
}

static int compose_add_group(struct compose *s, size_t size)
{
    const struct part_id *members = s->ids + s->consumed;
    struct part_id id;
    snprintf(id.digits, sizeof(id.digits), "%016" PRIx64,
             zc_digest_of(0, members, size * sizeof(*members)).lo);
    zc_autofree char *key = gcs_part_key(s->w, id.digits);
    json_auto_t *properties = json_pack("{s:s}", "contentType", "application/octet-stream");
    if (!key)
        return -ENOMEM;
    compose_request(batch_add(s, HTTP_CALL_POST), key, "", properties, members, size);
    s->consumed += size;
    s->ids[s->groups++] = id;
    return 0;
}

static void compose_continue(struct cloud_write *w, int err)
{
    struct compose *s = w->service;
    size_t size;
    if (compose_group_size(s) == 0) { /* the level is complete, and its groups become parts */
        memmove(s->ids + s->groups, s->ids + s->consumed, (s->n - s->consumed) * sizeof(*s->ids));
        s->n -= s->consumed - s->groups;
        s->consumed = s->groups = 0;
    }
    while (err == 0 && s->batch_size < COMPOSE_WIDTH && (size = compose_group_size(s)))
        err = compose_add_group(s, size);
    if (err == -EACCES && w->on_denial) {
        w->on_denial(w);
    } else if (err < 0) {
        cloud_write_end(w, err);
    } else if (s->batch_size) {
        batch_start(s, compose_continue);
    } else {
        http_call_init(&w->call, &w->op, HTTP_CALL_POST);
        compose_request(&w->call, w->key, w->condition, w->properties, s->ids, s->n);
        cloud_write_publish(w, cleanup_start);
    }
}

static void compose_start(struct cloud_write *w)
{
    struct compose *s = w->service;
    int r = 0;
    s->n = s->consumed = s->groups = 0;
    for (size_t i = 0; i < w->n_parts && r == 0; i++)
        r = strlen(w->parts[i]) == GCS_PART_DIGITS ? compose_add_id(s, w->parts[i]) : -EINVAL;
    if (r < 0)
        cloud_write_end(w, r);
    else
        compose_continue(w, 0);
}

static void compose_keep_sources(struct cloud_write *w)
{
    struct compose *s = w->service;
    s->keeps_sources = true;
    w->on_denial = NULL;
    compose_start(w);
}

void gcs_compose(struct cloud_write *w)
{
    w->on_denial = compose_keep_sources;
    if (compose_new(w))
        compose_start(w);
    else
        cloud_write_end(w, -ENOMEM);
}
