/* SPDX-License-Identifier: Apache-2.0 */
/* A page of all keys below a directory, its marker among them (ZC_OP_KEYS). */
#include "backend/s3/internal.h"

#include <errno.h>
#include <string.h>

struct keys_op {
    struct s3_op op;
    struct s3_page page;
    /* What the page becomes. */
    struct zc_key *keys;
    char (*versions)[2][ZC_VERSION_MAX + 1]; /* as listings have it, and as requests take it */
    struct zc_buf names;
};

static void keys_free(struct s3_op *op)
{
    struct keys_op *k = zc_container_of(op, struct keys_op, op);
    s3_page_free(&k->page);
    free(k->keys);
    free(k->versions);
    zc_buf_free(&k->names);
}

static int keys_fill(struct keys_op *k)
{
    const struct s3_xml_list *l = &k->page.xml;
    size_t skip = strlen(k->op.key);
    k->keys = calloc(l->n_objects + 1, sizeof(*k->keys));
    k->versions = calloc(l->n_objects + 1, sizeof(*k->versions));
    /* Reserved before, so that pointers into it stay good. */
    if (!k->keys || !k->versions || zc_buf_reserve(&k->names, l->text.len + l->n_objects) < 0)
        return -ENOMEM;
    s3_page_note(&k->page);
    for (size_t i = 0; i < l->n_objects; i++) {
        const struct s3_xml_object *o = &l->objects[i];
        struct zc_key *key = &k->keys[i];
        key->name = k->names.p + k->names.len;
        zc_buf_add(&k->names, l->text.p + o->key.at + skip, o->key.len - skip);
        zc_buf_addc(&k->names, '\0');
        s3_page_attr(&k->page, o, k->versions[i][0], &key->attr);
        key->attr.mtime_ns = o->mtime_ns;
        if (o->etag.len)
            s3_text_version(l->text.p + o->etag.at, o->etag.len, 0, 0, k->versions[i][1]);
        key->text = k->versions[i][1];
        key->class = o->class;
    }
    return 0;
}

static void keys_done(struct s3_page *p, int err)
{
    struct keys_op *k = zc_container_of(p, struct keys_op, page);
    zc_autofree char *token = NULL;
    if (err == 0)
        err = s3_page_check(p);
    if (err == 0)
        err = keys_fill(k);
    if (err == 0 && p->xml.truncated && !(token = s3_xml_token(&p->xml)))
        err = -ENOMEM;
    if (err == 0)
        k->op.req->result =
            (struct zc_result){.keys = k->keys, .n = p->xml.n_objects, .next_token = token};
    s3_op_end(&k->op, err, &p->call.words);
}

void s3_keys(struct s3 *s, struct zc_req *req)
{
    struct keys_op *k = s3_op_new(s, req, sizeof(*k), true, keys_free);
    if (!k)
        return;
    k->page = (struct s3_page){
        .prefix = k->op.key, .max = req->max, .raw = atomic_load(&s->raw_names), .done = keys_done};
    s3_op_add(&k->op, &k->page.call);
    s3_page_ask_at(&k->page, req->token);
}
