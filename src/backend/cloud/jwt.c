/* SPDX-License-Identifier: Apache-2.0 */
/* JSON Web Tokens (RFC 7519): signed assertions for token services, and the claims of their tokens. */
#include "backend/cloud/login.h"

#include "base/codec.h"

#include <openssl/err.h>
#include <openssl/pem.h>

#define JWT_LIFETIME_S 600
#define JWT_SIGNATURE_MAX 1024

static void jwt_add_part(struct zc_buf *out, const json_t *part)
{
    zc_autofree char *text = json_dumps(part, JSON_COMPACT);
    if (text)
        zc_base64_add(out, text, strlen(text), true);
    else
        out->failed = true;
}

static bool jwt_add_signature(struct zc_buf *out, const char *pem)
{
    uint8_t signature[JWT_SIGNATURE_MAX];
    size_t n = sizeof(signature);
    BIO *input = BIO_new_mem_buf(pem, -1);
    /* The empty password keeps OpenSSL from prompting for one. */
    EVP_PKEY *key = input ? PEM_read_bio_PrivateKey(input, NULL, NULL, (void *)"") : NULL;
    EVP_MD_CTX *signer = EVP_MD_CTX_new();
    bool ok = key && signer && EVP_PKEY_base_id(key) == EVP_PKEY_RSA &&
              EVP_PKEY_size(key) <= JWT_SIGNATURE_MAX &&
              EVP_DigestSignInit(signer, NULL, EVP_sha256(), NULL, key) == 1 &&
              EVP_DigestSign(signer, signature, &n, (const uint8_t *)out->p, out->len) == 1;
    EVP_MD_CTX_free(signer);
    EVP_PKEY_free(key);
    BIO_free(input);
    ERR_clear_error();
    if (ok) {
        zc_buf_addc(out, '.');
        zc_base64_add(out, signature, n, true);
    }
    return ok;
}

int cloud_jwt_sign(json_t *header, json_t *claims, const char *pem, struct zc_buf *out,
                   struct zc_error *why)
{
    json_int_t now = zc_wall_ns() / ZC_NS_PER_S;
    json_auto_t *type = json_pack("{s:s,s:s}", "alg", "RS256", "typ", "JWT");
    json_auto_t *times = json_pack("{s:I,s:I}", "iat", now, "exp", now + JWT_LIFETIME_S);
    if (json_object_update(header, type) < 0 || json_object_update(claims, times) < 0)
        return zc_error_set(why, -ENOMEM, "out of memory");
    jwt_add_part(out, header);
    zc_buf_addc(out, '.');
    jwt_add_part(out, claims);
    if (!out->failed && !jwt_add_signature(out, pem))
        return zc_error_set(why, -EACCES,
                            "the private key is not an unencrypted RSA key in PEM format");
    return out->failed ? zc_error_set(why, -ENOMEM, "out of memory") : 0;
}
