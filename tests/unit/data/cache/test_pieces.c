/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of partial eviction: in a large object, the pieces that other nodes own are evicted and
 * this node's pieces stay. */
#include "data/cache/blocks.h"
#include "data/cache/cache.h"
#include "data/cache/pieces.h"
#include "data/cache/pins/retain.h"

#include "cachetest.h"
#include "unit.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define PIECES 3
#define SIZE (PIECES * ZC_CACHE_PIECE)
#define PIECE_CHUNKS (ZC_CACHE_PIECE / ZC_MIB)

/* The spare callback: this node owns one piece in three of each object, or all pieces if *user is
 * true. */
static bool spare_two(void *user, struct zc_objid id, uint64_t off)
{
    const bool *all = user;
    return !*all && (id.id.lo + off / ZC_CACHE_PIECE) % PIECES != 0;
}

static struct zc_cache_config pieces_config(const char *dir, uint64_t size)
{
    struct zc_cache_config cfg = ct_config(dir);
    cfg.chunk_size = ZC_MIB;
    cfg.size = size;
    return cfg;
}

static int pieces_put(struct zc_cache *c, struct zc_cobj *o, uint32_t chunk)
{
    uint8_t *buf = malloc(ZC_MIB);
    assert_non_null(buf);
    memset(buf, (int)chunk + 1, ZC_MIB);
    int r = zc_cobj_reserve(c, o, chunk, ZC_MIB);
    if (r == 0)
        assert_int_equal(pwrite(zc_cobj_fd(o), buf, ZC_MIB, (off_t)chunk * (off_t)ZC_MIB), ZC_MIB);
    if (r == 0)
        r = zc_cobj_commit(c, o, chunk, zc_digest_of(CT_SEED, buf, ZC_MIB));
    free(buf);
    return r;
}

/* Writes all chunks of object n, and returns the number of chunks for which the cache had space. */
static unsigned pieces_fill(struct zc_cache *c, unsigned n)
{
    struct zc_cobj *o;
    unsigned put = 0;
    assert_int_equal(ct_hold(c, n, SIZE, &o), 0);
    zc_cobj_insist(c, o);
    for (uint32_t i = 0; i < zc_cobj_chunks(o); i++)
        put += zc_cobj_has_chunk(o, i) || pieces_put(c, o, i) >= 0;
    zc_cobj_release(c, o);
    return put;
}

/* Counts the cached chunks with correct data in this node's piece or, if `own` is false, in the
 * other pieces. */
static unsigned pieces_left(struct zc_cache *c, unsigned n, bool own)
{
    bool none = false;
    struct zc_cobj *o;
    unsigned left = 0;
    uint8_t *buf = malloc(2 * ZC_MIB);
    assert_non_null(buf);
    assert_int_equal(ct_hold(c, n, SIZE, &o), 0);
    for (uint32_t i = 0; i < zc_cobj_chunks(o); i++) {
        if (!zc_cobj_has_chunk(o, i) || spare_two(&none, ct_id(n, SIZE), i * ZC_MIB) == own)
            continue;
        memset(buf, (int)i + 1, ZC_MIB);
        assert_int_equal(pread(zc_cobj_fd(o), buf + ZC_MIB, ZC_MIB, (off_t)i * (off_t)ZC_MIB),
                         ZC_MIB);
        assert_memory_equal(buf, buf + ZC_MIB, ZC_MIB);
        left++;
    }
    zc_cobj_release(c, o);
    free(buf);
    return left;
}

static void test_own_pieces_stay(void **state)
{
    struct zc_cache_config cfg = pieces_config(*state, 13 * ZC_CACHE_PIECE / 2);
    cfg.keep = true;
    struct zc_cache *c = ct_open(&cfg);
    bool all = false;
    zc_cache_on_spare(c, spare_two, &all, 0);
    unsigned mark = zc_cache_mark_new(c), own = zc_cache_mark_new(c);
    zc_cache_mark_own(c, own);
    for (unsigned n = 0; n < 4; n++) {
        assert_int_equal(pieces_fill(c, n), PIECES * PIECE_CHUNKS);
        assert_true(zc_cache_mark(c, ct_id(n, SIZE), n ? own : mark));
        assert_true(ct_stats(c).used_bytes <= cfg.size);
    }
    for (unsigned n = 0; n < 4; n++)
        assert_int_equal(pieces_left(c, n, true), PIECE_CHUNKS);
    assert_int_equal(pieces_left(c, 0, false), 0);
    assert_int_equal(zc_cache_marked_gone(c, mark), 1);
    assert_int_equal(zc_cache_marked_gone(c, own), 0);
    assert_int_equal(ct_stats(c).evictions, 0);
    assert_int_equal(ct_stats(c).spare_bytes, ct_stats(c).used_bytes - 4 * ZC_CACHE_PIECE);
    uint64_t used = ct_stats(c).used_bytes;
    zc_cache_close(c);

    c = ct_open(&cfg); /* the index has recorded the remaining chunks */
    assert_int_equal(ct_stats(c).used_bytes, used);
    for (unsigned n = 0; n < 4; n++)
        assert_int_equal(pieces_left(c, n, true), PIECE_CHUNKS);
    zc_cache_close(c);
}

/* If this node's own data exceeds the cache size, only as many pieces as necessary are evicted. */
static void test_own_pieces_go_one_by_one(void **state)
{
    struct zc_cache_config cfg = pieces_config(*state, 4 * ZC_CACHE_PIECE);
    struct zc_cache *c = ct_open(&cfg);
    bool all = true;
    zc_cache_on_spare(c, spare_two, &all, 0);
    assert_int_equal(pieces_fill(c, 0), PIECES * PIECE_CHUNKS);
    assert_int_equal(pieces_fill(c, 1), PIECES * PIECE_CHUNKS);
    unsigned left = 0;
    for (unsigned n = 0; n < 2; n++)
        left += pieces_left(c, n, true) + pieces_left(c, n, false);
    assert_in_range(left, 3 * PIECE_CHUNKS, 4 * PIECE_CHUNKS);
    zc_cache_close(c);
}

/* Leftover blocks of another node's piece are evicted before this node's own pieces. */
static void test_blocks_go_before_own_pieces(void **state)
{
    struct zc_cache_config cfg = pieces_config(*state, 4 * ZC_CACHE_PIECE);
    struct zc_cache *c = ct_open(&cfg);
    bool all = false;
    struct zc_cobj *o;
    zc_cache_on_spare(c, spare_two, &all, 0);
    assert_int_equal(ct_hold(c, 0, SIZE, &o), 0);
    uint32_t other = UINT32_MAX;
    for (uint32_t i = 0; i < zc_cobj_chunks(o); i++) {
        if (spare_two(&all, ct_id(0, SIZE), i * ZC_MIB))
            other = i;
        else
            assert_true(pieces_put(c, o, i) >= 0);
    }
    uint8_t block[ZC_MIB / ZC_BLOCKS] = {1};
    assert_int_equal(zc_cobj_reserve(c, o, other, ZC_MIB), 0);
    assert_int_equal(pwrite(zc_cobj_fd(o), block, sizeof(block), (off_t)other * (off_t)ZC_MIB),
                     sizeof(block));
    zc_cobj_keep_blocks(c, o, &(struct zc_blocks){.chunk = other, .mask = 1}, 1);
    zc_cobj_release(c, o);
    assert_int_equal(ct_stats(c).used_bytes, ZC_CACHE_PIECE + sizeof(block));
    unsigned mark = zc_cache_mark_new(c);
    assert_true(zc_cache_mark(c, ct_id(0, SIZE), mark));

    for (unsigned n = 1; n < 3; n++)
        assert_in_range(pieces_fill(c, n), PIECE_CHUNKS + 1, PIECES * PIECE_CHUNKS);
    assert_int_equal(pieces_left(c, 0, true), PIECE_CHUNKS);
    assert_int_equal(zc_cache_marked_gone(c, mark), 0);
    zc_cache_close(c);
}

/* Copies in open files cannot be evicted, so they must not use the space that this node's own
 * pieces need. */
static void test_copies_in_open_files_leave_space(void **state)
{
    struct zc_cache_config cfg = pieces_config(*state, 4 * ZC_CACHE_PIECE);
    struct zc_cache *c = ct_open(&cfg);
    bool all = false;
    struct zc_cobj *o[3];
    unsigned own = 0, copies = 0;
    zc_cache_on_spare(c, spare_two, &all, 0);
    for (unsigned n = 0; n < 3; n++)
        assert_int_equal(ct_hold(c, n, SIZE, &o[n]), 0);
    for (uint32_t i = 0; i < SIZE / ZC_MIB; i++) {
        for (unsigned n = 0; n < 3; n++) {
            bool copy = spare_two(&all, ct_id(n, SIZE), i * ZC_MIB);
            *(copy ? &copies : &own) += pieces_put(c, o[n], i) >= 0;
        }
    }
    assert_int_equal(own, 3 * PIECE_CHUNKS);
    assert_in_range(copies, PIECE_CHUNKS / 2, PIECE_CHUNKS);
    for (unsigned n = 0; n < 3; n++)
        zc_cobj_release(c, o[n]);
    zc_cache_close(c);
}

/* A mapped backing file gets no holes, so the mapping keeps its correct data. */
static void test_mapped_files_are_not_cut(void **state)
{
    struct zc_cache_config cfg = pieces_config(*state, 4 * ZC_CACHE_PIECE);
    struct zc_cache *c = ct_open(&cfg);
    bool all = false;
    struct zc_cobj *o;
    zc_cache_on_spare(c, spare_two, &all, 0);
    assert_int_equal(pieces_fill(c, 0), PIECES * PIECE_CHUNKS);
    assert_int_equal(zc_cache_pin_complete(c, ct_id(0, SIZE), &o), 1);
    char name[64];
    snprintf(name, sizeof(name), "/proc/self/fd/%d", zc_cobj_fd(o));
    int fd = open(name, O_RDONLY | O_CLOEXEC);
    uint8_t *map = mmap(NULL, SIZE, PROT_READ, MAP_SHARED, fd, 0);
    assert_true(map != MAP_FAILED);
    close(fd);
    zc_cobj_release(c, o);
    pieces_fill(c, 1);
    uint8_t *buf = malloc(ZC_MIB);
    assert_non_null(buf);
    for (uint32_t i = 0; i < SIZE / ZC_MIB; i++) {
        memset(buf, (int)i + 1, ZC_MIB);
        assert_memory_equal(map + i * ZC_MIB, buf, ZC_MIB);
    }
    munmap(map, SIZE);
    free(buf);
    assert_true(zc_cache_has(c, ct_id(0, SIZE)));
    zc_cache_close(c);
}

/* A retained piece stays although another node owns it, and the rest of its object gives way. */
static void test_only_retained_pieces_survive_a_writer(void **state)
{
    bool all = false;
    struct zc_cache_config cfg = pieces_config(*state, SIZE + ZC_CACHE_PIECE);
    struct zc_cache *c = ct_open(&cfg);
    struct zc_retained piece = {.id = ct_id(1, SIZE), .bytes = ZC_CACHE_PIECE};
    piece.piece = spare_two(&all, piece.id, 0) ? 0 : 1;
    assert_int_equal(pieces_fill(c, 1), PIECES * PIECE_CHUNKS);
    zc_cache_on_spare(c, spare_two, &all, 0);
    zc_cache_retain(c, &piece, 1);

    assert_int_equal(zc_cache_reserve_external(c, SIZE), 0);
    assert_int_equal(zc_cache_reserve_external(c, ZC_MIB), -ENOSPC);
    assert_int_equal(zc_cache_piece_bytes(c, &piece), ZC_CACHE_PIECE);
    assert_int_equal(pieces_left(c, 1, false), PIECE_CHUNKS);
    assert_int_equal(zc_cache_retain_losses(c), 0);

    zc_cache_retain(c, NULL, 0);
    assert_int_equal(zc_cache_reserve_external(c, ZC_MIB), 0);
    zc_cache_release_external(c, SIZE + ZC_MIB);
    zc_cache_close(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(test_only_retained_pieces_survive_a_writer),
        CT_TEST(test_own_pieces_stay),
        CT_TEST(test_own_pieces_go_one_by_one),
        CT_TEST(test_blocks_go_before_own_pieces),
        CT_TEST(test_copies_in_open_files_leave_space),
        CT_TEST(test_mapped_files_are_not_cut),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
