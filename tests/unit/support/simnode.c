/* SPDX-License-Identifier: Apache-2.0 */
/* A simulated node. The linker redirects the clock, the disk's free space and the handling of file
 * content to the functions here. */
#include "simnode.h"

#include "data/cache/cache_priv.h"
#include "data/fetch/internal.h"
#include "fs/vfs/internal.h"
#include "unit.h"
#include "vfstest.h"

#include <stdio.h>
#include <string.h>
#include <sys/uio.h>

#define CHUNK (4 * ZC_MIB)
#define BLOCK (CHUNK / FETCH_BLOCKS)
#define KERNEL_READ (448 * ZC_KIB)
#define READ_NS (5 * ZC_NS_PER_MS)
#define NEIGHBOR "neighbor"
#define NEIGHBOR_FILES ((unsigned)(SIM_CACHE / CHUNK))
#define PATH_BYTES 64

static const struct sim_dir neighbor_dir = {NEIGHBOR, NEIGHBOR_FILES, CHUNK};

struct sim_node {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct vt_world vt;
    const struct sim_layout *layout;
    unsigned levels;
    struct zc_req *gets[4096]; /* a ring of the unanswered requests */
    unsigned submitted, answered;
    struct sim_cost cost;
    struct trace *trace;
    unsigned neighbor_files; /* that it has read or warmed */
    bool prefetch;
};

struct sim_file {
    struct sim_node *n;
    uint64_t node, key;
    struct zc_object *o;
    struct zc_streams *streams;
    struct zc_waiter waiter;
    bool waits;
};

/* ------------------------------------------------------------------ the machine */

/* So far ahead of the real clock that no timed wait of another thread expires. */
static _Atomic int64_t virtual_ns = INT64_MAX / 4;
/* Stands for all content except magic numbers. Copies from and to it are skipped. */
static uint8_t filler[CHUNK];

static bool is_filler(const void *p)
{
    return (uintptr_t)p - (uintptr_t)filler < sizeof(filler);
}

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker prescribes these names. */
__typeof__(clock_gettime) __real_clock_gettime, __wrap_clock_gettime;
__typeof__(memcpy) __real_memcpy, __wrap_memcpy;
__typeof__(pwritev) __wrap_pwritev, __wrap_pwritev64;
__typeof__(store_space) __wrap_store_space;
__typeof__(zc_hasher_add) __wrap_zc_hasher_add;
__typeof__(zc_cache_checksum) __wrap_zc_cache_checksum;
/* NOLINTEND(bugprone-reserved-identifier) */

int __wrap_clock_gettime(clockid_t id, struct timespec *now)
{
    if (id != CLOCK_MONOTONIC)
        return __real_clock_gettime(id, now);
    int64_t ns = virtual_ns;
    *now = (struct timespec){.tv_sec = ns / ZC_NS_PER_S, .tv_nsec = ns % ZC_NS_PER_S};
    return 0;
}

void *__wrap_memcpy(void *to, const void *from, size_t n)
{
    return is_filler(to) || is_filler(from) ? to : __real_memcpy(to, from, n);
}

/* The fetcher passes two buffers. A file of one chunk gets its size from the write. */
ssize_t __wrap_pwritev(int fd, const struct iovec *iov, int count, off_t off)
{
    off_t len = (off_t)(iov[0].iov_len + iov[1].iov_len);
    if (!is_filler(iov[1].iov_base))
        return pwritev2(fd, iov, count, off, 0);
    return lseek(fd, 0, SEEK_END) >= off + len || ftruncate(fd, off + len) == 0 ? len : -1;
}

ssize_t __wrap_pwritev64(int fd, const struct iovec *iov, int count, off_t off)
{
    return __wrap_pwritev(fd, iov, count, off);
}

int __wrap_store_space(struct store *s, struct store_free_space *out)
{
    *out = (struct store_free_space){
        .bytes = 16 * SIM_CACHE, .all_bytes = 16 * SIM_CACHE, .files = UINT32_MAX};
    return 0;
}

void __wrap_zc_hasher_add(struct zc_hasher *h, const void *p, size_t n)
{
}

int __wrap_zc_cache_checksum(struct zc_cache *c, int fd, uint64_t size, uint32_t chunk,
                             struct zc_digest *sum)
{
    *sum = (struct zc_digest){0};
    return 0;
}

/* ------------------------------------------------------------------ the trace */

/* The key of a file's first extent. The others follow it. */
static uint64_t path_key(const char *path)
{
    return zc_hash64(0, path, strlen(path));
}

/* The extents of a file are the smallest ranges that zcache downloads of it. */
static uint64_t extent_step(uint64_t file_size)
{
    return file_size <= CHUNK ? CHUNK : BLOCK;
}

static void record_access(struct sim_node *n, enum trace_access access, uint64_t key, uint64_t size,
                          uint64_t off, uint64_t len)
{
    uint64_t step = extent_step(size);
    trace_begin(n->trace, access);
    for (uint64_t at = off / step * step; at < off + len; at += step)
        trace_add_extent(n->trace, key + at / step, (uint32_t)ZC_MIN(step, size - at));
}

static void record_download(struct sim_node *n, const struct zc_req *req)
{
    uint64_t key = path_key(req->path), step = extent_step(req->size), end = req->off + req->len;
    n->cost.requests++;
    n->cost.downloaded += req->len;
    for (uint64_t at = req->off / step * step; at < end; at += step)
        n->cost.repeated +=
            trace_note_download(n->trace, key + at / step, (uint32_t)ZC_MIN(step, req->size - at),
                                ZC_MIN(at + step, end) - ZC_MAX(at, req->off));
}

/* ------------------------------------------------------------------ the store */

static void append_suffix(const struct sim_layout *l, unsigned index, char *name)
{
    const char word[] = {(char)('a' + index % 26), (char)('a' + index / 26 % 26), '\0'};
    const char *suffix = !l->sample || index % l->sample < l->used ? ".json" : ".pt";
    snprintf(name + strlen(name), sizeof(".json"), "%s", l->words ? word : suffix);
}

static void store_list(const struct sim_node *n, struct zc_req *req)
{
    bool neighbor = req->path[0] == NEIGHBOR[0];
    size_t depth = (strlen(req->path) + 1) / strlen("00000/");
    unsigned count = depth ? n->layout->fanout[depth - 1] : 3;
    if (neighbor)
        count = NEIGHBOR_FILES;
    char (*names)[16] = calloc(count, sizeof(*names));
    struct zc_entry *entries = calloc(count, sizeof(*entries));
    for (unsigned i = 0; i < count; i++) {
        struct zc_attr attr = {.kind = ZC_KIND_FILE, .size = CHUNK, .version = "v"};
        snprintf(names[i], sizeof(names[i]), "%05u", i);
        if (!neighbor && depth == n->levels) {
            append_suffix(n->layout, i, names[i]);
            attr.size = n->layout->size;
        } else if (!neighbor) {
            attr = (struct zc_attr){.kind = ZC_KIND_DIR, .version = ""};
        }
        entries[i] =
            (struct zc_entry){.name = !depth && i == 2 ? NEIGHBOR : names[i], .attr = attr};
    }
    req->result = (struct zc_result){.entries = entries, .n = count};
    req->done(req, 0);
    free(entries);
    free(names);
}

/* Lists a directory of sim_layout.dirs, or one of their ancestors. */
static void store_list_dirs(const struct sim_dir *dirs, struct zc_req *req)
{
    size_t len = strlen(req->path), count = 0, most = 1;
    for (const struct sim_dir *d = dirs; d->path; d++)
        most += d->files;
    char (*names)[16] = calloc(most, sizeof(*names));
    struct zc_entry *entries = calloc(most, sizeof(*entries));
    for (const struct sim_dir *d = dirs; d->path; d++) {
        if (strcmp(d->path, req->path) == 0) {
            for (; count < d->files; count++) {
                snprintf(names[count], sizeof(*names), "%05u", (unsigned)count);
                entries[count].attr =
                    (struct zc_attr){.kind = ZC_KIND_FILE, .size = d->size, .version = "v"};
            }
        } else if (len == 0 || (strncmp(d->path, req->path, len) == 0 && d->path[len] == '/')) {
            const char *name = d->path + len + (len > 0);
            snprintf(names[count], sizeof(*names), "%.*s", (int)strcspn(name, "/"), name);
            entries[count].attr = (struct zc_attr){.kind = ZC_KIND_DIR, .version = ""};
            count += count == 0 || strcmp(names[count], names[count - 1]) != 0;
        }
    }
    for (size_t i = 0; i < count; i++)
        entries[i].name = names[i];
    req->result = (struct zc_result){.entries = entries, .n = count};
    req->done(req, 0);
    free(entries);
    free(names);
}

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    struct sim_node *n = zc_container_of(be, struct sim_node, be);
    if (req->op == ZC_OP_LIST && n->layout->dirs) {
        store_list_dirs(n->layout->dirs, req);
    } else if (req->op == ZC_OP_LIST) {
        store_list(n, req);
    } else if (req->op == ZC_OP_GET) {
        assert_true(n->submitted - n->answered < ZC_ARRAY_SIZE(n->gets));
        n->gets[n->submitted++ % ZC_ARRAY_SIZE(n->gets)] = req;
    } else {
        req->done(req, -ENOENT);
    }
}

/* Sends the next bytes of a response, and returns their number. */
static size_t store_send(const struct sim_node *n, struct zc_req *req, uint64_t at)
{
    static const uint8_t header[BLOCK] = "\x10\x20\0\0\0\0\0\0{\"";
    static const uint8_t trailer[BLOCK] = {[BLOCK - 4] = 'P', 'A', 'R', '1'};
    const uint8_t *data = filler;
    size_t len = ZC_MIN(req->off + req->len - at, CHUNK);
    uint64_t last_block = (req->size - 1) / BLOCK * BLOCK;
    if (n->layout->format == SIM_SAFETENSORS && at == 0) {
        data = header;
        len = BLOCK;
    } else if (n->layout->format == SIM_PARQUET && at == last_block) {
        data = trailer + BLOCK - len;
    } else if (n->layout->format == SIM_PARQUET) {
        len = ZC_MIN(len, last_block - at);
    }
    assert_int_equal(req->data(req, data, len), 0);
    return len;
}

/* Answers the oldest request. Returns false if there is none. */
static bool store_answer(struct sim_node *n)
{
    if (n->answered == n->submitted)
        return false;
    struct zc_req *req = n->gets[n->answered++ % ZC_ARRAY_SIZE(n->gets)];
    uint64_t counted = n->vt.cache->stats.redownloaded_bytes;
    for (uint64_t at = req->off; at < req->off + req->len;)
        at += store_send(n, req, at);
    n->cost.counted += n->vt.cache->stats.redownloaded_bytes - counted;
    record_download(n, req);
    req->done(req, 0);
    return true;
}

/* ------------------------------------------------------------------ the node */

/* Does the work of the store and of the background threads until none is left. */
static void sim_settle(struct sim_node *n)
{
    struct zc_cache *c = n->vt.cache;
    struct zc_job *prefetch = &n->vt.v->prefetch.workers[0].job, *sweep = &n->vt.fetch->sweep;
    do {
        prefetch->run(prefetch, false);
        pthread_mutex_lock(&c->lock);
        while (budget_step(c)) {
        }
        pthread_mutex_unlock(&c->lock);
    } while (store_answer(n));
    sweep->run(sweep, false);
}

unsigned sim_files(const struct sim_layout *layout)
{
    unsigned files = 1;
    for (unsigned level = 0; level < SIM_LEVELS; level++)
        files *= ZC_MAX(layout->fanout[level], 1U);
    return files;
}

static void sim_add_source(struct sim_node *n)
{
    struct zc_vfs_source *source = NULL;
    struct zc_vfs_source_config cfg = {.at = "",
                                       .be = &n->be,
                                       .identity = "sim",
                                       .ttl_ns = 1000000 * ZC_NS_PER_S,
                                       .negative_ttl_ns = -1,
                                       .file_mode = ZC_ID_UNSET,
                                       .dir_mode = ZC_ID_UNSET};
    assert_int_equal(zc_vfs_source_add(n->vt.v, &cfg, &source, NULL), 0);
    source->pages_cheap = true;
    source->no_trees = true;
}

static void sim_start(struct sim_node *n)
{
    struct vt_world *w = &n->vt;
    struct zc_cache_config cache = ct_config(w->dir);
    cache.size = SIM_CACHE;
    cache.chunk_size = CHUNK;
    cache.keep = n->layout->dirs != NULL; /* a story may remount */
    cache.abandon_ns = SIM_ABANDON_S * ZC_NS_PER_S;
    w->cache = ct_open(&cache);
    struct zc_fetch_config fetch = {.chunk_size = CHUNK, .memory = SIM_MEMORY, .seed = CT_SEED};
    assert_int_equal(zc_fetch_new(&fetch, w->cache, &w->fetch), 0);
    struct zc_vfs_config vfs = {.dir_mode = ZC_ID_UNSET, .prefetch = n->prefetch};
    assert_int_equal(zc_vfs_new(&vfs, w->cache, w->fetch, &w->v), 0);
    /* sim_settle takes the place of these threads. */
    cache_stop_threads(w->cache);
    w->cache->stop = false;
    zc_worker_pause(&w->v->prefetch.workers[0].thread, true);
    zc_worker_pause(&w->fetch->sweeper, true);
    sim_add_source(n);
}

struct sim_node *sim_new(const struct sim_layout *layout, bool prefetch)
{
    static const struct zc_backend_ops ops = {.name = "sim", .submit = store_submit};
    static char url[] = "sim:";
    struct sim_node *n = calloc(1, sizeof(*n));
    assert_non_null(n);
    n->be = (struct zc_backend){.ops = &ops, .url = url, .stats = &n->stats};
    n->be.traits.part_size = 16 * ZC_MIB;
    n->be.traits.part_size_max = 64 * ZC_MIB;
    n->layout = layout;
    while (n->levels < SIM_LEVELS && layout->fanout[n->levels])
        n->levels++;
    n->prefetch = prefetch;
    n->trace = trace_new();
    n->vt.dir = ct_mkdir();
    sim_start(n);
    return n;
}

void sim_free(struct sim_node *n)
{
    vt_free(&n->vt);
    trace_free(n->trace);
    free(n);
}

void sim_remount(struct sim_node *n)
{
    zc_vfs_shutdown(n->vt.v);
    zc_vfs_free(n->vt.v);
    zc_fetch_free(n->vt.fetch);
    zc_cache_close(n->vt.cache);
    sim_start(n);
}

struct trace *sim_trace(struct sim_node *n)
{
    return n->trace;
}

struct sim_cost sim_take_cost(struct sim_node *n)
{
    struct sim_cost cost = n->cost;
    n->cost = (struct sim_cost){0};
    return cost;
}

void sim_wait(struct sim_node *n, unsigned seconds)
{
    virtual_ns += seconds * ZC_NS_PER_S;
    sim_settle(n);
}

/* ------------------------------------------------------------------ files */

static void file_arrived(struct zc_waiter *w, int err)
{
    assert_int_equal(err, 0);
    zc_container_of(w, struct sim_file, waiter)->waits = false;
}

/* Serves one request of the kernel. Returns true if it has waited for the store. */
static bool file_request(struct sim_file *f, uint64_t off, uint64_t len)
{
    struct zc_access access = {0};
    record_access(f->n, TRACE_READ, f->key, zc_object_size(f->o), off, len);
    if (f->streams)
        access = zc_streams_record(f->streams, off, len);
    bool miss = zc_object_request(f->o, off, len, access.exact, ZC_PRIO_DEMAND, &f->waiter) == 0;
    f->waits = miss;
    if (f->streams)
        zc_streams_read_ahead(f->streams, off + len);
    if (access.passes_half)
        zc_vfs_consumed(f->n->vt.v, f->node);
    while (f->waits)
        assert_true(store_answer(f->n));
    zc_object_release_file(f->o, zc_object_hold_file(f->o));
    if (!zc_object_in_file(f->o, off, len)) /* frees the memory that holds the range */
        assert_int_equal(zc_object_read(f->o, filler, off, len), len);
    sim_settle(f->n);
    return miss;
}

static struct sim_file *file_open(struct sim_node *n, const char *path)
{
    struct zc_node node;
    struct sim_file *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    assert_int_equal(vt_walk(&n->vt, path, &node), 0);
    *f = (struct sim_file){
        .n = n, .node = node.id, .key = path_key(path), .waiter.done = file_arrived};
    assert_int_equal(zc_vfs_open(n->vt.v, node.id, &f->o), 0);
    zc_object_allow_eviction(f->o, true);
    if (zc_object_size(f->o) > CHUNK && !zc_object_complete(f->o))
        f->streams = zc_streams_new(f->o);
    return f;
}

struct sim_file *sim_open(struct sim_node *n, unsigned number)
{
    const struct sim_layout *l = n->layout;
    char path[PATH_BYTES];
    unsigned below = sim_files(l);
    int len = snprintf(path, sizeof(path), "%05u", number / below);
    for (unsigned level = 0; level < n->levels; level++) {
        below /= l->fanout[level];
        len += snprintf(path + len, sizeof(path) - (size_t)len, "/%05u",
                        number / below % l->fanout[level]);
    }
    append_suffix(l, number % l->fanout[n->levels - 1], path);
    return file_open(n, path);
}

static const char *dir_path(const struct sim_dir *dir, unsigned number, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%s/%05u", dir->path, number);
    return path;
}

struct sim_file *sim_open_in(struct sim_node *n, const struct sim_dir *dir, unsigned number)
{
    char path[PATH_BYTES];
    return file_open(n, dir_path(dir, number, path));
}

void sim_warm(struct sim_node *n, const struct sim_dir *dir, unsigned files)
{
    char path[PATH_BYTES];
    struct zc_fetch_src *src = zc_fetch_src_find(n->vt.fetch, "sim");
    for (unsigned i = 0; i < files; i++) {
        struct zc_object *o = NULL;
        dir_path(dir, i, path);
        record_access(n, TRACE_WARM, path_key(path), dir->size, 0, dir->size);
        assert_int_equal(
            zc_object_open_for(n->vt.fetch, src, path, "v", dir->size, ZC_FOR_WARM, &o), 0);
        zc_object_prefetch(o, 0, dir->size, ZC_PRIO_WARM);
        sim_settle(n);
        zc_object_close(o);
    }
}

void sim_read(struct sim_file *f, uint64_t off, uint64_t len)
{
    uint64_t size = zc_object_size(f->o), end = ZC_MIN(off + len, size);
    f->n->cost.read += end - off;
    virtual_ns += READ_NS;
    if (size <= CHUNK) { /* its open downloads all of it */
        f->n->cost.misses += file_request(f, 0, size);
        return;
    }
    for (; off < end; off += KERNEL_READ) {
        if (!f->streams && !zc_object_complete(f->o)) /* it was evicted while it was open */
            f->streams = zc_streams_new(f->o);
        f->n->cost.misses += file_request(f, off, ZC_MIN(end - off, KERNEL_READ));
    }
}

void sim_close(struct sim_file *f)
{
    zc_streams_free(f->streams);
    zc_object_allow_eviction(f->o, false);
    zc_object_close(f->o);
    sim_settle(f->n);
    free(f);
}

/* ------------------------------------------------------------------ the neighbor */

void sim_neighbor_read(struct sim_node *n)
{
    n->neighbor_files = NEIGHBOR_FILES;
    for (unsigned i = 0; i < n->neighbor_files; i++) {
        struct sim_file *f = sim_open_in(n, &neighbor_dir, i);
        sim_read(f, 0, CHUNK);
        sim_close(f);
    }
}

void sim_neighbor_warm(struct sim_node *n)
{
    n->neighbor_files = NEIGHBOR_FILES / 8 * 7;
    sim_warm(n, &neighbor_dir, n->neighbor_files);
}

static uint64_t neighbor_resident_bytes(struct sim_node *n, const char *path)
{
    return zc_cache_resident_bytes(n->vt.cache, zc_objid_of("sim", path, "v", CHUNK));
}

uint64_t sim_neighbor_cached_bytes(struct sim_node *n)
{
    char path[PATH_BYTES];
    uint64_t bytes = 0;
    for (unsigned i = 0; i < n->neighbor_files; i++)
        bytes += neighbor_resident_bytes(n, dir_path(&neighbor_dir, i, path));
    return bytes;
}

void sim_neighbor_return(struct sim_node *n)
{
    char path[PATH_BYTES];
    for (unsigned i = 0; i < n->neighbor_files; i++) {
        uint64_t missing = CHUNK - neighbor_resident_bytes(n, dir_path(&neighbor_dir, i, path));
        record_access(n, TRACE_PROBE, path_key(path), CHUNK, 0, CHUNK);
        n->cost.misses += missing > 0;
        n->cost.downloaded += missing;
        n->cost.repeated += missing;
        n->cost.counted += missing;
    }
}
