/* SPDX-License-Identifier: Apache-2.0 */
/* Reads that the daemon serves: those of staged files, and those of versions that do not use
 * passthrough. */
#include "fs/file/internal.h"

#include "fs/vfs/view.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

struct reader {
    struct zc_waiter waiter;
    struct handle *h;         /* holds a reference */
    struct zc_staged *f;      /* the staged file with a reference, or NULL when reading a version */
    struct zc_staged_gap gap; /* the range that is read from a version; all of it if `f` is NULL */
    uint64_t off;
    size_t len;
    bool pages; /* the read fills the kernel's page cache */
    unsigned again;
    bool holds;    /* it holds the backing file of gap.o */
    unsigned hold; /* see zc_object_hold_file */
    zc_file_read_fn *fn;
    void *user;
    int64_t began_ns;
};

/*
 * How long a failed page cache read is remembered. After a failed read-ahead the kernel retries the
 * page that the application is waiting for. The application has already waited for the whole
 * timeout, so the retry fails immediately with the same error.
 */
#define FAILED_NS ZC_NS_PER_S

static void read_failed(struct handle *h, uint64_t off, uint64_t len, int err)
{
    struct failed_reads *x = &h->failed;
    int64_t now = zc_now_ns();
    pthread_mutex_lock(&h->lock);
    bool others = now - atomic_load(&x->at) < FAILED_NS;
    x->from = others ? ZC_MIN(x->from, off) : off;
    x->to = others ? ZC_MAX(x->to, off + len) : off + len;
    x->err = err;
    atomic_store(&x->at, now);
    pthread_mutex_unlock(&h->lock);
}

/* Returns the error of a recent failed read that covers this range, or 0 if there is none or the
 * range has been cached since. */
static int read_failed_before(struct handle *h, uint64_t off, uint64_t len)
{
    struct failed_reads *x = &h->failed;
    int err = 0;
    if (atomic_load(&x->at) == 0)
        return 0;
    pthread_mutex_lock(&h->lock);
    if (off >= x->from && off + len <= x->to && zc_now_ns() - atomic_load(&x->at) < FAILED_NS)
        err = x->err;
    pthread_mutex_unlock(&h->lock);
    return err && !zc_object_in_file(h->o, off, len) ? err : 0;
}

static void read_refuse(const struct reader *c, int err)
{
    if (c->pages)
        read_failed(c->h, c->off, c->len, err);
    if (err == -ESTALE && !c->f)
        zc_vfs_stale(c->h->fs->cfg.vfs, c->h->n->node);
    c->fn(c->user, err, NULL);
}

static void read_release_file(struct reader *c)
{
    if (c->holds)
        zc_object_release_file(c->gap.o, c->hold);
    c->holds = false;
}

static int read_copy(const struct zc_file_bytes *b, void *buf, size_t len)
{
    struct reader *c = b->from;
    if (b->data) {
        memcpy(buf, b->data, len);
        return 0;
    }
    read_release_file(c);
    uint64_t end = ZC_MIN(c->gap.to, b->off + len);
    ssize_t n = c->f ? pread(zc_staged_fd(c->f), buf, len, (off_t)b->off) : (ssize_t)len;
    if (n < 0)
        return -EIO;
    memset((char *)buf + n, 0, len - (size_t)n); /* the file was truncated concurrently */
    for (uint64_t at = c->gap.from; c->gap.o && at < end; at += (uint64_t)n) {
        n = zc_object_read(c->gap.o, (char *)buf + (at - b->off), at, (size_t)(end - at));
        if (n <= 0)
            return n < 0 ? (int)n : -EIO;
    }
    return 0;
}

/* Returns the descriptor of a local file that contains all `len` bytes of the read, or -1. */
static int read_fd(struct reader *c, size_t len)
{
    if (c->f)
        return c->gap.o ? -1 : zc_staged_fd(c->f);
    if (len && zc_object_use_copy(c->gap.o, c->off, len))
        return -1;
    c->hold = zc_object_hold_file(c->gap.o);
    c->holds = true;
    return len && zc_object_in_file(c->gap.o, c->off, len) ? zc_object_fd(c->gap.o) : -1;
}

/* Whether the next open of the handle's file will probably read the backing file itself. */
static bool kernel_reads_next_open(const struct handle *h)
{
    const struct zc_files_config *cfg = &h->fs->cfg;
    return (cfg->can_pass && *cfg->can_pass) || zc_vfs_has_view(cfg->vfs, h->n->node);
}

/* Passes the fetched data to the callback. Returns -EAGAIN if the data has been evicted in
 * the meantime. */
static int read_answer(struct reader *c)
{
    uint64_t size = c->f ? zc_staged_size(c->f) : zc_object_size(c->gap.o);
    size_t len = c->off < size ? (size_t)ZC_MIN((uint64_t)c->len, size - c->off) : 0;
    struct zc_file_bytes b = {
        .len = len, .off = c->off, .fd = read_fd(c, len), .from = c, .copy = read_copy};
    if (b.fd < 0 && !c->f) {
        read_release_file(c);
        b.data = zc_object_hold_memory(c->gap.o, c->off, len);
    }
    struct zc_disk_op op;
    if (b.fd >= 0)
        zc_disk_begin(c->h->fs->cfg.fetch, ZC_DISK_READ, true, &op);
    int r = c->fn(c->user, 0, &b);
    if (b.fd >= 0)
        zc_disk_end(c->h->fs->cfg.fetch, &op, len);
    read_release_file(c);
    if (b.data)
        zc_object_release_memory(c->gap.o, c->off);
    if (r == 0 && c->pages && b.fd >= 0)
        zc_object_note_paged(c->gap.o, c->off, len, kernel_reads_next_open(c->h));
    if (r == 0 && c->h->access)
        zc_stat_count(&c->h->access->read, len);
    return r;
}

/* Requests the range that must come from a version. Returns 1 if it is available, 0 if the waiter
 * will be called, or negative errno. */
static int read_want(struct reader *c, bool exact)
{
    const struct zc_staged_gap *g = &c->gap;
    return g->o ? zc_object_request(g->o, g->from, g->to - g->from, exact, ZC_PRIO_DEMAND,
                                    &c->waiter)
                : 1;
}

/* Advances a read after read_want returned `r`, until it is complete or has to wait for data. Takes
 * ownership of `c`. */
static void read_step(struct reader *c, int r)
{
    while (r >= 0) {
        if (r == 1) {
            if (read_answer(c) == 0) {
                zc_hist_count(&c->h->fs->cfg.took->read, zc_now_ns() - c->began_ns);
                break;
            }
            /* memory is so short that the data is evicted before it can be copied */
            if (++c->again > 16) {
                r = -EIO;
                continue;
            }
        }
        r = read_want(c, true);
        if (r == 0)
            return;
    }
    if (r < 0)
        read_refuse(c, r);
    if (c->f) {
        zc_staged_read_end(c->f, &c->gap);
        zc_staged_unref(c->f);
    }
    handle_unref(c->h);
    free(c);
}

static void read_arrived(struct zc_waiter *w, int err)
{
    read_step(zc_container_of(w, struct reader, waiter), err < 0 ? err : 1);
}

/* Returns the handle's read-ahead state, which it needs once its file is read from the store. */
static struct zc_streams *read_streams(struct handle *h)
{
    struct zc_streams *streams = h->streams;
    if (streams || (zc_object_complete(h->o) && !zc_disk_is_offloaded(h->fs->cfg.fetch)))
        return streams;
    struct zc_streams *made = zc_streams_new(h->o);
    if (!atomic_compare_exchange_strong(&h->streams, &streams, made))
        zc_streams_free(made);
    return h->streams;
}

static void read_object(struct handle *h, uint64_t off, size_t len, bool pages, zc_file_read_fn *fn,
                        void *user)
{
    int failed = 0;
    /* With passthrough the kernel reads the backing file itself, but readahead(2) and
     * POSIX_FADV_WILLNEED still try to fill the page cache of the FUSE inode. Nothing would read
     * those pages, and refusing the request causes no visible error. */
    if (h->passthrough && (pages || !h->direct))
        failed = -EIO;
    else if (!h->o)
        failed = -ESTALE;
    else if (pages)
        failed = read_failed_before(h, off, len);
    struct reader *c = failed ? NULL : malloc(sizeof(*c));
    if (!c) {
        fn(user, failed ? failed : -ENOMEM, NULL);
        return;
    }
    handle_ref(h);
    struct zc_access access = {.exact = true};
    uint64_t run = 0;
    bool lone_direct = false;
    struct zc_streams *streams = read_streams(h);
    if (streams) {
        access = zc_streams_record(streams, off, len);
    } else {
        run = handle_note_read(h, off, len);
        access.sequential = off == 0 || run > 0;
        lone_direct = !pages && !h->internal && handle_note_direct_read(h, off);
    }
    format_note(h, len, pages, access.sequential);
    *c = (struct reader){.waiter.done = read_arrived,
                         .h = h,
                         .gap = {h->o, off, off + len},
                         .off = off,
                         .len = len,
                         .pages = pages,
                         .fn = fn,
                         .user = user,
                         .began_ns = zc_now_ns()};
    int r = read_want(c, access.exact);
    if (r != 0)
        read_step(c, r);
    if (streams)
        zc_streams_read_ahead(streams, off + len);
    if (lone_direct)
        backing_readahead_of_scan(h, off, len, run);
    if (access.passes_half)
        zc_vfs_consumed(h->fs->cfg.vfs, h->n->node);
}

/* Reads from a staged file. Consumes the caller's reference to `f`. */
static void read_staged(struct handle *h, struct zc_staged *f, uint64_t off, size_t len,
                        zc_file_read_fn *fn, void *user)
{
    struct zc_staged_gap gap;
    uint64_t size = zc_staged_size(f);
    len = off < size ? (size_t)ZC_MIN((uint64_t)len, size - off) : 0;
    struct reader *c = malloc(sizeof(*c));
    int r = c ? zc_staged_read_begin(f, off, len, &gap) : -ENOMEM;
    if (r < 0) {
        free(c);
        zc_staged_unref(f);
        fn(user, r, NULL);
        return;
    }
    handle_ref(h);
    *c = (struct reader){.waiter.done = read_arrived,
                         .h = h,
                         .f = f,
                         .gap = gap,
                         .off = off,
                         .len = len,
                         .fn = fn,
                         .user = user,
                         .began_ns = zc_now_ns()};
    r = read_want(c, false);
    if (r != 0)
        read_step(c, r);
}

void zc_file_read(struct zc_files *fs, uint64_t handle, uint64_t off, size_t len, bool pages,
                  zc_file_read_fn *fn, void *user)
{
    struct handle *h = handle_get(fs, handle);
    if (!h) {
        fn(user, -ESTALE, NULL);
        return;
    }
    struct zc_staged *f = content_of(h);
    if (f)
        read_staged(h, f, off, len, fn, user);
    else
        read_object(h, off, len, pages, fn, user);
    handle_unref(h);
}
