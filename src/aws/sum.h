/* SPDX-License-Identifier: Apache-2.0 */
/* Checksums that S3 keeps beside objects, as x-amz-checksum-* headers tell them. */
#ifndef ZC_AWS_SUM_H
#define ZC_AWS_SUM_H

#include "base/base.h"

#define S3_SUM_MAX 64 /* bytes: SHA-512 */

/* What headers said of a whole object; empty when they said nothing of use. */
struct s3_sum_told {
    const char *name; /* "crc64nvme"; a literal, or NULL */
    char text[92];    /* base64 */
    bool parts;       /* an upload was begun whose parts have a CRC32C */
    bool composite;   /* a checksum of the checksums of parts, which the bytes alone do not give */
};

/* A checksum of bytes as they come. */
struct s3_sum {
    const struct s3_sum_kind *kind; /* NULL: nothing is summed */
    uint8_t want[S3_SUM_MAX];
    uint64_t crc;
    void *md; /* EVP_MD_CTX */
};

/* Takes a header line that begins with x-amz-checksum-, of any case; ignores others. */
void s3_sum_header(struct s3_sum_told *t, const char *line, size_t n);

/* Begins to sum where the headers told a checksum that can be checked; does nothing elsewhere. */
void s3_sum_begin(struct s3_sum *s, const struct s3_sum_told *t);
void s3_sum_add(struct s3_sum *s, const void *p, size_t n);
/* After all bytes: are they those that the store has a checksum of? Also true without one. */
bool s3_sum_fits(struct s3_sum *s);
void s3_sum_free(struct s3_sum *s);

/* The CRC32C of bytes that are sent: begun, and as the header has it, after all of them. */
#define S3_CRC32C_TEXT 9
void s3_sum_crc32c(struct s3_sum *s);
void s3_sum_text(const struct s3_sum *s, char out[S3_CRC32C_TEXT]);

#endif
