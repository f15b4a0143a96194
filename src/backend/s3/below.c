/* SPDX-License-Identifier: Apache-2.0 */
/* A page of all keys below a directory, its marker among them (ZC_OP_KEYS). */
#include "backend/s3/write.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Names and values in the order that signing asks for. */
static int below_query(struct s3_below *b)
{
    zc_autobuf struct zc_buf q = {0};
    s3_query_page(&q, b->token, b->delimiter, atomic_load(&b->call.s3->raw_names));
    if (b->max)
        zc_buf_addf(&q, "&max-keys=%u", b->max);
    zc_query_add(&q, "&prefix=", b->prefix);
    b->query = zc_buf_steal(&q);
    b->call.query = b->query;
    return b->query ? s3_xml_list_init(&b->xml) : -ENOMEM;
}

static int below_data(struct s3_call *c, const void *p, size_t n)
{
    return s3_xml_list_feed(&zc_container_of(c, struct s3_below, call)->xml, p, n);
}

static void below_done(struct s3_call *c, int err)
{
    struct s3_below *b = zc_container_of(c, struct s3_below, call);
    size_t skip = strlen(b->prefix);
    if (err == 0)
        err = s3_xml_list_end(&b->xml);
    for (size_t i = 0; err == 0 && i < b->xml.n_objects; i++) {
        struct s3_xml_span key = b->xml.objects[i].key;
        const char *text = b->xml.text.p + key.at;
        if (key.len < skip || memcmp(text, b->prefix, skip) != 0 || memchr(text, '\0', key.len))
            err = -EBADMSG;
    }
    if (err < 0 && c->words.code == 0)
        zc_error_set(&c->words, err, "s3://%s/%.300s: cannot be listed: %s", c->s3->bucket,
                     b->prefix, strerror(-err));
    b->done(b, err);
}

void s3_below_start(struct s3_below *b)
{
    b->call.method = "GET";
    b->call.data = below_data;
    b->call.done = below_done;
    int r = below_query(b);
    if (r < 0)
        b->done(b, zc_error_set(&b->call.words, r, "%s: out of memory", b->call.s3->be.url));
    else
        s3_call_start(&b->call);
}

void s3_below_free(struct s3_below *b)
{
    free(b->query);
    s3_xml_list_free(&b->xml);
    s3_call_free(&b->call);
}

/* ---- the operation ---- */

struct keys_op {
    struct s3_op op;
    struct s3_below below;
    char *prefix;
};

/* What a page becomes. */
struct keys_page {
    struct zc_key *keys;
    char (*versions)[2][ZC_VERSION_MAX + 1]; /* as listings have it, and as requests take it */
    struct zc_buf names;
};

static int keys_fill(struct keys_op *k, struct keys_page *page)
{
    const struct s3_xml_list *l = &k->below.xml;
    struct s3 *s = k->below.call.s3;
    size_t skip = strlen(k->prefix);
    page->keys = calloc(l->n_objects + 1, sizeof(*page->keys));
    page->versions = calloc(l->n_objects + 1, sizeof(*page->versions));
    /* Reserved before, so that pointers into it stay good. */
    if (!page->keys || !page->versions ||
        zc_buf_reserve(&page->names, l->text.len + l->n_objects) < 0)
        return -ENOMEM;
    for (size_t i = 0; i < l->n_objects; i++) {
        const struct s3_xml_object *o = &l->objects[i];
        s3_etags_note(s->etags, l->text.p + o->etag.at, o->etag.len, o->mtime_ns, o->size, true);
    }
    for (size_t i = 0; i < l->n_objects; i++) {
        const struct s3_xml_object *o = &l->objects[i];
        struct zc_key *key = &page->keys[i];
        key->name = page->names.p + page->names.len;
        zc_buf_add(&page->names, l->text.p + o->key.at + skip, o->key.len - skip);
        zc_buf_addc(&page->names, '\0');
        s3_list_attr(s, l, o, page->versions[i][0], &key->attr);
        key->attr.version = page->versions[i][0];
        key->attr.size = o->size;
        key->attr.mtime_ns = o->mtime_ns;
        if (o->etag.len)
            s3_text_version(l->text.p + o->etag.at, o->etag.len, 0, 0, page->versions[i][1]);
        key->text = page->versions[i][1];
        key->class = o->class;
    }
    return 0;
}

static void keys_done(struct s3_below *b, int err)
{
    struct keys_op *k = zc_container_of(b, struct keys_op, below);
    struct zc_req *req = b->call.req;
    struct keys_page page = {0};
    zc_autofree char *token = NULL;
    if (err == 0)
        err = keys_fill(k, &page);
    if (err == 0 && b->xml.truncated)
        err = (token = s3_xml_token(&b->xml)) ? 0 : -ENOMEM;
    if (err == 0)
        req->result =
            (struct zc_result){.keys = page.keys, .n = b->xml.n_objects, .next_token = token};
    else
        req->err = b->call.words;
    s3_op_end(b->call.s3, req, err);
    req->done(req, err);
    free(page.keys);
    free(page.versions);
    zc_buf_free(&page.names);
    s3_below_free(b);
    free(k->prefix);
    free(k);
}

void s3_keys(struct s3 *s, struct zc_req *req)
{
    struct keys_op *k = calloc(1, sizeof(*k));
    if (k && asprintf(&k->prefix, "%s%s%s", s->prefix, req->path, req->path[0] ? "/" : "") < 0)
        free(zc_steal_ptr(&k));
    if (!k) {
        req->done(req,
                  zc_error_set(&req->err, -ENOMEM, "%s/%s: out of memory", s->be.url, req->path));
        return;
    }
    k->below.call.s3 = s;
    k->below.call.req = req;
    k->below.call.lane = atomic_fetch_add_explicit(&s->lane, 1, memory_order_relaxed);
    k->below.prefix = k->prefix;
    k->below.token = req->token;
    k->below.max = req->max;
    k->below.done = keys_done;
    k->op.n = 1;
    k->op.calls[0] = &k->below.call;
    s3_op_begin(s, req, &k->op);
    s3_below_start(&k->below);
}
