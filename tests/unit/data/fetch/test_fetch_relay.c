/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the order, alignment and errors of the callbacks that a relay moves to its thread. */
#include "base/shared_buf.h"
#include "base/thread.h"
#include "data/fetch/disk/relay.h"
#include "unit.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define UNIT ((size_t)64 << 10) /* so that a download has several pieces */
#define LENGTH (10 * UNIT + 7)

struct download {
    struct relay relay;
    _Atomic size_t received;
    size_t fails_at;
    unsigned violations, ends;
    bool described;
    const void *first; /* the address of the first bytes */
    int err;
    uint8_t bytes[LENGTH];
};

static void on_metadata(struct relay *r, const char *lines)
{
    zc_container_of(r, struct download, relay)->described = strcmp(lines, "a: b") == 0;
}

static int on_data(struct relay *r, const void *data, size_t n)
{
    struct download *d = zc_container_of(r, struct download, relay);
    d->violations += zc_thread_is_event_loop() || !d->described || d->ends || d->received % UNIT ||
                     d->received > d->fails_at;
    if (!d->first)
        d->first = data;
    memcpy(d->bytes + d->received, data, n);
    d->received += n;
    return d->received > d->fails_at ? -EIO : 0;
}

static void on_done(struct relay *r, int err)
{
    struct download *d = zc_container_of(r, struct download, relay);
    d->ends++;
    d->err = err;
}

/* Whole units must arrive even if the store sends nothing more. */
static void await_units(const struct download *d, size_t sent)
{
    while (d->received < sent / UNIT * UNIT && d->received <= d->fails_at)
        usleep(100);
}

static void callbacks_run_in_order_on_whole_units(void **state)
{
    static const struct relay_ops ops = {on_metadata, on_data, on_done};
    static const struct {
        size_t step, sent, fails_at, received;
        int store_err, err;
    } cases[] = {
        {1, LENGTH, LENGTH, LENGTH, 0, 0},
        {UNIT, LENGTH, LENGTH, LENGTH, 0, 0},
        {3 * UNIT - 1, LENGTH, LENGTH, LENGTH, 0, 0},
        {LENGTH, LENGTH, LENGTH, LENGTH, 0, 0},
        {5, 2 * UNIT + 9, LENGTH, 2 * UNIT, -ECONNRESET, -ECONNRESET},
        {5, LENGTH, UNIT, 2 * UNIT, 0, -EIO},
    };
    uint8_t bytes[LENGTH];
    for (size_t i = 0; i < LENGTH; i++)
        bytes[i] = (uint8_t)(i % 251);
    zc_thread_mark_event_loop();
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct relay_pool *pool = relay_pool_new(1);
        struct download d = {.relay = {.ops = &ops,
                                       .thread = relay_pool_thread(pool, 3),
                                       .len = LENGTH,
                                       .unit = UNIT},
                             .fails_at = cases[i].fails_at};
        relay_metadata(&d.relay, "a: b");
        for (size_t at = 0; at < cases[i].sent; at += cases[i].step) {
            await_units(&d, at);
            relay_data(&d.relay, bytes + at, ZC_MIN(cases[i].step, cases[i].sent - at));
        }
        relay_done(&d.relay, cases[i].store_err);
        relay_pool_free(pool);
        assert_int_equal(d.violations, 0);
        assert_int_equal(d.ends, 1);
        assert_int_equal(d.err, cases[i].err);
        assert_int_equal(d.received, cases[i].received);
        assert_memory_equal(d.bytes, bytes, d.received);
    }
}

/* The sender refills its buffer at once, as the body of a peer's response does. */
static void whole_pieces_of_an_offered_buffer_are_not_copied(void **state)
{
    static const struct relay_ops ops = {on_metadata, on_data, on_done};
    static const size_t steps[] = {UNIT, 4 * UNIT, 5 * UNIT - 1, LENGTH};
    zc_thread_mark_event_loop();
    for (size_t i = 0; i < ZC_ARRAY_SIZE(steps); i++) {
        struct relay_pool *pool = relay_pool_new(1);
        struct download d = {.relay = {.ops = &ops,
                                       .thread = relay_pool_thread(pool, 0),
                                       .len = LENGTH,
                                       .unit = UNIT},
                             .fails_at = LENGTH};
        struct zc_shared_buf *buffer = NULL;
        uintptr_t first = 0;
        relay_metadata(&d.relay, "a: b");
        for (size_t at = 0; at < LENGTH; at += steps[i]) {
            size_t n = ZC_MIN(steps[i], LENGTH - at);
            assert_true(zc_shared_buf_renew(&buffer, n));
            first = at ? first : (uintptr_t)buffer->data;
            for (size_t j = 0; j < n; j++)
                buffer->data[j] = (uint8_t)((at + j) % 251);
            zc_shared_buf_offer(buffer);
            assert_int_equal(relay_data(&d.relay, buffer->data, n), 0);
            zc_shared_buf_offer(NULL);
        }
        relay_done(&d.relay, 0);
        relay_pool_free(pool);
        assert_int_equal(d.violations, 0);
        assert_int_equal(d.received, LENGTH);
        assert_int_equal((uintptr_t)d.first == first, steps[i] >= 4 * UNIT);
        for (size_t j = 0; j < LENGTH; j++)
            assert_int_equal(d.bytes[j], j % 251);
        assert_int_equal(buffer->refs, 1);
        zc_shared_buf_unref(buffer);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(callbacks_run_in_order_on_whole_units),
        cmocka_unit_test(whole_pieces_of_an_offered_buffer_are_not_copied),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
