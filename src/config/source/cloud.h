/* SPDX-License-Identifier: Apache-2.0 */
/* The functions that Google Cloud Storage and Azure Blob Storage sources share. */
#ifndef ZC_SOURCE_CLOUD_H
#define ZC_SOURCE_CLOUD_H

#include "backend/cloud/cloud.h"
#include "config/source/kinds.h"

/* Sets the bucket from n bytes, and the prefix from a path that is empty or starts with '/'. The path
 * of a web URL is percent-decoded. Returns 0, or a negative errno with a message. */
int source_cloud_set_path(struct zc_source *out, const char *bucket, size_t n, const char *path,
                          struct zc_error *err);
/* Can requests use TLS with this value of the endpoint option, which may be NULL? */
bool source_cloud_tls(const char *endpoint);
/* Returns the configuration, given the values of --SERVICE-endpoint and --SERVICE-credentials. */
struct zc_cloud_config source_cloud_config(const struct zc_source *src,
                                           const struct zc_mount_opts *o, const char *endpoint,
                                           const char *credentials);
/* Rejects contradictory options. `service` is the first word of the kind's options. */
int source_cloud_check(const struct zc_cloud_config *cfg, const char *service,
                       struct zc_error *err);
/* Implements zc_source_kind.doctor. */
void source_cloud_doctor(struct zc_doctor *d);

#endif
