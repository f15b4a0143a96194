/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers for the responses of Cloud Storage's JSON API. */
#include "backend/gcs/internal.h"

#include "backend/aws/text.h"
#include "base/json.h"
#include "base/units.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

static json_t *response_json(const struct http_call *c)
{
    return json_loadb(c->body.p, c->body.len, 0, NULL);
}

/* The error of a download is plain text, so only its headers identify the service. */
bool gcs_has_evidence(const struct http_call *c)
{
    json_auto_t *body = response_json(c);
    return http_response_header(c, "X-GUploader-UploadID")[0] ||
           strncmp(zc_json_text(body, "kind"), "storage#", strlen("storage#")) == 0 ||
           (c->http.status >= 400 &&
            zc_json_count(body, "error.code") == (uint64_t)c->http.status &&
            json_is_string(zc_json_at(body, "error.message")));
}

int gcs_error(struct http_call *c)
{
    json_auto_t *body = response_json(c);
    const char *text = body ? zc_json_text(body, "error.message") : c->body.p;
    int status = c->http.status;
    if (status == 404 &&
        (c->kind == HTTP_CALL_LIST || strstr(text, "The specified bucket") == text))
        return cloud_error_no_bucket(c, "bucket");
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
    return zc_error_set(&c->message, -EACCES,
                        "access is denied to %s (%.400s): grant it roles/storage.objectViewer",
                        c->keys->source, text);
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
    uint64_t size;
    int64_t mtime_ns = 0;
    if (zc_parse_uint(zc_json_text(object, "size"), 0, INT64_MAX, &size) < 0)
        return -EBADMSG;
    s3_decode_time(zc_json_text(object, "timeCreated"), &mtime_ns);
    out->attr = http_attr(out->version, size, mtime_ns, false);
    return response_version(zc_json_text(object, "generation"), out);
}

/* Does an optional member have this type? Ignoring one of another type would hide files. */
static bool response_is_optional(const json_t *member, json_type type)
{
    return !member || json_is_null(member) || json_typeof(member) == type;
}

int gcs_parse_page(struct cloud_page *page, const char *p, size_t n)
{
    json_auto_t *body = json_loadb(p, n, JSON_ALLOW_NUL, NULL);
    const json_t *items = zc_json_at(body, "items"), *prefixes = zc_json_at(body, "prefixes");
    const json_t *token = zc_json_at(body, "nextPageToken");
    if (!zc_json_is(body, "kind", "storage#objects") || !response_is_optional(items, JSON_ARRAY) ||
        !response_is_optional(prefixes, JSON_ARRAY) || !response_is_optional(token, JSON_STRING))
        return -EBADMSG;
    for (size_t i = 0; i < json_array_size(prefixes); i++) {
        const json_t *key = json_array_get(prefixes, i);
        http_listing_add_prefix(&page->listing, json_string_value(key), json_string_length(key));
    }
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i), *key = zc_json_at(item, "name");
        struct cloud_object object;
        if (!json_is_string(key) || response_object(item, &object) < 0)
            return -EBADMSG;
        if (!page->skips_start || strcmp(json_string_value(key), page->start) != 0)
            http_listing_add_object(&page->listing, json_string_value(key), json_string_length(key),
                                    &object.attr);
    }
    if (json_string_length(token) && !(page->next_token = strdup(json_string_value(token))))
        return -ENOMEM;
    return 0;
}

int gcs_parse_lookup(struct http_call *c, struct cloud_object *out)
{
    json_auto_t *body = response_json(c);
    if (!zc_json_is(body, "kind", "storage#object"))
        return -EBADMSG;
    return response_object(body, out);
}

int gcs_parse_download(struct http_call *c, struct cloud_object *out)
{
    const char *stored = http_response_header(c, "x-goog-stored-content-encoding");
    const char *sent = http_response_header(c, "Content-Encoding");
    const char *crc = strstr(http_response_header(c, "x-goog-hash"), "crc32c=");
    if (stored[0] && !strcasestr(stored, "gzip") != !strcasestr(sent, "gzip"))
        return zc_error_set(&c->message, -EBADMSG,
                            "the response is not encoded like the stored object: check for a proxy "
                            "that compresses downloads or removes Accept-Encoding");
    crc = crc ? crc + strlen("crc32c=") : "";
    snprintf(out->crc32c, sizeof(out->crc32c), "%.*s", (int)strcspn(crc, ", "), crc);
    return response_version(http_response_header(c, "x-goog-generation"), out);
}
