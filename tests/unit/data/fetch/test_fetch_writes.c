/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the system calls that write downloaded data to the backing file. */
#include "fetchtest.h"
#include "unit.h"

#include <errno.h>
#include <sys/uio.h>
#include <unistd.h>

#define BLOCK (CT_CHUNK / 64)
#define BLOCKS ((FT_SIZE + BLOCK - 1) / BLOCK)

static struct disk {
    unsigned writes, unaligned;
    size_t most;      /* bytes that one call writes; 0: all */
    unsigned failing; /* the number of the call that fails, from 1; 0: none */
} disk;

/* Overrides the C library's function. */
ssize_t pwritev(int fd, const struct iovec *iov, int count, off_t off)
{
    size_t done = 0, most = disk.most ? disk.most : SIZE_MAX;
    if (++disk.writes == disk.failing) {
        errno = EIO;
        return -1;
    }
    for (int i = 0; i < count; i++) {
        size_t n = ZC_MIN(iov[i].iov_len, most - done);
        assert_int_equal(pwrite(fd, iov[i].iov_base, n, off + (off_t)done), n);
        done += n;
    }
    uint64_t end = (uint64_t)off + done;
    disk.unaligned += (uint64_t)off % BLOCK || (end % BLOCK && end != FT_SIZE);
    return (ssize_t)done;
}

/* Downloads the object, which arrives in pieces of the given size, and checks its data. Returns
 * whether it is cached afterwards. */
static bool download(uint64_t piece)
{
    struct ft_world w;
    struct ft_want x;
    ft_open(&w, 0);
    struct zc_object *o = ft_object(&w, "v");
    assert_int_equal(ft_want(o, &x, 0, FT_SIZE, true), 0);
    for (unsigned i = 0; i < w.s->n; i++) {
        const struct zc_req *get = w.s->get[i];
        int r = 0;
        while (r == 0 && w.s->fed[i] < get->len) {
            r = ft_feed(&w, i, ZC_MIN(piece, get->len - w.s->fed[i]));
            uint64_t whole = w.s->fed[i] - w.s->fed[i] % BLOCK;
            /* An event loop learns of a failed write only at its next call. */
            bool failed =
                r < 0 || (ft_on_event_loop && disk.failing && disk.writes == disk.failing);
            if (!failed && whole) /* a block is readable as soon as its last byte has arrived */
                assert_true(ft_good(o, get->off + whole - BLOCK, BLOCK));
        }
        ft_end(&w, i, r);
    }
    assert_true(x.done == 1 && x.err == 0);
    bool cached = zc_object_complete(o);
    if (cached)
        assert_true(ft_good(o, 0, FT_SIZE));
    zc_object_close(o);
    ft_close(&w);
    return cached;
}

static const uint64_t pieces[] = {100, BLOCK - 1, BLOCK, BLOCK + 1, 5 * BLOCK / 2, CT_CHUNK + 7};

static void test_only_whole_blocks_are_written(void **state)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(pieces); i++) {
        disk = (struct disk){0};
        assert_true(download(pieces[i]));
        assert_int_equal(disk.unaligned, 0);
        assert_in_range(disk.writes, 1, ZC_MIN(BLOCKS, FT_SIZE / pieces[i] + 8));
    }
}

static void test_short_writes_are_continued(void **state)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(pieces); i++) {
        disk = (struct disk){.most = BLOCK / 3};
        assert_true(download(pieces[i]));
    }
}

static void test_a_failed_write_does_not_fail_the_read(void **state)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(pieces); i++) {
        disk = (struct disk){.failing = 2};
        assert_false(download(pieces[i]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_whole_blocks_are_written),
        cmocka_unit_test(test_short_writes_are_continued),
        cmocka_unit_test(test_a_failed_write_does_not_fail_the_read),
    };
    return FT_RUN_TESTS(tests);
}
