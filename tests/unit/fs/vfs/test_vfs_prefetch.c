/* SPDX-License-Identifier: Apache-2.0 */
/* Read-ahead over files: what is fetched besides what is opened, of a folder in a store that
   answers at once and remembers which files were asked for. */
#include "unit.h"

#include "data/fetch/cluster_prefetch.h"
#include "fs/vfs/internal.h"
#include "vfstest.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define MOST 3000u

struct folder {
    struct zc_backend be;
    struct zc_backend_stats stats;
    uint64_t size; /* of each file */
    pthread_mutex_t lock;
    unsigned n, asked; /* files; GETs */
    unsigned char got[MOST];
    bool down;    /* refuses all GETs */
    bool holding; /* GETs wait in `held` */
    struct zc_req *held[64];
    unsigned held_n;
};

static struct folder *folder_of(struct zc_backend *be)
{
    return zc_container_of(be, struct folder, be);
}

static int folder_probe(struct zc_backend *be, struct zc_error *err)
{
    return 0;
}

static void folder_list(struct zc_backend *be, struct zc_req *req)
{
    struct folder *f = folder_of(be);
    char (*names)[12] = calloc(f->n, sizeof(*names));
    struct zc_entry *e = calloc(f->n, sizeof(*e));
    for (unsigned i = 0; i < f->n; i++) {
        snprintf(names[i], sizeof(names[i]), "%05u", i);
        e[i] = (struct zc_entry){.name = names[i],
                                 .attr = {.kind = ZC_KIND_FILE, .size = f->size, .version = "v"}};
    }
    req->result = (struct zc_result){.entries = e, .n = f->n};
    req->done(req, 0);
    free(e);
    free(names);
}

static void folder_get(struct zc_backend *be, struct zc_req *req)
{
    static const uint8_t zeros[CT_CHUNK];
    struct folder *f = folder_of(be);
    unsigned i = (unsigned)strtoul(req->path, NULL, 10);
    int r = 0;
    pthread_mutex_lock(&f->lock);
    f->got[i]++;
    f->asked++;
    r = f->down ? -ECONNREFUSED : 0;
    pthread_mutex_unlock(&f->lock);
    for (uint64_t at = 0; r == 0 && at < req->len; at += sizeof(zeros))
        r = req->data(req, zeros, ZC_MIN(req->len - at, sizeof(zeros)));
    req->done(req, r);
}

static bool folder_hold(struct folder *f, struct zc_req *req)
{
    pthread_mutex_lock(&f->lock);
    bool holds = f->holding && f->held_n < ZC_ARRAY_SIZE(f->held);
    if (holds)
        f->held[f->held_n++] = req;
    pthread_mutex_unlock(&f->lock);
    return holds;
}

static void folder_release(struct folder *f)
{
    pthread_mutex_lock(&f->lock);
    f->holding = false;
    pthread_mutex_unlock(&f->lock);
    for (unsigned i = 0; i < f->held_n; i++)
        folder_get(&f->be, f->held[i]);
}

static void folder_submit(struct zc_backend *be, struct zc_req *req)
{
    if (req->op == ZC_OP_LIST)
        folder_list(be, req);
    else if (req->op != ZC_OP_GET)
        req->done(req, -ENOENT);
    else if (!folder_hold(folder_of(be), req))
        folder_get(be, req);
}

static void folder_free(struct zc_backend *be)
{
    pthread_mutex_destroy(&folder_of(be)->lock);
    free(be->url);
}

static const struct zc_backend_ops folder_ops = {
    .name = "folder", .probe = folder_probe, .submit = folder_submit, .free = folder_free};

struct reading {
    struct vt_world w;
    struct folder f;
    struct zc_vfs_source *source;
};

static void reading_new(struct reading *t, unsigned files, uint64_t size)
{
    *t = (struct reading){.f = {.n = files, .size = size}};
    t->f.be = (struct zc_backend){.ops = &folder_ops,
                                  .url = strdup("folder:"),
                                  .stats = &t->f.stats,
                                  .traits.part_limit = 64};
    pthread_mutex_init(&t->f.lock, NULL);
    vt_new(&t->w);
    struct zc_vfs_source_config cfg = {.at = "",
                                       .be = &t->f.be,
                                       .identity = "folder",
                                       .ttl_ns = 600 * ZC_NS_PER_S,
                                       .negative_ttl_ns = -1,
                                       .uid = 1,
                                       .gid = 1,
                                       .file_mode = ZC_ID_UNSET,
                                       .dir_mode = ZC_ID_UNSET};
    assert_int_equal(zc_vfs_source_add(t->w.v, &cfg, &t->source, NULL), 0);
    char *names = malloc(MOST * 8);
    assert_int_equal(vt_list(&t->w, ZC_NODE_ROOT, names), 0);
    free(names);
}

static void reading_free(struct reading *t)
{
    vt_free(&t->w);
    zc_backend_free(&t->f.be);
}

/* As a reader does: opens it, has all of it, closes it. True: the cache had it. */
static bool reads(struct reading *t, unsigned i)
{
    struct zc_node node;
    struct zc_object *o;
    char name[12];
    snprintf(name, sizeof(name), "%05u", i);
    assert_int_equal(vt_walk(&t->w, name, &node), 0);
    assert_int_equal(zc_vfs_open(t->w.v, node.id, &o), 0);
    bool hit = zc_object_complete(o);
    if (!hit)
        zc_object_prefetch(o, 0, t->f.size, ZC_PRIO_DEMAND);
    zc_object_close(o);
    return hit;
}

static unsigned asked(struct reading *t)
{
    pthread_mutex_lock(&t->f.lock);
    unsigned n = t->f.asked;
    pthread_mutex_unlock(&t->f.lock);
    return n;
}

/* Waits until so many files were asked for, then a moment for more, which must not come. */
static void asks_for(struct reading *t, unsigned n)
{
    for (unsigned i = 0; i < 2000 && asked(t) < n; i++)
        nanosleep(&(struct timespec){.tv_nsec = 5 * ZC_NS_PER_MS}, NULL);
    nanosleep(&(struct timespec){.tv_nsec = 50 * ZC_NS_PER_MS}, NULL);
    assert_int_equal(asked(t), n);
}

/* Files that the cache has whole. */
static uint64_t complete(struct reading *t)
{
    struct zc_cache_stats s;
    zc_cache_get_stats(t->w.cache, &s);
    return s.complete;
}

/* Waits until the cache has so many files. */
static void has_files(struct reading *t, unsigned n)
{
    for (unsigned i = 0; i < 12000 && complete(t) < n; i++)
        nanosleep(&(struct timespec){.tv_nsec = 5 * ZC_NS_PER_MS}, NULL);
    assert_true(complete(t) >= n);
}

static void a_few_files_bring_no_more(void **state)
{
    struct reading t;
    reading_new(&t, 1000, 100);
    for (unsigned i = 0; i < 31; i++)
        assert_false(reads(&t, i * 32 + i * i % 31)); /* one of each group, without a stride */
    for (unsigned i = 0; i < 10; i++)
        assert_true(reads(&t, 0));
    asks_for(&t, 31);
    reading_free(&t);
}

static void some_of_a_folder_bring_the_rest(void **state)
{
    static const unsigned some[] = {17, 3, 11, 8};
    struct reading t;
    reading_new(&t, 20, 100);
    for (unsigned i = 0; i < 4; i++)
        assert_false(reads(&t, some[i]));
    has_files(&t, 20);
    for (unsigned i = 0; i < 20; i++)
        assert_true(reads(&t, i));
    asks_for(&t, 20);
    reading_free(&t);
}

/* Four files are fetched on demand. Then the read-ahead is ahead of the reader, first by two groups
 * and soon by sixteen, and the store is asked for each file once. How fast a machine fetches is not
 * the question: the reader waits for what must come. */
static void in_order_nothing_is_waited_for(void **state)
{
    struct reading t;
    reading_new(&t, MOST, 100);
    for (unsigned i = 0; i < MOST; i++) {
        unsigned group = i / 32, ahead = group < 8 ? 2 : 17;
        assert_true(reads(&t, i) == (i >= 4));
        if (i % 32 == 3) /* brings the rest of the group */
            has_files(&t, ZC_MIN(MOST, (group + 1) * 32));
        if (i % 32 == 7) /* and those behind it */
            has_files(&t, ZC_MIN(MOST, (group + ahead) * 32));
        assert_true(asked(&t) <= (group + 17) * 32);
    }
    asks_for(&t, MOST);
    for (unsigned i = 0; i < MOST; i++)
        assert_int_equal(t.f.got[i], 1);
    reading_free(&t);
}

static void nothing_goes_for_it(void **state)
{
    struct reading t;
    struct zc_cache_stats s;
    reading_new(&t, MOST, CT_CHUNK);
    /* 4 of each group, so prefetch wants much more than there is room for. In listing order it
     * would follow the stride instead, and leave the cache half empty. */
    unsigned order[MOST / 8] = {0}, seed = 1;
    for (unsigned i = 0; i < MOST / 8; i++) {
        unsigned other = (unsigned)rand_r(&seed) % (i + 1);
        order[i] = order[other];
        order[other] = 8 * i;
    }
    for (unsigned i = 0; i < MOST / 8; i++)
        reads(&t, order[i]);
    zc_cache_get_stats(t.w.cache, &s);
    for (unsigned i = 0; i < 12000 && s.used_bytes <= s.capacity_bytes / 2; i++) {
        nanosleep(&(struct timespec){.tv_nsec = 5 * ZC_NS_PER_MS}, NULL);
        zc_cache_get_stats(t.w.cache, &s);
    }
    nanosleep(&(struct timespec){.tv_nsec = 300 * ZC_NS_PER_MS}, NULL); /* for more than fits */
    zc_cache_get_stats(t.w.cache, &s);
    assert_true((uint64_t)MOST * CT_CHUNK > 2 * s.capacity_bytes &&
                MOST / 8 * CT_CHUNK < s.capacity_bytes);
    assert_true(s.used_bytes > s.capacity_bytes / 2);
    /* Only readers had something removed, and they had but few that were not there. */
    assert_in_range(s.evictions, 0, MOST / 8);
    reading_free(&t);
}

static void a_store_in_trouble_is_left_alone(void **state)
{
    struct reading t;
    reading_new(&t, MOST, 100);
    for (unsigned i = 0; i < 3; i++)
        reads(&t, i);
    pthread_mutex_lock(&t.f.lock);
    t.f.down = true;
    pthread_mutex_unlock(&t.f.lock);
    for (unsigned i = 3; i < MOST; i += 8) /* each second one begins a group */
        reads(&t, i);
    /* What was read, and of each group the first file that failed; else it would be all of them. */
    asks_for(&t, asked(&t));
    assert_in_range(asked(&t), MOST / 8, MOST / 4);
    reading_free(&t);
}

static void large_files_are_left(void **state)
{
    struct reading t;
    reading_new(&t, 20, CT_CHUNK + 1);
    for (unsigned i = 0; i < 20; i++)
        reads(&t, i);
    for (unsigned i = 0; i < 20; i++)
        assert_true(t.f.got[i] <= 2); /* two chunks */
    reading_free(&t);
}

/* Reads a large file as the file layer does, which reports the reads of uncached files. */
static bool consumes(struct reading *t, unsigned i)
{
    struct zc_node node;
    char name[12];
    snprintf(name, sizeof(name), "%05u", i);
    assert_int_equal(vt_walk(&t->w, name, &node), 0);
    bool hit = reads(t, i);
    if (!hit)
        zc_vfs_consumed(t->w.v, node.id);
    return hit;
}

static void large_files_in_order_are_prefetched(void **state)
{
    struct reading t;
    reading_new(&t, 100, CT_CHUNK + 1);
    for (unsigned i = 0; i < 100; i++) {
        assert_true(consumes(&t, i) == (i >= 3));
        vt_wait_for_prefetch(&t.w);
        assert_in_range(complete(&t), i + 1, ZC_MIN(5 * (i + 1), i + 33));
    }
    for (unsigned i = 0; i < 100; i++)
        assert_in_range(t.f.got[i], 1, 2); /* two chunks */
    reading_free(&t);
}

static void shuffled_large_files_are_prefetched_after_a_quarter(void **state)
{
    struct reading t;
    unsigned hits = 0;
    reading_new(&t, 32, CT_CHUNK + 1);
    for (unsigned i = 0; i < 32; i++) {
        hits += consumes(&t, i * 13 % 32);
        vt_wait_for_prefetch(&t.w);
        if (i < 7)
            assert_int_equal(complete(&t), i + 1);
    }
    assert_in_range(hits, 19, 24);
    reading_free(&t);
}

static bool is_held(struct folder *f, const char *path)
{
    bool held = false;
    pthread_mutex_lock(&f->lock);
    for (unsigned i = 0; i < f->held_n; i++)
        held = held || strcmp(f->held[i]->path, path) == 0;
    pthread_mutex_unlock(&f->lock);
    return held;
}

/* The reader opens the announced files while they are still on their way. */
static void announced_files_start_no_guesses(void **state)
{
    static const char *const paths[] = {"00000", "00001", "00002", "00003", "00004", "00005"};
    static const uint64_t sizes[] = {100, CT_CHUNK + 1};
    for (size_t s = 0; s < ZC_ARRAY_SIZE(sizes); s++) {
        struct reading t;
        struct zc_follow_stats stats;
        struct zc_follow_request req = {.paths = paths, .n = ZC_ARRAY_SIZE(paths)};
        reading_new(&t, 16, sizes[s]);
        t.f.holding = true;
        assert_int_equal(zc_vfs_follow(t.w.v, &req, 600'000, &stats), 0);
        for (unsigned i = 0; i < req.n; i++) {
            while (!is_held(&t.f, paths[i]))
                nanosleep(&(struct timespec){.tv_nsec = ZC_NS_PER_MS}, NULL);
            assert_false(consumes(&t, i));
        }
        folder_release(&t.f);
        vt_wait_for_prefetch(&t.w);
        has_files(&t, (unsigned)req.n);
        assert_int_equal(complete(&t), req.n);
        reading_free(&t);
    }
}

static void large_files_are_prefetched_only_into_free_space(void **state)
{
    struct reading t;
    struct zc_cache_stats s;
    reading_new(&t, 8, 0);
    zc_cache_get_stats(t.w.cache, &s);
    reading_free(&t);
    reading_new(&t, 8, s.capacity_bytes + 1);
    for (unsigned i = 0; i < 3; i++) {
        struct zc_node node;
        char name[12];
        snprintf(name, sizeof(name), "%05u", i);
        assert_int_equal(vt_walk(&t.w, name, &node), 0);
        zc_vfs_consumed(t.w.v, node.id);
    }
    vt_wait_for_prefetch(&t.w);
    assert_int_equal(asked(&t), 0);
    reading_free(&t);
}

static void what_was_freed_is_read_anew(void **state)
{
    static const char *const all[] = {""};
    struct reading t;
    struct zc_free_stats s;
    struct zc_error err = {0};
    reading_new(&t, 20, 100);
    for (unsigned round = 1; round <= 2; round++) {
        for (unsigned i = 0; i < 4; i++)
            assert_false(reads(&t, i));
        asks_for(&t, round * 20);
        has_files(&t, 20);
        assert_int_equal(zc_vfs_evict(t.w.v, all, 1, &s, &err), 0);
        assert_int_equal(s.files, 20);
    }
    reading_free(&t);
}

static bool is_mine(void *user, struct zc_objid id, uint64_t off)
{
    return id.id.lo % 2;
}

static void ignore_miss(void *user, uint64_t tag)
{
}

static void ignore_tally(void *user, struct zc_tally_change change, zc_tally_fn *done, void *arg)
{
    if (done)
        done(arg, 0);
}

/* Makes the mount a node of a cluster whose peers have all files, so that no tally counts a miss. */
static void reading_join(struct reading *t, bool keeps_copies)
{
    t->w.v->cfg.part =
        (struct zc_warm_part){.mine = is_mine, .piece = CT_CHUNK, .keeps_copies = keeps_copies};
    t->w.v->cfg.tally = ignore_tally;
    zc_fetch_on_miss(t->w.v->fetch, ignore_miss, NULL);
}

static void files_from_peers_start_no_guess(void **state)
{
    for (unsigned in_order = 0; in_order <= 1; in_order++) {
        struct reading t;
        reading_new(&t, 32, 100);
        reading_join(&t, !in_order);
        for (unsigned i = 0; i < 8; i++)
            reads(&t, in_order ? i : i * 13 % 31);
        asks_for(&t, 8);
        reading_free(&t);
    }
}

static void a_node_fetches_all_for_a_reader_in_order(void **state)
{
    for (unsigned stride = 1; stride <= 2; stride++) {
        struct reading t;
        reading_new(&t, 32, 100);
        reading_join(&t, true);
        for (unsigned i = 0; i < 4; i++)
            reads(&t, i * stride);
        vt_wait_for_prefetch(&t.w);
        assert_true((asked(&t) == 32) == (stride == 1));
        reading_free(&t);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_few_files_bring_no_more),
        cmocka_unit_test(some_of_a_folder_bring_the_rest),
        cmocka_unit_test(in_order_nothing_is_waited_for),
        cmocka_unit_test(nothing_goes_for_it),
        cmocka_unit_test(a_store_in_trouble_is_left_alone),
        cmocka_unit_test(large_files_are_left),
        cmocka_unit_test(large_files_in_order_are_prefetched),
        cmocka_unit_test(shuffled_large_files_are_prefetched_after_a_quarter),
        cmocka_unit_test(announced_files_start_no_guesses),
        cmocka_unit_test(large_files_are_prefetched_only_into_free_space),
        cmocka_unit_test(a_node_fetches_all_for_a_reader_in_order),
        cmocka_unit_test(what_was_freed_is_read_anew),
        cmocka_unit_test(files_from_peers_start_no_guess),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
