/* SPDX-License-Identifier: Apache-2.0 */
/* The credential provider of a cloud store, and its requests for access tokens. */
#include "backend/cloud/login.h"

#include "base/digest.h"
#include "base/json.h"
#include "base/text_file.h"
#include "base/units.h"

#include <sys/stat.h>

#define LOGIN_FILE_MAX ((size_t)512 << 10)
#define LOGIN_TIMEOUT_NS (10 * ZC_NS_PER_S)
#define LOGIN_ATTEMPTS 3
#define LOGIN_LIFETIME_MAX_S ((int64_t)86400)
#define LOGIN_LIFETIME_DEFAULT_S 300 /* for a response without a usable expiry */

static struct cloud_login *login_of(struct s3_provider *provider)
{
    return zc_container_of(provider, struct cloud_login, provider);
}

static uint64_t login_file_stamp(const struct cloud_login *l)
{
    struct stat st;
    if (!l->file || stat(l->file, &st) < 0)
        return 0;
    const int64_t attributes[] = {(int64_t)st.st_ino, st.st_size, st.st_ctim.tv_sec,
                                  st.st_ctim.tv_nsec};
    return zc_hash64(0, attributes, sizeof(attributes));
}

/* Can a secret be sent to this URL without crossing a network in plain text? */
static bool login_is_confidential(const char *url)
{
    return s3_container_url_ok(url);
}

static int login_load(struct s3_provider *provider, struct s3_keys **out, struct zc_error *why)
{
    struct cloud_login *l = login_of(provider);
    atomic_store(&l->file_stamp, login_file_stamp(l));
    int r = l->load(l, out, why);
    if (r < 0 || strcmp((*out)->id, CLOUD_BEARER) != 0 || login_is_confidential(l->store->endpoint))
        return r;
    s3_keys_unref(zc_steal_ptr(out));
    return zc_error_set(why, -EACCES,
                        "an access token is not sent to %s without TLS: use https://, or pass "
                        "--no-sign-request",
                        l->store->endpoint);
}

static bool login_changed(struct s3_provider *provider)
{
    const struct cloud_login *l = login_of(provider);
    return login_file_stamp(l) != atomic_load(&l->file_stamp);
}

static void login_free(struct s3_provider *provider)
{
    free(login_of(provider)->file);
    free(login_of(provider));
}

int cloud_login_new(struct http_store *store, cloud_login_fn *load, const char *file,
                    struct zc_error *err)
{
    struct cloud_login *l = calloc(1, sizeof(*l));
    if (!l || (file && !(l->file = strdup(file)))) {
        free(l);
        return zc_error_set(err, -ENOMEM, "out of memory");
    }
    l->provider = (struct s3_provider){.load = login_load,
                                       .changed = login_changed,
                                       .free = login_free,
                                       .caller = &l->context.caller};
    l->context =
        (struct s3_ctx){.caller = ZC_CALLER(store->net), .tls.ca_bundle = store->ca_bundle};
    l->store = store;
    l->load = load;
    return s3_creds_new_unloaded(&l->provider, &store->creds, err);
}

const char *cloud_variable(const char *name)
{
    const char *value = getenv(name);
    return value && value[0] ? value : NULL;
}

int cloud_read_secret(const char *path, struct zc_buf *out, struct zc_error *why)
{
    struct zc_error e;
    int r = zc_text_read(path, LOGIN_FILE_MAX, out, &e);
    if (r < 0 && strpbrk(path, "{\n"))
        return zc_error_set(why, -EACCES,
                            "credentials were given in place of a file name: save them in a file");
    if (r < 0)
        return zc_error_set(why, -EACCES, "the credential file %.300s cannot be read: %s", path,
                            zc_error_reason(&e));
    return 0;
}

/* ---- tokens ---- */

/* Azure's services send numbers as strings. Returns 0 if the member is neither. */
static int64_t token_number(const json_t *response, const char *name)
{
    uint64_t n;
    if (zc_parse_uint(zc_json_text(response, name), 0, INT64_MAX, &n) < 0)
        n = zc_json_count(response, name);
    return (int64_t)n;
}

/* An absolute time takes precedence, because a cached response keeps its original `expires_in`. */
static int64_t token_lifetime_s(const json_t *response, int64_t skew_ns)
{
    int64_t end_ns, now_s = (zc_wall_ns() + skew_ns) / ZC_NS_PER_S;
    if (token_number(response, "expires_on"))
        return token_number(response, "expires_on") - now_s;
    if (s3_decode_time(zc_json_text(response, "expireTime"), &end_ns) == 0)
        return end_ns / ZC_NS_PER_S - now_s;
    if (token_number(response, "expires_in"))
        return token_number(response, "expires_in");
    return LOGIN_LIFETIME_DEFAULT_S;
}

int cloud_token_parse(const char *p, size_t n, int64_t skew_ns, const char *origin,
                      struct s3_keys **out, struct zc_error *why)
{
    json_auto_t *response = json_loadb(p, n, 0, NULL);
    const char *token = zc_json_text(response, "access_token");
    if (!token[0])
        token = zc_json_text(response, "accessToken");
    if (!s3_token_ok(token, CLOUD_TOKEN_MAX))
        return zc_error_set(why, -EAGAIN, "%s: the response has no valid access token", origin);
    int64_t lifetime_s = ZC_MIN(token_lifetime_s(response, skew_ns), LOGIN_LIFETIME_MAX_S);
    int64_t end_ns = zc_wall_ns() + ZC_MAX(lifetime_s, (int64_t)1) * ZC_NS_PER_S;
    *out = s3_keys_new(CLOUD_BEARER, token, NULL, end_ns, origin);
    if (!*out)
        return zc_error_set(why, -ENOMEM, "out of memory");
    (*out)->principal = (*out)->local_principal = 0;
    return 0;
}

int cloud_token_request(struct cloud_login *l, struct s3_cred_request *request, const char *origin,
                        struct s3_keys **out, struct zc_error *why)
{
    if (request->body && !login_is_confidential(request->url))
        return zc_error_set(why, -EACCES, "%s: the token service '%.200s' must be an https:// URL",
                            origin, request->url);
    request->name = "the token service";
    request->method = request->body ? "POST" : "GET";
    if (!request->timeout_ns)
        request->timeout_ns = LOGIN_TIMEOUT_NS;
    request->timeout_max_ns = CLOUD_TOKEN_TIMEOUT_MAX_NS;
    if (!request->attempts)
        request->attempts = LOGIN_ATTEMPTS;
    int r = s3_cred_request_ok(&l->context, request, why);
    if (r == 0)
        return cloud_token_parse(request->text, request->len, request->skew_ns, origin, out, why);
    zc_error_prefix(why, "%s", origin);
    return r;
}

int cloud_token_exchange(struct cloud_login *l, const char *url, const char *const form[][2],
                         const char *origin, struct s3_keys **out, struct zc_error *why)
{
    zc_autosecret struct zc_buf body = {0};
    for (size_t i = 0; form[i][0]; i++) {
        if (!form[i][1])
            continue;
        zc_query_add(&body, body.len ? "&" : "", form[i][0]);
        zc_query_add(&body, "=", form[i][1]);
    }
    if (body.failed)
        return zc_error_set(why, -ENOMEM, "out of memory");
    zc_autorequest struct s3_cred_request request = {
        .url = url, .headers = {"Content-Type: application/x-www-form-urlencoded"}, .body = body.p};
    return cloud_token_request(l, &request, origin, out, why);
}
