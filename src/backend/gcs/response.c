/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers for the responses of Cloud Storage's JSON API. */
#include "backend/gcs/internal.h"

#include "backend/aws/text.h"
#include "base/json.h"
#include "base/units.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

json_t *gcs_response_json(const struct http_call *c)
{
    return json_loadb(c->body.p, c->body.len, 0, NULL);
}

/* The error of a download is plain text, so only its headers identify the service. */
bool gcs_has_evidence(const struct http_call *c)
{
    json_auto_t *body = gcs_response_json(c);
    return http_response_header(c, "X-GUploader-UploadID")[0] ||
           strncmp(zc_json_text(body, "kind"), "storage#", strlen("storage#")) == 0 ||
           (c->http.status >= 400 &&
            zc_json_count(body, "error.code") == (uint64_t)c->http.status &&
            json_is_string(zc_json_at(body, "error.message")));
}

/* Causes of refused writes. Each is identified by the error's reason or by words of its message. */
static const struct refusal {
    const char *reason, *words;
    const char *cause, *remedy;
    bool protects; /* the object may be created, but not replaced or deleted */
} refusals[] = {
    {"insufficientPermissions", "scope(s) are not authorized",
     "the token's scope does not allow writes",
     "give the VM or node pool the access scope cloud-platform or storage-rw, or pass "
     "--gcs-credentials FILE"},
    {"retentionPolicyNotMet", "and cannot be deleted",
     "a retention policy or a hold protects the object",
     "release the hold, or wait until the retention period ends", .protects = true},
    {"objectUnderActiveHold", "is under active", "a hold protects the object", "release the hold",
     .protects = true},
    {"orgPolicyConstraintFailed", "violates constraint", "an organization policy forbids the write",
     "give the bucket defaults that satisfy the policy"},
};

static const char *response_reason(const json_t *body)
{
    return zc_json_text(json_array_get(zc_json_at(body, "error.errors"), 0), "reason");
}

/* Throttling has the status 429, or 403 with a reason such as userRateLimitExceeded. The error of a
 * download has no reason, but the same words. */
static bool response_is_throttled(const struct http_call *c, const json_t *body, const char *text)
{
    if (c->http.status != 403)
        return c->http.status == 429;
    if (body)
        return strcasestr(response_reason(body), "rateLimitExceeded");
    return strcasestr(text, "rate limit");
}

/* Returns the result for an error that only writes have, or 0. */
static int response_write_error(struct http_call *c, const json_t *body, const char *text)
{
    const char *reason = response_reason(body);
    int status = c->http.status;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(refusals) && (status == 403 || status == 412); i++) {
        if (strcmp(reason, refusals[i].reason) != 0 && !strstr(text, refusals[i].words))
            continue;
        if (refusals[i].protects)
            return cloud_error_protected(c, refusals[i].cause, text, refusals[i].remedy);
        return cloud_error_refused(c, refusals[i].cause, text, refusals[i].remedy);
    }
    if (status == 403 && strcasestr(reason, "quotaExceeded"))
        return zc_error_set(&c->message, -EDQUOT,
                            "a quota is used up (%.400s): delete files, or raise the quota", text);
    if (status == 412)
        return zc_error_set(&c->message, -ESTALE, "the file has changed in the store");
    if (response_is_throttled(c, body, text) && strstr(text, "object mutation operations"))
        return zc_error_set(&c->message, -EBUSY,
                            "Google allows one write per second to a name: write it less often");
    if (status == 409 && c->kind == HTTP_CALL_DELETE && strstr(text, "not empty"))
        return zc_error_set(&c->message, -EEXIST, "the directory is not empty");
    if (status == 400 && c->sends_file && strcasestr(text, "crc32c"))
        return zc_error_set(&c->message, -EAGAIN, "the data does not match its checksum");
    if (status == 409 || status == 410) /* a concurrent change, or an expired rewrite token */
        return zc_error_set(&c->message, -EAGAIN, "the write must be repeated: %.400s", text);
    return 0;
}

int gcs_error(struct http_call *c)
{
    json_auto_t *body = gcs_response_json(c);
    const char *text = body ? zc_json_text(body, "error.message") : c->body.p;
    int status = c->http.status;
    int r = http_call_writes(c) ? response_write_error(c, body, text) : 0;
    if (r < 0)
        return r;
    if (status == 403 && response_is_throttled(c, body, text))
        return zc_error_set(&c->message, -EAGAIN, "the store throttles requests: %.400s", text);
    if (status == 404 &&
        (c->kind == HTTP_CALL_LIST || strstr(text, "The specified bucket") == text))
        return cloud_error_no_bucket(c, "bucket");
    if (status == 404 && c->op->req->op == ZC_OP_FINISH)
        return zc_error_set(
            &c->message, -ENOENT,
            "a part of the upload is gone (%.400s): check the bucket's lifecycle rules", text);
    if (status == 404)
        return -ENOENT;
    if (c->kind == HTTP_CALL_DOWNLOAD && (status == 412 || status == 416))
        return -ESTALE;
    if (status == 400 && strcasestr(text, "requester pays"))
        return zc_error_set(&c->message, -EACCES,
                            "the bucket charges its readers: pass --gcs-billing-project PROJECT");
    if ((status == 401 || status == 403) && !c->keys)
        return zc_error_set(&c->message, -EACCES,
                            "the bucket is not public (%.400s): omit --no-sign-request, and give "
                            "credentials",
                            text);
    if (status == 401)
        return zc_error_set(&c->message, -EKEYREJECTED, "the store rejects the token of %s: %.400s",
                            c->keys->source, text);
    if (status != 403)
        return cloud_error(c, text);
    s3_creds_reload_if_changed(c->op->store->creds);
    return zc_error_set(
        &c->message, -EACCES, "access is denied to %s (%.400s): grant it roles/storage.%s",
        c->keys->source, text, cloud_bucket_of(c->op)->writable ? "objectUser" : "objectViewer");
}

static int response_version(const char *generation, struct cloud_object *out)
{
    uint64_t n;
    if (zc_parse_uint(generation, 1, INT64_MAX, &n) < 0)
        return -EBADMSG;
    snprintf(out->version, sizeof(out->version), "%" PRIu64, n);
    return 0;
}

/* The time is that of the generation, because `updated` also changes with the metadata. */
static int response_object(const json_t *object, struct cloud_object *out)
{
    const char *mark = zc_json_text(object, "metadata." CLOUD_MARK);
    uint64_t size;
    if (zc_parse_uint(zc_json_text(object, "size"), 0, INT64_MAX, &size) < 0)
        return -EBADMSG;
    s3_decode_time(zc_json_text(object, "timeCreated"), &out->exact_mtime_ns);
    out->attr = http_attr(out->version, size, out->exact_mtime_ns, false);
    out->is_part = gcs_is_part(zc_json_text(object, "name"));
    snprintf(out->mark, sizeof(out->mark), "%s", strlen(mark) < sizeof(out->mark) ? mark : "");
    snprintf(out->crc32c, sizeof(out->crc32c), "%s", zc_json_text(object, "crc32c"));
    return response_version(zc_json_text(object, "generation"), out);
}

/* Does an optional member have this type? Ignoring one of another type would hide files. */
static bool response_is_optional(const json_t *member, json_type type)
{
    return !member || json_is_null(member) || json_typeof(member) == type;
}

static int response_item(struct cloud_page *page, const json_t *item)
{
    const json_t *key = zc_json_at(item, "name");
    struct cloud_object object = {.attr = http_attr(NULL, 0, 0, false),
                                  .is_folder = page->lists_folders};
    if (!json_is_string(key) || (!page->lists_folders && response_object(item, &object) < 0))
        return -EBADMSG;
    if (page->skips_start && strcmp(json_string_value(key), page->start) == 0)
        return 0;
    return cloud_page_add(page, json_string_value(key), json_string_length(key), &object);
}

int gcs_parse_page(struct cloud_page *page, const char *p, size_t n)
{
    json_auto_t *body = json_loadb(p, n, JSON_ALLOW_NUL, NULL);
    const json_t *items = zc_json_at(body, "items"), *prefixes = zc_json_at(body, "prefixes");
    const json_t *token = zc_json_at(body, "nextPageToken");
    const char *kind = page->lists_folders ? "storage#folders" : "storage#objects";
    if (!zc_json_is(body, "kind", kind) || !response_is_optional(items, JSON_ARRAY) ||
        !response_is_optional(prefixes, JSON_ARRAY) || !response_is_optional(token, JSON_STRING))
        return -EBADMSG;
    for (size_t i = 0; i < json_array_size(prefixes) && !page->on_object; i++) {
        const json_t *key = json_array_get(prefixes, i);
        http_listing_add_prefix(&page->listing, json_string_value(key), json_string_length(key));
    }
    for (size_t i = 0; i < json_array_size(items); i++) {
        int r = response_item(page, json_array_get(items, i));
        if (r < 0)
            return r;
    }
    if (json_string_length(token) && !(page->next_token = strdup(json_string_value(token))))
        return -ENOMEM;
    return 0;
}

int gcs_parse_lookup(struct http_call *c, struct cloud_object *out)
{
    json_auto_t *body = gcs_response_json(c);
    if (!zc_json_is(body, "kind", "storage#object"))
        return -EBADMSG;
    return response_object(body, out);
}

int gcs_parse_rewrite(struct http_call *c, struct cloud_object *out, char **token)
{
    json_auto_t *body = gcs_response_json(c);
    if (!zc_json_is(body, "kind", "storage#rewriteResponse"))
        return -EBADMSG;
    if (zc_json_flag(body, "done"))
        return response_object(zc_json_at(body, "resource"), out);
    if (!zc_json_text(body, "rewriteToken")[0])
        return -EBADMSG;
    *token = strdup(zc_json_text(body, "rewriteToken"));
    return *token ? 0 : -ENOMEM;
}

int gcs_parse_download(struct http_call *c, struct cloud_object *out)
{
    const char *stored = http_response_header(c, "x-goog-stored-content-encoding");
    const char *sent = http_response_header(c, "Content-Encoding");
    const char *crc = strstr(http_response_header(c, "x-goog-hash"), "crc32c=");
    if (strcasestr(stored, "gzip") && !strcasestr(sent, "gzip")) {
        bool labelled_twice = strcasestr(http_response_header(c, "Content-Type"), "gzip");
        return zc_error_set(&c->message, labelled_twice ? -EIO : -EBADMSG,
                            "the object arrives decompressed: if both its content type and its "
                            "encoding are gzip, run 'gcloud storage objects update "
                            "--clear-content-encoding'; otherwise check for a proxy that removes "
                            "Accept-Encoding");
    }
    if (stored[0] && !strcasestr(stored, "gzip") && strcasestr(sent, "gzip"))
        return zc_error_set(&c->message, -EBADMSG,
                            "the response is not encoded like the stored object: check for a proxy "
                            "that compresses downloads");
    crc = crc ? crc + strlen("crc32c=") : "";
    snprintf(out->crc32c, sizeof(out->crc32c), "%.*s", (int)strcspn(crc, ", "), crc);
    return response_version(http_response_header(c, "x-goog-generation"), out);
}
