/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRC-64/NVME, CRC-32C and CRC-32. Debian 12's ISA-L lacks the first.
 *
 * The same code computes all three, in reflected form: a 32-bit CRC is a 64-bit CRC whose
 * polynomial is multiplied by x^32. With carry-less multiplication (PCLMULQDQ on x86-64, PMULL on
 * arm64), 64 bytes are folded at a time, which on x86-64 costs a tenth of the time of reading them.
 * Otherwise lookup tables process eight bytes at a time.
 *
 * Folding relies on the fact that a block of the message can be replaced by any block with the same
 * remainder. Each block is multiplied by a power of x, reduced, and added to the block that many
 * bits later. See Gopal et al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ
 * Instruction".
 */
#include "base/crc.h"

#include <endian.h>
#include <pthread.h>
#include <string.h>

#if defined(__x86_64__)
#include <immintrin.h>
#define CRC_HAS_FOLDING 1
#elif defined(__aarch64__) && __BYTE_ORDER == __LITTLE_ENDIAN
#include <arm_neon.h>
#include <sys/auxv.h>
#define CRC_HAS_FOLDING 1
#else
#define CRC_HAS_FOLDING 0
#endif

#define FOLD_MIN 128 /* Shorter inputs are faster without folding. */

struct crc_tables {
    uint64_t t[8][256]; /* t[k][b] is the remainder of the byte b followed by k zero bytes. */
    /* The powers of x that shift a block by 512 bits (fold[0]) and by 128 bits (fold[1]), each for
     * the block's first and second half. */
    uint64_t fold[2][2];
};

static const struct {
    unsigned bits;
    uint64_t poly; /* reflected */
} crc_kinds[] = {
    [ZC_CRC64_NVME] = {64, 0x9a6c9329ac4bc9b5},
    [ZC_CRC32C] = {32, 0x82f63b78},
    [ZC_CRC32] = {32, 0xedb88320},
};

static struct crc_tables crc_tables[ZC_ARRAY_SIZE(crc_kinds)];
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
    for (size_t i = 0; i < ZC_ARRAY_SIZE(crc_kinds); i++)
        crc_make(&crc_tables[i], crc_kinds[i].poly);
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

#if CRC_HAS_FOLDING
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
#if CRC_HAS_FOLDING
    if (n >= FOLD_MIN && crc_can_fold()) {
        crc = crc_fold(c, crc, p, n);
        p += n - n % 64;
        n %= 64;
    }
#endif
    return crc_plain(c, crc, p, n);
}

uint64_t zc_crc(enum zc_crc_kind kind, uint64_t crc, const void *p, size_t n)
{
    uint64_t ones = UINT64_MAX >> (64 - crc_kinds[kind].bits);
    pthread_once(&crc_once, crc_init);
    return crc_add(&crc_tables[kind], crc ^ ones, p, n) ^ ones;
}

/* Multiplies two polynomials modulo the CRC's polynomial. */
static uint64_t crc_multiply(enum zc_crc_kind kind, uint64_t a, uint64_t b)
{
    uint64_t product = 0;
    for (uint64_t bit = (uint64_t)1 << (crc_kinds[kind].bits - 1); bit; bit >>= 1) {
        if (a & bit)
            product ^= b;
        b = crc_times_x(b, crc_kinds[kind].poly);
    }
    return product;
}

/* crc(A B) = crc(A) * x^(bits of B) + crc(B). The power of x is computed by repeated squaring. */
uint64_t zc_crc_combine(enum zc_crc_kind kind, uint64_t first, uint64_t second, uint64_t len)
{
    uint64_t power = (uint64_t)1 << (crc_kinds[kind].bits - 1 - 8); /* x^8: one byte */
    for (; len; len >>= 1) {
        if (len & 1)
            first = crc_multiply(kind, first, power);
        power = crc_multiply(kind, power, power);
    }
    return first ^ second;
}
