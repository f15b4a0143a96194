/* SPDX-License-Identifier: Apache-2.0 */
/* The hash of a principal. Nodes of different releases compare it, so it must not change. */
#include "backend/aws/principal.h"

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
