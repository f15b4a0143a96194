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
#include "backend/aws/provider.h"
#include "backend/aws/region.h"
#include "backend/aws/error.h"
#include "base/log.h"
#include "base/units.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define STS_TIMEOUT_NS (10 * ZC_NS_PER_S)
#define STS_ATTEMPTS 3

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
    if (one)
        return strdup("https://sts.amazonaws.com/");
    return zc_text_format("https://sts%s.%s.%s/", fips ? "-fips" : "", region,
                          dual ? s3_region_dual_domain(region) : s3_region_domain(region));
}

/* Where STS is asked (the caller frees that), and for which region requests are signed. */
static int sts_place(const struct s3_cred_lookup *s, char **out, const char **signs,
                     struct zc_error *why)
{
    const char *mode = s3_profile_get(s->p, "AWS_STS_REGIONAL_ENDPOINTS", S3_SET_STS_REGIONAL);
    const char *region = s3_cred_lookup_region(s);
    bool legacy = mode && strcmp(mode, "legacy") == 0;
    if (mode && !legacy && strcmp(mode, "regional") != 0)
        return zc_error_set(why, -EINVAL,
                            "AWS_STS_REGIONAL_ENDPOINTS (or sts_regional_endpoints of the profile) "
                            "is '%.30s'; it can be regional or legacy",
                            mode);
    if (region[strspn(region, "abcdefghijklmnopqrstuvwxyz0123456789-_")])
        return zc_error_set(why, -EINVAL, "'%.50s' is not the name of a region", region);
    bool one = strcmp(region, "aws-global") == 0 || (legacy && sts_legacy(region));
    zc_autofree char *own = sts_url(s->p, region, one);
    zc_autofree char *url = s3_service_url(s->p, "AWS_ENDPOINT_URL_STS", S3_SET_ENDPOINT_STS, own);
    if (url && (zc_url_parse(url, &(struct zc_url){0}) < 0 || strpbrk(url, "?#")))
        return zc_error_set(why, -EINVAL, "the endpoint of STS, '%.200s', is not a URL", url);
    *signs = one ? "us-east-1" : region;
    *out = s3_url_join(url, "/");
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

/* ---- a call ---- */

/* The clock is at fault: STS says so in one of three ways. */
static bool sts_clock(const struct s3_cred_request *a, const struct s3_xml_error *e)
{
    return a->skew_ns && (strcmp(e->code, "RequestExpired") == 0 ||
                          strcmp(e->code, "RequestTimeTooSkewed") == 0 ||
                          strstr(e->message, "Signature expired") ||
                          strstr(e->message, "Signature not yet current"));
}

/* 0 after status 200. */
static int sts_call(struct s3_ctx *x, struct s3_cred_request *a, const char *action,
                    struct zc_error *why)
{
    struct s3_xml_error e;
    for (int i = 0; i < 2; i++) {
        int r = s3_cred_request_any(x, a, why);
        if (r == -EAGAIN)
            zc_error_prefix(why, "%s", action);
        if (r < 0 || a->status == 200)
            return r;
        s3_xml_error_parse(a->text, a->len, &e);
        if (!a->keys || !sts_clock(a, &e))
            break;
        zc_warn("this machine's clock is %.0f s off STS's; requests are dated by it",
                (double)a->skew_ns / 1e9);
        x->skew_ns = a->skew_ns;
    }
    return zc_error_set(why, s3_cred_request_errno(a), "%s at %.200s answers HTTP %d%s%s%s%.250s",
                        action, a->url, a->status, e.code[0] ? " " : "", e.code,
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

/* keys: that sign it, or NULL. source: of the new keys, for messages. */
static int sts_ask(const struct s3_cred_lookup *s, const char *action, struct zc_buf *args,
                   struct s3_keys *keys, const char *source, struct s3_keys **out,
                   struct zc_error *why)
{
    const char *life = s->p->v[S3_SET_DURATION];
    zc_autofree char *url = NULL;
    zc_autorequest struct s3_cred_request a = {
        .name = "STS",
        .format = S3_CRED_XML,
        .method = "POST",
        .headers = {keys ? NULL : "Content-Type: " S3_FORM_CONTENT_TYPE},
        .keys = keys,
        .service = "sts",
        .timeout_ns = STS_TIMEOUT_NS,
        .attempts = STS_ATTEMPTS};
    struct s3_fields f = {0};
    uint64_t n;
    if (life && zc_parse_uint(life, 900, 43200, &n) < 0)
        return zc_error_set(why, -EINVAL,
                            "duration_seconds is '%.30s', not a number from 900 to 43200", life);
    sts_arg(args, "&DurationSeconds=", life);
    zc_autosecret_string char *body =
        args->failed ? NULL : zc_text_format("Action=%s&Version=2011-06-15%s", action, args->p);
    int r = body ? sts_place(s, &url, &a.region, why) : zc_error_set(why, -ENOMEM, "out of memory");
    a.url = url;
    a.body = body;
    if (r == 0)
        r = sts_call(s->x, &a, action, why);
    if (r == 0 && (r = s3_decode_sts(a.text, a.len, &f, why)) < 0)
        zc_error_prefix(why, "%s at %.200s", action, url);
    return r < 0 ? r : s3_fields_keys(&f, a.skew_ns, source, out, why);
}

int s3_from_role(const struct s3_cred_lookup *s, struct s3_keys *source, struct s3_keys **out,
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
    int r = sts_ask(s, "AssumeRole", &args, source, words, out, why);
    if (r < 0)
        return r;
    /* A session's rights can depend on its caller and its name, which may be new for each job. */
    const char *session = s->p->v[S3_SET_SESSION_NAME], *external = s->p->v[S3_SET_EXTERNAL_ID];
    zc_autofree char *caller =
        zc_text_format("%llx\n%s\n%s", (unsigned long long)source->local_principal,
                       session ? session : "", external ? external : "");
    if (caller)
        s3_keys_set_role(*out, "assumed role", caller, role);
    if (session || source->local_principal & ZC_PRINCIPAL_TRANSIENT)
        (*out)->local_principal |= ZC_PRINCIPAL_TRANSIENT;
    return 0;
}

/* A session's rights can depend on the token's subject. Without one, the principal stays transient. */
static void sts_set_web_principals(struct s3_keys *keys, const char *role, const char *token)
{
    uint64_t transient = keys->local_principal;
    json_auto_t *claims = s3_jwt_claims(token);
    zc_autofree char *caller =
        zc_text_format("%s\n%s", zc_json_text(claims, "iss"), zc_json_text(claims, "sub"));
    /* No access key ID contains a space, so static keys cannot pose as the role. */
    s3_keys_set_principal(keys, "assumed role", role);
    keys->local_principal = transient;
    if (caller && zc_json_text(claims, "sub")[0])
        s3_keys_set_role(keys, "web identity", caller, role);
}

int s3_from_web_identity(const struct s3_cred_lookup *s, bool env, struct s3_keys **out,
                         struct zc_error *why)
{
    const char *file =
        s3_profile_get(s->p, env ? "AWS_WEB_IDENTITY_TOKEN_FILE" : NULL, S3_SET_WEB_TOKEN_FILE);
    const char *role = s3_profile_get(s->p, env ? "AWS_ROLE_ARN" : NULL, S3_SET_ROLE_ARN);
    zc_autosecret struct zc_buf args = {0};
    zc_autosecret_string char *token = NULL;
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
    r = sts_ask(s, "AssumeRoleWithWebIdentity", &args, NULL, words, out, why);
    if (r == 0)
        sts_set_web_principals(*out, role, token);
    return r;
}
