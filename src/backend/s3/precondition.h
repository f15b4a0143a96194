/* SPDX-License-Identifier: Apache-2.0 */
/* The precondition of one write request (If-Match or If-None-Match), adapted to the store. */
#ifndef ZC_BACKEND_S3_PRECONDITION_H
#define ZC_BACKEND_S3_PRECONDITION_H

#include "backend/s3/internal.h"

/* An ETag that no object has, for testing whether a store evaluates a precondition. */
#define S3_IMPOSSIBLE_ETAG "0123456789abcdef0123456789abcdef"

/* The false precondition with which a write tests the store, before it is sent with its own. */
enum s3_trial {
    S3_TRIAL_NONE,
    S3_TRIAL_IF_MATCH,
    S3_TRIAL_IF_NONE_MATCH,
    /* The dry runs of a creation, in order. */
    S3_TRIAL_DIGEST, /* does a false Content-MD5 prevent the write? */
    S3_TRIAL_ORDER,  /* is a false precondition rejected before the body is examined? */
    S3_TRIAL_REPEAT, /* after the real write: is If-None-Match enforced? */
};

struct s3_precondition {
    /* --- set by the operation --- */
    struct s3_op *op;     /* op->req->version is the version that the store must have */
    struct s3_call *call; /* the write request */
    /* Sends the write request with `header`. May be called again after a response. */
    void (*send)(struct s3_precondition *);
    /* Ends the operation; the store has written nothing. `call` has the error message.
       -EEXIST or -ESTALE: the precondition is false. -ENOENT: the object to delete is gone. */
    void (*fail)(struct s3_precondition *, int err);

    /* --- valid in send() --- */
    struct s3_sign_header header; /* name is NULL if the request has no precondition header */
    /* The write has succeeded, and only a dry run follows. Once s3_precondition_handle returns
       false, `call` has the write's response again, and the dry run's error must be ignored. */
    bool created;

    /* --- private --- */
    struct s3_call head;
    enum s3_capability capability;
    char etag[ZC_VERSION_MAX + 1];     /* expected, with quotes; "" if no object must exist */
    char unquoted[ZC_VERSION_MAX + 1]; /* the same without quotes */
    bool omits_quotes;
    bool omits_header;
    bool header_refused; /* in response to this request */
    unsigned rejections; /* 412 responses to this request */
    /* Hashes that tell equal contents, or two deletions, apart: from the last check and the one before. */
    uint64_t identity, previous_identity;
    struct s3_lookup lookup;
    enum s3_trial trial;
    bool repeats;                /* S3_TRIAL_REPEAT is safe on this store */
    struct s3_response response; /* to the write, if `created` */
};

/* Returns true if send() must give the request a false Content-MD5. */
static inline bool s3_precondition_is_dry_run(const struct s3_precondition *p)
{
    return p->trial >= S3_TRIAL_DIGEST;
}

/* Calls send() or fail(), possibly before it returns. */
void s3_precondition_start(struct s3_precondition *p);
/* Examines the response to the write request. Returns true if the response concerns the
   precondition; send() or fail() is then called. Otherwise the caller handles the response. */
bool s3_precondition_handle(struct s3_precondition *p, int err);
void s3_precondition_free(struct s3_precondition *p);

#endif
