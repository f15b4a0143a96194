/* SPDX-License-Identifier: Apache-2.0 */
/* The kind of source for Google Cloud Storage: gs://BUCKET[/PREFIX]. */
#include "backend/gcs/gcs.h"
#include "config/source/cloud.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <strings.h>

#define GCS_BUCKET_MAX 222

/* Returns the "BUCKET/PREFIX" of a web URL without its scheme, or NULL. */
static const char *gcs_web_path(const char *rest)
{
    static const char *const hosts[] = {"storage.googleapis.com/", "storage.cloud.google.com/"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(hosts); i++) {
        if (strncasecmp(rest, hosts[i], strlen(hosts[i])) == 0)
            return rest + strlen(hosts[i]);
    }
    return NULL;
}

static bool gcs_owns_web_url(const char *rest)
{
    return gcs_web_path(rest);
}

static int gcs_parse(const char *rest, struct zc_source *out, struct zc_error *err)
{
    const char *path = gcs_web_path(rest);
    if (path && strchr(path, '?')) /* it may be a signature */
        return zc_error_set(err, -EINVAL,
                            "the source has a query, which every user could read in the mount "
                            "table: remove it, from '?' on");
    if (!path)
        path = rest;
    size_t n = strcspn(path, "/");
    if (n < 3 || n > GCS_BUCKET_MAX || !isalnum((unsigned char)path[0]) ||
        strspn(path, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != n)
        return zc_error_set(err, -EINVAL,
                            "'%.*s' is not a bucket name, which has at least 3 lower-case letters, "
                            "digits, '-', '_' and '.': write gs://BUCKET[/PREFIX]",
                            (int)ZC_MIN(n, (size_t)GCS_BUCKET_MAX), path);
    return source_cloud_set_path(out, path, n, path + n, err);
}

static bool gcs_tls(const struct zc_mount_opts *o)
{
    return source_cloud_tls(o->gcs_endpoint);
}

static int gcs_check(const struct zc_source *src, const struct zc_mount_opts *o,
                     struct zc_error *err)
{
    struct zc_cloud_config cfg = source_cloud_config(src, o, o->gcs_endpoint, o->gcs_credentials);
    if (o->no_sign_request && o->gcs_billing_project)
        return zc_error_option(err, "gcs-billing-project",
                               "needs credentials, and --no-sign-request uses none");
    return source_cloud_check(&cfg, "gcs", err);
}

static int gcs_open(struct zc_net *net, const struct zc_source *src, const struct zc_mount_opts *o,
                    struct zc_source_store *out, struct zc_error *err)
{
    struct zc_cloud_config cfg = source_cloud_config(src, o, o->gcs_endpoint, o->gcs_credentials);
    struct zc_backend *be;
    int r = zc_gcs_new(net, &cfg, o->gcs_billing_project, &be, err);
    if (r == 0)
        *out = (struct zc_source_store){.be = be, .service = zc_cloud_endpoint(be)};
    return r;
}

static const struct zc_source_option gcs_options[] = {
    {"gcs-credentials", ZC_ROLE_LOGIN, .secret = "gcs-credentials",
     .check_secret = zc_gcs_check_untrusted},
    {"no-sign-request", ZC_ROLE_LOGIN, ZC_VOLUMES_ALL,
     .excludes = {"gcs-credentials", "gcs-billing-project"}},
    {"gcs-endpoint", ZC_ROLE_ENDPOINT, ZC_VOLUMES_ALL},
    {"gcs-billing-project", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"persist-attributes", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"allow-external-links", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"redirect-endpoints", ZC_ROLE_SETTING},
    SOURCE_TLS_OPTIONS,
    {0},
};

const struct zc_source_kind source_gcs = {
    .scheme = "gs",
    .form = "gs://BUCKET[/PREFIX]",
    .aliases = {"gcs"},
    .options = gcs_options,
    .variable_prefixes = {"GOOGLE_", "GCE_", "CLOUDSDK_", "STORAGE_EMULATOR_", "NO_GCE_"},
    .path_variables = {{"GOOGLE_APPLICATION_CREDENTIALS"}, {"CLOUDSDK_CONFIG"}},
    .volumes = ZC_VOLUMES_ALL,
    .own_writable = true,
    .scales = true,
    .owns_web_url = gcs_owns_web_url,
    .parse = gcs_parse,
    .check = gcs_check,
    .tls = gcs_tls,
    .open = gcs_open,
    .doctor = source_cloud_doctor,
};
