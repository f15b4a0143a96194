/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the misses and bytes that directory prefetch costs for each shape of data set and reader.
 * The store responds at once, and the reader waits for the prefetcher, so the results are exact. */
#include "unit.h"

#include "fs/vfs/internal.h"
#include "vfstest.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define LEVELS 3
#define TINY 100U
#define WORKERS 4U
#define BATCH 16U
#define WORKERS_MAX 32U

enum order {
    IN_ORDER,
    REVERSED,
    SHUFFLED,
    FILTERED, /* a random subset, in order */
    BATCHED,  /* in order, by WORKERS that advance through batches in turn */
};

/* A data set and its reader. The files are numbered in listing order. */
struct job {
    const char *name;
    unsigned fanout[LEVELS]; /* entries per directory at each level; the last level has the files */
    uint64_t size;           /* of each file */
    unsigned sample, used;   /* a sample has this many files, and the first `used` are read */
    unsigned samples;        /* the number that is read */
    enum order order;
    unsigned stride;
    unsigned max_misses, max_downloads; /* in files */
};

/* A store with two copies of the data set, in the directories 00000 and 00001. */
struct world {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct vt_world vt;
    const struct job *job;
    unsigned levels, files;
    bool words; /* the files have unique names, even without their digits */
    _Atomic unsigned downloads;
};

static void append_suffix(const struct world *w, unsigned file, char *name)
{
    const char word[] = {(char)('a' + file % 26), (char)('a' + file / 26 % 26), '\0'};
    const char *extension = file % w->job->sample < w->job->used ? ".json" : ".pt";
    snprintf(name + strlen(name), sizeof(".json"), "%s", w->words ? word : extension);
}

static void store_list(const struct world *w, struct zc_req *req)
{
    size_t depth = (strlen(req->path) + 1) / strlen("00000/");
    unsigned n = depth ? w->job->fanout[depth - 1] : 2;
    bool files = depth == w->levels;
    char(*names)[16] = calloc(n, sizeof(*names));
    struct zc_entry *entries = calloc(n, sizeof(*entries));
    for (unsigned i = 0; i < n; i++) {
        snprintf(names[i], sizeof(names[i]), "%05u", i);
        if (files)
            append_suffix(w, i, names[i]);
        entries[i] =
            (struct zc_entry){.name = names[i], .attr = {.kind = ZC_KIND_DIR, .version = ""}};
        if (files)
            entries[i].attr =
                (struct zc_attr){.kind = ZC_KIND_FILE, .size = w->job->size, .version = "v"};
    }
    req->result = (struct zc_result){.entries = entries, .n = n};
    req->done(req, 0);
    free(entries);
    free(names);
}

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    static const uint8_t zeros[CT_CHUNK];
    struct world *w = zc_container_of(be, struct world, be);
    if (req->op == ZC_OP_LIST) {
        store_list(w, req);
    } else if (req->op == ZC_OP_GET) {
        w->downloads++;
        req->done(req, req->data(req, zeros, req->len));
    } else {
        req->done(req, -ENOENT);
    }
}

static void world_init(struct world *w, const struct job *job)
{
    static const struct zc_backend_ops ops = {.name = "tree", .submit = store_submit};
    static char url[] = "tree:";
    *w =
        (struct world){.be = {.ops = &ops, .url = url, .stats = &w->stats}, .job = job, .files = 1};
    while (w->levels < LEVELS && job->fanout[w->levels])
        w->files *= job->fanout[w->levels++];
    vt_new_with_cache(&w->vt, ZC_GIB);
    struct zc_vfs_source *source = NULL;
    struct zc_vfs_source_config cfg = {.at = "",
                                       .be = &w->be,
                                       .identity = "tree",
                                       .ttl_ns = 3600 * ZC_NS_PER_S,
                                       .negative_ttl_ns = -1,
                                       .file_mode = ZC_ID_UNSET,
                                       .dir_mode = ZC_ID_UNSET};
    assert_int_equal(zc_vfs_source_add(w->vt.v, &cfg, &source, NULL), 0);
    source->pages_cheap = true;
    source->no_trees = true;
}

/* Reads a file of one copy of the data set. Returns true on a cache miss. */
static bool read_file(struct world *w, unsigned copy, unsigned file)
{
    struct zc_vfs *v = w->vt.v;
    struct zc_node node;
    struct zc_object *o = NULL;
    char path[64];
    int len = snprintf(path, sizeof(path), "%05u", copy);
    for (unsigned level = 0, below = w->files; level < w->levels; level++) {
        below /= w->job->fanout[level];
        len += snprintf(path + len, sizeof(path) - (size_t)len, "/%05u",
                        file / below % w->job->fanout[level]);
    }
    append_suffix(w, file % w->job->fanout[w->levels - 1], path);
    assert_int_equal(vt_walk(&w->vt, path, &node), 0);
    assert_int_equal(zc_vfs_open(v, node.id, &o), 0);
    bool miss = !zc_object_complete(o);
    zc_object_prefetch(o, 0, w->job->size, ZC_PRIO_DEMAND);
    vt_wait_for_prefetch(&w->vt);
    zc_object_close(o);
    return miss;
}

static unsigned random_below(uint64_t *state, unsigned limit)
{
    *state = *state * 6364136223846793005ULL + 1442695040888963407ULL;
    return (unsigned)((*state >> 33) % limit);
}

/* Runs the job on one copy of the data set, and returns its misses. */
static unsigned run_job(struct world *w, unsigned copy)
{
    const struct job *job = w->job;
    unsigned total = w->files / job->sample, misses = 0;
    zc_autofree bool *taken = calloc(total, sizeof(*taken));
    uint64_t seed = 1;
    for (unsigned i = 0; i < job->samples; i++) {
        unsigned sample = job->order == REVERSED ? total - 1 - i : i * job->stride;
        if (job->order == BATCHED)
            sample = (i - i % (BATCH * WORKERS) + i % WORKERS * BATCH + i / WORKERS % BATCH) *
                     job->stride;
        if (job->order == FILTERED)
            sample += random_below(&seed, job->stride);
        while (job->order == SHUFFLED && taken[sample = random_below(&seed, total)]) {
        }
        taken[sample] = true;
        for (unsigned k = 0; k < job->used; k++)
            misses += read_file(w, copy, sample * job->sample + k);
    }
    return misses;
}

/* Prints the results of a job. */
static bool exceeds_limits(const struct world *w, unsigned misses)
{
    const struct job *job = w->job;
    unsigned downloads = w->downloads;
    bool exceeds = misses > job->max_misses || downloads > job->max_downloads;
    printf("%-24s %4u files read, %4u misses, %4u downloaded%s\n", job->name,
           job->samples * job->used, misses, downloads, exceeds ? "  TOO MANY" : "");
    return exceeds;
}

static void check_jobs(const struct job *jobs, size_t n)
{
    unsigned failed = 0;
    for (const struct job *job = jobs; job < jobs + n; job++) {
        struct world w;
        world_init(&w, job);
        failed += exceeds_limits(&w, run_job(&w, 0));
        vt_free(&w.vt);
    }
    assert_int_equal(failed, 0);
}

static void whole_epochs_seldom_miss(void **state)
{
    static const struct job jobs[] = {
        {"flat", {2048}, TINY, 1, 1, 2048, SHUFFLED, 1, 225, 2048},
        {"flat, 256 MiB", {4096}, CT_CHUNK, 1, 1, 4096, SHUFFLED, 1, 512, 4096},
        {"classes, 192 MiB", {12, 256}, CT_CHUNK, 1, 1, 3072, SHUFFLED, 1, 410, 3072},
        {"classes", {16, 100}, TINY, 1, 1, 1600, SHUFFLED, 1, 205, 1600},
        {"classes in order", {16, 40}, TINY, 1, 1, 640, IN_ORDER, 1, 30, 640},
        {"chapters", {20, 3, 25}, TINY, 1, 1, 1500, SHUFFLED, 1, 200, 1500},
        {"hashed", {16, 32, 3}, TINY, 1, 1, 1536, SHUFFLED, 1, 330, 1536},
        {"sample directories", {1024, 2}, TINY, 2, 2, 1024, SHUFFLED, 1, 185, 2048},
        {"batches", {2048}, TINY, 1, 1, 2048, BATCHED, 1, 8, 2048},
        {"batches of samples", {512, 2, 2}, TINY, 4, 4, 512, BATCHED, 1, 28, 2048},
        {"reversed", {640}, TINY, 1, 1, 640, REVERSED, 1, 30, 640},
        {"all days", {80, 24, 1}, CT_CHUNK, 1, 1, 1920, IN_ORDER, 1, 13, 1920},
    };
    check_jobs(jobs, ZC_ARRAY_SIZE(jobs));
}

/* Twice the files that are read, plus 64 MiB. */
#define BOUND(files) (2 * (files) + (unsigned)(64 * ZC_MIB / CT_CHUNK))

static void partial_readers_download_a_bounded_amount(void **state)
{
    static const struct job jobs[] = {
        {"ten days", {120, 24, 1}, CT_CHUNK, 1, 1, 240, IN_ORDER, 1, 13, BOUND(240)},
        {"filtered samples", {600, 4}, CT_CHUNK, 4, 4, 100, FILTERED, 6, 100, BOUND(400)},
        {"heads of classes", {30, 200}, CT_CHUNK, 200, 10, 30, IN_ORDER, 1, 60, BOUND(300)},
        {"one rank of eight", {1000, 2, 2}, TINY, 4, 4, 125, IN_ORDER, 8, 50, 1000},
        {"one rank of three", {1500}, TINY, 1, 1, 500, IN_ORDER, 3, 4, 1000},
        {"batches of one rank", {2048}, CT_CHUNK, 1, 1, 512, BATCHED, 4, 22, BOUND(512)},
        {"batches of days", {120, 24, 1}, CT_CHUNK, 1, 1, 256, BATCHED, 1, 13, BOUND(256)},
        {"batches of a nested rank",
         {2048, 2, 1},
         CT_CHUNK,
         2,
         2,
         256,
         BATCHED,
         8,
         110,
         BOUND(512)},
        {"only labels", {1500}, TINY, 5, 2, 300, IN_ORDER, 1, 4, 1200},
        {"metrics", {100, 1, 3}, TINY, 3, 2, 100, IN_ORDER, 1, 8, 200},
        {"shuffled metrics", {200, 1, 3}, TINY, 3, 2, 200, SHUFFLED, 1, 52, 400},
    };
    check_jobs(jobs, ZC_ARRAY_SIZE(jobs));
}

/* Workers that take the batches of a job in turn. A batch may be a worker's whole share. */
struct loader {
    unsigned workers, batch;
    struct job job;
};

/* Lets random workers read their next file, at most two batches ahead of the slowest. Returns the
 * misses. */
static unsigned run_loader(struct world *w, const struct loader *l)
{
    const struct job *job = &l->job;
    unsigned done[WORKERS_MAX] = {0}, share = job->samples / l->workers * job->used, misses = 0;
    uint64_t seed = 1;
    for (unsigned slowest = 0; slowest < share;) {
        unsigned worker = random_below(&seed, l->workers), nth = done[worker] / job->used;
        if (done[worker] == share || done[worker] >= slowest + 2 * l->batch * job->used)
            continue;
        unsigned batch = nth / l->batch * l->workers + worker;
        unsigned sample = (batch * l->batch + nth % l->batch) * job->stride;
        if (job->order == FILTERED)
            sample += random_below(&(uint64_t){(uint64_t)sample * sample}, job->stride);
        if (job->order == REVERSED)
            sample = w->files / job->sample - 1 - sample;
        misses += read_file(w, 0, sample * job->sample + done[worker]++ % job->used);
        slowest = share;
        for (unsigned i = 0; i < l->workers; i++)
            slowest = ZC_MIN(slowest, done[i]);
    }
    return misses;
}

static void workers_in_order_download_a_bounded_amount(void **state)
{
    static const struct loader loaders[] = {
        {4, 8, {"nested rank", {1536, 2, 1}, CT_CHUNK, 2, 2, 192, IN_ORDER, 8, 130, BOUND(384)}},
        {32, 2, {"rank of samples", {1536, 2}, CT_CHUNK, 2, 2, 256, IN_ORDER, 6, 270, BOUND(512)}},
        {16, 1, {"single samples", {4096}, CT_CHUNK, 1, 1, 512, IN_ORDER, 8, 75, BOUND(512)}},
        {32, 8, {"many workers", {4096}, CT_CHUNK, 1, 1, 768, IN_ORDER, 5, 260, BOUND(768)}},
        {8, 64, {"a part each", {4096}, CT_CHUNK, 1, 1, 512, IN_ORDER, 7, 80, BOUND(512)}},
        {8, 4, {"wide stride", {16384}, CT_CHUNK, 4, 4, 96, IN_ORDER, 37, 384, BOUND(384)}},
        {8, 16, {"filtered", {4096}, CT_CHUNK, 1, 1, 512, FILTERED, 8, 512, BOUND(512)}},
        {4, 32, {"reversed rank", {4096}, CT_CHUNK, 1, 1, 512, REVERSED, 8, 512, BOUND(512)}},
        {1, 1, {"filtered classes", {16, 256}, CT_CHUNK, 1, 1, 512, FILTERED, 8, 512, BOUND(512)}},
        {8, 8, {"rank of classes", {16, 256}, CT_CHUNK, 1, 1, 512, IN_ORDER, 8, 512, BOUND(512)}},
        {32, 8, {"first days", {120, 24, 1}, CT_CHUNK, 1, 1, 256, IN_ORDER, 1, 70, BOUND(256)}},
        {16, 128, {"all parts", {2048}, CT_CHUNK, 1, 1, 2048, IN_ORDER, 1, 70, 2048}},
    };
    unsigned failed = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(loaders); i++) {
        struct world w;
        world_init(&w, &loaders[i].job);
        failed += exceeds_limits(&w, run_loader(&w, &loaders[i]));
        vt_free(&w.vt);
    }
    assert_int_equal(failed, 0);
}

/* A dense random subset looks like the beginning of an epoch, but a sparse one must not. */
static void sparse_random_subsets_earn_no_early_prefetch(void **state)
{
    static const struct job jobs[] = {
        {"a 50th", {8000}, TINY, 1, 1, 160, SHUFFLED, 1, 160, 2 * 160},
        {"a 100th of pairs", {16000}, TINY, 2, 2, 80, SHUFFLED, 1, 160, 4 * 160},
        {"a 50th of directories", {2000, 8}, TINY, 8, 8, 40, SHUFFLED, 1, 160, 2 * 320},
        {"a 20th", {4000}, TINY, 1, 1, 200, SHUFFLED, 1, 200, 460},
        {"an eighth", {2048}, TINY, 1, 1, 256, SHUFFLED, 1, 256, 1400},
    };
    check_jobs(jobs, ZC_ARRAY_SIZE(jobs));
}

static void a_second_pass_gets_the_files_that_the_first_omitted(void **state)
{
    static const struct job jobs[] = {
        {"samples", {96, 3}, TINY, 3, 2, 96, IN_ORDER, 1, 0, 0},
        {"nested samples", {96, 1, 3}, TINY, 3, 2, 96, IN_ORDER, 1, 0, 0},
    };
    for (size_t j = 0; j < ZC_ARRAY_SIZE(jobs); j++) {
        struct world w;
        world_init(&w, &jobs[j]);
        run_job(&w, 0);
        unsigned misses = read_file(&w, 0, 2);
        assert_int_equal(w.downloads, 2 * 96 + 1);
        for (unsigned i = 1; i < 96; i++)
            misses += read_file(&w, 0, i * 37 % 96 * 3 + 2);
        assert_in_range(misses, 1, 8);
        vt_free(&w.vt);
    }
}

static void unique_names_cause_no_further_misses(void **state)
{
    static const struct job job = {"classes", {4, 96}, TINY, 1, 1, 384, SHUFFLED, 1, 0, 0};
    unsigned misses[2];
    for (unsigned words = 0; words < 2; words++) {
        struct world w;
        world_init(&w, &job);
        w.words = words;
        misses[words] = run_job(&w, 0);
        vt_free(&w.vt);
    }
    assert_in_range(misses[1], 1, misses[0]);
}

static void an_epoch_earns_no_credit_for_another_tree(void **state)
{
    static const struct job job = {"classes", {8, 40}, TINY, 1, 1, 320, SHUFFLED, 1, 0, 0};
    struct world w;
    world_init(&w, &job);
    run_job(&w, 0);
    for (unsigned i = 0; i < 8; i++)
        read_file(&w, 1, i * 40);
    assert_int_equal(w.downloads, 320 + 8);
    vt_free(&w.vt);
}

static void a_reader_in_order_recovers_from_the_waste_of_a_shuffled_one(void **state)
{
    static const struct job job = {"flat", {4000}, CT_CHUNK, 1, 1, 0, SHUFFLED, 1, 0, 0};
    struct world w;
    unsigned misses = 0;
    world_init(&w, &job);
    uint64_t seed = 1;
    for (unsigned i = 0; i < 600; i++)
        read_file(&w, 0, random_below(&seed, 3200));
    assert_true(w.downloads > BOUND(600));
    for (unsigned i = 3600; i < 4000; i++)
        misses += read_file(&w, 0, i);
    assert_in_range(misses, 1, 40);
    vt_free(&w.vt);
}

static void a_shuffled_epoch_keeps_its_allowance_after_a_wasteful_neighbor(void **state)
{
    static const struct job job = {"flat", {4096}, CT_CHUNK, 1, 1, 0, SHUFFLED, 1, 0, 0};
    struct world w;
    world_init(&w, &job);
    for (unsigned i = 0; i < 10; i++) /* makes the root a data set */
        read_file(&w, i % 2, i * 21 % 50);
    uint64_t seed = 1;
    for (unsigned i = 0; i < 200; i++)
        read_file(&w, 0, i * 6 + random_below(&seed, 6));
    assert_true(w.downloads > 2 * 200 + 40 * ZC_MIB / CT_CHUNK);
    unsigned misses = 0;
    for (unsigned i = 0; i < 300; i++)
        misses += read_file(&w, 1, random_below(&seed, 512));
    assert_in_range(misses, 1, 80);
    vt_free(&w.vt);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(whole_epochs_seldom_miss),
        cmocka_unit_test(partial_readers_download_a_bounded_amount),
        cmocka_unit_test(workers_in_order_download_a_bounded_amount),
        cmocka_unit_test(sparse_random_subsets_earn_no_early_prefetch),
        cmocka_unit_test(a_second_pass_gets_the_files_that_the_first_omitted),
        cmocka_unit_test(unique_names_cause_no_further_misses),
        cmocka_unit_test(an_epoch_earns_no_credit_for_another_tree),
        cmocka_unit_test(a_reader_in_order_recovers_from_the_waste_of_a_shuffled_one),
        cmocka_unit_test(a_shuffled_epoch_keeps_its_allowance_after_a_wasteful_neighbor),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
