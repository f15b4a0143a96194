/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the limits that are derived from a machine's processors and memory. */
#include "config/options/limits.h"

#include "unit.h"

#include <errno.h>
#include <string.h>

#define MIB ZC_MIB
#define GIB ZC_GIB

static struct zc_mount_opts on_machine(uint64_t processors, uint64_t memory)
{
    struct zc_mount_opts o;
    zc_mount_opts_init(&o);
    o.machine = (struct zc_machine){processors, memory, .open_files = 524288};
    return o;
}

/* Derives the limits of a writable mount of n sources. */
static int derive(struct zc_mount_opts *o, bool scales, size_t n, struct zc_error *err)
{
    if (!o->max_connections)
        o->max_connections = zc_limits_connections(o, scales);
    struct zc_limits_sources sources = {
        .n = n, .connections = o->max_connections, .writable = true};
    return zc_limits_derive(o, &sources, err);
}

static struct zc_mount_opts derived(struct zc_mount_opts o, bool scales)
{
    assert_int_equal(derive(&o, scales, 1, &(struct zc_error){0}), 0);
    return o;
}

static void defaults_of_typical_machines(void **state)
{
    static const struct {
        uint64_t processors, memory;
        bool scales;
        uint64_t limits[11]; /* in the order of zc_limits, with sizes in MiB */
    } cases[] = {
        {2, 24 * GIB, true, {64, 16, 256, 64, 16, 2, 10, 2, 512, 192, 96}},
        {2, 2 * GIB, true, {64, 16, 256, 64, 16, 2, 10, 2, 256, 64, 32}},
        {1, 300 * MIB, true, {64, 16, 256, 64, 16, 1, 10, 2, 150, 37, 18}},
        {1, 32 * MIB, true, {64, 16, 256, 64, 16, 1, 10, 2, 64, 16, 8}},
        {192, 512 * MIB, true, {128, 32, 512, 128, 32, 8, 10, 2, 256, 64, 32}},
        {8, 512 * GIB, true, {64, 16, 256, 64, 16, 4, 10, 2, 4096, 1984, 992}},
        {32, 128 * GIB, true, {192, 48, 768, 192, 48, 12, 16, 4, 4096, 1984, 992}},
        {192, 2048 * GIB, true, {768, 192, 3072, 768, 192, 32, 64, 16, 16384, 8128, 4064}},
        {192, 2048 * GIB, false, {64, 16, 256, 64, 16, 4, 64, 16, 16384, 8128, 4064}},
    };
    assert_int_equal(zc_limits_n, ZC_ARRAY_SIZE(cases[0].limits));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_mount_opts o =
            derived(on_machine(cases[i].processors, cases[i].memory), cases[i].scales);
        for (size_t k = 0; k < zc_limits_n; k++) {
            const struct zc_limit *l = &zc_limits[k];
            uint64_t value = zc_limit_value(l, &o) / (l->unit == ZC_STAT_BYTES ? MIB : 1);
            if (value != cases[i].limits[k])
                fail_msg("case %zu: %s is %llu", i, l->name, (unsigned long long)value);
        }
    }
}

/* A larger machine never gets a lower limit, and the memory target fits the machine. */
static void limits_grow_with_the_machine(void **state)
{
    for (uint64_t processors = 1; processors <= 1024; processors *= 2) {
        for (uint64_t memory = 128 * MIB; memory <= 8192 * GIB; memory *= 2) {
            struct zc_mount_opts o = derived(on_machine(processors, memory), true);
            struct zc_mount_opts faster = derived(on_machine(2 * processors, memory), true);
            struct zc_mount_opts larger = derived(on_machine(processors, 2 * memory), true);
            assert_true(o.memory_target <= memory / 2);
            assert_true(o.network_threads <= processors);
            for (const struct zc_limit *l = zc_limits; l < zc_limits + zc_limits_n; l++) {
                assert_true(zc_limit_value(l, &o) <= zc_limit_value(l, &faster));
                assert_true(zc_limit_value(l, &o) <= zc_limit_value(l, &larger));
            }
        }
    }
}

static void each_option_overrides_its_limit(void **state)
{
    for (const struct zc_limit *l = zc_limits; l < zc_limits + zc_limits_n; l++) {
        const struct zc_opt *option = zc_opt_find(zc_mount_table, l->option);
        assert_non_null(option);
        assert_int_equal(option->offset, l->offset);
        assert_int_equal(!!(option->flags & ZC_OPT_SOURCE), l->per_source);
        assert_true(option->min > 0 && option->min <= l->min && l->max <= option->max);
        struct zc_mount_opts o = on_machine(128, 1024 * GIB);
        *(uint64_t *)((char *)&o + l->offset) = option->min;
        o = derived(o, true);
        assert_int_equal(zc_limit_value(l, &o), option->min);
    }
}

static void more_connections_raise_the_limits_that_use_them(void **state)
{
    struct zc_mount_opts o = on_machine(2, 16 * GIB);
    o.max_connections = 512;
    o = derived(o, true);
    assert_int_equal(o.max_file_requests, 128);
    assert_int_equal(o.max_read_ahead, 2 * GIB);
    assert_int_equal(o.network_threads, 2);
}

static void descriptors_and_sources_are_considered(void **state)
{
    struct zc_mount_opts o = on_machine(128, 1024 * GIB);
    o.machine.open_files = 1024;
    assert_int_equal(zc_limits_connections(&o, true), 128);
    o = on_machine(128, 1024 * GIB);
    assert_int_equal(derive(&o, true, 1000, &(struct zc_error){0}), 0);
    assert_int_equal(o.network_threads, 4);
}

static void contradictions_are_refused(void **state)
{
    struct zc_error err = {0};
    struct zc_mount_opts o = on_machine(2, 16 * GIB);
    o.metadata_memory = 1 * GIB;
    assert_int_equal(derive(&o, true, 1, &err), -EINVAL);
    assert_non_null(strstr(err.text, "exceed --memory-target"));
    o = on_machine(2, 16 * GIB);
    o.max_upload_parts = 4;
    struct zc_limits_sources read_only = {.n = 1, .connections = 64};
    assert_int_equal(zc_limits_derive(&o, &read_only, &err), -EINVAL);
    assert_non_null(strstr(err.text, "without --writable"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(defaults_of_typical_machines),
        cmocka_unit_test(limits_grow_with_the_machine),
        cmocka_unit_test(each_option_overrides_its_limit),
        cmocka_unit_test(more_connections_raise_the_limits_that_use_them),
        cmocka_unit_test(descriptors_and_sources_are_considered),
        cmocka_unit_test(contradictions_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
