/* SPDX-License-Identifier: Apache-2.0 */
/* The keys of the moment, and renewing them. */
#include "backend/aws/cred.h"

#include "backend/aws/provider.h"
#include "base/list.h"
#include "base/log.h"
#include "base/text.h"
#include "base/worker.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <string.h>

#define CRED_EARLY_NS (300 * ZC_NS_PER_S)    /* keys are renewed so long before their end */
#define CRED_AGAIN_MAX_NS (10 * ZC_NS_PER_S) /* a renewal that failed is not tried again sooner */
#define CRED_AGAIN_MIN_NS (100 * ZC_NS_PER_MS)

struct s3_creds {
    struct s3_provider *provider;
    struct zc_worker worker;
    struct zc_job renewal;
    _Atomic uint64_t principal, local_principal; /* those of `keys` */

    pthread_mutex_t lock; /* all below; not held while a provider loads or a waiter is called */
    struct s3_keys *keys;
    struct zc_list waiters;
    bool renewing;
    int64_t tried_ns;    /* when the last renewal began */
    struct zc_error why; /* it failed */
};

/* ---- keys ---- */

void s3_keys_set_principal(struct s3_keys *k, const char *id, const char *proof)
{
    k->principal = k->local_principal = zc_principal_of(id, proof, strlen(proof));
}

void s3_keys_set_role(struct s3_keys *k, const char *kind, const char *place, const char *role)
{
    zc_autofree char *names = zc_text_format("%s\n%s", place, role);
    if (names)
        k->local_principal = zc_principal_of(kind, names, strlen(names));
}

struct s3_keys *s3_keys_new(const char *id, const char *secret, const char *token,
                            int64_t expires_ns, const char *source)
{
    struct s3_keys *k = calloc(1, sizeof(*k));
    if (!k)
        return NULL;
    atomic_store(&k->refs, 1);
    pthread_mutex_init(&k->lock, NULL);
    k->id = strdup(id);
    k->secret = strdup(secret);
    k->token = token && token[0] ? strdup(token) : NULL;
    k->source = strdup(source);
    s3_keys_set_principal(k, id, secret);
    if (k->token || expires_ns)
        k->local_principal |= ZC_PRINCIPAL_TRANSIENT;
    k->expires_ns = expires_ns;
    k->loaded_ns = zc_wall_ns();
    if (expires_ns) {
        int64_t life = ZC_MAX(expires_ns - k->loaded_ns, (int64_t)0);
        k->renew_margin_ns = ZC_MIN(CRED_EARLY_NS, life / 3);
        k->renew_margin_ns += zc_jitter(k->renew_margin_ns / 5 + 1);
    }
    if (!k->id || !k->secret || !k->source || (token && token[0] && !k->token)) {
        s3_keys_unref(k);
        return NULL;
    }
    return k;
}

void s3_keys_unref(struct s3_keys *k)
{
    if (!k || atomic_fetch_sub(&k->refs, 1) != 1)
        return;
    OPENSSL_cleanse(k->signing, sizeof(k->signing));
    s3_sign_pair_free(k->pair);
    free(k->id);
    zc_secret_free_string(&k->secret);
    zc_secret_free_string(&k->token);
    free(k->source);
    pthread_mutex_destroy(&k->lock);
    free(k);
}

bool s3_keys_expired(const struct s3_keys *k)
{
    return k->expires_ns && zc_wall_ns() >= k->expires_ns;
}

static bool keys_same(const struct s3_keys *a, const struct s3_keys *b)
{
    return strcmp(a->id, b->id) == 0 && strcmp(a->secret, b->secret) == 0 &&
           strcmp(a->token ? a->token : "", b->token ? b->token : "") == 0 &&
           a->expires_ns == b->expires_ns;
}

int s3_keys_signing(struct s3_keys *k, const char *date, const char *region, const char *service,
                    uint8_t out[S3_SHA256_BYTES])
{
    char scope[sizeof(k->scope)];
    int n = snprintf(scope, sizeof(scope), "%.8s/%s/%s", date, region, service);
    if (n < 0 || (size_t)n >= sizeof(scope))
        return -EINVAL;
    pthread_mutex_lock(&k->lock);
    bool hit = strcmp(k->scope, scope) == 0;
    if (hit)
        memcpy(out, k->signing, S3_SHA256_BYTES);
    pthread_mutex_unlock(&k->lock);
    if (hit)
        return 0;
    int r = s3_sign_key(k->secret, date, region, service, out);
    if (r == 0) {
        pthread_mutex_lock(&k->lock);
        memcpy(k->signing, out, S3_SHA256_BYTES);
        memcpy(k->scope, scope, sizeof(scope));
        pthread_mutex_unlock(&k->lock);
    }
    return r;
}

void *s3_keys_pair(struct s3_keys *k)
{
    pthread_mutex_lock(&k->lock);
    if (!k->pair)
        k->pair = s3_sign_pair(k->id, k->secret);
    void *pair = k->pair;
    pthread_mutex_unlock(&k->lock);
    return pair;
}

/* ---- the provider ---- */

int s3_creds_new_unloaded(struct s3_provider *provider, struct s3_creds **out, struct zc_error *err)
{
    struct s3_creds *c = provider ? calloc(1, sizeof(*c)) : NULL;
    *out = c;
    if (!c) {
        if (provider)
            provider->free(provider);
        return zc_error_set(err, -ENOMEM, "out of memory");
    }
    c->provider = provider;
    zc_list_init(&c->waiters);
    pthread_mutex_init(&c->lock, NULL);
    zc_worker_init(&c->worker, "zc-credentials");
    return 0;
}

static void cred_publish_principals(struct s3_creds *c)
{
    atomic_store(&c->principal, c->keys->principal);
    atomic_store(&c->local_principal, c->keys->local_principal);
}

int s3_creds_load_first(struct s3_creds *c, struct zc_error *err)
{
    pthread_mutex_lock(&c->lock); /* an earlier probe may have started a renewal */
    bool loaded = c->keys != NULL;
    pthread_mutex_unlock(&c->lock);
    if (loaded)
        return 0;
    int r = c->provider->load(c->provider, &c->keys, err);
    if (r == 0)
        cred_publish_principals(c);
    return r;
}

uint64_t s3_creds_local_principal(struct s3_creds *c)
{
    return atomic_load(&c->local_principal);
}

uint64_t s3_creds_principal(struct s3_creds *c)
{
    return atomic_load(&c->principal);
}

int s3_creds_new(struct s3_provider *provider, struct s3_creds **out, struct zc_error *err)
{
    int r = s3_creds_new_unloaded(provider, out, err);
    return r < 0 ? r : s3_creds_load_first(*out, err);
}

void s3_creds_last_error(struct s3_creds *c, struct zc_error *out)
{
    pthread_mutex_lock(&c->lock);
    *out = c->why;
    pthread_mutex_unlock(&c->lock);
}

/* ---- renewing ---- */

static void cred_renew(struct zc_job *job, bool ending)
{
    struct s3_creds *c = zc_container_of(job, struct s3_creds, renewal);
    struct zc_list ready = ZC_LIST_INIT(ready);
    struct zc_error err = {0};
    struct s3_keys *keys = NULL, *old = c->keys; /* which only this thread changes */
    int r = c->provider->load(c->provider, &keys, &err);
    bool newer = r == 0 && !keys_same(old, keys);

    pthread_mutex_lock(&c->lock);
    c->keys = newer ? keys : old;
    cred_publish_principals(c);
    bool first = r < 0 && c->why.code == 0, last = r >= 0 && c->why.code != 0;
    int64_t left = c->keys->expires_ns ? c->keys->expires_ns - zc_wall_ns() : 0;
    if (r < 0)
        c->why = err;
    else
        c->why.code = 0;
    zc_list_splice(&ready, &c->waiters);
    c->renewing = false;
    pthread_mutex_unlock(&c->lock);
    if (first && r != -ECANCELED)
        zc_warn("credentials could not be renewed%s: %s",
                left > 0 ? ", the current ones are still valid" : "", err.text);
    if (last)
        zc_warn("credentials could be renewed again");
    s3_keys_unref(newer ? old : keys);
    zc_waiters_wake(&ready, newer);
}

/* Locked. Starts a renewal unless one is under way. False: there is none. */
static bool cred_start(struct s3_creds *c)
{
    if (!c->renewing) {
        c->renewal.run = cred_renew;
        c->renewing = zc_worker_post(&c->worker, &c->renewal, 0);
        c->tried_ns = zc_now_ns();
    }
    return c->renewing;
}

/* Locked. Is it too soon after the last try? */
static bool cred_too_soon(const struct s3_creds *c)
{
    int64_t early = c->keys->expires_ns ? c->keys->renew_margin_ns : CRED_EARLY_NS;
    int64_t again = ZC_MIN(ZC_MAX(early / 8, CRED_AGAIN_MIN_NS), CRED_AGAIN_MAX_NS);
    return c->tried_ns && zc_now_ns() - c->tried_ns < again;
}

struct s3_keys *s3_creds_get(struct s3_creds *c)
{
    pthread_mutex_lock(&c->lock);
    struct s3_keys *k = c->keys;
    atomic_fetch_add(&k->refs, 1);
    if (k->expires_ns && k->expires_ns - zc_wall_ns() < k->renew_margin_ns && !cred_too_soon(c))
        cred_start(c);
    pthread_mutex_unlock(&c->lock);
    return k;
}

/* Locked. */
static bool cred_place_changed(const struct s3_creds *c)
{
    return c->provider->changed && c->provider->changed(c->provider);
}

bool s3_creds_changed(struct s3_creds *c, const struct s3_keys *old)
{
    pthread_mutex_lock(&c->lock);
    bool changed = c->renewing || c->keys != old || cred_place_changed(c);
    pthread_mutex_unlock(&c->lock);
    return changed;
}

void s3_creds_renew(struct s3_creds *c, const struct s3_keys *old, const struct zc_wait *wait,
                    const atomic_bool *cancelled)
{
    pthread_mutex_lock(&c->lock);
    bool newer = c->keys != old;
    bool can = cred_place_changed(c) || !cred_too_soon(c);
    bool waits = !newer && !atomic_load(cancelled) && (c->renewing || (can && cred_start(c))) &&
                 zc_waiters_add(&c->waiters, wait) == 0;
    pthread_mutex_unlock(&c->lock);
    if (!waits)
        wait->fn(wait->arg, newer);
}

void s3_creds_invalidate(struct s3_creds *c, struct s3_keys *old)
{
    pthread_mutex_lock(&c->lock);
    if (c->keys == old && atomic_exchange(&old->accepted, false))
        c->tried_ns = 0;
    pthread_mutex_unlock(&c->lock);
}

void s3_creds_reload_if_changed(struct s3_creds *c)
{
    pthread_mutex_lock(&c->lock);
    if (cred_place_changed(c))
        cred_start(c);
    pthread_mutex_unlock(&c->lock);
}

void s3_creds_cancel(struct s3_creds *c, void *arg)
{
    pthread_mutex_lock(&c->lock);
    zc_waiters_cancel(&c->waiters, arg);
    pthread_mutex_unlock(&c->lock);
}

void s3_creds_free(struct s3_creds *c)
{
    if (!c)
        return;
    if (c->provider->caller)
        zc_caller_stop(c->provider->caller);
    zc_worker_end(&c->worker);
    zc_worker_free(&c->worker);
    c->provider->free(c->provider);
    s3_keys_unref(c->keys);
    pthread_mutex_destroy(&c->lock);
    free(c);
}
