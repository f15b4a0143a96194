/* SPDX-License-Identifier: Apache-2.0 */
/* The state and functions that the files of the Hub backend share. */
#ifndef ZC_HUB_INTERNAL_H
#define ZC_HUB_INTERNAL_H

#include "backend/http/store.h"
#include "backend/hub/hub.h"
#include "backend/hub/tree.h"

#define HUB_LOCATIONS 4096 /* signed URLs that are kept, each of about 1 KiB */

/* The next request of the probe. */
enum hub_step { HUB_STEP_COMMIT, HUB_STEP_ACCESS, HUB_STEP_FILES, HUB_STEP_DONE };

struct hub {
    struct http_store store;
    char *repository, *revision, *prefix;
    int64_t probe_ns;
    _Atomic int64_t paused_until_ns;

    /* The probe sets these, before the first request is submitted. */
    enum hub_step step;
    char commit[HUB_HASH_MAX + 1];
    char *page_query; /* of the next page of the listing; NULL for the first */
    unsigned pages;
    struct hub_tree tree;

    /* Under the store's lock. */
    struct zc_list waiters;                  /* operations that wait for the location of a file */
    struct hub_file *located[HUB_LOCATIONS]; /* the files with a location, as a ring */
    unsigned next_located;
};

static inline struct hub *hub_of(struct http_store *store)
{
    return zc_container_of(store, struct hub, store);
}

/* ---- token.c ---- */

/* Returns the provider of the token, which is s3_keys.secret and may be "". NULL without memory. */
struct s3_provider *hub_token_provider(const struct zc_hub_config *cfg);

/* ---- evidence.c ---- */

/* Starts a call, or fails it with -EAGAIN if it would reach the Hub during a requested pause. */
void hub_call_start(struct http_call *c);
/* Returns true for a redirect to a URL whose path contains `part`, unlike one to a login page. */
bool hub_redirects_to(const struct http_call *c, const char *part);
/* Judges a response that is neither a success nor an expected redirect, for http_call.check. */
int hub_check_failure(struct http_call *c);

/* ---- probe.c ---- */

/* Performs the probe's next step. Blocks. Returns 0, or a negative errno with a message. */
int hub_probe_step(struct hub *h, struct zc_error *err);

/* ---- get.c ---- */

/* Implements ZC_OP_GET and ZC_OP_LOCATE for a file. Any other request succeeds without a result if
 * the Hub confirms the file. */
void hub_get(struct hub *h, struct hub_file *file, struct zc_req *req);

#endif
