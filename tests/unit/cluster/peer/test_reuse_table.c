/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the records about equivalent names: their format, and their bounded, persistent table. */
#include "cluster/peer/reuse/reuse_table.h"

#include "cachetest.h"
#include "unit.h"

#define CAPACITY 4

static void test_the_format(void **state)
{
    static const char golden[] = "\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\2path\0version\0\0";
    zc_autobuf struct zc_buf encoded = {0};
    struct reuse_record r = {{1, 2}, {"path", "version"}};
    assert_true(reuse_record_encode(&r, &encoded));
    assert_int_equal(encoded.len, sizeof(golden));
    assert_memory_equal(encoded.p, golden, sizeof(golden));
    zc_buf_addc(&encoded, 'x');
    for (size_t n = 0; n <= encoded.len; n++)
        assert_int_equal(reuse_record_decode(encoded.p, n, &r), n == sizeof(golden));
}

static void test_the_newest_records_survive_restarts(void **state)
{
    zc_autobuf struct zc_buf storage = {0};
    struct zc_cache_config cfg = ct_config(*state);
    cfg.keep = true;
    for (uint64_t n = 0; n < 10; n++) {
        struct zc_cache *c = ct_open(&cfg);
        struct reuse_table t;
        struct reuse_record r;
        reuse_table_init(&t, c, CAPACITY);
        reuse_table_put(&t, &(struct reuse_record){{n, n % 2}, {"replaced"}});
        reuse_table_put(&t, &(struct reuse_record){{n, n % 2}, {"kept"}});
        for (uint64_t i = 0; i <= n; i++) {
            bool found = reuse_table_get(&t, (struct zc_digest){i, i % 2}, &storage, &r);
            assert_int_equal(found, n - i < CAPACITY);
            if (found)
                assert_string_equal(r.texts[0], "kept");
        }
        reuse_table_free(&t);
        zc_cache_close(c);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_format),
        CT_TEST(test_the_newest_records_survive_restarts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
