/* SPDX-License-Identifier: Apache-2.0 */
/*
 * S3's checksum algorithms: the CRCs, and wrappers around OpenSSL and xxHash.
 *
 * AWS's tools use CRCs by default. The same code computes all three, in reflected form: a 32-bit
 * CRC is a 64-bit CRC whose polynomial is multiplied by x^32. With carry-less multiplication
 * (PCLMULQDQ on x86-64, PMULL on arm64), 64 bytes are folded at a time, which on x86-64 costs a
 * tenth of the time of reading them. Otherwise lookup tables process eight bytes at a time.
 *
 * Folding relies on the fact that a block of the message can be replaced by any block with the same
 * remainder. Each block is multiplied by a power of x, reduced, and added to the block that many
 * bits later. See Gopal et al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ
 * Instruction".
 */
#include "backend/aws/checksum.h"

#include "base/codec.h"
#include "base/hex.h"
#include "net/client/net.h"

#include <endian.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <string.h>
#include <strings.h>
#include <xxhash.h>

#if defined(__x86_64__)
#include <immintrin.h>
#define SUM_FOLDS 1
#elif defined(__aarch64__) && __BYTE_ORDER == __LITTLE_ENDIAN
#include <arm_neon.h>
#include <sys/auxv.h>
#define SUM_FOLDS 1
#else
#define SUM_FOLDS 0
#endif

#define FOLD_MIN 128 /* Shorter inputs are faster without folding. */

struct crc_tables {
    uint64_t t[8][256]; /* t[k][b] is the remainder of the byte b followed by k zero bytes. */
    /* The powers of x that shift a block by 512 bits (fold[0]) and by 128 bits (fold[1]), each for
     * the block's first and second half. */
    uint64_t fold[2][2];
};

static const struct s3_sum_kind sum_kinds[] = {
    {"crc64nvme", 8, S3_SUM_CRC, 0, 0x9a6c9329ac4bc9b5},
    {"crc32c", 4, S3_SUM_CRC, 1, 0x82f63b78},
    {"crc32", 4, S3_SUM_CRC, 2, 0xedb88320},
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

/* ---- CRCs ---- */

static struct crc_tables crc_tables[3];
static pthread_once_t crc_once = PTHREAD_ONCE_INIT;

/* In reflected form the highest bit is the coefficient of x^0. */
static uint64_t crc_times_x(uint64_t v, uint64_t poly)
{
    return v & 1 ? v >> 1 ^ poly : v >> 1;
}

static uint64_t crc_power(unsigned n, uint64_t poly)
{
    uint64_t v = (uint64_t)1 << 63;
    while (n--)
        v = crc_times_x(v, poly);
    return v;
}

static void crc_make(struct crc_tables *c, uint64_t poly)
{
    static const unsigned distance[] = {512, 128};
    for (unsigned b = 0; b < 256; b++) {
        uint64_t v = b;
        for (int i = 0; i < 8; i++)
            v = crc_times_x(v, poly);
        c->t[0][b] = v;
    }
    for (unsigned b = 0; b < 256; b++)
        for (int k = 1; k < 8; k++)
            c->t[k][b] = c->t[0][c->t[k - 1][b] & 0xff] ^ c->t[k - 1][b] >> 8;
    /* The carry-less product of two reflected numbers has an extra factor x, so each exponent is
     * reduced by 1. */
    for (int i = 0; i < 2; i++) {
        c->fold[i][0] = crc_power(distance[i] + 64 - 1, poly);
        c->fold[i][1] = crc_power(distance[i] - 1, poly);
    }
}

static void crc_init(void)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sum_kinds); i++)
        if (sum_kinds[i].poly)
            crc_make(&crc_tables[sum_kinds[i].table], sum_kinds[i].poly);
}

static uint64_t crc_plain(const struct crc_tables *c, uint64_t crc, const uint8_t *p, size_t n)
{
    for (; n >= 8; p += 8, n -= 8) {
        uint64_t v;
        memcpy(&v, p, 8);
        v = crc ^ le64toh(v);
        crc = c->t[7][v & 0xff] ^ c->t[6][v >> 8 & 0xff] ^ c->t[5][v >> 16 & 0xff] ^
              c->t[4][v >> 24 & 0xff] ^ c->t[3][v >> 32 & 0xff] ^ c->t[2][v >> 40 & 0xff] ^
              c->t[1][v >> 48 & 0xff] ^ c->t[0][v >> 56];
    }
    for (; n; p++, n--)
        crc = c->t[0][(crc ^ *p) & 0xff] ^ crc >> 8;
    return crc;
}

#if SUM_FOLDS
/* 128 bits of the message. crc_move multiplies each half by its power of x and adds the
 * products. */
typedef uint64_t crc_block __attribute__((vector_size(16)));

#if defined(__x86_64__)
#define CRC_FOLDS __attribute__((target("pclmul,sse4.1")))

static bool crc_can_fold(void)
{
    return __builtin_cpu_supports("pclmul") && __builtin_cpu_supports("sse4.1");
}

CRC_FOLDS static inline crc_block crc_move(crc_block block, crc_block powers)
{
    return (crc_block)(_mm_clmulepi64_si128((__m128i)block, (__m128i)powers, 0x00) ^
                       _mm_clmulepi64_si128((__m128i)block, (__m128i)powers, 0x11));
}
#else
#ifdef __clang__
#define CRC_FOLDS __attribute__((target("crypto")))
#else
#define CRC_FOLDS __attribute__((target("+crypto")))
#endif

static bool crc_can_fold(void)
{
    return getauxval(AT_HWCAP) & HWCAP_PMULL;
}

CRC_FOLDS static inline crc_block crc_move(crc_block block, crc_block powers)
{
    return (crc_block)vreinterpretq_u64_p128(vmull_p64(block[0], powers[0])) ^
           (crc_block)vreinterpretq_u64_p128(vmull_high_p64((poly64x2_t)block, (poly64x2_t)powers));
}
#endif

static inline crc_block crc_load(const void *p)
{
    crc_block block;
    memcpy(&block, p, sizeof(block));
    return block;
}

/* Updates a CRC with all complete 64-byte blocks of the input. n must be at least 64. */
CRC_FOLDS static uint64_t crc_fold(const struct crc_tables *c, uint64_t crc, const uint8_t *p,
                                   size_t n)
{
    const crc_block far = crc_load(c->fold[0]), near = crc_load(c->fold[1]);
    crc_block x[4];
    for (size_t i = 0; i < 4; i++)
        x[i] = crc_load(p + 16 * i);
    x[0] ^= (crc_block){crc, 0};
    for (p += 64, n -= 64; n >= 64; p += 64, n -= 64)
        for (size_t i = 0; i < 4; i++)
            x[i] = crc_move(x[i], far) ^ crc_load(p + 16 * i);
    for (size_t i = 1; i < 4; i++)
        x[i] ^= crc_move(x[i - 1], near);
    const crc_block rest = x[3];
    return crc_plain(c, 0, (const uint8_t *)&rest, sizeof(rest));
}
#endif

static uint64_t crc_add(const struct crc_tables *c, uint64_t crc, const uint8_t *p, size_t n)
{
#if SUM_FOLDS
    if (n >= FOLD_MIN && crc_can_fold()) {
        crc = crc_fold(c, crc, p, n);
        p += n - n % 64;
        n %= 64;
    }
#endif
    return crc_plain(c, crc, p, n);
}

/* Multiplies two polynomials modulo the CRC's polynomial. */
static uint64_t crc_multiply(const struct s3_sum_kind *k, uint64_t a, uint64_t b)
{
    uint64_t product = 0;
    for (uint64_t bit = (uint64_t)1 << (8 * k->bytes - 1); bit; bit >>= 1) {
        if (a & bit)
            product ^= b;
        b = crc_times_x(b, k->poly);
    }
    return product;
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

/* crc(A B) = crc(A) * x^(bits of B) + crc(B). The power of x is computed by repeated squaring. */
bool s3_checksum_append(struct s3_checksum *c, const struct s3_checksum *next, uint64_t len)
{
    const struct s3_sum_kind *k = c->kind;
    if (!k || k != next->kind || k->method != S3_SUM_CRC)
        return false;
    uint64_t crc = number_load(c->bytes, k->bytes);
    uint64_t power = (uint64_t)1 << (8 * k->bytes - 1 - 8); /* x^8: one byte */
    for (; len; len >>= 1) {
        if (len & 1)
            crc = crc_multiply(k, crc, power);
        power = crc_multiply(k, power, power);
    }
    number_store(c->bytes, k->bytes, crc ^ number_load(next->bytes, k->bytes));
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
        pthread_once(&crc_once, crc_init);
        s->crc = UINT64_MAX >> (64 - 8 * kind->bytes);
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
        s->crc = crc_add(&crc_tables[s->kind->table], s->crc, p, n);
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
        number_store(out->bytes, s->kind->bytes, ~s->crc);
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
    number_store(raw, sizeof(raw), ~s->crc);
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
