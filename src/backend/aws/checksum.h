/* SPDX-License-Identifier: Apache-2.0 */
/* The checksum algorithms of S3's x-amz-checksum-* headers. */
#ifndef ZC_AWS_CHECKSUM_H
#define ZC_AWS_CHECKSUM_H

#include "base/base.h"
#include "base/crc.h"

#define S3_SUM_MAX 64       /* bytes of the longest checksum, SHA-512 */
#define S3_CHECKSUM_TEXT 92 /* buffer size for a checksum in base64 */

/* A checksum algorithm. Each has one static instance, so pointers can be compared. */
struct s3_sum_kind {
    const char *name; /* as in the header, in lower case: "crc64nvme" */
    size_t bytes;     /* length of a checksum */
    /* Private to checksum.c: */
    enum { S3_SUM_CRC, S3_SUM_OPENSSL, S3_SUM_XXH64, S3_SUM_XXH3_64, S3_SUM_XXH3_128 } method;
    enum zc_crc_kind crc; /* for S3_SUM_CRC */
};

/* Finds an algorithm by its name, in any case. Returns NULL if it is unknown. */
const struct s3_sum_kind *s3_sum_kind_find(const char *name, size_t len);
/* Returns true if the named algorithm is collision resistant. */
bool s3_sum_is_strong(const char *name, size_t len);

/* ---- checksum values ---- */

struct s3_checksum {
    const struct s3_sum_kind *kind; /* NULL: there is no checksum */
    uint8_t bytes[S3_SUM_MAX];      /* most significant byte first */
};

/* Parse a value in base64, or `len` hex digits. They return false if the text is malformed or has
   the wrong length for the algorithm. */
bool s3_checksum_decode(const struct s3_sum_kind *kind, const char *text, struct s3_checksum *out);
bool s3_checksum_decode_hex(const struct s3_sum_kind *kind, const char *text, size_t len,
                            struct s3_checksum *out);
/* Writes the value in base64. */
void s3_checksum_encode(const struct s3_checksum *c, char out[S3_CHECKSUM_TEXT]);
/* Returns true if both exist and have the same algorithm and value. */
bool s3_checksum_equal(const struct s3_checksum *a, const struct s3_checksum *b);
/* Turns `c` into the checksum of its data followed by `len` more bytes whose checksum is `next`.
   Returns false unless both are the same CRC: other algorithms cannot be combined. */
bool s3_checksum_append(struct s3_checksum *c, const struct s3_checksum *next, uint64_t len);

/* ---- computing a checksum ---- */

/* The state of an incremental computation. A zeroed struct is valid and ignores all data. */
struct s3_sum {
    const struct s3_sum_kind *kind; /* NULL: no checksum is being computed */
    uint8_t want[S3_SUM_MAX];       /* the expected value, set by s3_sum_begin */
    uint64_t crc;
    void *md; /* the state of OpenSSL or xxHash */
};

/* Starts a computation, and frees the previous one. Returns false if memory is short or OpenSSL
   does not offer the algorithm. */
bool s3_sum_start(struct s3_sum *s, const struct s3_sum_kind *kind);
void s3_sum_add(struct s3_sum *s, const void *p, size_t n);
/* Returns the checksum of all added bytes; false if OpenSSL fails. Call it once. */
bool s3_sum_finish(struct s3_sum *s, struct s3_checksum *out);
void s3_sum_free(struct s3_sum *s);

/* Starts a CRC32C in an uninitialized struct. It cannot fail, and needs no s3_sum_free. */
void s3_sum_crc32c(struct s3_sum *s);
/* Writes the CRC32C of the bytes added so far in base64. */
#define S3_CRC32C_TEXT 9
void s3_sum_text(const struct s3_sum *s, char out[S3_CRC32C_TEXT]);

/* ---- verifying a store's response ---- */

/* The checksum headers of a response. All members are zero if it had none. */
struct s3_sum_headers {
    const char *name;            /* the algorithm, as in s3_sum_kind, or NULL */
    char text[S3_CHECKSUM_TEXT]; /* the value in base64 */
    bool parts;                  /* the store has created an upload whose parts carry a CRC32C */
    bool composite;              /* the value is a checksum of the parts' checksums */
};

/* Parses one header line. Ignores all but x-amz-checksum-* headers (in any case). */
void s3_sum_header(struct s3_sum_headers *t, const char *line, size_t n);
/* Starts verifying the checksum of a response. Computes nothing if there is none, or if it cannot
   be derived from the object's bytes. */
void s3_sum_begin(struct s3_sum *s, const struct s3_sum_headers *t);
/* Returns true if the added bytes match the expected checksum, or if none was expected. */
bool s3_sum_matches(struct s3_sum *s);

#endif
