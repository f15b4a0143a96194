/* SPDX-License-Identifier: Apache-2.0 */
/* The interpretation of Blob Storage's response headers and errors. */
#include "backend/azure/internal.h"

#include "backend/aws/error.h"
#include "backend/aws/text.h"

#include <stdio.h>
#include <strings.h>

#define RESPONSE_SKEW_NS (600 * ZC_NS_PER_S) /* Azure allows 15 minutes */

bool azure_has_evidence(const struct http_call *c)
{
    return http_response_header(c, "x-ms-request-id")[0] ||
           http_response_header(c, "x-ms-error-code")[0];
}

static int64_t response_time(const char *text)
{
    int64_t ns = 0;
    s3_text_date(text, strlen(text), &ns);
    return ns;
}

/* If the request's date was far from the store's, dates later requests by the store's clock. */
static bool response_correct_clock(const struct http_call *c)
{
    int64_t sent = response_time(http_request_header(c, "x-ms-date"));
    int64_t theirs = response_time(c->http.date);
    if (!sent || !theirs || llabs(theirs - sent) < RESPONSE_SKEW_NS)
        return false;
    atomic_store(&azure_of(c->op->store)->skew_ns, theirs - zc_wall_ns());
    return true;
}

/* Any denial may be due to stale credentials, except that a new token would have the same roles. */
static int response_denied(struct http_call *c, const char *description)
{
    const char *remedy = "grant it the role Storage Blob Data Reader";
    int r = -EKEYREJECTED;
    if (response_correct_clock(c))
        return zc_error_set(&c->message, -EAGAIN, "this machine's clock differs from the store's");
    if (strcmp(c->keys->id, AZURE_SAS) == 0)
        remedy = "use a valid SAS with the permissions read and list";
    else if (strcmp(c->keys->id, AZURE_SHARED_KEY) == 0)
        remedy = "check the key";
    else if (strstr(description, "AuthorizationPermissionMismatch"))
        r = -EACCES;
    s3_creds_reload_if_changed(c->op->store->creds);
    return zc_error_set(&c->message, r,
                        "access is denied to %s (%s): %s, and check the account's firewall",
                        c->keys->source, description, remedy);
}

int azure_error(struct http_call *c)
{
    struct s3_xml_error xml = {0}; /* Azure's error document has the same elements as S3's */
    char description[400];
    int status = c->http.status;
    s3_xml_error_parse(c->body.p, c->body.len, &xml);
    const char *code = http_response_header(c, "x-ms-error-code");
    char *trailer = strstr(xml.message, "RequestId:");
    if (!code[0])
        code = xml.code;
    if (trailer && trailer > xml.message)
        trailer[-1] = '\0';
    snprintf(description, sizeof(description), "%.80s%s%.300s", code, xml.message[0] ? ": " : "",
             xml.message);

    bool denied = status == 401 || status == 403 || strcmp(code, "InvalidAuthenticationInfo") == 0;
    if (strcmp(code, "BlobNotFound") == 0 && c->kind != HTTP_CALL_LIST)
        return -ENOENT;
    if (strcmp(code, "ContainerNotFound") == 0)
        return cloud_error_no_bucket(c, "container");
    if (c->kind == HTTP_CALL_DOWNLOAD && (status == 412 || status == 416))
        return -ESTALE;
    if (strcmp(code, "BlobArchived") == 0 || strcmp(code, "BlobBeingRehydrated") == 0)
        return zc_error_set(&c->message, -EACCES,
                            "the blob is archived: rehydrate it with 'az storage blob set-tier'");
    if (!c->keys && (denied || strcmp(code, "ResourceNotFound") == 0 ||
                     strcmp(code, "PublicAccessNotPermitted") == 0))
        return zc_error_set(&c->message, -EACCES,
                            "the container is missing or not public (%s): omit --no-sign-request, "
                            "and give credentials",
                            description);
    return denied ? response_denied(c, description) : cloud_error(c, description);
}

int azure_version(const char *etag, struct cloud_object *out)
{
    size_t n = strlen(etag);
    s3_text_etag(&etag, &n);
    snprintf(out->version, sizeof(out->version), "%.*s", (int)n, etag);
    return n <= ZC_VERSION_MAX && s3_token_ok(out->version, n) ? 0 : -EBADMSG;
}

int azure_parse_download(struct http_call *c, struct cloud_object *out)
{
    if (!http_response_header(c, "x-ms-blob-type")[0])
        return -EBADMSG;
    return azure_version(http_response_header(c, "ETag"), out);
}

int azure_parse_lookup(struct http_call *c, struct cloud_object *out)
{
    if (azure_parse_download(c, out) < 0 || c->http.content_length < 0)
        return -EBADMSG;
    bool marked = strcasecmp(http_response_header(c, "x-ms-meta-hdi_isfolder"), "true") == 0 ||
                  strcmp(http_response_header(c, "x-ms-resource-type"), "directory") == 0;
    if (marked && c->http.content_length == 0)
        out->attr = http_attr(NULL, 0, 0, false);
    else
        out->attr = http_attr(out->version, (uint64_t)c->http.content_length,
                              response_time(http_response_header(c, "Last-Modified")),
                              strcmp(http_response_header(c, "x-ms-access-tier"), "Archive") == 0);
    return 0;
}
