/* SPDX-License-Identifier: Apache-2.0 */
/* Tests for applications that open a file, read one record and close the file, for every record. */
#include "base/state.h"
#include "fetchtest.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define BLOCK (CT_CHUNK / 64)
#define PAGE 4096

/* Opens the object, reads these bytes and closes it. Returns the number of GETs. */
static unsigned visit(struct ft_world *w, uint64_t off, size_t len)
{
    struct ft_want x;
    unsigned before = w->s->n;
    struct zc_object *o = ft_object(w, "v");
    int r = ft_want(o, &x, off, len, true);
    /* The reader closes the file as soon as it has its data, while other data may still be in
     * flight. */
    for (unsigned i = before; r == 0 && !x.done; i++)
        ft_serve(w, i);
    assert_true(r == 1 || (r == 0 && x.done == 1 && x.err == 0));
    assert_true(ft_good(o, off, len));
    zc_object_close(o);
    ft_serve_all(w);
    return w->s->n - before;
}

/* A second process, which opens the file while the first one is closing it. */
static struct other {
    struct ft_world *w;
    struct zc_object *o;
    pthread_t thread;
    _Atomic bool read, armed;
    struct zc_fetch *upgrades; /* if set, the fetcher whose state is saved during the close */
} other;

static void other_upgrades(struct zc_fetch *f)
{
    struct zc_state s;
    assert_int_equal(zc_state_save(&s), 0);
    zc_fetch_state(f, &s);
    assert_int_equal(s.err, 0);
    zc_state_end(&s);
}

static void *other_main(void *arg)
{
    struct ft_want x;
    other.o = ft_object(other.w, "v");
    ft_want(other.o, &x, 0, CT_CHUNK, true);
    ft_serve_all(other.w);
    other.read = true;
    return NULL;
}

/* Intercepts the hole punching during a close, and first lets the second process run. If that
 * process blocks on the close, the close continues. */
int fallocate(int fd, int mode, off_t off, off_t len)
{
    struct zc_fetch *f = other.upgrades;
    other.upgrades = NULL;
    if (f)
        other_upgrades(f);
    if (atomic_exchange(&other.armed, false)) {
        pthread_create(&other.thread, NULL, other_main, NULL);
        for (unsigned i = 0; i < 100 && !other.read; i++)
            usleep(1000);
    }
    return (int)syscall(SYS_fallocate, fd, mode, off, len);
}

static void test_an_open_during_a_close(void **state)
{
    struct ft_world w;
    struct ft_want x;
    ft_open(&w, 0);
    struct zc_object *o = ft_object(&w, "v");
    assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, true), 0);
    ft_feed(&w, 0, 100);
    ft_end(&w, 0, -EIO);
    other.w = &w;
    other.armed = true;
    zc_object_close(o);
    assert_false(other.armed);
    pthread_join(other.thread, NULL);
    assert_true(ft_good(other.o, 0, CT_CHUNK));
    zc_object_close(other.o);
    ft_close(&w);
}

/* Saving the open files for a handover must not reopen a file that is being closed. */
static void test_an_upgrade_during_a_close(void **state)
{
    struct ft_world w;
    struct ft_want x;
    ft_open(&w, 0);
    struct zc_object *o = ft_object(&w, "v");
    assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, true), 0);
    ft_feed(&w, 0, 100);
    ft_end(&w, 0, -EIO);
    other.upgrades = w.fetch;
    zc_object_close(o);
    assert_null(other.upgrades);
    visit(&w, 0, BLOCK);
    ft_close(&w);
}

static void test_each_record_comes_once(void **state)
{
    struct ft_world w;
    struct zc_fetch_stats st;
    const uint64_t record = 3000;
    ft_open(&w, 0);
    for (unsigned i = 0; i < FT_SIZE / record; i += 2)
        visit(&w, i * record, record);
    unsigned gets = w.s->n;
    for (unsigned i = 0; i < FT_SIZE / record; i += 2)
        assert_int_equal(visit(&w, i * record, record), 0);
    assert_int_equal(w.s->n, gets);
    /* Once a quarter of a chunk was read, the rest was fetched, although each reader closed the
     * file. */
    assert_in_range(gets, 4, 40);
    assert_int_equal(visit(&w, 0, FT_SIZE - 5000), 0);
    visit(&w, FT_SIZE - 5000, 5000);
    zc_fetch_get_stats(w.fetch, &st);
    assert_int_equal(st.store_bytes, FT_SIZE);
    struct zc_object *o = ft_object(&w, "v");
    assert_true(zc_object_complete(o) && ft_good(o, 0, FT_SIZE));
    zc_object_close(o);
    assert_int_equal(w.s->cancels, 0);
    ft_close(&w);
}

/* Blocks are charged by their disk usage, and are evicted with their object. */
static void test_they_are_charged_and_evicted(void **state)
{
    struct ft_world w;
    ft_open(&w, 0);
    assert_int_equal(visit(&w, 100, 10), 1);
    assert_int_equal(ct_stats(w.cache).used_bytes, PAGE);
    assert_int_equal(visit(&w, CT_CHUNK + 100, 10), 1);
    assert_int_equal(visit(&w, CT_CHUNK + 2 * BLOCK, 10), 1); /* in the same disk page */
    assert_int_equal(ct_stats(w.cache).used_bytes, 2 * PAGE);
    struct zc_object *o = ft_object(&w, "v");
    struct zc_objid id = zc_object_id(o);
    zc_object_close(o);
    assert_int_equal(ct_stats(w.cache).used_bytes, 2 * PAGE);
    assert_int_equal(zc_cache_evict(w.cache, id), 2 * PAGE);
    assert_int_equal(ct_stats(w.cache).used_bytes, 0);
    assert_int_equal(visit(&w, 100, 10), 1);
    /* Reading the whole file after parts of it charges nothing twice. */
    visit(&w, 0, FT_SIZE);
    assert_int_equal(ct_stats(w.cache).used_bytes, (FT_SIZE + PAGE - 1) / PAGE * PAGE);
    assert_int_equal(ct_stats(w.cache).complete, 1);
    ft_close(&w);
}

/* A GET that is cut off inside a block leaves no unaccounted data on disk. */
static void test_what_broke_off_is_removed(void **state)
{
    struct ft_world w;
    struct ft_want x;
    struct stat st;
    ft_open(&w, 0);
    struct zc_object *o = ft_object(&w, "v");
    assert_int_equal(ft_want(o, &x, 0, 40 * BLOCK, true), 0);
    assert_int_equal(ft_feed(&w, 0, 32 * BLOCK + 10), 0);
    int fd = dup(zc_object_fd(o));
    assert_true(zc_object_cancel_waiter(o, &x.w));
    ft_end(&w, 0, -ECANCELED);
    zc_object_close(o);
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(st.st_blocks * 512, 32 * BLOCK);
    assert_int_equal(ct_stats(w.cache).used_bytes, 32 * BLOCK);
    close(fd);
    assert_int_equal(visit(&w, 0, 32 * BLOCK), 0);
    ft_close(&w);
}

/* The index does not record blocks, so the next daemon finds only whole chunks on disk. */
static void test_the_next_daemon_has_whole_chunks(void **state)
{
    struct ft_world w;
    char *dir = ct_mkdir();
    ft_open_at(&w, strdup(dir), 0);
    visit(&w, 0, CT_CHUNK);
    visit(&w, 2 * CT_CHUNK, 10);
    struct zc_object *o = ft_object(&w, "v"), *only_parts;
    int fd = dup(zc_object_fd(o));
    zc_object_close(o);
    assert_int_equal(zc_object_open(w.fetch, w.src, "b", "v", FT_SIZE, &only_parts), 0);
    struct ft_want x;
    assert_int_equal(ft_want(only_parts, &x, 0, 10, true), 0);
    ft_serve_all(&w);
    zc_object_close(only_parts);
    assert_int_equal(ct_stats(w.cache).objects, 2);
    zc_fetch_free(w.fetch);
    zc_cache_close(w.cache);
    zc_backend_free(&w.s->be);
    free(w.dir);

    struct stat st;
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(st.st_blocks * 512, CT_CHUNK);
    close(fd);
    ft_open_at(&w, dir, 0);
    assert_int_equal(ct_stats(w.cache).objects, 1);
    assert_int_equal(ct_stats(w.cache).used_bytes, CT_CHUNK);
    assert_int_equal(visit(&w, 0, CT_CHUNK), 0);
    assert_int_equal(visit(&w, 2 * CT_CHUNK, 10), 1);
    ft_close(&w);
}

/* The memory for an object's chunk state is proportional to the data read, not to the object's
 * size. */
static void test_a_huge_object_costs_what_is_read(void **state)
{
    const uint64_t size = (uint64_t)1 << 36; /* a million chunks */
    struct ft_world w;
    struct ft_want x;
    struct zc_object *o[20];
    unsigned long before, after;
    ft_open(&w, 0);
    FILE *f = fopen("/proc/self/statm", "r");
    assert_int_equal(fscanf(f, "%*u %lu", &before), 1);
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(o); i++) {
        char name[8] = {(char)('a' + i)};
        assert_int_equal(zc_object_open(w.fetch, w.src, name, "v", size, &o[i]), 0);
        assert_int_equal(ft_want(o[i], &x, size / 3, 10, true), 0);
        ft_serve_all(&w);
        assert_true(x.done == 1 && x.err == 0 && ft_good(o[i], size / 3, 10));
    }
    assert_int_equal(fseek(f, 0, SEEK_SET), 0);
    assert_int_equal(fscanf(f, "%*u %lu", &after), 1);
    fclose(f);
    assert_true(after < before + 16 * ZC_MIB / (unsigned long)sysconf(_SC_PAGESIZE));
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(o); i++)
        zc_object_close(o[i]);
    ft_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_record_comes_once),
        cmocka_unit_test(test_they_are_charged_and_evicted),
        cmocka_unit_test(test_what_broke_off_is_removed),
        cmocka_unit_test(test_the_next_daemon_has_whole_chunks),
        cmocka_unit_test(test_a_huge_object_costs_what_is_read),
    };
    /* These need a partly written block, which the disk threads never receive. */
    const struct CMUnitTest torn[] = {
        cmocka_unit_test(test_an_open_during_a_close),
        cmocka_unit_test(test_an_upgrade_during_a_close),
    };
    return cmocka_run_group_tests(torn, NULL, NULL) || FT_RUN_TESTS(tests);
}
