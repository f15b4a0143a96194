/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `aws login`: a login in the browser leaves keys for a quarter of an hour in ~/.aws/login/cache,
 * with a token that gets the next ones for as long as the login lasts. Each such request proves that
 * it comes from the place of the login: it is signed with a key that lies there, too (DPoP, RFC
 * 9449). The file is written back as the command would do it. Several may renew one login, since the
 * service gives all of them the same answer.
 */
#include "aws/provider.h"
#include "aws/region.h"
#include "base/hex.h"

#include <errno.h>
#include <jansson.h>
#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <string.h>

#define LOGIN_TIMEOUT_NS (10 * ZC_NS_PER_S)
#define LOGIN_ATTEMPTS 3
#define LOGIN_EARLY_NS (300 * ZC_NS_PER_S)
#define LOGIN_NUMBER 32 /* bytes of a coordinate, and of half a signature */

struct login {
    struct s3_login at;
    json_t *file;
    struct s3_fields keys; /* that it has */
};

/* ---- the proof ---- */

static void proof_encode_json(struct zc_buf *out, json_t *o)
{
    zc_autofree char *text = o ? json_dumps(o, JSON_COMPACT) : NULL;
    if (text)
        zc_base64_add(out, text, strlen(text), true);
    else
        out->failed = true;
    json_decref(o);
}

/* A coordinate of the public key. */
static bool proof_coordinate(const EVP_PKEY *key, const char *name, struct zc_buf *out)
{
    uint8_t raw[LOGIN_NUMBER];
    BIGNUM *n = NULL;
    bool ok = EVP_PKEY_get_bn_param(key, name, &n) && BN_bn2binpad(n, raw, sizeof(raw)) > 0;
    BN_free(n);
    if (ok)
        zc_base64_add(out, raw, sizeof(raw), true);
    zc_buf_addc(out, '\0');
    return ok && !out->failed;
}

/* Signs what is in `out`, and adds the signature: two numbers, one after the other. */
static bool proof_sign(EVP_PKEY *key, struct zc_buf *out)
{
    uint8_t der[256], raw[2 * LOGIN_NUMBER];
    const uint8_t *p = der;
    size_t n = sizeof(der);
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    bool ok = ctx && EVP_DigestSignInit(ctx, NULL, EVP_sha256(), NULL, key) &&
              EVP_DigestSign(ctx, der, &n, (const unsigned char *)out->p, out->len);
    ECDSA_SIG *sig = ok ? d2i_ECDSA_SIG(NULL, &p, (long)n) : NULL;
    ok = sig && BN_bn2binpad(ECDSA_SIG_get0_r(sig), raw, LOGIN_NUMBER) > 0 &&
         BN_bn2binpad(ECDSA_SIG_get0_s(sig), raw + LOGIN_NUMBER, LOGIN_NUMBER) > 0;
    ECDSA_SIG_free(sig);
    EVP_MD_CTX_free(ctx);
    zc_buf_addc(out, '.');
    if (ok)
        zc_base64_add(out, raw, sizeof(raw), true);
    return ok && !out->failed;
}

/* The value of the DPoP header for a POST to this URL. -EINVAL: it is no such key. */
static int proof_make(const char *pem, const char *url, int64_t now_s, struct zc_buf *out)
{
    zc_autobuf struct zc_buf x = {0}, y = {0};
    uint8_t id[16];
    char name[2 * sizeof(id) + 1];
    BIO *bio = BIO_new_mem_buf(pem, -1);
    EVP_PKEY *key = bio ? PEM_read_bio_PrivateKey(bio, NULL, NULL, NULL) : NULL;
    bool ok = key && EVP_PKEY_is_a(key, "EC") && EVP_PKEY_get_bits(key) == 8 * LOGIN_NUMBER &&
              proof_coordinate(key, OSSL_PKEY_PARAM_EC_PUB_X, &x) &&
              proof_coordinate(key, OSSL_PKEY_PARAM_EC_PUB_Y, &y) && RAND_bytes(id, sizeof(id)) > 0;
    if (ok) {
        zc_hex(name, id, sizeof(id));
        proof_encode_json(out, json_pack("{ssss s{ssssssss}}", "typ", "dpop+jwt", "alg", "ES256",
                                         "jwk", "kty", "EC", "x", x.p, "y", y.p, "crv", "P-256"));
        zc_buf_addc(out, '.');
        proof_encode_json(out, json_pack("{ssss sI ss}", "htm", "POST", "htu", url, "iat",
                                         (json_int_t)now_s, "jti", name));
        ok = !out->failed && proof_sign(key, out);
    }
    EVP_PKEY_free(key);
    BIO_free(bio);
    return ok ? 0 : -EINVAL;
}

/* ---- the file ---- */

static int login_read(struct login *l, struct zc_error *why)
{
    zc_autosecret struct zc_buf text = {0};
    struct zc_error bad;
    int r = s3_login_read(&l->at, &text, why);
    if (r < 0)
        return r;
    if (s3_decode_json(S3_ANSWER_LOGIN, text.p, text.len, &l->keys, &bad) < 0)
        return s3_login_again(&l->at, why,
                              "the login in %.300s is of no use (%.100s); log in again", l->at.path,
                              bad.text);
    l->file = json_loadb(text.p, text.len, 0, NULL);
    return 0;
}

/* Puts what the service has answered into the file, and takes the keys from there. */
static int login_take(struct login *l, const struct s3_ask *a, struct zc_error *why)
{
    json_t *said = json_loadb(a->text, a->len, 0, NULL);
    json_t *token = json_object_get(said, "accessToken");
    json_int_t life = json_integer_value(json_object_get(said, "expiresIn"));
    json_object_set_new(token, "expiresAt",
                        s3_encode_time(life > 0 && life < INT32_MAX ? life : 0));
    bool has = json_object_update(json_object_get(l->file, "accessToken"), token) == 0;
    if (json_object_get(said, "refreshToken"))
        json_object_set(l->file, "refreshToken", json_object_get(said, "refreshToken"));
    json_decref(said);
    zc_autoforget char *text = has ? json_dumps(l->file, JSON_INDENT(2)) : NULL;
    struct s3_fields keys = {0};
    int r = text ? s3_decode_json(S3_ANSWER_LOGIN, text, strlen(text), &keys, why)
                 : zc_error_set(why, -EBADMSG, "the answer has no accessToken");
    if (r == 0) {
        s3_fields_free(&l->keys);
        l->keys = keys;
        s3_login_write(&l->at, l->file);
    }
    return r;
}

/* ---- renewing ---- */

static char *login_url(const struct s3_seek *s)
{
    const char *region = s3_seek_region(s);
    bool fips = s3_profile_flag(s->p, "AWS_USE_FIPS_ENDPOINT", S3_SET_FIPS);
    bool dual = s3_profile_flag(s->p, "AWS_USE_DUALSTACK_ENDPOINT", S3_SET_DUAL_STACK);
    const char *domain = dual ? s3_region_dual_domain(region) : s3_region_domain(region);
    /* The plain addresses of the older partitions are not below their domains. */
    const char *own = fips || dual                              ? NULL
                      : strncmp(region, "us-gov-", 7) == 0      ? "amazonaws-us-gov.com"
                      : strcmp(domain, "amazonaws.com") == 0    ? "aws.amazon.com"
                      : strcmp(domain, "amazonaws.com.cn") == 0 ? "amazonaws.cn"
                                                                : NULL;
    zc_autofree char *aws =
        own ? zc_text_format("https://%s.signin.%s", region, own)
            : zc_text_format("https://signin%s.%s.%s", fips ? "-fips" : "", region, domain);
    zc_autofree char *base =
        s3_service_url(s->p, "AWS_ENDPOINT_URL_SIGNIN", S3_SET_ENDPOINT_SIGNIN, aws);
    return s3_url_join(base, "/v1/token");
}

static int login_renew(struct login *l, struct zc_error *why)
{
    const char *pem = json_string_value(json_object_get(l->file, "dpopKey"));
    const char *client = json_string_value(json_object_get(l->file, "clientId"));
    const char *token = json_string_value(json_object_get(l->file, "refreshToken"));
    if (!pem || !client || !token)
        return zc_error_set(why, -EACCES, "it cannot be renewed");
    zc_autofree char *url = login_url(l->at.s);
    zc_autobuf struct zc_buf proof = {0};
    json_t *ask = json_pack("{ssssss}", "clientId", client, "refreshToken", token, "grantType",
                            "refresh_token");
    zc_autoforget char *body = ask ? json_dumps(ask, JSON_COMPACT) : NULL;
    json_decref(ask);
    if (!url || !body)
        return zc_error_set(why, -ENOMEM, "out of memory");
    struct s3_ctx *x = l->at.s->x;
    if (proof_make(pem, url, (zc_wall_ns() + x->skew_ns) / ZC_NS_PER_S, &proof) < 0)
        return zc_error_set(why, -EACCES, "its dpopKey is not a key");
    zc_autofree char *header = zc_text_format("DPoP: %s", proof.p);
    zc_autoask struct s3_ask a = {.name = "the sign-in service",
                                  .method = "POST",
                                  .url = url,
                                  .headers = {"Content-Type: application/json", header},
                                  .body = body,
                                  .timeout_ns = LOGIN_TIMEOUT_NS,
                                  .attempts = LOGIN_ATTEMPTS};
    int r = header ? s3_ask_ok(x, &a, why) : zc_error_set(why, -ENOMEM, "out of memory");
    return r < 0 ? r : login_take(l, &a, why);
}

static int login_keys(struct login *l, struct zc_error *why)
{
    struct zc_error renewal = {0};
    int r = login_read(l, why);
    if (r < 0 || l->keys.expires_ns - zc_wall_ns() > LOGIN_EARLY_NS)
        return r;
    if (login_renew(l, &renewal) == 0 || l->keys.expires_ns > zc_wall_ns())
        return 0; /* renewed, or they still serve */
    if (renewal.code == -EAGAIN || renewal.code == -ECANCELED)
        return zc_error_set(why, renewal.code, "%s", renewal.text);
    return s3_login_again(&l->at, why, "the login has ended (%.400s)", renewal.text);
}

int s3_from_login(const struct s3_seek *s, struct s3_keys **out, struct zc_error *why)
{
    const char *session = s->p->v[S3_SET_LOGIN_SESSION];
    char source[200];
    if (!session)
        return -ENOENT;
    zc_autofree char *path = s3_cache_path(s3_profile_login_path(), "SHA256", session);
    struct login l = {.at = {s, "aws login", path}};
    int r = path ? login_keys(&l, why) : zc_error_set(why, -ENOMEM, "out of memory");
    snprintf(source, sizeof(source), "the login of profile '%.100s' (aws login)", s->name);
    if (r == 0)
        r = s3_fields_keys(&l.keys, 0, source, out, why);
    s3_fields_free(&l.keys);
    json_decref(l.file);
    return r;
}
