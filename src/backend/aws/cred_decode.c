/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What STS, metadata services, processes and the SSO portal answer. Keys must be such that they fit
 * into a header line: an answer is not trusted to be what it says. Words about an answer that
 * cannot be used name what is missing and never quote it, since what stands there may be a secret.
 *
 * Formats: STS API reference (AssumeRole); the SDKs' reference guide (container and process
 * credentials); EC2 user guide (instance metadata); SSO portal API reference (GetRoleCredentials);
 * SSO OIDC API reference (CreateToken).
 */
#include "backend/aws/provider.h"
#include "backend/aws/text.h"
#include "base/text.h"
#include "base/text_file.h"
#include "base/timestamp.h"
#include "base/xml.h"

#include <errno.h>
#include <jansson.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

#define KEY_ID_MAX 256
#define KEY_SECRET_MAX 1024
#define KEY_TOKEN_MAX ((size_t)16 << 10)

bool s3_token_ok(const char *s, size_t max)
{
    size_t n = strnlen(s, max + 1);
    if (n == 0 || n > max)
        return false;
    for (; *s; s++)
        if (*s <= 0x20 || *s >= 0x7f)
            return false;
    return true;
}

void s3_fields_free(struct s3_fields *f)
{
    free(f->id);
    zc_secret_free_string(&f->secret);
    zc_secret_free_string(&f->token);
    *f = (struct s3_fields){0};
}

int s3_fields_keys(struct s3_fields *f, int64_t skew_ns, const char *source, struct s3_keys **out,
                   struct zc_error *why)
{
    int64_t expires_ns = 0;
    if (f->expires_ns && ckd_sub(&expires_ns, f->expires_ns, skew_ns))
        expires_ns = f->expires_ns; /* centuries away by either clock */
    *out = s3_keys_new(f->id, f->secret, f->token, expires_ns, source);
    s3_fields_free(f);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

static int decode_check(struct s3_fields *f, const char *const names[3], struct zc_error *why)
{
    const char *bad = !f->id || !s3_token_ok(f->id, KEY_ID_MAX)               ? names[0]
                      : !f->secret || !s3_token_ok(f->secret, KEY_SECRET_MAX) ? names[1]
                      : f->token && !s3_token_ok(f->token, KEY_TOKEN_MAX)     ? names[2]
                                                                              : NULL;
    if (!bad)
        return 0;
    s3_fields_free(f);
    return zc_error_set(why, -EBADMSG, "the response has no valid %s", bad);
}

/* ---- JSON ---- */

/* Some shells put a byte order mark before what they write. */
static json_t *decode_object(const char *p, size_t n)
{
    if (zc_text_decode(&p, &n, NULL) < 0)
        return NULL;
    json_t *o = json_loadb(p, n, JSON_REJECT_DUPLICATES, NULL);
    if (o && !json_is_object(o)) {
        json_decref(o);
        o = NULL;
    }
    return o;
}

/* A copy of a member that is text; NULL when it is not there or empty, or memory is short. */
static char *decode_text(const json_t *o, const char *name)
{
    const char *s = json_string_value(json_object_get(o, name));
    return s && *s ? strdup(s) : NULL;
}

static int decode_end(const json_t *value, enum s3_answer_kind kind, int64_t *out)
{
    *out = 0;
    if (!value || json_is_null(value))
        return kind == S3_ANSWER_PROCESS ? 0 : -EBADMSG;
    if (json_is_integer(value) && kind == S3_ANSWER_PROCESS) {
        char text[24];
        snprintf(text, sizeof(text), "%" JSON_INTEGER_FORMAT, json_integer_value(value));
        return s3_decode_time(text, out) == 0 ? 0 : -EBADMSG;
    }
    if (json_is_integer(value) && kind == S3_ANSWER_SSO) {
        json_int_t ms = json_integer_value(value);
        if (ms <= 0)
            return -EBADMSG;
        *out = zc_timestamp_from_ms(ms);
        return 0;
    }
    const char *s = json_string_value(value);
    return s && s3_decode_time(s, out) == 0 ? 0 : -EBADMSG;
}

int s3_decode_json(enum s3_answer_kind kind, const char *p, size_t n, struct s3_fields *out,
                   struct zc_error *why)
{
    static const struct {
        const char *names[3], *end;
        const char *in; /* the member that has them; NULL: they are at the top */
    } forms[] = {
        [S3_ANSWER_METADATA] = {{"AccessKeyId", "SecretAccessKey", "Token"}, "Expiration"},
        [S3_ANSWER_CONTAINER] = {{"AccessKeyId", "SecretAccessKey", "Token"}, "Expiration"},
        [S3_ANSWER_PROCESS] = {{"AccessKeyId", "SecretAccessKey", "SessionToken"}, "Expiration"},
        [S3_ANSWER_SSO] = {{"accessKeyId", "secretAccessKey", "sessionToken"},
                           "expiration",
                           "roleCredentials"},
        [S3_ANSWER_ROLE] = {{"AccessKeyId", "SecretAccessKey", "SessionToken"},
                            "Expiration",
                            "Credentials"},
        [S3_ANSWER_LOGIN] = {{"accessKeyId", "secretAccessKey", "sessionToken"},
                             "expiresAt",
                             "accessToken"},
    };
    json_auto_t *root = decode_object(p, n);
    const json_t *o = forms[kind].in ? json_object_get(root, forms[kind].in) : root;
    const char *code = json_string_value(json_object_get(o, "Code"));
    if (!json_is_object(o))
        return zc_error_set(why, -EBADMSG, "the answer is not the JSON that was expected");
    if (kind == S3_ANSWER_PROCESS && json_integer_value(json_object_get(o, "Version")) != 1)
        return zc_error_set(why, -EBADMSG, "the output does not say \"Version\": 1");
    if (kind == S3_ANSWER_METADATA && code && strcmp(code, "Success") != 0) {
        char said[64];
        snprintf(said, sizeof(said), "%s", code);
        zc_text_one_line(said);
        return zc_error_set(why, -EBADMSG, "the answer's Code is %s", said);
    }
    const char *const *names = forms[kind].names;
    *out = (struct s3_fields){decode_text(o, names[0]), decode_text(o, names[1]),
                              decode_text(o, names[2])};
    int r = decode_check(out, names, why);
    if (r < 0 || decode_end(json_object_get(o, forms[kind].end), kind, &out->expires_ns) == 0)
        return r;
    s3_fields_free(out);
    return zc_error_set(why, -EBADMSG,
                        "the answer's %s is not a time with its zone, such as 2027-01-01T00:00:00Z",
                        forms[kind].end);
}

void s3_decode_error(const char *p, size_t n, char *out, size_t size)
{
    static const char *const codes[] = {"code", "Code", "__type", "error"};
    static const char *const texts[] = {"message", "Message", "error_description"};
    const char *code = NULL, *text = NULL;
    json_t *o = decode_object(p, n);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(codes) && !code; i++)
        code = json_string_value(json_object_get(o, codes[i]));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(texts) && !text; i++)
        text = json_string_value(json_object_get(o, texts[i]));
    if (!text) /* Google's APIs nest the message */
        text = json_string_value(json_object_get(json_object_get(o, "error"), "message"));
    snprintf(out, size, "%.80s%s%.200s", code ? code : "", code && text ? ": " : "",
             text ? text : "");
    zc_text_one_line(out);
    json_decref(o);
}

/* ---- the SSO cache ---- */

json_t *s3_encode_time(int64_t in_s)
{
    time_t t = time(NULL) + in_s;
    struct tm tm;
    char text[40];
    strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&t, &tm));
    return json_string(text);
}

void s3_sso_token_free(struct s3_sso_token *t)
{
    json_decref(t->file);
    *t = (struct s3_sso_token){0};
}

/* Takes the fields from the file. False: it has no token. */
static bool sso_fields(struct s3_sso_token *t)
{
    const char *end, *until = json_string_value(json_object_get(t->file, "registrationExpiresAt"));
    if (json_unpack(t->file, "{ssssss}", "clientId", &t->client_id, "clientSecret",
                    &t->client_secret, "refreshToken", &t->refresh) < 0)
        t->client_id = t->client_secret = t->refresh = NULL;
    if (!until || s3_decode_time(until, &t->registration_ns) < 0)
        t->registration_ns = 0;
    return json_unpack(t->file, "{ssss}", "accessToken", &t->access, "expiresAt", &end) == 0 &&
           s3_token_ok(t->access, KEY_TOKEN_MAX) && s3_decode_time(end, &t->expires_ns) == 0;
}

int s3_decode_sso_file(const char *p, size_t n, struct s3_sso_token *out, struct zc_error *why)
{
    *out = (struct s3_sso_token){.file = decode_object(p, n)};
    if (sso_fields(out))
        return 0;
    s3_sso_token_free(out);
    return zc_error_set(why, -EBADMSG, "it holds no accessToken with an expiresAt");
}

int s3_decode_sso_created(const char *p, size_t n, struct s3_sso_token *t, struct zc_error *why)
{
    json_t *o = decode_object(p, n), *token = json_object_get(o, "accessToken"),
           *again = json_object_get(o, "refreshToken");
    json_int_t life = json_integer_value(json_object_get(o, "expiresIn"));
    bool ok = json_is_string(token) && s3_token_ok(json_string_value(token), KEY_TOKEN_MAX) &&
              life > 0 && life <= INT32_MAX;
    if (ok) {
        json_object_set(t->file, "accessToken", token);
        json_object_set_new(t->file, "expiresAt", s3_encode_time(life));
        if (json_is_string(again))
            json_object_set(t->file, "refreshToken", again);
        ok = sso_fields(t);
    }
    json_decref(o);
    return ok ? 0 : zc_error_set(why, -EBADMSG, "the answer has no accessToken with an expiresIn");
}

/* ---- STS ---- */

#define STS_END 3
static const char *const sts_names[] = {"AccessKeyId", "SecretAccessKey", "SessionToken",
                                        "Expiration"};

/* AssumeRoleResponse/AssumeRoleResult/Credentials/AccessKeyId, and of a directory bucket
   CreateSessionResult/Credentials/AccessKeyId */
static int sts_element(void *user, const char *path, const char *text)
{
    static const char there[] = "Result/Credentials/";
    char **values = user;
    const char *name = strstr(path, there);
    for (size_t i = 0; name && i < ZC_ARRAY_SIZE(sts_names); i++) {
        if (strcmp(name + strlen(there), sts_names[i]) != 0 || !*text)
            continue;
        if (values[i] || strlen(text) > KEY_TOKEN_MAX) /* twice: which one is meant? */
            return -EBADMSG;
        values[i] = strdup(text);
        if (!values[i])
            return -ENOMEM;
    }
    return 0;
}

int s3_decode_sts(const char *body, size_t n, struct s3_fields *out, struct zc_error *why)
{
    char *values[ZC_ARRAY_SIZE(sts_names)] = {0};
    int r = zc_xml_read(body, ZC_MIN(n, S3_CRED_RESPONSE_MAX), sts_element, values);
    struct s3_fields f = {.id = values[0], .secret = values[1], .token = values[2]};
    r = r < 0 ? zc_error_set(why, r == -ENOMEM ? r : -EBADMSG, "the answer is not STS's XML")
              : decode_check(&f, sts_names, why);
    if (r == 0 && (!values[STS_END] || s3_decode_time(values[STS_END], &f.expires_ns) < 0))
        r = zc_error_set(why, -EBADMSG, "the answer's Expiration is not a time");
    free(values[STS_END]);
    if (r < 0)
        s3_fields_free(&f);
    else
        *out = f;
    return r;
}
