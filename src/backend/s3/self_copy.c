/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The copy of an object onto itself, which stores a new mode or time without sending its bytes
 * again. Unlike a multipart copy, CopyObject is one request and keeps the ETag of a single PUT.
 *
 * The copy must not undo another writer's upload, but many stores ignore If-Match on CopyObject,
 * and Ceph 16 also ignores the condition on the source. Except on Amazon, a source's first copy is
 * therefore a trial with a false If-Match. It names a missing object as its source, so that it cannot
 * succeed. Unless the store answers 412, the source keeps uploading the bytes.
 */
#include "backend/s3/self_copy.h"

#include "backend/layers/layers.h"
#include "backend/s3/copy.h"
#include "backend/s3/precondition.h"
#include "base/text.h"

#include <errno.h>
#include <string.h>

#define SELF_COPY_HEADERS 3 /* beside the object's properties */

static void self_copy_send(struct s3_self_copy *p);

/* Leaves this request, and all later ones of the source, to an upload. */
static void self_copy_disable(struct s3_self_copy *p)
{
    atomic_store(&p->op->s3->self_copies, ZC_S3_REFUSED);
    p->done(p, -ENOTSUP);
}

static void self_copy_responded(struct s3_call *c, int err)
{
    struct s3_self_copy *p = zc_container_of(c, struct s3_self_copy, call);
    p->emptied = err == 0 && c->http.content_length == 0;
    if (p->emptied || (err == 0 && p->is_trial)) {
        self_copy_disable(p);
        return;
    }
    if (err == 0)
        err = s3_result_of(c, &p->result);
    if (err == 0 || err == -ECANCELED) {
        p->done(p, err);
    } else if (zc_error_is_retryable(err)) { /* a store may fail only its copies */
        c->req->lost |= !p->is_trial && s3_result_is_lost(c, err);
        if (err == -ETIMEDOUT) /* each further file would wait as long */
            atomic_store(&c->s3->self_copies, ZC_S3_REFUSED);
        p->done(p, -ENOTSUP);
    } else if (p->is_trial && c->http.status == 412) {
        int unknown = ZC_S3_UNKNOWN;
        atomic_compare_exchange_strong(&c->s3->self_copies, &unknown, ZC_S3_SUPPORTED);
        p->is_trial = false;
        self_copy_send(p);
    } else if (!p->is_trial && (c->http.status == 412 || c->http.status == 404)) {
        p->done(p, -ENOTSUP); /* the upload's precondition decides whether the object has changed */
    } else {
        self_copy_disable(p);
    }
}

static void self_copy_send(struct s3_self_copy *p)
{
    struct s3_call *c = &p->call;
    const char *etag = p->op->req->version + 1;
    size_t n = 0;
    for (const struct s3_sign_header *h = p->meta->more; h < p->meta->more + p->meta->n; h++) {
        if (strcmp(h->name, "x-amz-tagging") != 0) /* the store copies the tags */
            p->headers[n++] = *h;
    }
    p->headers[n++] =
        (struct s3_sign_header){"x-amz-copy-source", p->is_trial ? p->missing : p->source};
    if (!p->is_trial)
        p->headers[n++] = (struct s3_sign_header){"x-amz-copy-source-if-match", etag};
    p->headers[n++] = (struct s3_sign_header){"x-amz-metadata-directive", "REPLACE"};
    c->if_match = p->is_trial ? "\"" S3_IMPOSSIBLE_ETAG "\"" : etag;
    c->more = p->headers;
    c->n_more = n;
    c->message = (struct zc_error){0};
    s3_call_start(c);
}

/* Returns true if the HEAD has found the object whose bytes the request would send again. */
static bool self_copy_has_source(const struct s3_self_copy *p)
{
    const struct zc_req *req = p->op->req;
    return req->version && req->version[0] == 'e' && p->meta->etag[0] &&
           s3_same_etag(req->version + 1, strlen(req->version + 1), p->meta->etag);
}

/* Returns true if the request sets a later time, as `touch` does. Listings must then show a new
 * Last-Modified, which a copy on versitygw does not give. That header has whole seconds. */
static bool self_copy_advances_time(const struct s3_self_copy *p)
{
    const struct zc_set *set = &p->op->req->set;
    return set->mtime_set && set->mtime_ns >= p->meta->modified_ns + ZC_NS_PER_S;
}

void s3_self_copy_start(struct s3_self_copy *p)
{
    struct s3 *s = p->op->s3;
    enum zc_s3_support support = atomic_load(&s->self_copies);
    if (!s3_write_prefers_copy(p->op->req) || support == ZC_S3_REFUSED ||
        !self_copy_has_source(p) || self_copy_advances_time(p) ||
        s3_copy_may_misread(s, p->op->key)) {
        p->done(p, -ENOTSUP);
        return;
    }
    p->is_trial = support != ZC_S3_SUPPORTED && !s->capabilities.amazon;
    p->source = s3_copy_source(s, p->op->key);
    p->missing = p->source ? zc_text_format("%s." S3_IMPOSSIBLE_ETAG, p->source) : NULL;
    p->headers = calloc(p->meta->n + SELF_COPY_HEADERS, sizeof(*p->headers));
    if (!p->missing || !p->headers) {
        p->done(p, -ENOTSUP);
        return;
    }
    s3_op_add(p->op, &p->call);
    p->call.method = "PUT";
    p->call.key = p->call.required_key = p->op->key;
    p->call.copies = true;
    p->call.data = s3_result_data;
    p->call.done = self_copy_responded;
    self_copy_send(p);
}

void s3_self_copy_free(struct s3_self_copy *p)
{
    free(p->source);
    free(p->missing);
    free(p->headers);
}
