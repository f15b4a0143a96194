/* SPDX-License-Identifier: Apache-2.0 */
/* The interpretation of Blob Storage's response headers and errors. */
#include "backend/azure/internal.h"

#include "backend/aws/error.h"
#include "backend/aws/text.h"
#include "base/date.h"

#include <stdio.h>
#include <strings.h>

#define RESPONSE_SKEW_NS (600 * ZC_NS_PER_S) /* Azure allows 15 minutes */
#define RESPONSE_IMMUTABLE "BlobImmutableDueTo"

bool azure_has_evidence(const struct http_call *c)
{
    return http_response_header(c, "x-ms-request-id")[0] ||
           http_response_header(c, "x-ms-error-code")[0];
}

static int64_t response_time(const char *text)
{
    int64_t ns = 0;
    zc_date_parse(text, strlen(text), &ns);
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
    bool writable = cloud_bucket_of(c->op)->writable;
    const char *remedy = writable ? "grant it the role Storage Blob Data Contributor"
                                  : "grant it the role Storage Blob Data Reader";
    int r = -EKEYREJECTED;
    if (response_correct_clock(c))
        return zc_error_set(&c->message, -EAGAIN, "this machine's clock differs from the store's");
    if (strcmp(c->keys->id, AZURE_SAS) == 0)
        remedy = writable ? "use a valid SAS with the permissions read, write, delete and list"
                          : "use a valid SAS with the permissions read and list";
    else if (strcmp(c->keys->id, AZURE_SHARED_KEY) == 0)
        remedy = "check the key";
    else if (strstr(description, "AuthorizationPermissionMismatch"))
        r = -EACCES;
    s3_creds_reload_if_changed(c->op->store->creds);
    return zc_error_set(&c->message, r,
                        "access is denied to %s (%s): %s, and check the account's firewall",
                        c->keys->source, description, remedy);
}

/* Causes of refused writes, by the start of the error code. */
static const struct refusal {
    const char *code, *cause, *remedy;
} refusals[] = {
    {"Lease", "another client holds a lease on the blob",
     "wait for that client, or run 'az storage blob lease break'"},
    {"SnapshotsPresent", "the blob has snapshots", "delete them with 'az storage blob delete'"},
    {"BlobOperationNotSupported", "the file was written through the Data Lake API",
     "delete it before you write it"},
    {"InvalidBlobType", "the blob is not a block blob", "delete it before you write it"},
    {"BlockCountExceedsLimit", "the blob has too many uncommitted blocks",
     "delete it, or use another name"},
    {"InsufficientAccountPermissions", "the account allows no writes",
     "use its primary endpoint, and check its subscription"},
};

/* Errors of writes that the layers above resolve. */
static const struct {
    const char *code;
    int err;
} write_errors[] = {
    {"ConditionNotMet", -ESTALE},       {"TargetConditionNotMet", -ESTALE},
    {"SourceConditionNotMet", -ESTALE}, {"BlobAlreadyExists", -EEXIST},
    {"PathAlreadyExists", -EEXIST},     {"DirectoryIsNotEmpty", -EEXIST},
    {"PathConflict", -ENOTDIR},         {"Crc64Mismatch", -EAGAIN},
    {"RequestBodyTooLarge", -EFBIG},
};

/* The status is the one that the service got from the source. If it cannot read the source, as behind
 * a firewall, the bytes pass through this machine instead. That download also finds a missing source. */
static int response_source_error(int status)
{
    if (status == 412 || status == 416)
        return -ESTALE;
    return status == 503 ? -EAGAIN : -ENOTSUP;
}

/* Returns the result for an error that only writes have, or 0. */
static int response_write_error(struct http_call *c, const char *code, const char *description)
{
    enum zc_op op = c->op->req->op;
    bool bad_blocks =
        strcmp(code, "InvalidBlockList") == 0 || strcmp(code, "InvalidBlobOrBlock") == 0;
    int r = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(refusals); i++) {
        if (strncmp(code, refusals[i].code, strlen(refusals[i].code)) == 0)
            return cloud_error_refused(c, refusals[i].cause, description, refusals[i].remedy);
    }
    if (strncmp(code, RESPONSE_IMMUTABLE, strlen(RESPONSE_IMMUTABLE)) == 0)
        return cloud_error_protected(c, "a retention policy or a legal hold protects the blob",
                                     description,
                                     "clear the hold, or wait until the retention period ends");
    if (bad_blocks && op == ZC_OP_FINISH)
        return zc_error_set(
            &c->message, -ENOENT,
            "the uploaded blocks are gone (%s): let only one client at a time write "
            "this name",
            description);
    if (bad_blocks && op == ZC_OP_PART)
        r = -EILSEQ;
    else if (strcmp(code, "BlobNotFound") == 0 && op == ZC_OP_FINISH)
        r = -ESTALE;
    else if (strcmp(code, "CannotVerifyCopySource") == 0)
        r = response_source_error(c->http.status);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(write_errors); i++) {
        if (strcmp(code, write_errors[i].code) == 0)
            r = write_errors[i].err;
    }
    return r < 0 ? zc_error_set(&c->message, r, "the store refuses the write: %s", description) : 0;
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
    int r = http_call_writes(c) ? response_write_error(c, code, description) : 0;
    if (r < 0)
        return r;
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

int azure_parse_written(struct http_call *c, struct cloud_object *out)
{
    const struct zc_req *req = c->op->req;
    if (!azure_has_evidence(c) || c->http.status != 201)
        return -EBADMSG;
    out->attr = http_attr(out->version, req->op == ZC_OP_FINISH ? req->size : req->len,
                          response_time(http_response_header(c, "Last-Modified")), false);
    return azure_version(http_response_header(c, "ETag"), out);
}

int azure_parse_lookup(struct http_call *c, struct cloud_object *out)
{
    if (azure_parse_download(c, out) < 0 || c->http.content_length < 0)
        return -EBADMSG;
    const char *mark = http_response_header(c, "x-ms-meta-zcache_id");
    bool marked = strcasecmp(http_response_header(c, "x-ms-meta-" AZURE_FOLDER), "true") == 0;
    out->is_folder = strcmp(http_response_header(c, "x-ms-resource-type"), "directory") == 0;
    out->is_leaf = strcmp(http_response_header(c, "x-ms-resource-type"), "file") == 0;
    out->exact_mtime_ns = response_time(http_response_header(c, "Last-Modified"));
    snprintf(out->mark, sizeof(out->mark), "%s", strlen(mark) < sizeof(out->mark) ? mark : "");
    if ((marked || out->is_folder) && c->http.content_length == 0)
        out->attr = http_attr(NULL, 0, 0, false);
    else
        out->attr = http_attr(out->version, (uint64_t)c->http.content_length, out->exact_mtime_ns,
                              strcmp(http_response_header(c, "x-ms-access-tier"), "Archive") == 0);
    return 0;
}
