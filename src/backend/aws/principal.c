/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of principals. Nodes of different releases compare their hash, so it must not change. */
#include "backend/aws/principal.h"

#include "base/codec.h"

#include <openssl/hmac.h>
#include <string.h>

uint64_t zc_principal_of(const char *id, const void *proof, size_t len)
{
    uint8_t mac[EVP_MAX_MD_SIZE];
    uint64_t principal = 0;
    if (!HMAC(EVP_sha256(), proof, (int)len, (const uint8_t *)id, strlen(id), mac, NULL))
        return 0;
    for (size_t i = 0; i < sizeof(principal); i++)
        principal = principal << 8 | mac[i];
    return principal >> 1;
}

json_t *s3_jwt_claims(const char *token)
{
    const char *dot = strchr(token, '.');
    zc_autofree char *claims = dot ? strndup(dot + 1, strcspn(dot + 1, ".")) : NULL;
    if (!claims)
        return NULL;
    ssize_t n = zc_base64_decode(claims, strlen(claims), ZC_BASE64_ANY, SIZE_MAX, claims);
    return n < 0 ? NULL : json_loadb(claims, (size_t)n, 0, NULL);
}
