/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of follow jobs, with a directory that is larger than the cache and a store that responds at
 * once. In whatever order a reader announces its files, it finds each one cached. */
#include "unit.h"

#include "vfstest.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define FILES 1500u
#define SIZE CT_CHUNK
#define WINDOW 256u  /* a quarter of ct_config's cache */
#define PASSED 4096u /* FOLLOW_PASSED */

/* If holds_listing is set, the next listing is parked in slow_listing until the test submits it
 * again. */
static atomic_bool holds_listing;
static struct zc_req *_Atomic slow_listing;

static int folder_probe(struct zc_backend *be, struct zc_error *err)
{
    return 0;
}

static void folder_submit(struct zc_backend *be, struct zc_req *req)
{
    static const uint8_t zeros[SIZE];
    if (req->op == ZC_OP_LIST && atomic_exchange(&holds_listing, false)) {
        atomic_store(&slow_listing, req);
    } else if (req->op == ZC_OP_LIST) {
        char (*names)[12] = calloc(FILES + 1, sizeof(*names));
        struct zc_entry *e = calloc(FILES + 1, sizeof(*e));
        e[FILES] = (struct zc_entry){.name = "slow", .attr = {.kind = ZC_KIND_DIR, .version = ""}};
        for (unsigned i = 0; i < FILES; i++) {
            snprintf(names[i], sizeof(names[i]), "%05u", i);
            e[i] = (struct zc_entry){.name = names[i],
                                     .attr = {.kind = ZC_KIND_FILE, .size = SIZE, .version = "v"}};
        }
        req->result = (struct zc_result){.entries = e, .n = FILES + !*req->path};
        req->done(req, 0);
        free(e);
        free(names);
    } else if (req->op == ZC_OP_GET) {
        req->done(req, req->data(req, zeros, req->len));
    } else {
        req->done(req, -ENOENT);
    }
}

static void folder_free(struct zc_backend *be)
{
    free(be->url);
}

static const struct zc_backend_ops folder_ops = {
    .name = "folder", .probe = folder_probe, .submit = folder_submit, .free = folder_free};

struct reading {
    struct vt_world w;
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct zc_vfs_source *source;
    unsigned job;
};

static int reading_new(void **state)
{
    struct reading *t = calloc(1, sizeof(*t));
    t->be = (struct zc_backend){
        .ops = &folder_ops, .url = strdup("folder:"), .stats = &t->stats, .traits.part_limit = 64};
    vt_new(&t->w);
    struct zc_vfs_source_config cfg = {.at = "",
                                       .be = &t->be,
                                       .identity = "folder",
                                       .ttl_ns = 600 * ZC_NS_PER_S,
                                       .negative_ttl_ns = -1,
                                       .uid = 1,
                                       .gid = 1,
                                       .file_mode = ZC_ID_UNSET,
                                       .dir_mode = ZC_ID_UNSET};
    assert_int_equal(zc_vfs_source_add(t->w.v, &cfg, &t->source, NULL), 0);
    char *names = malloc(FILES * 8);
    assert_int_equal(vt_list(&t->w, ZC_NODE_ROOT, names), 0);
    free(names);
    *state = t;
    return 0;
}

static int reading_free(void **state)
{
    struct reading *t = *state;
    vt_free(&t->w);
    zc_backend_free(&t->be);
    free(t);
    return 0;
}

/* Passes the list of files to the job. */
static struct zc_follow_stats follow(struct reading *t, const unsigned *files, size_t n, bool last)
{
    char (*names)[12] = calloc(n + 1, sizeof(*names));
    const char **paths = calloc(n + 1, sizeof(*paths));
    struct zc_follow_stats s;
    for (size_t i = 0; i < n; i++) {
        snprintf(names[i], sizeof(names[i]), "%05u", files[i]);
        paths[i] = names[i];
    }
    struct zc_follow_request req = {.job = t->job, .paths = paths, .n = n, .last = last};
    assert_int_equal(zc_vfs_follow(t->w.v, &req, 0, &s), 0);
    t->job = s.job;
    free(names);
    free(paths);
    return s;
}

/* Waits until the job has fetched n files. */
static void has_fetched(struct reading *t, uint64_t n)
{
    for (unsigned i = 0; i < 10000 && follow(t, NULL, 0, false).fetched < n; i++)
        nanosleep(&(struct timespec){.tv_nsec = ZC_NS_PER_MS}, NULL);
    assert_true(follow(t, NULL, 0, false).fetched >= n);
}

/* Reads file i. Returns true if it was a cache hit. */
static bool reads(struct reading *t, unsigned i)
{
    struct zc_node node;
    struct zc_object *o;
    char name[12];
    snprintf(name, sizeof(name), "%05u", i);
    assert_int_equal(vt_walk(&t->w, name, &node), 0);
    assert_int_equal(zc_vfs_open(t->w.v, node.id, &o), 0);
    bool hit = zc_object_complete(o);
    zc_object_close(o);
    return hit;
}

static void shuffle(unsigned *files, unsigned seed)
{
    for (unsigned i = 0; i < FILES; i++)
        files[i] = i;
    for (unsigned i = FILES; i > 1; i--) {
        unsigned j = (unsigned)(zc_hash64(seed, &i, sizeof(i)) % i), x = files[i - 1];
        files[i - 1] = files[j];
        files[j] = x;
    }
}

/* A reading order: maps the i-th read to a position in the list. */
static unsigned in_order(unsigned i)
{
    return i;
}

/* The order of four processes with batches of 20 files each, which take turns reading one file. */
static unsigned by_workers(unsigned i)
{
    unsigned at = i % 80;
    return i / 80 * 80 + at % 4 * 20 + at / 4;
}

static const struct {
    const char *name;
    unsigned (*place)(unsigned i);
} readers[] = {{"one process", in_order}, {"four processes", by_workers}};

static void a_reader_finds_each_file(void **state)
{
    unsigned files[FILES], end = FILES / 80 * 80, hits = 0;
    for (unsigned r = 0; r < ZC_ARRAY_SIZE(readers); r++) {
        print_message("%s\n", readers[r].name);
        reading_free(state);
        reading_new(state);
        struct reading *t = *state;
        for (unsigned epoch = 0; epoch < 2; epoch++) {
            shuffle(files, epoch);
            follow(t, files, end, epoch == 1);
            for (unsigned i = 0; i < end; i++) {
                /* Only a full window proves that its files are complete: a file is in the cache
                 * index slightly earlier. */
                if (i % 80 == 0)
                    has_fetched(t, epoch * end + ZC_MIN(i + WINDOW, end));
                hits += reads(t, files[readers[r].place(i)]);
            }
        }
        struct zc_follow_stats s = follow(t, NULL, 0, true);
        /* the job's last file is still being closed */
        for (unsigned i = 0; i < 10000 && !s.finished; i++) {
            nanosleep(&(struct timespec){.tv_nsec = ZC_NS_PER_MS}, NULL);
            s = follow(t, NULL, 0, true);
        }
        assert_int_equal(hits, 2 * end);
        hits = 0;
        assert_true(s.finished);
        assert_int_equal(s.read, 2 * end);
        assert_int_equal(s.failed, 0);
    }
}

/* The window is bounded, and its files are not evicted when other data fills the cache. */
static void the_window_stays(void **state)
{
    struct reading *t = *state;
    unsigned files[FILES];
    shuffle(files, 0);
    follow(t, files, FILES, false);
    has_fetched(t, WINDOW);
    nanosleep(&(struct timespec){.tv_nsec = 50 * ZC_NS_PER_MS}, NULL);
    assert_int_equal(follow(t, NULL, 0, false).fetched, WINDOW);
    for (unsigned i = 0; i < 2 * 1024; i++) { /* twice the capacity of the cache */
        struct zc_objid id = ct_id(i, SIZE);
        assert_true(ct_put_all(t->w.cache, i, SIZE) >= 0 || zc_cache_has(t->w.cache, id));
    }
    assert_true(ct_stats(t->w.cache).evictions > 0);
    unsigned hits = 0;
    for (unsigned i = 0; i < WINDOW; i++)
        hits += reads(t, files[i]);
    assert_int_equal(hits, WINDOW);
}

/* Files that are already looked up do not overtake an earlier file whose listing is slow. */
static void a_slow_listing_keeps_its_place(void **state)
{
    struct reading *t = *state;
    struct zc_follow_request req = {.paths = (const char *const[]){"slow"}, .n = 1};
    struct zc_follow_stats s;
    unsigned files[FILES];
    atomic_store(&holds_listing, true);
    assert_int_equal(zc_vfs_follow(t->w.v, &req, 0, &s), 0);
    t->job = s.job;
    shuffle(files, 0);
    follow(t, files, FILES, false);
    while (!atomic_load(&slow_listing) || follow(t, NULL, 0, false).waiting > FILES - WINDOW + 1)
        nanosleep(&(struct timespec){.tv_nsec = ZC_NS_PER_MS}, NULL);
    assert_int_equal(follow(t, NULL, 0, false).fetched, 0);
    folder_submit(&t->be, atomic_load(&slow_listing));
    has_fetched(t, WINDOW);
    assert_true(zc_cache_has(t->w.cache, zc_objid_of("folder", "slow/00255", "v", SIZE)));
    assert_false(reads(t, files[0]));
}

/* If the reader is faster than the job, the job skips the files already read. A reader that leaves
 * files out does not stall the job. */
static void a_reader_goes_its_way(void **state)
{
    struct reading *t = *state;
    unsigned files[FILES];
    shuffle(files, 0);
    follow(t, NULL, 0, false);
    for (unsigned i = 0; i < 300; i++)
        reads(t, files[i]);
    follow(t, files, FILES, false);
    has_fetched(t, WINDOW);
    assert_int_equal(follow(t, NULL, 0, false).read, 300);
    for (unsigned i = 300; i < 500; i += 2)
        assert_true(reads(t, files[i]));
    has_fetched(t, WINDOW + 100);
}

/* Early opens of two files with the same index in different directories are both remembered, so the
 * job does not wait for the reader. */
static void a_reader_is_first_in_two_folders(void **state)
{
    struct reading *t = *state;
    const char *const paths[] = {"00001", "slow/00001"};
    struct zc_follow_stats s;
    struct zc_node node;
    char names[FILES * 8];
    assert_int_equal(vt_walk(&t->w, "slow", &node), 0);
    assert_int_equal(vt_list(&t->w, node.id, names), 0);
    follow(t, NULL, 0, false);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(vt_walk(&t->w, paths[i], &node), 0);
        zc_vfs_opened(t->w.v, node.id);
    }
    struct zc_follow_request req = {.job = t->job, .paths = paths, .n = 2, .last = true};
    assert_int_equal(zc_vfs_follow(t->w.v, &req, 10000, &s), 0);
    assert_true(s.finished);
    assert_int_equal(s.read, 2);
}

/* An unread file leaves the window once the reader is far enough ahead, so that the job can
 * finish. */
static void a_file_that_is_passed_leaves(void **state)
{
    struct reading *t = *state;
    unsigned files[PASSED + 2] = {0};
    for (unsigned i = 1; i < ZC_ARRAY_SIZE(files); i++)
        files[i] = 1 + i % 10;
    follow(t, files, ZC_ARRAY_SIZE(files), false);
    for (unsigned i = 1; i < ZC_ARRAY_SIZE(files); i++) {
        has_fetched(t, i + 1);
        reads(t, files[i]);
    }
    struct zc_follow_request req = {.job = t->job, .last = true};
    struct zc_follow_stats s;
    assert_int_equal(zc_vfs_follow(t->w.v, &req, 10000, &s), 0);
    assert_true(s.finished);
}

/* Opens that the caller serves from its own cache (zc_vfs_opened) also advance the window. */
static void opens_from_memory_count(void **state)
{
    struct reading *t = *state;
    struct zc_node node;
    char name[12];
    unsigned files[FILES];
    shuffle(files, 0);
    follow(t, files, FILES, false);
    has_fetched(t, WINDOW);
    for (unsigned i = 0; i < WINDOW; i++) {
        snprintf(name, sizeof(name), "%05u", files[i]);
        assert_int_equal(vt_walk(&t->w, name, &node), 0);
        zc_vfs_opened(t->w.v, node.id);
    }
    has_fetched(t, WINDOW + 100);
}

static void what_cannot_be_read_is_counted(void **state)
{
    struct reading *t = *state;
    unsigned files[] = {1, FILES + 7, 2};
    follow(t, files, 3, false);
    has_fetched(t, 2);
    struct zc_follow_stats s = follow(t, NULL, 0, false);
    assert_int_equal(s.failed, 1);
    assert_non_null(strstr(s.error, "01507: "));
    struct zc_follow_request req = {.job = t->job + 1};
    assert_int_equal(zc_vfs_follow(t->w.v, &req, 0, &s), -ESRCH);
}

#define READING_TEST(f) cmocka_unit_test_setup_teardown(f, reading_new, reading_free)

int main(void)
{
    const struct CMUnitTest tests[] = {
        READING_TEST(a_reader_finds_each_file),
        READING_TEST(the_window_stays),
        READING_TEST(a_reader_goes_its_way),
        READING_TEST(opens_from_memory_count),
        READING_TEST(what_cannot_be_read_is_counted),
        READING_TEST(a_slow_listing_keeps_its_place),
        READING_TEST(a_reader_is_first_in_two_folders),
        READING_TEST(a_file_that_is_passed_leaves),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
