/* SPDX-License-Identifier: Apache-2.0 */
/* The copy of an object onto itself, which replaces a PutObject that changes only its metadata. */
#ifndef ZC_BACKEND_S3_SELF_COPY_H
#define ZC_BACKEND_S3_SELF_COPY_H

#include "backend/s3/properties.h"
#include "backend/s3/write.h"

struct s3_self_copy {
    /* --- set by the operation --- */
    struct s3_op *op;           /* its request is a PUT */
    const struct s3_meta *meta; /* the collected headers of that PUT */
    /* -ENOTSUP: the caller has to upload the bytes. After any other failure, `call` has the
       response and the error message. */
    void (*done)(struct s3_self_copy *, int err);

    /* --- valid in done() --- */
    struct s3_call call;
    struct s3_result result; /* after a success */
    /* The store has taken the copy for an empty upload, so the caller's upload must replace that
       whatever its version. */
    bool emptied;

    /* --- private --- */
    char *source, *missing; /* the values of x-amz-copy-source for the copy and for the trial */
    struct s3_sign_header *headers;
    bool is_trial;
};

/* Ends in done(), possibly before it returns. */
void s3_self_copy_start(struct s3_self_copy *p);
void s3_self_copy_free(struct s3_self_copy *p);

#endif
