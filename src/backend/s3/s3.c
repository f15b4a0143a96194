/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 source: where requests go, who signs them, and the first question.
 *
 * What is not given as an option is looked for where AWS's own tools look: environment, then the
 * profile. Requests go to the bucket's own host name where that works, else in path style: when
 * asked for, when the name does not fit into a host name, when the endpoint is an address or a bare
 * name; and when the first question shows that the bucket's host name leads nowhere.
 */
#include "backend/s3/properties.h"
#include "backend/s3/write.h"

#include "backend/aws/profile.h"
#include "base/codec.h"
#include "base/errtext.h"
#include "base/log.h"
#include "base/redact.h"
#include "base/text.h"
#include "base/text_file.h"
#include "base/units.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* Servers' work for a request shows below this; above it one reader has too few connections. */
#define S3_PART_SIZE (16 * ZC_MIB)
#define S3_PART_MOST (64 * ZC_MIB)
#define S3_PART_LIMIT 64
#define S3_PROBE_NS (30 * ZC_NS_PER_S)
#define S3_CUSTOMER_KEY 32 /* bytes */

static void s3_op_cancel(struct zc_backend *be, struct zc_req *req)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    pthread_mutex_lock(&s->lock);
    struct s3_op *op = req->priv[0];
    for (struct s3_call *c = op ? op->calls : NULL; c; c = c->next)
        s3_call_cancel(c);
    pthread_mutex_unlock(&s->lock);
}

/* ---- the first question ---- */

static void probe_listed(struct zc_req *req)
{
    const struct zc_result *page = &req->result;
    *(bool *)req->user = page->n == 0 && !page->next_token && !page->skipped;
}

static int probe_list(struct s3 *s, int64_t deadline_ns, struct zc_error *err)
{
    struct zc_req req = {.op = ZC_OP_LIST,
                         .deadline_ns = deadline_ns,
                         .path = "",
                         .max = 1,
                         .user = &s->be.traits.empty};
    int r = zc_backend_wait(&s->be, &req, probe_listed);
    if (err)
        *err = req.err;
    return r;
}

/* An answer that drips for ever is asked for a second time: the first has a third of the time. */
static int probe_once(struct s3 *s, struct zc_error *err)
{
    int64_t now = zc_now_ns();
    int r = probe_list(s, now + s->probe_ns / 3, err);
    return r == -ETIMEDOUT ? probe_list(s, now + s->probe_ns, err) : r;
}

/* May the bucket's host name be what is wrong? A store of one's own may not have such names, and
   what answers then is a web server, another store, or nobody. */
static bool probe_nowhere(struct s3 *s, int r)
{
    switch (r) {
    case -EHOSTUNREACH:
    case -ECONNREFUSED:
    case -ECONNRESET:
    case -EPROTO:
    case -EBADMSG:
    case -EREMOTE:
    case -EKEYEXPIRED:
    case -ENOENT:
    case -EACCES: /* what lies at "/" is the list of buckets, which not everybody may see */
        return true;
    case -EAGAIN:
    case -EIO:
        pthread_mutex_lock(&s->lock);
        bool foreign = s->foreign;
        pthread_mutex_unlock(&s->lock);
        return foreign;
    default:
        return false;
    }
}

static void probe_found(struct zc_req *req)
{
    *(bool *)req->user = req->result.attr.kind == ZC_KIND_FILE && req->result.attr.size > 0;
}

/* Nothing lies below the prefix: is it an object's whole key? One without bytes may stand for a
   folder, as some tools make them. */
static int probe_object(struct s3 *s, struct zc_error *err)
{
    bool object = false;
    struct zc_req req = {.op = ZC_OP_STAT,
                         .deadline_ns = zc_now_ns() + s->probe_ns,
                         .path = "",
                         .version = "",
                         .user = &object};
    zc_backend_wait(&s->be, &req, probe_found);
    return object ? zc_error_set(err, -ENOTDIR, "%s is an object: mount its parent directory",
                                 s->be.url)
                  : 0;
}

static int probe_place(struct s3 *s, struct zc_error *err)
{
    int r = probe_once(s, err);
    const struct s3_address *place = atomic_load(&s->address);
    if (!s->endpoint || place->path_style || s->where.host_only || !probe_nowhere(s, r))
        return r;
    struct zc_error again = {0};
    if (s3_set_address(s, place->region, true) < 0)
        return r;
    if (probe_once(s, &again) == 0) {
        if (err)
            *err = (struct zc_error){0};
        zc_info("%s: the store wants path style", s->be.url);
        return 0;
    }
    s3_set_address(s, place->region, false);
    return r;
}

static int s3_op_probe(struct zc_backend *be, struct zc_error *err)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    atomic_store(&s->bucket_seen, false); /* to a probe, a missing bucket is a final error */
    int r = s->creds ? s3_creds_load_first(s->creds, err) : 0;
    if (r == 0)
        r = probe_place(s, err);
    return r == 0 && be->traits.empty && s->prefix[0] ? probe_object(s, err) : r;
}

/* ---- life ---- */

static void s3_op_free(struct zc_backend *be)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    s3_creds_free(s->sessions); /* may look at the place and at the other keys */
    s3_addresses_free(s);
    s3_creds_free(s->creds);
    s3_etags_free(s->etags);
    s3_header_cache_free(s->header_cache);
    free(s->object_options.encryption);
    free(s->object_options.kms_key);
    free(s->object_options.acl);
    free(s->object_options.storage_class);
    free(s->bucket);
    free(s->where.label);
    if (s->customer_key)
        OPENSSL_cleanse(s->customer_key, sizeof(*s->customer_key));
    free(s->customer_key);
    free(s->prefix);
    free(s->endpoint);
    free(s->owner);
    free(s->redirect_endpoints);
    free(s->ca_bundle);
    free(s->be.url);
    pthread_mutex_destroy(&s->lock);
    free(s);
}

static void s3_op_submit(struct zc_backend *be, struct zc_req *req)
{
    static void (*const ops[ZC_OP_N])(struct s3 *, struct zc_req *) = {
        [ZC_OP_LIST] = s3_list, [ZC_OP_STAT] = s3_stat,       [ZC_OP_GET] = s3_get,
        [ZC_OP_KEYS] = s3_keys, [ZC_OP_UPLOADS] = s3_uploads, [ZC_OP_CHECKSUM] = s3_object_checksum,
    };
    (ops[req->op] ? ops[req->op] : s3_write)(zc_container_of(be, struct s3, be), req);
}

static uint64_t s3_op_local_principal(struct zc_backend *be)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    return s->anonymous ? 1 : s3_creds_local_principal(s->creds);
}

static uint64_t s3_op_principal(struct zc_backend *be)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    return s->anonymous ? 1 : s3_creds_principal(s->creds); /* all anonymous clients are alike */
}

static bool s3_op_accept_page(struct zc_backend *be, const struct zc_result *page)
{
    return s3_etags_accept(zc_container_of(be, struct s3, be)->etags, page->entries, page->n);
}

static enum zc_proof s3_version_proof(const char *version)
{
    return version[0] == 'e' ? ZC_PROOF_AT_PATH : ZC_PROOF_NONE; /* 'e' begins an ETag */
}

static const struct zc_backend_ops s3_ops = {
    .name = "s3",
    .probe = s3_op_probe,
    .name_ok = s3_name_ok,
    .principal = s3_op_principal,
    .local_principal = s3_op_local_principal,
    .accept_page = s3_op_accept_page,
    .submit = s3_op_submit,
    .cancel = s3_op_cancel,
    .free = s3_op_free,
};

/* ---- configuration ---- */

/* The first of these that says something. */
static const char *config_first(const char *option, const char *env1, const char *env2,
                                const char *profile)
{
    const char *v = option;
    if (!v && env1)
        v = getenv(env1);
    if ((!v || !v[0]) && env2)
        v = getenv(env2);
    if (!v || !v[0])
        v = profile;
    return v && v[0] ? v : NULL;
}

static const char *config_profile(const struct zc_s3_config *cfg)
{
    const char *named = s3_profile_named();
    return cfg->profile ? cfg->profile : named ? named : "default";
}

static const char *config_endpoint_url(const struct zc_s3_config *cfg, const struct s3_profile *p)
{
    if (s3_profile_flag(p, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", S3_SET_IGNORE_ENDPOINTS))
        return config_first(cfg->endpoint_url, NULL, NULL, NULL);
    return config_first(cfg->endpoint_url, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL",
                        p->v[S3_SET_ENDPOINT_S3] ? p->v[S3_SET_ENDPOINT_S3]
                                                 : p->v[S3_SET_ENDPOINT]);
}

/* Where the user has named it. */
static const char *config_endpoint_from(const struct zc_s3_config *cfg, const char *url)
{
    static const char *const names[] = {"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"};
    if (url == cfg->endpoint_url)
        return "--endpoint-url";
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        if (url == getenv(names[i]))
            return names[i];
    }
    return "endpoint_url of the profile";
}

static int config_endpoint(struct s3 *s, const struct zc_s3_config *cfg, const char *url,
                           struct zc_error *err)
{
    if (!url)
        return 0;
    struct zc_url u;
    if (strstr(url, "://") && strpbrk(url, "?#@ "))
        return zc_error_set(err, -EINVAL,
                            "%s: the endpoint '%.200s' must be scheme, host and port alone",
                            config_endpoint_from(cfg, url), zc_redact_url(url).text);
    if (zc_url_parse(url, &u) < 0)
        return zc_error_set(
            err, -EINVAL,
            "%s: the endpoint '%.200s' is not a URL like https://host or http://host:port",
            config_endpoint_from(cfg, url), zc_redact_url(url).text);
    s->endpoint = strdup(url);
    return s->endpoint ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
}

static int config_attempts(struct s3 *s, const char *text, struct zc_error *err)
{
    uint64_t n;
    if (!text)
        return 0;
    if (zc_parse_uint(text, 1, 1000, &n) < 0)
        return zc_error_set(
            err, -EINVAL,
            "AWS_MAX_ATTEMPTS (or max_attempts of the profile) is '%.50s', not a number "
            "from 1 to 1000",
            text);
    s->max_attempts = (unsigned)n;
    return 0;
}

/* Where nothing names a region, AWS is asked in that of this machine, which is put into here: a
   private network may not lead to others. */
static const char *config_region(const struct s3 *s, const struct zc_s3_config *cfg,
                                 const struct s3_profile *p, char here[64])
{
    const char *region =
        config_first(cfg->region, "AWS_REGION", "AWS_DEFAULT_REGION", p->v[S3_SET_REGION]);
    if (!region && !s->endpoint)
        s3_instance_region(s->net, p, here);
    return region ? region : here[0] ? here : "us-east-1";
}

/* Some buckets have no path style, which others may need. */
static int config_style(const struct s3 *s, const struct zc_s3_config *cfg,
                        const struct s3_profile *p, struct zc_error *err)
{
    const char *style = p->v[S3_SET_ADDRESSING_STYLE];
    bool tls = !s->endpoint || strncasecmp(s->endpoint, "https:", 6) == 0;
    bool bare = s->endpoint && s3_host_is_bare(s->endpoint);
    if (!s->where.host_only)
        return cfg->force_path_style || (style && strcmp(style, "path") == 0) || bare ||
               !s3_bucket_fits_host(s->bucket, tls);
    if (cfg->force_path_style || bare)
        return zc_error_set(err, -EINVAL, "%s requires virtual-hosted addressing: omit %s",
                            s->bucket,
                            bare ? "the endpoint (--endpoint-url)" : "--force-path-style");
    return 0;
}

static int config_place(struct s3 *s, const struct zc_s3_config *cfg, const struct s3_profile *p,
                        char here[64], struct zc_error *err)
{
    int r = s3_bucket_read(s->bucket, s->endpoint, &s->where, err);
    int path_style = r < 0 ? r : config_style(s, cfg, p, err);
    if (path_style < 0)
        return path_style;
    s->archives = strcmp(s->where.signs_as, "s3") == 0 &&
                  (!s->endpoint || strstr(s->endpoint, "amazonaws.com"));
    /* A directory bucket lists in no order, and begins where it likes. */
    s->be.traits.trees = !s->where.zone[0] && !s->at_s;
    const char *region = s->where.region[0] ? s->where.region : config_region(s, cfg, p, here);
    s->fips = s3_profile_flag(p, "AWS_USE_FIPS_ENDPOINT", S3_SET_FIPS);
    s->dual_stack = s3_profile_flag(p, "AWS_USE_DUALSTACK_ENDPOINT", S3_SET_DUAL_STACK);
    s->accelerate = s3_profile_flag(p, NULL, S3_SET_ACCELERATE);
    r = s3_set_address(s, region, path_style);
    if (r == -EINVAL)
        return zc_error_set(err, r, "'%.50s' is not the name of a region", region);
    return r < 0 ? zc_error_set(err, r, "out of memory") : 0;
}

static struct s3_provider *config_chain(struct zc_net *net, const struct zc_s3_config *cfg,
                                        const char *here, const char *ca_bundle)
{
    struct s3_chain_config chain = {
        .net = net,
        .profile = config_profile(cfg),
        .named = s3_profile_named() != NULL,
        .explicit = cfg->profile != NULL,
        .region = config_first(cfg->region, "AWS_REGION", "AWS_DEFAULT_REGION", NULL),
        .here = here[0] ? here : NULL,
        .ca_bundle = ca_bundle,
        .retry_ns = ZC_MIN(cfg->probe_ns, S3_PROBE_NS),
    };
    return s3_chain_new(&chain);
}

/* A file with the 32 bytes themselves, or their base64. */
static int config_customer_key(struct s3 *s, const char *path, struct zc_error *err)
{
    zc_autosecret struct zc_buf text = {0};
    uint8_t md5[EVP_MAX_MD_SIZE];
    int r = zc_secret_read(path, ZC_KIB, &text);
    if (r < 0 && r != -EFBIG)
        return zc_error_set(err, r, "the key file %s cannot be read: %s", path, zc_errtext(-r));
    uint8_t *raw = (uint8_t *)text.p;
    const char *base64 = text.p;
    size_t n = text.len;
    if (n != S3_CUSTOMER_KEY) {
        while (n && memchr("\r\n ", base64[n - 1], 3))
            n--;
        if (zc_text_decode(&base64, &n, NULL) < 0 ||
            zc_base64_decode(base64, n, ZC_BASE64_STANDARD, S3_CUSTOMER_KEY, raw) !=
                S3_CUSTOMER_KEY)
            return zc_error_set(
                err, -EINVAL,
                "the key file %s must have a key of 32 bytes, as they are or in base64 (UTF-8)",
                path);
    }
    s->customer_key = calloc(1, sizeof(*s->customer_key));
    if (!s->customer_key || !EVP_Digest(raw, S3_CUSTOMER_KEY, md5, NULL, EVP_md5(), NULL))
        return zc_error_set(err, -EIO, "the key in %s cannot be hashed", path);
    EVP_EncodeBlock((unsigned char *)s->customer_key->key, raw, S3_CUSTOMER_KEY);
    EVP_EncodeBlock((unsigned char *)s->customer_key->md5, md5, 16);
    return 0;
}

/* AWS's tools check wherever they can, unless they are told not to. */
static bool config_sums(const struct s3_profile *p)
{
    const char *when = s3_profile_get(p, "AWS_RESPONSE_CHECKSUM_VALIDATION", S3_SET_CHECKSUMS);
    return !when || strcasecmp(when, "when_required") != 0;
}

/* 0 or -ENOMEM. */
static int config_wishes(struct s3 *s, const struct zc_s3_config *cfg)
{
    const char *from[] = {cfg->sse, cfg->sse_kms_key, cfg->acl, cfg->storage_class,
                          cfg->redirect_endpoints};
    char **to[] = {&s->object_options.encryption, &s->object_options.kms_key,
                   &s->object_options.acl, &s->object_options.storage_class,
                   &s->redirect_endpoints};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(from); i++)
        if (from[i] && !(*to[i] = strdup(from[i])))
            return -ENOMEM;
    return 0;
}

static int config_all(struct s3 *s, const struct zc_s3_config *cfg, struct s3_profile *p,
                      struct zc_error *err)
{
    char here[64] = "", at[32] = "";
    size_t n = strlen(cfg->prefix);
    int r = s3_profile_read_both(config_profile(cfg), p, err);
    if (r < 0)
        return r;
    s->bucket = strdup(cfg->bucket);
    s->prefix = zc_text_format("%s%s", cfg->prefix, n ? "/" : "");
    /* The cache, and other nodes, know the data by this name. */
    s->at_s = cfg->at_s;
    if (s->at_s)
        snprintf(at, sizeof(at), "?at=%" PRId64, s->at_s);
    s->be.url = zc_text_format("s3://%s%s%s%s", cfg->bucket, n ? "/" : "", cfg->prefix, at);
    const char *ca = config_first(cfg->ca_bundle, "AWS_CA_BUNDLE", NULL, p->v[S3_SET_CA_BUNDLE]);
    s->ca_bundle = ca ? strdup(ca) : NULL;
    s->owner = cfg->expected_bucket_owner ? strdup(cfg->expected_bucket_owner) : NULL;
    if (!s->bucket || !s->prefix || !s->be.url || (ca && !s->ca_bundle) ||
        (cfg->expected_bucket_owner && !s->owner) || config_wishes(s, cfg) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (ca && access(ca, R_OK) < 0)
        return zc_error_set(err, -errno, "the CA bundle %s cannot be read: %s", ca,
                            zc_errtext(errno));
    s->tls = (struct zc_net_tls){.ca_bundle = s->ca_bundle, .no_verify = cfg->no_verify_ssl};
    s->anonymous = cfg->no_sign_request;
    s->requester_pays = cfg->requester_pays;
    s->guard = cfg->sign_payload ? S3_GUARD_SIGNATURE : S3_GUARD_BOTH;
    s->sums = config_sums(p);
    s->probe_ns = cfg->probe_ns ? ZC_MIN(cfg->probe_ns, S3_PROBE_NS) : S3_PROBE_NS;
    r = config_attempts(s, s3_profile_get(p, "AWS_MAX_ATTEMPTS", S3_SET_MAX_ATTEMPTS), err);
    if (r == 0)
        r = config_endpoint(s, cfg, config_endpoint_url(cfg, p), err);
    if (r == 0)
        r = config_place(s, cfg, p, here, err);
    if (r == 0)
        s3_capabilities_init(&s->capabilities, s->be.url, atomic_load(&s->address)->host,
                             &s->where);
    if (r == 0 && cfg->customer_key)
        r = config_customer_key(s, cfg->customer_key, err);
    if (r == 0 && !s->anonymous)
        r = s3_creds_new_unloaded(config_chain(s->net, cfg, here, s->ca_bundle), &s->creds, err);
    if (r == 0 && !s->anonymous && !cfg->lazy_credentials)
        r = s3_creds_load_first(s->creds, err);
    if (r == 0 && s->where.zone[0] && !s->anonymous &&
        !s3_profile_flag(p, "AWS_S3_DISABLE_EXPRESS_SESSION_AUTH", S3_SET_NO_SESSIONS))
        r = s3_sessions_new(s, err);
    return r;
}

int zc_s3_new(struct zc_net *net, const struct zc_s3_config *cfg, struct zc_backend **out,
              struct zc_error *err)
{
    struct s3_profile p = {0};
    struct s3 *s = calloc(1, sizeof(*s));
    if (!s)
        return zc_error_set(err, -ENOMEM, "out of memory");
    s->net = net;
    s->be.ops = &s3_ops;
    s->be.stats = &s->stats;
    s->be.traits.part_size = S3_PART_SIZE;
    s->be.traits.part_size_max = S3_PART_MOST;
    s->be.traits.part_limit = S3_PART_LIMIT;
    s->be.traits.pages_cheap = true; /* a name is a HEAD and a LIST: it may be a directory */
    s->be.traits.networked = true;
    s->be.traits.trees = true;
    s->be.traits.writes = !cfg->at_s;
    s->be.traits.put_size_max = S3_PUT_MAX;
    s->be.traits.write_part = S3_WRITE_PART;
    s->be.traits.write_part_max = S3_WRITE_PART_MAX;
    s->be.traits.part_count_max = S3_PART_COUNT_MAX;
    s->be.traits.copies = true;
    s->be.traits.marks = true;
    s->be.traits.flat = true;
    s->be.traits.version_proof = s3_version_proof;
    pthread_mutex_init(&s->lock, NULL);
    s->etags = s3_etags_new();
    s->header_cache = s3_header_cache_new();
    int r = s->etags && s->header_cache ? config_all(s, cfg, &p, err)
                                        : zc_error_set(err, -ENOMEM, "out of memory");
    s3_profile_free(&p);
    if (r < 0) {
        s3_op_free(&s->be);
        return r;
    }
    s->be.traits.atomic_copies = s->capabilities.amazon;
    s->be.traits.slow_copies = s->capabilities.amazon;
    *out = &s->be;
    return 0;
}

unsigned zc_s3_max_attempts(const struct zc_backend *be)
{
    return be->ops == &s3_ops ? zc_container_of(be, struct s3, be)->max_attempts : 0;
}

const char *zc_s3_endpoint(const struct zc_backend *be)
{
    return be->ops == &s3_ops ? zc_container_of(be, struct s3, be)->endpoint : NULL;
}

/* ---- for who looks for faults ---- */

void zc_s3_get_view(struct zc_backend *be, struct zc_s3_view *out)
{
    struct s3 *s = zc_container_of(be, struct s3, be);
    const struct s3_address *p = atomic_load_explicit(&s->address, memory_order_acquire);
    struct s3_keys *k = s->anonymous ? NULL : s3_creds_get(s->creds);
    *out = (struct zc_s3_view){.path_style = p->path_style,
                               .signed_requests = !s->anonymous,
                               .ca_bundle = s->ca_bundle,
                               .skew_ns = atomic_load(&s->skew_ns)};
    snprintf(out->url, sizeof(out->url), "%s", p->base);
    snprintf(out->region, sizeof(out->region), "%s", p->region);
    pthread_mutex_lock(&s->lock);
    memcpy(out->refused, s->refused, sizeof(out->refused));
    pthread_mutex_unlock(&s->lock);
    if (k) {
        snprintf(out->key, sizeof(out->key), "%s", k->id);
        snprintf(out->key_from, sizeof(out->key_from), "%s", k->source);
        out->key_expires_ns = k->expires_ns;
        s3_keys_unref(k);
    }
}

int zc_s3_walk(struct zc_net *net, const struct zc_s3_config *cfg, zc_s3_walk_fn *fn, void *arg)
{
    const char *ca = config_first(cfg->ca_bundle, "AWS_CA_BUNDLE", NULL, NULL);
    struct s3_provider *chain = config_chain(net, cfg, "", ca);
    if (!chain)
        return -ENOMEM;
    int r = s3_chain_walk(chain, fn, arg);
    chain->free(chain);
    return r;
}
