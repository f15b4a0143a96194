/* SPDX-License-Identifier: Apache-2.0 */
/* Access tokens from Google's credential files. The file, and any token file that it names, is read
 * again at each renewal. */
#include "backend/gcs/internal.h"

#include "base/json.h"
#include "base/text_file.h"

#include <stdio.h>

#define TOKEN_URI "https://oauth2.googleapis.com/token"
#define LEGACY_TOKEN_URI "https://accounts.google.com/o/oauth2/token"
#define SCOPE_READ "https://www.googleapis.com/auth/devstorage.read_only"
#define SCOPE_WRITE "https://www.googleapis.com/auth/devstorage.read_write"
#define SCOPE_PLATFORM "https://www.googleapis.com/auth/cloud-platform"

/* One request for a token. */
struct grant {
    struct cloud_login *login;
    const json_t *file;
    const char *scope;
    const char *origin;
};

static const char *file_optional(const json_t *file, const char *name, const char *fallback)
{
    const char *value = zc_json_text(file, name);
    return value[0] ? value : fallback;
}

static int grant_service_account(const struct grant *g, struct s3_keys **out, struct zc_error *why)
{
    const char *key = zc_json_text(g->file, "private_key");
    const char *email = zc_json_text(g->file, "client_email");
    zc_autosecret struct zc_buf assertion = {0};
    json_auto_t *header =
        json_pack("{s:s*}", "kid", file_optional(g->file, "private_key_id", NULL));
    json_auto_t *claims =
        json_pack("{s:s,s:s,s:s}", "iss", email, "scope", g->scope, "aud", TOKEN_URI);
    int r = cloud_jwt_sign(header, claims, key, &assertion, why);
    if (r < 0) {
        zc_error_prefix(why, "%s", g->origin);
        return r;
    }
    const char *const form[][2] = {{"grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"},
                                   {"assertion", assertion.p},
                                   {NULL}};
    r = cloud_token_exchange(g->login, file_optional(g->file, "token_uri", TOKEN_URI), form,
                             g->origin, out, why);
    if (r == 0)
        s3_keys_set_principal(*out, email, key);
    return r;
}

static int grant_user(const struct grant *g, struct s3_keys **out, struct zc_error *why)
{
    const char *refresh_token = zc_json_text(g->file, "refresh_token");
    const char *const form[][2] = {{"grant_type", "refresh_token"},
                                   {"client_id", zc_json_text(g->file, "client_id")},
                                   {"client_secret", zc_json_text(g->file, "client_secret")},
                                   {"refresh_token", refresh_token},
                                   {NULL}};
    int r = cloud_token_exchange(g->login, file_optional(g->file, "token_uri", TOKEN_URI), form,
                                 g->origin, out, why);
    if (r == 0)
        s3_keys_set_principal(*out, "user", refresh_token);
    if (r == -EACCES)
        zc_error_prefix(why, "log in again with 'gcloud auth application-default login'");
    return r;
}

/* ---- workload identity federation ---- */

static int subject_download(const struct grant *g, const json_t *source, struct zc_buf *out,
                            struct zc_error *why)
{
    zc_autorequest struct s3_cred_request request = {.format = S3_CRED_ANY,
                                                     .name = "the credential_source",
                                                     .method = "GET",
                                                     .url = zc_json_text(source, "url"),
                                                     .timeout_ns = 10 * ZC_NS_PER_S,
                                                     .attempts = 3};
    zc_autosecret struct zc_buf lines = {0};
    json_t *value, *headers = zc_json_at(source, "headers");
    const char *name;
    if (json_object_size(headers) > ZC_ARRAY_SIZE(request.headers))
        return zc_error_set(why, -EACCES, "%s: its credential_source has more than %zu headers",
                            g->origin, ZC_ARRAY_SIZE(request.headers));
    json_object_foreach(headers, name, value)
    {
        if (json_is_string(value))
            zc_buf_addf(&lines, "%s: %s%c", name, json_string_value(value), 0);
    }
    for (size_t at = 0, i = 0; at < lines.len; at += strlen(lines.p + at) + 1) {
        zc_text_one_line(lines.p + at);
        request.headers[i++] = lines.p + at;
    }
    int r = lines.failed ? 0 : s3_cred_request_ok(&g->login->context, &request, why);
    if (lines.failed || (r == 0 && zc_buf_add(out, request.text, request.len) < 0))
        return zc_error_set(why, -ENOMEM, "out of memory");
    return r;
}

/* Reads the document with the token of the external identity provider. */
static int subject_read(const struct grant *g, const json_t *source, struct zc_buf *out,
                        struct zc_error *why)
{
    static const char *const unsupported[][2] = {
        {"environment_id", "AWS"}, {"executable", "executable"}, {"certificate", "certificate"}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(unsupported); i++) {
        if (zc_json_at(source, unsupported[i][0]))
            return zc_error_set(why, -EACCES,
                                "%s: a credential_source of the type '%s' is not supported; use a "
                                "file or a URL",
                                g->origin, unsupported[i][1]);
    }
    if (zc_json_text(source, "file")[0])
        return cloud_read_secret(zc_json_text(source, "file"), out, why);
    if (zc_json_text(source, "url")[0])
        return subject_download(g, source, out, why);
    return zc_error_set(why, -EACCES, "%s: its credential_source has neither 'file' nor 'url'",
                        g->origin);
}

static int grant_external(const struct grant *g, struct s3_keys **out, struct zc_error *why)
{
    const json_t *source = zc_json_at(g->file, "credential_source");
    zc_autosecret struct zc_buf text = {0};
    int r = subject_read(g, source, &text, why);
    if (r < 0)
        return r;
    while (text.len && strchr("\r\n\t ", text.p[text.len - 1]))
        text.p[--text.len] = '\0';
    const char *subject = text.p;
    json_auto_t *document = NULL;
    if (zc_json_is(source, "format.type", "json")) {
        document = json_loadb(text.p, text.len, 0, NULL);
        subject = json_string_value(
            json_object_get(document, zc_json_text(source, "format.subject_token_field_name")));
    }
    if (!subject || !subject[0])
        return zc_error_set(why, -EACCES, "%s: its credential_source has no token", g->origin);
    const char *project = file_optional(g->file, "workforce_pool_user_project", NULL);
    zc_autofree char *options =
        project ? zc_json_line(json_pack("{s:s}", "userProject", project)) : NULL;
    const char *const form[][2] = {
        {"grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"},
        {"audience", zc_json_text(g->file, "audience")},
        {"scope", g->scope},
        {"requested_token_type", "urn:ietf:params:oauth:token-type:access_token"},
        {"subject_token", subject},
        {"subject_token_type", zc_json_text(g->file, "subject_token_type")},
        {"options", options},
        {NULL}};
    return cloud_token_exchange(g->login, zc_json_text(g->file, "token_url"), form, g->origin, out,
                                why);
}

/* ---- the types of files ---- */

static const struct file_type {
    const char *name;
    int (*grant)(const struct grant *, struct s3_keys **out, struct zc_error *why);
    const char *required[3];
    bool self_contained; /* it names no file or program, and no URL but token_uri */
} file_types[] = {
    {"service_account", grant_service_account, {"client_email", "private_key"}, true},
    {"authorized_user", grant_user, {"client_id", "client_secret", "refresh_token"}, true},
    {"external_account", grant_external, {"audience", "subject_token_type", "token_url"}, false},
};

static const struct file_type *file_type_of(const json_t *file)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(file_types); i++) {
        if (zc_json_is(file, "type", file_types[i].name))
            return &file_types[i];
    }
    return NULL;
}

static int grant_by_type(const struct grant *g, struct s3_keys **out, struct zc_error *why)
{
    const struct file_type *type = file_type_of(g->file);
    if (!type)
        return zc_error_set(why, -EACCES,
                            "%s: the type '%.60s' is not supported; use service_account, "
                            "authorized_user, external_account or impersonated_service_account",
                            g->origin, zc_json_text(g->file, "type"));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(type->required) && type->required[i]; i++) {
        if (!zc_json_text(g->file, type->required[i])[0])
            return zc_error_set(why, -EACCES, "%s: '%s' is missing; create the file again",
                                g->origin, type->required[i]);
    }
    return type->grant(g, out, why);
}

/* Exchanges the token of the credentials `source` for one of a service account. */
static int grant_impersonated(const struct grant *g, const json_t *source, struct s3_keys **out,
                              struct zc_error *why)
{
    const char *url = zc_json_text(g->file, "service_account_impersonation_url");
    struct s3_keys *own;
    int r = grant_by_type(&(struct grant){g->login, source, SCOPE_PLATFORM, g->origin}, &own, why);
    if (r < 0)
        return r;
    zc_autosecret_string char *header = zc_text_format("Authorization: Bearer %s", own->secret);
    zc_autofree char *body = zc_json_line(json_pack("{s:[s],s:O*}", "scope", g->scope, "delegates",
                                                    zc_json_at(g->file, "delegates")));
    s3_keys_unref(own);
    if (!header || !body)
        return zc_error_set(why, -ENOMEM, "out of memory");
    zc_autorequest struct s3_cred_request request = {
        .url = url, .headers = {header, "Content-Type: application/json"}, .body = body};
    r = cloud_token_request(g->login, &request, g->origin, out, why);
    if (r == 0)
        s3_keys_set_principal(*out, "impersonation", url);
    return r;
}

int gcs_login_from_file(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    zc_autosecret struct zc_buf text = {0};
    char origin[340];
    int r = cloud_read_secret(l->file, &text, why);
    if (r < 0)
        return r;
    json_error_t syntax; /* its text quotes the input */
    json_auto_t *file = json_loads(text.p, 0, &syntax);
    if (!file && strchr(text.p, '{'))
        return zc_error_set(
            why, -EACCES,
            "%.300s has invalid JSON in line %d: correct it, or create the file again", l->file,
            syntax.line);
    if (!zc_json_text(file, "type")[0])
        return zc_error_set(why, -EACCES,
                            "%.300s is not a Google credential file, which is JSON with a 'type': "
                            "download a service account key in JSON format",
                            l->file);
    snprintf(origin, sizeof(origin), "the account in %.300s", l->file);
    bool writable = zc_container_of(l->store, struct cloud_bucket, store)->writable;
    const struct grant g = {l, file, writable ? SCOPE_WRITE : SCOPE_READ, origin};
    if (zc_json_is(file, "type", "impersonated_service_account"))
        return grant_impersonated(&g, zc_json_at(file, "source_credentials"), out, why);
    if (zc_json_is(file, "type", "external_account") &&
        zc_json_text(file, "service_account_impersonation_url")[0])
        return grant_impersonated(&g, file, out, why);
    return grant_by_type(&g, out, why);
}

int zc_gcs_check_untrusted(const char *text, struct zc_error *err)
{
    size_t n = strlen(text);
    json_auto_t *file = zc_text_decode(&text, &n, NULL) < 0 ? NULL : json_loads(text, 0, NULL);
    const struct file_type *type = file_type_of(file);
    const char *uri = file_optional(file, "token_uri", TOKEN_URI);
    if (!type || !type->self_contained)
        return zc_error_set(err, -EINVAL,
                            "it must be JSON of the type service_account or authorized_user, "
                            "because other types can name files, programs and hosts");
    if (strcmp(uri, TOKEN_URI) != 0 && strcmp(uri, LEGACY_TOKEN_URI) != 0)
        return zc_error_set(err, -EINVAL, "its token_uri must be " TOKEN_URI);
    return 0;
}
