/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of reads and read-ahead through the memory pool, for files that do not fit into the
 * cache. */
#include "data/fetch/internal.h"
#include "fetchtest.h"
#include "unit.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

#define BLOCK (CT_CHUNK / 64)
#define SIZE (400 * CT_CHUNK)
#define POOL (4 * CT_CHUNK) /* the memory pool size that fetchtest.c configures */

static void open_large(struct ft_world *w, struct zc_object **o)
{
    ft_open(w, CT_CHUNK / 2);
    assert_int_equal(zc_object_open(w->fetch, w->src, "a", "v", SIZE, o), 0);
}

static uint64_t memory_peak(struct ft_world *w)
{
    struct zc_fetch_stats st;
    zc_fetch_get_stats(w->fetch, &st);
    return st.peak_memory_bytes;
}

/* A reader that reads its data inside the completion callback, as FUSE does. */
struct reader {
    struct ft_want want;
    struct zc_object *o;
    uint64_t off;
    size_t len;
    bool good;
};

static void reader_done(struct zc_waiter *w, int err)
{
    struct reader *r = zc_container_of(zc_container_of(w, struct ft_want, w), struct reader, want);
    r->want.done++;
    r->want.err = err;
    r->good = err == 0 && ft_good(r->o, r->off, r->len);
}

static int reader_ask(struct reader *r, struct zc_object *o, uint64_t off, size_t len)
{
    *r = (struct reader){.want.w.done = reader_done, .o = o, .off = off, .len = len};
    return zc_object_request(o, off, len, true, ZC_PRIO_DEMAND, &r->want.w);
}

static void test_readers_take_turns(void **state)
{
    struct ft_world w;
    struct zc_object *o;
    struct reader r[40];
    open_large(&w, &o);
    for (unsigned i = 0; i < 40; i++)
        assert_int_equal(reader_ask(&r[i], o, 2 * i * CT_CHUNK, 40 * BLOCK), 0);
    assert_int_equal(w.s->n, POOL / (40 * BLOCK)); /* the others wait */
    assert_true(zc_object_cancel_waiter(o, &r[20].want.w));
    for (unsigned i = 0; i < w.s->n; i++)
        ft_serve(&w, i);
    assert_int_equal(w.s->n, 39);
    for (unsigned i = 0; i < 40; i++)
        assert_true(i == 20 ? r[i].want.done == 0 : r[i].want.done == 1 && r[i].good);
    assert_true(memory_peak(&w) <= POOL);
    zc_object_close(o);
    ft_close(&w);
}

/* Every reader makes progress even if each request is at least as large as the memory pool. */
static void test_nobody_waits_for_ever(void **state)
{
    struct ft_world w;
    struct zc_object *o;
    struct reader r[6];
    open_large(&w, &o);
    for (unsigned i = 0; i < 6; i++)
        assert_int_equal(reader_ask(&r[i], o, 9 * i * CT_CHUNK, POOL + CT_CHUNK), 0);
    assert_int_equal(w.s->n, 4); /* only the first reader's GETs */
    for (unsigned i = 0; i < w.s->n; i++)
        ft_serve(&w, i);
    for (unsigned i = 0; i < 6; i++)
        assert_true(r[i].want.done == 1 && r[i].good);
    assert_int_equal(memory_peak(&w), POOL + CT_CHUNK);
    zc_object_close(o);
    ft_close(&w);
}

/* Read-ahead fits into the pool, stays there until it is read, and is downloaded only once. */
static void test_ahead_of_a_reader_each_byte_comes_once(void **state)
{
    struct ft_world w;
    struct zc_object *o;
    struct zc_fetch_stats st;
    struct reader r, other;
    const uint64_t end = 40 * CT_CHUNK, step = 8 * BLOCK;
    open_large(&w, &o);
    zc_object_prefetch(o, 0, end / 2, ZC_PRIO_AHEAD);
    zc_object_prefetch(o, end / 2, end / 2, ZC_PRIO_AHEAD);
    assert_int_equal(w.s->n, 3); /* a quarter of the pool is reserved for waiting readers */
    for (uint64_t off = 0; off < end; off += step) {
        if (reader_ask(&r, o, off, step) == 1)
            assert_true(ft_good(o, off, step));
        ft_serve_all(&w);
        assert_true(!r.want.done || r.good);
        if (off == 10 * step) /* a second reader starts midway */
            assert_int_equal(reader_ask(&other, o, 2 * end, step), 0);
    }
    zc_fetch_get_stats(w.fetch, &st);
    assert_int_equal(st.store_bytes, end + step);
    assert_in_range(w.s->n, 40, 42);
    assert_true(st.peak_memory_bytes <= POOL);
    zc_object_close(o);
    ft_close(&w);
}

static void *shut_down(void *arg)
{
    zc_fetch_shutdown(((struct ft_world *)arg)->fetch);
    return NULL;
}

static void test_a_shutdown_tells_those_who_wait(void **state)
{
    struct ft_world w;
    struct zc_object *o;
    struct reader r[10];
    pthread_t t;
    open_large(&w, &o);
    for (unsigned i = 0; i < 10; i++)
        assert_int_equal(reader_ask(&r[i], o, 2 * i * CT_CHUNK, CT_CHUNK), 0);
    zc_object_prefetch(o, 100 * CT_CHUNK, 100 * CT_CHUNK, ZC_PRIO_AHEAD);
    unsigned gets = w.s->n;
    assert_int_equal(gets, 4);
    pthread_create(&t, NULL, shut_down, &w);
    for (unsigned i = 0; i < gets; i++) {
        while (!atomic_load(&w.s->get[i]->cancelled))
            sched_yield();
        ft_end(&w, i, -ECANCELED);
    }
    pthread_join(t, NULL);
    for (unsigned i = 0; i < 10; i++)
        assert_true(r[i].want.done == 1 && r[i].want.err == -ESHUTDOWN);
    assert_int_equal(w.s->n, gets);
    zc_object_close(o);
    ft_close(&w);
}

/* Closing a file cancels its queued read-ahead. */
static void test_a_close_ends_what_waits_ahead(void **state)
{
    struct ft_world w;
    struct zc_object *o;
    open_large(&w, &o);
    zc_object_prefetch(o, 0, SIZE, ZC_PRIO_AHEAD);
    assert_int_equal(w.s->n, 3);
    zc_object_close(o);
    for (unsigned i = 0; i < 3; i++)
        ft_end(&w, i, -ECANCELED);
    assert_int_equal(w.s->n, 3);
    assert_int_equal(w.fetch->nturns, 0);
    ft_close(&w);
}

/* A warm request that is restarted while readers use the whole pool fails for lack of space instead
 * of waiting. */
static void test_who_warms_the_cache_gets_no_turn(void **state)
{
    struct ft_world w;
    struct zc_object *o;
    struct reader r[3], warm = {.want.w.done = reader_done, .len = CT_CHUNK};
    open_large(&w, &o);
    warm.o = o;
    assert_int_equal(zc_object_request(o, 0, CT_CHUNK, true, ZC_PRIO_WARM, &warm.want.w), 0);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(reader_ask(&r[i], o, 2 * (i + 1) * CT_CHUNK, CT_CHUNK), 0);
    assert_int_equal(w.s->n, 4);
    ft_end(&w, 0, -ECANCELED);
    assert_true(warm.want.done == 1 && warm.want.err == -ENOSPC);
    ft_serve_all(&w);
    for (unsigned i = 0; i < 3; i++)
        assert_true(r[i].want.done == 1 && r[i].good);
    zc_object_close(o);
    ft_close(&w);
}

/* A request is restarted while the pool is full, and is split in two because its middle is already
 * in flight. No reader waits for the first part, but one waits for the second part. */
static void test_a_request_in_two_parts(void **state)
{
    for (enum zc_prio prio = ZC_PRIO_DEMAND; prio <= ZC_PRIO_AHEAD; prio++) {
        struct ft_world w;
        struct zc_object *o;
        struct reader r[5], late = {.want.w.done = reader_done, .off = 60 * BLOCK, .len = BLOCK};
        open_large(&w, &o);
        late.o = o;
        assert_int_equal(reader_ask(&r[0], o, 10 * BLOCK, BLOCK), 0);
        for (unsigned i = 1; i < 4; i++)
            assert_int_equal(reader_ask(&r[i], o, 2 * i * CT_CHUNK, CT_CHUNK), 0);
        assert_int_equal(reader_ask(&r[4], o, 8 * CT_CHUNK, 60 * BLOCK), 0);
        assert_int_equal(w.s->n, 5);
        pthread_mutex_lock(&o->shared->lock); /* the reader has found its data in flight */
        fetch_await(o, late.off, late.len, ZC_PRIO_DEMAND, &late.want.w);
        pthread_mutex_unlock(&o->shared->lock);
        assert_int_equal(fetch_start(o, 0, CT_CHUNK, prio, 0), -EBUSY);
        ft_serve_all(&w);
        assert_true(late.want.done == 1 && late.good);
        for (unsigned i = 0; i < 5; i++)
            assert_true(r[i].want.done == 1 && r[i].good);
        zc_object_close(o);
        ft_close(&w);
    }
}

static void test_read_ahead_leaves_a_bounded_reserve_for_readers(void **state)
{
    static const struct {
        uint64_t pool, read_ahead;
    } rows[] = {{64 * ZC_MIB, 48 * ZC_MIB},
                {ZC_GIB, 768 * ZC_MIB},
                {4 * ZC_GIB, 4 * ZC_GIB - 256 * ZC_MIB}};
    struct ft_world w;
    ft_open(&w, 0);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        pthread_mutex_lock(&w.fetch->lock);
        w.fetch->cfg.memory = rows[i].pool;
        bool fits = fetch_mem_admit(w.fetch, rows[i].read_ahead, false);
        bool more_fits = fetch_mem_admit(w.fetch, rows[i].read_ahead + 1, false);
        pthread_mutex_unlock(&w.fetch->lock);
        assert_true(fits);
        assert_false(more_fits);
    }
    ft_close(&w);
}

/* A thread may start a range long after it has chosen it, when the reader has already passed. */
static void test_consumed_blocks_are_fetched_only_for_a_new_pass(void **state)
{
    struct ft_world w;
    struct zc_object *o;
    struct reader r;
    open_large(&w, &o);
    for (unsigned pass = 0; pass < 3; pass++) {
        if (pass == 2) {
            zc_object_prefetch(o, 0, CT_CHUNK, ZC_PRIO_AHEAD);
            assert_int_equal(w.s->n, pass + 1);
        }
        assert_int_equal(reader_ask(&r, o, 0, CT_CHUNK), 0);
        ft_serve_all(&w);
        assert_true(r.good);
        pthread_mutex_lock(&w.fetch->lock);
        fetch_mem_admit(w.fetch, POOL, true); /* empties the pool */
        pthread_mutex_unlock(&w.fetch->lock);
        fetch_start(o, 0, BLOCK, ZC_PRIO_DEMAND, 0);
        fetch_start(o, 0, CT_CHUNK, ZC_PRIO_AHEAD, FETCH_SPECULATIVE | FETCH_MAY_QUEUE);
        assert_int_equal(w.s->n, pass + 1);
    }
    zc_object_close(o);
    ft_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_readers_take_turns),
        cmocka_unit_test(test_nobody_waits_for_ever),
        cmocka_unit_test(test_ahead_of_a_reader_each_byte_comes_once),
        cmocka_unit_test(test_a_shutdown_tells_those_who_wait),
        cmocka_unit_test(test_a_close_ends_what_waits_ahead),
        cmocka_unit_test(test_who_warms_the_cache_gets_no_turn),
        cmocka_unit_test(test_a_request_in_two_parts),
        cmocka_unit_test(test_read_ahead_leaves_a_bounded_reserve_for_readers),
        cmocka_unit_test(test_consumed_blocks_are_fetched_only_for_a_new_pass),
    };
    return FT_RUN_TESTS(tests);
}
