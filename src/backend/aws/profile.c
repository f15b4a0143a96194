/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read by a parser of our own: the files have one level of nesting, and session tokens are longer
 * than the lines that common INI libraries take.
 */
#include "backend/aws/profile.h"

#include "base/buf.h"
#include "base/text.h"
#include "base/text_file.h"
#include "base/utf8.h"
#include "net/client/text.h"

#include <ctype.h>
#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#define PROFILE_FILE_MAX ((size_t)4 << 20)
#define PROFILE_NAME_MAX 256
#define PROFILE_VALUE_MAX ((size_t)16 << 10)

/* ---- the format ---- */

/* Cuts a comment off: '#' or ';' after a blank. */
static size_t ini_uncomment(const char *s, size_t n)
{
    for (size_t i = 1; i < n; i++)
        if ((s[i] == '#' || s[i] == ';') && zc_text_blank(s[i - 1]))
            return i;
    return n;
}

struct ini_state {
    char section[PROFILE_NAME_MAX];
    char parent[PROFILE_NAME_MAX]; /* "s3" after "s3 =", else "" */
    size_t indent; /* of the section's last setting that is not nested; SIZE_MAX: none yet */
    bool in_section;
};

static int ini_section(struct ini_state *st, const char *s, size_t n, s3_ini_fn *fn, void *arg)
{
    const char *close = memchr(s, ']', n);
    st->in_section = false;
    st->indent = SIZE_MAX;
    st->parent[0] = '\0';
    if (!close)
        return 0;
    n = (size_t)(close - s);
    zc_text_trim(&s, &n);
    if (n >= sizeof(st->section) || memchr(s, '\0', n))
        return 0;
    memcpy(st->section, s, n);
    st->section[n] = '\0';
    st->in_section = true;
    return fn(arg, st->section, NULL, NULL);
}

/* "name = value", or "name: value" as Python's reader takes it, too. */
static const char *ini_mark(const char *s, size_t n)
{
    const char *eq = memchr(s, '=', n), *colon = memchr(s, ':', n);
    return eq && colon ? ZC_MIN(eq, colon) : eq ? eq : colon;
}

static int ini_setting(struct ini_state *st, const char *s, size_t n, bool nested, s3_ini_fn *fn,
                       void *arg)
{
    const char *eq = ini_mark(s, n);
    char key[2 * PROFILE_NAME_MAX];
    if (!eq || !st->in_section || (nested && !st->parent[0]))
        return 0;
    size_t key_len = (size_t)(eq - s), len = n - key_len - 1;
    const char *value = eq + 1;
    zc_text_trim(&s, &key_len);
    len = ini_uncomment(value, len);
    zc_text_trim(&value, &len);
    if (key_len == 0 || key_len >= PROFILE_NAME_MAX || len > PROFILE_VALUE_MAX ||
        memchr(s, '\0', key_len) || memchr(value, '\0', len))
        return 0;
    int k = nested ? snprintf(key, sizeof(key), "%s.", st->parent) : 0;
    for (size_t i = 0; i < key_len; i++)
        key[(size_t)k + i] = (char)tolower((unsigned char)s[i]);
    key[(size_t)k + key_len] = '\0';
    if (!nested)
        memcpy(st->parent, len == 0 ? key : "", len == 0 ? key_len + 1 : 1);
    zc_autofree char *copy = strndup(value, len);
    return copy ? fn(arg, st->section, key, copy) : -ENOMEM;
}

int s3_ini_parse(const char *text, size_t n, s3_ini_fn *fn, void *arg)
{
    struct ini_state st = {.indent = SIZE_MAX};
    const char *end = text + n;
    int r = 0;
    while (r == 0 && text < end) {
        const char *line = text;
        size_t next, len = zc_text_line(text, (size_t)(end - text), &next);
        text += next;
        const char *start = line;
        zc_text_trim(&line, &len);
        if (len == 0 || line[0] == '#' || line[0] == ';')
            continue;
        /* A section may be indented as a whole. */
        size_t indent = (size_t)(line - start);
        bool nested = indent > st.indent;
        st.indent = nested ? st.indent : indent;
        if (line[0] == '[')
            r = ini_section(&st, line + 1, len - 1, fn, arg);
        else
            r = ini_setting(&st, line, len, nested, fn, arg);
    }
    return r;
}

/* ---- paths ---- */

static char *profile_path(const char *env, const char *below_home)
{
    const char *home = getenv("HOME"), *given = env ? getenv(env) : NULL;
    zc_autofree char *set = given && given[0] ? zc_text_expand(given) : NULL;
    if (given && given[0] && !set)
        return NULL;
    if (set && set[0] != '~')
        return zc_steal_ptr(&set);
    char buf[1024];
    struct passwd pw, *found = NULL;
    if ((!home || !home[0]) && getpwuid_r(geteuid(), &pw, buf, sizeof(buf), &found) == 0 && found)
        home = pw.pw_dir;
    const char *rest = set && set[0] == '~' && set[1] == '/' ? set + 1 : below_home;
    return zc_text_format("%s%s", home ? home : "", rest);
}

char *s3_profile_credentials_path(void)
{
    return profile_path("AWS_SHARED_CREDENTIALS_FILE", "/.aws/credentials");
}

char *s3_profile_config_path(void)
{
    return profile_path("AWS_CONFIG_FILE", "/.aws/config");
}

char *s3_profile_home_path(const char *below)
{
    return profile_path(NULL, below);
}

char *s3_profile_login_path(void)
{
    return profile_path("AWS_LOGIN_CACHE_DIRECTORY", "/.aws/login/cache");
}

/* ---- a profile ---- */

struct profile_key {
    const char *key;
    enum s3_setting setting;
};

static const struct profile_key profile_keys[] = {
    {"aws_access_key_id", S3_SET_KEY_ID},
    {"aws_secret_access_key", S3_SET_SECRET},
    {"aws_session_token", S3_SET_TOKEN},
    {"aws_security_token", S3_SET_TOKEN},
    {"region", S3_SET_REGION},
    {"endpoint_url", S3_SET_ENDPOINT},
    {"ignore_configured_endpoint_urls", S3_SET_IGNORE_ENDPOINTS},
    {"use_fips_endpoint", S3_SET_FIPS},
    {"use_dualstack_endpoint", S3_SET_DUAL_STACK},
    {"s3.use_dualstack_endpoint", S3_SET_DUAL_STACK},
    {"s3.use_accelerate_endpoint", S3_SET_ACCELERATE},
    {"ca_bundle", S3_SET_CA_BUNDLE},
    {"max_attempts", S3_SET_MAX_ATTEMPTS},
    {"s3.addressing_style", S3_SET_ADDRESSING_STYLE},
    {"response_checksum_validation", S3_SET_CHECKSUMS},
    {"s3_disable_express_session_auth", S3_SET_NO_SESSIONS},
    {"services", S3_SET_SERVICES},
    {"role_arn", S3_SET_ROLE_ARN},
    {"source_profile", S3_SET_SOURCE_PROFILE},
    {"credential_source", S3_SET_CREDENTIAL_SOURCE},
    {"external_id", S3_SET_EXTERNAL_ID},
    {"duration_seconds", S3_SET_DURATION},
    {"role_session_name", S3_SET_SESSION_NAME},
    {"mfa_serial", S3_SET_MFA_SERIAL},
    {"web_identity_token_file", S3_SET_WEB_TOKEN_FILE},
    {"zcache_pod_identity_endpoint", S3_SET_POD_ENDPOINT},
    {"zcache_pod_identity_token_file", S3_SET_POD_TOKEN_FILE},
    {"sts_regional_endpoints", S3_SET_STS_REGIONAL},
    {"credential_process", S3_SET_CREDENTIAL_PROCESS},
    {"login_session", S3_SET_LOGIN_SESSION},
    {"sso_session", S3_SET_SSO_SESSION},
    {"sso_start_url", S3_SET_SSO_START_URL},
    {"sso_region", S3_SET_SSO_REGION},
    {"sso_account_id", S3_SET_SSO_ACCOUNT},
    {"sso_role_name", S3_SET_SSO_ROLE},
    {"ec2_metadata_service_endpoint", S3_SET_IMDS_ENDPOINT},
    {"ec2_metadata_service_endpoint_mode", S3_SET_IMDS_MODE},
    {"metadata_service_timeout", S3_SET_IMDS_TIMEOUT},
    {"metadata_service_num_attempts", S3_SET_IMDS_ATTEMPTS},
};

/* In a [services NAME] section. */
static const struct profile_key profile_service_keys[] = {
    {"s3.endpoint_url", S3_SET_ENDPOINT_S3},
    {"sts.endpoint_url", S3_SET_ENDPOINT_STS},
    {"sso.endpoint_url", S3_SET_ENDPOINT_SSO},
    {"sso_oidc.endpoint_url", S3_SET_ENDPOINT_OIDC},
    {"signin.endpoint_url", S3_SET_ENDPOINT_SIGNIN},
};

/* In a [sso-session NAME] section. */
static const struct profile_key profile_sso_keys[] = {
    {"sso_start_url", S3_SET_SSO_START_URL},
    {"sso_region", S3_SET_SSO_REGION},
};

/* Takes the settings of one section. */
struct profile_reader {
    const char *kind, *name; /* [KIND NAME]; kind NULL: [NAME] */
    const struct profile_key *keys;
    size_t n;
    struct s3_profile *p;
};

/* Is it [KIND NAME]? With blanks in it, the name stands in quotes. */
static bool profile_named(const char *section, const char *kind, const char *name)
{
    size_t n = strlen(kind);
    if (strncmp(section, kind, n) != 0 || !zc_text_blank(section[n]))
        return false;
    section += n;
    while (zc_text_blank(*section))
        section++;
    n = strlen(section);
    bool quoted = n > 1 && strchr("'\"", *section) && section[n - 1] == *section;
    return quoted ? n - 2 == strlen(name) && strncmp(section + 1, name, n - 2) == 0
                  : strcmp(section, name) == 0;
}

/* The default profile needs no kind. */
static bool profile_is(const struct profile_reader *r, const char *section)
{
    bool bare = !r->kind || (r->keys == profile_keys && strcmp(r->name, "default") == 0);
    return (bare && strcmp(section, r->name) == 0) ||
           (r->kind && profile_named(section, r->kind, r->name));
}

/* AWS's tools take quotes as part of a value, where they are never meant; but a command may begin and
   end with some. */
static bool profile_quoted(enum s3_setting s, const char *value, size_t n)
{
    return s != S3_SET_CREDENTIAL_PROCESS && n > 1 && (*value == '"' || *value == '\'') &&
           memchr(value + 1, *value, n - 1) == value + n - 1;
}

static int profile_set(struct s3_profile *p, enum s3_setting s, const char *value)
{
    size_t n = strlen(value);
    if (profile_quoted(s, value, n)) {
        value++;
        n -= 2;
    }
    if (p->v[s] || n == 0)
        return 0;
    p->v[s] = strndup(value, n);
    return p->v[s] ? 0 : -ENOMEM;
}

static int profile_setting(void *arg, const char *section, const char *key, const char *value)
{
    struct profile_reader *r = arg;
    if (!profile_is(r, section))
        return 0;
    r->p->found |= r->keys == profile_keys;
    for (size_t i = 0; key && i < r->n; i++)
        if (strcmp(r->keys[i].key, key) == 0)
            return profile_set(r->p, r->keys[i].setting, value);
    return 0;
}

/* Reads the profile's section, and in a config file then those that it names. */
static int profile_parse(const char *text, size_t n, bool config, const char *name,
                         struct s3_profile *p)
{
    struct profile_reader own = {config ? "profile" : NULL, name, profile_keys,
                                 ZC_ARRAY_SIZE(profile_keys), p};
    int r = s3_ini_parse(text, n, profile_setting, &own);
    struct profile_reader named[] = {
        {"services", p->v[S3_SET_SERVICES], profile_service_keys,
         ZC_ARRAY_SIZE(profile_service_keys), p},
        {"sso-session", p->v[S3_SET_SSO_SESSION], profile_sso_keys, ZC_ARRAY_SIZE(profile_sso_keys),
         p},
    };
    for (size_t i = 0; config && r == 0 && i < ZC_ARRAY_SIZE(named); i++)
        r = named[i].name ? s3_ini_parse(text, n, profile_setting, &named[i]) : 0;
    return r;
}

/* AWS's tools pass over a file that they may not read, too: it may be another user's, below a HOME
   that was inherited, or a folder that a container's engine made. */
static int profile_unread(const char *path, int e, const char *reason, struct s3_profile *p,
                          struct zc_error *err)
{
    if (e == ENOENT || e == ENOTDIR)
        return 0;
    if (e != EACCES && e != EPERM && e != EISDIR && e != ELOOP)
        return zc_error_set(err, -e, "%s cannot be read: %s", path, reason);
    if (!p->unread)
        p->unread = zc_text_format("%s cannot be read: %s", path, reason);
    return 0;
}

int s3_profile_read(const char *path, bool config, const char *name, struct s3_profile *p,
                    struct zc_error *err)
{
    zc_autosecret struct zc_buf text = {0};
    struct zc_error why;
    int e = zc_text_read(path, PROFILE_FILE_MAX, &text, &why);
    if (e < 0)
        return profile_unread(path, -e, zc_error_reason(&why), p, err);
    e = profile_parse(text.p, text.len, config, name, p);
    if (!p->found && !p->unread && !zc_utf8_is_valid(text.p, text.len))
        p->unread = zc_text_format("%s is not saved as UTF-8", path);
    return e < 0 ? zc_error_set(err, e, "%s: %s", path, strerror(-e)) : 0;
}

const char *s3_profile_named(void)
{
    const char *name = getenv("AWS_PROFILE");
    if (!name || !name[0])
        name = getenv("AWS_DEFAULT_PROFILE");
    return name && name[0] ? name : NULL;
}

const char *s3_profile_get(const struct s3_profile *p, const char *env, enum s3_setting setting)
{
    const char *v = env ? getenv(env) : NULL;
    return v && v[0] ? v : p ? p->v[setting] : NULL;
}

bool s3_profile_flag(const struct s3_profile *p, const char *env, enum s3_setting setting)
{
    const char *v = s3_profile_get(p, env, setting);
    return v && strcasecmp(v, "true") == 0;
}

int s3_profile_read_both(const char *name, struct s3_profile *p, struct zc_error *err)
{
    zc_autofree char *credentials = s3_profile_credentials_path(),
                     *config = s3_profile_config_path();
    if (!credentials || !config)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r = s3_profile_read(credentials, false, name, p, err);
    return r < 0 ? r : s3_profile_read(config, true, name, p, err);
}

void s3_profile_free(struct s3_profile *p)
{
    for (int i = 0; i < S3_SETTINGS; i++)
        zc_secret_free_string(&p->v[i]);
    free(p->unread);
    *p = (struct s3_profile){0};
}
