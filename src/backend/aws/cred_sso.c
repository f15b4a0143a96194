/* SPDX-License-Identifier: Apache-2.0 */
/*
 * IAM Identity Center: `aws sso login` leaves a token in ~/.aws/sso/cache, under the SHA-1 of the
 * sso-session's name (or, for profiles without one, of the start URL). The portal gives a role's
 * keys for it. A token that ends soon is renewed where the login has left what that takes (a
 * registered client and a refresh token; only with an sso-session), and written back as the command
 * would, since a refresh token is good for one use. Others renew the same login (another source or
 * mount, the command itself): who is refused because they were first takes theirs from the file,
 * which may come a moment later than the refusal.
 * https://docs.aws.amazon.com/sdkref/latest/guide/feature-sso-credentials.html
 */
#include "backend/aws/provider.h"
#include "backend/aws/region.h"

#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#define SSO_TIMEOUT_NS (10 * ZC_NS_PER_S)
#define SSO_ATTEMPTS 3
#define SSO_EARLY_NS (300 * ZC_NS_PER_S)
#define SSO_RIVAL_LOOKS 20
#define SSO_RIVAL_NS (100 * ZC_NS_PER_MS)

/* ---- the cached token ---- */

static int sso_read(const struct s3_login *l, struct s3_sso_token *t, struct zc_error *why)
{
    zc_autosecret struct zc_buf text = {0};
    struct zc_error bad;
    int r = s3_login_read(l, &text, why);
    if (r == 0 && s3_decode_sso_file(text.p, text.len, t, &bad) < 0)
        return s3_login_required(l, why, "the login in %.300s is invalid (%.100s); log in again",
                                 l->path, bad.text);
    return r;
}

/* path: NULL without memory. The caller frees the URL. */
static int sso_url(const struct s3_profile *p, const char *env, enum s3_setting setting,
                   const char *name, const char *path, char **out, struct zc_error *why)
{
    const char *region = p->v[S3_SET_SSO_REGION];
    zc_autofree char *own =
        zc_text_format("https://%s.%s.%s", name, region, s3_region_domain(region));
    zc_autofree char *base = s3_service_url(p, env, setting, own);
    if (base && zc_url_parse(base, &(struct zc_url){0}) < 0)
        return zc_error_set(why, -EINVAL, "%s, '%.200s', is not a URL", env, base);
    *out = s3_url_join(base, path);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

static int sso_renew(const struct s3_login *l, struct s3_sso_token *t, struct zc_error *why)
{
    json_t *o = json_pack("{ssssssss}", "grantType", "refresh_token", "clientId", t->client_id,
                          "clientSecret", t->client_secret, "refreshToken", t->refresh);
    zc_autosecret_string char *body = o ? json_dumps(o, JSON_COMPACT) : NULL;
    zc_autofree char *url = NULL;
    json_decref(o);
    if (!body)
        return zc_error_set(why, -ENOMEM, "out of memory");
    int r = sso_url(l->s->p, "AWS_ENDPOINT_URL_SSO_OIDC", S3_SET_ENDPOINT_OIDC, "oidc", "/token",
                    &url, why);
    zc_autorequest struct s3_cred_request a = {.name = "the login service",
                                               .method = "POST",
                                               .url = url,
                                               .headers = {"Content-Type: application/json"},
                                               .body = body,
                                               .timeout_ns = SSO_TIMEOUT_NS,
                                               .attempts =
                                                   1}; /* a refresh token is good for one use */
    if (r < 0 || (r = s3_cred_request_ok(l->s->x, &a, why)) < 0)
        return r;
    if (s3_decode_sso_created(a.text, a.len, t, why) < 0) {
        zc_error_prefix(why, "%s at %.200s", a.name, url);
        return -EACCES;
    }
    s3_login_write(l, t->file);
    return 0;
}

/* The login that somebody else has renewed meanwhile. */
static bool sso_renewed_by_others(const struct s3_login *l, struct s3_sso_token *t)
{
    struct s3_sso_token old = *t;
    bool renewed = false;
    *t = (struct s3_sso_token){0};
    for (int i = 0; !renewed && i < SSO_RIVAL_LOOKS; i++) {
        if (i && !zc_caller_pause(&l->s->x->caller, SSO_RIVAL_NS))
            break;
        s3_sso_token_free(t);
        renewed = sso_read(l, t, NULL) == 0 && strcmp(t->access, old.access) != 0 &&
                  t->expires_ns > zc_wall_ns();
    }
    s3_sso_token_free(&old);
    return renewed;
}

static int sso_token(const struct s3_login *l, struct s3_sso_token *t, struct zc_error *why)
{
    struct zc_error renewal = {0};
    int r = sso_read(l, t, why);
    int64_t now = zc_wall_ns();
    if (r < 0 || t->expires_ns - now > SSO_EARLY_NS)
        return r;
    bool can = l->s->p->v[S3_SET_SSO_SESSION] && t->refresh && t->registration_ns > now;
    if ((can && sso_renew(l, t, &renewal) == 0) || t->expires_ns > now)
        return 0; /* renewed, or it still serves */
    if (!can)
        return s3_login_required(l, why, "the login has expired");
    if (renewal.code == -EACCES && sso_renewed_by_others(l, t))
        return 0;
    if (renewal.code == -EAGAIN)
        return zc_error_set(why, -EAGAIN, "%s", renewal.text);
    return s3_login_required(l, why, "the login has expired (%.400s)", renewal.text);
}

/* ---- the keys ---- */

static int sso_keys(const struct s3_login *l, const char *token, struct s3_keys **out,
                    struct zc_error *why)
{
    const struct s3_profile *p = l->s->p;
    const char *account = p->v[S3_SET_SSO_ACCOUNT], *role = p->v[S3_SET_SSO_ROLE];
    zc_autobuf struct zc_buf path = {0};
    zc_autosecret_string char *url = NULL,
                              *header = zc_text_format("x-amz-sso_bearer_token: %s", token);
    struct s3_fields f = {0};
    char said[300], source[400];
    zc_query_add(&path, "/federation/credentials?role_name=", role);
    zc_query_add(&path, "&account_id=", account);
    int r = sso_url(p, "AWS_ENDPOINT_URL_SSO", S3_SET_ENDPOINT_SSO, "portal.sso",
                    path.failed || !header ? NULL : path.p, &url, why);
    zc_autorequest struct s3_cred_request a = {.name = "the SSO portal",
                                               .method = "GET",
                                               .url = url,
                                               .headers = {header},
                                               .timeout_ns = SSO_TIMEOUT_NS,
                                               .attempts = SSO_ATTEMPTS};
    if (r < 0 || (r = s3_cred_request_any(l->s->x, &a, why)) < 0)
        return r;
    if (a.status == 401)
        return s3_login_required(l, why, "the SSO portal rejects the login");
    if (a.status != 200) {
        s3_decode_error(a.text, a.len, said, sizeof(said));
        return zc_error_set(why, s3_cred_request_errno(&a),
                            "the SSO portal answers HTTP %d%s%s to account %.50s, role %.100s",
                            a.status, said[0] ? ", " : "", said, account, role);
    }
    if (s3_decode_json(S3_ANSWER_SSO, a.text, a.len, &f, why) < 0) {
        zc_error_prefix(why, "the SSO portal");
        return -EACCES;
    }
    snprintf(source, sizeof(source),
             "the SSO login of profile '%.100s' (account %.50s, role %.100s)", l->s->name, account,
             role);
    r = s3_fields_keys(&f, a.skew_ns, source, out, why);
    if (r == 0)
        s3_keys_set_role(*out, "SSO role", account, role);
    return r;
}

int s3_from_sso(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    const struct s3_profile *p = s->p;
    const char *session = p->v[S3_SET_SSO_SESSION], *start = p->v[S3_SET_SSO_START_URL];
    const char *missing = !p->v[S3_SET_SSO_ACCOUNT]  ? "sso_account_id"
                          : !p->v[S3_SET_SSO_ROLE]   ? "sso_role_name"
                          : !p->v[S3_SET_SSO_REGION] ? "sso_region"
                          : !start                   ? "sso_start_url"
                                                     : NULL;
    if (!p->v[S3_SET_SSO_ACCOUNT] && !p->v[S3_SET_SSO_ROLE])
        return zc_error_set(why, -ENOENT, "profile '%.100s' has no sso_account_id", s->name);
    if (missing)
        return zc_error_set(why, -EACCES, "profile '%.100s'%s%.100s%s logs in by SSO but has no %s",
                            s->name, session ? " (sso-session '" : "", session ? session : "",
                            session ? "')" : "", missing);
    zc_autofree char *path =
        s3_cache_path(s3_profile_home_path("/.aws/sso/cache"), "SHA1", session ? session : start);
    const struct s3_login l = {s, "aws sso login", path};
    struct s3_sso_token t = {0};
    int r = path ? sso_token(&l, &t, why) : zc_error_set(why, -ENOMEM, "out of memory");
    if (r == 0)
        r = sso_keys(&l, t.access, out, why);
    s3_sso_token_free(&t);
    return r;
}
