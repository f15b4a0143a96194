/* SPDX-License-Identifier: Apache-2.0 */
/* The URLs and bodies of requests to Cloud Storage's JSON API, and the names of temporary objects. */
#include "backend/gcs/internal.h"

#include "base/json.h"

#define GCS_PAGE_MAX 1000u
#define GCS_PAGE_FIELDS "kind,nextPageToken,prefixes,items(name,size,generation,timeCreated)"
#define PART_PREFIX ".zcache-"
#define PART_SUFFIX ".zcache-part" /* for a lifecycle rule that matches nothing else */
#define HEX_DIGITS "0123456789abcdef"

void gcs_url_path(struct http_call *c, const char *resource, const char *key)
{
    const struct cloud_bucket *b = cloud_bucket_of(c->op);
    zc_buf_adds(&c->url, b->store.endpoint);
    if (c->kind == HTTP_CALL_DOWNLOAD)
        zc_buf_adds(&c->url, "/download");
    else if (c->sends_file)
        zc_buf_adds(&c->url, "/upload");
    zc_query_add(&c->url, "/storage/v1/b/", b->name);
    zc_query_add(&c->url, resource, key);
}

void gcs_url_query(struct http_call *c)
{
    const struct gcs *g = zc_container_of(cloud_bucket_of(c->op), struct gcs, bucket);
    zc_buf_adds(&c->url, c->kind == HTTP_CALL_DOWNLOAD ? "?alt=media" : "?prettyPrint=false");
    if (g->billing_project[0])
        zc_query_add(&c->url, "&userProject=", g->billing_project);
}

void gcs_url(struct http_call *c, const char *resource, const char *key)
{
    gcs_url_path(c, resource, key);
    gcs_url_query(c);
}

void gcs_request_page(struct cloud_page *p)
{
    struct zc_buf *url = &p->call.url;
    unsigned max = p->max ? ZC_MIN(p->max, GCS_PAGE_MAX) : GCS_PAGE_MAX;
    bool recursive = p->listing.from || p->on_object;
    if (p->lists_folders) {
        gcs_url(&p->call, "/folders", "");
        zc_buf_addf(url, "&pageSize=%u", max);
    } else {
        gcs_url(&p->call, "/o", "");
        zc_query_add(url, "&fields=", GCS_PAGE_FIELDS);
        zc_buf_addf(url, "&maxResults=%u", max);
    }
    zc_query_add(url, "&prefix=", p->prefix);
    if (!recursive)
        zc_query_add(url, "&delimiter=", "/");
    if (!recursive && atomic_load(&cloud_bucket_of(p->call.op)->has_folders))
        zc_buf_adds(url, "&includeFoldersAsPrefixes=true");
    if (p->start)
        zc_query_add(url, "&startOffset=", p->start);
    if (p->token)
        zc_query_add(url, "&pageToken=", p->token);
}

void gcs_request_object(struct http_call *c, const char *key, const char *version)
{
    gcs_url(c, "/o/", key);
    if (!version)
        return;
    zc_query_add(&c->url, "&ifGenerationMatch=", version);
    /* Otherwise Google decompresses a gzip-encoded object, and ignores the range. */
    http_call_header(c, "Accept-Encoding: gzip");
}

void gcs_request_folder(struct http_call *c, const char *key)
{
    gcs_url(c, "/folders/", key);
}

void gcs_add_condition(struct http_call *c, const char *version)
{
    if (version)
        zc_query_add(&c->url, "&ifGenerationMatch=", version[0] ? version : "0");
}

void gcs_add_document(struct http_call *c, json_t *take)
{
    zc_autofree char *text = zc_json_line(take);
    if (text)
        zc_buf_adds(&c->text, text);
    else
        c->text.failed = true;
}

/* ---- the names of parts ---- */

char *gcs_part_key(const struct cloud_write *w, const char *id)
{
    return zc_text_format("%s" PART_PREFIX "%s-%s%s", cloud_bucket_of(&w->op)->prefix, w->upload,
                          id ? id : "", id ? PART_SUFFIX : "");
}

bool gcs_is_part(const char *key)
{
    const char *slash = strrchr(key, '/'), *at = slash ? slash + 1 : key;
    if (strncmp(at, PART_PREFIX, strlen(PART_PREFIX)) != 0)
        return false;
    at += strlen(PART_PREFIX);
    if (strspn(at, HEX_DIGITS) != CLOUD_UPLOAD_DIGITS || at[CLOUD_UPLOAD_DIGITS] != '-')
        return false;
    at += CLOUD_UPLOAD_DIGITS + 1;
    return strspn(at, HEX_DIGITS) == GCS_PART_DIGITS &&
           strcmp(at + GCS_PART_DIGITS, PART_SUFFIX) == 0;
}
