/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One page of a directory: ListObjectsV2 with a delimiter; without one, of the tree below it.
 * http/listing.h turns its keys into entries. A page without an entry that is not the last one is
 * not shown: the next one is asked for.
 */
#include "backend/s3/internal.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>

#define LIST_PAGE_MAX 1000

struct s3_list {
    struct s3_op op;
    struct s3_page page;
    struct http_listing listing;
};

static void list_free(struct s3_op *op)
{
    struct s3_list *l = zc_container_of(op, struct s3_list, op);
    s3_page_free(&l->page);
    http_listing_free(&l->listing);
}

/* Returns the text of a key, or NULL if it is unreliable. XML has no control characters: a store
   that does not encode names may put U+FFFD in place of one, and there is no object of that name. */
static const char *list_key(const struct s3_list *l, struct s3_xml_span key)
{
    size_t skip = ZC_MIN(strlen(l->op.key), key.len);
    const char *s = key.len ? l->page.xml.text.p + key.at : "";
    return l->page.xml.url_encoded || !memmem(s + skip, key.len - skip, "\xef\xbf\xbd", 3) ? s
                                                                                           : NULL;
}

static void list_add_page(struct s3_list *l)
{
    const struct s3_xml_list *xml = &l->page.xml;
    s3_page_record_etags(&l->page);
    for (size_t i = 0; i < xml->n_prefixes; i++)
        http_listing_add_prefix(&l->listing, list_key(l, xml->prefixes[i]), xml->prefixes[i].len);
    for (size_t i = 0; i < xml->n_objects; i++) {
        const struct s3_xml_object *o = &xml->objects[i];
        const char *key = list_key(l, o->key);
        char version[ZC_VERSION_MAX + 1];
        struct zc_attr attr;
        if (!s3_page_attr(&l->page, o, version, &attr))
            attr.version = "";
        if (key && o->key.len && key[o->key.len - 1] == '/') /* a marker keeps its exact time */
            attr.mtime_ns = o->mtime_ns;
        http_listing_add_object(&l->listing, key, o->key.len, &attr);
    }
}

/* Would it be another name, if it were encoded? */
static bool list_has_escape(const struct s3_list *l, struct s3_xml_span name)
{
    const char *s = l->page.xml.text.p + name.at;
    for (size_t i = 0; i < name.len; i++) {
        if (s[i] == '+' || (s[i] == '%' && name.len - i > 2 && isxdigit((unsigned char)s[i + 1]) &&
                            isxdigit((unsigned char)s[i + 2])))
            return true;
    }
    return false;
}

/* Some stores encode names and do not say so, others do not encode them, and "a%20b" may be either. From the first
   such name on the store is asked for names as they are. */
static bool list_wants_raw(const struct s3_list *l)
{
    bool escape = false;
    if (l->page.xml.url_encoded || l->op.s3->at_s || l->page.raw)
        return false;
    for (size_t i = 0; i < l->page.xml.n_objects && !escape; i++)
        escape = list_has_escape(l, l->page.xml.objects[i].key);
    for (size_t i = 0; i < l->page.xml.n_prefixes && !escape; i++)
        escape = list_has_escape(l, l->page.xml.prefixes[i]);
    return escape;
}

static void list_answer(struct s3_list *l, int err)
{
    struct s3_page *p = &l->page;
    struct zc_req *req = l->op.req;
    struct zc_result result = {.has_checksums = p->xml.has_checksums};
    if (err == 0) {
        list_add_page(l);
        err = http_listing_finish(&l->listing, &result);
    }
    bool more = err == 0 && p->xml.truncated;
    /* With one entry at most a caller wants to know whether the store answers, and how. */
    if (more && !result.n && (req->max != 1 || l->op.s3->at_s)) {
        s3_page_next(p);
        return;
    }
    zc_autofree char *token = more ? s3_xml_token(&p->xml) : NULL;
    if (more && !token)
        err = -ENOMEM;
    result.next_token = token;
    if (err == 0)
        req->result = result;
    s3_op_end(&l->op, err, &p->call.message);
}

static void list_done(struct s3_page *p, int err)
{
    struct s3_list *l = zc_container_of(p, struct s3_list, page);
    struct s3 *s = l->op.s3;
    if (err == 0 && s->at_s)
        err = s3_versions_pick(&p->xml, s->at_s, p->token);
    if (err == -ENOTSUP && s->at_s)
        zc_error_set(&p->call.message, err, "s3://%s: the store does not list versions", s->bucket);
    if (err < 0 || !list_wants_raw(l)) {
        list_answer(l, err);
        return;
    }
    s3_capability_set(&s->capabilities, S3_CAP_ENCODED_LISTINGS, ZC_S3_REFUSED);
    p->raw = true;
    s3_page_request(p);
}

void s3_list(struct s3 *s, struct zc_req *req)
{
    struct s3_list *l = s3_op_new(s, req, sizeof(*l), true, list_free);
    if (!l)
        return;
    l->listing = (struct http_listing){.prefix = l->op.key, .from = req->from};
    l->page =
        (struct s3_page){.call.expect = 1, /* some hundred kilobytes at most */
                         .prefix = l->op.key,
                         .from = req->from,
                         .after = req->after,
                         .max = s->at_s ? LIST_PAGE_MAX : ZC_MIN(req->max, (unsigned)LIST_PAGE_MAX),
                         .recursive = req->from && !s->at_s,
                         .raw = s3_capability_refused(&s->capabilities, S3_CAP_ENCODED_LISTINGS),
                         .done = list_done};
    s3_op_add(&l->op, &l->page.call);
    s3_page_request_at(&l->page, req->token);
}
