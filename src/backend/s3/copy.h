/* SPDX-License-Identifier: Apache-2.0 */
/* Server-side copy requests: CopyObject and UploadPartCopy. */
#ifndef ZC_BACKEND_S3_COPY_H
#define ZC_BACKEND_S3_COPY_H

#include "backend/s3/properties.h"
#include "backend/s3/write.h"

struct s3_copy {
    /* --- set by the operation --- */
    struct s3_op *op;    /* its request is a COPY, or a PART with a source */
    struct s3_call call; /* for a part, the operation sets its query */
    /* After a failure `call` has the error message. -ESTALE: the source has changed.
       -ENOTSUP: the store cannot make this copy, and the caller has to use another method. */
    void (*done)(struct s3_copy *, int err);

    /* --- valid after a success --- */
    struct s3_result result;

    /* --- private --- */
    char *key;                     /* of the source */
    char *source;                  /* the value of x-amz-copy-source */
    char etag[ZC_VERSION_MAX + 1]; /* of the source, with quotes; "" if unknown */
    char range[64];
    bool omits_condition;
    bool condition_refused; /* in response to this request */
    struct s3_sign_header headers[8];
    struct s3_meta meta; /* CopyObject: the properties of the source */
    struct s3_call head; /* verifies the source */
};

/* Both functions end in done(), possibly before they return. */
void s3_copy_object(struct s3_copy *p);
void s3_copy_part(struct s3_copy *p);
void s3_copy_free(struct s3_copy *p);

/* Returns the value of x-amz-copy-source for a key, or NULL if out of memory. The caller frees. */
char *s3_copy_source(const struct s3 *s, const char *key);
/* Returns true if the store may take this source for another key. */
bool s3_copy_may_misread(const struct s3 *s, const char *key);

#endif
