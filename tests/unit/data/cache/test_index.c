/* SPDX-License-Identifier: Apache-2.0 */
#include "data/cache/index_priv.h"

#include "base/log.h"
#include "cachetest.h"
#include "unit.h"
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>

static bool index_broken(struct zc_index *x)
{
    pthread_mutex_lock(&x->lock);
    bool broken = x->broken;
    pthread_mutex_unlock(&x->lock);
    return broken;
}

static const struct rec_meta meta = {.seed = CT_SEED, .chunk_size = CT_CHUNK};

static struct zc_index *open_with(const char *dir, uint64_t map_size, const struct rec_meta *m,
                                  enum index_found *found)
{
    struct index_config cfg = {.dir = dir, .meta = *m, .map_size = map_size};
    struct zc_index *x = NULL;
    struct zc_error err = {0};
    assert_int_equal(index_open(&cfg, &x, found, &err), 0);
    return x;
}

static struct zc_index *open_index(const char *dir, enum index_found *found)
{
    return open_with(dir, 0, &meta, found);
}

static struct rec_obj object(uint64_t size, bool complete)
{
    return (struct rec_obj){.size = size,
                            .chunk_size = CT_CHUNK,
                            .complete = complete,
                            .source = "src",
                            .path = "a/path",
                            .source_len = 3,
                            .path_len = 6};
}

static struct zc_digest sum_of(unsigned n)
{
    return zc_digest_of(9, &n, sizeof(n));
}

/* n objects of one chunk. */
static void fill(struct zc_index *x, unsigned from, unsigned n)
{
    for (unsigned i = from; i < from + n; i++) {
        struct rec_obj o = object(100, true);
        assert_int_equal(index_put_chunk(x, ct_id(i, 100), 0, sum_of(i), &o), 0);
    }
}

struct seen {
    unsigned objects, complete, chunks;
    uint64_t bits0;
};

static int count(void *user, const struct index_object *o)
{
    struct seen *s = user;
    s->objects++;
    s->complete += o->complete;
    s->chunks += o->present;
    if (o->bits)
        s->bits0 = o->bits[0];
    return 0;
}

static struct seen load(struct zc_index *x)
{
    struct seen s = {0};
    assert_int_equal(index_load(x, count, &s), 0);
    return s;
}

static void test_keeps_objects_over_a_close(void **state)
{
    enum index_found found;
    struct zc_digest sum;
    struct zc_index *x = open_index(*state, &found);
    assert_int_equal(found, INDEX_NEW);
    fill(x, 0, 1000);
    struct rec_obj part = object(10 * CT_CHUNK, false);
    index_put_chunk(x, ct_id(5000, 1), 3, sum_of(5000), &part);
    index_put_chunk(x, ct_id(5000, 1), 7, sum_of(5001), NULL);
    index_close(x, true, true);

    x = open_index(*state, &found);
    assert_int_equal(found, INDEX_TRUSTED);
    struct seen s = load(x);
    assert_int_equal(s.objects, 1001);
    assert_int_equal(s.complete, 1000);
    assert_int_equal(s.chunks, 1002);
    assert_int_equal(s.bits0, 1 << 3 | 1 << 7);
    assert_int_equal(index_get_sum(x, ct_id(5000, 1), 7, &sum), 1);
    assert_true(zc_digest_eq(sum, sum_of(5001)));
    assert_int_equal(index_get_sum(x, ct_id(5000, 1), 8, &sum), 0);
    index_close(x, true, false);

    x = open_index(*state, &found);
    assert_int_equal(found, INDEX_UNVERIFIED); /* closed while not all had been checked */
    assert_int_equal(load(x).objects, 1001);
    index_close(x, false, false);
}

static void test_delete_takes_all_of_an_object(void **state)
{
    enum index_found found;
    struct zc_digest sum;
    struct zc_index *x = open_index(*state, &found);
    struct rec_obj o = object(1000 * CT_CHUNK, false);
    for (unsigned i = 0; i < 1000; i++)
        index_put_chunk(x, ct_id(1, 1), i, sum_of(i), &o);
    index_put_chunk(x, ct_id(2, 1), 0, sum_of(7), &o);
    index_flush(x);
    index_del_obj(x, ct_id(1, 1));
    index_flush(x);
    for (unsigned i = 0; i < 1000; i++) {
        assert_int_equal(index_get_sum(x, ct_id(1, 1), i, &sum), 0);
    }
    assert_int_equal(index_get_sum(x, ct_id(2, 1), 0, &sum), 1);
    index_close(x, false, false);
}

static void test_a_new_sum_replaces_the_old(void **state)
{
    enum index_found found;
    struct zc_digest sum;
    struct zc_index *x = open_index(*state, &found);
    struct rec_obj o = object(100, true);
    index_put_chunk(x, ct_id(1, 1), 0, sum_of(1), &o);
    index_put_chunk(x, ct_id(1, 1), 0, sum_of(2), &o);
    index_flush(x);
    assert_int_equal(index_get_sum(x, ct_id(1, 1), 0, &sum), 1);
    assert_true(zc_digest_eq(sum, sum_of(2)));
    index_close(x, false, false);
}

static int join(void *user, uint32_t page, const void *p, size_t n)
{
    strncat(user, p, n);
    return 0;
}

static int stop_at_two(void *user, uint32_t page, const void *p, size_t n)
{
    return ++*(int *)user == 2 ? 77 : 0;
}

static void test_listings(void **state)
{
    enum index_found found;
    char text[64] = "";
    int calls = 0;
    struct zc_digest a = zc_digest_of(0, "a", 1), b = zc_digest_of(0, "b", 1);
    struct zc_index *x = open_index(*state, &found);
    index_put_listing(x, a, 256, "third ", 6); /* pages in numerical order */
    index_put_listing(x, a, 0, "first ", 6);
    index_put_listing(x, a, 1, "second ", 7);
    index_put_listing(x, b, 0, "other", 5);
    assert_int_equal(index_get_listing(x, a, join, text), 0); /* without a flush */
    assert_string_equal(text, "first second third ");
    assert_int_equal(index_get_listing(x, a, stop_at_two, &calls), 77);
    index_del_listing(x, a);
    text[0] = '\0';
    assert_int_equal(index_get_listing(x, a, join, text), 0);
    assert_string_equal(text, "");
    assert_int_equal(index_get_listing(x, b, join, text), 0);
    assert_string_equal(text, "other");
    index_close(x, true, true);
    x = open_index(*state, &found);
    text[0] = '\0';
    assert_int_equal(index_get_listing(x, b, join, text), 0);
    assert_string_equal(text, "other");
    index_close(x, false, false);
}

static int count_page(void *user, uint32_t page, const void *p, size_t n)
{
    ++*(unsigned *)user;
    return 0;
}

static void test_too_many_listings_go(void **state)
{
    enum index_found found;
    struct index_config cfg = {.dir = *state, .meta = meta, .listings = ZC_MIB};
    struct zc_index *x;
    uint8_t page[60000] = {0};
    for (unsigned round = 0; round < 2; round++) { /* few, then too many */
        assert_int_equal(index_open(&cfg, &x, &found, NULL), 0);
        for (unsigned i = 0; i < 10; i++)
            index_put_listing(x, sum_of(round * 10 + i), 0, page, sizeof(page));
        fill(x, 0, 10);
        index_close(x, true, true);
    }
    for (unsigned round = 0; round < 2; round++) {
        unsigned n = 0;
        assert_int_equal(index_open(&cfg, &x, &found, NULL), 0);
        assert_int_equal(found, INDEX_TRUSTED);
        assert_int_equal(load(x).objects, 10);
        for (unsigned i = 0; i < 20; i++)
            assert_int_equal(index_get_listing(x, sum_of(i), count_page, &n), 0);
        assert_int_equal(n, round == 0 ? 0 : 1);
        index_put_listing(x, sum_of(3), 0, page, sizeof(page));
        index_close(x, true, true);
    }
}

static void test_other_settings_start_anew(void **state)
{
    enum index_found found;
    struct rec_meta other = {.seed = CT_SEED + 1, .chunk_size = CT_CHUNK};
    struct zc_index *x = open_index(*state, &found);
    fill(x, 0, 10);
    index_close(x, true, true);
    x = open_with(*state, 0, &other, &found);
    assert_int_equal(found, INDEX_NEW);
    assert_int_equal(load(x).objects, 0);
    index_close(x, false, false);
}

static void test_grows_its_map(void **state)
{
    enum index_found found;
    struct zc_index *x = open_with(*state, 256 * ZC_KIB, &meta, &found);
    fill(x, 0, 20000);
    index_flush(x);
    assert_false(index_broken(x));
    assert_int_equal(load(x).objects, 20000);
    index_close(x, true, true);
    x = open_with(*state, 256 * ZC_KIB, &meta, &found); /* smaller than the file */
    assert_int_equal(found, INDEX_TRUSTED);
    fill(x, 20000, 1000);
    index_flush(x);
    assert_int_equal(load(x).objects, 21000);
    index_close(x, false, false);
}

static void test_a_map_that_cannot_grow_disables_the_index(void **state)
{
    enum index_found found;
    struct zc_digest sum;
    struct rec_obj o = object(100, true);
    struct zc_index *x = open_with(*state, 256 * ZC_KIB, &meta, &found);
    fill(x, 0, 10);
    assert_int_equal(index_flush(x), 0);
    x->map_size = (uint64_t)1 << 60; /* no address space has room for the next size */
    for (unsigned i = 10; i < 20000; i++)
        index_put_chunk(x, ct_id(i, 100), 0, sum_of(i), &o);
    assert_int_equal(index_flush(x), -EIO);
    assert_int_equal(index_get_sum(x, ct_id(0, 100), 0, &sum), -EIO);
    index_close(x, true, true);
    x = open_index(*state, &found);
    assert_int_equal(found, INDEX_UNVERIFIED);
    assert_true(load(x).objects >= 10);
    index_close(x, false, false);
}

/* A process that dies while it writes; its last transactions may be lost, no more. */
static void test_salvages_after_a_kill(void **state)
{
    enum index_found found;
    pid_t pid = fork();
    if (pid == 0) {
        struct index_config cfg = {.dir = *state, .meta = meta};
        struct zc_index *x = NULL;
        if (index_open(&cfg, &x, &found, NULL) < 0)
            _exit(1);
        for (unsigned i = 0; i < 3000; i++) {
            struct rec_obj o = object(100, true);
            index_put_chunk(x, ct_id(i, 100), 0, sum_of(i), &o);
        }
        /* says complete, and is not */
        struct rec_obj o = object(3 * CT_CHUNK, true);
        index_put_chunk(x, ct_id(9999, 1), 1, sum_of(1), &o);
        index_flush(x);
        kill(getpid(), SIGKILL);
    }
    int status;
    waitpid(pid, &status, 0);
    assert_true(WIFSIGNALED(status));
    struct zc_index *x = open_index(*state, &found);
    assert_int_equal(found, INDEX_UNVERIFIED);
    struct seen s = load(x);
    assert_int_equal(s.objects, 3001);
    assert_int_equal(s.complete, 3000);
    assert_int_equal(s.bits0, 2);
    index_close(x, false, false);
}

static void scribble(const char *path, unsigned seed)
{
    struct stat st;
    uint8_t junk[600];
    srandom(seed);
    int fd = open(path, O_RDWR);
    assert_true(fd >= 0);
    assert_int_equal(fstat(fd, &st), 0);
    size_t n = 1 + (size_t)random() % (seed % 3 ? 16 : sizeof(junk));
    /* half of them into the first pages, where the trees begin */
    off_t off = random() % (seed % 2 ? st.st_size : ZC_MIN(st.st_size, (off_t)65536));
    for (size_t i = 0; i < n; i++)
        junk[i] = (uint8_t)random();
    if (seed % 10 == 0)
        assert_int_equal(ftruncate(fd, off), 0);
    else
        assert_int_equal(pwrite(fd, junk, n, off), n);
    close(fd);
}

static void copy(const char *from, const char *to)
{
    char cmd[1000];
    snprintf(cmd, sizeof(cmd), "cp %s %s", from, to);
    assert_int_equal(system(cmd), 0);
}

static void test_scribbled_files(void **state)
{
    enum index_found found;
    char path[300], seal[300], good[300], goodseal[300];
    snprintf(path, sizeof(path), "%s/index.mdb", (char *)*state);
    snprintf(seal, sizeof(seal), "%s/index.sum", (char *)*state);
    snprintf(good, sizeof(good), "%s/good", (char *)*state);
    snprintf(goodseal, sizeof(goodseal), "%s/goodseal", (char *)*state);
    struct zc_index *x = open_index(*state, &found);
    fill(x, 0, 3000);
    index_put_listing(x, sum_of(1), 0, path, sizeof(path));
    index_flush(x);
    for (unsigned i = 0; i < 1000; i++)
        index_del_obj(x, ct_id(3 * i, 100));
    index_close(x, true, true);
    copy(path, good);
    copy(seal, goodseal);

    unsigned damaged = 0, readable = 0, times = unit_count(60, 200);
    for (unsigned i = 0; i < times; i++) {
        bool sealed = i % 4 == 1;
        copy(good, path);
        unlink(seal);
        if (sealed)
            copy(goodseal, seal);
        scribble(path, i);
        x = open_index(*state, &found);
        if (sealed)
            assert_int_equal(found, INDEX_DAMAGED);
        if (found == INDEX_UNVERIFIED) {
            load(x);
            for (unsigned n = 0; n < 3000; n++) {
                struct zc_digest sum;
                int r = index_get_sum(x, ct_id(n, 100), 0, &sum);
                assert_true(r == 0 || r == 1);
                if (r == 1)
                    assert_true(zc_digest_eq(sum, sum_of(n)));
            }
            readable++;
        } else {
            damaged++;
            assert_int_equal(load(x).objects, 0);
        }
        fill(x, 10000, 500); /* and it can be written */
        index_flush(x);
        assert_false(index_broken(x));
        index_close(x, false, false);
    }
    print_message("%u scribbles: %u found damaged, %u hit nothing in use\n", times, damaged,
                  readable);
    assert_true(damaged > times * 3 / 10);
}

/* Returns how many ranges are committed when an index of this size grows by a half. */
static unsigned range_commits(unsigned objects)
{
    zc_autofree struct index_queue *q = malloc(sizeof(*q));
    zc_autofree struct index_op *ops = calloc(objects / 2, sizeof(*ops));
    struct index_op *due[100];
    unsigned commits = 0;
    index_queue_init(q);
    q->objects = objects;
    for (unsigned i = 0; i < objects / 2; i++) {
        ops[i] = (struct index_op){.kind = OP_PUT_CHUNK, .id = sum_of(i), .extra = 80};
        index_queue_push(q, &ops[i]);
        size_t n = index_queue_take(q, due, ZC_ARRAY_SIZE(due));
        commits += n > 0;
        while (n)
            index_queue_remove(q, due[--n]);
        assert_int_equal(index_queue_backlog(q), 0);
    }
    index_queue_sweep(q, 21 * ZC_NS_PER_S);
    while (index_queue_take(q, due, 1))
        index_queue_remove(q, due[0]);
    assert_int_equal(q->bytes, 0);
    return commits;
}

/* Each page is rewritten a few times, whatever the size, and a sweep leaves nothing behind. */
static void test_commits_do_not_grow_with_the_index(void **state)
{
    assert_in_range(range_commits(100000), INDEX_RANGES, 5 * INDEX_RANGES);
    assert_in_range(range_commits(1000000), INDEX_RANGES, 5 * INDEX_RANGES);
}

static int count_record(void *user, struct zc_objid id, const struct rec_obj *o)
{
    ++*(unsigned *)user;
    return 0;
}

/* Random writes and reads of an index that is large enough to defer writes. */
static void test_reads_see_deferred_writes(void **state)
{
    enum index_found found;
    struct zc_index *x = open_index(*state, &found);
    const struct rec_obj o = object(100, true);
    unsigned written_at[500] = {0}, objects = 80000, records = 0;
    fill(x, 1000, objects);
    index_flush(x);
    for (unsigned step = 1; step < 10000; step++) {
        unsigned n = sum_of(step).lo % ZC_ARRAY_SIZE(written_at), listed = 0;
        const struct zc_objid id = ct_id(n, 100);
        struct zc_digest sum;
        assert_int_equal(index_get_sum(x, id, 0, &sum), written_at[n] != 0);
        assert_true(!written_at[n] || zc_digest_eq(sum, sum_of(written_at[n])));
        if (step % 100 == 0) {
            assert_int_equal(index_get_objects(x, &id, count_record, &listed), 0);
            assert_int_equal(listed, written_at[n] != 0);
        }
        objects -= written_at[n] != 0;
        written_at[n] = step % 3 ? step : 0;
        objects += written_at[n] != 0;
        if (written_at[n])
            index_put_chunk(x, id, 0, sum_of(step), &o);
        else
            index_del_obj(x, id);
    }
    assert_int_equal(index_get_objects(x, NULL, count_record, &records), 0);
    assert_int_equal(records, objects);
    fill(x, 100000, 100);
    index_close(x, true, true);
    x = open_index(*state, &found);
    assert_int_equal(load(x).objects, objects + 100);
    index_close(x, false, false);
}

static void test_a_full_queue_waits_and_loses_nothing(void **state)
{
    enum index_found found;
    struct zc_index *x = open_index(*state, &found);
    x->max_backlog = 1;
    fill(x, 0, 1);
    index_throttle(x);
    assert_int_equal(load(x).objects, 1);
    fill(x, 1, 100);
    index_flush(x);
    assert_int_equal(load(x).objects, 101);
    index_close(x, false, false);
}

static void test_damaged_seal(void **state)
{
    enum index_found found;
    char seal[300];
    snprintf(seal, sizeof(seal), "%s/index.sum", (char *)*state);
    struct zc_index *x = open_index(*state, &found);
    fill(x, 0, 10);
    index_close(x, true, true);
    scribble(seal, 1);
    x = open_index(*state, &found);
    assert_int_equal(found, INDEX_DAMAGED);
    index_close(x, true, true);
    x = open_index(*state, &found); /* and the one made anew is good */
    assert_int_equal(found, INDEX_TRUSTED);
    index_close(x, false, false);
}

/* ------------------------------------------------------------------ a disk that cannot be read */

/* Runs fn in a process of its own, with an index whose file has then lost all of its pages: who
   looks at one is sent SIGBUS, as when the disk has an I/O error. Returns how the process ended. */
static int with_lost_pages(const char *dir, void (*fn)(struct zc_index *x, const char *path))
{
    int status;
    pid_t pid = fork();
    if (pid == 0) {
        enum index_found found;
        char path[400];
        signal(SIGBUS, SIG_DFL); /* cmocka's would go on with the next test */
        struct zc_index *x = open_index(dir, &found);
        fill(x, 0, 1000);
        index_put_listing(x, sum_of(1), 0, "page", 4);
        index_flush(x);
        snprintf(path, sizeof(path), "%s/index.mdb", dir);
        if (truncate(path, 0) < 0)
            _exit(2);
        fn(x, path);
        _exit(0);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    return status;
}

#define CHECK(cond)                                                                                \
    do {                                                                                           \
        if (!(cond)) {                                                                             \
            fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #cond);                             \
            _exit(1);                                                                              \
        }                                                                                          \
    } while (0)

static void *read_lost(void *arg)
{
    struct zc_digest sum;
    CHECK(index_get_sum(arg, ct_id(5, 100), 0, &sum) == -EIO);
    return NULL;
}

static void lost_to_readers(struct zc_index *x, const char *path)
{
    pthread_t t;
    sigset_t all;
    struct seen s = {0};
    unsigned n = 0;
    struct rec_obj o = object(100, true);
    CHECK(!index_broken(x));
    sigfillset(&all); /* as threads of the network do */
    pthread_sigmask(SIG_SETMASK, &all, NULL);
    CHECK(pthread_create(&t, NULL, read_lost, x) == 0 && pthread_join(t, NULL) == 0);
    CHECK(index_broken(x));
    CHECK(index_load(x, count, &s) == -EIO);
    CHECK(index_get_listing(x, sum_of(1), count_page, &n) == -EIO);
    CHECK(index_put_chunk(x, ct_id(5, 100), 0, sum_of(5), &o) == -EIO);
    CHECK(s.objects == 0 && n == 0);
    index_flush(x);
    index_close(x, true, true);
}

static void lost_to_the_writer(struct zc_index *x, const char *path)
{
    struct stat st;
    struct rec_obj o = object(100, true);
    index_put_chunk(x, ct_id(5000, 100), 0, sum_of(5), &o);
    index_flush(x);
    CHECK(index_broken(x));
    index_close(x, true, true);
    CHECK(stat(path, &st) == 0 && st.st_size == 0); /* nothing is written after that */
}

/* What has nothing to do with the index ends the process as ever. */
static void lost_elsewhere(struct zc_index *x, const char *path)
{
    int fd = open(path, O_RDONLY);
    volatile const char *p = mmap(NULL, 4096, PROT_READ, MAP_SHARED, fd, 0);
    _exit(p != MAP_FAILED && *p == 0 ? 0 : 3);
}

static void test_unreadable_pages(void **state)
{
    assert_int_equal(with_lost_pages(*state, lost_to_readers), 0);
    enum index_found found;
    struct zc_index *x = open_index(*state, &found);
    assert_int_equal(found, INDEX_DAMAGED);
    index_close(x, false, false);
    assert_int_equal(with_lost_pages(*state, lost_to_the_writer), 0);
    assert_int_equal(WTERMSIG(with_lost_pages(*state, lost_elsewhere)), SIGBUS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CT_TEST(test_keeps_objects_over_a_close),
        CT_TEST(test_delete_takes_all_of_an_object),
        CT_TEST(test_a_new_sum_replaces_the_old),
        CT_TEST(test_listings),
        CT_TEST(test_too_many_listings_go),
        CT_TEST(test_other_settings_start_anew),
        CT_TEST(test_grows_its_map),
        CT_TEST(test_a_map_that_cannot_grow_disables_the_index),
        CT_TEST(test_salvages_after_a_kill),
        CT_TEST(test_scribbled_files),
        CT_TEST(test_commits_do_not_grow_with_the_index),
        CT_TEST(test_reads_see_deferred_writes),
        CT_TEST(test_a_full_queue_waits_and_loses_nothing),
        CT_TEST(test_damaged_seal),
        CT_TEST(test_unreadable_pages),
    };
    zc_log_set_level(ZC_LOG_ERR); /* damage is met on purpose */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
