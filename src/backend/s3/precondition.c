/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Write preconditions, and the fallbacks for stores that deviate from the standard.
 *
 *   the store                                      fallback
 *   refuses the header (Alibaba OSS)               evaluate it with a HEAD, then write without it
 *   may ignore it on CompleteMultipartUpload       evaluate it with a HEAD, and send it as well
 *     (Ceph 16)
 *   compares the ETag with its quotes (Ceph 16)    send the ETag without quotes
 *
 * A 412 response never leads to a write without a precondition. The unquoted form is tried only
 * if a HEAD shows that the precondition is true, and a second HEAD shows that the store evaluates
 * unquoted ETags: a store might otherwise ignore the header as malformed.
 */
#include "backend/s3/precondition.h"

#include <errno.h>
#include <stdio.h>

/* After this many 412 responses to a true precondition, both ETag forms have failed twice. */
#define MAX_REJECTIONS 4

static struct s3_precondition *precondition_of(struct s3_call *head)
{
    return zc_container_of(head, struct s3_precondition, head);
}

static struct s3_capabilities *capabilities_of(const struct s3_precondition *p)
{
    return &p->op->s3->capabilities;
}

static bool is_delete(const struct s3_precondition *p)
{
    return p->op->req->op == ZC_OP_REMOVE;
}

/* Is the version only a hint, so that the caller replaces or deletes any other version too? */
static bool is_advisory(const struct s3_precondition *p)
{
    return p->op->req->overwrite_until_ns == INT64_MAX;
}

static void send_write(struct s3_precondition *p)
{
    if (p->omits_header)
        p->header = (struct s3_sign_header){0};
    else if (!p->etag[0])
        p->header = (struct s3_sign_header){"If-None-Match", "*"};
    else
        p->header = (struct s3_sign_header){"If-Match", p->omits_quotes ? p->unquoted : p->etag};
    p->call->message = (struct zc_error){0};
    p->send(p);
}

static void fail_as_false(struct s3_precondition *p)
{
    const char *bucket = p->op->s3->bucket, *key = p->op->key;
    struct zc_error *message = &p->call->message;
    if (p->op->req->version[0])
        zc_error_set(message, -ESTALE, "s3://%s/%.300s has changed in the store", bucket, key);
    else
        zc_error_set(message, -EEXIST, "s3://%s/%.300s already exists", bucket, key);
    p->fail(p, message->code);
}

static void send_head(struct s3_precondition *p, const char *if_match,
                      void (*done)(struct s3_call *, int err))
{
    if (!p->head.s3)
        s3_op_add(p->op, &p->head);
    p->head.method = "HEAD";
    p->head.key = p->op->key;
    p->head.if_match = if_match;
    p->head.done = done;
    s3_call_start(&p->head);
}

static bool head_has_expected_etag(const struct s3_precondition *p)
{
    return p->etag[0] && s3_same_etag(p->etag, strlen(p->etag), p->head.response.etag);
}

/* ---- evaluation before the write ---- */

static void precheck_done(struct s3_call *head, int err)
{
    struct s3_precondition *p = precondition_of(head);
    bool absent = err == -ENOENT;
    bool holds = absent ? !p->etag[0] : err == 0 && head_has_expected_etag(p);
    /* Credentials that may write but not read cannot evaluate the precondition. */
    if (holds || err == -EACCES) {
        send_write(p);
    } else if (err == 0 || (absent && !is_delete(p))) {
        fail_as_false(p);
    } else {
        p->call->message = head->message;
        p->fail(p, err);
    }
}

static void precheck_and_send(struct s3_precondition *p)
{
    if (is_advisory(p))
        send_write(p);
    else
        send_head(p, NULL, precheck_done);
}

static enum s3_capability capability_needed(const struct s3_precondition *p)
{
    if (is_delete(p))
        return S3_CAP_DELETE_IF_MATCH;
    if (p->op->req->op == ZC_OP_FINISH)
        return p->etag[0] ? S3_CAP_COMPLETE_IF_MATCH : S3_CAP_COMPLETE_IF_NONE_MATCH;
    return p->etag[0] ? S3_CAP_PUT_IF_MATCH : S3_CAP_PUT_IF_NONE_MATCH;
}

/* Extracts the ETag from a version. Returns false if the version has none. */
static bool parse_version(struct s3_precondition *p, const char *version)
{
    const char *etag = NULL;
    int64_t time_s;
    uint64_t size;
    if (s3_text_version_parse(version, &etag, &time_s, &size) < 0 || !etag)
        return false;
    size_t n = strlen(etag);
    snprintf(p->etag, sizeof(p->etag), "%s", etag);
    s3_text_etag(&etag, &n);
    snprintf(p->unquoted, sizeof(p->unquoted), "%.*s", (int)n, etag);
    return true;
}

void s3_precondition_start(struct s3_precondition *p)
{
    const struct zc_req *req = p->op->req;
    if (!req->version || (is_delete(p) && !req->version[0])) {
        p->send(p);
        return;
    }
    if (req->version[0] && !parse_version(p, req->version)) {
        /* No header can express a version made of time and size: confirm.c compares it. */
        if (is_delete(p) && is_advisory(p))
            p->send(p);
        else
            fail_as_false(p);
        return;
    }
    p->capability = capability_needed(p);
    enum zc_s3_support support = s3_capability_get(capabilities_of(p), p->capability);
    p->omits_header = support == ZC_S3_REFUSED;
    p->omits_quotes = s3_capability_refused(capabilities_of(p), S3_CAP_QUOTED_ETAGS);
    /* A store that ignores a precondition gives no sign of it. An extra request is cheap for a
       multipart upload, but would double the cost of a small file. */
    if (p->omits_header || (req->op == ZC_OP_FINISH && support != ZC_S3_SUPPORTED))
        precheck_and_send(p);
    else
        send_write(p);
}

/* ---- after a 412 response to If-Match ---- */

static void unquoted_test_done(struct s3_call *head, int err)
{
    struct s3_precondition *p = precondition_of(head);
    p->omits_quotes = err == -ESTALE && head->http.status == 412;
    send_write(p);
}

static void recheck_done(struct s3_call *head, int err)
{
    struct s3_precondition *p = precondition_of(head);
    if (err < 0 || !head_has_expected_etag(p)) {
        fail_as_false(p);
    } else if (p->rejections == MAX_REJECTIONS) {
        p->fail(p, zc_error_set(&p->call->message, -EIO,
                                "s3://%s/%.300s: the store rejects If-Match with the object's "
                                "current ETag %s, so the object cannot be changed safely: check "
                                "whether a proxy alters ETags",
                                p->op->s3->bucket, p->op->key, p->etag));
    } else if (p->omits_quotes) {
        p->omits_quotes = false;
        send_write(p);
    } else {
        send_head(p, S3_IMPOSSIBLE_ETAG, unquoted_test_done);
    }
}

/* ---- the response ---- */

static void learn_from_success(const struct s3_precondition *p)
{
    struct s3_capabilities *t = capabilities_of(p);
    if (p->header_refused)
        s3_capability_set(t, p->capability, ZC_S3_REFUSED);
    else if (p->rejections)
        s3_capability_set(t, S3_CAP_QUOTED_ETAGS,
                          p->omits_quotes ? ZC_S3_REFUSED : ZC_S3_SUPPORTED);
}

bool s3_precondition_handle(struct s3_precondition *p, int err)
{
    const struct s3_call *c = p->call;
    if (err == 0)
        learn_from_success(p);
    if (err == 0 || c->foreign || !p->header.name)
        return false;
    /* Some MinIO releases respond with 304 instead of 412. */
    if (c->http.status == 412 || c->http.status == 304) {
        s3_capability_set(capabilities_of(p), p->capability, ZC_S3_SUPPORTED);
        if (p->etag[0] && !capabilities_of(p)->amazon) {
            p->rejections++;
            send_head(p, NULL, recheck_done);
        } else {
            fail_as_false(p);
        }
        return true;
    }
    if (!is_delete(p) && c->http.status == 404 && strcmp(c->xml.code, "NoSuchKey") == 0) {
        fail_as_false(p);
        return true;
    }
    /* A conditional delete also needs s3:GetObject, which a policy may deny. */
    if (!p->rejections && (s3_call_not_implemented(c) || (is_delete(p) && err == -EACCES))) {
        p->header_refused = p->omits_header = true;
        precheck_and_send(p);
        return true;
    }
    return false;
}
