/* SPDX-License-Identifier: Apache-2.0 */
/* The URLs of listings and blobs, and the keys that a URL can name. */
#include "backend/azure/internal.h"

#define AZURE_NAME_MAX 1024 /* characters */
#define AZURE_PAGE_MAX 5000u

static void azure_url(struct http_call *c)
{
    const struct cloud_bucket *b = cloud_bucket_of(c->op);
    zc_buf_addf(&c->url, "%s/%s", b->store.endpoint, b->name);
    http_call_header(c, "x-ms-version: " AZURE_API_VERSION);
}

/* The parameters are sorted by name, as the signature requires. */
void azure_request_page(struct cloud_page *p)
{
    struct zc_buf *url = &p->call.url;
    azure_url(&p->call);
    zc_buf_adds(url, "?comp=list");
    if (!p->on_object)
        zc_query_add(url, "&delimiter=", "/");
    zc_buf_adds(url, "&include=metadata");
    if (p->token)
        zc_query_add(url, "&marker=", p->token);
    if (p->max)
        zc_buf_addf(url, "&maxresults=%u", ZC_MIN(p->max, AZURE_PAGE_MAX));
    if (p->prefix[0])
        zc_query_add(url, "&prefix=", p->prefix);
    zc_buf_adds(url, "&restype=container");
}

void azure_request_object(struct http_call *c, const char *key, const char *version)
{
    azure_url(c);
    zc_buf_addc(&c->url, '/');
    zc_buf_add_urlenc(&c->url, key, strlen(key), true);
    if (version)
        http_call_header(c, "If-Match: \"%s\"", version);
}

/* In a URL's path, the service drops the trailing dots of a segment, and takes '\' for '/'. */
enum cloud_key_class azure_classify(const char *key)
{
    size_t characters = 0;
    bool ambiguous = false;
    for (const char *c = key; *c; c++) {
        characters += (*c & 0xc0) != 0x80;
        ambiguous |= *c == '\\' || (*c == '.' && (c[1] == '/' || !c[1]));
    }
    if (characters > AZURE_NAME_MAX)
        return CLOUD_KEY_IMPOSSIBLE;
    return ambiguous ? CLOUD_KEY_AMBIGUOUS : CLOUD_KEY_ORDINARY;
}
