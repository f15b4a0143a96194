/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration and inspection of the backends for Google Cloud Storage and Azure Blob Storage.
 * "Bucket" also stands for an Azure container. */
#ifndef ZC_BACKEND_CLOUD_H
#define ZC_BACKEND_CLOUD_H

#include "backend/backend.h"

struct zc_net;

/* The strings are copied. All but the first two may be NULL. */
struct zc_cloud_config {
    const char *bucket;
    const char *prefix;      /* "" or "a/b" */
    const char *endpoint;    /* overrides the environment and the default */
    const char *credentials; /* a file that replaces all credentials of the environment */
    const char *ca_bundle;
    const char *redirect_endpoints; /* see http/redirect.h */
    bool anonymous, no_verify_ssl;
    /* Tokens must allow writes, and the probe refuses a bucket that cannot take them. */
    bool writable;
    int64_t probe_ns; /* time limit of each request of the probe */
};

/* Returns the URL of the service, which the backend owns. */
const char *zc_cloud_endpoint(const struct zc_backend *be);
/* Loads the credentials, as the probe would, and describes their origin: "" for anonymous access.
 * Blocks. */
int zc_cloud_log_in(struct zc_backend *be, char *origin, size_t size, struct zc_error *err);

#endif
