/* SPDX-License-Identifier: Apache-2.0 */
/* The backend for Google Cloud Storage. */
#ifndef ZC_BACKEND_GCS_H
#define ZC_BACKEND_GCS_H

#include "backend/cloud/cloud.h"

/* Creates the backend without sending a request. `billing_project` pays for the requests to a
 * Requester Pays bucket, and may be NULL. */
int zc_gcs_new(struct zc_net *net, const struct zc_cloud_config *cfg, const char *billing_project,
               struct zc_backend **out, struct zc_error *err);

/* Accepts the text of a credential file only if using it reads no other file, runs no program and
 * contacts no host but Google's token service. Returns 0, or -EINVAL with a message. */
int zc_gcs_check_untrusted(const char *text, struct zc_error *err);

#endif
