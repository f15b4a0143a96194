/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of full queues and tables (docs/design/bounds.md) that no ordinary workload fills. */
#include "cachetest.h"
#include "staticcluster.h"
#include "unit.h"

#include "backend/change_times.h"
#include "backend/hdfs/internal.h"
#include "backend/s3/properties.h"
#include "base/log.h"
#include "base/text.h"
#include "cluster/peer/client/writers.h"
#include "cluster/peer/listing/listing_cache.h"
#include "cluster/peer/peer_priv.h"
#include "data/fetch/block_sums.h"
#include "data/fetch/internal.h"
#include "fs/file/internal.h"
#include "fs/fuse/recovery.h"
#include "gateway/internal.h"

#include <errno.h>
#include <pwd.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/mman.h>

static const char *numbered(unsigned i)
{
    static char path[32];
    snprintf(path, sizeof(path), "directory%u/name", i);
    return path;
}

static void colliding_change_times_only_grow(void **state)
{
    zc_autofree struct zc_change_times *times = zc_change_times_new();
    const unsigned n = 70000;
    zc_autofree int64_t *before = calloc(n, sizeof(*before));
    assert_non_null(before);
    for (unsigned i = 0; i < n; i++) {
        before[i] = zc_now_ns();
        zc_change_times_note(times, "s", numbered(i), ZC_CHANGED_DIRECTORY);
    }
    for (unsigned i = 0; i < n; i++)
        assert_true(zc_change_times_last(times, "s", numbered(i)) >= before[i]);
}

static void writers_are_forgotten_but_not_confused(void **state)
{
    struct peer_writers writers = {0};
    const unsigned n = 20000;
    unsigned known = 0;
    uint8_t node[ZC_NODE_ID] = {0};
    peer_writers_init(&writers);
    for (unsigned i = 0; i < n; i++) {
        memcpy(node, &i, sizeof(i));
        peer_writers_note(
            &writers,
            &(struct zc_peer_change){.source = "s", .path = numbered(i), .what = ZC_CHANGED_NAME},
            node);
    }
    for (unsigned i = 0; i < n; i++) {
        if (!peer_writers_find(&writers, "s", numbered(i), node))
            continue;
        assert_memory_equal(node, &i, sizeof(i));
        known++;
    }
    assert_in_range(known, 1000, n - 1);
    peer_writers_free(&writers);
}

static void the_oldest_listing_pages_are_evicted(void **state)
{
    static struct listing_cache cache;
    struct zc_entry entry = {.name = "file"};
    const struct zc_result result = {.entries = &entry, .n = 1};
    struct listing_query query = {
        .max_age_ns = 1, .kind = LISTING_FIRST, .source = "s", .start = ""};
    size_t offset;
    peer_listing_cache_init(&cache, 8 * ZC_KIB);
    for (unsigned i = 0; i < 100; i++) {
        query.path = numbered(i);
        struct listing_page *page = peer_listing_cache_add(&cache, &query, 0);
        assert_true(peer_listing_cache_complete(&cache, page, &result));
        peer_listing_cache_trim(&cache, cache.limit);
    }
    assert_non_null(peer_listing_cache_find(&cache, &query, 0, &offset));
    query.path = numbered(0);
    assert_null(peer_listing_cache_find(&cache, &query, 0, &offset));
    peer_listing_cache_trim(&cache, 0);
}

static void the_oldest_block_checksums_are_evicted(void **state)
{
    static struct zc_fetch f = {.sums_buckets = 1};
    static struct fetch_object shared = {.fetch = &f};
    const struct zc_object o = {.shared = &shared};
    const uint64_t n = 20, kept = 4 * ZC_KIB / sizeof(struct zc_block_sums);
    f.sums_fd = memfd_create("blocks.sum", MFD_CLOEXEC);
    assert_int_equal(ftruncate(f.sums_fd, 4 * ZC_KIB), 0);
    for (uint64_t i = 1; i <= n; i++)
        zc_block_sums_store(&o, &(struct zc_block_sums){.chunk.lo = i, .blocks = {i}});
    for (uint64_t i = 1; i <= n; i++) {
        struct zc_block_sums sums = {.chunk.lo = i};
        assert_int_equal(zc_block_sums_load(&o, &sums), i > n - kept);
        assert_int_equal(sums.blocks[0], i > n - kept ? i : 0);
    }
    close(f.sums_fd);
}

static void a_marker_that_does_not_fit_is_refused(void **state)
{
    const uint32_t limit = 1U << 20U;
    struct zc_gateway g = {.lock = PTHREAD_MUTEX_INITIALIZER,
                           .markers = {calloc(limit, sizeof(uint64_t)), limit - 1}};
    struct gateway_req r = {.g = &g, .bucket = "bucket"};
    assert_int_equal(gateway_marker_set(&r, "a", true), 0);
    assert_int_equal(gateway_marker_set(&r, "a", true), 0);
    assert_int_equal(gateway_marker_set(&r, "b", true), -ENOMEM);
    assert_int_equal(gateway_marker_set(&r, "a", false), 0);
    assert_int_equal(gateway_marker_set(&r, "b", true), 0);
    assert_true(gateway_marker_exists(&r, "b", 1));
    free(g.markers.marked);
}

static sem_t may_finish, finished;
static atomic_uint cancelled_jobs;

static void blocking_job(struct zc_job *job, bool cancelled)
{
    if (cancelled)
        cancelled_jobs++;
    else
        sem_wait(&may_finish);
    sem_post(&finished);
}

static void deferred_writes_wait_for_a_thread(void **state)
{
    static struct deferred pool;
    static struct zc_job jobs[260];
    sem_init(&may_finish, 0, 0);
    sem_init(&finished, 0, 0);
    deferred_init(&pool);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(jobs); i++) {
        jobs[i].run = blocking_job;
        deferred_post(&pool, &jobs[i]);
    }
    assert_true(pool.threads < ZC_ARRAY_SIZE(jobs));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(jobs); i++) {
        sem_post(&may_finish);
        sem_wait(&finished);
    }
    deferred_stop(&pool);
    assert_int_equal(cancelled_jobs, 0);
}

static void object_headers_are_evicted_but_not_confused(void **state)
{
    struct s3_header_cache *cache = s3_header_cache_new();
    const unsigned n = 2000;
    unsigned known = 0;
    for (unsigned i = 0; i < n; i++) {
        const char *key = numbered(i);
        s3_header_cache_put(cache, key, "etag", key);
    }
    for (unsigned i = 0; i < n; i++) {
        zc_autofree char *lines = s3_header_cache_get(cache, numbered(i), "etag");
        if (lines)
            assert_string_equal(lines, numbered(i));
        known += lines != NULL;
    }
    assert_in_range(known, 1, n - 1);
    s3_header_cache_free(cache);
}

/* Overrides the C library's function, which may query a directory server. */
int getpwnam_r(const char *name, struct passwd *user, char *buf, size_t n, struct passwd **found)
{
    user->pw_uid = (uid_t)strtoul(name + strlen("directory"), NULL, 10);
    *found = user;
    return 0;
}

static void evicted_hdfs_users_are_resolved_again(void **state)
{
    struct hdfs_ids *ids = hdfs_ids_new();
    struct hdfs_id id;
    for (unsigned i = 0; i < 9000; i++)
        assert_int_equal(hdfs_ids_find(ids, numbered(i), NULL).uid, i);
    assert_false(hdfs_ids_known(ids, numbered(7), NULL, &id));
    assert_int_equal(hdfs_ids_find(ids, numbered(7), NULL).uid, 7);
    hdfs_ids_free(ids);
}

static void known_datanodes_stay_usable(void **state)
{
    struct hdfs_nodes *nodes = hdfs_nodes_new();
    const struct hdfs_dn *first = hdfs_node(nodes, "a:1", 3);
    for (unsigned i = 1; i < 65536; i++) {
        const char *name = numbered(i);
        assert_non_null(hdfs_node(nodes, name, strlen(name)));
    }
    assert_null(hdfs_node(nodes, "b:1", 3));
    assert_ptr_equal(hdfs_node(nodes, "a:1", 3), first);
    hdfs_nodes_free(nodes);
}

static void a_pull_that_does_not_fit_is_queued_by_the_next_request(void **state)
{
    static struct zc_peer p = {
        .placement = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER}};
    const unsigned limit = PEER_HOLDERS_MAX;
    struct zc_cluster_node nodes[] = {{.id = {1}, .nominal = 100, .weight = 100, .is_self = true},
                                      {.id = {2}, .nominal = 100}};
    const struct zc_fetch_file file = {"path", "v", 1};
    const struct zc_objid id = ct_id(1, file.size);
    const struct zc_cache_config cfg = ct_config(*state);
    p.cfg.cache = ct_open(&cfg);
    assert_int_equal(static_cluster_new(nodes, 2, &p.cfg.cluster), 0);
    zc_list_init(&p.placement.queue);
    peer_holders_init(&p.directory.holders);
    peer_holders_offer(&p.directory.holders, zc_cluster_key(id.id, 0), nodes[1].id, 1, zc_now_ns());
    for (unsigned space = 0; space < 2; space++) {
        p.placement.pulls = limit - space;
        peer_pull_add(&p, "s", &file, id, 0);
        assert_int_equal(zc_list_count(&p.placement.queue), space);
    }
    zc_peer_cancel_pulls(&p);
    peer_holders_free(&p.directory.holders);
    zc_cluster_free(p.cfg.cluster);
    zc_cache_close(p.cfg.cache);
}

static void no_handle_is_given_out_twice(void **state)
{
    static struct zc_files fs;
    pthread_mutex_init(&fs.handles.grow, NULL);
    fs.handles.chunks_n = HANDLE_CHUNKS - 1;
    for (unsigned i = 0; i < HANDLE_CHUNK; i++)
        assert_non_null(handle_new(&fs));
    assert_null(handle_new(&fs));
    free(fs.handles.chunks[HANDLE_CHUNKS - 1]);
}

static unsigned lines_with(const char *path, const char *text)
{
    char line[1000];
    unsigned n = 0;
    FILE *file = fopen(path, "r");
    if (!file)
        return 0;
    while (fgets(line, sizeof(line), file))
        n += strstr(line, text) != NULL;
    fclose(file);
    return n;
}

static void dropped_access_lines_are_counted(void **state)
{
    zc_autofree char *path = zc_text_format("%s/access", (char *)*state);
    char *names[] = {zc_text_format("%*s", (int)ZC_MIB, "long"), strdup("short")};
    struct access_log *log;
    assert_int_equal(access_log_new(path, &log), 0);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++)
        access_end(log, access_new(0, names[i]), 0, (struct zc_received){0});
    while (!lines_with(path, "/short"))
        usleep(1000);
    access_log_free(log);
    assert_int_equal(lines_with(path, " lost=1\n"), 1);
    assert_int_equal(lines_with(path, " path="), 1);
}

static void record_open(struct zc_fuse *f, uint64_t number, uint64_t handle, bool writes)
{
    const struct zc_opened opened = {.handle = handle, .writes = writes, .kept = true};
    fuse_open_table_add(f, number, &opened, &(struct fuse_file_info){0});
}

static void an_omitted_writer_fails_the_readers_of_its_file(void **state)
{
    static struct zc_fuse crashed = {.cfg.writable = true}, next = {.incarnation = 1};
    const uint64_t limit = 131072, written = 10, unchanged = 11;
    zc_autofree char *log = zc_text_format("%s/log", (char *)*state);
    assert_int_equal(zc_log_open(log), 0);
    fuse_open_table_new(&crashed);
    record_open(&crashed, written, 0, false);
    record_open(&crashed, unchanged, limit - 1, false);
    assert_int_equal(lines_with(log, "crash record"), 0);
    record_open(&crashed, written, limit, true);
    record_open(&crashed, unchanged, limit + 1, false);
    assert_int_equal(lines_with(log, "crash record"), 1);

    next.open_table_fd = zc_steal_fd(&crashed.open_table_fd);
    fuse_open_table_free(&crashed);
    fuse_open_table_new(&next);
    assert_int_equal(fuse_old_inodes_new(&next), 0);
    assert_true(fuse_old_inode_get(&next, written).written);
    assert_true(fuse_old_inode_get(&next, unchanged).shared);
    assert_false(fuse_old_inode_get(&next, unchanged).written);
    assert_false(fuse_open_table_lacks_version(&next, unchanged, limit - 1));
    assert_true(fuse_open_table_lacks_version(&next, unchanged, limit + 1));
    fuse_old_inodes_free(&next);
    fuse_open_table_free(&next);
}

static void retried_opens_are_forgotten_but_not_confused(void **state)
{
    static struct zc_fuse f;
    const uint32_t first = 7, colliding = first + 4096;
    fuse_open_table_new(&f);
    fuse_open_table_refuse(&f, first);
    fuse_open_table_refuse(&f, colliding);
    f.incarnation++;
    assert_false(fuse_open_table_note_request(&f, first, 2));
    assert_true(fuse_open_table_note_request(&f, colliding, 4));
    fuse_open_table_free(&f);
}

static void omitted_directories_are_logged_once(void **state)
{
    static struct zc_fuse f;
    struct fuse_entry_param entry = {0};
    zc_autofree char *log = zc_text_format("%s/log", (char *)*state);
    assert_int_equal(zc_log_open(log), 0);
    assert_int_equal(fuse_dir_ids_new(&f), 0);
    for (struct zc_node dir = {.id = 2}; dir.id < 132000; dir.id++) {
        fuse_dir_set_entry_id(&f, &dir, &entry);
        assert_int_equal(entry.ino, dir.id);
    }
    assert_int_equal(lines_with(log, "crash record"), 1);
    fuse_dir_ids_free(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(colliding_change_times_only_grow),
        cmocka_unit_test(writers_are_forgotten_but_not_confused),
        cmocka_unit_test(the_oldest_listing_pages_are_evicted),
        cmocka_unit_test(the_oldest_block_checksums_are_evicted),
        cmocka_unit_test(retried_opens_are_forgotten_but_not_confused),
        cmocka_unit_test(a_marker_that_does_not_fit_is_refused),
        cmocka_unit_test(deferred_writes_wait_for_a_thread),
        cmocka_unit_test(object_headers_are_evicted_but_not_confused),
        cmocka_unit_test(evicted_hdfs_users_are_resolved_again),
        cmocka_unit_test(known_datanodes_stay_usable),
        cmocka_unit_test(no_handle_is_given_out_twice),
        CT_TEST(a_pull_that_does_not_fit_is_queued_by_the_next_request),
        CT_TEST(dropped_access_lines_are_counted),
        CT_TEST(an_omitted_writer_fails_the_readers_of_its_file),
        CT_TEST(omitted_directories_are_logged_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
