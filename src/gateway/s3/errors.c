/* SPDX-License-Identifier: Apache-2.0 */
/* S3 error responses. SDKs use the code to decide whether to retry, and show the message to the
 * user. */
#include "gateway/internal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static const struct {
    unsigned status;
    const char *code, *message;
} errors[GATEWAY_ERRORS] = {
    [GATEWAY_ACCESS_DENIED] = {403, "AccessDenied", "Access Denied"},
    [GATEWAY_BUCKET_EXISTS] = {409, "BucketAlreadyOwnedByYou", "The bucket already exists."},
    [GATEWAY_BAD_DIGEST] = {400, "BadDigest", "The data does not match its checksum."},
    [GATEWAY_BAD_SHA256] =
        {400, "XAmzContentSHA256Mismatch",
         "The provided 'x-amz-content-sha256' header does not match what was computed."},
    [GATEWAY_PARENT_IS_FILE] = {409, "InvalidRequest",
                                "A parent directory of this key is a file in the mount."},
    [GATEWAY_KEY_IS_DIRECTORY] = {409, "InvalidRequest", "This key is a directory in the mount."},
    [GATEWAY_MARKER_NOT_EMPTY] =
        {400, "InvalidRequest",
         "A key that ends with '/' is a directory in the mount, and must be empty."},
    [GATEWAY_FORM] = {501, "NotImplemented", "HTML form uploads are not supported. Use PutObject."},
    [GATEWAY_INCOMPLETE] = {400, "IncompleteBody",
                            "The body does not have the length that its headers declare."},
    [GATEWAY_INVALID_PART] =
        {400, "InvalidPart",
         "A listed part was not uploaded, or its ETag or checksum does not match."},
    [GATEWAY_INVALID_PART_ORDER] = {400, "InvalidPartOrder",
                                    "The list of parts is not in ascending order."},
    [GATEWAY_KEY_LONG] = {400, "KeyTooLongError", "The key has more than 1024 bytes."},
    [GATEWAY_KEY_INVALID] =
        {400, "InvalidArgument",
         "The key is not a valid path in the mount: each name between slashes must "
         "have 1 to 255 bytes of UTF-8, and be neither '.' nor '..'."},
    [GATEWAY_MALFORMED_XML] = {400, "MalformedXML",
                               "The body is not valid XML for this operation."},
    [GATEWAY_NO_LENGTH] = {411, "MissingContentLength",
                           "The request needs a Content-Length header."},
    [GATEWAY_NO_SHA256] = {400, "InvalidRequest",
                           "The header x-amz-content-sha256 is missing, so the signature does not "
                           "cover the body."},
    [GATEWAY_NO_UPLOAD] = {404, "NoSuchUpload", "The specified upload does not exist."},
    [GATEWAY_NO_LOCAL_UPLOAD] =
        {404, "NoSuchUpload",
         "The specified upload does not exist on this node. Its parts cannot be forwarded to this "
         "source, so send all its requests to the gateway that started it. With Spark or Hadoop on "
         "several nodes, set fs.s3a.committer.name=file."},
    [GATEWAY_TOO_LARGE] = {400, "EntityTooLarge", "The body or its metadata is too large."},
    [GATEWAY_BAD_KEY_ID] = {403, "InvalidAccessKeyId",
                            "The access key is not in the gateway's key file."},
    [GATEWAY_BAD_SIGNATURE] = {403, "SignatureDoesNotMatch",
                               "The signature does not match. Check the secret key, and whether "
                               "a proxy modifies the request."},
    [GATEWAY_INVALID_CHECKSUM] = {400, "InvalidRequest",
                                  "The value of a checksum header is invalid."},
    [GATEWAY_EXPIRED] = {403, "AccessDenied", "Request has expired"},
    [GATEWAY_INTERNAL] = {500, "InternalError", "The request failed. Try again."},
    [GATEWAY_INVALID_ARGUMENT] = {400, "InvalidArgument", "A parameter of the request is invalid."},
    [GATEWAY_INVALID_DIGEST] = {400, "InvalidDigest",
                                "The Content-MD5 you specified is not valid."},
    [GATEWAY_INVALID_RANGE] = {416, "InvalidRange", "The requested range is not satisfiable"},
    [GATEWAY_INVALID_REQUEST] = {400, "InvalidRequest", "The request is malformed."},
    [GATEWAY_INVALID_PART_NUMBER] = {416, "InvalidPartNumber",
                                     "The object does not have that part."},
    [GATEWAY_MALFORMED_AUTH] = {400, "AuthorizationHeaderMalformed",
                                "The authorization of the request is malformed."},
    [GATEWAY_MALFORMED_QUERY] = {400, "AuthorizationQueryParametersError",
                                 "A parameter that signs the URL is missing or invalid."},
    [GATEWAY_METHOD] = {405, "MethodNotAllowed",
                        "The method is not allowed against this resource."},
    [GATEWAY_NO_BUCKET] = {404, "NoSuchBucket", "The specified bucket does not exist"},
    [GATEWAY_NO_KEY] = {404, "NoSuchKey", "The specified key does not exist."},
    [GATEWAY_NOT_IMPLEMENTED] = {501, "NotImplemented",
                                 "The gateway does not support this operation."},
    [GATEWAY_UNSUPPORTED_SIGV2] =
        {400, "InvalidRequest",
         "The authorization mechanism you have provided is not supported. "
         "Please use AWS4-HMAC-SHA256."},
    [GATEWAY_PRECONDITION] = {412, "PreconditionFailed",
                              "At least one of the pre-conditions you specified did not hold"},
    [GATEWAY_COPY_TO_SELF] = {400, "InvalidRequest",
                              "A copy of an object to itself must replace its metadata."},
    [GATEWAY_SKEWED] =
        {403, "RequestTimeTooSkewed",
         "The difference between the request time and the current time is too large."},
    [GATEWAY_SLOW_DOWN] = {503, "SlowDown", "Please reduce your request rate."},
    [GATEWAY_TOO_SMALL] = {400, "EntityTooSmall",
                           "Each part except the last must be at least 5 MiB."},
    [GATEWAY_BUCKETS_FIXED] =
        {501, "NotImplemented",
         "Buckets are the sources of the mount. 'zcache source' adds and removes them."},
    [GATEWAY_MISSING_TRAILER] =
        {400, "MalformedTrailerError",
         "The checksum that x-amz-trailer announces did not follow the body."},
    [GATEWAY_UNKNOWN_CHECKSUM] =
        {400, "InvalidRequest",
         "The checksum algorithm is not supported. Use CRC32, CRC32C, "
         "CRC64NVME, MD5, SHA1, SHA256, SHA512, XXHASH64, XXHASH3 or XXHASH128."},
    [GATEWAY_UNVERIFIABLE_CHECKSUM] =
        {400, "InvalidRequest",
         "A checksum cannot be verified. Upload every part with a checksum "
         "of the same algorithm, and list the ETags that UploadPart "
         "returned. A full-object checksum must be a CRC."},
    [GATEWAY_WRONG_OBJECT_SIZE] =
        {400, "InvalidRequest", "x-amz-mp-object-size is not the total size of the listed parts."},
    [GATEWAY_UNSIGNED_HEADERS] =
        {403, "AccessDenied", "There were headers present in the request which were not signed"},
};

void gateway_count_error(struct zc_gateway_stats *s, unsigned status)
{
    switch (status) {
    case 403:
        zc_stat_count(&s->errors_403, 1);
        break;
    case 404:
        zc_stat_count(&s->errors_404, 1);
        break;
    case 412:
        zc_stat_count(&s->errors_412, 1);
        break;
    case 501:
        zc_stat_count(&s->errors_501, 1);
        break;
    case 503:
        zc_stat_count(&s->errors_503, 1);
        break;
    default:
        zc_stat_count(status >= 500 ? &s->errors_500 : &s->errors_400, 1);
    }
}

void gateway_respond_xml(struct gateway_req *r, struct zc_buf *xml)
{
    size_t n = xml->len;
    char *text = zc_buf_steal(xml);
    if (text)
        zc_server_bytes(r->q, 200, "application/xml", text, n);
}

/* Adds the server's time, with which the client corrects its clock. */
static void error_times(struct zc_buf *b)
{
    char now[32];
    gateway_iso_date(zc_wall_ns(), now);
    gateway_xml(b, "ServerTime", now);
    gateway_xml(b, "MaxAllowedSkewMilliseconds", "900000");
}

static void error_document(struct gateway_req *r, unsigned status, const char *code,
                           const char *message, struct zc_buf *b)
{
    gateway_count_error(&r->g->stats, status);
    zc_buf_adds(b, "<Error>");
    gateway_xml(b, "Code", code);
    gateway_xml(b, "Message", message);
    if (strcmp(code, "RequestTimeTooSkewed") == 0)
        error_times(b);
    if (status == 416) /* The AWS CRT recognizes an empty object by this element. */
        zc_buf_addf(b, "<ActualObjectSize>%" PRIu64 "</ActualObjectSize>", r->size);
    if (r->target.path)
        gateway_xml(b, "Resource", r->target.path);
    gateway_xml(b, "RequestId", r->id);
    zc_buf_adds(b, "</Error>");
}

void gateway_fail_as(struct gateway_req *r, unsigned status, const char *code, const char *message)
{
    struct zc_buf b = {0};
    char range[40];
    zc_buf_adds(&b, GATEWAY_XML);
    error_document(r, status, code, message, &b);
    size_t n = b.len;
    char *text = zc_buf_steal(&b);
    if (!text)
        return;
    zc_server_bytes(r->q, status, "application/xml", text, n);
    if (status == 416 && strcmp(r->q->method, "PUT") != 0) {
        snprintf(range, sizeof(range), "bytes */%" PRIu64, r->size);
        zc_server_header(r->q, "Content-Range", range);
    }
}

void gateway_fail_late(struct gateway_req *r, enum gateway_error e, struct zc_buf *b)
{
    error_document(r, errors[e].status, errors[e].code, errors[e].message, b);
}

void gateway_fail(struct gateway_req *r, enum gateway_error e)
{
    gateway_fail_as(r, errors[e].status, errors[e].code, errors[e].message);
}

void gateway_error_xml(struct zc_buf *b, enum gateway_error e)
{
    gateway_xml(b, "Code", errors[e].code);
    gateway_xml(b, "Message", errors[e].message);
}

enum gateway_error gateway_error_of_write(int err)
{
    switch (err) {
    case -EISDIR:
        return GATEWAY_KEY_IS_DIRECTORY;
    case -ENOTDIR:
        return GATEWAY_PARENT_IS_FILE;
    case -EFBIG:
        return GATEWAY_TOO_LARGE;
    case -ENOTSUP:
        return GATEWAY_NOT_IMPLEMENTED;
    case -EILSEQ:
    case -EINVAL:
    case -ENAMETOOLONG:
        return GATEWAY_KEY_INVALID;
    default:
        return gateway_error_of(err);
    }
}

enum gateway_error gateway_error_of_upload(const char *upload, int err)
{
    if (err != -ENOENT)
        return gateway_error_of_write(err);
    return upload && *upload == GATEWAY_LOCAL_UPLOAD ? GATEWAY_NO_LOCAL_UPLOAD : GATEWAY_NO_UPLOAD;
}

enum gateway_error gateway_error_of(int err)
{
    switch (err) {
    case 0:
        return GATEWAY_OK;
    case -EINPROGRESS:
        return GATEWAY_DEFER;
    case -ENOENT:
    case -ENOTDIR:
    case -EISDIR:
    case -ENAMETOOLONG:
    case -EILSEQ:
        return GATEWAY_NO_KEY;
    case -EACCES:
    case -EPERM:
        return GATEWAY_ACCESS_DENIED;
    case -EROFS:
        return GATEWAY_METHOD;
    case -EEXIST:
    case -ESTALE:
        return GATEWAY_PRECONDITION;
    case -EAGAIN:
    case -EBUSY:
    case -ETIMEDOUT:
    case -ECONNREFUSED:
    case -ECONNRESET:
    case -EHOSTUNREACH:
    case -EREMOTE:
    case -EKEYEXPIRED:
    case -ESHUTDOWN:
    case -ECANCELED:
        return GATEWAY_SLOW_DOWN;
    default:
        return GATEWAY_INTERNAL;
    }
}
