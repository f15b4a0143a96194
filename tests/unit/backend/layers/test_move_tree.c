/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the limits of directory renames: concurrency, number of keys and memory. */
#include "backend/layers/layers.h"
#include "unit.h"

#include <malloc.h>
#include <stdio.h>
#include <string.h>

#define PAGE 1000U
#define QUEUE 4096U
#define VERSION "e\"0123456789abcdef0123456789abcdef\""

/* A store whose directories "0" and "1" have `keys` generated files each. It queues all requests,
 * and the test answers them in order. */
struct store {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct zc_backend *move;
    size_t keys, removed[2];
    uint64_t size;
    bool cannot_copy;
    struct zc_req *queue[QUEUE];
    size_t first, end;
    size_t peak[ZC_OP_N]; /* the most requests in flight when one of this operation arrived */
    size_t peak_heap;
};

struct rename {
    struct zc_req req;
    int err;
    bool done;
};

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    struct store *s = zc_container_of(be, struct store, be);
    s->queue[s->end++ % QUEUE] = req;
    assert_true(s->end - s->first < QUEUE);
    s->peak[req->op] = ZC_MAX(s->peak[req->op], s->end - s->first);
}

static void store_free(struct zc_backend *be)
{
}

static size_t heap_bytes(void)
{
    const struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

static void store_list(struct store *s, struct zc_req *req)
{
    static struct zc_key keys[PAGE];
    static char names[PAGE][80], token[24];
    bool is_source = !req->path[1];
    size_t total = is_source && s->removed[req->path[0] - '0'] < s->keys ? s->keys : 0;
    size_t first = req->token ? strtoul(req->token, NULL, 10) : 0;
    size_t n = ZC_MIN(total - first, (size_t)PAGE);
    for (size_t i = 0; i < n; i++) {
        snprintf(names[i], sizeof(names[i]), "train/n01440764/images/n01440764_%09zu.JPEG",
                 first + i);
        keys[i] = (struct zc_key){names[i], VERSION, "", {.size = s->size, .version = VERSION}};
    }
    snprintf(token, sizeof(token), "%zu", first + n);
    req->result.keys = keys;
    req->result.n = n;
    req->result.next_token = first + n < total ? token : NULL;
    s->peak_heap = ZC_MAX(s->peak_heap, heap_bytes());
}

static void store_answer(struct store *s)
{
    struct zc_req *req = s->queue[s->first++ % QUEUE];
    req->result = (struct zc_result){
        .attr = {.size = s->size, .version = VERSION}, .text = VERSION, .mark = "mark"};
    if (req->op == ZC_OP_KEYS)
        store_list(s, req);
    if (req->op == ZC_OP_REMOVE && req->path[1] == '/')
        s->removed[req->path[0] - '0']++;
    req->done(req, req->op == ZC_OP_COPY && s->cannot_copy ? -ENOTSUP : 0);
}

static struct store *store_new(size_t keys, uint64_t size, struct zc_move_config cfg)
{
    static const struct zc_backend_ops ops = {
        .name = "generated", .submit = store_submit, .free = store_free};
    struct store *s = calloc(1, sizeof(*s));
    assert_non_null(s);
    s->be = (struct zc_backend){.ops = &ops,
                                .url = "s3://bucket",
                                .stats = &s->stats,
                                .traits = {.writes = true, .flat = true, .copies = true}};
    s->keys = keys;
    s->size = size;
    assert_int_equal(zc_move_new(&s->be, NULL, &cfg, &s->move), 0);
    return s;
}

static void store_end(struct store *s)
{
    zc_backend_free(s->move);
    free(s);
}

static void rename_done(struct zc_req *req, int err)
{
    struct rename *r = zc_container_of(req, struct rename, req);
    r->err = err;
    r->done = true;
}

static void rename_start(struct store *s, struct rename *r, const char *from, const char *to,
                         bool resumes)
{
    *r = (struct rename){.req = {.op = ZC_OP_RENAME,
                                 .kind = ZC_KIND_DIR,
                                 .path = from,
                                 .to = to,
                                 .mark = "mark",
                                 .resumes = resumes,
                                 .done = rename_done}};
    zc_backend_submit(s->move, &r->req);
}

static int rename_wait(struct store *s, const struct rename *r)
{
    while (!r->done) {
        assert_true(s->first < s->end);
        store_answer(s);
    }
    return r->err;
}

static int rename_run(struct store *s, bool resumes)
{
    struct rename r;
    rename_start(s, &r, "0", "new", resumes);
    return rename_wait(s, &r);
}

static void a_rename_leaves_a_quarter_of_the_connections(void **state)
{
    static const unsigned widths[][2] = {{1, 1}, {2, 1}, {8, 6}, {64, 48}, {768, 576}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(widths); i++) {
        struct store *s = store_new(2000, 1, (struct zc_move_config){.connections = widths[i][0]});
        assert_int_equal(rename_run(s, false), 0);
        assert_int_equal(s->peak[ZC_OP_COPY], widths[i][1]);
        assert_int_equal(s->peak[ZC_OP_REMOVE], widths[i][1]);
        store_end(s);
    }
}

static void a_rename_leaves_a_quarter_of_the_congestion_window(void **state)
{
    static const unsigned widths[][2] = {{1, 1}, {20, 15}, {0, 144}, {1000, 144}, {8, 6}};
    _Atomic unsigned window = 0;
    struct store *s =
        store_new(5000, 1, (struct zc_move_config){.connections = 192, .window = &window});
    struct rename r;
    rename_start(s, &r, "0", "new", false);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(widths); i++) {
        window = widths[i][0];
        for (unsigned answers = 0; answers < 500; answers++)
            store_answer(s);
        assert_int_equal(s->end - s->first, widths[i][1]);
    }
    assert_int_equal(rename_wait(s, &r), 0);
    assert_int_equal(s->peak[ZC_OP_REMOVE], 6);
    store_end(s);
}

static void the_parts_of_large_files_count_too(void **state)
{
    struct store *s = store_new(200, 8 * ZC_GIB, (struct zc_move_config){.connections = 64});
    assert_int_equal(rename_run(s, false), 0);
    assert_int_equal(s->peak[ZC_OP_PART], 48);
    store_end(s);
}

static void files_that_pass_through_memory_stay_few(void **state)
{
    struct store *s = store_new(200, 1, (struct zc_move_config){.connections = 768});
    s->cannot_copy = true;
    s->be.traits.copies = false;
    assert_int_equal(rename_run(s, false), 0);
    assert_int_equal(s->peak[ZC_OP_GET], 16);
    store_end(s);
}

static void concurrent_renames_share_the_connections_equally(void **state)
{
    struct store *s = store_new(2000, 1, (struct zc_move_config){.connections = 64});
    struct rename first, second;
    rename_start(s, &first, "0", "new", false);
    while (s->peak[ZC_OP_COPY] < 48)
        store_answer(s);
    rename_start(s, &second, "1", "other", false);
    for (unsigned i = 0; i < 1000; i++)
        store_answer(s);
    size_t of_second = 0;
    for (size_t i = s->first; i < s->end; i++)
        of_second += s->queue[i % QUEUE]->source[0] == '1';
    assert_int_equal(s->end - s->first, 48);
    assert_int_equal(of_second, 24);
    assert_int_equal(rename_wait(s, &first), 0);
    assert_int_equal(rename_wait(s, &second), 0);
    store_end(s);
}

static void the_number_of_keys_follows_the_memory_target(void **state)
{
    assert_int_equal(zc_move_max_keys(64 * ZC_MIB), 100000);
    assert_true(zc_move_max_keys(4 * ZC_GIB) >= 2000000);

    const struct zc_move_config cfg = {.memory_target = 256 * ZC_MIB};
    size_t keys = zc_move_max_keys(cfg.memory_target), before = heap_bytes();
    struct store *s = store_new(keys + 1, 1, cfg);
    assert_int_equal(rename_run(s, false), -EXDEV);
    assert_int_equal(s->peak[ZC_OP_PUT] + s->peak[ZC_OP_COPY] + s->peak[ZC_OP_REMOVE], 0);
    s->keys = keys;
    assert_int_equal(rename_run(s, false), 0);
    assert_int_equal(s->removed[0], keys);
    size_t used = s->peak_heap - ZC_MIN(before, s->peak_heap); /* 0 with a sanitizer's allocator */
    print_message("%zu bytes per key\n", used / keys);
    assert_true(used <= cfg.memory_target / 4);
    store_end(s);
}

static void a_resumed_rename_has_no_limit(void **state)
{
    struct store *s = store_new(zc_move_max_keys(0) + 1, 1, (struct zc_move_config){0});
    assert_int_equal(rename_run(s, true), 0);
    assert_int_equal(s->removed[0], s->keys);
    store_end(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_rename_leaves_a_quarter_of_the_connections),
        cmocka_unit_test(a_rename_leaves_a_quarter_of_the_congestion_window),
        cmocka_unit_test(the_parts_of_large_files_count_too),
        cmocka_unit_test(files_that_pass_through_memory_stay_few),
        cmocka_unit_test(concurrent_renames_share_the_connections_equally),
        cmocka_unit_test(the_number_of_keys_follows_the_memory_target),
        cmocka_unit_test(a_resumed_rename_has_no_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
