/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The in-process part of tests/bench/scale: the directory cache, the fetcher and the disk cache with
 * millions of files. It prints one "NAME VALUE" per line.
 *
 * The store generates its listings and data. The index is real, but all objects share one backing
 * file, so the results exclude the cache disk's file system, and the run needs no inodes.
 */
#include "base/proc.h"
#include "data/cache/cache_priv.h"
#include "fs/vfs/vfs.h"
#include "lock_holds.h"

#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdio.h>

#define FILE_SIZE (8 * ZC_KIB) /* the content index ignores files of one block */
#define CHUNK (4 * ZC_MIB)
#define PAGE_ENTRIES 1000U
#define OPEN_FILES 1000U
#define OPENS 200000U
#define SOURCE "s3://training-data"
#define VERSION "\"0123456789abcdef0123456789abcdef\""
#define PATH_BYTES 32

static unsigned directory_files = 1000, directories;
static struct zc_cache *cache;
static struct zc_vfs *vfs;
static int backing_file;

static void check(int r, const char *what)
{
    if (r >= 0)
        return;
    fprintf(stderr, "bench_scale: %s: %s\n", what, strerror(-r));
    exit(1);
}

/* ------------------------------------------------------------------ the cache disk */

// NOLINTBEGIN(bugprone-reserved-identifier): the linker defines these names
__typeof__(store_file_open) __wrap_store_file_open;
__typeof__(store_file_unlink) __wrap_store_file_unlink;
__typeof__(store_space) __wrap_store_space;

int __wrap_store_file_open(struct store *s, struct zc_objid id, int flags)
{
    return dup(backing_file);
}

int __wrap_store_file_unlink(struct store *s, struct zc_objid id)
{
    return 0;
}

int __wrap_store_space(struct store *s, struct store_free_space *out)
{
    const uint64_t plenty = 8192 * ZC_GIB;
    *out = (struct store_free_space){
        .bytes = plenty, .all_bytes = plenty, .files = plenty, .all_files = plenty};
    return 0;
}
// NOLINTEND(bugprone-reserved-identifier)

/* ------------------------------------------------------------------ the store */

static const char *file_path(unsigned n, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%08u/%08u.jpg", n / directory_files, n % directory_files);
    return path;
}

static struct zc_attr source_attr(bool is_file)
{
    if (is_file)
        return (struct zc_attr){.kind = ZC_KIND_FILE, .size = FILE_SIZE, .version = VERSION};
    return (struct zc_attr){.kind = ZC_KIND_DIR, .version = ""};
}

static void source_list(struct zc_req *req)
{
    zc_autofree struct page {
        struct zc_entry entries[PAGE_ENTRIES];
        char names[PAGE_ENTRIES][PATH_BYTES], token[PATH_BYTES];
    } *page = calloc(1, sizeof(*page));
    check(page ? 0 : -ENOMEM, "listing");
    bool files = *req->path;
    unsigned first = req->token ? (unsigned)strtoul(req->token, NULL, 10) : 0;
    unsigned left = (files ? directory_files : directories) - first, n = ZC_MIN(left, PAGE_ENTRIES);
    for (unsigned i = 0; i < n; i++) {
        snprintf(page->names[i], PATH_BYTES, "%08u%s", first + i, files ? ".jpg" : "");
        page->entries[i] = (struct zc_entry){.name = page->names[i], .attr = source_attr(files)};
    }
    snprintf(page->token, PATH_BYTES, "%u", first + n);
    req->result = (struct zc_result){
        .entries = page->entries, .n = n, .next_token = n < left ? page->token : NULL};
    req->done(req, 0);
}

static void source_submit(struct zc_backend *be, struct zc_req *req)
{
    if (req->op == ZC_OP_LIST) {
        source_list(req);
    } else if (req->op == ZC_OP_GET) {
        char data[FILE_SIZE] = "";
        snprintf(data, sizeof(data), "%s", req->path);
        req->done(req, req->data(req, (const uint8_t *)data + req->off, req->len));
    } else {
        req->result.attr = source_attr(strchr(req->path, '/'));
        req->done(req, req->op == ZC_OP_STAT ? 0 : -ENOTSUP);
    }
}

/* ------------------------------------------------------------------ operations */

static sem_t completed;

static void on_opendir(void *user, int err, struct zc_dirh *dh)
{
    check(err, "opendir");
    zc_vfs_closedir(dh);
    sem_post(&completed);
}

static void on_data(struct zc_waiter *w, int err)
{
    check(err, "download");
    sem_post(&completed);
}

static void on_lookup(void *user, int err, const struct zc_node *node)
{
    check(err, "lookup");
    *(struct zc_node *)user = *node;
    sem_post(&completed);
}

/* Looks up each component of a path. The caller owns one reference to the result. */
static struct zc_node look_up(const char *path)
{
    char names[PATH_BYTES], *rest = names;
    struct zc_node node = {.id = ZC_NODE_ROOT};
    snprintf(names, sizeof(names), "%s", path);
    while (rest) {
        uint64_t parent = node.id;
        zc_vfs_lookup(vfs, parent, strsep(&rest, "/"), on_lookup, &node);
        sem_wait(&completed);
        zc_vfs_forget(vfs, parent, 1);
    }
    return node;
}

static void list_directory(unsigned n)
{
    char path[PATH_BYTES];
    snprintf(path, sizeof(path), "%08u", n);
    zc_vfs_opendir(vfs, look_up(path).id, on_opendir, NULL);
    sem_wait(&completed);
}

/* Caches a file faster than read_file does. */
static void insert_file(unsigned n)
{
    char path[PATH_BYTES];
    struct zc_cobj *o;
    struct zc_objid id = zc_objid_of(SOURCE, file_path(n, path), VERSION, FILE_SIZE);
    check(zc_cache_pin(cache, id, SOURCE, path, FILE_SIZE, &o), path);
    check(zc_cobj_commit(cache, o, 0, id.id), path);
    zc_cobj_release(cache, o);
}

/* Looks up and opens a file, and waits until its data is present. The caller closes it. */
static struct zc_object *read_file(unsigned n)
{
    char path[PATH_BYTES];
    struct zc_node node = look_up(file_path(n, path));
    struct zc_object *o;
    struct zc_waiter waiter = {.done = on_data};
    check(zc_vfs_open(vfs, node.id, &o), path);
    int r = zc_object_request(o, 0, FILE_SIZE, false, ZC_PRIO_DEMAND, &waiter);
    check(r, path);
    if (r == 0)
        sem_wait(&completed);
    zc_vfs_forget(vfs, node.id, 1);
    return o;
}

/* ------------------------------------------------------------------ measurements */

struct usage {
    double cpu_us, index_bytes, evictions;
};

/* Finishes the background work, and returns the totals of all threads. */
static struct usage usage_now(void)
{
    struct zc_cache_stats stats;
    struct timespec t;
    for (zc_cache_get_stats(cache, &stats); stats.dedup_pending; zc_cache_get_stats(cache, &stats))
        usleep(50 * 1000);
    check(index_flush(cache->index), "index");
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    /* The main thread writes the data, and only the index is written by another. */
    uint64_t written =
        zc_proc_number("/proc/self/io", "wchar") - zc_proc_number("/proc/thread-self/io", "wchar");
    return (struct usage){(double)t.tv_sec * 1e6 + (double)t.tv_nsec / 1e3, (double)written,
                          (double)stats.evictions};
}

static void report(const char *name, struct usage before, unsigned count)
{
    struct usage after = usage_now();
    printf("%s %.2f\n", name, (after.cpu_us - before.cpu_us) / count);
    printf("%s-index %.0f\n", name, (after.index_bytes - before.index_bytes) / count);
    printf("%s-evicted %.2f\n", name, (after.evictions - before.evictions) / count);
    fflush(stdout);
}

static void measure_misses(const char *name, unsigned first, unsigned count)
{
    struct usage before = usage_now();
    for (unsigned i = 0; i < count; i++)
        zc_object_close(read_file(first + i));
    report(name, before, count);
}

static void measure_opens(unsigned cached)
{
    struct usage before = usage_now();
    for (unsigned i = 0; i < OPENS; i++)
        zc_object_close(read_file((unsigned)(zc_hash64(0, &i, sizeof(i)) % cached)));
    report("open", before, OPENS);
}

static void start(const char *dir, unsigned files)
{
    static const struct zc_backend_ops ops = {.name = "generated", .submit = source_submit};
    static struct zc_backend_stats counters;
    static struct zc_backend backend = {.ops = &ops, .url = SOURCE, .stats = &counters};
    const struct zc_cache_config config = {.dir = dir,
                                           .identity = SOURCE,
                                           .size = files * FILE_SIZE,
                                           .chunk_size = CHUNK,
                                           .allow_tmpfs = true,
                                           .dedup = true};
    const struct zc_vfs_source_config source = {
        .at = "", .be = &backend, .identity = SOURCE, .ttl_ns = ZC_TTL_INDEFINITE};
    struct zc_fetch *fetch;
    struct zc_vfs_source *added;
    struct zc_error err = {0};
    zc_proc_raise_file_limit();
    sem_init(&completed, 0, 0);
    check(zc_cache_open(&config, &cache, &err), err.text);
    backing_file = openat(cache->store->dirfd, "data", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    check(backing_file < 0 || ftruncate(backing_file, FILE_SIZE) < 0 ? -errno : 0, dir);
    check(zc_fetch_new(&(struct zc_fetch_config){.chunk_size = CHUNK}, cache, &fetch), "fetcher");
    check(zc_vfs_new(&(struct zc_vfs_config){.memory = 64 * ZC_GIB}, cache, fetch, &vfs), "vfs");
    check(zc_vfs_source_add(vfs, &source, &added, &err), err.text);
}

int main(int argc, char **argv)
{
    unsigned files = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : 0;
    if (argc > 3)
        directory_files = (unsigned)strtoul(argv[3], NULL, 10);
    if (files < 10 * OPEN_FILES || !directory_files) {
        fprintf(stderr, "usage: bench_scale DIRECTORY FILES [FILES-PER-DIRECTORY]\n"
                        "FILES is at least 10000.\n");
        return 2;
    }
    unsigned batch = files / 10; /* as many writes as the index defers */
    unsigned extra = 5 * OPEN_FILES;
    directories = (files + batch + extra) / directory_files + 1;
    start(argv[1], files);
    uint64_t empty_kib = zc_proc_number("/proc/self/status", "RssAnon");

    lock_holds_measure(true);
    for (unsigned n = 0; n < directories; n++)
        list_directory(n);
    for (unsigned n = 0; n < files - batch; n++)
        insert_file(n);
    usage_now();
    lock_holds_measure(false);
    measure_misses("miss", files - batch, batch);
    measure_opens(files);

    lock_holds_measure(true);
    for (unsigned i = 0; i < extra; i++) {
        struct zc_object *o = read_file(files + i);
        if (i >= OPEN_FILES)
            zc_object_close(o);
    }
    lock_holds_measure(false);
    measure_misses("eviction", files + extra, batch);

    uintptr_t site;
    uint64_t kib = zc_proc_number("/proc/self/status", "RssAnon") - empty_kib;
    printf("memory %.0f\n", (double)kib * 1024 / files);
    printf("lock %.2f\n", (double)lock_holds_longest_ns(&site) / ZC_NS_PER_MS);
    fprintf(stderr, "the longest lock hold ended at %#lx\n", (unsigned long)site);
    return 0;
}
