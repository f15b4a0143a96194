/* SPDX-License-Identifier: Apache-2.0 */
/* The meaning of the Hub's error responses, and its rate limit. An error comes from the Hub if it has
 * X-Error-Code or X-Error-Message. No error is -ENOENT, because a commit cannot lose a file. */
#include "backend/hub/headers.h"
#include "backend/hub/internal.h"
#include "net/client/url.h"

#include <errno.h>
#include <string.h>

#define EVIDENCE_LOGIN "set HF_TOKEN, run 'hf auth login', or give --hf-token FILE"

/* ---- the rate limit ---- */

static int evidence_paused(struct http_call *c, int64_t left_ns)
{
    struct s3_keys *keys = s3_creds_get(c->op->store->creds);
    bool anonymous = !keys->secret[0];
    s3_keys_unref(keys);
    return zc_error_set(&c->message, -EAGAIN,
                        "the Hub's rate limit is reached, and it asks for a pause of %.0f s%s",
                        (double)left_ns / ZC_NS_PER_S,
                        anonymous ? "; a token raises the limit: " EVIDENCE_LOGIN : "");
}

void hub_call_start(struct http_call *c)
{
    const struct http_store *s = c->op->store;
    int64_t left_ns = zc_backend_paused_until(&s->be) - zc_now_ns();
    if (left_ns > 0 && !c->url.failed && http_same_origin(s->endpoint, c->url.p))
        c->done(c, evidence_paused(c, left_ns));
    else
        http_call_start(c);
}

/* Starts the pause that a 429 asks for. Returns 0 if it states none. */
static int evidence_rate_limit(struct http_call *c)
{
    struct hub *h = hub_of(c->op->store);
    /* The Hub rounds the time down. */
    int64_t pause_ns = (hub_rate_limit_s(http_response_header(c, "RateLimit")) + 1) * ZC_NS_PER_S;
    pause_ns = ZC_MAX(pause_ns, ZC_MIN(c->pause_ns, HUB_PAUSE_MAX_S * ZC_NS_PER_S));
    if (pause_ns == 0)
        return 0;
    pthread_mutex_lock(&h->store.lock);
    h->paused_until_ns = ZC_MAX(atomic_load(&h->paused_until_ns), zc_now_ns() + pause_ns);
    pthread_mutex_unlock(&h->store.lock);
    s3_creds_reload_if_changed(h->store.creds); /* the user may have logged in */
    return evidence_paused(c, pause_ns);
}

/* ---- errors ---- */

/* Explains a refusal by another host than the endpoint, if this source has a token. */
static bool evidence_token_withheld(struct http_call *c)
{
    struct s3_keys *keys = s3_creds_get(c->op->store->creds);
    struct zc_url url;
    bool withheld = !c->keys && keys->secret[0] && zc_url_parse(c->target.p, &url) == 0;
    if (withheld)
        zc_error_set(&c->message, -EACCES,
                     "the endpoint redirects to %s://%s, which denies access, and the token in "
                     "%.200s is sent only to the endpoint: if you trust that host, name it in "
                     "--hf-endpoint or HF_ENDPOINT",
                     url.tls ? "https" : "http", url.authority, keys->source);
    s3_keys_unref(keys);
    return withheld;
}

/* The Hub does not distinguish a private repository from a missing one. */
int hub_denied(struct http_call *c, const char *code, const char *text)
{
    const struct hub *h = hub_of(c->op->store);
    const char *token = c->keys && c->keys->secret[0] ? c->keys->source : NULL;
    const char *type_hint = strchr(h->repository, '/') == strrchr(h->repository, '/')
                                ? " (a data set is hf://datasets/ORG/NAME)"
                                : "";
    bool gated = strcmp(code, "GatedRepo") == 0, missing = strcmp(code, "RepoNotFound") == 0;
    struct zc_error *why = &c->message;
    bool suspended = c->keys && hub_token_is_suspended(c->keys);
    if (evidence_token_withheld(c))
        return -EKEYREJECTED;
    if (suspended || (token && c->http.status == 401))
        hub_token_rejected(h->token, c->keys);
    if (suspended)
        zc_error_set(why, -EACCES,
                     "the Hub rejects the token in %.200s, and the repository is gated, private or "
                     "missing: check its name%s, and run 'hf auth login'",
                     c->keys->source, type_hint);
    else if (gated && !token)
        zc_error_set(why, -EACCES,
                     "the repository is gated: accept its terms at %s/%s, and " EVIDENCE_LOGIN,
                     h->store.endpoint, h->repository);
    else if (!token && (missing || c->http.status == 401))
        zc_error_set(why, -EACCES,
                     "the repository is private or does not exist, and no token was sent: check "
                     "its name%s, or " EVIDENCE_LOGIN,
                     type_hint);
    else if (c->http.status == 401)
        zc_error_set(why, -EACCES,
                     "the Hub rejects the token in %.200s (%.200s): repeat 'hf auth login', or "
                     "create a new one at %s/settings/tokens",
                     token, text, h->store.endpoint);
    else if (gated)
        zc_error_set(why, -EACCES,
                     "the repository is gated, and the token in %.200s has no access (%.200s): "
                     "request access at %s/%s",
                     token, text, h->store.endpoint, h->repository);
    else if (missing)
        zc_error_set(why, -EACCES,
                     "the repository does not exist for the token in %.200s: check its name%s and, "
                     "if it is private, the token's permissions",
                     token, type_hint);
    else
        zc_error_set(why, -EACCES, "the Hub denies access: %.400s", *text ? text : code);
    return -EKEYREJECTED;
}

bool hub_redirects_to(const struct http_call *c, const char *part)
{
    const char *location = http_response_header(c, "Location");
    return http_is_redirect(c->http.status) &&
           memmem(location, strcspn(location, "?#"), part, strlen(part));
}

int hub_check_failure(struct http_call *c)
{
    const struct hub *h = hub_of(c->op->store);
    const char *code = http_response_header(c, "X-Error-Code");
    const char *text = http_response_header(c, "X-Error-Message");
    int status = c->http.status;
    if (status == 429 && evidence_rate_limit(c) < 0)
        return -EAGAIN;
    if (status < 400 || (!*code && !*text))
        return http_response_foreign(c);
    if (strcmp(code, "RevisionNotFound") == 0)
        return zc_error_set(&c->message, -EIO,
                            "the repository has no such branch, tag or commit: choose one at "
                            "%s/%s, and write a '/' in its name as %%2F",
                            h->store.endpoint, h->repository);
    if (strcmp(code, "EntryNotFound") == 0 && c->kind == HTTP_CALL_LIST)
        return zc_error_set(
            &c->message, -EIO,
            "this commit has no directory '%.300s': check the path, which cannot be a file",
            h->prefix);
    if (status == 401 || status == 402 || status == 403 || strcmp(code, "RepoNotFound") == 0)
        return hub_denied(c, code, text);
    bool transient = status == 408 || status == 429 || status >= 500;
    return zc_error_set(&c->message, transient ? -EAGAIN : -EIO, "the Hub answers HTTP %d: %.400s",
                        status, *text ? text : code);
}

int hub_check_api_failure(struct http_call *c)
{
    int r = hub_check_failure(c);
    if (r == -EREMOTE && (c->http.status == 403 || c->http.status == 404))
        zc_error_prefix(&c->message, "a mirror may lack this repository, revision or directory");
    return r;
}
