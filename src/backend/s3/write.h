/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write operations of the S3 backend, and the parser for their responses. Related headers:
 * body.h (request bodies), copy.h (server-side copies), properties.h (object properties) and
 * precondition.h.
 */
#ifndef ZC_BACKEND_S3_WRITE_H
#define ZC_BACKEND_S3_WRITE_H

#include "backend/s3/body.h"

#define S3_PUT_MAX (16 * ZC_MIB)
#define S3_WRITE_PART (16 * ZC_MIB)
#define S3_WRITE_PART_MAX (4096 * ZC_MIB) /* S3 allows 5 GiB */
#define S3_PART_COUNT_MAX 10000

/* Fewer bytes add little to the time of a request, and an upload is the simpler one for a store. */
#define S3_SELF_COPY_MIN (64 * ZC_KIB)

/* Returns true for a PUT that self_copy.h replaces, if the store allows that. */
static inline bool s3_write_prefers_copy(const struct zc_req *req)
{
    return req->op == ZC_OP_PUT && req->same_bytes && req->len >= S3_SELF_COPY_MIN;
}

/* ---- write_response.c ---- */

/* The parsed body of a successful response. Absent elements are "" or 0. */
struct s3_result {
    char upload[2050]; /* UploadId */
    char etag[ZC_VERSION_MAX + 1];
    int64_t modified_ns;
};
/* Parses a response body. Returns 0, or -EBADMSG unless it is a complete success document. */
int s3_result_parse(const char *p, size_t n, struct s3_result *out);
/* A data callback for a call: buffers the response body for s3_result_of. */
int s3_result_data(struct s3_call *c, const void *p, size_t n);
/* Parses the buffered body of a 2xx response, which may still be an error document. Returns 0, or a
 * negative errno and sets the call's error message. */
int s3_result_of(struct s3_call *c, struct s3_result *out);
/* Returns true if the outcome of a failed write is unknown: the store may have carried it out, or
 * may still do so. An error from the store itself is definite, and so is a proxy's redirect or
 * rejection. A proxy's 2xx or 5xx is not. */
bool s3_result_is_lost(const struct s3_call *c, int err);
/* Returns the attributes of a written file, with the version that a listing would report. `etag` is
 * "" if the store sent none. `exact` means that modified_ns is the object's own time, not the time
 * of the response. The version is "" if there is neither an ETag nor a time. */
struct zc_attr s3_write_attr(struct s3 *s, const char *etag, int64_t modified_ns, bool exact,
                             uint64_t size, char version[ZC_VERSION_MAX + 1]);
/* ---- the operations ---- */

/* Starts any write operation, or LOOK. An unknown operation ends with -ENOTSUP. */
void s3_write(struct s3 *s, struct zc_req *req);
#endif
