/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An S3 bucket: configuration, the way to the store, credentials, and what they are allowed. The
 * source is made without credentials first, which reads the configuration and tells where requests
 * would go; then with them, and asked as a mount asks it.
 */
#include "config/source/doctor.h"
#include "config/source/kinds.h"

#include "backend/s3/trials.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* ------------------------------------------------------------------ credentials */

static void s3_provider_step(void *arg, const char *name, int err, const char *words)
{
    struct zc_doctor *d = arg;
    if (err == -ENOENT) /* not set up, which is no fault */
        zc_doc_step(d, name, ZC_DOC_NOTE, -1, NULL, "%s", words);
    else if (err < 0)
        zc_doc_step(d, name, ZC_DOC_FAILED, -1,
                    err == -EAGAIN
                        ? "it is set up but does not answer: is it running, and is the "
                          "address right?"
                        : "fix this provider, or remove its setting so that the next one is used",
                    "%s", words);
    else
        zc_doc_step(d, name, ZC_DOC_OK, -1, NULL, "keys from %s", words);
}

/* Which keys, and for how long. */
static void s3_key_step(struct zc_doctor *d, const struct zc_s3_view *v)
{
    double left = (double)(v->key_expires_ns - zc_wall_ns()) / 60e9;
    if (!v->key_expires_ns)
        zc_doc_step(d, "key", ZC_DOC_OK, -1, NULL, "%s, which does not expire", v->key);
    else if (left < 1)
        zc_doc_step(d, "key", ZC_DOC_WARNING, -1, "renew them at their provider",
                    "%s, which ends within a minute", v->key);
    else
        zc_doc_step(d, "key", ZC_DOC_OK, -1, NULL, "%s, for %.0f minutes", v->key, left);
}

static bool s3_credentials(struct zc_doctor *d, const struct zc_s3_config *cfg)
{
    zc_doc_group(d, "credentials");
    if (cfg->no_sign_request) {
        zc_doc_step(d, "none", ZC_DOC_NOTE, -1, NULL, "--no-sign-request: requests are not signed");
        return true;
    }
    int r = zc_s3_walk(d->net, cfg, s3_provider_step, d);
    if (r == -ENOENT)
        zc_doc_step(d, "credentials", ZC_DOC_FAILED, -1,
                    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --profile NAME, or "
                    "--no-sign-request for a public bucket",
                    "no source has any");
    return r == 0;
}

/* ------------------------------------------------------------------ the bucket */

/* A list that was refused: is it who asks, what is asked for, or neither? */
static void s3_refused(struct zc_doctor *d, const struct zc_s3_view *v, double ms,
                       const struct zc_error *err)
{
    static const struct {
        const char *codes, *step, *fix;
    } all[] = {
        {" SignatureDoesNotMatch ", "authentication",
         "the secret key does not match this access key: copy both again; or a proxy in front of "
         "the store changes the host or path, and must preserve them"},
        {" RequestExpired RequestTimeTooSkewed ", "authentication",
         "set the clock: timedatectl set-ntp true"},
        {" InvalidAccessKeyId ExpiredToken InvalidToken InvalidTokenId InvalidClientTokenId "
         "XAdminUserNotFound TokenRefreshRequired NotSignedUp AccountProblem ",
         "authentication",
         "other keys: --profile NAME or AWS_ACCESS_KEY_ID; is --endpoint-url the store that they "
         "are for?"},
        {" PermanentRedirect AuthorizationHeaderMalformed IllegalLocationConstraintException "
         "TemporaryRedirect ",
         "region", "pass the bucket's --region"},
        {" NoSuchBucket ", "bucket", "check the bucket's name and --endpoint-url"},
    };
    char code[sizeof(v->refused) + 2];
    snprintf(code, sizeof(code), " %s ", v->refused);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        if (strstr(all[i].codes, code)) {
            zc_doc_step(d, all[i].step, ZC_DOC_FAILED, ms, all[i].fix, "%s", err->text);
            return;
        }
    }
    if (strcmp(v->refused, "AccessDenied") == 0 && v->signed_requests)
        zc_doc_step(d, "authentication", ZC_DOC_OK, -1, NULL, "the store knows access key %s",
                    v->key);
    zc_doc_step(d, "list", ZC_DOC_FAILED, ms,
                err->code != -EACCES || !v->refused[0] ? NULL
                : v->signed_requests
                    ? "its policy must allow s3:ListBucket on the bucket (and s3:GetObject on "
                      "bucket/*)"
                    : "leave --no-sign-request out and give credentials",
                "%s", err->text);
}

/* What a mount found out by itself, and could be told beforehand. */
static void s3_moved(struct zc_doctor *d, const struct zc_s3_view *before,
                     const struct zc_s3_view *now)
{
    char fix[128];
    if (strcmp(before->region, now->region) != 0) {
        snprintf(fix, sizeof(fix), "pass --region %s: it saves a request at each mount",
                 now->region);
        zc_doc_step(d, "region", ZC_DOC_WARNING, -1, fix,
                    "the bucket is in %s and was asked for in %s", now->region, before->region);
    }
    if (before->path_style != now->path_style)
        zc_doc_step(d, "path style", ZC_DOC_WARNING, -1,
                    "pass --force-path-style: it saves a request at each mount",
                    "the store does not support virtual-hosted addressing");
}

/* ------------------------------------------------------------------ capabilities */

static void s3_trial_step(void *user, const struct zc_s3_trial *trial)
{
    struct zc_doctor *d = user;
    const struct zc_s3_capability *row = &trial->row;
    if (trial->failure) {
        zc_doc_step(
            d, row->name, row->protects ? ZC_DOC_FAILED : ZC_DOC_WARNING, -1,
            "check the bucket's policy and any proxy; --thorough shows which file operations fail",
            "the trial of %s failed: %s", row->feature, trial->failure);
        return;
    }
    switch (row->support) {
    case ZC_S3_UNKNOWN:
        zc_doc_step(d, row->name, ZC_DOC_UNTESTED, -1, NULL,
                    "%s depends on a feature that is missing", row->feature);
        break;
    case ZC_S3_SUPPORTED:
        zc_doc_step(d, row->name, ZC_DOC_OK, -1, NULL, "the store supports %s", row->feature);
        break;
    case ZC_S3_REFUSED:
    case ZC_S3_IGNORED:
        d->store.create_races |= trial->guards_create;
        d->store.replace_races |= trial->guards_replace;
        zc_doc_step(d, row->name, row->protects ? ZC_DOC_WARNING : ZC_DOC_NOTE, -1,
                    "let only one machine at a time write a name", "the store %s %s: %s",
                    row->support == ZC_S3_REFUSED ? "refuses" : "ignores", row->feature,
                    row->consequence);
        break;
    }
}

static void s3_test_capabilities(struct zc_doctor *d, struct zc_backend *be)
{
    struct zc_error err = {0};
    char path[sizeof(d->scratch) + 16];
    snprintf(path, sizeof(path), "%s%s", d->scratch, d->thorough ? "/trial" : "");
    zc_doc_group(d, "capabilities");
    int r = d->thorough ? 0 : zc_s3_check_deletable(be, path, &err);
    if (r == -ENOTSUP) {
        zc_doc_step(d, "writes", ZC_DOC_UNTESTED, -1, NULL,
                    "%s; --thorough tests them, and deletes those versions", err.text);
        return;
    }
    d->must_clean_up = true;
    if (r == 0)
        r = zc_s3_test_capabilities(be, path, s3_trial_step, d, &err);
    if (r == -ENOTEMPTY)
        zc_doc_step(d, "clean-up", ZC_DOC_FAILED, -1, "delete it by hand", "%s", err.text);
    else if (r < 0)
        zc_doc_step(d, "writes", ZC_DOC_FAILED, -1,
                    "check the bucket's policy and any proxy, or mount without --writable", "%s",
                    err.text);
    else
        zc_doc_step(d, "writes", ZC_DOC_OK, -1, NULL, "a trial object was written and deleted");
}

/* --thorough runs the trials later, in its scratch directory. */
static void s3_capabilities(struct zc_doctor *d, struct zc_backend *be)
{
    d->writes_reported = true;
    if (d->thorough) {
        d->store.test_capabilities = s3_test_capabilities;
        d->store.purge = zc_s3_purge;
        d->store.cleanup_ns = d->o->writable ? zc_s3_directory_cleanup_ns(be) : 0;
    } else if (d->o->writable) {
        s3_test_capabilities(d, be);
    } else {
        zc_doc_group(d, "capabilities");
        zc_doc_step(d, "writes", ZC_DOC_UNTESTED, -1, NULL, "pass --writable to test them");
    }
}

/* ------------------------------------------------------------------ the sequence */

static void s3_bucket(struct zc_doctor *d, const struct zc_s3_config *cfg,
                      const struct zc_s3_view *before)
{
    struct zc_backend *be = NULL;
    struct zc_error err = {0};
    struct zc_s3_view v;
    int r = zc_s3_new(d->net, cfg, &be, &err);
    if (r < 0) {
        zc_doc_step(d, "credentials", ZC_DOC_FAILED, -1, NULL, "%s", err.text);
        return;
    }
    zc_s3_get_view(be, &v);
    snprintf(d->access_key, sizeof(d->access_key), "%s", v.key);
    if (v.key[0])
        s3_key_step(d, &v);
    zc_doc_group(d, "bucket");
    int64_t start = zc_now_ns();
    unsigned tries = 0;
    do
        r = zc_backend_probe(be, &err);
    while (zc_doc_again(r, &tries));
    double ms = zc_doc_ms(start);
    zc_s3_get_view(be, &v);
    if (r == 0) {
        zc_doc_step(d, "authentication", v.signed_requests ? ZC_DOC_OK : ZC_DOC_NOTE, ms, NULL,
                    v.signed_requests ? "the store accepts the keys" : "the bucket is public");
        s3_moved(d, before, &v);
        if (!zc_doc_read(d, be, "the key's policy must allow s3:GetObject on the bucket's objects",
                         &err))
            s3_refused(d, &v, -1, &err);
        s3_capabilities(d, be);
    } else {
        s3_refused(d, &v, ms, &err);
    }
    zc_backend_free(be);
}

/* Where requests go. ca: room for the name of the authorities' file. */
static bool s3_where(struct zc_doctor *d, const struct zc_s3_config *mount, char ca[4096],
                     struct zc_s3_view *v, bool *own)
{
    struct zc_s3_config bare = *mount;
    struct zc_backend *be = NULL;
    struct zc_error err = {0};
    bare.no_sign_request = true;
    bare.requester_pays = false;
    if (zc_s3_new(d->net, &bare, &be, &err) < 0) {
        zc_doc_step(d, "configuration", ZC_DOC_FAILED, -1, NULL, "%s", err.text);
        return false;
    }
    zc_s3_get_view(be, v);
    snprintf(ca, 4096, "%s", v->ca_bundle ? v->ca_bundle : "");
    v->ca_bundle = ca[0] ? ca : NULL;
    *own = zc_s3_endpoint(be);
    zc_backend_free(be);
    return true;
}

void source_s3_doctor(struct zc_doctor *d, const struct zc_s3_config *mount)
{
    struct zc_s3_config cfg = *mount;
    struct zc_s3_view v;
    char ca[4096];
    int64_t skew_ns = INT64_MIN;
    struct zc_http http;
    bool own;
    zc_doc_group(d, "network");
    if (!s3_where(d, &cfg, ca, &v, &own))
        return;
    cfg.ca_bundle = v.ca_bundle;
    const struct zc_net_tls tls = {.ca_bundle = v.ca_bundle, .no_verify = cfg.no_verify_ssl};
    /* A store of one's own need not have a host name for each bucket: a mount then goes on without. */
    if (own && !v.path_style && zc_doc_fetch(d, v.url, &tls, &http, NULL) < 0) {
        struct zc_s3_config in_path = cfg;
        struct zc_s3_view to;
        in_path.force_path_style = true;
        if (!s3_where(d, &in_path, ca, &to, &own))
            return;
        if (zc_doc_fetch(d, to.url, &tls, &http, NULL) == 0) {
            zc_doc_step(d, "path style", ZC_DOC_WARNING, -1,
                        "pass --force-path-style: it saves a request at each mount",
                        "nothing answers at %s, the bucket's host name", v.url);
            cfg = in_path;
            v = to;
        }
    }
    zc_doc_step(d, "address", ZC_DOC_NOTE, -1, NULL, "%s, region %s", v.url, v.region);
    bool there = zc_doc_url(d, "the store", v.url, &tls,
                            "check --endpoint-url and --region (AWS_ENDPOINT_URL, AWS_REGION)",
                            v.path_style ? "check --endpoint-url: is it the name that the "
                                           "certificate is for?"
                                         : "check --endpoint-url, or pass --force-path-style");
    if (there)
        there = zc_doc_get(d, "the store", v.url, &tls, &skew_ns) >= 0;
    if (there)
        zc_doc_clock(d, skew_ns, "requests are dated by the server's");
    if (s3_credentials(d, &cfg) && there)
        s3_bucket(d, &cfg, &v);
}
