/* SPDX-License-Identifier: Apache-2.0 */
/* What the operations share: keys, what a list says of an object, and what is under way. */
#include "backend/s3/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

char *s3_key(const struct s3 *s, const char *path)
{
    char *key;
    return asprintf(&key, "%s%s", s->prefix, path) < 0 ? NULL : key;
}

void s3_query_page(struct zc_buf *q, const char *token, bool delimiter, bool raw)
{
    const char *marker = token && *token == *S3_XML_MARKER ? token + 1 : NULL;
    if (token && !marker) {
        zc_query_add(q, "continuation-token=", token);
        zc_buf_addc(q, '&');
    }
    zc_buf_adds(q, delimiter ? "delimiter=%2F&" : "");
    zc_buf_adds(q, raw ? "" : "encoding-type=url&");
    zc_buf_adds(q, marker ? "marker=" : "list-type=2");
    if (marker)
        zc_buf_add_urlenc(q, marker, strlen(marker), false);
}

/* Adds the id, by which reads ask for it (versions.c). False: it has none, or does not fit. */
static bool op_add_id(const struct s3_xml_list *l, const struct s3_xml_object *o,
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

bool s3_list_attr(const struct s3 *s, const struct s3_xml_list *l, const struct s3_xml_object *o,
                  char version[ZC_VERSION_MAX + 1], struct zc_attr *out)
{
    const char *etag = o->etag.len ? l->text.p + o->etag.at : "";
    s3_etags_version(s->etags, etag, o->etag.len, o->mtime_ns, o->size, version);
    if (!version[0] || (s->at_s && !op_add_id(l, o, version)))
        return false;
    bool archived = s->archives && o->archived && !o->restored;
    *out = (struct zc_attr){.kind = ZC_KIND_FILE,
                            .size = o->size,
                            /* HEAD tells whole seconds: one object has one time. */
                            .mtime_ns = o->mtime_ns - o->mtime_ns % ZC_NS_PER_S,
                            .mode = archived ? 0 : ZC_ID_UNSET,
                            .uid = ZC_ID_UNSET,
                            .gid = ZC_ID_UNSET,
                            .archived = archived,
                            .version = version};
    return true;
}

void s3_op_begin(struct s3 *s, struct zc_req *req, struct s3_op *op)
{
    atomic_fetch_add_explicit(&s->stats.in_flight, 1, memory_order_relaxed);
    pthread_mutex_lock(&s->lock);
    req->priv[0] = op;
    pthread_mutex_unlock(&s->lock);
}

void s3_op_end(struct s3 *s, struct zc_req *req, int err)
{
    pthread_mutex_lock(&s->lock);
    req->priv[0] = NULL;
    pthread_mutex_unlock(&s->lock);
    atomic_fetch_sub_explicit(&s->stats.in_flight, 1, memory_order_relaxed);
    /* What may be tried again is counted by who gives up. */
    if (err == -EACCES || err == -EIO || err == -EPROTO)
        atomic_fetch_add_explicit(&s->stats.errors, 1, memory_order_relaxed);
}
