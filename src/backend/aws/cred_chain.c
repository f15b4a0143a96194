/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The order in which sources of keys are asked, which is that of AWS's command line (version 2) and
 * of boto3: the environment (not when a profile was asked for by an option), the profile's role,
 * web identity, SSO, keys in the credentials file, aws login, credential_process, keys in the config
 * file, the container, the instance.
 *
 * A profile with a role may name another profile as the source of its keys, and that one a third:
 * profiles that lead in a circle are refused. Files are read again at each load, so that what they
 * say now is what counts.
 */
#include "backend/aws/provider.h"

#include "base/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* One source of keys. */
struct link {
    const char *name;
    s3_from_fn *from;
    char *(*file)(void); /* the path of the file in which its keys stand, or NULL */
    bool reads;          /* it looks at the profile */
};

struct chain {
    struct s3_provider p;
    struct s3_ctx x;
    char *profile, *region, *here, *ca_bundle;
    bool named, explicit; /* as in struct s3_chain_config */
    int64_t retry_ns;     /* likewise */

    pthread_mutex_t lock;    /* a renewal loads while others ask whether something changed */
    const struct link *last; /* gave the keys */
    struct stat seen;        /* its file, before it was read */
};

static struct chain *chain_of(const struct s3_cred_lookup *s)
{
    return zc_container_of(s->x, struct chain, x);
}

/* ---- keys that stand in a place ---- */

static int keys_check(const char *id, const char *secret, const char *token, const char *where,
                      struct zc_error *why)
{
    const char *bad = !s3_token_ok(id, 256)                                ? "access key"
                      : !s3_token_ok(secret, 1024)                         ? "secret key"
                      : token && token[0] && !s3_token_ok(token, 16 << 10) ? "session token"
                                                                           : NULL;
    return bad ? zc_error_set(why, -EINVAL,
                              "the %s in %s contains a space or another invalid character", bad,
                              where)
               : 0;
}

/* A key in a variable. Files of variables that Windows programs save leave a carriage return behind it, and
   docker's --env-file the quotes around it: neither is ever a part. NULL: it is not set. Caller frees. */
static char *env_key(const char *name)
{
    const char *v = getenv(name);
    size_t n = v ? strlen(v) : 0;
    if (!v)
        return NULL;
    zc_text_trim(&v, &n);
    if (n > 1 && (*v == '"' || *v == '\'') && v[n - 1] == *v) {
        v++;
        n -= 2;
    }
    return n ? strndup(v, n) : NULL;
}

int s3_from_env(struct s3_keys **out, struct zc_error *why)
{
    zc_autosecret_string char *id = env_key("AWS_ACCESS_KEY_ID");
    zc_autosecret_string char *secret = env_key("AWS_SECRET_ACCESS_KEY");
    zc_autosecret_string char *token = env_key("AWS_SESSION_TOKEN");
    if (!token)
        token = env_key("AWS_SECURITY_TOKEN"); /* its first name */
    if (!id)
        return zc_error_set(why, -ENOENT, "AWS_ACCESS_KEY_ID is not set");
    if (!secret)
        return zc_error_set(
            why, -EINVAL,
            "AWS_ACCESS_KEY_ID is set in the environment but AWS_SECRET_ACCESS_KEY is not");
    int r = keys_check(id, secret, token, "the environment", why);
    if (r < 0)
        return r;
    *out = s3_keys_new(id, secret, token, 0, "the environment (AWS_ACCESS_KEY_ID)");
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

int s3_from_static(const struct s3_profile *p, const char *profile, const char *where,
                   struct s3_keys **out, struct zc_error *why)
{
    char source[512];
    const char *id = p->v[S3_SET_KEY_ID], *secret = p->v[S3_SET_SECRET];
    if (!id && p->unread)
        return zc_error_set(why, -ENOENT, "%.350s", p->unread);
    if (!id)
        return zc_error_set(why, -ENOENT, "no keys of profile '%.50s' in %.250s", profile, where);
    if (!secret)
        return zc_error_set(
            why, -EACCES,
            "profile '%.100s' has aws_access_key_id but no aws_secret_access_key in "
            "%.250s",
            profile, where);
    snprintf(source, sizeof(source), "profile '%.150s' in %.250s", profile, where);
    int r = keys_check(id, secret, p->v[S3_SET_TOKEN], source, why);
    if (r < 0)
        return r;
    *out = s3_keys_new(id, secret, p->v[S3_SET_TOKEN], 0, source);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

static int link_env(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    return s3_from_env(out, why);
}

static int link_file(const struct s3_cred_lookup *s, bool config, struct s3_keys **out,
                     struct zc_error *why)
{
    zc_autofree char *path = config ? s3_profile_config_path() : s3_profile_credentials_path();
    zc_autoprofile struct s3_profile p = {0};
    int r = path ? s3_profile_read(path, config, s->name, &p, why)
                 : zc_error_set(why, -ENOMEM, "out of memory");
    return r < 0 ? r : s3_from_static(&p, s->name, path, out, why);
}

static int link_credentials(const struct s3_cred_lookup *s, struct s3_keys **out,
                            struct zc_error *why)
{
    return link_file(s, false, out, why);
}

static int link_config(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    return link_file(s, true, out, why);
}

static int link_web(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    return s3_from_web_identity(s, !s->up && !chain_of(s)->explicit, out, why);
}

static s3_from_fn link_role;

static const struct link links[] = {
    {"environment", link_env},
    {"role of the profile", link_role, .reads = true},
    {"web identity", link_web, .reads = true},
    {"EKS Pod Identity", s3_from_pod_identity, .reads = true},
    {"SSO login", s3_from_sso, .reads = true},
    {"credentials file", link_credentials, .file = s3_profile_credentials_path},
    {"aws login", s3_from_login, .reads = true},
    {"credential_process", s3_from_process, .reads = true},
    {"config file", link_config, .file = s3_profile_config_path},
    {"container", s3_from_container},
    {"instance metadata", s3_from_imds, .reads = true},
};

/* ---- profiles that lead to others ---- */

static bool role_is_set(const struct s3_profile *p)
{
    return p->v[S3_SET_ROLE_ARN] && !p->v[S3_SET_WEB_TOKEN_FILE];
}

/* What a profile has besides a role: the links from web identity to the config file. */
static int role_own_keys(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    int r = -ENOENT;
    for (const struct link *l = &links[2]; r == -ENOENT && l->from != s3_from_container; l++)
        r = l->from(s, out, why);
    return r == -ENOENT
               ? zc_error_set(why, -EACCES, "profile '%.100s' has no keys of any kind", s->name)
               : r;
}

static int role_source_profile(const struct s3_cred_lookup *up, struct s3_keys **out,
                               struct zc_error *why)
{
    zc_autoprofile struct s3_profile p = {0};
    zc_autobuf struct zc_buf way = {0};
    const struct s3_cred_lookup s = {up->x, up->p->v[S3_SET_SOURCE_PROFILE], &p, up};
    bool circle = false;
    int r = s3_profile_read_both(s.name, &p, why);
    if (r < 0)
        return r;
    if (!p.found)
        return zc_error_set(why, -EACCES, "there is no profile '%.100s'", s.name);
    if (p.v[S3_SET_KEY_ID] || !role_is_set(&p)) /* keys of its own go before its role */
        return role_own_keys(&s, out, why);
    for (; up; up = up->up) {
        circle |= strcmp(up->name, s.name) == 0;
        zc_buf_addf(&way, " <- %s", up->name);
    }
    if (circle)
        return zc_error_set(why, -EINVAL,
                            "the source_profile settings form a cycle: %.100s%.300s: one of these "
                            "profiles must have its own keys",
                            s.name, way.p ? way.p : "");
    return link_role(&s, out, why);
}

static int role_source(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    const char *source = s->p->v[S3_SET_CREDENTIAL_SOURCE];
    s3_from_fn *from = !source                                      ? role_source_profile
                       : strcmp(source, "Environment") == 0         ? link_env
                       : strcmp(source, "Ec2InstanceMetadata") == 0 ? s3_from_imds
                       : strcmp(source, "EcsContainer") == 0        ? s3_from_container
                                                                    : NULL;
    if (!from)
        return zc_error_set(why, -EINVAL,
                            "its credential_source is '%.50s'; it can be Environment, "
                            "Ec2InstanceMetadata or EcsContainer",
                            source);
    int r = from(s, out, why);
    return r == -ENOENT ? -EACCES : r;
}

/* The first link that looks at the profile, and so the one that misses it. */
static int role_no_profile(const struct s3_cred_lookup *s, struct zc_error *why)
{
    zc_autofree char *credentials = s3_profile_credentials_path(),
                     *config = s3_profile_config_path();
    const char *unread = s->p->unread;
    if (!chain_of(s)->named)
        return zc_error_set(why, -ENOENT, "there is no profile '%.50s'", s->name);
    return zc_error_set(why, -EACCES, "there is no profile '%.100s' in %.300s or %.300s%s%.300s",
                        s->name, credentials ? credentials : "?", config ? config : "?",
                        unread ? ": " : "", unread ? unread : "");
}

static int link_role(const struct s3_cred_lookup *s, struct s3_keys **out, struct zc_error *why)
{
    const char *profile = s->p->v[S3_SET_SOURCE_PROFILE],
               *source = s->p->v[S3_SET_CREDENTIAL_SOURCE];
    struct s3_keys *keys = NULL;
    if (!s->p->found)
        return role_no_profile(s, why);
    if (!role_is_set(s->p))
        return zc_error_set(why, -ENOENT, "profile '%.50s' has no role_arn", s->name);
    if (s->p->v[S3_SET_MFA_SERIAL])
        return s3_from_role_cache(s, out, why);
    if (!profile == !source)
        return zc_error_set(why, -EINVAL,
                            "profile '%.100s' has role_arn and %s source_profile %s "
                            "credential_source: it must have one of them",
                            s->name, profile ? "both" : "neither", profile ? "and" : "nor");
    int r = role_source(s, &keys, why);
    if (r < 0) {
        zc_error_prefix(why, "profile '%.100s' assumes a role with the keys of %s%.100s", s->name,
                        profile ? "profile " : "", profile ? profile : source);
        return r;
    }
    r = s3_from_role(s, keys, out, why);
    if (r < 0)
        zc_error_prefix(why, "profile '%.100s'", s->name);
    s3_keys_unref(keys);
    return r;
}

/* ---- the chain ---- */

static struct stat chain_stat(const struct link *l)
{
    zc_autofree char *path = l && l->file ? l->file() : NULL;
    struct stat st;
    return path && stat(path, &st) == 0 ? st : (struct stat){0};
}

static bool chain_changed(struct s3_provider *p)
{
    struct chain *c = zc_container_of(p, struct chain, p);
    pthread_mutex_lock(&c->lock);
    struct stat now = chain_stat(c->last), was = c->seen;
    pthread_mutex_unlock(&c->lock);
    return now.st_ino != was.st_ino || now.st_size != was.st_size ||
           now.st_mtim.tv_sec != was.st_mtim.tv_sec || now.st_mtim.tv_nsec != was.st_mtim.tv_nsec;
}

static int chain_try(struct chain *c, const struct link *l, struct s3_keys **out,
                     struct zc_error *why)
{
    zc_autoprofile struct s3_profile p = {0};
    struct stat seen = chain_stat(l); /* what is written from here on counts as a change */
    int r = l->reads ? s3_profile_read_both(c->profile, &p, why) : 0;
    if (r == 0)
        r = l->from(&(struct s3_cred_lookup){&c->x, c->profile, &p}, out, why);
    pthread_mutex_lock(&c->lock);
    if (r == 0 || l == c->last) {
        c->last = l;
        c->seen = seen;
    }
    pthread_mutex_unlock(&c->lock);
    return r;
}

static int chain_ask(struct chain *c, struct s3_keys **out, s3_chain_fn *fn, void *arg,
                     struct zc_error *why)
{
    int r = -ENOENT;
    for (size_t i = c->explicit ? 1 : 0; i < ZC_ARRAY_SIZE(links) && r == -ENOENT; i++) {
        why->text[0] = '\0';
        r = chain_try(c, &links[i], out, why);
        if (r != -ENOENT || why->text[0])
            fn(arg, links[i].name, r, r == 0 ? (*out)->source : why->text);
    }
    return r;
}

int s3_chain_walk(struct s3_provider *chain, s3_chain_fn *fn, void *arg)
{
    struct s3_keys *keys = NULL;
    int r =
        chain_ask(zc_container_of(chain, struct chain, p), &keys, fn, arg, &(struct zc_error){0});
    s3_keys_unref(keys);
    return r;
}

static void chain_note(void *arg, const char *name, int err, const char *message)
{
    struct zc_buf *said = arg;
    zc_buf_addf(said, "%s%s: %.160s", said->len ? "; " : "", name, message);
}

static int chain_load(struct s3_provider *p, struct s3_keys **out, struct zc_error *err)
{
    struct chain *c = zc_container_of(p, struct chain, p);
    zc_autobuf struct zc_buf said = {0};
    struct zc_error why = {0};
    /* A failed renewal is retried by the requests that need it. A failed first load is final. */
    c->x.retry_until_ns = c->last ? 0 : zc_now_ns() + c->retry_ns;
    int r = c->last ? chain_try(c, c->last, out, &why) : -ENOENT;
    if (r == -ENOENT)
        r = chain_ask(c, out, chain_note, &said, &why);
    if (r != -ENOENT)
        return r < 0 ? zc_error_set(err, r, "%s", why.text) : 0;
    return zc_error_set(
        err, -EACCES,
        "no AWS credentials found%s. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or "
        "name a profile with --profile, or pass --no-sign-request for a public bucket. Tried: "
        "%.770s",
        getenv("SUDO_USER")
            ? "; sudo drops variables such as AWS_ACCESS_KEY_ID, so use sudo -E, or --profile"
            : "",
        said.p ? said.p : "");
}

static void chain_free(struct s3_provider *p)
{
    struct chain *c = zc_container_of(p, struct chain, p);
    pthread_mutex_destroy(&c->lock);
    free(c->profile);
    free(c->region);
    free(c->here);
    free(c->ca_bundle);
    free(c);
}

struct s3_provider *s3_chain_new(const struct s3_chain_config *cfg)
{
    struct chain *c = calloc(1, sizeof(*c));
    if (!c)
        return NULL;
    c->p = (struct s3_provider){chain_load, chain_changed, chain_free, &c->x.caller};
    pthread_mutex_init(&c->lock, NULL);
    c->explicit = cfg->explicit;
    c->retry_ns = cfg->retry_ns;
    c->named = cfg->named || cfg->explicit;
    c->profile = strdup(cfg->profile);
    c->region = cfg->region ? strdup(cfg->region) : NULL;
    c->here = cfg->here ? strdup(cfg->here) : NULL;
    c->ca_bundle = cfg->ca_bundle ? strdup(cfg->ca_bundle) : NULL;
    c->x = (struct s3_ctx){ZC_CALLER(cfg->net), {.ca_bundle = c->ca_bundle}, c->region, c->here};
    if (c->profile && !cfg->region == !c->region && !cfg->here == !c->here &&
        !cfg->ca_bundle == !c->ca_bundle)
        return &c->p;
    chain_free(&c->p);
    return NULL;
}
