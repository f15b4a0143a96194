/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the parallel listing of large directories. The store answers in rounds: all requests
 * that are in flight at the start of a round, in random order. A round stands for one latency. */
#include "namestest.h"
#include "unit.h"

#include "base/digest.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define KEY_BYTES 40
#define HELD_MAX 256

enum quirk {
    QUIRK_NONE,
    QUIRK_IMMEDIATE,     /* answers during the submission */
    QUIRK_IGNORES_AFTER, /* every range starts at the first key */
    QUIRK_REFUSES_AFTER,
    QUIRK_STARTS_LATE, /* a range starts some pages too late */
    QUIRK_FINDS_NOTHING,
    QUIRK_SHORT_PAGES,
    QUIRK_STARVES,    /* background requests are answered only when no other is left */
    QUIRK_FAILS_SOME, /* a tenth of the background requests fail */
    QUIRK_UNORDERED,  /* in its last quarter, the listing is not in key order */
    QUIRK_N,
};

struct store {
    struct zc_backend be;
    struct zc_backend_stats stats;
    char (*keys)[KEY_BYTES]; /* a directory's key ends with '/' */
    size_t n, page;
    enum quirk quirk;
    struct zc_req *held[HELD_MAX];
    unsigned n_held, requests, rounds, seed;
    int err; /* for all requests */
    struct vt_world w;
};

static size_t store_start(struct store *s, const struct zc_req *req)
{
    size_t at = 0, end = s->n;
    if (req->token)
        return strtoul(req->token, NULL, 10);
    if (!req->after || s->quirk == QUIRK_IGNORES_AFTER)
        return 0;
    while (at < end) {
        size_t mid = (at + end) / 2;
        if (strcmp(s->keys[mid], req->after) <= 0)
            at = mid + 1;
        else
            end = mid;
    }
    if (s->quirk == QUIRK_STARTS_LATE)
        return ZC_MIN(at + 5 * s->page / 2, s->n);
    return s->quirk == QUIRK_FINDS_NOTHING ? s->n : at;
}

static void store_answer(struct store *s, struct zc_req *req)
{
    char token[24];
    int err = atomic_load(&req->cancelled) ? -ECANCELED : s->err;
    if ((s->quirk == QUIRK_REFUSES_AFTER && req->after) ||
        (s->quirk == QUIRK_FAILS_SOME && req->prio != ZC_PRIO_DEMAND && rand_r(&s->seed) % 10 == 0))
        err = -EACCES;
    size_t at = store_start(s, req), n = 0;
    size_t page = s->quirk == QUIRK_SHORT_PAGES ? (size_t)rand_r(&s->seed) % s->page + 1 : s->page;
    size_t end = ZC_MIN(at + page, s->n);
    zc_autofree struct zc_entry *entries = calloc(page, sizeof(*entries));
    zc_autofree char *names = calloc(page, KEY_BYTES);
    for (size_t i = at; i < end; i++) {
        size_t len = strcspn(s->keys[i], "/");
        bool dir = s->keys[i][len];
        entries[n] = (struct zc_entry){
            .name = memcpy(names + n * KEY_BYTES, s->keys[i], len),
            .attr = {.kind = dir ? ZC_KIND_DIR : ZC_KIND_FILE, .version = dir ? "" : "v"}};
        n++;
    }
    snprintf(token, sizeof(token), "%zu", end);
    req->result =
        (struct zc_result){.entries = entries, .n = n, .next_token = end < s->n ? token : NULL};
    req->done(req, err);
}

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    struct store *s = zc_container_of(be, struct store, be);
    if (req->op == ZC_OP_STAT) {
        req->result.attr = (struct zc_attr){.kind = ZC_KIND_FILE, .version = "v"};
        req->done(req, 0);
        return;
    }
    assert_int_equal(req->op, ZC_OP_LIST);
    assert_null(req->from); /* a listing without a delimiter */
    assert_true(s->be.traits.trees || !req->after);
    assert_true(s->n_held < HELD_MAX);
    s->requests++;
    if (s->quirk == QUIRK_IMMEDIATE)
        store_answer(s, req);
    else
        s->held[s->n_held++] = req;
}

/* Returns false if no request was in flight. */
static bool store_round(struct store *s)
{
    struct zc_req *now[HELD_MAX];
    unsigned n = 0, kept = 0;
    bool demand = false;
    for (unsigned i = 0; i < s->n_held; i++)
        demand = demand || s->held[i]->prio == ZC_PRIO_DEMAND;
    for (unsigned i = 0; i < s->n_held; i++) {
        if (s->quirk == QUIRK_STARVES && demand && s->held[i]->prio != ZC_PRIO_DEMAND)
            s->held[kept++] = s->held[i];
        else
            now[n++] = s->held[i];
    }
    s->n_held = kept;
    s->rounds += demand;
    for (unsigned left = n; left > 0; left--) {
        unsigned i = (unsigned)rand_r(&s->seed) % left;
        store_answer(s, now[i]);
        now[i] = now[left - 1];
    }
    return n > 0;
}

static const struct zc_backend_ops store_ops = {.name = "keys", .submit = store_submit};

/* ------------------------------------------------------------------ ways to name files */

typedef void namer_fn(char *key, unsigned i);

static void counter(char *key, unsigned i)
{
    snprintf(key, KEY_BYTES, "ILSVRC2012_val_%08u.JPEG", i);
}

static void unpadded(char *key, unsigned i)
{
    snprintf(key, KEY_BYTES, "%u.jpg", i);
}

static void hashed(char *key, unsigned i)
{
    snprintf(key, KEY_BYTES, "%016llx", (unsigned long long)zc_hash64(0, &i, sizeof(i)));
}

static void prefixed(char *key, unsigned i)
{
    static const char *const prefixes[] = {"cam", "lidar", "\xe5\x9b\xbe\xe7\x89\x87"};
    snprintf(key, KEY_BYTES, "%s_%07u", prefixes[i % 3], i);
}

static void with_directories(char *key, unsigned i)
{
    static const char *const endings[] = {"-a", ".txt", "/", "0x"};
    snprintf(key, KEY_BYTES, "%06u%s", i / 4, endings[i % 4]);
}

static namer_fn *const namers[] = {counter, unpadded, hashed, prefixed, with_directories};

/* ------------------------------------------------------------------ the tests */

static int key_compare(const void *a, const void *b)
{
    return strcmp(a, b);
}

static void store_init(struct store *s, namer_fn *namer, size_t n, size_t page, enum quirk quirk)
{
    *s = (struct store){.be = {.ops = &store_ops, .url = "keys:", .traits.trees = true},
                        .keys = calloc(n, KEY_BYTES),
                        .n = n,
                        .page = page,
                        .quirk = quirk,
                        .seed = 1};
    s->be.stats = &s->stats;
    for (unsigned i = 0; i < n; i++)
        namer(s->keys[i], i);
    qsort(s->keys, n, KEY_BYTES, key_compare);
}

static void store_mount(struct store *s, struct vt_answer *opened)
{
    struct zc_vfs_source_config cfg = nt_believed;
    struct zc_vfs_source *source;
    cfg.be = &s->be;
    cfg.identity = s->be.url;
    vt_new(&s->w);
    assert_int_equal(zc_vfs_source_add(s->w.v, &cfg, &source, NULL), 0);
    if (opened)
        zc_vfs_opendir(s->w.v, ZC_NODE_ROOT, vt_on_opendir, opened);
}

static void store_free(struct store *s)
{
    vt_free(&s->w);
    free(s->keys);
}

/* Exchanges keys between distant pages. */
static void store_disorder(struct store *s)
{
    char key[KEY_BYTES];
    for (size_t i = 3 * s->n / 4; i + s->n / 8 < s->n; i += s->page) {
        memcpy(key, s->keys[i], KEY_BYTES);
        memcpy(s->keys[i], s->keys[i + s->n / 8], KEY_BYTES);
        memcpy(s->keys[i + s->n / 8], key, KEY_BYTES);
    }
}

/* Answers all requests, and asserts that the directory has every key in the store's order. */
static void assert_lists_all(struct store *s, struct vt_answer *opened)
{
    char name[ZC_NAME_BYTES];
    struct zc_node node;
    while (store_round(s)) {
    }
    assert_int_equal(vt_answer_get(opened), 0);
    for (size_t i = 0; i < s->n; i++) {
        assert_int_equal(zc_vfs_readdir(opened->dh, i, false, name, &node), 1);
        size_t len = strcspn(s->keys[i], "/");
        if (s->quirk == QUIRK_UNORDERED) /* a name cannot be there twice, so the count suffices */
            continue;
        if (strlen(name) != len || memcmp(name, s->keys[i], len) != 0)
            fail_msg("quirk %d: entry %zu is %s instead of %s", s->quirk, i, name, s->keys[i]);
    }
    assert_int_equal(zc_vfs_readdir(opened->dh, s->n, false, name, &node), 0);
    zc_vfs_closedir(opened->dh);
}

/* The default run has the same 1,000 pages as a million keys, with a tenth of the keys each. The
 * rounds until the directory counts as large, 4 with full pages, are subtracted. */
static void a_thousand_pages_take_a_tenth_of_the_rounds(void **state)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(namers); i++) {
        struct store s;
        struct vt_answer opened = VT_ANSWER;
        size_t page = unit_count(100, 1000);
        store_init(&s, namers[i], 1000 * page, page, QUIRK_NONE);
        store_mount(&s, &opened);
        s.w.v->keep = s.n; /* a smaller directory cache would limit the buffer */
        assert_lists_all(&s, &opened);
        print_message("%s: %u rounds, %u requests\n", s.keys[0], s.rounds, s.requests);
        assert_in_range(s.rounds - VFS_BIG_DIR / page, 1, 96);
        assert_in_range(s.requests, 1000, 1600);
        store_free(&s);
    }
}

static void no_quirk_loses_a_name(void **state)
{
    for (enum quirk quirk = QUIRK_NONE; quirk < QUIRK_N; quirk++) {
        for (size_t i = 0; i < ZC_ARRAY_SIZE(namers); i++) {
            struct store s;
            struct vt_answer opened = VT_ANSWER;
            store_init(&s, namers[i], 8000, 32, quirk);
            if (quirk == QUIRK_UNORDERED)
                store_disorder(&s);
            store_mount(&s, &opened);
            assert_lists_all(&s, &opened);
            store_free(&s);
        }
    }
}

static void a_small_directory_cache_bounds_the_buffer(void **state)
{
    struct store s;
    struct vt_answer opened = VT_ANSWER;
    store_init(&s, hashed, 20000, 50, QUIRK_NONE);
    store_mount(&s, &opened);
    s.w.v->keep = 500;
    while (store_round(&s)) {
        /* Besides the buffer: the requests in flight, and overlaps. */
        uint64_t merged = atomic_load(&s.w.v->entries);
        assert_true(s.requests * s.page <= 2 * merged + s.w.v->keep + 40 * s.page);
    }
    assert_lists_all(&s, &opened);
    store_free(&s);
}

static void small_directories_and_unordered_stores_list_sequentially(void **state)
{
    for (int ordered = 0; ordered < 2; ordered++) {
        struct store s;
        struct vt_answer opened = VT_ANSWER;
        store_init(&s, counter, ordered ? 10000 : 30000, 1000, QUIRK_NONE);
        s.be.traits.trees = ordered;
        store_mount(&s, &opened);
        assert_lists_all(&s, &opened);
        assert_int_equal(s.requests, s.n / s.page);
        store_free(&s);
    }
}

static void an_error_or_a_closed_directory_ends_all_ranges(void **state)
{
    for (int err = -EIO; err <= 0; err += EIO) {
        struct store s;
        struct vt_answer opened = VT_ANSWER;
        char name[ZC_NAME_BYTES];
        struct zc_node node;
        store_init(&s, hashed, 50000, 50, QUIRK_NONE);
        store_mount(&s, &opened);
        while (s.n_held < 16 || atomic_load(&s.w.v->entries) <= VFS_BIG_DIR)
            assert_true(store_round(&s));
        assert_int_equal(vt_answer_get(&opened), 0);
        s.err = err;
        if (!err)
            zc_vfs_closedir(opened.dh);
        unsigned before = s.requests;
        while (store_round(&s)) {
        }
        assert_in_range(s.requests - before, 0, 64);
        if (err) {
            assert_int_equal(zc_vfs_readdir(opened.dh, s.n - 1, false, name, &node), err);
            zc_vfs_closedir(opened.dh);
        }
        store_free(&s);
    }
}

/* Each lookup waits until the listing has stopped, so that it stops as often as possible. */
static void lookups_cost_about_the_requests_of_one_pass(void **state)
{
    static const size_t sizes[] = {6000, 64000, 118000, 300000};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sizes); i++) {
        struct store s;
        struct vt_answer opened = VT_ANSWER;
        store_init(&s, hashed, sizes[i], 1000, QUIRK_NONE);
        store_mount(&s, &opened);
        assert_lists_all(&s, &opened);
        unsigned one_pass = s.requests;
        vt_free(&s.w);
        s.requests = 0;
        store_mount(&s, NULL);
        for (size_t k = s.n - 1; s.w.v->root->state != VFS_LISTED; k--) {
            struct vt_answer looked = VT_ANSWER;
            zc_vfs_lookup(s.w.v, ZC_NODE_ROOT, s.keys[k], vt_on_lookup, &looked);
            while (store_round(&s)) {
            }
            assert_int_equal(vt_answer_get(&looked), 0);
        }
        print_message("%zu names: %u requests, %u in one pass\n", s.n, s.requests, one_pass);
        assert_in_range(s.requests, s.n / s.page, one_pass * 13 / 10);
        assert_int_equal(s.w.v->root->live, s.n);
        store_free(&s);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_thousand_pages_take_a_tenth_of_the_rounds),
        cmocka_unit_test(no_quirk_loses_a_name),
        cmocka_unit_test(a_small_directory_cache_bounds_the_buffer),
        cmocka_unit_test(small_directories_and_unordered_stores_list_sequentially),
        cmocka_unit_test(an_error_or_a_closed_directory_ends_all_ranges),
        cmocka_unit_test(lookups_cost_about_the_requests_of_one_pass),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
