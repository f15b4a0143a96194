/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Page cache prefill around small random reads.
 *
 * An application that reads small records at random causes one request to the daemon for each page.
 * Such a request takes ten times as long as the same miss on a local disk. After several requests
 * within one window (content_count_miss), the daemon therefore pushes the window's cached data into
 * the kernel's page cache, so that later reads nearby need no request. It does this only for files
 * that are several times smaller than the machine's memory. The pages of larger files would be
 * evicted before they are read.
 */
#include "fs/fuse/internal.h"

#define PREFILL_BYTES ZC_FILE_PUSH_WINDOW
#define PREFILL_MIN_BYTES (64 * ZC_KIB) /* the fallback size if PREFILL_BYTES are not all cached */
/* queue limit; excess jobs are dropped, as later reads add new ones */
#define PREFILL_JOBS 64u
#define PREFILL_MEMORY 4u /* the file may be at most 1/PREFILL_MEMORY of the RAM */

static void prefill_store(void *user, uint64_t node, uint64_t off, void *buf, size_t len)
{
    const struct zc_fuse *f = user;
    struct fuse_bufvec bv = FUSE_BUFVEC_INIT(len);
    bv.buf[0].mem = buf;
    /* a failure is harmless */
    fuse_lowlevel_notify_store(f->se, fuse_node_id(f, node), (off_t)off, &bv, 0);
}

static bool prefill_push(const struct fuse_notice *n, size_t len)
{
    zc_autofree char *buf = malloc(len);
    return buf && zc_file_push(n->f->files, n->handle, n->off - n->off % len, len, buf,
                               prefill_store, n->f);
}

static void prefill_run(const struct fuse_notice *n)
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
                                  .tell = prefill_run,
                                  .node = b->inode,
                                  .off = b->off,
                                  .handle = b->handle};
    if (b->size <= f->memory / PREFILL_MEMORY)
        fuse_notify(&n, "", PREFILL_JOBS);
}
