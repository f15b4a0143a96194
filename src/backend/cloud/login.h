/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The common parts of the credential providers for Google and Azure: credential files, OAuth 2
 * token requests and signed assertions. aws/cred.h renews the credentials. In a struct s3_keys, `id`
 * is the type of credentials and `secret` their value.
 *
 * The functions run on the thread that loads credentials, and may block. They return -EAGAIN for a
 * transient failure. No message contains a secret.
 */
#ifndef ZC_BACKEND_CLOUD_LOGIN_H
#define ZC_BACKEND_CLOUD_LOGIN_H

#include "backend/aws/provider.h"
#include "backend/http/store.h"

#define CLOUD_BEARER "Bearer"
#define CLOUD_TOKEN_MAX ((size_t)64 << 10)
#define CLOUD_TOKEN_TIMEOUT_MAX_NS (30 * ZC_NS_PER_S)

struct cloud_login;
typedef int cloud_login_fn(struct cloud_login *, struct s3_keys **out, struct zc_error *why);

struct cloud_login {
    struct s3_provider provider;
    struct s3_ctx context;
    const struct http_store *store;
    /* Loads credentials. After a search, it replaces itself with the method that succeeded, so that a
     * renewal cannot fall back to another identity. */
    cloud_login_fn *load;
    char *file;                  /* the file that `load` reads, or NULL */
    _Atomic uint64_t file_stamp; /* a hash of its attributes at the last load */
};

/* Sets store->creds, without loading them. `file` may be NULL. */
int cloud_login_new(struct http_store *store, cloud_login_fn *load, const char *file,
                    struct zc_error *err);

/* Returns the value of an environment variable, or NULL if it is unset or empty. */
const char *cloud_variable(const char *name);
/* Reads a text file with credentials, and removes a byte order mark. */
int cloud_read_secret(const char *path, struct zc_buf *out, struct zc_error *why);

/* Decodes the JSON of a token service or of the Azure CLI. skew_ns is the service's clock minus ours,
 * and `origin` describes the credentials in messages. The principal is 0. */
int cloud_token_parse(const char *p, size_t n, int64_t skew_ns, const char *origin,
                      struct s3_keys **out, struct zc_error *why);
/* Sends a request and decodes its token. The caller frees the request. The method follows from the
 * body, and the timeout and the number of attempts have defaults. */
int cloud_token_request(struct cloud_login *l, struct s3_cred_request *request, const char *origin,
                        struct s3_keys **out, struct zc_error *why);
/* The same for a form, given as names and values up to a NULL name. NULL values are omitted. */
int cloud_token_exchange(struct cloud_login *l, const char *url, const char *const form[][2],
                         const char *origin, struct s3_keys **out, struct zc_error *why);

/* Builds a JSON Web Token that is valid for ten minutes, and signs it (RS256) with a private key in
 * PEM format. It adds the algorithm to `header` and the times to `claims`; NULL means -ENOMEM. */
int cloud_jwt_sign(json_t *header, json_t *claims, const char *pem, struct zc_buf *out,
                   struct zc_error *why);

#endif
