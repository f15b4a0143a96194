/* SPDX-License-Identifier: Apache-2.0 */
/* Object IDs: the hash of a file's source, path, version and size. */
#include "data/cache/cache.h"

#define OPENSSL_SUPPRESS_DEPRECATED /* for SHA256_Init */
#include <openssl/sha.h>

#include <endian.h>
#include <string.h>

/* Hashes with SHA-256. Scopes separate parties who choose their own paths and versions, and who
 * could construct a collision of XXH3. Unlike the EVP functions, these cannot fail. */
static struct zc_objid objid_of_scoped(const char *source, const char *path, const char *version,
                                       uint64_t size)
{
    uint8_t sum[SHA256_DIGEST_LENGTH];
    uint64_t size_le = htole64(size);
    SHA256_CTX ctx;
    SHA256_Init(&ctx);
    SHA256_Update(&ctx, source, strlen(source) + 1);
    SHA256_Update(&ctx, path, strlen(path) + 1);
    SHA256_Update(&ctx, version, strlen(version) + 1);
    SHA256_Update(&ctx, &size_le, sizeof(size_le));
    SHA256_Final(sum, &ctx);
    return (struct zc_objid){zc_digest_load(sum)};
}

struct zc_objid zc_objid_of(const char *source, const char *path, const char *version,
                            uint64_t size)
{
    if (zc_identity_has_scope(source))
        return objid_of_scoped(source, path, version, size);
    /* Each string is hashed separately, so that moving bytes from one string to the next changes
     * the ID. */
    uint8_t buf[3 * ZC_DIGEST_BYTES + 8];
    zc_digest_store(buf, zc_digest_of(0, source, strlen(source)));
    zc_digest_store(buf + 16, zc_digest_of(0, path, strlen(path)));
    zc_digest_store(buf + 32, zc_digest_of(0, version, strlen(version)));
    for (int i = 0; i < 8; i++)
        buf[48 + i] = (uint8_t)(size >> (8 * i));
    return (struct zc_objid){zc_digest_of(0, buf, sizeof(buf))};
}
