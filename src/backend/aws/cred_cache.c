/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache files of AWS's tools below ~/.aws. Each file is named after a hash of the login or role
 * that it belongs to.
 *
 * The AWS CLI also caches role sessions there, so that it prompts for an MFA code (mfa_serial) only
 * when a session has expired. A mount cannot prompt, so it reads the CLI's cached session, and
 * reads it again shortly before it expires.
 */
#include "backend/aws/provider.h"

#include "base/errtext.h"
#include "base/hex.h"
#include "base/log.h"
#include "base/replace.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>

char *s3_cache_path(char *folder, const char *digest, const char *what)
{
    char hex[2 * EVP_MAX_MD_SIZE + 1];
    const EVP_MD *md = EVP_get_digestbyname(digest);
    uint8_t hash[EVP_MAX_MD_SIZE];
    unsigned n = 0;
    zc_autofree char *owned = folder;
    if (!owned || !md || !EVP_Digest(what, strlen(what), hash, &n, md, NULL))
        return NULL;
    zc_hex(hex, hash, n);
    return zc_text_format("%s/%s.json", owned, hex);
}

/* ---- logins ---- */

int s3_login_required(const struct s3_login *l, struct zc_error *why, const char *fmt, ...)
{
    char what[700];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(what, sizeof(what), fmt, ap);
    va_end(ap);
    return zc_error_set(why, -EACCES, "%s: %s --profile %.100s", what, l->command, l->s->name);
}

int s3_login_read(const struct s3_login *l, struct zc_buf *text, struct zc_error *why)
{
    int r = zc_secret_read(l->path, S3_CRED_RESPONSE_MAX, text);
    if (r == -ENOENT)
        return s3_login_required(l, why, "nobody has logged in yet");
    return r < 0 ? zc_error_set(why, -EACCES, "the login in %.300s cannot be read: %s", l->path,
                                zc_errtext(-r))
                 : 0;
}

void s3_login_write(const struct s3_login *l, const json_t *file)
{
    if (access(l->path, F_OK) < 0)
        return;
    const struct zc_replacement login = {AT_FDCWD, l->path, .shared = true, .sync = true};
    zc_autosecret_string char *text = json_dumps(file, JSON_INDENT(2));
    int r = text ? zc_replace(&login, text, strlen(text)) : -ENOMEM;
    if (r < 0)
        zc_warn("the renewed login cannot be written to %s: %s", l->path, zc_errtext(-r));
}

/* ---- cached role sessions ---- */

static void cache_set(json_t *o, const char *name, const char *value)
{
    if (value)
        json_object_set_new(o, name, json_string(value));
}

/* Builds the text whose hash names the AWS CLI's cache file: the AssumeRole arguments, serialized
 * as Python does. An automatically generated session name is not included. */
static char *cache_role(const struct s3_profile *p)
{
    const char *life = p->v[S3_SET_DURATION];
    char *end;
    json_t *o = json_object();
    cache_set(o, "ExternalId", p->v[S3_SET_EXTERNAL_ID]);
    cache_set(o, "RoleArn", p->v[S3_SET_ROLE_ARN]);
    cache_set(o, "RoleSessionName", p->v[S3_SET_SESSION_NAME]);
    cache_set(o, "SerialNumber", p->v[S3_SET_MFA_SERIAL]);
    long long seconds = life ? strtoll(life, &end, 10) : 0;
    if (life && end != life && !*end)
        json_object_set_new(o, "DurationSeconds", json_integer(seconds));
    char *text = json_dumps(o, JSON_SORT_KEYS | JSON_ENSURE_ASCII);
    json_decref(o);
    return text;
}

int s3_from_role_cache(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    zc_autofree char *role = cache_role(s->p), *path = NULL;
    struct s3_fields f = {0};
    struct zc_buf text = {0};
    struct zc_error bad = {0};
    char source[400];
    path = role ? s3_cache_path(s3_profile_home_path("/.aws/cli/cache"), "SHA1", role) : NULL;
    if (!path)
        return zc_error_set(why, -ENOMEM, "out of memory");
    int r = zc_secret_read(path, S3_CRED_RESPONSE_MAX, &text);
    if (r == 0)
        r = s3_decode_json(S3_ANSWER_ROLE, text.p, text.len, &f, &bad);
    zc_secret_free(&text);
    if (r == 0 && f.expires_ns > zc_wall_ns()) {
        snprintf(source, sizeof(source), "the AWS CLI's cached session of profile '%.100s'",
                 s->name);
        return s3_fields_keys(&f, 0, source, out, why);
    }
    s3_fields_free(&f);
    return zc_error_set(
        why, -EACCES,
        "profile '%.100s' needs an MFA code (mfa_serial), which a mount cannot "
        "prompt for, and the AWS CLI has cached %s session for it: run 'aws sts "
        "get-caller-identity --profile %.100s' to create one, or use a credential_process",
        s->name, r == 0 ? "only an expired" : "no", s->name);
}
