/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AWS credentials and their renewal. They come from a provider: the AWS credential chain, or the
 * sessions of a directory bucket.
 *
 * A set of credentials (struct s3_keys) is immutable and reference-counted. Shortly before it
 * expires, the next caller starts a renewal on a background thread and still gets the current set,
 * so no request waits. A request whose credentials have expired or were rejected waits for new
 * ones. Only one renewal runs at a time.
 */
#ifndef ZC_AWS_CRED_H
#define ZC_AWS_CRED_H

#include "backend/aws/sign.h"
#include "base/base.h"
#include "base/error.h"
#include "net/client/waiters.h"

#include <pthread.h>
#include "backend/aws/principal.h"

#include <stdatomic.h>

struct s3_keys {
    atomic_uint refs;
    char *id, *secret;
    char *token; /* The session token, or NULL. */
    /* Expiry time by our clock (zc_wall_ns), corrected for the provider's skew; 0 means never. */
    int64_t expires_ns;
    int64_t loaded_ns; /* The zc_wall_ns value at which they were loaded. */
    /* How long before expiry the renewal starts: a third of the lifetime, at most about five
     * minutes, with jitter. */
    int64_t renew_margin_ns;
    /* Their origin, for messages: "the environment", "profile 'x' in /home/u/.aws/credentials". */
    char *source;
    uint64_t principal;       /* See zc_backend_principal. */
    uint64_t local_principal; /* See zc_backend_local_principal. */
    /* Cache of the signing key for the most recent day, region and service. */
    pthread_mutex_t lock;
    char scope[112];
    uint8_t signing[S3_SHA256_BYTES];
    void *pair;           /* The key pair from s3_sign_pair, created on first use. */
    atomic_bool accepted; /* The store has accepted a request that was signed with them. */
    /* They are a directory bucket's session, whose token goes into x-amz-s3session-token. */
    bool session;
};

struct s3_provider {
    /* Loads credentials, and may block. Returns 0, or a negative errno with a message; -EAGAIN
     * means a transient failure. It is never called concurrently. */
    int (*load)(struct s3_provider *, struct s3_keys **out, struct zc_error *why);
    /* Returns true if load() would return different credentials, for example because their file has
     * changed. Must be fast. May be NULL. */
    bool (*changed)(struct s3_provider *);
    void (*free)(struct s3_provider *);
    /* Stopping this caller aborts a running load(). NULL if load() never takes long. */
    struct zc_caller *caller;
};

/* Creates credentials from copies of the strings. `token` may be NULL or "". Returns NULL if memory
 * is short. */
struct s3_keys *s3_keys_new(const char *id, const char *secret, const char *token,
                            int64_t expires_ns, const char *source);
/* Derives the principal of new credentials from a secret key, or from the ARN of an assumed
 * role. */
void s3_keys_set_principal(struct s3_keys *k, const char *id, const char *proof);
/* Derives only the local principal, from the names of a role whose keys change. Each `kind` contains a
 * space, which no access key ID does. */
void s3_keys_set_role(struct s3_keys *k, const char *kind, const char *place, const char *role);
void s3_keys_unref(struct s3_keys *k);
/* Returns the signing key for a day (the first 8 characters of `date`), region and service, and
 * caches it. Returns 0 or a negative errno. */
int s3_keys_signing(struct s3_keys *k, const char *date, const char *region, const char *service,
                    uint8_t out[S3_SHA256_BYTES]);

/* Returns the key pair for s3_sign_v4a, or NULL on failure. It lives as long as the
 * credentials. */
void *s3_keys_pair(struct s3_keys *k);

/* Have the credentials expired by our clock? Providers convert expiry times to that clock. */
bool s3_keys_expired(const struct s3_keys *k);

struct s3_creds;

/* Takes ownership of the provider and loads the first credentials. A NULL provider yields -ENOMEM.
 * The caller must free *out even after a failure. Blocks. */
int s3_creds_new(struct s3_provider *provider, struct s3_creds **out, struct zc_error *err);
/* The two steps of s3_creds_new. The first does not block. The second may be repeated after a
 * failure; until it has succeeded, the only other function that may be called is s3_creds_free. */
int s3_creds_new_unloaded(struct s3_provider *provider, struct s3_creds **out,
                          struct zc_error *err);
int s3_creds_load_first(struct s3_creds *c, struct zc_error *err);
/* Returns a reference to the current credentials. Starts a background renewal if they expire
 * soon. */
struct s3_keys *s3_creds_get(struct s3_creds *c);
/* Returns the principal of the current credentials, or 0 before the first load. Takes no lock. */
uint64_t s3_creds_principal(struct s3_creds *c);
uint64_t s3_creds_local_principal(struct s3_creds *c);
/* Requests a replacement for the unusable credentials `old`. The waiter is called with 1 when
 * different credentials are available, or with 0 if none can be obtained. It may be called before
 * this function returns. If *cancelled is set, it does not wait. Renewals are rate-limited unless
 * the credentials file has changed. */
void s3_creds_renew(struct s3_creds *c, const struct s3_keys *old, const struct zc_wait *wait,
                    const atomic_bool *cancelled);
/* Returns true if `old` has been replaced, or may be soon because a renewal is running or the
 * credentials file has changed. */
bool s3_creds_changed(struct s3_creds *c, const struct s3_keys *old);
/* Reports that the store rejected `old` as expired or invalid. If the store had accepted these
   credentials before, the next renewal is exempt from the rate limit. */
void s3_creds_invalidate(struct s3_creds *c, struct s3_keys *old);
/* Starts a background renewal if the file that holds the credentials has changed. */
void s3_creds_reload_if_changed(struct s3_creds *c);
/* Cancels the wait of s3_creds_renew whose waiter has the argument `arg`, like zc_waiters_cancel.
 * Set the request's `cancelled` flag first. */
void s3_creds_cancel(struct s3_creds *c, void *arg);
/* Returns the error of the last renewal. out->code is 0 if it succeeded. */
void s3_creds_last_error(struct s3_creds *c, struct zc_error *out);
/* Aborts a running renewal and frees the object. No request may be waiting for a renewal. */
void s3_creds_free(struct s3_creds *c);

/* Configuration of the AWS credential chain. The chain tries, in order: the environment, the
 * profile's role, web identity, SSO, the credentials file, aws login, credential_process, the
 * config file, the container, and instance metadata. The first provider that has credentials wins,
 * and is tried first at each renewal. */
struct s3_chain_config {
    struct zc_net *net;
    const char *profile; /* The profile's name. */
    /* The user selected the profile, by option or variable, so it must exist. */
    bool named;
    /* The user selected it by an option, so it overrides credentials in the environment. */
    bool explicit;
    const char *region; /* The region for STS. NULL: use the profile's. */
    /* This machine's region, used if neither `region` nor the profile has one. May be NULL. */
    const char *here;
    const char *ca_bundle; /* A file of trusted CA certificates, or NULL. */
    int64_t retry_ns;      /* How long the first load keeps retrying a service that throttles it. */
};
/* Creates the chain provider. Returns NULL if memory is short. */
struct s3_provider *s3_chain_new(const struct s3_chain_config *cfg);
/* s3_chain_walk tries each provider of the chain until one has credentials or fails, and returns
 * -ENOENT if none has any. For each provider, fn receives its name, its result (-ENOENT if it is
 * not configured) and a message. Blocks. */
typedef void s3_chain_fn(void *arg, const char *name, int err, const char *message);
int s3_chain_walk(struct s3_provider *chain, s3_chain_fn *fn, void *arg);

struct s3_profile;
/* Gets this EC2 instance's region from the instance metadata service; "" if the service does not
 * respond. Blocks for a second on machines without that service. */
void s3_instance_region(struct zc_net *net, const struct s3_profile *p, char out[64]);

#endif
