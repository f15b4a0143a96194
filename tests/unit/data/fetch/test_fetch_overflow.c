/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Property tests of data sets that exceed the cache. Seeded readers verify every byte while their
 * files are evicted, and the store counts what they download.
 */
#include "base/thread.h"
#include "cachetest.h"
#include "data/fetch/internal.h"
#include "unit.h"

#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define CHUNK ZC_MIB
#define BLOCK (CHUNK / FETCH_BLOCKS)
#define READ_MAX (128 * ZC_KIB)
#define CACHE (16 * ZC_MIB)
#define ALLOWANCE (64 * ZC_MIB + CACHE) /* as docs/design/read-ahead.md states it */
#define PERIOD 1000003U                 /* of the files' content; a prime */
#define READERS 3

static uint8_t pattern[PERIOD + READ_MAX];

static const uint8_t *content(unsigned file, uint64_t off)
{
    return pattern + (off + file * 7919ULL) % PERIOD;
}

static uint64_t random_below(unsigned *seed, uint64_t limit)
{
    return (uint64_t)rand_r(seed) % limit;
}

/* ------------------------------------------------------------------ the store */

struct world {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    struct zc_fetch_src *src;
    pthread_mutex_t lock;
    struct zc_req *queue[4096]; /* a ring of the unanswered requests */
    unsigned gets, answered;
    _Atomic uint64_t downloaded, read, wrong;
    _Atomic unsigned seeds;
    _Atomic bool stop;
    int error;                  /* the result of all requests, if it is not 0 */
    _Atomic uint64_t from_disk; /* bytes that were read from backing files */
};

static void world_submit(struct zc_backend *be, struct zc_req *req)
{
    struct world *w = zc_container_of(be, struct world, be);
    pthread_mutex_lock(&w->lock);
    w->queue[w->gets++ % ZC_ARRAY_SIZE(w->queue)] = req;
    pthread_mutex_unlock(&w->lock);
}

/* Answers the oldest request, even if it was cancelled. Returns false if there is none. */
static bool world_answer(struct world *w)
{
    pthread_mutex_lock(&w->lock);
    struct zc_req *req =
        w->answered < w->gets ? w->queue[w->answered++ % ZC_ARRAY_SIZE(w->queue)] : NULL;
    pthread_mutex_unlock(&w->lock);
    if (!req)
        return false;
    int r = w->error;
    for (uint64_t at = 0; at < req->len && r == 0; at += READ_MAX) {
        size_t n = ZC_MIN(req->len - at, READ_MAX);
        r = req->data(req, content((unsigned)strtoul(req->path, NULL, 10), req->off + at), n);
        w->downloaded += n;
    }
    req->done(req, r);
    return true;
}

static void world_open(struct world *w, const char *dir)
{
    static const struct zc_backend_ops ops = {.name = "world", .submit = world_submit};
    *w = (struct world){.be = {.ops = &ops, .stats = &w->stats}, .lock = PTHREAD_MUTEX_INITIALIZER};
    struct zc_cache_config cache = ct_config(dir);
    cache.chunk_size = CHUNK;
    cache.size = CACHE;
    w->cache = ct_open(&cache);
    struct zc_fetch_config fetch = {.chunk_size = CHUNK, .memory = 32 * ZC_MIB, .seed = CT_SEED};
    assert_int_equal(zc_fetch_new(&fetch, w->cache, &w->fetch), 0);
    assert_int_equal(zc_fetch_src_new(w->fetch, &w->be, "world:", &w->src), 0);
}

/* With `clear`, also checks that the empty cache counts no space. */
static void world_close(struct world *w, bool clear)
{
    uint64_t files = 0, bytes = 0;
    fetch_sweep_end(w->fetch); /* both workers may start requests */
    zc_worker_end(&w->fetch->writer);
    while (world_answer(w)) {
    }
    zc_fetch_free(w->fetch);
    if (clear) {
        zc_cache_clear(w->cache, &files, &bytes);
        assert_int_equal(ct_stats(w->cache).used_bytes, 0);
    }
    zc_cache_close(w->cache);
    assert_int_equal(w->wrong, 0);
}

/* ------------------------------------------------------------------ open files, as in fs/file */

struct file {
    struct world *w;
    unsigned number;
    struct zc_object *o;
    struct zc_streams *streams;
    struct zc_waiter waiter;
    _Atomic bool arrived;
};

static void file_arrived(struct zc_waiter *waiter, int err)
{
    struct file *f = zc_container_of(waiter, struct file, waiter);
    f->w->wrong += err != 0;
    f->arrived = true;
}

static void file_open(struct world *w, struct file *f, unsigned number, uint64_t size)
{
    char path[16];
    snprintf(path, sizeof(path), "%u", number);
    *f = (struct file){.w = w, .number = number, .waiter.done = file_arrived};
    assert_int_equal(zc_object_open(w->fetch, w->src, path, "v", size, &f->o), 0);
    zc_object_allow_eviction(f->o, true);
    f->streams = zc_streams_new(f->o);
}

static void file_close(struct file *f)
{
    zc_streams_free(f->streams);
    zc_object_allow_eviction(f->o, false);
    zc_object_close(f->o);
}

static ssize_t file_copy(struct file *f, uint8_t *buf, uint64_t off, size_t len)
{
    if (zc_object_use_copy(f->o, off, len))
        return zc_object_read(f->o, buf, off, len);
    unsigned hold = zc_object_hold_file(f->o);
    bool in_file = zc_object_in_file(f->o, off, len);
    if (in_file && f->w->seeds)
        usleep(200); /* widens the race with the evictor */
    ssize_t n = in_file ? pread(zc_object_fd(f->o), buf, len, (off_t)off) : 0;
    zc_object_release_file(f->o, hold);
    f->w->from_disk += in_file ? len : 0;
    return in_file ? n : zc_object_read(f->o, buf, off, len);
}

static void file_read(struct file *f, uint64_t off, uint64_t length)
{
    uint8_t buf[READ_MAX];
    uint64_t end = ZC_MIN(off + length, zc_object_size(f->o));
    f->w->read += ((end + BLOCK - 1) / BLOCK - off / BLOCK) * BLOCK;
    for (; off < end; off += READ_MAX) {
        size_t len = ZC_MIN(end - off, READ_MAX);
        bool exact = zc_streams_record(f->streams, off, len).exact;
        ssize_t n = -EAGAIN;
        while (n == -EAGAIN) {
            f->arrived = false;
            bool waits = zc_object_request(f->o, off, len, exact, ZC_PRIO_DEMAND, &f->waiter) == 0;
            zc_streams_read_ahead(f->streams, off + len);
            while (waits && !f->arrived) {
                if (!world_answer(f->w))
                    usleep(100);
            }
            n = file_copy(f, buf, off, len);
        }
        f->w->wrong += n != (ssize_t)len || memcmp(buf, content(f->number, off), len) != 0;
        while (world_answer(f->w)) {
        }
    }
}

/* ------------------------------------------------------------------ the byte bound */

enum shape { CLIP, HEAD, RECORDS, BACKWARD, STRIDES, REOPENED, SHAPES };

/* Opens a random file, and reads up to about 2 MiB of it. */
static void visit(struct world *w, enum shape shape, uint64_t size, unsigned *seed)
{
    struct file f;
    uint64_t len = 1 + random_below(seed, READ_MAX), count = 3 + random_below(seed, 12);
    uint64_t at = random_below(seed, size - 3 * count * len);
    file_open(w, &f, (unsigned)random_below(seed, 1000), size);
    if (shape == CLIP) {
        file_read(&f, 0, BLOCK);
        file_read(&f, size - BLOCK, BLOCK);
    }
    for (uint64_t i = 0; i < count; i++) {
        const uint64_t offsets[SHAPES] = {
            [CLIP] = at + i * len,
            [HEAD] = i * len,
            [RECORDS] = random_below(seed, size - len),
            [BACKWARD] = at + (count - i) * len,
            [STRIDES] = at + 3 * i * len,
            [REOPENED] = at + i * len,
        };
        file_read(&f, offsets[shape], len);
        if (shape == REOPENED) {
            file_close(&f);
            file_open(w, &f, f.number, size);
        }
    }
    file_close(&f);
}

static void downloads_are_at_most_three_times_the_reads(void **state)
{
    for (unsigned round = 0; round < (SHAPES + 1) * unit_count(1, 20); round++) {
        struct world w;
        unsigned seed = round, shape = round % (SHAPES + 1); /* the last one mixes all shapes */
        uint64_t size = 6 * ZC_MIB + random_below(&seed, round <= SHAPES ? CACHE / 2 : 2 * CACHE);
        world_open(&w, *state);
        for (unsigned i = 0; i < unit_count(50, 400); i++)
            visit(&w, shape < SHAPES ? shape : (unsigned)random_below(&seed, SHAPES), size, &seed);
        world_close(&w, true);
        printf("seed %u: read %.0f MiB, downloaded %.0f MiB\n", round, (double)w.read / ZC_MIB,
               (double)w.downloaded / ZC_MIB);
        assert_in_range(w.downloaded, 1, 3 * w.read + ALLOWANCE);
    }
}

static void every_pass_over_an_open_file_gets_read_ahead(void **state)
{
    struct world w;
    struct file f;
    world_open(&w, *state);
    file_open(&w, &f, 0, 4 * CACHE);
    for (unsigned pass = 0; pass < 2; pass++) {
        uint64_t before = w.downloaded;
        file_read(&f, 0, 3 * CACHE / 2);
        assert_true(w.downloaded - before > 3 * CACHE / 4); /* it has missed half of CACHE */
        file_read(&f, 3 * CACHE / 2, 4 * CACHE);
    }
    file_close(&f);
    world_close(&w, true);
}

/* ------------------------------------------------------------------ eviction under readers */

/* Small files become complete and are replaced; large ones get holes. */
static const uint64_t sizes[] = {100000, CHUNK, 2 * CHUNK + 1, CACHE + 12345};

static void *reader_main(void *arg)
{
    struct world *w = arg;
    struct file files[ZC_ARRAY_SIZE(sizes)];
    unsigned seed = ++w->seeds;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(sizes); i++)
        file_open(w, &files[i], i, sizes[i]);
    while (!w->stop) {
        unsigned i = (unsigned)random_below(&seed, ZC_ARRAY_SIZE(sizes));
        uint64_t off = random_below(&seed, ZC_MIN(sizes[i], 3 * CHUNK));
        file_read(&files[i], off, 1 + random_below(&seed, 2 * READ_MAX));
        if (random_below(&seed, 8) == 0) {
            file_close(&files[i]);
            file_open(w, &files[i], i, sizes[i]);
        }
    }
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(sizes); i++)
        file_close(&files[i]);
    return NULL;
}

/* Replaces the C library's function, so that no backing file appears to be in the page cache. */
int mincore(void *start, size_t len, unsigned char *vec)
{
    *vec = 0;
    return 0;
}

static void set_reads_saturate(struct world *w, bool saturate)
{
    w->fetch->disk[ZC_DISK_READ].saturated_until_ns = saturate ? INT64_MAX : 0;
}

static void set_disk_slow(struct world *w, bool slow)
{
    w->fetch->disk[ZC_DISK_DOWNLOAD].saturated_until_ns = slow ? INT64_MAX : 0;
}

static void readers_see_no_holes_while_writers_evict_their_files(void **state)
{
    struct world w;
    struct file f;
    pthread_t readers[READERS];
    unsigned seed = 1;
    world_open(&w, *state);
    w.fetch->cfg.bypass_slow_disk = true;
    w.fetch->cfg.memory = CHUNK; /* a larger pool would keep all that the readers use */
    for (unsigned i = 0; i < READERS; i++)
        assert_int_equal(pthread_create(&readers[i], NULL, reader_main, &w), 0);
    for (unsigned round = 0; round < unit_count(60, 3000); round++) {
        uint64_t bytes = CACHE - random_below(&seed, 2 * CHUNK);
        set_disk_slow(&w, round % 8 == 7);
        set_reads_saturate(&w, round % 16 == 7);
        for (uint64_t until = w.read + 2 * ZC_MIB; w.read < until;)
            usleep(500);
        if (zc_cache_reserve_external(w.cache, bytes) == 0)
            zc_cache_release_external(w.cache, bytes);
    }
    w.stop = true;
    for (unsigned i = 0; i < READERS; i++)
        pthread_join(readers[i], NULL);
    assert_true(ct_stats(w.cache).evicted_bytes > CACHE);
    world_close(&w, false);

    world_open(&w, *state); /* the index of the kept cache must not list an evicted chunk */
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(sizes); i++) {
        file_open(&w, &f, i, sizes[i]);
        file_read(&f, 0, sizes[i]);
        file_close(&f);
    }
    world_close(&w, true);
}

static void a_partial_file_loses_only_the_chunks_that_are_needed(void **state)
{
    struct world w;
    struct file f;
    for (unsigned mount = 0; mount < 2; mount++) {
        world_open(&w, *state);
        assert_in_range(ct_stats(w.cache).used_bytes, mount * CACHE / 2, 3 * CACHE / 4);
        file_open(&w, &f, 0, CACHE + CHUNK);
        file_read(&f, 0, CACHE);
        assert_int_equal(zc_cache_reserve_external(w.cache, CACHE / 4), 0);
        zc_cache_release_external(w.cache, CACHE / 4);
        file_close(&f);
        world_close(&w, mount == 1);
    }
}

static void a_mapping_outlives_the_eviction_of_its_file(void **state)
{
    struct world w;
    struct file f;
    world_open(&w, *state);
    file_open(&w, &f, 0, 2 * CHUNK);
    file_read(&f, 0, 2 * CHUNK);
    void *mapping = mmap(NULL, READ_MAX, PROT_READ, MAP_SHARED, zc_object_fd(f.o), 0);
    assert_int_equal(zc_cache_reserve_external(w.cache, CACHE), 0);
    zc_cache_release_external(w.cache, CACHE);
    assert_memory_equal(mapping, content(0, 0), READ_MAX);
    munmap(mapping, READ_MAX);
    file_read(&f, 0, 2 * CHUNK);
    assert_true(zc_object_complete(f.o));
    file_close(&f);
    world_close(&w, true);
}

/* ------------------------------------------------------------------ a slow disk */

static void a_stalled_disk_caches_only_its_queue(void **state)
{
    struct world w;
    struct file f;
    world_open(&w, *state);
    w.fetch->cfg.bypass_slow_disk = true;
    set_disk_slow(&w, true);
    zc_worker_pause(&w.fetch->writer, true);
    file_open(&w, &f, 0, 4 * CACHE);
    file_read(&f, 0, 4 * CACHE);
    assert_int_equal(w.downloaded, 4 * CACHE);
    assert_int_equal(ct_stats(w.cache).used_bytes, 0);
    assert_in_range(w.fetch->behind_bytes, 1, w.fetch->cfg.memory / 8 + CHUNK);
    zc_worker_pause(&w.fetch->writer, false);
    assert_true(zc_worker_flush(&w.fetch->writer, INT64_MAX));
    assert_int_equal(ct_stats(w.cache).used_bytes + w.fetch->stats.slow_disk_bytes, 4 * CACHE);
    file_read(&f, 0, CHUNK);
    assert_true(zc_object_in_file(f.o, 0, CHUNK));
    file_close(&f);
    world_close(&w, true);
}

static void the_store_relieves_a_slow_disk_of_scans(void **state)
{
    static const struct {
        int error;
        bool bypass, slow, evicts, relieved;
    } cases[] = {
        {.bypass = true, .slow = true, .relieved = true},
        {.bypass = true, .slow = true, .evicts = true, .relieved = true},
        {.bypass = true, .slow = true, .error = -ESTALE},
        {.bypass = true, .slow = true, .error = -EACCES},
        {.bypass = true},
        {.slow = true},
    };
    const uint64_t size = 6 * CHUNK + 123;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct world w;
        struct file f;
        world_open(&w, *state);
        file_open(&w, &f, 0, size);
        file_read(&f, 0, size);
        file_close(&f);
        w.fetch->cfg.bypass_slow_disk = cases[i].bypass;
        set_disk_slow(&w, cases[i].slow);
        set_reads_saturate(&w, true);
        w.error = cases[i].error;
        w.from_disk = w.downloaded = 0;

        file_open(&w, &f, 0, size);
        if (cases[i].evicts) { /* while the copies are in flight */
            fetch_offload(f.o, CHUNK, size);
            assert_int_equal(zc_cache_reserve_external(w.cache, CACHE), 0);
            zc_cache_release_external(w.cache, CACHE);
        }
        file_read(&f, 0, size);
        file_close(&f);
        assert_int_equal(w.from_disk <= CHUNK, cases[i].relieved);
        assert_int_equal(w.from_disk + w.downloaded, size);
        assert_int_equal(ct_stats(w.cache).complete, !cases[i].evicts);
        world_close(&w, true);
    }
}

static void only_sustained_blocking_saturates_the_disk(void **state)
{
    static const struct {
        int64_t blocked_ms, every_ms, threads;
        uint64_t bytes;
        bool saturated;
    } disks[] = {
        {9, 10, 1, ZC_MIB, true},   {200, 210, 4, ZC_MIB, true},   {5, 10, 1, ZC_MIB, false},
        {5, 50, 16, ZC_KIB, false}, {300, 5000, 1, ZC_MIB, false}, {9, 10, 1, 30 * ZC_MIB, false},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(disks); i++) {
        struct disk_meter meter = {0};
        bool saturated = false;
        for (int64_t op = 0; op < 1000; op++) {
            int64_t began = ZC_NS_PER_S + op / disks[i].threads * disks[i].every_ms * ZC_NS_PER_MS;
            meter.bytes += disks[i].bytes;
            saturated |= disk_meter_add(&meter, began, began + disks[i].blocked_ms * ZC_NS_PER_MS);
        }
        assert_int_equal(saturated, disks[i].saturated);
    }
}

static void *spinner_main(void *arg)
{
    const struct world *w = arg;
    while (!w->stop) {
    }
    return NULL;
}

/* One operation sleeps briefly, and then competes with another thread for a CPU. */
static void waiting_for_a_cpu_is_not_blamed_on_the_disk(void **state)
{
    zc_autoclose int schedstat = open(ZC_THREAD_SCHEDSTAT, O_RDONLY | O_CLOEXEC);
    struct world w;
    struct zc_disk_op op;
    cpu_set_t all, one = {0};
    pthread_t spinner = 0;
    world_open(&w, *state);
    assert_int_equal(sched_getaffinity(0, sizeof(all), &all), 0);
    CPU_SET((size_t)sched_getcpu(), &one);
    assert_int_equal(sched_setaffinity(0, sizeof(one), &one), 0);
    assert_int_equal(pthread_create(&spinner, NULL, spinner_main, &w), 0);
    struct disk_meter *meter = &w.fetch->disk[ZC_DISK_DOWNLOAD];
    meter->suspect_until_ns = INT64_MAX;

    int64_t began = zc_now_ns();
    zc_disk_begin(w.fetch, ZC_DISK_DOWNLOAD, false, &op);
    int64_t starved = zc_thread_starved_ns(schedstat);
    usleep(100);
    while (zc_now_ns() - began < 100 * ZC_NS_PER_MS)
        sched_yield();
    starved = zc_thread_starved_ns(schedstat) - starved;
    zc_disk_end(w.fetch, &op, 1);
    int64_t elapsed = zc_now_ns() - began, blocked = meter->blocked_ns;

    w.stop = true;
    pthread_join(spinner, NULL);
    assert_int_equal(sched_setaffinity(0, sizeof(all), &all), 0);
    world_close(&w, true);
    assert_in_range(blocked, 0, elapsed - starved + ZC_NS_PER_MS); /* the two clocks differ */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(downloads_are_at_most_three_times_the_reads),
        CT_TEST(every_pass_over_an_open_file_gets_read_ahead),
        CT_TEST(readers_see_no_holes_while_writers_evict_their_files),
        CT_TEST(a_partial_file_loses_only_the_chunks_that_are_needed),
        CT_TEST(a_mapping_outlives_the_eviction_of_its_file),
        CT_TEST(a_stalled_disk_caches_only_its_queue),
        CT_TEST(the_store_relieves_a_slow_disk_of_scans),
        CT_TEST(waiting_for_a_cpu_is_not_blamed_on_the_disk),
        cmocka_unit_test(only_sustained_blocking_saturates_the_disk),
    };
    ct_fill(0, 0, pattern, PERIOD);
    memcpy(pattern + PERIOD, pattern, READ_MAX);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
