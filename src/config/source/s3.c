/* SPDX-License-Identifier: Apache-2.0 */
/* The source kind for S3: s3://BUCKET[/PREFIX]. */
#include "config/source/doctor.h"
#include "config/source/kinds.h"
#include "config/source/suggest_source.h"

#include "backend/s3/s3.h"

#include "base/redact.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <strings.h>

#define S3_KEY_MAX 1024 /* maximum length of an S3 key, in bytes */

/* Validates a bucket name. Amazon's current rules are stricter (lower case, no '_', at most 63
 * characters), but older buckets and other stores have such names; the backend uses path style
 * for them. Ceph allows a tenant before the name: "tenant:bucket", or ":bucket" for the default
 * tenant. */
static int s3_check_bucket(const char *b, struct zc_error *err)
{
    static const char tenant[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-";
    size_t n = strspn(b, tenant);
    b += b[n] == ':' ? n + 1 : 0;
    n = strlen(b);
    if (n < 3 || n > 255)
        return zc_error_set(err, -EINVAL,
                            "'%.100s' is not a bucket's name: it has 3 to 255 characters", b);
    for (size_t i = 0; i < n; i++) {
        unsigned char c = (unsigned char)b[i];
        if (!(isascii(c) && isalnum(c)) && c != '-' && c != '.' && c != '_')
            return zc_error_set(
                err, -EINVAL,
                "'%.100s' is not a bucket's name: it has letters, digits, '-', '.' and '_' only",
                b);
    }
    if (!isalnum((unsigned char)b[0]) || !isalnum((unsigned char)b[n - 1]) || strstr(b, ".."))
        return zc_error_set(
            err, -EINVAL,
            "'%.100s' is not a bucket's name: it begins and ends with a letter or digit and has "
            "no two dots in a row",
            b);
    return 0;
}

/* Rejects a bucket ARN or a host name in place of the bucket, and suggests the correct source. */
static int s3_pasted(const char *rest, struct zc_error *err)
{
    zc_autobuf struct zc_buf suggestion = {0};
    bool arn = strncmp(rest, "arn:", 4) == 0 && strstr(rest, ":s3:::");
    if (arn ? source_pasted(rest, &suggestion) : source_pasted_s3(rest, &suggestion))
        return zc_error_set(err, -EINVAL, "'s3://%.200s' is %s: write %s%.500s", rest,
                            arn ? "the ARN of a bucket" : "an address", arn ? "its name, " : "",
                            suggestion.p ? suggestion.p : "");
    return 0;
}

static int s3_parse(const char *rest, struct zc_source *out, struct zc_error *err)
{
    int bad = s3_pasted(rest, err);
    if (bad < 0)
        return bad;
    bool arn = strncmp(rest, "arn:", 4) == 0;
    ssize_t n = arn ? zc_s3_arn_length(rest, err) : (ssize_t)strcspn(rest, "/");
    if (n < 0)
        return (int)n;
    if (n == 0)
        return zc_error_set(err, -EINVAL, "the source names no bucket; write s3://%.300s",
                            rest[strspn(rest, "/")] ? rest + strspn(rest, "/") : "BUCKET[/PREFIX]");
    out->bucket = strndup(rest, (size_t)n);
    /* An ARN may be written with slashes or with colons; both forms must share one cache. */
    for (char *c = out->bucket; arn && c && (c = strchr(c, '/'));)
        *c = ':';
    out->prefix = strdup(rest[n] ? rest + n + 1 : "");
    if (!out->bucket || !out->prefix)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r = arn ? 0 : s3_check_bucket(out->bucket, err);
    return r < 0 ? r : source_check_prefix(out->prefix, "prefix", S3_KEY_MAX, err);
}

static bool s3_tls(const struct zc_mount_opts *o)
{
    return !o->endpoint_url || strncasecmp(o->endpoint_url, "http://", 7) != 0;
}

/* Validates the options that affect only writes. Their values become HTTP headers. */
static int s3_check_write_options(const struct zc_mount_opts *o, struct zc_error *err)
{
    static const char word[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-:/.";
    const struct {
        const char *name, *value;
    } texts[] = {{"storage-class", o->storage_class},
                 {"sse", o->sse},
                 {"sse-kms-key-id", o->sse_kms_key_id},
                 {"acl", o->acl},
                 {"sign-payload", o->sign_payload ? "yes" : NULL}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(texts); i++) {
        const char *v = texts[i].value;
        if (v && !o->writable)
            return zc_error_option(err, texts[i].name, "has no effect without --writable");
        if (v && (!*v || v[strspn(v, word)]))
            return zc_error_option(err, texts[i].name,
                                   "'%.100s' is empty or has invalid characters", v);
    }
    if (o->sse_kms_key_id && (!o->sse || strncmp(o->sse, "aws:kms", 7) != 0))
        return zc_error_option(err, "sse-kms-key-id", "has no effect without --sse aws:kms");
    if (o->sse && o->sse_c_key)
        return zc_error_option(err, "sse",
                               "and --sse-c-key exclude each other: an object has one key");
    if (o->sign_payload && s3_tls(o))
        return zc_error_option(err, "sign-payload",
                               "has no effect with TLS, which protects all bytes");
    return 0;
}

/* Finds the host in an endpoint with a wrong or missing scheme, such as "http:/host", "http//host",
 * "s3://host" or "host". */
static const char *s3_host_in(const char *url)
{
    size_t word = 0, between;
    while (isalnum((unsigned char)url[word]))
        word++;
    between = strspn(url + word, ":/");
    return between > 1 && url[word + between] ? url + word + between : url;
}

static int s3_check(const struct zc_source *src, const struct zc_mount_opts *o,
                    struct zc_error *err)
{
    bool http = !s3_tls(o);
    const struct zc_redacted shown = zc_redact_url(o->endpoint_url ? o->endpoint_url : "");
    if (o->endpoint_url && !http && strncasecmp(o->endpoint_url, "https://", 8) != 0)
        return zc_error_option(err, "endpoint-url",
                               "'%.200s' does not begin with http:// or https://: write "
                               "https://%.200s, or http:// when the store has no TLS",
                               shown.text, s3_host_in(shown.text));
    if (o->no_sign_request && o->profile)
        return zc_error_option(
            err, "profile", "names credentials, and --no-sign-request uses none: give one of them");
    if (o->no_sign_request && o->requester_pays)
        return zc_error_option(err, "requester-pays",
                               "needs credentials, and --no-sign-request uses none");
    if (http && o->sse_c_key)
        return zc_error_option(err, "sse-c-key",
                               "needs TLS, and the endpoint '%.200s' does not use it: "
                               "the key would be sent in plain text",
                               shown.text);
    int64_t at;
    if (o->version_at && zc_s3_time(o->version_at, &at) < 0)
        return zc_error_option(err, "version-at",
                               "'%.100s' is not a time such as 2026-12-24 or "
                               "2026-12-24T18:00:00Z",
                               o->version_at);
    if (o->version_at && o->writable)
        return zc_error_option(err, "version-at",
                               "shows a past state, which is read-only: leave "
                               "--writable out");
    if (o->no_verify_ssl && o->ca_bundle)
        return zc_error_option(err, "ca-bundle",
                               "has no effect with --no-verify-ssl: give one of them");
    if (http && (o->no_verify_ssl || o->ca_bundle))
        return zc_error_option(err, o->ca_bundle ? "ca-bundle" : "no-verify-ssl",
                               "has no effect: the endpoint '%.200s' does not use TLS", shown.text);
    return s3_check_write_options(o, err);
}

static struct zc_s3_config s3_config(const struct zc_source *src, const struct zc_mount_opts *o)
{
    int64_t at = 0;
    if (o->version_at)
        zc_s3_time(o->version_at, &at); /* cannot fail: s3_check has validated it */
    return (struct zc_s3_config){
        .bucket = src->bucket,
        .prefix = src->prefix,
        .endpoint_url = o->endpoint_url,
        .region = o->region,
        .profile = o->profile,
        .ca_bundle = o->ca_bundle,
        .redirect_endpoints = o->redirect_endpoints,
        .customer_key = o->sse_c_key,
        .expected_bucket_owner = o->expected_bucket_owner,
        .storage_class = o->storage_class,
        .sse = o->sse,
        .sse_kms_key = o->sse_kms_key_id,
        .acl = o->acl,
        .sign_payload = o->sign_payload,
        .force_path_style = o->force_path_style,
        .no_sign_request = o->no_sign_request,
        .requester_pays = o->requester_pays,
        .no_verify_ssl = o->no_verify_ssl,
        .at_s = at,
    };
}

static int s3_create(struct zc_net *net, const struct zc_source *src, const struct zc_mount_opts *o,
                     bool lazy, struct zc_source_store *out, struct zc_error *err)
{
    struct zc_s3_config cfg = s3_config(src, o);
    struct zc_backend *be;
    cfg.probe_ns = o->read_timeout;
    cfg.lazy_credentials = lazy;
    int r = zc_s3_new(net, &cfg, &be, err);
    if (r == 0)
        *out = (struct zc_source_store){
            .be = be, .service = zc_s3_endpoint(be), .attempts = zc_s3_max_attempts(be)};
    return r;
}

static int s3_open(struct zc_net *net, const struct zc_source *src, const struct zc_mount_opts *o,
                   struct zc_source_store *out, struct zc_error *err)
{
    return s3_create(net, src, o, false, out, err);
}

static int s3_open_lazy(struct zc_net *net, const struct zc_source *src,
                        const struct zc_mount_opts *o, struct zc_source_store *out,
                        struct zc_error *err)
{
    return s3_create(net, src, o, true, out, err);
}

static void s3_doctor(struct zc_doctor *d)
{
    struct zc_s3_config cfg = s3_config(d->src, d->o);
    source_s3_doctor(d, &cfg);
}

static const struct zc_source_option s3_options[] = {
    {"profile", ZC_ROLE_LOGIN},
    {"no-sign-request", ZC_ROLE_LOGIN, ZC_VOLUMES_ALL, .excludes = {"profile", "requester-pays"}},
    {"endpoint-url", ZC_ROLE_ENDPOINT, ZC_VOLUMES_ALL},
    {"region", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"force-path-style", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"requester-pays", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"expected-bucket-owner", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"version-at", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"persist-attributes", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"allow-external-links", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"storage-class", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"sse", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"sse-kms-key-id", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"acl", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"sign-payload", ZC_ROLE_SETTING},
    {"redirect-endpoints", ZC_ROLE_SETTING},
    SOURCE_TLS_OPTIONS,
    {"sse-c-key", ZC_ROLE_SETTING, .secret = "sse-c-key"},
    {0},
};

const struct zc_source_kind source_s3 = {
    .scheme = "s3",
    .form = "s3://BUCKET[/PREFIX]",
    .aliases = {"s3a", "s3n"}, /* Hadoop's */
    .options = s3_options,
    .variable_prefixes = {"AWS_"},
    .path_variables = {{"AWS_SHARED_CREDENTIALS_FILE", .expands = true},
                       {"AWS_CONFIG_FILE", .expands = true},
                       {"AWS_CA_BUNDLE"},
                       {"AWS_WEB_IDENTITY_TOKEN_FILE"}},
    .volumes = ZC_VOLUMES_ALL,
    .aws_credentials = true,
    .scales = true,
    .parse = s3_parse,
    .check = s3_check,
    .tls = s3_tls,
    .open = s3_open,
    .open_lazy = s3_open_lazy,
    .doctor = s3_doctor,
};
