/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trial requests that fill in the capability table for `zcache doctor`.
 *
 * A store that ignores a precondition gives no sign of it, so the trials send false preconditions
 * for a temporary object of their own. Its name is random, so no user data is at risk.
 */
#include "backend/s3/copy.h"
#include "backend/s3/precondition.h"
#include "backend/s3/trial_request.h"

#include "base/text.h"

#include <errno.h>
#include <stdio.h>

#define TRIAL_BODY "zcache doctor\n"
#define FALSE_ETAG "\"" S3_IMPOSSIBLE_ETAG "\""

struct trials {
    struct trial_client client;
    char *key, *copy_key; /* the trial object, and its copy */
    char *source;         /* x-amz-copy-source for the trial object */
    char *upload;         /* "uploadId=..." while a multipart upload is open; otherwise NULL */
    struct zc_error leftover;
    bool decided[S3_CAP_N];             /* a trial has set this entry of the capability table */
    struct zc_error failures[S3_CAP_N]; /* unexpected errors */
};

/* ---- outcomes ---- */

static void record(struct trials *t, enum s3_capability which, enum zc_s3_support support)
{
    s3_capability_set(&t->client.s3->capabilities, which, support);
    t->decided[which] = true;
}

static void record_failure(struct trials *t, enum s3_capability which, int err)
{
    const char *message = t->client.call.message.text;
    zc_error_set(&t->failures[which], err, "%s", *message ? message : strerror(-err));
}

/* Records the outcome of a request that uses a feature. */
static void record_feature(struct trials *t, enum s3_capability which, int err)
{
    if (err == 0)
        record(t, which, ZC_S3_SUPPORTED);
    else if (s3_call_not_implemented(&t->client.call))
        record(t, which, ZC_S3_REFUSED);
    else
        record_failure(t, which, err);
}

/* Records the outcome of a request with a false precondition. */
static void record_condition(struct trials *t, enum s3_capability which, int err)
{
    if (err == 0)
        record(t, which, ZC_S3_IGNORED);
    else if (err == -ESTALE || t->client.call.http.status == 304)
        record(t, which, ZC_S3_SUPPORTED);
    else if (err == -EACCES && which == S3_CAP_DELETE_IF_MATCH) /* it also needs s3:GetObject */
        record(t, which, ZC_S3_REFUSED);
    else
        record_feature(t, which, err);
}

static void report(const struct trials *t, zc_s3_trial_fn *fn, void *user)
{
    struct zc_s3_trial trial;
    for (size_t i = 0; zc_s3_capability(&t->client.s3->be, i, &trial.row); i++) {
        /* Only a refused listing decides this entry. */
        if (i == S3_CAP_ENCODED_LISTINGS && trial.row.support != ZC_S3_REFUSED)
            continue;
        trial.failure = t->failures[i].code ? t->failures[i].text : NULL;
        if (trial.failure || (!t->decided[i] && trial.row.support != ZC_S3_REFUSED))
            trial.row.support = ZC_S3_UNKNOWN;
        trial.guards_create = i == S3_CAP_PUT_IF_NONE_MATCH;
        trial.guards_replace = i == S3_CAP_PUT_IF_MATCH;
        fn(user, &trial);
    }
}

/* ---- single requests ---- */

static int trial_put(struct trials *t, const char *header, const char *value)
{
    return trial_send(&t->client, (struct trial_request){.method = "PUT",
                                                         .key = t->key,
                                                         .body = TRIAL_BODY,
                                                         .condition = {header, value}});
}

/* A store that rejects a false If-Match may reject the true one too, with quotes or in any form. */
static void try_true_etag(struct trials *t)
{
    char quoted[ZC_VERSION_MAX + 3], unquoted[ZC_VERSION_MAX + 1];
    int r = trial_send(&t->client, (struct trial_request){.method = "HEAD", .key = t->key});
    if (r < 0) {
        record_failure(t, S3_CAP_QUOTED_ETAGS, r);
        return;
    }
    const char *etag = t->client.call.response.etag;
    size_t n = strlen(etag);
    s3_text_etag(&etag, &n);
    snprintf(unquoted, sizeof(unquoted), "%.*s", (int)n, etag);
    snprintf(quoted, sizeof(quoted), "\"%s\"", unquoted);
    r = trial_put(t, "If-Match", quoted);
    bool quotes_refused = r == -ESTALE;
    if (quotes_refused)
        r = trial_put(t, "If-Match", unquoted);
    if (r == 0)
        record(t, S3_CAP_QUOTED_ETAGS, quotes_refused ? ZC_S3_REFUSED : ZC_S3_SUPPORTED);
    else if (r == -ESTALE)
        record(t, S3_CAP_PUT_IF_MATCH, ZC_S3_REFUSED);
    else
        record_failure(t, S3_CAP_PUT_IF_MATCH, r);
}

/* ---- multipart uploads to the trial object ---- */

/* A failure counts for the trial `which`. */
static bool upload_begin(struct trials *t, enum s3_capability which)
{
    zc_autobuf struct zc_buf query = {0};
    int r = trial_send(
        &t->client, (struct trial_request){.method = "POST", .key = t->key, .query = "uploads="});
    if (r < 0) {
        record_failure(t, which, r);
        return false;
    }
    zc_query_add(&query, "uploadId=", t->client.result.upload);
    t->upload = zc_buf_steal(&query);
    return t->upload != NULL;
}

static void upload_abort(struct trials *t)
{
    if (trial_delete(&t->client, t->key, t->upload) < 0)
        zc_error_set(&t->leftover, -ENOTEMPTY,
                     "the multipart upload to s3://%s/%.300s could not be aborted: %.400s",
                     t->client.s3->bucket, t->key, t->client.call.message.text);
    free(zc_steal_ptr(&t->upload));
}

/* Sends `request` as the first part of the open upload. */
static int upload_part(struct trials *t, struct trial_request request)
{
    zc_autofree char *query = zc_text_format("partNumber=1&%s", t->upload);
    request.method = "PUT";
    request.key = t->key;
    request.query = query;
    return query ? trial_send(&t->client, request) : -ENOMEM;
}

static void try_part_copy(struct trials *t)
{
    struct trial_request copy = {.source = t->source};
    if (!upload_begin(t, S3_CAP_PART_COPY))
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
    if (!upload_begin(t, which))
        return;
    int r = upload_part(t, (struct trial_request){.body = TRIAL_BODY});
    snprintf(line, sizeof(line), "%s\n", t->client.call.response.etag);
    zc_autofree char *parts = r == 0 ? s3_parts_xml(line, &len) : NULL;
    const struct trial_request complete = {.method = "POST",
                                           .key = t->key,
                                           .query = t->upload,
                                           .body = parts,
                                           .condition = {header, value}};
    if (parts)
        record_condition(t, which, trial_send(&t->client, complete));
    else
        record_failure(t, which, r < 0 ? r : -ENOMEM);
    upload_abort(t);
}

/* ---- the sequence ---- */

static int try_all(struct trials *t, struct zc_error *err)
{
    const struct trial_request copy = {.method = "PUT", .key = t->copy_key, .source = t->source};
    const struct trial_request delete = {
        .method = "DELETE", .key = t->key, .condition = {"If-Match", FALSE_ETAG}};
    /* A bucket policy may demand this precondition. */
    int r = trial_put(t, "If-None-Match", "*");
    bool needs_md5 = r < 0 && strstr(t->client.call.xml.message, "Content-MD5"); /* Object Lock */
    record(t, S3_CAP_UPLOAD_WITHOUT_MD5, needs_md5 ? ZC_S3_REFUSED : ZC_S3_SUPPORTED);
    if (needs_md5)
        r = trial_put(t, "If-None-Match", "*");
    if (r < 0 && s3_call_not_implemented(&t->client.call))
        r = trial_put(t, NULL, NULL);
    if (r < 0)
        return zc_error_set(err, r, "%s", t->client.call.message.text);
    record_condition(t, S3_CAP_PUT_IF_NONE_MATCH, trial_put(t, "If-None-Match", "*"));
    r = trial_put(t, "If-Match", FALSE_ETAG);
    record_condition(t, S3_CAP_PUT_IF_MATCH, r);
    if (r == -ESTALE)
        try_true_etag(t);
    record_feature(t, S3_CAP_OBJECT_COPY, trial_send(&t->client, copy));
    try_part_copy(t);
    try_completion(t, S3_CAP_COMPLETE_IF_NONE_MATCH, "If-None-Match", "*");
    try_completion(t, S3_CAP_COMPLETE_IF_MATCH, "If-Match", FALSE_ETAG);
    record_condition(t, S3_CAP_DELETE_IF_MATCH, trial_send(&t->client, delete));
    return 0;
}

static void clean_up(struct trials *t, const char *key)
{
    if (trial_delete(&t->client, key, NULL) < 0)
        zc_error_set(&t->leftover, -ENOTEMPTY, "s3://%s/%.300s could not be deleted: %.400s",
                     t->client.s3->bucket, key, t->client.call.message.text);
}

int zc_s3_test_capabilities(struct zc_backend *be, const char *path, zc_s3_trial_fn *fn, void *user,
                            struct zc_error *err)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    zc_autofree char *key = s3_key(s, path);
    zc_autofree char *copy_key = key ? zc_text_format("%s-copy", key) : NULL;
    zc_autofree char *source = key ? s3_copy_source(s, key) : NULL;
    if (!copy_key || !source)
        return zc_error_set(err, -ENOMEM, "out of memory");
    struct trials t = {.client.s3 = s, .key = key, .copy_key = copy_key, .source = source};
    int r = try_all(&t, err);
    clean_up(&t, copy_key);
    clean_up(&t, key);
    if (r == 0)
        report(&t, fn, user);
    trial_client_free(&t.client);
    if (t.leftover.code)
        *err = t.leftover;
    return t.leftover.code ? t.leftover.code : r;
}
