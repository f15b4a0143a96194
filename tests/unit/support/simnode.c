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

struct sim_node {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct vt_world vt;
    const struct sim_layout *layout;
    unsigned levels;
    struct zc_req *gets[4096]; /* a ring of the unanswered requests */
    unsigned submitted, answered;
    struct sim_cost cost;
};

struct sim_file {
    struct sim_node *n;
    uint64_t node;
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
    char(*names)[16] = calloc(count, sizeof(*names));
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

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    struct sim_node *n = zc_container_of(be, struct sim_node, be);
    if (req->op == ZC_OP_LIST) {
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
    for (uint64_t at = req->off; at < req->off + req->len;)
        at += store_send(n, req, at);
    n->cost.requests++;
    n->cost.downloaded += req->len;
    req->done(req, 0);
    return true;
}

/* ------------------------------------------------------------------ the node */

/* Does the work of the store and of the background threads until none is left. */
static void sim_settle(struct sim_node *n)
{
    struct zc_cache *c = n->vt.cache;
    struct zc_job *prefetch = &n->vt.v->prefetch.job, *sweep = &n->vt.fetch->sweep;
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

static void sim_start(struct vt_world *w, bool prefetch)
{
    w->dir = ct_mkdir();
    struct zc_cache_config cache = ct_config(w->dir);
    cache.size = SIM_CACHE;
    cache.chunk_size = CHUNK;
    cache.keep = false;
    cache.abandon_ns = 900 * ZC_NS_PER_S;
    w->cache = ct_open(&cache);
    struct zc_fetch_config fetch = {.chunk_size = CHUNK, .memory = 256 * ZC_MIB, .seed = CT_SEED};
    assert_int_equal(zc_fetch_new(&fetch, w->cache, &w->fetch), 0);
    struct zc_vfs_config vfs = {.dir_mode = ZC_ID_UNSET, .prefetch = prefetch};
    assert_int_equal(zc_vfs_new(&vfs, w->cache, w->fetch, &w->v), 0);
    /* sim_settle takes the place of these threads. */
    cache_stop_threads(w->cache);
    w->cache->stop = false;
    zc_worker_pause(&w->v->prefetch.worker, true);
    zc_worker_pause(&w->fetch->sweeper, true);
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
    sim_start(&n->vt, prefetch);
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
    return n;
}

void sim_free(struct sim_node *n)
{
    vt_free(&n->vt);
    free(n);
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
    *f = (struct sim_file){.n = n, .node = node.id, .waiter.done = file_arrived};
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

static const char *neighbor_path(unsigned number, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, NEIGHBOR "/%05u", number);
    return path;
}

void sim_neighbor_read(struct sim_node *n)
{
    char path[PATH_BYTES];
    for (unsigned i = 0; i < NEIGHBOR_FILES; i++) {
        struct sim_file *f = file_open(n, neighbor_path(i, path));
        sim_read(f, 0, CHUNK);
        sim_close(f);
    }
}

void sim_neighbor_warm(struct sim_node *n)
{
    char path[PATH_BYTES];
    struct zc_fetch_src *src = zc_fetch_src_find(n->vt.fetch, "sim");
    for (unsigned i = 0; i < NEIGHBOR_FILES / 8 * 7; i++) {
        struct zc_object *o = NULL;
        neighbor_path(i, path);
        assert_int_equal(zc_object_open_for(n->vt.fetch, src, path, "v", CHUNK, ZC_FOR_WARM, &o),
                         0);
        zc_object_prefetch(o, 0, CHUNK, ZC_PRIO_WARM);
        sim_settle(n);
        zc_object_close(o);
    }
}

uint64_t sim_neighbor_cached_bytes(struct sim_node *n)
{
    char path[PATH_BYTES];
    uint64_t bytes = 0;
    for (unsigned i = 0; i < NEIGHBOR_FILES; i++)
        bytes += zc_cache_resident_bytes(n->vt.cache,
                                         zc_objid_of("sim", neighbor_path(i, path), "v", CHUNK));
    return bytes;
}
