/* SPDX-License-Identifier: Apache-2.0 */
/* The request for one page of a listing: ListObjectsV2, ListObjects for stores that have only that
 * version, or ListObjectVersions. */
#include "backend/s3/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* A suffix for start-after: "a" plus this suffix sorts just before the keys that start with "a/",
 * of which the directory marker is the first. */
#define PAGE_BEFORE ".%F4%8F%BF%BD"

/* Builds the query. The parameters are sorted by name, as the signature requires. */
static void page_query(struct zc_buf *q, const struct s3_page *p)
{
    bool marker = p->token && *p->token == *S3_XML_MARKER;
    if (p->token && !marker) {
        zc_query_add(q, "continuation-token=", p->token);
        zc_buf_addc(q, '&');
    }
    zc_buf_adds(q, p->recursive ? "" : "delimiter=%2F&");
    zc_buf_adds(q, p->raw ? "" : "encoding-type=url&");
    zc_query_add(q, marker ? "marker=" : "list-type=2", marker ? p->token + 1 : "");
    if (p->max)
        zc_buf_addf(q, "&max-keys=%u", p->max);
    zc_query_add(q, "&prefix=", p->prefix);
    if ((p->from || p->after) && !p->token) {
        zc_query_add(q, "&start-after=", p->prefix);
        zc_query_add(q, "", p->from ? p->from : p->after);
        zc_buf_adds(q, p->from ? PAGE_BEFORE : "");
    }
}

static int page_data(struct s3_call *c, const void *p, size_t n)
{
    return s3_xml_list_feed(&zc_container_of(c, struct s3_page, call)->xml, p, n);
}

/* Turns the keys of markers that are stored under a name back into "DIRECTORY/". */
static void page_restore_markers(struct s3_xml_list *l)
{
    const size_t n = strlen("/" S3_MARKER_NAME);
    for (size_t i = 0; i < l->n_objects; i++) {
        struct s3_xml_span *key = &l->objects[i].key;
        if (l->objects[i].size == 0 && key->len >= n &&
            memcmp(l->text.p + key->at + key->len - n, "/" S3_MARKER_NAME, n) == 0)
            key->len -= strlen(S3_MARKER_NAME);
    }
}

static void page_done(struct s3_call *c, int err)
{
    struct s3_page *p = zc_container_of(c, struct s3_page, call);
    if (err == 0)
        err = s3_xml_list_end(&p->xml);
    if (err == 0)
        s3_evidence_learn(c);
    if (err == 0 && atomic_load(&c->s3->names_markers))
        page_restore_markers(&p->xml);
    if (err == -EACCES && p->recursive)
        err = -ENOTSUP;
    if (err == -EBADMSG && c->message.code == 0)
        zc_error_set(&c->message, err,
                     "s3://%s/%.300s: the listing is malformed: check --endpoint-url",
                     c->s3->bucket, p->prefix);
    p->done(p, err);
}

void s3_page_request(struct s3_page *p)
{
    struct zc_buf q = {0};
    if (!p->token) /* an operation may use the struct for several listings */
        p->paging = (struct zc_paging){0};
    if (p->versions || p->call.s3->at_s)
        s3_versions_query(&q, p);
    else
        page_query(&q, p);
    free(p->query);
    s3_xml_list_free(&p->xml);
    p->call.query = p->query = zc_buf_steal(&q);
    p->call.method = "GET";
    p->call.data = page_data;
    p->call.done = page_done;
    if (s3_xml_list_init(&p->xml) == 0 && p->query)
        s3_call_start(&p->call);
    else
        p->done(p, -ENOMEM);
}

void s3_page_request_at(struct s3_page *p, const char *token)
{
    free(zc_steal_ptr(&p->token));
    if (token && !(p->token = strdup(token)))
        p->done(p, -ENOMEM);
    else
        s3_page_request(p);
}

void s3_page_next(struct s3_page *p)
{
    zc_autofree char *token = s3_xml_token(&p->xml);
    int r = token ? zc_paging_advance(&p->paging, token, 0, "", &p->call.message) : -ENOMEM;
    if (r == 0) {
        s3_page_request_at(p, token);
        return;
    }
    if (token)
        zc_error_prefix(&p->call.message, "s3://%s/%.300s", p->call.s3->bucket, p->prefix);
    p->done(p, r);
}

void s3_page_free(struct s3_page *p)
{
    s3_xml_list_free(&p->xml);
    free(p->query);
    free(p->token);
}

static bool page_key_matches(const struct s3_page *p, struct s3_xml_span key)
{
    size_t n = strlen(p->prefix);
    return key.len >= n && memcmp(p->xml.text.p + key.at, p->prefix, n) == 0;
}

/* Returns true if the text has a control character, which a server may replace in XML. */
static bool text_has_control(const char *text)
{
    while ((unsigned char)*text >= ' ')
        text++;
    return *text != '\0';
}

bool s3_page_has_match(const struct s3_page *p)
{
    if (text_has_control(p->prefix))
        return p->xml.n_objects + p->xml.n_prefixes > 0;
    bool found = false;
    for (size_t i = 0; i < p->xml.n_objects && !found; i++)
        found = page_key_matches(p, p->xml.objects[i].key);
    for (size_t i = 0; i < p->xml.n_prefixes && !found; i++)
        found = page_key_matches(p, p->xml.prefixes[i]);
    return found;
}

int s3_page_check(const struct s3_page *p)
{
    for (size_t i = 0; i < p->xml.n_objects; i++) {
        struct s3_xml_span key = p->xml.objects[i].key;
        if (!page_key_matches(p, key) || memchr(p->xml.text.p + key.at, '\0', key.len))
            return -EBADMSG;
    }
    return 0;
}

static const char *page_etag(const struct s3_page *p, const struct s3_xml_object *o)
{
    return o->etag.len ? p->xml.text.p + o->etag.at : "";
}

void s3_page_record_etags(const struct s3_page *p)
{
    for (size_t i = 0; i < p->xml.n_objects; i++) {
        const struct s3_xml_object *o = &p->xml.objects[i];
        s3_etags_record(p->call.s3->etags, page_etag(p, o), o->etag.len, o->mtime_ns, o->size,
                        true);
    }
}

/* Prefixes `version` with the object's S3 version ID, which reads will request (versions.c).
 * Returns false if the ID is missing, invalid or too long. */
static bool page_add_id(const struct s3_xml_list *l, const struct s3_xml_object *o,
                        char version[ZC_VERSION_MAX + 1])
{
    char plain[ZC_VERSION_MAX + 1];
    const char *id = l->text.p + o->version.at;
    if (!o->version.len || memchr(id, ' ', o->version.len) || memchr(id, 0, o->version.len))
        return false;
    memcpy(plain, version, sizeof(plain));
    return snprintf(version, ZC_VERSION_MAX + 1, "v%.*s %s", (int)o->version.len, id, plain) <=
           ZC_VERSION_MAX;
}

bool s3_page_attr(const struct s3_page *p, const struct s3_xml_object *o,
                  char version[ZC_VERSION_MAX + 1], struct zc_attr *out)
{
    const struct s3 *s = p->call.s3;
    s3_etags_version(s->etags, page_etag(p, o), o->etag.len, o->mtime_ns, o->size, version);
    *out = http_attr(version, o->size, o->mtime_ns, s->archives && o->archived && !o->restored);
    return version[0] && (!s->at_s || page_add_id(&p->xml, o, version));
}
