/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AWS Signature Version 4 and 4A. The functions use no clock, network or global state.
 * https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html
 */
#ifndef ZC_AWS_SIGN_H
#define ZC_AWS_SIGN_H

#include "base/base.h"
#include "base/buf.h"

#define S3_SHA256_BYTES 32
#define S3_SHA256_HEX 64
/* The SHA-256 of an empty body, in hex: the payload hash of a GET, HEAD or LIST. */
extern const char s3_empty_hash[];

struct s3_sign_header {
    const char *name;  /* In any case. */
    const char *value; /* Without leading whitespace. */
};

struct s3_sign_request {
    const char *method;
    const char *path;  /* Percent-encoded once, as in the URL. */
    const char *query; /* The canonical query: encoded, and sorted by name. "" if there is none. */
    const struct s3_sign_header *headers; /* Sorted by lower-case name. */
    size_t n_headers;
    const char *payload; /* The body's SHA-256 in hex, or "UNSIGNED-PAYLOAD". */
};

/* Writes the SHA-256 of a buffer as a hex string. */
void s3_sign_hash(const void *p, size_t n, char hex[S3_SHA256_HEX + 1]);

/* Formats a time as a signature timestamp: "20130524T000000Z". */
void s3_sign_date(int64_t unix_s, char out[17]);

/* Derives the signing key for one day, region and service. Only the first 8 characters of `date`
 * are used. Returns 0 or -EIO. */
int s3_sign_key(const char *secret, const char *date, const char *region, const char *service,
                uint8_t key[S3_SHA256_BYTES]);

/* Signature Version 4A is valid in all regions, and uses an ECDSA key pair. s3_sign_pair derives
 * the pair from an access key, and returns NULL on failure. s3_sign_with_pair signs a text, and
 * returns 0 or -EIO. */
#define S3_SIGN_PAIR "AWS4-ECDSA-P256-SHA256"
#define S3_PAIR_BYTES 80 /* Maximum length of an ECDSA signature. */
void *s3_sign_pair(const char *id, const char *secret);
void s3_sign_pair_free(void *pair);
int s3_sign_with_pair(void *pair, const void *text, size_t n, uint8_t out[S3_PAIR_BYTES],
                      size_t *len);
/* Like s3_sign_authorization, but for Signature Version 4A with a key pair from s3_sign_pair. */
int s3_sign_v4a(const struct s3_sign_request *req, const char *date, const char *service,
                const char *key_id, void *pair, struct zc_buf *out);

/* Appends the value of the Authorization header to `out`. Returns 0, -ENOMEM or -EIO. */
int s3_sign_authorization(const struct s3_sign_request *req, const char *date, const char *region,
                          const char *service, const char *key_id,
                          const uint8_t key[S3_SHA256_BYTES], struct zc_buf *out);

#endif
