/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keys from the machine or the container that this runs in.
 *
 * Instance metadata is asked in its second version only (a session token, then the role): AWS's
 * SDKs fall back to the first one when the token is refused, unless they are told not to, and the
 * newer of them do not at all. A service that knows the first version only is rare today, and
 * silently taking keys from it is what the second version was made against; the words say what is
 * missing.
 * https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/configuring-instance-metadata-service.html
 * https://docs.aws.amazon.com/sdkref/latest/guide/feature-container-credentials.html
 */
#include "backend/aws/provider.h"
#include "base/units.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define IMDS_TIMEOUT_S 1
#define IMDS_ATTEMPTS 1       /* before it has ever answered: most machines are not in EC2 */
#define IMDS_ATTEMPTS_KNOWN 3 /* afterwards */
#define IMDS_STALE_NS (600 * ZC_NS_PER_S)
#define IMDS_ROLES "/latest/meta-data/iam/security-credentials/"
#define IMDS_REGION "/latest/meta-data/placement/region"
#define CONTAINER_TIMEOUT_NS (2 * ZC_NS_PER_S)
#define CONTAINER_ATTEMPTS 3

/* ---- instance metadata ---- */

struct imds {
    struct s3_ctx *x;
    const char *base;
    char *header; /* with the token, once there is one */
    int64_t timeout_ns;
    unsigned attempts;
};

static int imds_number(const struct s3_profile *p, const char *env, enum s3_setting setting,
                       uint64_t max, uint64_t *out, struct zc_error *why)
{
    const char *text = s3_profile_get(p, env, setting);
    if (text && zc_parse_uint(text, 1, max, out) < 0)
        return zc_error_set(why, -EINVAL,
                            "%s (or the profile's) is '%.30s', not a number from 1 to %u", env,
                            text, (unsigned)max);
    return 0;
}

static int imds_setup(struct imds *m, const struct s3_profile *p, struct zc_error *why)
{
    const char *url = s3_profile_get(p, "AWS_EC2_METADATA_SERVICE_ENDPOINT", S3_SET_IMDS_ENDPOINT);
    const char *mode =
        s3_profile_get(p, "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", S3_SET_IMDS_MODE);
    uint64_t seconds = IMDS_TIMEOUT_S,
             attempts = m->x->imds_worked ? IMDS_ATTEMPTS_KNOWN : IMDS_ATTEMPTS;
    struct zc_url parts;
    if (mode && strcasecmp(mode, "IPv4") != 0 && strcasecmp(mode, "IPv6") != 0)
        return zc_error_set(why, -EINVAL,
                            "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE is '%.30s'; it can be IPv4 or "
                            "IPv6",
                            mode);
    if (!url)
        url = mode && strcasecmp(mode, "IPv6") == 0 ? "http://[fd00:ec2::254]"
                                                    : "http://169.254.169.254";
    if (zc_url_parse(url, &parts) < 0)
        return zc_error_set(why, -EINVAL,
                            "AWS_EC2_METADATA_SERVICE_ENDPOINT is '%.200s', not a URL", url);
    int r = imds_number(p, "AWS_METADATA_SERVICE_TIMEOUT", S3_SET_IMDS_TIMEOUT, 60, &seconds, why);
    if (r == 0)
        r = imds_number(p, "AWS_METADATA_SERVICE_NUM_ATTEMPTS", S3_SET_IMDS_ATTEMPTS, 20, &attempts,
                        why);
    m->timeout_ns = (int64_t)seconds * ZC_NS_PER_S;
    m->attempts = (unsigned)attempts;
    m->base = url;
    return r;
}

/* Asks for a token, or with one for what is at a path. */
static int imds_ask(struct imds *m, const char *path, struct s3_cred_request *a,
                    struct zc_error *why)
{
    zc_autofree char *url = s3_url_join(m->base, path);
    *a = (struct s3_cred_request){
        .format = S3_CRED_ANY,
        .method = m->header ? "GET" : "PUT",
        .url = url,
        .headers = {m->header ? m->header : "X-aws-ec2-metadata-token-ttl-seconds: 21600"},
        .timeout_ns = m->timeout_ns,
        .attempts = m->header ? IMDS_ATTEMPTS_KNOWN : m->attempts,
        .direct = true};
    if (!url)
        return zc_error_set(why, -ENOMEM, "out of memory");
    int r = s3_cred_request(m->x, a);
    if (r == 0)
        return 0;
    if (r == -ECANCELED || r == -ESHUTDOWN)
        return zc_error_set(why, -ECANCELED, "cancelled");
    return zc_error_set(
        why, m->x->imds_worked ? -EAGAIN : -ENOENT, "no answer from %.100s (%s)%s", m->base, a->why,
        r == -ETIMEDOUT ? "; in a container on EC2 the instance's hop limit must be 2: aws ec2 "
                          "modify-instance-metadata-options --http-put-response-hop-limit 2"
                        : "");
}

/* Gets the token, which the caller forgets. */
static int imds_open(struct imds *m, const struct s3_profile *p, struct zc_error *why)
{
    const char *off = getenv("AWS_EC2_METADATA_DISABLED");
    zc_autorequest struct s3_cred_request a = {0};
    if (off && strcasecmp(off, "true") == 0)
        return zc_error_set(why, -ENOENT, "AWS_EC2_METADATA_DISABLED is set");
    int r = imds_setup(m, p, why);
    if (r < 0 || (r = imds_ask(m, "/latest/api/token", &a, why)) < 0)
        return r;
    if (a.status == 403)
        return zc_error_set(why, -ENOENT,
                            "%.100s is switched off for this instance (HTTP 403): aws ec2 "
                            "modify-instance-metadata-options --http-endpoint enabled",
                            m->base);
    if (a.status != 200)
        return zc_error_set(why, s3_cred_request_errno(&a) == -EAGAIN ? -EAGAIN : -ENOENT,
                            "%.100s gives no session token (HTTP %d): it does not speak IMDSv2, "
                            "and version 1 is not used",
                            m->base, a.status);
    if (!s3_token_ok(a.text, 1000))
        return zc_error_set(why, -EACCES, "%.100s returned an invalid session token", m->base);
    m->header = zc_text_format("X-aws-ec2-metadata-token: %s", a.text);
    return m->header ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

/* The name of the instance's role: the first line of the list. */
static int imds_role(struct imds *m, char **out, struct zc_error *why)
{
    zc_autorequest struct s3_cred_request a = {0};
    int r = imds_ask(m, IMDS_ROLES, &a, why);
    if (r < 0)
        return r;
    if (a.status == 404)
        return zc_error_set(why, -ENOENT, "the instance has no role: attach an instance profile");
    if (a.status != 200)
        return zc_error_set(why, s3_cred_request_errno(&a),
                            "%.100s answers HTTP %d when asked for the instance's role", m->base,
                            a.status);
    a.text[strcspn(a.text, "\r\n")] = '\0';
    if (!s3_token_ok(a.text, 200) || strpbrk(a.text, "/?#%"))
        return zc_error_set(why, -ENOENT, "the instance has no role: attach an instance profile");
    *out = strdup(a.text);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

static int imds_keys(struct imds *m, const char *role, struct s3_keys **out, struct zc_error *why)
{
    zc_autorequest struct s3_cred_request a = {0};
    zc_autofree char *path = zc_text_format("%s%s", IMDS_ROLES, role);
    struct s3_fields f = {0};
    char source[400];
    int r = imds_ask(m, path, &a, why);
    if (r < 0)
        return r;
    if (a.status != 200)
        return zc_error_set(why, s3_cred_request_errno(&a),
                            "%.100s answers HTTP %d when asked for the keys of role %s", m->base,
                            a.status, role);
    r = s3_decode_json(S3_ANSWER_METADATA, a.text, a.len, &f, why);
    if (r < 0) {
        zc_error_prefix(why, "role %s at %.100s", role, m->base);
        return -EACCES;
    }
    /* When the service behind it is down it goes on giving the last keys, which the stores then
       take for longer: use them, and ask again in a while. */
    int64_t now = zc_wall_ns() + a.skew_ns;
    if (f.expires_ns <= now)
        f.expires_ns = now + IMDS_STALE_NS / 2 + zc_jitter(IMDS_STALE_NS / 2);
    snprintf(source, sizeof(source), "instance role %s (%.100s)", role, m->base);
    r = s3_fields_keys(&f, a.skew_ns, source, out, why);
    if (r == 0)
        s3_keys_set_role(*out, "instance role", m->base, role);
    return r;
}

int s3_from_imds(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    struct imds m = {.x = s->x};
    zc_autofree char *role = NULL;
    int r = imds_open(&m, s->p, why);
    if (r == 0)
        r = imds_role(&m, &role, why);
    if (r == 0)
        r = imds_keys(&m, role, out, why);
    if (r == 0)
        s->x->imds_worked = true;
    /* No response proves that a service which has supplied credentials is gone for good. */
    if (s->x->imds_worked && (r == -ENOENT || r == -EACCES))
        r = why->code = -EAGAIN;
    zc_secret_free_string(&m.header);
    return r;
}

void s3_instance_region(struct zc_net *net, const struct s3_profile *p, char out[64])
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz0123456789-";
    zc_autorequest struct s3_cred_request a = {0};
    struct imds m = {.x = &(struct s3_ctx){ZC_CALLER(net)}};
    out[0] = '\0';
    if (imds_open(&m, p, NULL) == 0 && imds_ask(&m, IMDS_REGION, &a, NULL) == 0 &&
        a.status == 200 && a.len < 64 && strspn(a.text, letters) == a.len)
        strcpy(out, a.text);
    zc_secret_free_string(&m.header);
}

/* ---- containers ---- */

/* "Authorization: ...", unless there is no token. */
static int container_token(const char *file, const char *token, char **out, struct zc_error *why)
{
    zc_autosecret_string char *read = NULL;
    if (file && file[0]) {
        int r = s3_token_file(file, "the container's authorization token", &read, why);
        if (r < 0)
            return r;
        token = read;
    }
    /* "Basic abc" has a blank: what must not be there is a second header. */
    if (token && strpbrk(token, "\r\n"))
        return zc_error_set(why, -EACCES,
                            "AWS_CONTAINER_AUTHORIZATION_TOKEN has more than one line");
    if (!token || !token[0])
        return 0;
    *out = zc_text_format("Authorization: %s", token);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

/* Gets keys from the service at `url`, which `setting` names. The token is in `file`, or is
 * `text`. */
static int container_ask(const struct s3_cred_lookup *s, const char *setting, const char *url,
                         const char *file, const char *text, struct s3_keys **out,
                         struct zc_error *why)
{
    zc_autosecret_string char *token = NULL;
    struct s3_fields f = {0};
    char source[400];
    if (!s3_container_url_ok(url))
        return zc_error_set(why, -EACCES,
                            "%s is '%.200s': without TLS the host "
                            "must be this machine (127.0.0.0/8, ::1, localhost) or one of "
                            "169.254.170.2, 169.254.170.23, [fd00:ec2::23]",
                            setting, url);
    int r = container_token(file, text, &token, why);
    if (r < 0)
        return r;
    zc_autorequest struct s3_cred_request a = {.name = "the container's credentials service",
                                               .format = S3_CRED_JSON_TEXT_ERRORS,
                                               .method = "GET",
                                               .url = url,
                                               .headers = {"Accept: application/json", token},
                                               .timeout_ns = CONTAINER_TIMEOUT_NS,
                                               .attempts = CONTAINER_ATTEMPTS,
                                               .direct = strncasecmp(url, "http:", 5) == 0};
    r = s3_cred_request_ok(s->x, &a, why);
    if (r < 0)
        return r;
    r = s3_decode_json(S3_ANSWER_CONTAINER, a.text, a.len, &f, why);
    if (r < 0) {
        zc_error_prefix(why, "%s at %.200s", a.name, url);
        return -EACCES;
    }
    snprintf(source, sizeof(source), "the container's credentials service (%.200s)", url);
    return s3_fields_keys(&f, a.skew_ns, source, out, why);
}

int s3_from_container(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    const char *relative = getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const char *full = getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    zc_autofree char *url = NULL;
    if (relative && relative[0])
        url = s3_url_join("http://169.254.170.2", relative);
    else if (full && full[0])
        url = strdup(full);
    else
        return zc_error_set(why, -ENOENT, "AWS_CONTAINER_CREDENTIALS_FULL_URI is not set");
    if (!url)
        return zc_error_set(why, -ENOMEM, "out of memory");
    return container_ask(s, "AWS_CONTAINER_CREDENTIALS_FULL_URI", url,
                         getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
                         getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN"), out, why);
}

int s3_from_pod_identity(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    const char *url = s->p->v[S3_SET_POD_ENDPOINT];
    if (!url)
        return -ENOENT;
    int r = container_ask(s, "the Pod Identity endpoint", url, s->p->v[S3_SET_POD_TOKEN_FILE], NULL,
                          out, why);
    return r == -ENOENT ? -EACCES : r; /* the chain must not go on to the node's credentials */
}
