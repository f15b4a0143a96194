/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal interface of the credential providers: HTTP requests, response decoders, cache files,
 * and the providers themselves.
 *
 * All s3_from_* functions block, and run on the single thread that loads credentials. They return 0
 * with credentials, or a negative errno with a message: -ENOENT if the provider is not configured,
 * -EAGAIN for a transient failure, and any other error if it is configured but does not work.
 * Messages never contain a secret or a token.
 */
#ifndef ZC_AWS_PROVIDER_H
#define ZC_AWS_PROVIDER_H

#include "backend/aws/cred.h"
#include "backend/aws/profile.h"
#include "base/buf.h"
#include "net/client/net.h"
#include "net/client/text.h"
#include "net/client/url.h"

#include <errno.h>
#include <jansson.h>

/* State shared by all providers of one chain. */
struct s3_ctx {
    struct zc_caller caller;
    struct zc_net_tls tls;
    const char *region; /* The region from an option or the environment. NULL: use the profile's. */
    const char *here;   /* This machine's region, used if nothing else names one; or NULL. */
    /* The service's clock minus ours. Set after the service has rejected a signature for clock
     * skew. */
    int64_t skew_ns;
    /* Instance metadata has supplied credentials before, so a timeout is a failure and does not
     * mean that the service is absent. */
    bool imds_worked;
    /* The zc_now_ns value until which throttled requests are retried, or 0. */
    int64_t retry_until_ns;
};

/* The profile for which credentials are being loaded. */
struct s3_cred_lookup {
    struct s3_ctx *x;
    const char *name;
    const struct s3_profile *p;
    /* The profile that needs these credentials to assume its role, or NULL. */
    const struct s3_cred_lookup *up;
};

/* Returns the region whose endpoints the providers use. */
const char *s3_cred_lookup_region(const struct s3_cred_lookup *s);

/* ---- HTTP requests to credential services ---- */

#define S3_CRED_RESPONSE_MAX ((size_t)256 << 10) /* Maximum size of a response body. */

#define S3_FORM_CONTENT_TYPE "application/x-www-form-urlencoded; charset=utf-8"

/* The format of a service's responses. A response in another format is foreign. */
enum s3_cred_format {
    S3_CRED_JSON,
    S3_CRED_JSON_TEXT_ERRORS, /* Errors may be plain text, as from the EKS Pod Identity Agent. */
    S3_CRED_XML,
    S3_CRED_ANY, /* The caller decides. Instance metadata's own errors are empty or HTML. */
};

struct s3_cred_request {
    enum s3_cred_format format;
    const char *name; /* The service's name, for messages. */
    const char *method, *url;
    const char *headers[3]; /* Header lines, terminated by NULL unless the array is full. */
    const char *body;       /* The request body, or NULL. */
    /* Credentials that sign the request for `region` and `service`; NULL leaves it unsigned. */
    struct s3_keys *keys;
    const char *region, *service;
    int64_t timeout_ns; /* The timeout of each attempt. */
    /* If not 0, an attempt that times out triples the next one's time for its response, up to this
     * limit. A lost request is thus repeated soon, and a slow service still gets through. */
    int64_t timeout_max_ns;
    /* Attempts while the service is unreachable or reports a transient error. s3_ctx.retry_until_ns
     * can extend the latter. */
    unsigned attempts;
    bool direct; /* Bypass HTTP proxies. */
    /* The response: */
    int status;
    char *text; /* The body, NUL-terminated. */
    size_t len;
    /* The server's clock minus ours; 0 if it is unknown or the difference is small. */
    int64_t skew_ns;
    int error;     /* The last attempt's error from net.h, or 0. */
    char why[256]; /* The transport error, if there was no response. */
};

/* Sends a request, with retries. Returns 0 for a response with any status, else -ECANCELED or a
 * network error from net.h. */
int s3_cred_request(struct s3_ctx *x, struct s3_cred_request *a);
/* Like s3_cred_request, but sets an error message, and reports network errors and foreign
 * responses as -EAGAIN. */
int s3_cred_request_any(struct s3_ctx *x, struct s3_cred_request *a, struct zc_error *why);
/* Like s3_cred_request_any, but only status 200 is a success. For services that report errors in
 * JSON. Returns 0, or -EAGAIN, -EACCES or -ECANCELED with a message. */
int s3_cred_request_ok(struct s3_ctx *x, struct s3_cred_request *a, struct zc_error *why);
void s3_cred_request_free(struct s3_cred_request *a);
#define zc_autorequest __attribute__((cleanup(s3_cred_request_free)))
/* Maps an error response to -EAGAIN if it reports throttling or a transient failure, else to
   -EACCES. */
int s3_cred_request_errno(const struct s3_cred_request *a);

/* Joins a base URL and a path with exactly one slash. The caller frees the result. Returns NULL if
 * memory is short or an argument is NULL. */
char *s3_url_join(const char *base, const char *path);
/* Is it safe to fetch container credentials from this URL? It must use https, or http to an address
 * on this machine: loopback, or the link-local addresses of ECS and EKS. */
bool s3_container_url_ok(const char *url);
/* Is the string safe in a header line: 1 to `max` printable ASCII characters without spaces? */
bool s3_token_ok(const char *s, size_t max);
/* Reads a token from a small file, and trims trailing whitespace. `what` names the token in
 * messages. Returns 0, or a negative errno with a message. */
int s3_token_file(const char *path, const char *what, char **out, struct zc_error *why);

/* ---- response decoders ---- */

struct s3_fields {
    char *id, *secret, *token; /* `token` may be NULL. */
    int64_t expires_ns;        /* Expiry time by the provider's clock; 0 means never. */
};

enum s3_answer_kind {
    S3_ANSWER_METADATA,  /* Instance metadata, which includes a "Code" member. */
    S3_ANSWER_CONTAINER, /* The container endpoints of ECS and EKS. */
    S3_ANSWER_PROCESS,   /* The output of credential_process, version 1. */
    S3_ANSWER_SSO,       /* SSO's GetRoleCredentials. */
    S3_ANSWER_ROLE,      /* A role session in the AWS CLI's cache. */
    S3_ANSWER_LOGIN,     /* The cache file of `aws login`. */
};

/* Decodes credentials from JSON. Returns 0, or -EBADMSG with a message that quotes nothing from the
 * input except an error description. */
int s3_decode_json(enum s3_answer_kind kind, const char *p, size_t n, struct s3_fields *out,
                   struct zc_error *why);
/* Decodes STS's XML response to AssumeRole or AssumeRoleWithWebIdentity. */
int s3_decode_sts(const char *p, size_t n, struct s3_fields *out, struct zc_error *why);
void s3_fields_free(struct s3_fields *f);
/* Formats a JSON error response as "code: message"; "" if it has neither. */
void s3_decode_error(const char *p, size_t n, char *out, size_t size);
/* Parses a time in the format of RFC 3339 or date(1), with a zone: Z, "UTC" or an offset. Returns 0
 * or -EINVAL. */
int s3_decode_time(const char *s, int64_t *ns);

/* A decoded SSO cache file. The strings point into `file`. */
struct s3_sso_token {
    json_t *file;
    const char *access;
    int64_t expires_ns;
    const char *client_id, *client_secret, *refresh; /* Either all three are set, or none. */
    /* Expiry time of the client registration, which a refresh needs. */
    int64_t registration_ns;
};
int s3_decode_sso_file(const char *p, size_t n, struct s3_sso_token *out, struct zc_error *why);
/* Merges a CreateToken response into the token and its JSON document. */
int s3_decode_sso_created(const char *p, size_t n, struct s3_sso_token *t, struct zc_error *why);
void s3_sso_token_free(struct s3_sso_token *t);
/* Returns the time `in_s` seconds from now as a JSON string, in the format of the cache files. */
json_t *s3_encode_time(int64_t in_s);

/* Creates credentials from decoded fields, and frees the fields. skew_ns is subtracted from the
 * expiry time. */
int s3_fields_keys(struct s3_fields *f, int64_t skew_ns, const char *source, struct s3_keys **out,
                   struct zc_error *why);

/* ---- cache files of AWS's tools ---- */

/* Returns FOLDER/HASH.json, where HASH is the hash of `what` with the algorithm `digest`. Frees
 * `folder`; the caller frees the result. Returns NULL if memory is short. */
char *s3_cache_path(char *folder, const char *digest, const char *what);

/* The cache file of a browser login. */
struct s3_login {
    const struct s3_cred_lookup *s;
    const char *command; /* The command that logs in, for messages: "aws login". */
    const char *path;
};
/* Returns -EACCES, with a message that states the problem and the command to log in again. */
int s3_login_required(const struct s3_login *l, struct zc_error *why, const char *fmt, ...)
    ZC_PRINTF(3, 4);
/* Reads the cache file. Returns 0, or -EACCES with a message. */
int s3_login_read(const struct s3_login *l, struct zc_buf *text, struct zc_error *why);
/* Replaces the cache file atomically, unless the user has logged out and so removed it. A failure
 * is only logged. */
void s3_login_write(const struct s3_login *l, const json_t *file);

/* ---- the providers ---- */

typedef int s3_from_fn(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why);

s3_from_fn s3_from_sso, s3_from_process, s3_from_container, s3_from_imds;
/* Returns -ENOENT without a message if the profile has no login_session. */
s3_from_fn s3_from_login;
/* Asks the EKS Pod Identity Agent that the profile names; -ENOENT without a message if it names
 * none. */
s3_from_fn s3_from_pod_identity;
s3_from_fn s3_from_role_cache; /* Reads the AWS CLI's cached session of a role that requires MFA. */
/* With `env`, the environment variables override the profile's settings. */
int s3_from_web_identity(const struct s3_cred_lookup *s, bool env, struct s3_keys **out,
                         struct zc_error *why);
int s3_from_role(const struct s3_cred_lookup *s, struct s3_keys *source, struct s3_keys **out,
                 struct zc_error *why);
int s3_from_env(struct s3_keys **out, struct zc_error *why);
/* Loads a profile's static credentials (aws_access_key_id and so on). Returns -ENOENT if it has
 * none. `where` names the file in messages. */
int s3_from_static(const struct s3_profile *p, const char *profile, const char *where,
                   struct s3_keys **out, struct zc_error *why);

/* Returns the endpoint of an AWS service: from the environment, else from the profile, else
 * `fallback`. The caller frees it. */
char *s3_service_url(const struct s3_profile *p, const char *env, enum s3_setting setting,
                     const char *fallback);
/* Splits a command line into a NULL-terminated argument vector by the shell's quoting rules,
 * without running a shell. Returns -EINVAL for an unclosed quote. */
int s3_process_split(const char *command, char ***argv);
void s3_process_split_free(char **argv);
/* Runs a program for at most a minute, and returns its standard output, which the caller frees even
 * after a failure. `what` names it in messages. -ENOENT means that the program does not exist. */
int s3_process_output(struct s3_ctx *x, const char *what, char **argv, struct zc_buf *out,
                      struct zc_error *why);

#endif
