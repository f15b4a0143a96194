/* SPDX-License-Identifier: Apache-2.0 */
/* The backend for Azure Blob Storage. */
#ifndef ZC_BACKEND_AZURE_H
#define ZC_BACKEND_AZURE_H

#include "backend/cloud/cloud.h"

/* Creates the backend without sending a request. `account` is the storage account's name, a host that
 * zc_azure_is_host accepts, or NULL to take it from the endpoint or the credentials. */
int zc_azure_new(struct zc_net *net, const struct zc_cloud_config *cfg, const char *account,
                 struct zc_backend **out, struct zc_error *err);

/* Are these n bytes the name of a storage account? */
bool zc_azure_is_account(const char *name, size_t n);
/* Are these n bytes ACCOUNT.blob.SUFFIX or ACCOUNT.dfs.SUFFIX, with the suffix of an Azure cloud? */
bool zc_azure_is_host(const char *host, size_t n);

/* Accepts the text of a credential file only if it names no endpoint outside Azure. Such a file never
 * names other files or programs. Returns 0, or -EINVAL with a message. */
int zc_azure_check_untrusted(const char *text, struct zc_error *err);

#endif
