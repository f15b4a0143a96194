/* SPDX-License-Identifier: Apache-2.0 */
/* Request bodies, the hashes that protect them in transit, and the bookkeeping of multipart
 * uploads. */
#ifndef ZC_BACKEND_S3_BODY_H
#define ZC_BACKEND_S3_BODY_H

#include "backend/s3/internal.h"

#include <openssl/evp.h>

/* ---- body.c ---- */

/* Whether a request body is sent with a CRC32C. */
enum s3_sum_rule {
    S3_SUM_NEVER,
    S3_SUM_MAYBE,  /* depends on what the store's responses have shown (enum s3_guard) */
    S3_SUM_ALWAYS, /* required: the body is a part of an upload that was started with checksums */
};

/* A request body. It is hashed in small steps on the request's network loop, so that hashing blocks
 * neither the caller nor other requests. */
struct s3_body {
    /* --- set by the operation --- */
    const char *text; /* the body in memory; if NULL, the body is read from `fd` at `off` */
    int fd;
    uint64_t off, len;
    bool is_document; /* XML and not object data: always signed, and never with Content-MD5 */
    bool wrong_md5;   /* send a false Content-MD5, so that the store must not write the body */
    enum s3_sum_rule rule;
    const char *known_crc32c; /* the CRC32C if the caller already knows it; otherwise "" or NULL */

    /* --- results --- */
    char payload[S3_SHA256_HEX + 1]; /* the SHA-256 to sign, or "UNSIGNED-PAYLOAD" */
    char crc32c[S3_CRC32C_TEXT];     /* for x-amz-checksum-crc32c, or "" */
    char md5[25];                    /* for Content-MD5, or "" */

    /* --- private --- */
    struct s3_call *call;
    void (*done)(struct s3_call *, int err);
    /* an earlier attempt was rejected or unconfirmed, so the payload must be signed */
    bool refused;
    bool signs, sums;
    struct s3_sum sum;
    EVP_MD_CTX *sha256, *md;
    char *piece; /* read buffer; if it holds the whole body, the body is sent from it */
    uint64_t at;
};

/* Computes the hashes that the body needs, then calls done(). The error is -EAGAIN if the file has
 * become shorter than the body. */
void s3_body_prepare(struct s3_body *b, struct s3_call *c, void (*done)(struct s3_call *, int err));
void s3_body_send(const struct s3_body *b, struct zc_http *http);
void s3_body_free(struct s3_body *b);

/* Learns from a successful write whether the store verifies checksums, for later requests. */
void s3_body_accepted(const struct s3_call *c);
/* Did the store accept an unsigned body without confirming its checksum? */
bool s3_body_unconfirmed(const struct s3_call *c);
/* Handles an error response that the checksum may have caused. If the call had a checksum (or
 * started an upload with checksums) and the store is not yet known to accept that, this prepares
 * another attempt with a signed payload, calls done(), and returns true. */
bool s3_body_retry_signed(struct s3_call *c, void (*done)(struct s3_call *, int err));

/* ---- parts.c ---- */

/* The strings that BEGIN and PART return. An upload with part checksums is named " ID" (with a
 * leading space), and each of its parts is described as "ETAG CRC32C". Other uploads are named
 * "ID", and their parts "ETAG". */
/* Should a new multipart upload use part checksums? `keep` is that of the BEGIN request. */
bool s3_upload_begins_sums(const struct s3 *s, enum zc_keep keep);
/* Turns the upload ID from a response into the upload's name, in place. Returns false if the
 * request announced part checksums that the upload cannot use. */
bool s3_upload_name(const struct s3_call *c, char *id, size_t size);
const char *s3_upload_id(const char *name);
enum s3_sum_rule s3_upload_rule(const char *name);
/* Builds the description of an uploaded part in place of the response's ETag. Returns 0, or
 * -EBADMSG if the ETag is missing or unusable. */
int s3_part_text(struct s3_call *c);
/* Parses one line of zc_req.parts, and returns the part's description. *number is the previous
 * part's number on entry, and this part's number on return. */
const char *s3_part_line(const char *line, unsigned *number);
/* Builds the XML body of CompleteMultipartUpload. Returns NULL if out of memory. */
char *s3_parts_xml(const char *parts, size_t *len);

#endif
