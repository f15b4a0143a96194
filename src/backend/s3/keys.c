/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ZC_OP_KEYS: one page of all keys below a directory, including the directory marker.
 *
 * The keys come from a recursive listing. If a bucket policy denies that, the operation walks the
 * tree and lists each directory with a delimiter. The continuation token of a walk holds its whole
 * state as URL-encoded lines: first KEYS_WALK and the store's token for the next page, then the
 * directories that remain to be listed. The store's token belongs to the last directory.
 */
#include "backend/s3/internal.h"

#include <errno.h>
#include <string.h>

/* Starts the token of a walk. XML cannot contain this character, so no store's token does. */
#define KEYS_WALK '\x03'

/* The strings that one struct zc_key points to. */
struct key_strings {
    char version[ZC_VERSION_MAX + 1]; /* zc_key.attr.version */
    char text[ZC_VERSION_MAX + 1];    /* zc_key.text */
    char class[S3_CLASS_BYTES];
    char name[];
};

struct keys_op {
    struct s3_op op;
    struct s3_page page;
    struct zc_key *keys;
    struct key_strings **strings;
    size_t n, keys_cap, strings_cap;
    /* Only in a walk: */
    char *directory;       /* the prefix that is being listed */
    struct zc_buf pending; /* stack of prefixes to list, each encoded and preceded by a newline */
};

static void keys_free(struct s3_op *op)
{
    struct keys_op *k = zc_container_of(op, struct keys_op, op);
    s3_page_free(&k->page);
    for (size_t i = 0; i < k->n; i++)
        free(k->strings[i]);
    free(k->strings);
    free(k->keys);
    free(k->directory);
    zc_buf_free(&k->pending);
}

static int keys_add(struct keys_op *k, const struct s3_xml_object *o)
{
    const char *text = k->page.xml.text.p;
    size_t skip = strlen(k->op.key), len = o->key.len - skip;
    if (!zc_grow(k->keys, k->keys_cap, k->n + 1) || !zc_grow(k->strings, k->strings_cap, k->n + 1))
        return -ENOMEM;
    struct key_strings *s = calloc(1, sizeof(*s) + len + 1);
    if (!s)
        return -ENOMEM;
    memcpy(s->name, text + o->key.at + skip, len);
    memcpy(s->class, o->class, sizeof(s->class));
    if (o->etag.len)
        s3_text_version(text + o->etag.at, o->etag.len, 0, 0, s->text);
    struct zc_key *key = &k->keys[k->n];
    *key = (struct zc_key){.name = s->name, .text = s->text, .class = s->class};
    s3_page_attr(&k->page, o, s->version, &key->attr);
    key->attr.mtime_ns = o->mtime_ns;
    /* A store with real directories may list a directory's own size, which no ETag describes. */
    if ((len == 0 || s->name[len - 1] == '/') && s->version[0] != 'e')
        key->attr.size = 0;
    k->strings[k->n++] = s;
    return 0;
}

/* Adds the objects of the page that has just arrived to the result. */
static int keys_add_page(struct keys_op *k)
{
    int r = s3_page_check(&k->page);
    if (r == 0)
        s3_page_record_etags(&k->page);
    for (size_t i = 0; r == 0 && i < k->page.xml.n_objects; i++)
        r = keys_add(k, &k->page.xml.objects[i]);
    return r;
}

static void keys_end(struct keys_op *k, int err, const char *next_token)
{
    if (err == 0)
        k->op.req->result =
            (struct zc_result){.keys = k->keys, .n = k->n, .next_token = next_token};
    s3_op_end(&k->op, err, &k->page.call.message);
}

/* ---- the walk ---- */

static void walk_push(struct keys_op *k, const char *prefix, size_t len)
{
    zc_buf_addc(&k->pending, '\n');
    zc_buf_add_urlenc(&k->pending, prefix, len, true);
}

/* Returns a decoded copy of one line of a token, or NULL if memory is short. */
static char *walk_decode(const char *line)
{
    char *text = strndup(line, strcspn(line, "\n"));
    if (text)
        text[s3_text_urldecode(text, strlen(text))] = '\0';
    return text;
}

static void walk_page_done(struct s3_page *p, int err);

/* Lists the directory on top of the stack. store_token is NULL for its first page. */
static void walk_next(struct keys_op *k, const char *store_token)
{
    char *top = k->pending.failed ? NULL : strrchr(k->pending.p, '\n');
    free(k->directory);
    k->directory = top ? walk_decode(top + 1) : NULL;
    if (!k->directory) {
        keys_end(k, -ENOMEM, NULL);
        return;
    }
    *top = '\0';
    k->pending.len = (size_t)(top - k->pending.p);
    k->page.prefix = k->directory;
    k->page.recursive = false;
    k->page.done = walk_page_done;
    s3_page_request_at(&k->page, store_token);
}

static int walk_push_subdirectories(struct keys_op *k)
{
    const struct s3_xml_list *l = &k->page.xml;
    size_t parent = strlen(k->directory);
    for (size_t i = 0; i < l->n_prefixes; i++) {
        const char *prefix = l->text.p + l->prefixes[i].at;
        size_t len = l->prefixes[i].len;
        if (len < parent || memcmp(prefix, k->directory, parent) != 0 || memchr(prefix, '\0', len))
            return -EBADMSG;
        if (len > parent) /* some stores list the directory itself as a common prefix */
            walk_push(k, prefix, len);
    }
    return 0;
}

/* Ends the request with a token from which the next request continues the walk. */
static void walk_suspend(struct keys_op *k, const char *store_token)
{
    zc_autobuf struct zc_buf token = {0};
    zc_buf_addc(&token, KEYS_WALK);
    if (store_token)
        zc_buf_add_urlenc(&token, store_token, strlen(store_token), true);
    zc_buf_add(&token, k->pending.p, k->pending.len);
    keys_end(k, token.failed ? -ENOMEM : 0, token.p);
}

static void walk_page_done(struct s3_page *p, int err)
{
    struct keys_op *k = zc_container_of(p, struct keys_op, page);
    zc_autofree char *store_token = NULL;
    if (err == 0)
        err = keys_add_page(k);
    if (err == 0)
        err = walk_push_subdirectories(k);
    if (err == 0 && p->xml.truncated) {
        walk_push(k, k->directory, strlen(k->directory));
        store_token = s3_xml_token(&p->xml);
        if (!store_token)
            err = -ENOMEM;
        else if (p->token && strcmp(p->token, store_token) == 0)
            err = -EBADMSG; /* the store repeats the same page */
        else
            err = zc_paging_advance(&p->paging, store_token, 0, "", &p->call.message);
    }
    if (err == 0 && k->pending.failed)
        err = -ENOMEM;
    if (err < 0 || k->pending.len == 0)
        keys_end(k, err, NULL);
    else if (k->n < ZC_MAX(k->op.req->max, 1U)) /* callers take a short page for the whole tree */
        walk_next(k, store_token);
    else
        walk_suspend(k, store_token);
}

static void walk_resume(struct keys_op *k, const char *token)
{
    zc_autofree char *store_token = walk_decode(token + 1);
    zc_buf_adds(&k->pending, token + strcspn(token, "\n"));
    if (store_token)
        walk_next(k, store_token[0] ? store_token : NULL);
    else
        keys_end(k, -ENOMEM, NULL);
}

/* ---- the recursive listing ---- */

static void keys_page_done(struct s3_page *p, int err)
{
    struct keys_op *k = zc_container_of(p, struct keys_op, page);
    zc_autofree char *token = NULL;
    if (err == -ENOTSUP && !p->token) {
        p->call.message = (struct zc_error){0};
        walk_push(k, k->op.key, strlen(k->op.key));
        walk_next(k, NULL);
        return;
    }
    if (err == 0)
        err = keys_add_page(k);
    if (err == 0 && p->xml.truncated && !(token = s3_xml_token(&p->xml)))
        err = -ENOMEM;
    keys_end(k, err, token);
}

void s3_keys(struct s3 *s, struct zc_req *req)
{
    struct keys_op *k = s3_op_new(s, req, sizeof(*k), true, keys_free);
    if (!k)
        return;
    k->page =
        (struct s3_page){.prefix = k->op.key,
                         .max = req->max,
                         .recursive = true,
                         .raw = s3_capability_refused(&s->capabilities, S3_CAP_ENCODED_LISTINGS),
                         .done = keys_page_done};
    s3_op_add(&k->op, &k->page.call);
    if (req->token && req->token[0] == KEYS_WALK)
        walk_resume(k, req->token);
    else
        s3_page_request_at(&k->page, req->token);
}
