/* SPDX-License-Identifier: Apache-2.0 */
/* The S3 backend (API version 2006-03-01, with SigV4 signatures): configuration and diagnostics. */
#ifndef ZC_BACKEND_S3_S3_H
#define ZC_BACKEND_S3_S3_H

#include "backend/backend.h"

struct zc_net;

struct zc_s3_config {
    /* required: a bucket name, or an ARN with colons instead of slashes */
    const char *bucket;
    const char *prefix; /* "" or "a/b", no slash at either end */
    /* If NULL: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, the profile's endpoint, or Amazon's. */
    const char *endpoint_url;
    /* If NULL: AWS_REGION, AWS_DEFAULT_REGION, the profile's region, the EC2 instance's region
     * (only for Amazon's endpoint), or us-east-1. */
    const char *region;
    const char *profile;            /* if NULL: AWS_PROFILE, or "default" */
    const char *ca_bundle;          /* if NULL: AWS_CA_BUNDLE, or the system's certificates */
    const char *redirect_endpoints; /* allowed targets of redirects; NULL: any (http/redirect.h) */
    const char *customer_key;       /* path of the file with the SSE-C key, or NULL */
    const char *expected_bucket_owner; /* account ID, or NULL */
    /* Encryption and ACL of written objects. NULL selects the bucket's default. */
    const char *sse, *sse_kms_key, *acl;
    const char *storage_class; /* storage class of new objects, or NULL */
    int64_t at_s;              /* show the bucket as of this time, since the epoch; 0: now */
    /* path style is also used if the bucket's name is not a valid host name */
    bool force_path_style;
    bool no_sign_request;
    bool requester_pays;
    bool no_verify_ssl;
    bool sign_payload; /* sign uploaded data even if a checksum would protect it */
    /* The probe loads the credentials, and no request may be submitted before it has succeeded. */
    bool lazy_credentials;
    int64_t probe_ns; /* timeout of the probe; 30 s if 0 or greater than that */
};

int zc_s3_new(struct zc_net *net, const struct zc_s3_config *cfg, struct zc_backend **out,
              struct zc_error *err);

/* Parses a time such as "2026-12-24", "2026-12-24 18:00" or "2026-12-24T18:00:00+01:00" into
 * seconds since the epoch. The default zone is UTC. Returns 0 or -EINVAL. */
int zc_s3_time(const char *text, int64_t *s);

/* Returns the length of the access point ARN at the start of "ARN[/PREFIX]". If the text is not a
 * supported ARN, returns -EINVAL with a message that suggests what to write instead. */
ssize_t zc_s3_arn_length(const char *text, struct zc_error *err);

/* ---- diagnostics for zcache doctor ---- */

struct zc_s3_view {
    char url[600]; /* the bucket's URL, such as "https://bucket.s3.eu-west-1.amazonaws.com" */
    char region[64];
    bool path_style;
    bool signed_requests;
    const char *ca_bundle; /* owned by the source; may be NULL */
    /* the store's clock minus the local one, once the store has rejected it */
    int64_t skew_ns;
    char refused[64];       /* S3 error code of the last error response, or "" */
    char key[64];           /* the access key ID, or "" */
    char key_from[512];     /* description of the provider that supplied the credentials */
    int64_t key_expires_ns; /* since the epoch; 0 if the credentials never expire */
};
/* Gets the current state of a source. `be` must be the S3 backend itself, not a wrapper. */
void zc_s3_get_view(struct zc_backend *be, struct zc_s3_view *out);
/* Tries the credential providers in the order that zc_s3_new uses, until one supplies credentials
 * or fails. For each provider, fn receives its name, 0 or a negative errno (-ENOENT: not
 * configured), and a message. Blocks. Returns 0 if credentials were found. */
typedef void zc_s3_walk_fn(void *arg, const char *name, int err, const char *words);
int zc_s3_walk(struct zc_net *net, const struct zc_s3_config *cfg, zc_s3_walk_fn *fn, void *arg);

/* How a store treats requests that use an optional feature. */
enum zc_s3_support {
    ZC_S3_UNKNOWN,
    ZC_S3_SUPPORTED,
    ZC_S3_REFUSED, /* the store responds with an error */
    ZC_S3_IGNORED, /* the store accepts a precondition, but does not evaluate it */
};

/* One row of a source's capability table. The strings are static. */
struct zc_s3_capability {
    const char *name;    /* one or two words */
    const char *feature; /* in the terms of the S3 API */
    enum zc_s3_support support;
    const char *consequence; /* of a refused or ignored feature; otherwise NULL */
    bool protects;           /* the feature protects data from concurrent writers */
};
/* Gets row `index` of the table; returns false after the last row. `be` must be an S3 source. */
bool zc_s3_capability(struct zc_backend *be, size_t index, struct zc_s3_capability *out);

/* Returns AWS_MAX_ATTEMPTS or the profile's max_attempts, for zc_retry_config. Returns 0 if neither
 * is set, or if `be` is not the S3 backend itself, so call it before adding wrappers. */
unsigned zc_s3_max_attempts(const struct zc_backend *be);
/* Returns the endpoint URL from an option, the environment or the profile. Returns NULL for
 * Amazon's default endpoint, or if `be` is not the S3 backend itself. `be` owns the string. */
const char *zc_s3_endpoint(const struct zc_backend *be);

#endif
