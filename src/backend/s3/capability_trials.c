/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trial requests that fill in the capability table for `zcache doctor`.
 *
 * A mount cannot notice that a store ignores a precondition. The trials can: they send false
 * preconditions for a temporary object of their own. Its name is random, so no user data is at
 * risk. Nothing is written unless it can be deleted without a trace: the credentials must allow
 * deletes, and the bucket must not keep versions, which also rules out Object Lock.
 */
#include "backend/s3/copy.h"
#include "backend/s3/precondition.h"

#include "backend/layers/layers.h"
#include "base/text.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>

#define TRIAL_ATTEMPTS 3 /* of a request that fails temporarily */
#define TRIAL_BODY "zcache doctor\n"
#define FALSE_ETAG "\"" S3_IMPOSSIBLE_ETAG "\""

struct trial_request {
    const char *method;
    const char *key;                 /* NULL: the bucket */
    const char *query;               /* or NULL */
    const char *body;                /* or NULL */
    bool copies;                     /* the trial object is the source */
    struct s3_sign_header condition; /* name is NULL if there is none */
};

struct trials {
    struct s3 *s3;
    char *key, *copy_key; /* the trial object, and its copy */
    char *source;         /* x-amz-copy-source for the trial object */
    char *upload;         /* "uploadId=..." while a multipart upload is open; otherwise NULL */
    struct zc_error leftover;

    /* The current request. Its response stays valid until the next request. */
    struct zc_req req;
    struct s3_call call;
    struct s3_body body;
    struct s3_sign_header headers[2];
    struct s3_result result;
    sem_t done;
    int err;
};

/* ---- blocking requests ---- */

static void trial_done(struct s3_call *c, int err)
{
    struct trials *t = zc_container_of(c, struct trials, call);
    t->err = err;
    sem_post(&t->done);
}

static void trial_hashed(struct s3_call *c, int err)
{
    if (err < 0)
        trial_done(c, err);
    else
        s3_call_start(c);
}

static int trial_attempt(struct trials *t, const struct trial_request *request)
{
    struct s3_call *c = &t->call;
    s3_call_free(c);
    t->req.deadline_ns = zc_now_ns() + t->s3->probe_ns;
    *c = (struct s3_call){.s3 = t->s3,
                          .net = t->s3->net,
                          .req = &t->req,
                          .method = request->method,
                          .key = request->key,
                          .query = request->query,
                          .more = t->headers,
                          .copies = request->copies,
                          .data = s3_result_data,
                          .done = trial_done};
    if (request->copies)
        t->headers[c->n_more++] = (struct s3_sign_header){"x-amz-copy-source", t->source};
    if (request->condition.name)
        t->headers[c->n_more++] = request->condition;
    if (request->body) {
        t->body = (struct s3_body){.text = request->body, .len = strlen(request->body)};
        c->request_body = &t->body;
        s3_body_prepare(&t->body, c, trial_hashed);
    } else {
        s3_call_start(c);
    }
    while (sem_wait(&t->done) < 0 && errno == EINTR)
        continue;
    bool has_result = request->copies || strcmp(request->method, "POST") == 0;
    return t->err == 0 && has_result ? s3_result_of(c, &t->result) : t->err;
}

static int trial_send(struct trials *t, struct trial_request request)
{
    int r = trial_attempt(t, &request);
    for (unsigned i = 1; i < TRIAL_ATTEMPTS && zc_error_is_retryable(r); i++) {
        usleep(i * 200 * 1000);
        r = trial_attempt(t, &request);
    }
    return r;
}

/* Records the outcome of a request that uses a feature. Other errors leave the entry unknown. */
static void record_feature(struct trials *t, enum s3_capability which, int err)
{
    if (err == 0)
        s3_capability_set(&t->s3->capabilities, which, ZC_S3_SUPPORTED);
    else if (s3_call_not_implemented(&t->call))
        s3_capability_set(&t->s3->capabilities, which, ZC_S3_REFUSED);
}

/* Records the outcome of a request with a false precondition. */
static void record_condition(struct trials *t, enum s3_capability which, int err)
{
    if (err == 0)
        s3_capability_set(&t->s3->capabilities, which, ZC_S3_IGNORED);
    else if (err == -ESTALE || t->call.http.status == 304)
        s3_capability_set(&t->s3->capabilities, which, ZC_S3_SUPPORTED);
    else
        record_feature(t, which, err);
}

/* ---- single requests ---- */

static int trial_put(struct trials *t, const char *header, const char *value)
{
    return trial_send(
        t, (struct trial_request){
               .method = "PUT", .key = t->key, .body = TRIAL_BODY, .condition = {header, value}});
}

static int trial_delete(struct trials *t, const char *key, const char *query)
{
    int r = trial_send(t, (struct trial_request){.method = "DELETE", .key = key, .query = query});
    return r == -ENOENT ? 0 : r;
}

static void try_etag_quotes(struct trials *t)
{
    char quoted[ZC_VERSION_MAX + 3], unquoted[ZC_VERSION_MAX + 1];
    if (s3_capability_get(&t->s3->capabilities, S3_CAP_PUT_IF_MATCH) != ZC_S3_SUPPORTED ||
        trial_send(t, (struct trial_request){.method = "HEAD", .key = t->key}) < 0)
        return;
    const char *etag = t->call.response.etag;
    size_t n = strlen(etag);
    s3_text_etag(&etag, &n);
    snprintf(unquoted, sizeof(unquoted), "%.*s", (int)n, etag);
    snprintf(quoted, sizeof(quoted), "\"%s\"", unquoted);
    int r = trial_put(t, "If-Match", quoted);
    if (r == 0)
        s3_capability_set(&t->s3->capabilities, S3_CAP_QUOTED_ETAGS, ZC_S3_SUPPORTED);
    else if (r == -ESTALE && trial_put(t, "If-Match", unquoted) == 0)
        s3_capability_set(&t->s3->capabilities, S3_CAP_QUOTED_ETAGS, ZC_S3_REFUSED);
}

/* ---- multipart uploads to the trial object ---- */

static bool upload_begin(struct trials *t)
{
    zc_autobuf struct zc_buf query = {0};
    if (trial_send(t, (struct trial_request){.method = "POST", .key = t->key, .query = "uploads="}))
        return false;
    zc_query_add(&query, "uploadId=", t->result.upload);
    t->upload = zc_buf_steal(&query);
    return t->upload != NULL;
}

static void upload_abort(struct trials *t)
{
    if (trial_delete(t, t->key, t->upload) < 0)
        zc_error_set(&t->leftover, -ENOTEMPTY,
                     "the multipart upload to s3://%s/%.300s could not be aborted: %.400s",
                     t->s3->bucket, t->key, t->call.message.text);
    free(zc_steal_ptr(&t->upload));
}

/* Sends `request` as the first part of the open upload. */
static int upload_part(struct trials *t, struct trial_request request)
{
    zc_autofree char *query = zc_text_format("partNumber=1&%s", t->upload);
    request.method = "PUT";
    request.key = t->key;
    request.query = query;
    return query ? trial_send(t, request) : -ENOMEM;
}

static void try_part_copy(struct trials *t)
{
    struct trial_request copy = {.copies = true};
    if (!upload_begin(t))
        return;
    int r = upload_part(t, copy);
    record_feature(t, S3_CAP_PART_COPY, r);
    copy.condition = (struct s3_sign_header){"x-amz-copy-source-if-match", FALSE_ETAG};
    if (r == 0)
        record_condition(t, S3_CAP_PART_COPY_IF_MATCH, upload_part(t, copy));
    upload_abort(t);
}

static void try_completion(struct trials *t, enum s3_capability which, const char *header,
                           const char *value)
{
    char line[ZC_VERSION_MAX + 2];
    size_t len;
    if (!upload_begin(t))
        return;
    int r = upload_part(t, (struct trial_request){.body = TRIAL_BODY});
    snprintf(line, sizeof(line), "%s\n", t->call.response.etag);
    zc_autofree char *parts = r == 0 ? s3_parts_xml(line, &len) : NULL;
    const struct trial_request complete = {.method = "POST",
                                           .key = t->key,
                                           .query = t->upload,
                                           .body = parts,
                                           .condition = {header, value}};
    if (parts)
        record_condition(t, which, trial_send(t, complete));
    upload_abort(t);
}

/* ---- the sequence ---- */

/* Returns 0 if an object can be written and deleted without leaving a version behind. */
static int check_deletable(struct trials *t, struct zc_error *err)
{
    const struct s3 *s = t->s3;
    const struct trial_request versioning = {.method = "GET", .query = "versioning="};
    int r = s->where.zone[0] ? 0 : trial_send(t, versioning); /* directory buckets have none */
    if (t->call.foreign)
        return zc_error_set(err, r, "%s", t->call.message.text);
    if (r < 0 && !s3_call_not_implemented(&t->call))
        return zc_error_set(err, -ENOTSUP,
                            "the versioning state of bucket %s cannot be read "
                            "(s3:GetBucketVersioning), so a trial object might leave versions",
                            s->bucket);
    const char *body = r == 0 && t->call.body.p ? t->call.body.p : "";
    if (strstr(body, "Enabled<") || strstr(body, "Suspended<"))
        return zc_error_set(err, -ENOTSUP,
                            "bucket %s is versioned, so a trial object would leave versions",
                            s->bucket);
    r = trial_delete(t, t->key, NULL);
    return r < 0 ? zc_error_set(err, r, "%s", t->call.message.text) : 0;
}

static int try_all(struct trials *t, struct zc_error *err)
{
    const struct trial_request copy = {.method = "PUT", .key = t->copy_key, .copies = true};
    const struct trial_request delete = {
        .method = "DELETE", .key = t->key, .condition = {"If-Match", FALSE_ETAG}};
    /* A bucket policy may demand this precondition. */
    int r = trial_put(t, "If-None-Match", "*");
    if (r < 0 && s3_call_not_implemented(&t->call))
        r = trial_put(t, NULL, NULL);
    if (r < 0)
        return zc_error_set(err, r, "%s", t->call.message.text);
    record_feature(t, S3_CAP_UPLOAD_WITHOUT_MD5, r);
    record_condition(t, S3_CAP_PUT_IF_NONE_MATCH, trial_put(t, "If-None-Match", "*"));
    record_condition(t, S3_CAP_PUT_IF_MATCH, trial_put(t, "If-Match", FALSE_ETAG));
    try_etag_quotes(t);
    record_feature(t, S3_CAP_OBJECT_COPY, trial_send(t, copy));
    try_part_copy(t);
    try_completion(t, S3_CAP_COMPLETE_IF_NONE_MATCH, "If-None-Match", "*");
    try_completion(t, S3_CAP_COMPLETE_IF_MATCH, "If-Match", FALSE_ETAG);
    record_condition(t, S3_CAP_DELETE_IF_MATCH, trial_send(t, delete));
    return 0;
}

static void clean_up(struct trials *t, const char *key)
{
    if (trial_delete(t, key, NULL) < 0)
        zc_error_set(&t->leftover, -ENOTEMPTY, "s3://%s/%.300s could not be deleted: %.400s",
                     t->s3->bucket, key, t->call.message.text);
}

int zc_s3_test_capabilities(struct zc_backend *be, struct zc_error *err)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    char random[ZC_MARK_BYTES];
    zc_mark_new("", random);
    zc_autofree char *key = zc_text_format("%s.zcache-doctor-%s", s->prefix, random);
    zc_autofree char *copy_key = key ? zc_text_format("%s-copy", key) : NULL;
    zc_autofree char *source = key ? s3_copy_source(s, key) : NULL;
    if (!copy_key || !source)
        return zc_error_set(err, -ENOMEM, "out of memory");
    struct trials t = {.s3 = s, .key = key, .copy_key = copy_key, .source = source};
    sem_init(&t.done, 0, 0);
    int r = check_deletable(&t, err);
    if (r == 0) {
        r = try_all(&t, err);
        clean_up(&t, copy_key);
        clean_up(&t, key);
    }
    s3_call_free(&t.call);
    sem_destroy(&t.done);
    if (t.leftover.code)
        *err = t.leftover;
    return t.leftover.code ? t.leftover.code : r;
}
