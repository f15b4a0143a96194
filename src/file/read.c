/* SPDX-License-Identifier: Apache-2.0 */
/* Reads that come to the daemon: of versions that are not passed through, and of files that are written. */
#include "file/internal.h"

#include <errno.h>
#include <unistd.h>

#define READ_SMALL (64 * ZC_KIB) /* others that follow may be nearby */

struct reader {
    struct zc_waiter waiter;
    struct handle *h;         /* a reference */
    struct zc_staged *f;      /* the file is written here: a reference */
    struct zc_staged_gap gap; /* the bytes that a version has; without f: all of them */
    uint64_t off;
    size_t len;
    bool pages; /* the kernel wants them for its pages */
    bool alone; /* likewise, it is small, and continues no stream */
    unsigned again;
    zc_file_read_fn *fn;
    void *user;
    int64_t began_ns;
};

/*
 * When the kernel cannot have pages that it reads ahead, it asks once more for the one that the
 * reader waits for. The reader has waited for the store as long as it may, so the second answer is
 * the first one.
 */
#define FAILED_NS ZC_NS_PER_S

static void read_failed(struct handle *h, uint64_t off, uint64_t len, int err)
{
    struct file_failed *x = &h->failed;
    int64_t now = zc_now_ns();
    pthread_mutex_lock(&h->lock);
    bool others = now - atomic_load(&x->at) < FAILED_NS;
    x->from = others ? ZC_MIN(x->from, off) : off;
    x->to = others ? ZC_MAX(x->to, off + len) : off + len;
    x->err = err;
    atomic_store(&x->at, now);
    pthread_mutex_unlock(&h->lock);
}

/* 0, or the error with which these bytes were refused just now. */
static int read_failed_before(struct handle *h, uint64_t off, uint64_t len)
{
    struct file_failed *x = &h->failed;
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

static int read_copy(const struct zc_file_bytes *b, void *buf, size_t len)
{
    const struct reader *c = b->from;
    uint64_t end = ZC_MIN(c->gap.to, b->off + len);
    ssize_t n = c->f ? pread(zc_staged_fd(c->f), buf, len, (off_t)b->off) : (ssize_t)len;
    if (n < 0)
        return -EIO;
    memset((char *)buf + n, 0, len - (size_t)n); /* cut meanwhile */
    for (uint64_t at = c->gap.from; c->gap.o && at < end; at += (uint64_t)n) {
        n = zc_object_read(c->gap.o, (char *)buf + (at - b->off), at, (size_t)(end - at));
        if (n <= 0)
            return n < 0 ? (int)n : -EIO;
    }
    return 0;
}

/* A file that has all `len` bytes, or -1. */
static int read_fd(const struct reader *c, size_t len)
{
    if (c->f)
        return c->gap.o ? -1 : zc_staged_fd(c->f);
    return len && zc_object_in_file(c->gap.o, c->off, len) ? zc_object_fd(c->gap.o) : -1;
}

/* Answers when the bytes are there; -EAGAIN when they are gone again from memory. */
static int read_answer(const struct reader *c)
{
    uint64_t size = c->f ? zc_staged_size(c->f) : zc_object_size(c->gap.o);
    size_t len = c->off < size ? (size_t)ZC_MIN((uint64_t)c->len, size - c->off) : 0;
    struct zc_file_bytes b = {.len = len,
                              .off = c->off,
                              .fd = read_fd(c, len),
                              .size = size,
                              .inode = c->h->n->node,
                              .handle = handle_number(c->h),
                              .alone = c->alone,
                              .from = c,
                              .copy = read_copy};
    int r = c->fn(c->user, 0, &b);
    if (r == 0 && c->h->access)
        zc_stat_count(&c->h->access->read, len);
    return r;
}

/* As zc_object_want. */
static int read_want(struct reader *c, bool alone)
{
    const struct zc_staged_gap *g = &c->gap;
    return g->o ? zc_object_want(g->o, g->from, g->to - g->from, alone, ZC_PRIO_DEMAND, &c->waiter)
                : 1;
}

/* Wants and answers until it is done or somebody else will go on. Owns c. */
static void read_step(struct reader *c, int r)
{
    while (r >= 0) {
        if (r == 1) {
            if (read_answer(c) == 0) {
                zc_hist_count(&c->h->fs->cfg.took->read, zc_now_ns() - c->began_ns);
                break;
            }
            if (++c->again > 16) { /* memory is so short that bytes leave before they are read */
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
    } else if (c->h->streams) {
        zc_streams_answered(c->h->streams);
    }
    handle_unref(c->h);
    free(c);
}

static void read_arrived(struct zc_waiter *w, int err)
{
    read_step(zc_container_of(w, struct reader, waiter), err < 0 ? err : 1);
}

static void read_object(struct handle *h, uint64_t off, size_t len, bool pages, zc_file_read_fn *fn,
                        void *user)
{
    /* The kernel reads the backing file itself, but takes readahead(2) and POSIX_FADV_WILLNEED for
       pages of this mount, which nobody would read. Without them nothing fails. */
    int failed = h->passed && (pages || !h->direct) ? -EIO
                 : !h->o                            ? -ESTALE
                 : pages                            ? read_failed_before(h, off, len)
                                                    : 0;
    struct reader *c = failed ? NULL : malloc(sizeof(*c));
    if (!c) {
        fn(user, failed ? failed : -ENOMEM, NULL);
        return;
    }
    handle_ref(h);
    bool stream = h->streams && zc_streams_note(h->streams, off, len);
    format_note(h, len, pages, stream);
    *c = (struct reader){.waiter.done = read_arrived,
                         .h = h,
                         .gap = {h->o, off, off + len},
                         .off = off,
                         .len = len,
                         .pages = pages,
                         .alone = pages && !stream && len < READ_SMALL,
                         .fn = fn,
                         .user = user,
                         .began_ns = zc_now_ns()};
    int r = read_want(c, !stream);
    if (r != 0)
        read_step(c, r);
    if (h->streams)
        zc_streams_ahead(h->streams, off + len);
}

/* Takes over a reference to f. */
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
