/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Page cache prefill around small random reads, and ahead of backward copies.
 *
 * An application that reads small records at random causes one request to the daemon for each page.
 * Such a request takes ten times as long as the same miss on a local disk. After several requests
 * within one window (content_count_miss), the daemon therefore pushes the window's cached data into
 * the kernel's page cache, so that later reads nearby need no request. It does this only for files
 * that are several times smaller than the machine's memory. The pages of larger files would be
 * evicted before they are read.
 *
 * A backward copy (fs/file/backward.c) reads its window at once, so the file's size does not matter.
 *
 * A push waits uninterruptibly for any page of its range that the kernel is reading from the daemon.
 * If the daemon is killed during that wait, it cannot exit until the connection is aborted. A
 * backward reader is faster than the prefill, so it must be held back from the window being filled.
 */
#include "fs/fuse/internal.h"

#define PREFILL_BYTES ZC_FILE_PUSH_WINDOW
#define PREFILL_MIN_BYTES (64 * ZC_KIB) /* the fallback size if PREFILL_BYTES are not all cached */
/* queue limit; excess jobs are dropped, as later reads add new ones */
#define PREFILL_JOBS 64u
#define PREFILL_MEMORY 4u /* the file may be at most 1/PREFILL_MEMORY of the RAM */
/* The largest power of two that fits in an unprivileged pipe together with its header. */
#define BACKWARD_PUSH_BYTES (512 * ZC_KIB)
/* The wait for a window ends after this time, because the worker may be paused or blocked. */
#define BACKWARD_WAIT_NS (500 * ZC_NS_PER_MS)

/* A failure is harmless. If the disk delivers less than `len`, the kernel rejects the message. */
static void prefill_store(void *user, uint64_t node, int fd, uint64_t off, size_t len)
{
    const struct zc_fuse *f = user;
    struct fuse_bufvec bv = FUSE_BUFVEC_INIT(len);
    bv.buf[0].flags = FUSE_BUF_IS_FD | FUSE_BUF_FD_SEEK | FUSE_BUF_FD_RETRY;
    bv.buf[0].fd = fd;
    bv.buf[0].pos = (off_t)off;
    fuse_lowlevel_notify_store(f->se, fuse_node_id(f, node), (off_t)off, &bv, 0);
}

static bool prefill_push(const struct fuse_notice *n, size_t len)
{
    return zc_file_push(n->f->files, n->handle, n->off - n->off % len, len, prefill_store, n->f);
}

static void prefill_random(const struct fuse_notice *n)
{
    struct zc_fuse *f = n->f;
    bool again = f->prefill_node == n->node && f->prefill_piece == n->off / PREFILL_MIN_BYTES;
    f->prefill_node = n->node;
    f->prefill_piece = n->off / PREFILL_MIN_BYTES;
    if (!again && !prefill_push(n, PREFILL_BYTES))
        prefill_push(n, PREFILL_MIN_BYTES);
}

void fuse_prefill_add(struct zc_fuse *f, const struct zc_file_bytes *b)
{
    const struct fuse_notice n = {.f = f,
                                  .by = &f->prefill,
                                  .tell = prefill_random,
                                  .node = b->inode,
                                  .off = b->off,
                                  .handle = b->handle};
    if (b->size <= f->memory / PREFILL_MEMORY)
        fuse_notify(&n, "", PREFILL_JOBS);
}

/* Fills the window that ends at n->off, until it is cancelled. */
static void prefill_backward(const struct fuse_notice *n)
{
    struct zc_fuse *f = n->f;
    uint64_t start = n->off - ZC_MIN(n->off, ZC_FILE_BACKWARD_WINDOW);
    for (uint64_t end = n->off; end > start && atomic_load(&f->backward_handle) == n->handle;) {
        size_t len = ZC_MIN(end - start, BACKWARD_PUSH_BYTES);
        end -= len;
        zc_file_push(f->files, n->handle, end, len, prefill_store, f);
    }
}

void fuse_prefill_before_read(struct zc_fuse *f, uint64_t handle, uint64_t off, size_t len)
{
    struct fuse_notice n = {.f = f, .by = &f->prefill, .tell = prefill_backward, .handle = handle};
    enum zc_backward_step step = zc_file_backward_step(f->files, handle, off, len, &n.off);
    if (step != ZC_BACKWARD_NONE && atomic_load(&f->backward_handle) == handle) {
        bool filled = step == ZC_BACKWARD_REACHES_WINDOW &&
                      zc_worker_flush(&f->prefill.worker, zc_now_ns() + BACKWARD_WAIT_NS);
        if (!filled)
            atomic_store(&f->backward_handle, 0);
    }
    /* A busy worker is left to others, because several readers together are faster without it. */
    if (n.off > 0 && atomic_load(&f->prefill.waiting) == 0) {
        atomic_store(&f->backward_handle, handle);
        fuse_notify(&n, "", 1);
    }
}
