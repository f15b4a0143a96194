/* SPDX-License-Identifier: Apache-2.0 */
/* The kind of source for Azure Blob Storage. Each scheme accepts CONTAINER[/PREFIX], Hadoop's
 * CONTAINER@HOST[/PREFIX], and HOST/CONTAINER[/PREFIX]. The host must be Azure's, because a volume's
 * source is chosen by a tenant. */
#include "backend/azure/azure.h"
#include "config/source/cloud.h"

#include <errno.h>
#include <string.h>

#define AZURE_CONTAINER_MAX 63

static bool azure_starts_with_host(const char *rest)
{
    return zc_azure_is_host(rest, strcspn(rest, "/?"));
}

static bool azure_is_container(const char *name, size_t n)
{
    size_t system = name[0] == '$'; /* such as $web */
    return n >= 3 && n <= AZURE_CONTAINER_MAX &&
           system + strspn(name + system, "abcdefghijklmnopqrstuvwxyz0123456789-") == n;
}

static int azure_parse(const char *rest, struct zc_source *out, struct zc_error *err)
{
    const char *query = strchr(rest, '?'), *host = NULL, *container = rest;
    if (query && (strstr(query, "sig=") || strncmp(out->scheme, "http", 4) == 0))
        return zc_error_set(
            err, -EINVAL,
            "the source has a SAS token, which every user could read in the mount "
            "table: move the text after '?' to AZURE_STORAGE_SAS_TOKEN, or to a file "
            "for --azure-credentials");
    if (azure_starts_with_host(rest)) {
        host = rest;
        container += strcspn(rest, "/");
        container += *container == '/';
    }
    size_t n = strcspn(container, host ? "/" : "/@");
    if (container[n] == '@')
        host = container + n + 1;
    if (host && !zc_azure_is_host(host, strcspn(host, "/")))
        return zc_error_set(err, -EINVAL,
                            "'%.*s' is not a host such as ACCOUNT.dfs.core.windows.net: write "
                            "az://CONTAINER[/PREFIX], and pass --azure-account or --azure-endpoint",
                            (int)strcspn(host, "/"), host);
    if (!azure_is_container(container, n))
        return zc_error_set(err, -EINVAL,
                            "'%.*s' is not a container name, which has 3 to 63 lower-case letters, "
                            "digits and '-': write az://CONTAINER[/PREFIX]",
                            (int)ZC_MIN(n, (size_t)200), container);
    if (host && !(out->authority = strndup(host, strcspn(host, "/"))))
        return zc_error_set(err, -ENOMEM, "out of memory");
    return source_cloud_set_path(out, container, n, container + strcspn(container, "/"), err);
}

static bool azure_tls(const struct zc_mount_opts *o)
{
    return source_cloud_tls(o->azure_endpoint);
}

static struct zc_cloud_config azure_config(const struct zc_source *src,
                                           const struct zc_mount_opts *o)
{
    return source_cloud_config(src, o, o->azure_endpoint, o->azure_credentials);
}

static int azure_check(const struct zc_source *src, const struct zc_mount_opts *o,
                       struct zc_error *err)
{
    struct zc_cloud_config cfg = azure_config(src, o);
    const char *account = o->azure_account;
    size_t n = account ? strlen(account) : 0;
    if (account && !zc_azure_is_account(account, n))
        return zc_error_option(err, "azure-account",
                               "must have 3 to 24 lower-case letters and digits");
    if (account && src->authority &&
        (strncmp(src->authority, account, n) != 0 || src->authority[n] != '.'))
        return zc_error_option(err, "azure-account",
                               "%s contradicts the source's host %s: give one of them", account,
                               src->authority);
    return source_cloud_check(&cfg, "azure", err);
}

static int azure_open(struct zc_net *net, const struct zc_source *src,
                      const struct zc_mount_opts *o, struct zc_source_store *out,
                      struct zc_error *err)
{
    struct zc_cloud_config cfg = azure_config(src, o);
    struct zc_backend *be;
    int r = zc_azure_new(net, &cfg, src->authority ? src->authority : o->azure_account, &be, err);
    if (r == 0)
        *out = (struct zc_source_store){.be = be, .service = zc_cloud_endpoint(be)};
    return r;
}

static const struct zc_source_option azure_options[] = {
    {"azure-credentials", ZC_ROLE_LOGIN, .secret = "azure-credentials",
     .check_secret = zc_azure_check_untrusted},
    {"no-sign-request", ZC_ROLE_LOGIN, ZC_VOLUMES_ALL, .excludes = {"azure-credentials"}},
    {"azure-account", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"azure-endpoint", ZC_ROLE_ENDPOINT, ZC_VOLUMES_ALL},
    {"persist-attributes", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"allow-external-links", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"redirect-endpoints", ZC_ROLE_SETTING},
    SOURCE_TLS_OPTIONS,
    {0},
};

const struct zc_source_kind source_azure = {
    .scheme = "az",
    .form = "az://CONTAINER[/PREFIX]",
    .aliases = {"azure", "abfs", "abfss", "wasb", "wasbs"},
    .options = azure_options,
    .variable_prefixes = {"AZURE_"},
    .path_variables = {{"AZURE_FEDERATED_TOKEN_FILE"},
                       {"AZURE_CLIENT_CERTIFICATE_PATH"},
                       {"AZURE_CONFIG_DIR"}},
    .volumes = ZC_VOLUMES_ALL,
    .own_writable = true,
    .scales = true,
    .owns_web_url = azure_starts_with_host,
    .parse = azure_parse,
    .check = azure_check,
    .tls = azure_tls,
    .open = azure_open,
    .doctor = source_cloud_doctor,
};
