/* SPDX-License-Identifier: Apache-2.0 */
/* Blocking S3 requests without the fallbacks of the operations, for the functions of trials.h. */
#ifndef ZC_BACKEND_S3_TRIAL_REQUEST_H
#define ZC_BACKEND_S3_TRIAL_REQUEST_H

#include "backend/s3/body.h"
#include "backend/s3/trials.h"
#include "backend/s3/write.h"

#include <semaphore.h>

struct trial_request {
    const char *method;
    const char *key;                 /* NULL: the bucket */
    const char *query;               /* or NULL */
    const char *body;                /* or NULL */
    const char *source;              /* the value of x-amz-copy-source, or NULL */
    struct s3_sign_header condition; /* name is NULL if there is none */
};

/* Sends one request at a time. The response stays valid until the next request. */
struct trial_client {
    struct s3 *s3; /* set by the caller, who zeroes the rest */
    struct s3_call call;
    struct s3_result result; /* of a POST or a copy */
    struct zc_buf document;  /* the body of a GET */
    char server[64];         /* the Server header */

    struct zc_req req;
    struct s3_body body;
    struct s3_sign_header headers[5];
    sem_t done;
    int err;
};
#define auto_trial_client __attribute__((cleanup(trial_client_free))) struct trial_client

void trial_client_free(struct trial_client *c);
/* Retries temporary failures. After an error, c->call has the message. */
int trial_send(struct trial_client *c, struct trial_request request);
/* Succeeds if the object, version or upload does not exist. */
int trial_delete(struct trial_client *c, const char *key, const char *query);

#endif
