/* SPDX-License-Identifier: Apache-2.0 */
/* The uploads, copies and deletions of Cloud Storage's JSON API. compose.c completes multipart uploads,
 * whose parts are temporary objects. */
#include "backend/gcs/internal.h"

#include "base/json.h"

#include <errno.h>

#define WRITE_BOUNDARY_BYTES 16
#define WRITE_RESERVED ".well-known/acme-challenge/"

static const char *write_name_problem(const char *key)
{
    if (strpbrk(key, "\r\n"))
        return "Google allows no line breaks in names";
    if (strncmp(key, WRITE_RESERVED, strlen(WRITE_RESERVED)) == 0)
        return "Google reserves the prefix " WRITE_RESERVED;
    return gcs_is_part(key) ? "it is the name of a temporary object" : NULL;
}

/* The parameter "generation" would destroy a version in a bucket that keeps versions. */
static void write_request_delete(struct http_call *c, const char *key, const char *version)
{
    gcs_url(c, "/o/", key);
    gcs_add_condition(c, version);
}

/* ---- uploads ---- */

static void write_start_upload(struct cloud_write *w, const char *type)
{
    http_call_init(&w->call, &w->op, HTTP_CALL_POST);
    w->call.sends_file = true;
    gcs_url(&w->call, "/o", "");
    zc_query_add(&w->call.url, "&uploadType=", type);
}

/* The body is a MIME document with the object's resource and its bytes. */
static void write_put(struct cloud_write *w)
{
    struct http_call *c = &w->call;
    char boundary[2 * WRITE_BOUNDARY_BYTES + 1], crc32c[S3_CHECKSUM_TEXT];
    int r = cloud_random_hex(boundary, WRITE_BOUNDARY_BYTES);
    s3_checksum_encode(&w->checksum, crc32c);
    if (r == 0 && json_object_update_new(
                      w->properties, json_pack("{s:s,s:s}", "name", w->key, "crc32c", crc32c)) < 0)
        r = -EILSEQ;
    if (r < 0) {
        cloud_write_end(w, r);
        return;
    }
    write_start_upload(w, "multipart");
    gcs_add_condition(c, w->condition);
    http_call_header(c, "Content-Type: multipart/related; boundary=%s", boundary);
    zc_buf_addf(&c->text, "--%s\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n",
                boundary);
    gcs_add_document(c, json_incref(w->properties));
    zc_buf_addf(&c->text, "\r\n--%s\r\nContent-Type: %s\r\n\r\n", boundary,
                zc_json_text(w->properties, "contentType"));
    zc_buf_addf(&c->trailer, "\r\n--%s--\r\n", boundary);
    cloud_write_publish(w, cloud_write_succeed);
}

/* Nothing refers to a part before this check, so it does not rely on the store's verification. */
static int write_check_part(struct http_call *c)
{
    struct cloud_write *w = cloud_write_of(c);
    char crc32c[S3_CHECKSUM_TEXT];
    int r = cloud_check_lookup(c, &w->written);
    s3_checksum_encode(&w->checksum, crc32c);
    if (r == 0 && c->http.status == 200 && strcmp(crc32c, w->written.crc32c) != 0)
        return zc_error_set(&c->message, -EAGAIN, "the stored part does not match its checksum");
    return r;
}

static void write_put_part(struct cloud_write *w)
{
    struct http_call *c = &w->call;
    char crc32c[S3_CHECKSUM_TEXT];
    int r = cloud_random_hex(w->part, GCS_PART_DIGITS / 2);
    zc_autofree char *key = gcs_part_key(w, w->part);
    if (r < 0 || !key) {
        cloud_write_end(w, r < 0 ? r : -ENOMEM);
        return;
    }
    s3_checksum_encode(&w->checksum, crc32c);
    write_start_upload(w, "media");
    zc_query_add(&c->url, "&name=", key);
    http_call_header(c, "Content-Type: application/octet-stream");
    http_call_header(c, "X-Goog-Hash: crc32c=%s", crc32c);
    cloud_write_send(w, write_check_part, cloud_upload_part_end);
}

/* ---- copies ---- */

static int write_check_rewrite(struct http_call *c)
{
    struct cloud_write *w = cloud_write_of(c);
    if (c->http.status != 200)
        return cloud_check_status(c);
    free(zc_steal_ptr(&w->page.next_token));
    return cloud_check_parsed(c, gcs_parse_rewrite(c, &w->written, &w->page.next_token));
}

static void write_copy_target_found(struct cloud_write *w, int err)
{
    if (err == 0)
        err = zc_error_set(&w->call.message, -EEXIST, "another client has written this name");
    else if (err == -ENOENT)
        err = zc_error_set(&w->call.message, -ESTALE, "the source has changed in the store");
    cloud_write_end(w, err);
}

static void write_rewrite(struct cloud_write *w);

static void write_rewritten(struct cloud_write *w, int err)
{
    const char *token = w->page.next_token;
    if (err == 0 && token)
        err = zc_paging_advance(&w->page.paging, token, 0, "", &w->call.message);
    if (err == -ESTALE && w->condition) /* the response does not say which condition has failed */
        cloud_write_lookup(w, w->key, write_copy_target_found);
    else if (err < 0)
        cloud_write_end(w, err);
    else if (token)
        write_rewrite(w);
    else
        cloud_write_succeed(w);
}

/* With an empty resource in the body, the copy gets the properties and the mark of its source. A copy
 * between storage classes or encryption keys takes several requests. */
static void write_rewrite(struct cloud_write *w)
{
    struct http_call *c = &w->call;
    http_call_init(c, &w->op, HTTP_CALL_POST);
    c->slow = true;
    gcs_url_path(c, "/o/", w->source);
    zc_query_add(&c->url, "/rewriteTo/b/", cloud_bucket_of(&w->op)->name);
    zc_query_add(&c->url, "/o/", w->key);
    gcs_url_query(c);
    gcs_add_condition(c, w->condition);
    zc_query_add(&c->url, "&ifSourceGenerationMatch=", w->op.req->version);
    if (w->page.next_token)
        zc_query_add(&c->url, "&rewriteToken=", w->page.next_token);
    http_call_header(c, "Content-Type: application/json");
    gcs_add_document(c, w->properties ? json_incref(w->properties) : json_object());
    cloud_write_send(w, write_check_rewrite, write_rewritten);
}

static void write_copy_source_found(struct cloud_write *w, int err)
{
    if (err == 0) {
        json_auto_t *old = gcs_response_json(&w->call);
        w->properties = old ? cloud_properties_inherit(old, ZC_KEEP_BYTES, true) : NULL;
        err = cloud_properties_complete(w->properties, w->key, w->op.req->mark);
    }
    if (err < 0)
        cloud_write_end(w, err);
    else
        write_rewrite(w);
}

/* A resource in the body replaces all properties, so a copy with a new mark has to repeat the others. */
static void write_copy(struct cloud_write *w)
{
    if (w->op.req->mark[0])
        cloud_write_lookup(w, w->source, write_copy_source_found);
    else
        write_rewrite(w);
}

const struct cloud_write_api gcs_write_api = {
    .checksum = "crc32c",
    .name_problem = write_name_problem,
    .parse_properties = gcs_response_json,
    .parse_written = gcs_parse_lookup,
    .request_delete = write_request_delete,
    .put = write_put,
    .put_part = write_put_part,
    .finish = gcs_compose,
    .copy = write_copy,
    .abort = gcs_delete_parts,
};
