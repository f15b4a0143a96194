/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The removal of uncommitted blocks, which may keep a hierarchical namespace from deleting a directory
 * that looks empty. An abandoned upload leaves them for a week.
 *
 * A plain Delete Blob could hit a file that is committed after the listing. Each name therefore gets an
 * empty blob on the condition that it has none, which discards its blocks, and that version is deleted.
 */
#include "backend/azure/internal.h"

#include "base/text.h"

#include <errno.h>

struct discard {
    struct cloud_page page;
    char *prefix;
    struct zc_buf keys; /* of the current page, each with its NUL */
    size_t at;          /* the offset of the key that is being discarded */
    cloud_write_fn *then;
};

static void discard_free(void *service)
{
    struct discard *s = service;
    cloud_page_free(&s->page);
    zc_buf_free(&s->keys);
    free(s->prefix);
    free(s);
}

static void discard_next(struct cloud_write *w);

static void discard_deleted(struct cloud_write *w, int err)
{
    struct discard *s = w->service;
    if (err == -ESTALE || err == -EEXIST)
        err = zc_error_set(&w->call.message, -EEXIST, "the directory is not empty");
    if (err < 0 && err != -ENOENT) {
        cloud_write_end(w, err);
        return;
    }
    s->at += strlen(s->keys.p + s->at) + 1;
    discard_next(w);
}

static int discard_check_replaced(struct http_call *c)
{
    if (c->http.status / 100 != 2)
        return cloud_check_status(c);
    return cloud_check_parsed(c, azure_parse_written(c, &cloud_write_of(c)->written));
}

static void discard_replaced(struct cloud_write *w, int err)
{
    const struct discard *s = w->service;
    if (err < 0) {
        discard_deleted(w, err);
        return;
    }
    http_call_init(&w->call, &w->op, HTTP_CALL_DELETE);
    azure_request_object(&w->call, s->keys.p + s->at, w->written.version);
    cloud_write_send(w, cloud_check_status, discard_deleted);
}

static void discard_next(struct cloud_write *w)
{
    struct discard *s = w->service;
    if (s->at < s->keys.len) {
        http_call_init(&w->call, &w->op, HTTP_CALL_PUT);
        azure_request_object(&w->call, s->keys.p + s->at, NULL);
        http_call_header(&w->call, "If-None-Match: *");
        http_call_header(&w->call, "x-ms-blob-type: BlockBlob");
        cloud_write_send(w, discard_check_replaced, discard_replaced);
    } else if (s->page.next_token) {
        zc_buf_reset(&s->keys);
        s->at = 0;
        cloud_page_next(&s->page);
    } else {
        s->then(w);
    }
}

static int discard_note_key(struct cloud_page *p, const char *key, const struct cloud_object *o)
{
    struct discard *s = zc_container_of(p, struct discard, page);
    if (azure_classify(key) != CLOUD_KEY_ORDINARY) /* its URL would name another blob */
        return 0;
    return zc_buf_add(&s->keys, key, strlen(key) + 1);
}

static void discard_listed(struct http_call *c, int err)
{
    struct cloud_write *w = cloud_write_of(c);
    w->call.message = c->message;
    if (err < 0)
        cloud_write_end(w, err);
    else
        discard_next(w);
}

void azure_discard_unfinished(struct cloud_write *w, cloud_write_fn *then)
{
    struct discard *s = w->service = calloc(1, sizeof(*s));
    w->free_service = discard_free;
    if (!s || !(s->prefix = zc_text_format("%s/", w->key))) {
        cloud_write_end(w, -ENOMEM);
        return;
    }
    s->then = then;
    s->page.prefix = s->prefix;
    s->page.lists_unfinished = true;
    s->page.on_object = discard_note_key;
    s->page.call.done = discard_listed;
    cloud_page_start(&s->page, &w->op);
}
