/* SPDX-License-Identifier: Apache-2.0 */
/* The state and functions that the files of the Hub backend share. */
#ifndef ZC_HUB_INTERNAL_H
#define ZC_HUB_INTERNAL_H

#include "backend/http/store.h"
#include "backend/hub/hub.h"
#include "backend/hub/pages.h"

#define HUB_LOCATIONS 4096 /* signed URLs that are kept, each of about 1 KiB */

struct hub {
    struct http_store store;
    char *repository, *revision, *prefix;
    int64_t probe_ns;
    struct s3_provider *token; /* owned by store.creds */
    _Atomic int64_t paused_until_ns;

    /* The probe sets these, before the first request is submitted. */
    bool resolved, gated;
    char commit[HUB_HASH_MAX + 1];

    struct hub_pages pages;
    unsigned refusals; /* foreign responses that have refused the first page */
    /* If the endpoint serves only the first page: the listing's URL on the host that it links to,
     * without a query. That host gets no token. */
    char *linked_listing;

    /* Under the store's lock. */
    struct zc_list waiters;                  /* operations that wait for the location of a file */
    struct hub_file *located[HUB_LOCATIONS]; /* the files with a location, as a ring */
    unsigned next_located;
};

static inline struct hub *hub_of(struct http_store *store)
{
    return zc_container_of(store, struct hub, store);
}

/* ---- api.c ---- */

/* Prepares a call that ends the request, with the repository's URL in the API. The caller appends to
 * that URL and starts the call. If out of memory, it ends the request and returns NULL. */
struct http_call *hub_api_call(struct hub *h, struct zc_req *req, enum http_call_kind kind,
                               int (*check)(struct http_call *));

/* ---- token.c ---- */

/* Returns the provider of the token, which is s3_keys.secret and may be "". NULL without memory. */
struct s3_provider *hub_token_provider(const struct zc_hub_config *cfg);
/* Reports that the Hub has rejected these credentials. If they are the token of `hf auth login`, the
 * next load suspends it. If they are the suspended token, the next load tries it again. */
void hub_token_rejected(struct s3_provider *provider, const struct s3_keys *keys);
/* Do these anonymous credentials stand for a rejected token? */
static inline bool hub_token_is_suspended(const struct s3_keys *keys)
{
    return !keys->secret[0] && keys->source[0];
}

/* ---- evidence.c ---- */

/* Starts a call, or fails it with -EAGAIN if it would reach the Hub during a requested pause. */
void hub_call_start(struct http_call *c);
/* Returns true for a redirect to a URL whose path contains `part`, unlike one to a login page. */
bool hub_redirects_to(const struct http_call *c, const char *part);
/* Judges a response that is neither a success nor an expected redirect, for http_call.check. */
int hub_check_failure(struct http_call *c);
/* The same for a request that names the repository, a revision or a directory. */
int hub_check_api_failure(struct http_call *c);
/* Sets the message for a refusal with this X-Error-Code and reason, and returns -EKEYREJECTED. */
int hub_denied(struct http_call *c, const char *code, const char *text);

/* ---- probe.c ---- */

/* These block, and return 0 or a negative errno with a message. */
int hub_probe_commit(struct hub *h, struct zc_error *err);
int hub_probe_access(struct hub *h, struct zc_error *err);

/* ---- list.c ---- */

/* Appends the route of the listing's page with this query to the repository's URL in the API. */
void hub_page_route(const struct hub *h, const char *query, struct zc_buf *url);
/* Parses a successful response into an empty page, for http_call.check. The caller frees the page,
 * even after a failure. */
int hub_page_read(struct http_call *c, struct hub_page *page);
/* Implements zc_req.extends_manifest. */
void hub_list_next_page(struct hub *h, struct zc_req *req);

/* ---- get.c ---- */

/* Implements ZC_OP_GET and ZC_OP_LOCATE for a file. Any other request succeeds without a result if
 * the Hub confirms the file. */
void hub_get(struct hub *h, struct hub_file *file, struct zc_req *req);

#endif
