/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRCs are what AWS's tools store unless told otherwise. All three are computed by the same code, in
 * reflected form: a CRC of 32 bits is one of 64 bits whose polynomial is multiplied by x^32. Where
 * the processor multiplies without carries, 64 bytes are folded at a time, which costs a tenth of
 * what reading them does; elsewhere tables take eight bytes at a time. Folding: a block of the
 * message may be replaced by any other of the same remainder, so each block is multiplied by a power
 * of x, reduced, and added to the block that stands so many bits behind it. (Gopal and others, "Fast
 * CRC Computation for Generic Polynomials Using PCLMULQDQ Instruction".)
 */
#include "aws/sum.h"

#include "net/net.h"

#include <endian.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <string.h>
#include <strings.h>

#if defined(__x86_64__)
#include <immintrin.h>
#define SUM_FOLDS 1
#else
#define SUM_FOLDS 0
#endif

#define FOLD_MIN 128 /* bytes; fewer are not worth it */

struct crc_tables {
    uint64_t t[8][256];  /* t[k][b]: the remainder of byte b and k zeros behind it */
    uint64_t fold[2][2]; /* powers of x that move a block by 512 and by 128 bits: those for its
                            first and its second half */
};

struct s3_sum_kind {
    const char *name;
    size_t bytes;
    uint64_t poly; /* reflected; 0: a digest of OpenSSL's */
    int table;
};

static const struct s3_sum_kind sum_kinds[] = {
    {"crc64nvme", 8, 0x9a6c9329ac4bc9b5, 0},
    {"crc32c", 4, 0x82f63b78, 1},
    {"crc32", 4, 0xedb88320, 2},
    {"sha1", 20, 0, 0},
    {"sha256", 32, 0, 0},
    {"sha512", 64, 0, 0},
};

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
    /* A product of two reflected numbers comes out multiplied by x. */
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
#define CRC_FOLDS __attribute__((target("pclmul,sse4.1")))

CRC_FOLDS static inline __m128i crc_move(__m128i block, __m128i powers)
{
    return _mm_xor_si128(_mm_clmulepi64_si128(block, powers, 0x00),
                         _mm_clmulepi64_si128(block, powers, 0x11));
}

/* Takes all whole runs of 64 bytes; n is at least that. */
CRC_FOLDS static uint64_t crc_fold(const struct crc_tables *c, uint64_t crc, const uint8_t *p,
                                   size_t n)
{
    const __m128i far = _mm_loadu_si128((const __m128i *)c->fold[0]);
    const __m128i near = _mm_loadu_si128((const __m128i *)c->fold[1]);
    __m128i x[4];
    uint8_t rest[16];
    for (int i = 0; i < 4; i++)
        x[i] = _mm_loadu_si128((const __m128i *)p + i);
    x[0] = _mm_xor_si128(x[0], _mm_set_epi64x(0, (long long)crc));
    for (p += 64, n -= 64; n >= 64; p += 64, n -= 64)
        for (int i = 0; i < 4; i++)
            x[i] = _mm_xor_si128(crc_move(x[i], far), _mm_loadu_si128((const __m128i *)p + i));
    for (int i = 1; i < 4; i++)
        x[i] = _mm_xor_si128(crc_move(x[i - 1], near), x[i]);
    _mm_storeu_si128((__m128i *)rest, x[3]);
    return crc_plain(c, 0, rest, sizeof(rest));
}
#endif

static uint64_t crc_add(const struct crc_tables *c, uint64_t crc, const uint8_t *p, size_t n)
{
#if SUM_FOLDS
    if (n >= FOLD_MIN && __builtin_cpu_supports("pclmul") && __builtin_cpu_supports("sse4.1")) {
        crc = crc_fold(c, crc, p, n);
        p += n - n % 64;
        n %= 64;
    }
#endif
    return crc_plain(c, crc, p, n);
}

/* ---- headers ---- */

void s3_sum_header(struct s3_sum_told *t, const char *line, size_t n)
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

/* ---- a sum ---- */

/* Also false for "BASE64-7", which is a checksum of the checksums of seven parts. */
static bool sum_decode(const char *text, size_t bytes, uint8_t out[S3_SUM_MAX])
{
    uint8_t raw[S3_SUM_MAX + 8];
    size_t n = strlen(text), pad = (3 - bytes % 3) % 3;
    if (n != (bytes + 2) / 3 * 4 || strcspn(text, "=") != n - pad ||
        EVP_DecodeBlock(raw, (const unsigned char *)text, (int)n) < 0)
        return false;
    memcpy(out, raw, bytes);
    return true;
}

static void sum_begin_crc(struct s3_sum *s, const struct s3_sum_kind *k)
{
    pthread_once(&crc_once, crc_init);
    s->crc = UINT64_MAX >> (64 - 8 * k->bytes);
    s->kind = k;
}

void s3_sum_begin(struct s3_sum *s, const struct s3_sum_told *t)
{
    const struct s3_sum_kind *k = sum_kinds;
    s3_sum_free(s);
    if (!t->name || t->composite)
        return;
    while (strcmp(k->name, t->name) != 0)
        k++;
    if (!sum_decode(t->text, k->bytes, s->want))
        return;
    if (k->poly) {
        sum_begin_crc(s, k);
        return;
    }
    const EVP_MD *md = EVP_get_digestbyname(k->name);
    s->md = md ? EVP_MD_CTX_new() : NULL;
    if (s->md && EVP_DigestInit_ex(s->md, md, NULL))
        s->kind = k;
    else
        s3_sum_free(s); /* as where no checksum is told */
}

void s3_sum_crc32c(struct s3_sum *s)
{
    const struct s3_sum_kind *k = sum_kinds;
    while (strcmp(k->name, "crc32c") != 0)
        k++;
    *s = (struct s3_sum){0};
    sum_begin_crc(s, k);
}

void s3_sum_add(struct s3_sum *s, const void *p, size_t n)
{
    if (s->kind && s->kind->poly)
        s->crc = crc_add(&crc_tables[s->kind->table], s->crc, p, n);
    else if (s->kind)
        EVP_DigestUpdate(s->md, p, n);
}

/* A CRC's bytes as they are written down, the highest first. */
static void sum_crc(const struct s3_sum *s, uint8_t *out)
{
    for (size_t i = 0; i < s->kind->bytes; i++)
        out[i] = (uint8_t)(~s->crc >> 8 * (s->kind->bytes - 1 - i));
}

void s3_sum_text(const struct s3_sum *s, char out[S3_CRC32C_TEXT])
{
    uint8_t raw[S3_SUM_MAX];
    sum_crc(s, raw);
    EVP_EncodeBlock((unsigned char *)out, raw, (int)s->kind->bytes);
}

bool s3_sum_fits(struct s3_sum *s)
{
    uint8_t got[EVP_MAX_MD_SIZE];
    if (!s->kind)
        return true;
    if (!s->kind->poly)
        return EVP_DigestFinal_ex(s->md, got, NULL) && memcmp(got, s->want, s->kind->bytes) == 0;
    sum_crc(s, got);
    return memcmp(got, s->want, s->kind->bytes) == 0;
}

void s3_sum_free(struct s3_sum *s)
{
    EVP_MD_CTX_free(s->md);
    *s = (struct s3_sum){0};
}
