/* SPDX-License-Identifier: Apache-2.0 */
/* S3's checksum algorithms, on top of base/crc.h, OpenSSL and xxHash. */
#include "backend/aws/checksum.h"

#include "base/codec.h"
#include "base/hex.h"
#include "net/client/net.h"

#include <openssl/evp.h>
#include <string.h>
#include <strings.h>
#include <xxhash.h>

static const struct s3_sum_kind sum_kinds[] = {
    {"crc64nvme", 8, S3_SUM_CRC, ZC_CRC64_NVME},
    {"crc32c", 4, S3_SUM_CRC, ZC_CRC32C},
    {"crc32", 4, S3_SUM_CRC, ZC_CRC32},
    {"md5", 16, S3_SUM_OPENSSL},
    {"sha1", 20, S3_SUM_OPENSSL},
    {"sha256", 32, S3_SUM_OPENSSL},
    {"sha512", 64, S3_SUM_OPENSSL},
    {"xxhash64", 8, S3_SUM_XXH64},
    {"xxhash3", 8, S3_SUM_XXH3_64},
    {"xxhash128", 16, S3_SUM_XXH3_128},
};

const struct s3_sum_kind *s3_sum_kind_find(const char *name, size_t len)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sum_kinds); i++)
        if (strlen(sum_kinds[i].name) == len && strncasecmp(name, sum_kinds[i].name, len) == 0)
            return &sum_kinds[i];
    return NULL;
}

bool s3_sum_is_strong(const char *name, size_t len)
{
    const struct s3_sum_kind *kind = s3_sum_kind_find(name, len);
    return kind && (strcmp(kind->name, "sha256") == 0 || strcmp(kind->name, "sha512") == 0);
}

/* ---- checksum values ---- */

static void number_store(uint8_t *out, size_t bytes, uint64_t number)
{
    for (size_t i = 0; i < bytes; i++)
        out[i] = (uint8_t)(number >> 8 * (bytes - 1 - i));
}

static uint64_t number_load(const uint8_t *in, size_t bytes)
{
    uint64_t number = 0;
    for (size_t i = 0; i < bytes; i++)
        number = number << 8 | in[i];
    return number;
}

bool s3_checksum_decode(const struct s3_sum_kind *kind, const char *text, struct s3_checksum *out)
{
    struct s3_checksum c = {.kind = kind};
    if (zc_base64_decode(text, strlen(text), ZC_BASE64_STANDARD, kind->bytes, c.bytes) !=
        (ssize_t)kind->bytes)
        return false;
    *out = c;
    return true;
}

bool s3_checksum_decode_hex(const struct s3_sum_kind *kind, const char *text, size_t len,
                            struct s3_checksum *out)
{
    struct s3_checksum c = {.kind = kind};
    if (len != 2 * kind->bytes || !zc_hex_decode(text, kind->bytes, ZC_HEX_ANY_CASE, c.bytes))
        return false;
    *out = c;
    return true;
}

void s3_checksum_encode(const struct s3_checksum *c, char out[S3_CHECKSUM_TEXT])
{
    EVP_EncodeBlock((unsigned char *)out, c->bytes, (int)c->kind->bytes);
}

bool s3_checksum_equal(const struct s3_checksum *a, const struct s3_checksum *b)
{
    return a->kind && a->kind == b->kind && memcmp(a->bytes, b->bytes, a->kind->bytes) == 0;
}

bool s3_checksum_append(struct s3_checksum *c, const struct s3_checksum *next, uint64_t len)
{
    const struct s3_sum_kind *k = c->kind;
    if (!k || k != next->kind || k->method != S3_SUM_CRC)
        return false;
    uint64_t first = number_load(c->bytes, k->bytes), second = number_load(next->bytes, k->bytes);
    number_store(c->bytes, k->bytes, zc_crc_combine(k->crc, first, second, len));
    return true;
}

/* ---- computing a checksum ---- */

bool s3_sum_start(struct s3_sum *s, const struct s3_sum_kind *kind)
{
    bool ok = true;
    s3_sum_free(s);
    s->kind = kind;
    switch (kind->method) {
    case S3_SUM_CRC:
        s->crc = 0;
        break;
    case S3_SUM_OPENSSL:
        s->md = EVP_MD_CTX_new();
        ok = s->md && EVP_DigestInit_ex(s->md, EVP_get_digestbyname(kind->name), NULL);
        break;
    case S3_SUM_XXH64:
        s->md = XXH64_createState();
        ok = s->md && XXH64_reset(s->md, 0) == XXH_OK;
        break;
    case S3_SUM_XXH3_64:
        s->md = XXH3_createState();
        ok = s->md && XXH3_64bits_reset(s->md) == XXH_OK;
        break;
    case S3_SUM_XXH3_128:
        s->md = XXH3_createState();
        ok = s->md && XXH3_128bits_reset(s->md) == XXH_OK;
        break;
    }
    if (!ok)
        s3_sum_free(s);
    return ok;
}

void s3_sum_add(struct s3_sum *s, const void *p, size_t n)
{
    if (!s->kind)
        return;
    switch (s->kind->method) {
    case S3_SUM_CRC:
        s->crc = zc_crc(s->kind->crc, s->crc, p, n);
        break;
    case S3_SUM_OPENSSL:
        EVP_DigestUpdate(s->md, p, n);
        break;
    case S3_SUM_XXH64:
        XXH64_update(s->md, p, n);
        break;
    case S3_SUM_XXH3_64:
        XXH3_64bits_update(s->md, p, n);
        break;
    case S3_SUM_XXH3_128:
        XXH3_128bits_update(s->md, p, n);
        break;
    }
}

bool s3_sum_finish(struct s3_sum *s, struct s3_checksum *out)
{
    XXH128_hash_t wide;
    out->kind = s->kind;
    switch (s->kind->method) {
    case S3_SUM_CRC:
        number_store(out->bytes, s->kind->bytes, s->crc);
        break;
    case S3_SUM_OPENSSL:
        return EVP_DigestFinal_ex(s->md, out->bytes, NULL);
    case S3_SUM_XXH64:
        number_store(out->bytes, 8, XXH64_digest(s->md));
        break;
    case S3_SUM_XXH3_64:
        number_store(out->bytes, 8, XXH3_64bits_digest(s->md));
        break;
    case S3_SUM_XXH3_128:
        wide = XXH3_128bits_digest(s->md);
        number_store(out->bytes, 8, wide.high64);
        number_store(out->bytes + 8, 8, wide.low64);
        break;
    }
    return true;
}

void s3_sum_free(struct s3_sum *s)
{
    switch (s->kind ? s->kind->method : S3_SUM_CRC) {
    case S3_SUM_CRC:
        break;
    case S3_SUM_OPENSSL:
        EVP_MD_CTX_free(s->md);
        break;
    case S3_SUM_XXH64:
        XXH64_freeState(s->md);
        break;
    case S3_SUM_XXH3_64:
    case S3_SUM_XXH3_128:
        XXH3_freeState(s->md);
        break;
    }
    *s = (struct s3_sum){0};
}

void s3_sum_crc32c(struct s3_sum *s)
{
    *s = (struct s3_sum){0};
    s3_sum_start(s, s3_sum_kind_find("crc32c", strlen("crc32c")));
}

void s3_sum_text(const struct s3_sum *s, char out[S3_CRC32C_TEXT])
{
    uint8_t raw[4];
    number_store(raw, sizeof(raw), s->crc);
    EVP_EncodeBlock((unsigned char *)out, raw, sizeof(raw));
}

/* ---- verifying a store's response ---- */

void s3_sum_header(struct s3_sum_headers *t, const char *line, size_t n)
{
    char name[40] = "x-amz-checksum-";
    const size_t k = strlen(name);
    const char *v;
    size_t len;
    if (zc_http_header_is(line, n, "x-amz-checksum-type", &v, &len))
        t->composite = len == 9 && memcmp(v, "COMPOSITE", 9) == 0;
    if (zc_http_header_is(line, n, "x-amz-checksum-algorithm", &v, &len))
        t->parts = len == 6 && strncasecmp(v, "CRC32C", 6) == 0;
    for (size_t i = 0; !t->name && i < ZC_ARRAY_SIZE(sum_kinds); i++) {
        strcpy(name + k, sum_kinds[i].name);
        if (!zc_http_header_is(line, n, name, &v, &len) || len >= sizeof(t->text))
            continue;
        memcpy(t->text, v, len);
        t->text[len] = '\0';
        t->name = sum_kinds[i].name;
    }
}

void s3_sum_begin(struct s3_sum *s, const struct s3_sum_headers *t)
{
    struct s3_checksum want;
    s3_sum_free(s);
    if (!t->name || t->composite)
        return;
    /* Decoding also fails for "BASE64-7", the composite checksum of seven parts. */
    const struct s3_sum_kind *kind = s3_sum_kind_find(t->name, strlen(t->name));
    if (s3_checksum_decode(kind, t->text, &want) && s3_sum_start(s, kind))
        memcpy(s->want, want.bytes, kind->bytes);
}

bool s3_sum_matches(struct s3_sum *s)
{
    struct s3_checksum got;
    return !s->kind || (s3_sum_finish(s, &got) && memcmp(got.bytes, s->want, s->kind->bytes) == 0);
}
