/* SPDX-License-Identifier: Apache-2.0 */
/* Step-by-step tests of reading a file while it is renamed in the store. */
#include "fetchtest.h"
#include "unit.h"

#include <errno.h>
#include <string.h>

static struct zc_object *open_at(struct ft_world *w, const char *path, const char *version)
{
    struct zc_object *o;
    assert_int_equal(zc_object_open(w->fetch, w->src, path, version, FT_SIZE, &o), 0);
    return o;
}

static void renamed(struct ft_world *w, const char *from, const char *to, const char *version)
{
    const struct zc_fetch_file was = {from, "v", FT_SIZE}, now = {to, version, FT_SIZE};
    zc_fetch_renamed(w->fetch, w->src, &was, &now);
}

/* Asserts that GET number i is the latest request and is for this path and version. */
static void asks(struct ft_world *w, unsigned i, const char *path, const char *version)
{
    assert_int_equal(w->s->n, i + 1);
    assert_string_equal(w->s->get[i]->path, path);
    assert_string_equal(w->s->get[i]->version, version);
}

/* The point in the rename at which the first GET fails with "not found". */
enum when { BEFORE_THE_NAME_IS_KNOWN, BEFORE_THE_END, AFTER_THE_END, WHEN };

static void test_a_reader_goes_on(void **state)
{
    static const struct {
        const char *path, *from, *to, *now;
        bool told; /* the file itself is renamed, and gets a new version */
    } ways[] = {{"a", "a", "b", "b", true},
                {"a", "a", "b", "b", false},
                {"d/e/f", "d", "x/y", "x/y/e/f", false},
                {"d/e/f", "d", "x/y", "x/y/e/f", true},
                {"a", "a", "a", "a", true}}; /* chmod */
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ways) * WHEN; i++) {
        struct ft_world w;
        struct ft_want x;
        const char *path = ways[i / WHEN].path, *now = ways[i / WHEN].now;
        bool told = ways[i / WHEN].told;
        enum when when = i % WHEN;
        ft_open(&w, 0);
        struct zc_object *o = open_at(&w, path, "v");
        struct zc_fetch_move *m =
            zc_fetch_move_begin(w.fetch, w.src, ways[i / WHEN].from, ways[i / WHEN].to);
        assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, false), 0);
        asks(&w, 0, path, "v");
        if (when == BEFORE_THE_NAME_IS_KNOWN)
            ft_end(&w, 0, -ESTALE);
        if (told)
            renamed(&w, path, now, "w");
        if (when == BEFORE_THE_END)
            ft_end(&w, 0, -ESTALE);
        assert_int_equal(x.done, 0);
        zc_fetch_move_end(w.fetch, m);
        if (when == AFTER_THE_END)
            ft_end(&w, 0, -ESTALE);
        if (!told && when != AFTER_THE_END) { /* the rename might still fail */
            asks(&w, 1, path, "v");
            ft_end(&w, 1, -ESTALE);
        }
        asks(&w, w.s->n - 1, now, told ? "w" : "v");
        assert_int_equal(x.done, 0);
        ft_serve_all(&w);
        assert_true(x.done == 1 && x.err == 0 && ft_good(o, 0, CT_CHUNK));
        zc_object_close(o);
        ft_close(&w);
    }
}

/* A request from another node may still use the file's old path. */
static void test_who_comes_by_a_former_name(void **state)
{
    struct ft_world w;
    struct ft_want x;
    ft_open(&w, 0);
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "d", "e"));
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "e/f", "g"));
    struct zc_object *o = open_at(&w, "d/f", "v");
    assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, false), 0);
    ft_end(&w, 0, -ESTALE);
    asks(&w, 1, "e/f", "v");
    ft_end(&w, 1, -ESTALE);
    asks(&w, 2, "g", "v");
    /* Another client has replaced the file. */
    ft_end(&w, 2, -ESTALE);
    assert_true(x.done == 1 && x.err == -ESTALE && zc_object_stale(o));
    assert_int_equal(w.s->n, 3);
    zc_object_close(o);
    ft_close(&w);
}

/* Log rotation: the reader has the first of two files that had the same name. */
static void test_who_has_missed_two_moves(void **state)
{
    struct ft_world w;
    struct ft_want x;
    ft_open(&w, 0);
    struct zc_object *o = open_at(&w, "log", "v");
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "log", "log.1"));
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "log.1", "log.2"));
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "log", "log.1"));
    assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, false), 0);
    ft_end(&w, 0, -ESTALE);
    asks(&w, 1, "log.1", "v");
    ft_end(&w, 1, -ESTALE);
    asks(&w, 2, "log.2", "v");
    ft_serve_all(&w);
    assert_true(x.done == 1 && x.err == 0 && ft_good(o, 0, CT_CHUNK));
    zc_object_close(o);
    ft_close(&w);
}

/* A rename replaces a file that has identical contents, and both files have readers. */
static void test_in_place_of_an_equal_one(void **state)
{
    struct ft_world w;
    struct ft_want x, y;
    ft_open(&w, 0);
    struct zc_object *a = open_at(&w, "a", "v"), *b = open_at(&w, "b", "v");
    renamed(&w, "a", "b", "v");
    assert_int_equal(ft_want(a, &x, 0, CT_CHUNK, false), 0);
    asks(&w, 0, "b", "v");
    assert_int_equal(ft_want(b, &y, 0, CT_CHUNK, false), 0);
    ft_serve_all(&w);
    assert_true(x.done == 1 && x.err == 0 && ft_good(a, 0, CT_CHUNK));
    assert_true(y.done == 1 && y.err == 0 && ft_good(b, 0, CT_CHUNK));
    zc_object_close(a);
    zc_object_close(b);
    ft_close(&w);
}

/* Another node requests a file by its old path while a local process reads it. Both share one
 * cached file, and closing the first must not affect the second. */
static void test_one_file_by_two_names(void **state)
{
    struct ft_world w;
    struct ft_want x, y;
    struct zc_object *other;
    ft_open(&w, 0);
    struct zc_object *o = open_at(&w, "a", "v");
    assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, true), 0);
    ft_feed(&w, 0, 100);
    ft_end(&w, 0, -EIO);
    renamed(&w, "a", "b", "v");
    assert_int_equal(zc_object_open_background(w.fetch, w.src, "a", "v", FT_SIZE, &other), 0);
    assert_int_equal(ft_want(other, &y, 0, FT_SIZE, false), 0);
    ft_serve_all(&w);
    assert_true(y.done == 1 && y.err == 0 && ft_good(other, 0, FT_SIZE));
    zc_object_close(o);
    assert_true(ft_good(other, 0, FT_SIZE));
    zc_object_close_background(other);
    o = open_at(&w, "b", "v");
    assert_true(zc_object_complete(o) && ft_good(o, 0, FT_SIZE));
    zc_object_close(o);
    ft_close(&w);
}

/* Waiting readers fail if the mount shuts down, or the source is removed, before the rename
 * completes. */
static void test_nobody_waits_for_ever(void **state)
{
    for (int source = 0; source < 2; source++) {
        struct ft_world w;
        struct ft_want x;
        ft_open(&w, 0);
        struct zc_object *o = open_at(&w, "a", "v");
        struct zc_fetch_move *m = zc_fetch_move_begin(w.fetch, w.src, "a", "b");
        assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, false), 0);
        ft_end(&w, 0, -ESTALE);
        assert_int_equal(x.done, 0);
        if (source)
            assert_int_equal(zc_fetch_src_close(w.src, true), 0);
        else
            zc_fetch_shutdown(w.fetch);
        assert_true(x.done == 1 && x.err == (source ? -ESTALE : -ESHUTDOWN));
        zc_fetch_move_end(w.fetch, m);
        zc_object_close(o);
        ft_close(&w);
    }
}

/* More renames follow than the fetcher remembers, while the reader is idle. */
static void test_an_open_file_outlasts_the_recent_renames(void **state)
{
    struct ft_world w;
    struct ft_want x;
    ft_open(&w, 0);
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "d/f", "earlier file"));
    struct zc_object *o = open_at(&w, "d/f", "v");
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "d", "e"));
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "e/f", "g"));
    for (unsigned i = 0; i < 100; i++)
        zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "d/f", "later file"));
    zc_fetch_move_end(w.fetch, zc_fetch_move_begin(w.fetch, w.src, "g", "h"));
    assert_false(zc_fetch_knows_move(w.fetch, "script:", "e/f"));
    assert_int_equal(ft_want(o, &x, 0, CT_CHUNK, false), 0);
    asks(&w, 0, "d/f", "v");
    ft_end(&w, 0, -ESTALE);
    asks(&w, 1, "g", "v");
    ft_end(&w, 1, -ESTALE);
    asks(&w, 2, "h", "v");
    ft_serve_all(&w);
    assert_true(x.done == 1 && x.err == 0 && ft_good(o, 0, CT_CHUNK));
    zc_object_close(o);
    ft_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_reader_goes_on),
        cmocka_unit_test(test_who_comes_by_a_former_name),
        cmocka_unit_test(test_who_has_missed_two_moves),
        cmocka_unit_test(test_in_place_of_an_equal_one),
        cmocka_unit_test(test_one_file_by_two_names),
        cmocka_unit_test(test_nobody_waits_for_ever),
        cmocka_unit_test(test_an_open_file_outlasts_the_recent_renames),
    };
    return FT_RUN_TESTS(tests);
}
