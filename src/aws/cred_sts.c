/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Roles: AssumeRole, signed with another source's keys, and AssumeRoleWithWebIdentity, which brings
 * a token that the platform (Kubernetes, for one) writes into a file and renews there.
 * https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRole.html
 *
 * STS is asked in the region of the source unless AWS_STS_REGIONAL_ENDPOINTS says legacy: then, for
 * the regions that were there before regional endpoints, at the one for all, whose tokens do not
 * count in regions that an account must switch on.
 */
#include "aws/provider.h"
#include "aws/region.h"
#include "aws/error.h"
#include "base/log.h"
#include "base/release.h"
#include "base/units.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>

#define STS_TIMEOUT_NS (10 * ZC_NS_PER_S)
#define STS_ATTEMPTS 3

struct sts_place {
    char *url, *region, *host, *path;
};

static void sts_place_free(struct sts_place *s)
{
    free(s->url);
    free(s->region);
    free(s->host);
    free(s->path);
}

static bool sts_legacy(const char *region)
{
    static const char *const global[] = {
        "ap-northeast-1", "ap-south-1",   "ap-southeast-1", "ap-southeast-2",
        "aws-global",     "ca-central-1", "eu-central-1",   "eu-north-1",
        "eu-west-1",      "eu-west-2",    "eu-west-3",      "sa-east-1",
        "us-east-1",      "us-east-2",    "us-west-1",      "us-west-2",
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(global); i++)
        if (strcmp(region, global[i]) == 0)
            return true;
    return false;
}

/* AWS's own address of STS. */
static char *sts_url(const struct s3_profile *p, const char *region, bool one)
{
    /* In GovCloud the plain one keeps to FIPS. */
    bool fips = s3_profile_flag(p, "AWS_USE_FIPS_ENDPOINT", S3_SET_FIPS) &&
                strncmp(region, "us-gov-", 7) != 0;
    bool dual = s3_profile_flag(p, "AWS_USE_DUALSTACK_ENDPOINT", S3_SET_DUAL_STACK);
    char *url;
    if (one)
        return strdup("https://sts.amazonaws.com/");
    return asprintf(&url, "https://sts%s.%s.%s/", fips ? "-fips" : "", region,
                    dual ? s3_region_dual_domain(region) : s3_region_domain(region)) < 0
               ? NULL
               : url;
}

/* The Host header and the path that are signed, as curl will send them. */
static int sts_split(struct sts_place *s)
{
    const char *h = strstr(s->url, "://");
    if (!h)
        return -EINVAL;
    bool tls = strncmp(s->url, "https:", 6) == 0;
    h += 3;
    size_t n = strcspn(h, "/?#"), k = tls ? 4 : 3;
    const char *path = h + n;
    if (n > k && strncmp(h + n - k, tls ? ":443" : ":80", k) == 0)
        n -= k;
    s->host = strndup(h, n);
    s->path = strdup(path);
    return s->host && s->path ? 0 : -ENOMEM;
}

static int sts_place(struct s3_ctx *x, const struct s3_profile *p, struct sts_place *out,
                     struct zc_error *why)
{
    const char *mode = getenv("AWS_STS_REGIONAL_ENDPOINTS");
    const char *region = x->region             ? x->region
                         : p->v[S3_SET_REGION] ? p->v[S3_SET_REGION]
                         : x->here             ? x->here
                                               : "us-east-1";
    zc_autofree char *fallback = NULL, *url = NULL;
    struct sts_place s = {0};
    struct zc_url parts;
    if (!mode || !mode[0])
        mode = p->v[S3_SET_STS_REGIONAL];
    if (mode && strcmp(mode, "legacy") != 0 && strcmp(mode, "regional") != 0)
        return zc_error_set(why, -EINVAL,
                            "AWS_STS_REGIONAL_ENDPOINTS (or sts_regional_endpoints of the profile) "
                            "is '%.30s'; it can be regional or legacy",
                            mode);
    bool one = strcmp(region, "aws-global") == 0 ||
               (mode && strcmp(mode, "legacy") == 0 && sts_legacy(region));
    for (const char *c = region; *c; c++)
        if (!strchr("abcdefghijklmnopqrstuvwxyz0123456789-_", *c))
            return zc_error_set(why, -EINVAL, "'%.50s' is not the name of a region", region);
    fallback = sts_url(p, region, one);
    url =
        fallback ? s3_service_url(p, "AWS_ENDPOINT_URL_STS", S3_SET_ENDPOINT_STS, fallback) : NULL;
    if (!url)
        return zc_error_set(why, -ENOMEM, "out of memory");
    if (zc_url_parse(url, &parts) < 0 || strpbrk(url, "?#"))
        return zc_error_set(why, -EINVAL, "the endpoint of STS, '%.200s', is not a URL", url);
    s.url = s3_url_join(url, "/");
    s.region = strdup(one ? "us-east-1" : region);
    int r = s.url && s.region ? sts_split(&s) : -ENOMEM;
    if (r < 0) {
        sts_place_free(&s);
        return zc_error_set(why, r, "out of memory");
    }
    *out = s;
    return 0;
}

/* ---- a call ---- */

struct sts_headers {
    struct zc_buf text;
    const char *lines[7];
};

static int sts_sign(const struct sts_place *s, const char *body, struct s3_keys *keys,
                    int64_t skew_ns, struct sts_headers *h)
{
    char date[17], hash[S3_SHA256_HEX + 1];
    uint8_t key[S3_SHA256_BYTES];
    size_t n = 0, at[6];
    struct zc_buf *t = &h->text;
    zc_buf_reset(t);
    at[n++] = t->len;
    zc_buf_addf(t, "Content-Type: application/x-www-form-urlencoded; charset=utf-8%c", 0);
    at[n++] = t->len;
    zc_buf_addf(t, "%s%c", zc_agent_header(), 0);
    at[n++] = t->len;
    zc_buf_addf(t, "Host: %s%c", s->host, 0); /* see call_build.c */
    if (keys) {
        s3_sign_date((zc_wall_ns() + skew_ns) / ZC_NS_PER_S, date);
        s3_sign_hash(body, strlen(body), hash);
        struct s3_sign_header sh[4] = {
            {"content-type", "application/x-www-form-urlencoded; charset=utf-8"},
            {"host", s->host},
            {"x-amz-date", date},
            {"x-amz-security-token", keys->token},
        };
        struct s3_sign_request req = {.method = "POST",
                                      .path = s->path,
                                      .query = "",
                                      .headers = sh,
                                      .n_headers = keys->token ? 4 : 3,
                                      .payload = hash};
        at[n++] = t->len;
        zc_buf_addf(t, "X-Amz-Date: %s%c", date, 0);
        if (keys->token) {
            at[n++] = t->len;
            zc_buf_addf(t, "X-Amz-Security-Token: %s%c", keys->token, 0);
        }
        at[n++] = t->len;
        zc_buf_adds(t, "Authorization: ");
        int r = s3_sign_key(keys->secret, date, s->region, "sts", key);
        if (r == 0)
            r = s3_sign_authorization(&req, date, s->region, "sts", keys->id, key, t);
        OPENSSL_cleanse(key, sizeof(key));
        zc_buf_addc(t, '\0');
        if (r < 0)
            return r;
    }
    for (size_t i = 0; i < n; i++)
        h->lines[i] = t->p + at[i];
    h->lines[n] = NULL;
    return t->failed ? -ENOMEM : 0;
}

/* The clock is at fault: STS says so in one of three ways. */
static bool sts_clock(const struct s3_ask *a, const struct s3_xml_error *e)
{
    return a->skew_ns && (strcmp(e->code, "RequestExpired") == 0 ||
                          strcmp(e->code, "RequestTimeTooSkewed") == 0 ||
                          strstr(e->message, "Signature expired") ||
                          strstr(e->message, "Signature not yet current"));
}

static int sts_call(struct s3_ctx *x, const struct sts_place *s, const char *action,
                    const char *body, struct s3_keys *keys, struct s3_fields *out, int64_t *skew_ns,
                    struct zc_error *why)
{
    struct sts_headers h = {0};
    zc_autoask struct s3_ask a = {.method = "POST",
                                  .url = s->url,
                                  .headers = h.lines,
                                  .body = body,
                                  .timeout_ns = STS_TIMEOUT_NS,
                                  .attempts = STS_ATTEMPTS};
    struct s3_xml_error e = {0};
    int r = 0;
    for (int i = 0; i < 2; i++) {
        r = sts_sign(s, body, keys, x->skew_ns, &h);
        if (r == 0)
            r = s3_ask(x, &a);
        if (r < 0 || a.status == 200)
            break;
        s3_xml_error_parse(a.text, a.len, &e);
        if (!keys || !sts_clock(&a, &e))
            break;
        zc_warn("this machine's clock is %.0f s off STS's; requests are dated by it",
                (double)a.skew_ns / 1e9);
        x->skew_ns = a.skew_ns;
    }
    zc_buf_free(&h.text);
    if (r < 0)
        return s3_ask_words(&a, r, "STS", why);
    *skew_ns = a.skew_ns;
    if (a.status == 200) {
        r = s3_decode_sts(a.text, a.len, out, why);
        if (r < 0)
            zc_error_prefix(why, "%s at %.200s", action, s->url);
        return r;
    }
    bool later = s3_ask_later(&a) || strcmp(e.code, "IDPCommunicationError") == 0 ||
                 strcmp(e.code, "Throttling") == 0;
    return zc_error_set(why, later ? -EAGAIN : -EACCES, "%s at %.200s answers HTTP %d%s%s%s%.250s",
                        action, s->url, a.status, e.code[0] ? " " : "", e.code,
                        e.message[0] ? ": " : "", e.message);
}

/* ---- roles ---- */

static void sts_arg(struct zc_buf *b, const char *before, const char *value)
{
    if (value)
        zc_query_add(b, before, value);
}

static void sts_session(struct zc_buf *b, const char *name)
{
    char made[64];
    snprintf(made, sizeof(made), "zcache-%lld", (long long)(zc_wall_ns() / ZC_NS_PER_S));
    sts_arg(b, "&RoleSessionName=", name ? name : made);
}

static int sts_ask(const struct s3_seek *seek, const char *action, struct zc_buf *args,
                   struct s3_keys *keys, const char *source, struct s3_keys **out,
                   struct zc_error *why)
{
    struct s3_ctx *x = seek->x;
    const struct s3_profile *p = seek->p;
    struct sts_place s = {0};
    struct s3_fields f = {0};
    zc_autobuf struct zc_buf body = {0};
    int64_t skew_ns = 0;
    const char *life = p->v[S3_SET_DURATION];
    uint64_t n;
    if (life && zc_parse_uint(life, 900, 43200, &n) < 0)
        return zc_error_set(why, -EINVAL,
                            "duration_seconds is '%.30s', not a number from 900 to 43200", life);
    sts_arg(args, "&DurationSeconds=", life);
    int r = sts_place(x, p, &s, why);
    if (r < 0)
        return r;
    zc_buf_addf(&body, "Action=%s&Version=2011-06-15", action);
    zc_buf_add(&body, args->p, args->len);
    if (body.failed || args->failed)
        r = zc_error_set(why, -ENOMEM, "out of memory");
    if (r == 0)
        r = sts_call(x, &s, action, body.p, keys, &f, &skew_ns, why);
    if (r == 0)
        r = s3_fields_keys(&f, skew_ns, source, out, why);
    if (body.p)
        OPENSSL_cleanse(body.p, body.cap);
    sts_place_free(&s);
    return r;
}

int s3_from_role(const struct s3_seek *s, struct s3_keys *source, struct s3_keys **out,
                 struct zc_error *why)
{
    const char *role = s->p->v[S3_SET_ROLE_ARN];
    zc_autobuf struct zc_buf args = {0};
    char words[512];
    sts_arg(&args, "&RoleArn=", role);
    sts_session(&args, s->p->v[S3_SET_SESSION_NAME]);
    sts_arg(&args, "&ExternalId=", s->p->v[S3_SET_EXTERNAL_ID]);
    snprintf(words, sizeof(words), "role %.200s, assumed with the keys of %.250s", role,
             source->source);
    return sts_ask(s, "AssumeRole", &args, source, words, out, why);
}

int s3_from_web_identity(const struct s3_seek *s, bool env, struct s3_keys **out,
                         struct zc_error *why)
{
    const char *file =
        s3_profile_get(s->p, env ? "AWS_WEB_IDENTITY_TOKEN_FILE" : NULL, S3_SET_WEB_TOKEN_FILE);
    const char *role = s3_profile_get(s->p, env ? "AWS_ROLE_ARN" : NULL, S3_SET_ROLE_ARN);
    zc_autosecret struct zc_buf args = {0};
    zc_autoforget char *token = NULL;
    char words[512];
    if (!file)
        return zc_error_set(why, -ENOENT, "AWS_WEB_IDENTITY_TOKEN_FILE is not set");
    if (!role)
        return zc_error_set(why, -EINVAL,
                            "there is a web identity token (%.200s) but no role for it: set "
                            "AWS_ROLE_ARN, or role_arn in profile '%.100s'",
                            file, s->name);
    int r = s3_token_file(file, "the web identity token", &token, why);
    if (r < 0)
        return r;
    sts_arg(&args, "&RoleArn=", role);
    sts_session(&args,
                s3_profile_get(s->p, env ? "AWS_ROLE_SESSION_NAME" : NULL, S3_SET_SESSION_NAME));
    sts_arg(&args, "&WebIdentityToken=", token);
    snprintf(words, sizeof(words), "role %.200s by web identity (%.250s)", role, file);
    return sts_ask(s, "AssumeRoleWithWebIdentity", &args, NULL, words, out, why);
}
