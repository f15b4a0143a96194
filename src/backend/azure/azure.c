/* SPDX-License-Identifier: Apache-2.0 */
/* The creation and the address of the Azure backend. It uses only the Blob API, which also serves
 * accounts with a hierarchical namespace. Listings are not sorted bytewise, so it has no trees. */
#include "backend/azure/internal.h"

#include <stdio.h>

static const struct cloud_api azure_api = {
    .http = {.response_name = "a Blob Storage response",
             .endpoint_setting = "--azure-account or --azure-endpoint",
             .authorize = azure_authorize},
    .scheme = "az",
    .lookup = HTTP_CALL_HEAD,
    .classify = azure_classify,
    .bare_markers = true,
    .write = &azure_write_api,
    .request_page = azure_request_page,
    .request_object = azure_request_object,
    .has_evidence = azure_has_evidence,
    .error = azure_error,
    .parse_page = azure_parse_page,
    .parse_lookup = azure_parse_lookup,
    .parse_download = azure_parse_download,
};

/* Determines the account and the endpoint. The source's URL and options come first, then the
 * credential file, then the environment. */
static int azure_locate(const struct zc_cloud_config *cfg, const char *given,
                        char account[AZURE_ACCOUNT_MAX + 1], char **endpoint, struct zc_error *err)
{
    const char *const files[] = {cfg->credentials, NULL};
    const char *service = given ? strchr(given, '.') : NULL;
    zc_autofree char *found = NULL;
    if (given)
        snprintf(account, AZURE_ACCOUNT_MAX + 1, "%.*s", (int)strcspn(given, "."), given);
    else if (cfg->endpoint)
        azure_endpoint_account(cfg->endpoint, account);
    for (size_t i = cfg->credentials ? 0 : 1; i < ZC_ARRAY_SIZE(files) && !found; i++) {
        azure_autosettings struct azure_settings s = {0};
        int r = azure_settings_load(files[i], account, &s, err);
        if (r < 0)
            return r;
        if (s.account)
            snprintf(account, AZURE_ACCOUNT_MAX + 1, "%s", s.account);
        if (s.account ||
            !service) /* an unknown account's endpoint does not replace the URL's host */
            found = zc_steal_ptr(&s.endpoint);
    }
    if (cfg->endpoint || found)
        *endpoint = strdup(cfg->endpoint ? cfg->endpoint : found);
    else if (account[0])
        *endpoint = zc_text_format("https://%s.blob.%s", account,
                                   service ? strchr(service + 1, '.') + 1 : AZURE_PUBLIC_SUFFIX);
    else
        return zc_error_set(err, -EINVAL,
                            "az://%s needs a storage account: pass --azure-account NAME, or set "
                            "AZURE_STORAGE_ACCOUNT",
                            cfg->bucket);
    return *endpoint ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
}

int zc_azure_new(struct zc_net *net, const struct zc_cloud_config *cfg, const char *account,
                 struct zc_backend **out, struct zc_error *err)
{
    struct zc_cloud_config resolved = *cfg;
    zc_autofree char *endpoint = NULL;
    struct azure *a = calloc(1, sizeof(*a));
    if (!a)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r = azure_locate(cfg, account, a->account, &endpoint, err);
    if (r < 0) {
        free(a);
        return r;
    }
    resolved.endpoint = endpoint;
    struct http_store *store = &a->bucket.store;
    r = cloud_bucket_init(&a->bucket, &azure_api, net, &resolved, err);
    store->be.traits.shared_parts = true;
    if (r == 0 && !cfg->anonymous)
        r = cloud_login_new(store, azure_login, cfg->credentials, err);
    if (r < 0)
        zc_backend_free(&store->be);
    else
        *out = &store->be;
    return r;
}
