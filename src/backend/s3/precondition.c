/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Write preconditions, and the fallbacks for stores that deviate from the standard.
 *
 *   the store                                      fallback
 *   may ignore the header (Garage, Google)         evaluate it with a HEAD, and send it as well
 *   refuses the header (Alibaba OSS)               evaluate it with a HEAD, then write without it
 *   compares the ETag with its quotes (Ceph 16)    send the ETag without quotes
 *   rejects a true If-Match (Ceph, if versioned)   as if it refused the header
 *   counts a delete marker as an object            write without If-None-Match, for that key only
 *     (versitygw)
 *
 * Only a 412 response proves that a store enforces a precondition, and the HEAD prevents nearly all
 * of those. So one small write is first sent with a false precondition as a trial: a wrong ETag
 * after the HEAD has allowed the write, or If-None-Match on an overwrite that may replace any
 * version. A store that ignores the precondition then writes just what it should.
 *
 * A mount that only creates files has no such write, and repeating a creation could restore a file
 * that another client has deleted. The repeat is therefore a dry run: a false Content-MD5 keeps the
 * store from writing it. Two dry runs before the creation show that the store checks that header, and
 * that it evaluates preconditions first. A store that writes in place could otherwise destroy the
 * new object when it rejects the repeat.
 *
 * The unquoted form is tried only if a HEAD shows that the precondition is true, and a second HEAD
 * shows that the store evaluates unquoted ETags: it might otherwise ignore the header as malformed.
 * The header is dropped only if the object has stayed the same through repeated rejections, and a
 * listing agrees, because a proxy may have cached the HEAD. A strict request (zc_req.strict) gets no
 * fallback but the unquoted form.
 */
#include "backend/s3/precondition.h"

#include "backend/layers/layers.h"
#include "backend/s3/properties.h"
#include "base/digest.h"

#include <errno.h>
#include <stdio.h>

/* After this many 412 responses to a true precondition, both ETag forms have failed twice. */
#define MAX_REJECTIONS 4
#define TRIAL_BYTES_MAX (256 * ZC_KIB)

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
    else if (p->trial == S3_TRIAL_IF_MATCH || p->trial == S3_TRIAL_ORDER)
        p->header = (struct s3_sign_header){"If-Match", "\"" S3_IMPOSSIBLE_ETAG "\""};
    else if (!p->etag[0] || p->trial == S3_TRIAL_IF_NONE_MATCH)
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

static void fail_like(struct s3_precondition *p, const struct s3_call *failed, int err)
{
    p->call->message = failed->message;
    p->fail(p, err);
}

static void head_header(struct s3_call *head, const char *line, size_t n)
{
    static const char *const names[] = {"Last-Modified", "x-amz-version-id", S3_MARK, NULL};
    const char *value;
    size_t len;
    if (s3_one_of(line, s3_line_split(line, n, &value, &len), names))
        precondition_of(head)->identity ^= zc_hash64(0, value, len);
}

static void send_head(struct s3_precondition *p, const char *if_match,
                      void (*done)(struct s3_call *, int err))
{
    if (!p->head.s3)
        s3_op_add(p->op, &p->head);
    p->head.method = "HEAD";
    p->head.key = p->op->key;
    p->head.if_match = if_match;
    p->head.header = head_header;
    p->head.done = done;
    p->identity = 0;
    s3_call_start(&p->head);
}

static bool head_has_expected_etag(const struct s3_precondition *p)
{
    return p->etag[0] && s3_same_etag(p->etag, strlen(p->etag), p->head.response.etag);
}

/* ---- evaluation before the write ---- */

static bool suits_trial(const struct s3_precondition *p)
{
    const struct zc_req *req = p->op->req;
    const char *slash = strrchr(p->op->key, '/');
    /* A HEAD adds little to a large upload. Stores with real directories treat markers specially. */
    return !p->omits_header && req->op != ZC_OP_FINISH && req->len <= TRIAL_BYTES_MAX &&
           (!slash || slash[1]);
}

static bool claim_trial(const struct s3_precondition *p, enum s3_capability which)
{
    return p->etag[0] && suits_trial(p) && s3_capability_claim_trial(capabilities_of(p), which);
}

/* A store may skip the digest of an empty body. */
static bool claim_dry_runs(const struct s3_precondition *p)
{
    return p->op->req->op == ZC_OP_PUT && p->op->req->len > 0 && suits_trial(p) &&
           s3_capability_claim_dry_runs(capabilities_of(p));
}

static void precheck_done(struct s3_call *head, int err)
{
    struct s3_precondition *p = precondition_of(head);
    bool absent = err == -ENOENT, present = err == 0 || head->listed;
    if (absent ? !p->etag[0] : present && head_has_expected_etag(p)) {
        s3_capability_count_check(capabilities_of(p), p->capability);
        if (claim_trial(p, p->capability))
            p->trial = S3_TRIAL_IF_MATCH;
        else if (!p->etag[0] && claim_dry_runs(p))
            p->trial = S3_TRIAL_DIGEST;
        send_write(p);
    } else if (present || (absent && !is_delete(p))) {
        fail_as_false(p);
    } else if (err == -EACCES) { /* the credentials may write, but neither read nor list */
        send_write(p);
    } else {
        fail_like(p, head, err);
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
    if (req->strict)
        support = ZC_S3_SUPPORTED;
    p->omits_header = support == ZC_S3_REFUSED;
    p->omits_quotes = s3_capability_refused(capabilities_of(p), S3_CAP_QUOTED_ETAGS);
    if (p->etag[0])
        p->call->required_key = p->op->key;
    if (req->op == ZC_OP_PUT && is_advisory(p) && claim_trial(p, S3_CAP_PUT_IF_NONE_MATCH))
        p->trial = S3_TRIAL_IF_NONE_MATCH;
    if (support == ZC_S3_SUPPORTED)
        send_write(p);
    else
        precheck_and_send(p);
}

void s3_precondition_free(struct s3_precondition *p)
{
    s3_page_free(&p->lookup.page);
}

/* ---- after a 412 response to If-Match ---- */

static void unquoted_test_done(struct s3_call *head, int err)
{
    struct s3_precondition *p = precondition_of(head);
    p->omits_quotes = err == -ESTALE && head->http.status == 412;
    send_write(p);
}

static void rejected_key_listed(struct s3_lookup *l, int err)
{
    struct s3_precondition *p = zc_container_of(l, struct s3_precondition, lookup);
    if (err < 0) {
        fail_like(p, &l->page.call, err);
    } else if (s3_same_etag(p->etag, strlen(p->etag), l->etag)) {
        p->header_refused = p->omits_header = true;
        send_write(p);
    } else {
        p->fail(p, zc_error_set(&p->call->message, -EIO,
                                "s3://%s/%.300s: the store rejects If-Match with the ETag %s that "
                                "HEAD reports, so the object cannot be changed safely: check "
                                "whether a proxy caches responses or alters ETags",
                                p->op->s3->bucket, p->op->key, p->etag));
    }
}

static void recheck_done(struct s3_call *head, int err)
{
    struct s3_precondition *p = precondition_of(head);
    bool rewritten = p->rejections > 1 && p->identity != p->previous_identity;
    p->previous_identity = p->identity;
    bool exhausted = p->op->req->strict && p->rejections == MAX_REJECTIONS;
    if (err < 0 || !head_has_expected_etag(p) || rewritten || exhausted) {
        fail_as_false(p);
    } else if (p->rejections == MAX_REJECTIONS) {
        s3_op_add(p->op, &p->lookup.page.call);
        p->lookup.done = rejected_key_listed;
        s3_lookup_start(&p->lookup, p->op->key);
    } else if (p->omits_quotes) {
        p->omits_quotes = false;
        send_write(p);
    } else {
        send_head(p, S3_IMPOSSIBLE_ETAG, unquoted_test_done);
    }
}

/* ---- after a 412 response to If-None-Match ---- */

/* Returns a hash of the delete marker that is the key's current version, or 0. */
static uint64_t delete_marker_identity(const struct s3_page *page)
{
    const struct s3_xml_object *o = s3_page_find(page, page->prefix);
    if (!o || !o->deleted || page->xml.n_objects != 1)
        return 0;
    return zc_hash64((uint64_t)o->mtime_ns, page->xml.text.p + o->version.at, o->version.len) | 1;
}

/* Rivals may take and release a lock between any two requests. So a rejection is wrong only if the
   same delete marker was current before and after it. */
static void versions_listed(struct s3_page *page, int err)
{
    struct s3_precondition *p = zc_container_of(page, struct s3_precondition, lookup.page);
    uint64_t marker = err == 0 ? delete_marker_identity(page) : 0;
    if (marker && p->rejections == 1) {
        p->previous_identity = marker;
        send_write(p);
    } else if ((marker && marker == p->previous_identity) || (err == -EACCES && is_advisory(p))) {
        p->omits_header = true;
        send_write(p);
    } else {
        fail_as_false(p);
    }
}

static void absence_rechecked(struct s3_call *head, int err)
{
    struct s3_precondition *p = precondition_of(head);
    struct s3_page *page = &p->lookup.page;
    if (err != -ENOENT) {
        fail_as_false(p);
        return;
    }
    if (!page->call.s3) {
        *page = (struct s3_page){
            .prefix = p->op->key, .max = 1, .versions = true, .done = versions_listed};
        s3_op_add(p->op, &page->call);
    }
    s3_page_request(page);
}

/* ---- the response ---- */

static void learn_from_success(const struct s3_precondition *p)
{
    struct s3_capabilities *t = capabilities_of(p);
    /* Versioning may just have been enabled, after which Ceph also ignores If-None-Match. */
    if (p->header_refused && p->rejections &&
        s3_capability_get(t, S3_CAP_PUT_IF_NONE_MATCH) == ZC_S3_SUPPORTED)
        s3_capability_set(t, S3_CAP_PUT_IF_NONE_MATCH, ZC_S3_UNKNOWN);
    if (p->header_refused)
        s3_capability_set(t, p->capability, ZC_S3_REFUSED);
    else if (p->rejections && p->etag[0])
        s3_capability_set(t, S3_CAP_QUOTED_ETAGS,
                          p->omits_quotes ? ZC_S3_REFUSED : ZC_S3_SUPPORTED);
}

/* Some MinIO releases respond with 304 instead of 412. */
static bool is_rejection(const struct s3_call *c)
{
    return !c->foreign && (c->http.status == 412 || c->http.status == 304);
}

/* Learns from the response to a trial. Returns true if the write is sent again. */
static bool handle_trial(struct s3_precondition *p, int err)
{
    enum s3_capability tested =
        p->trial == S3_TRIAL_IF_MATCH ? p->capability : S3_CAP_PUT_IF_NONE_MATCH;
    p->trial = S3_TRIAL_NONE;
    if (err == 0 || is_rejection(p->call))
        s3_capability_set(capabilities_of(p), tested, err == 0 ? ZC_S3_IGNORED : ZC_S3_SUPPORTED);
    if (err == 0 || err == -ECANCELED || zc_error_is_retryable(err))
        return false;
    send_write(p);
    return true;
}

/* Continues after a dry run that precedes the creation. Returns true if the write is sent again. */
static bool handle_dry_run(struct s3_precondition *p, int err)
{
    const struct s3_call *c = p->call;
    enum s3_trial trial = p->trial;
    bool bad_digest =
        strcmp(c->xml.code, "BadDigest") == 0 || strcmp(c->xml.code, "InvalidDigest") == 0;
    p->trial = S3_TRIAL_NONE;
    if (err == 0 || err == -ECANCELED || (zc_error_is_retryable(err) && c->http.status != 400))
        return false;
    if (trial == S3_TRIAL_ORDER)
        p->repeats = is_rejection(c) || strcmp(c->xml.code, "NoSuchKey") == 0;
    else if (bad_digest && c->response.from_minio) /* atomic, but ignores If-Match on a new key */
        p->repeats = true;
    else if (bad_digest)
        p->trial = S3_TRIAL_ORDER;
    if (p->trial == S3_TRIAL_NONE) /* the first HEAD is too old for a store that relies on it */
        precheck_and_send(p);
    else
        send_write(p);
    return true;
}

static void repeat_creation(struct s3_precondition *p)
{
    p->created = true;
    p->response = p->call->response;
    p->trial = S3_TRIAL_REPEAT;
    send_write(p);
}

/* Any response but a rejection proves nothing, because the object may have been deleted. */
static void learn_from_repeat(struct s3_precondition *p, int err)
{
    p->trial = S3_TRIAL_NONE;
    if (is_rejection(p->call))
        s3_capability_set(capabilities_of(p), p->capability, ZC_S3_SUPPORTED);
    if (err < 0)
        p->call->response = p->response;
    p->call->message = (struct zc_error){0};
}

bool s3_precondition_handle(struct s3_precondition *p, int err)
{
    const struct s3_call *c = p->call;
    if (p->created) {
        learn_from_repeat(p, err);
        return false;
    }
    if (s3_precondition_is_dry_run(p))
        return handle_dry_run(p, err);
    if (err == 0 && p->repeats && !p->omits_header) {
        repeat_creation(p);
        return true;
    }
    if (p->trial != S3_TRIAL_NONE)
        return handle_trial(p, err);
    if (err == 0)
        learn_from_success(p);
    if (err == 0 || c->foreign || !p->header.name)
        return false;
    if (is_rejection(c)) {
        if (!s3_capability_refused(capabilities_of(p), p->capability))
            s3_capability_set(capabilities_of(p), p->capability, ZC_S3_SUPPORTED);
        if (!capabilities_of(p)->amazon && (p->etag[0] || !p->op->req->strict)) {
            p->rejections++;
            send_head(p, NULL, p->etag[0] ? recheck_done : absence_rechecked);
        } else {
            fail_as_false(p);
        }
        return true;
    }
    if (!is_delete(p) && c->http.status == 404 && strcmp(c->xml.code, "NoSuchKey") == 0) {
        fail_as_false(p);
        return true;
    }
    if (p->op->req->strict && s3_call_not_implemented(c)) {
        p->fail(p, zc_error_set(&p->call->message, -ENOTSUP, "the store does not implement %s",
                                p->header.name));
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
