/* SPDX-License-Identifier: Apache-2.0 */
/* The source kind for the Hugging Face Hub: hf://[datasets/]ORG/NAME[@REVISION][/PATH], or the URL of
 * the repository's web page. */
#include "config/source/doctor.h"
#include "config/source/kinds.h"

#include "backend/hub/hub.h"
#include "net/client/text.h"

#include <errno.h>
#include <stdio.h>
#include <strings.h>

#define HUB_FORM "hf://[datasets/]ORG/NAME[@REVISION][/PATH]"
#define HUB_NAME_MAX 96
#define HUB_PATH_MAX 1024

/* ------------------------------------------------------------------ URLs */

/* Advances *s past `prefix` if it starts with that. */
static bool hub_skip(const char **s, const char *prefix)
{
    bool found = strncmp(*s, prefix, strlen(prefix)) == 0;
    *s += found ? strlen(prefix) : 0;
    return found;
}

/* Advances *s past the name of an organization or repository. Returns false if it is invalid. */
static bool hub_skip_name(const char **s)
{
    size_t n = strspn(*s, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-");
    bool valid = n > 0 && n <= HUB_NAME_MAX && **s != '.';
    *s += n;
    return valid;
}

/* Percent-decodes in place. Returns false if the result has a control character. */
static bool hub_decode(char *s)
{
    size_t n = zc_percent_decode(s, strlen(s));
    s[n] = '\0';
    while (n > 0 && (unsigned char)s[n - 1] >= ' ')
        n--;
    return n == 0;
}

static int hub_parse_repository(const char **s, struct zc_source *out, struct zc_error *err)
{
    if (hub_skip(s, "buckets/") || hub_skip(s, "collections/"))
        return zc_error_set(
            err, -EINVAL,
            "only the Hub's models, data sets and Spaces can be mounted: write " HUB_FORM);
    bool is_model = hub_skip(s, "models/");
    const char *start = *s;
    if (!is_model && !hub_skip(s, "datasets/"))
        hub_skip(s, "spaces/");
    if (!hub_skip_name(s) || !hub_skip(s, "/") || !hub_skip_name(s) || !strchr("/@", **s))
        return zc_error_set(err, -EINVAL,
                            "'%.200s' is not a repository with its owner, such as "
                            "openai-community/gpt2: write " HUB_FORM,
                            start);
    size_t n = (size_t)(*s - start);
    if (n > 4 && memcmp(*s - 4, ".git", 4) == 0) /* the URL for git clone */
        n -= 4;
    out->bucket = strndup(start, n);
    return out->bucket ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
}

/* A revision is one component, except for the Hub's own references. */
static char *hub_take_revision(const char **s)
{
    const char *start = *s;
    if (!hub_skip(s, "refs/pr/"))
        hub_skip(s, "refs/convert/");
    *s += strcspn(*s, "/");
    return strndup(start, (size_t)(*s - start));
}

static int hub_parse_path(const char *s, bool web, struct zc_source *out, struct zc_error *err)
{
    int r = hub_parse_repository(&s, out, err);
    if (r < 0)
        return r;
    bool is_file = web && (hub_skip(&s, "/blob/") || hub_skip(&s, "/resolve/"));
    bool has_revision =
        is_file || hub_skip(&s, web ? "/tree/" : "@") || (web && hub_skip(&s, "/commit/"));
    out->revision = has_revision ? hub_take_revision(&s) : strdup("main");
    out->prefix = strdup(s + (*s == '/'));
    if (!out->revision || !out->prefix)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (is_file || (web && !has_revision && *out->prefix))
        return zc_error_set(err, -EINVAL,
                            "the URL names a %s, and not a directory: write hf://%s@%.200s",
                            is_file ? "file" : "web page", out->bucket, out->revision);
    if (!hub_decode(out->revision) || !out->revision[strspn(out->revision, "/")] ||
        (web && !hub_decode(out->prefix)))
        return zc_error_set(
            err, -EINVAL,
            "the source has an empty revision or a control character: write " HUB_FORM);
    r = source_check_prefix(out->revision, "revision", HUB_PATH_MAX, err);
    return r < 0 ? r : source_check_prefix(out->prefix, "path", HUB_PATH_MAX, err);
}

static bool hub_owns_web_url(const char *rest)
{
    static const char *const hosts[] = {"huggingface.co/", "www.huggingface.co/", "hf.co/"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(hosts); i++) {
        if (strncasecmp(rest, hosts[i], strlen(hosts[i])) == 0)
            return true;
    }
    return false;
}

static int hub_parse(const char *rest, struct zc_source *out, struct zc_error *err)
{
    if (!hub_owns_web_url(rest))
        return hub_parse_path(rest, false, out, err);
    rest += strcspn(rest, "/") + 1;
    zc_autofree char *path = strndup(rest, strcspn(rest, "?#"));
    return path ? hub_parse_path(path, true, out, err)
                : zc_error_set(err, -ENOMEM, "out of memory");
}

/* ------------------------------------------------------------------ options */

/* Even a mirror without TLS may redirect to a CDN. */
static bool hub_tls(const struct zc_mount_opts *o)
{
    return true;
}

static int hub_check(const struct zc_source *src, const struct zc_mount_opts *o,
                     struct zc_error *err)
{
    if (o->hf_token && strncmp(o->hf_token, "hf_", 3) == 0 && access(o->hf_token, F_OK) < 0)
        return zc_error_option(err, "hf-token",
                               "takes a file, because other users can see a command line: "
                               "put the token into a file, or into HF_TOKEN");
    if (o->hf_token && o->no_sign_request)
        return zc_error_option(
            err, "hf-token",
            "names credentials, and --no-sign-request uses none: give one of them");
    if (o->no_verify_ssl && o->ca_bundle)
        return zc_error_option(err, "ca-bundle",
                               "has no effect with --no-verify-ssl: give one of them");
    return 0;
}

static bool hub_warning(struct zc_backend *be, struct zc_error *out)
{
    char origin[400];
    if (zc_hub_token_origin(be, origin, sizeof(origin), NULL) <= 0)
        return false;
    snprintf(out->text, sizeof(out->text), ZC_HUB_SUSPENDED_WARNING, origin);
    return true;
}

static int hub_open(struct zc_net *net, const struct zc_source *src, const struct zc_mount_opts *o,
                    struct zc_source_store *out, struct zc_error *err)
{
    const struct zc_hub_config cfg = {
        .repository = src->bucket,
        .revision = src->commit[0] ? src->commit : src->revision,
        .prefix = src->prefix,
        .endpoint = o->hf_endpoint,
        .token_file = o->hf_token,
        .anonymous = o->no_sign_request,
        .ca_bundle = o->ca_bundle,
        .redirect_endpoints = o->redirect_endpoints,
        .no_verify_ssl = o->no_verify_ssl,
        .probe_ns = o->read_timeout,
    };
    struct zc_backend *be;
    int r = zc_hub_new(net, &cfg, &be, err);
    if (r == 0)
        *out = (struct zc_source_store){.be = be, .service = zc_hub_endpoint(be)};
    return r;
}

/* ------------------------------------------------------------------ zcache doctor */

static void hub_examine(struct zc_doctor *d, struct zc_backend *be)
{
    const struct zc_net_tls tls = {.ca_bundle = d->o->ca_bundle, .no_verify = d->o->no_verify_ssl};
    struct zc_error err = {0};
    char origin[400];
    int r = zc_hub_token_origin(be, origin, sizeof(origin), &err);
    if (r < 0) {
        zc_doc_step(d, "token", ZC_DOC_FAILED, -1, "run 'hf auth login'", "%s", err.text);
        return;
    }
    if (origin[0])
        zc_doc_step(d, "token", ZC_DOC_OK, -1, NULL, "from %s", origin);
    else
        zc_doc_step(d, "token", ZC_DOC_NOTE, -1, NULL,
                    "none, which allows only public repositories and has a lower rate limit");
    if (!zc_doc_url(d, "the Hub", zc_hub_endpoint(be), &tls,
                    "check --hf-endpoint, HF_ENDPOINT and https_proxy",
                    "name the certificate authority with --ca-bundle"))
        return;
    int64_t began = zc_now_ns();
    r = zc_doc_probe(be, &err);
    if (r < 0) {
        zc_doc_step(d, "repository", ZC_DOC_FAILED, zc_doc_ms(began), NULL, "%s", err.text);
        return;
    }
    zc_doc_step(d, "repository", ZC_DOC_OK, zc_doc_ms(began), NULL, "%s", be->url);
    if (hub_warning(be, &err))
        zc_doc_step(d, "login", ZC_DOC_NOTE, -1, NULL, "%s", err.text);
    if (!zc_doc_read(d, be, "allow this machine to reach the Hub and its CDN, *.hf.co", &err))
        zc_doc_step(d, "list", ZC_DOC_FAILED, -1, NULL, "%s", err.text);
}

static void hub_doctor(struct zc_doctor *d)
{
    struct zc_source_store store = {0};
    struct zc_error err = {0};
    zc_doc_group(d, "Hugging Face Hub");
    if (hub_open(d->net, d->src, d->o, &store, &err) < 0) {
        zc_doc_step(d, "settings", ZC_DOC_FAILED, -1, NULL, "%s", err.text);
        return;
    }
    hub_examine(d, store.be);
    zc_backend_free(store.be);
}

static const struct zc_source_option hub_options[] = {
    {"hf-token", ZC_ROLE_LOGIN, .secret = "HF_TOKEN"},
    {"no-sign-request", ZC_ROLE_LOGIN, ZC_VOLUMES_ALL, .excludes = {"hf-token"}},
    {"hf-endpoint", ZC_ROLE_ENDPOINT, ZC_VOLUMES_ALL},
    {"hub-cache", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"allow-external-links", ZC_ROLE_SETTING, ZC_VOLUMES_ALL},
    {"redirect-endpoints", ZC_ROLE_SETTING},
    SOURCE_TLS_OPTIONS,
    {0},
};

const struct zc_source_kind source_hub = {
    .scheme = "hf",
    .form = "hf://ORG/NAME",
    .options = hub_options,
    .variable_prefixes = {"HF_", "HUGGING_FACE_"},
    .path_variables = {{"HF_TOKEN_PATH", .expands = true}, {"HF_HOME", .expands = true}},
    .download_endpoints = "https://*.hf.co,https://*.huggingface.co",
    .volumes = ZC_VOLUMES_ALL,
    .read_only = true,
    .owns_web_url = hub_owns_web_url,
    .parse = hub_parse,
    .check = hub_check,
    .tls = hub_tls,
    .open = hub_open,
    .warning = hub_warning,
    .doctor = hub_doctor,
};
