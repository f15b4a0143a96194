/* SPDX-License-Identifier: Apache-2.0 */
/* The URL paths, options and doctor checks that gs:// and az:// sources share. */
#include "config/source/cloud.h"

#include "config/source/doctor.h"
#include "net/client/text.h"

#include <errno.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

#define CLOUD_PREFIX_MAX 1024

int source_cloud_set_path(struct zc_source *out, const char *bucket, size_t n, const char *path,
                          struct zc_error *err)
{
    bool web = strncmp(out->scheme, "http", 4) == 0;
    path += path[0] == '/';
    out->bucket = strndup(bucket, n);
    out->prefix = strndup(path, strcspn(path, web ? "?#" : ""));
    if (!out->bucket || !out->prefix)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (web && strstr(out->prefix, "%00"))
        return zc_error_set(err, -EINVAL, "the prefix contains %%00, which no path can show");
    if (web)
        out->prefix[zc_percent_decode(out->prefix, strlen(out->prefix))] = '\0';
    return source_check_prefix(out->prefix, "prefix", CLOUD_PREFIX_MAX, err);
}

bool source_cloud_tls(const char *endpoint)
{
    return !endpoint || strncasecmp(endpoint, "http://", strlen("http://")) != 0;
}

struct zc_cloud_config source_cloud_config(const struct zc_source *src,
                                           const struct zc_mount_opts *o, const char *endpoint,
                                           const char *credentials)
{
    return (struct zc_cloud_config){.bucket = src->bucket,
                                    .prefix = src->prefix,
                                    .endpoint = endpoint,
                                    .credentials = credentials,
                                    .ca_bundle = o->ca_bundle,
                                    .redirect_endpoints = o->redirect_endpoints,
                                    .anonymous = o->no_sign_request,
                                    .no_verify_ssl = o->no_verify_ssl,
                                    .writable = o->writable,
                                    .probe_ns = o->read_timeout};
}

/* Recognizes JSON, a connection string, a SAS token, and the base64 padding of an account key. */
static bool cloud_looks_secret(const char *text)
{
    return strchr(text, '{') || strcasestr(text, "AccountKey=") || strstr(text, "sig=") ||
           strstr(text, "==");
}

int source_cloud_check(const struct zc_cloud_config *cfg, const char *service, struct zc_error *err)
{
    char option[sizeof(err->option)];
    snprintf(option, sizeof(option), "%s-credentials", service);
    /* The error message for a missing file would quote its name. */
    if (cfg->credentials && cloud_looks_secret(cfg->credentials) &&
        access(cfg->credentials, F_OK) < 0)
        return zc_error_option(err, option,
                               "has credentials in place of a file name: save them in a file");
    if (cfg->anonymous && cfg->credentials)
        return zc_error_option(err, option,
                               "has no effect with --no-sign-request: give one of them");
    if (cfg->no_verify_ssl && cfg->ca_bundle)
        return zc_error_option(err, "ca-bundle",
                               "has no effect with --no-verify-ssl: give one of them");
    if (!source_cloud_tls(cfg->endpoint) && (cfg->no_verify_ssl || cfg->ca_bundle))
        return zc_error_option(err, cfg->ca_bundle ? "ca-bundle" : "no-verify-ssl",
                               "has no effect: --%s-endpoint does not use TLS", service);
    return 0;
}

static bool cloud_doctor_credentials(struct zc_doctor *d, struct zc_backend *be)
{
    struct zc_error err = {0};
    char origin[400];
    zc_doc_group(d, "credentials");
    int r = zc_cloud_log_in(be, origin, sizeof(origin), &err);
    if (r < 0)
        zc_doc_step(d, "credentials", ZC_DOC_FAILED, -1, NULL, "%s", err.text);
    else if (origin[0])
        zc_doc_step(d, "credentials", ZC_DOC_OK, -1, NULL, "%s", origin);
    else
        zc_doc_step(d, "none", ZC_DOC_NOTE, -1, NULL, "requests are anonymous");
    return r == 0;
}

static void cloud_doctor_read(struct zc_doctor *d, struct zc_backend *be)
{
    struct zc_error err = {0};
    unsigned tries = 0;
    int r;
    zc_doc_group(d, "store");
    do
        r = zc_backend_probe(be, &err);
    while (zc_doc_again(r, &tries));
    if (r < 0 || !zc_doc_read(d, be, NULL, &err))
        zc_doc_step(d, "list", ZC_DOC_FAILED, -1, NULL, "%s", err.text);
}

void source_cloud_doctor(struct zc_doctor *d)
{
    static const char fix[] =
        "check the source's URL, and the options for its account and endpoint";
    const struct zc_net_tls tls = {.ca_bundle = d->o->ca_bundle, .no_verify = d->o->no_verify_ssl};
    struct zc_source_store store;
    struct zc_error err = {0};
    zc_doc_group(d, "network");
    if (d->src->kind->open(d->net, d->src, d->o, &store, &err) < 0) {
        zc_doc_step(d, "configuration", ZC_DOC_FAILED, -1, NULL, "%s", err.text);
        return;
    }
    zc_doc_step(d, "address", ZC_DOC_NOTE, -1, NULL, "%s", store.service);
    bool reachable = zc_doc_url(d, "the store", store.service, &tls, fix, fix);
    if (cloud_doctor_credentials(d, store.be) && reachable)
        cloud_doctor_read(d, store.be);
    zc_backend_free(store.be);
}
