/* SPDX-License-Identifier: Apache-2.0 */
/* The read-only backend for one commit of a repository on the Hugging Face Hub. */
#ifndef ZC_BACKEND_HUB_H
#define ZC_BACKEND_HUB_H

#include "backend/backend.h"

struct zc_net;

/* The argument is the token's origin. */
#define ZC_HUB_SUSPENDED_WARNING                                                                   \
    "the Hub rejects the token in %.400s, so requests are anonymous: run 'hf auth login'"

/* The strings are copied. */
struct zc_hub_config {
    const char *repository; /* "ORG/NAME", "datasets/ORG/NAME" or "spaces/ORG/NAME" */
    const char *revision;   /* a branch, tag or commit */
    const char *prefix;     /* the mounted directory: "" or "a/b" */
    const char *endpoint;   /* NULL: HF_ENDPOINT, or else the Hub */
    const char *token_file; /* NULL: find the token as huggingface_hub does */
    bool anonymous;
    const char *ca_bundle; /* may be NULL */
    bool no_verify_ssl;
    const char *redirect_endpoints; /* see struct http_redirects */
    int64_t probe_ns;               /* the stall timeout of the probe's requests */
};

/* Creates the backend without a request. Its probe resolves the revision, and the caller then
 * completes be->manifest. be->url names the commit, so it is final only once
 * be->commit is set. Returns 0, or a negative errno with a message. */
int zc_hub_new(struct zc_net *net, const struct zc_hub_config *cfg, struct zc_backend **out,
               struct zc_error *err);
const char *zc_hub_endpoint(struct zc_backend *be);
/* Loads the token, and describes its origin in `out`, which is "" without a token. Blocks. Returns
 * 0, 1 if the Hub has rejected it and requests are anonymous, or a negative errno with a message. */
int zc_hub_token_origin(struct zc_backend *be, char *out, size_t size, struct zc_error *err);

/* Creates the backend for the directory `refs` of the client's cache. Its files `main` and
 * zc_hub_extra_ref(revision) contain the commit of `hub`, which must be resolved. It sends no requests.
 * Returns 0 or -ENOMEM. */
int zc_hub_refs_new(struct zc_net *net, const struct zc_backend *hub, const char *revision,
                    struct zc_backend **out);
/* Returns the revision if the client needs a file in `refs` for it besides `main`, and else NULL. */
const char *zc_hub_extra_ref(const char *revision);

#endif
