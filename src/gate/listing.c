/* SPDX-License-Identifier: Apache-2.0 */
/* ListBuckets and ListObjects, both versions. A token is the last key of the page, so that any node of a
   cluster can go on with it. */
#include "gate/internal.h"

#include <inttypes.h>
#include <string.h>

#define LISTING_BUCKETS_MOST 10000
#define LISTING_OWNER "<Owner><ID>zcache</ID><DisplayName>zcache</DisplayName></Owner>"

/* The token is the last name of the page before, as they are sorted. */
enum gate_error gate_list_buckets(struct gate_req *r)
{
    struct zc_buf b = {0};
    char date[32], *end = NULL;
    const char *max = gate_param(r, "max-buckets"), *prefix = gate_param(r, "prefix"),
               *after = gate_param(r, "continuation-token"), *last = "";
    unsigned long most = *max ? strtoul(max, &end, 10) : LISTING_BUCKETS_MOST, n = 0;
    if (most < 1 || most > LISTING_BUCKETS_MOST || (end && *end))
        return GATE_INVALID_ARGUMENT;
    gate_iso_date(r->g->started_ns, date);
    zc_buf_adds(&b, GATE_XML "<ListAllMyBucketsResult" GATE_NS ">" LISTING_OWNER "<Buckets>");
    pthread_mutex_lock(&r->g->lock);
    for (size_t i = 0; i < r->g->n_buckets && n <= most; i++) {
        const char *name = r->g->buckets[i].name;
        if (strncmp(name, prefix, strlen(prefix)) != 0 || strcmp(name, after) <= 0 || ++n > most)
            continue;
        last = name;
        zc_buf_adds(&b, "<Bucket>");
        gate_xml(&b, "Name", name);
        gate_xml(&b, "CreationDate", date);
        zc_buf_adds(&b, "</Bucket>");
    }
    zc_buf_adds(&b, "</Buckets>");
    if (n > most)
        gate_xml(&b, "ContinuationToken", last);
    pthread_mutex_unlock(&r->g->lock);
    if (*prefix)
        gate_xml(&b, "Prefix", prefix);
    zc_buf_adds(&b, "</ListAllMyBucketsResult>");
    gate_answer_xml(r, &b);
    return GATE_OK;
}

/* ------------------------------------------------------------------ the question */

struct listing {
    struct gate_list l;
    bool two; /* version 2 */
    bool url; /* encoding-type=url */
    bool owner;
    const char *token, *after; /* of version 1: `after` is the marker */
    char *last;                /* the key that the token is made of */
};

static enum gate_error listing_parse(struct gate_req *r, struct listing *q)
{
    const char *type = gate_target_get(&r->target, "list-type"),
               *max = gate_target_get(&r->target, "max-keys"),
               *encoding = gate_target_get(&r->target, "encoding-type");
    char *end = NULL;
    unsigned long n = max ? strtoul(max, &end, 10) : GATE_PAGE;
    q->two = type && strcmp(type, "2") == 0;
    q->url = encoding && strcmp(encoding, "url") == 0;
    q->owner = !q->two || strcmp(gate_param(r, "fetch-owner"), "true") == 0;
    q->token = q->two ? gate_target_get(&r->target, "continuation-token") : NULL;
    q->after = gate_param(r, q->two ? "start-after" : "marker");
    if ((type && !q->two) || (encoding && !q->url) || (max && (!*max || *end || *max == '-')))
        return GATE_INVALID_ARGUMENT;
    if (q->token && *q->token && !(q->last = strdup(q->token)))
        return GATE_INTERNAL;
    if (q->last && !gate_decode(q->last, false))
        return GATE_INVALID_ARGUMENT;
    q->l = (struct gate_list){.r = r,
                              .prefix = gate_param(r, "prefix"),
                              .delimiter = gate_param(r, "delimiter"),
                              .start = q->last ? q->last : q->after,
                              .max = (unsigned)ZC_MIN(n, (unsigned long)GATE_PAGE)};
    return GATE_OK;
}

/* ------------------------------------------------------------------ the answer */

static void listing_item(const struct listing *q, struct zc_buf *b, const struct gate_item *i)
{
    char etag[GATE_ETAG_BYTES], date[32];
    if (i->prefix) {
        zc_buf_adds(b, "<CommonPrefixes>");
        gate_xml_key(b, q->url, "Prefix", i->key);
        zc_buf_adds(b, "</CommonPrefixes>");
        return;
    }
    gate_etag(i->of.version, etag);
    gate_iso_date(i->of.mtime_ns, date);
    zc_buf_adds(b, "<Contents>");
    gate_xml_key(b, q->url, "Key", i->key);
    gate_xml(b, "LastModified", date);
    gate_xml(b, "ETag", etag);
    zc_buf_addf(b, "<Size>%" PRIu64 "</Size><StorageClass>STANDARD</StorageClass>", i->of.size);
    if (q->owner)
        zc_buf_adds(b, LISTING_OWNER);
    zc_buf_adds(b, "</Contents>");
}

static void listing_head(const struct listing *q, struct zc_buf *b)
{
    const struct gate_list *l = &q->l;
    const char *last = l->n ? l->items[l->n - 1].key : "";
    gate_xml(b, "Name", l->r->bucket);
    gate_xml_key(b, q->url, "Prefix", l->prefix);
    if (*l->delimiter)
        gate_xml_key(b, q->url, "Delimiter", l->delimiter);
    if (q->two && q->token)
        gate_xml(b, "ContinuationToken", q->token);
    if (!q->two || *q->after)
        gate_xml_key(b, q->url, q->two ? "StartAfter" : "Marker", q->after);
    if (q->two)
        zc_buf_addf(b, "<KeyCount>%u</KeyCount>", l->n);
    if (q->two && l->more) {
        zc_buf_adds(b, "<NextContinuationToken>");
        zc_buf_add_urlenc(b, last, strlen(last), true);
        zc_buf_adds(b, "</NextContinuationToken>");
    }
    if (!q->two && l->more && *l->delimiter)
        gate_xml_key(b, q->url, "NextMarker", last);
    if (q->url)
        gate_xml(b, "EncodingType", "url");
    zc_buf_addf(b, "<MaxKeys>%u</MaxKeys><IsTruncated>%s</IsTruncated>", l->max,
                l->more ? "true" : "false");
}

static enum gate_error listing_answer(struct listing *q)
{
    struct zc_buf b = {0};
    enum gate_error e = gate_error_of(gate_list(&q->l));
    if (e != GATE_OK)
        return e;
    zc_buf_adds(&b, GATE_XML "<ListBucketResult" GATE_NS ">");
    listing_head(q, &b);
    for (unsigned i = 0; i < q->l.n; i++)
        listing_item(q, &b, &q->l.items[i]);
    zc_buf_adds(&b, "</ListBucketResult>");
    gate_answer_xml(q->l.r, &b);
    return GATE_OK;
}

enum gate_error gate_list_objects(struct gate_req *r)
{
    struct listing q = {0};
    if (!r->q->may_block)
        return GATE_AGAIN;
    enum gate_error e = listing_parse(r, &q);
    if (e == GATE_OK)
        e = listing_answer(&q);
    gate_list_free(&q.l);
    free(q.last);
    return e;
}
