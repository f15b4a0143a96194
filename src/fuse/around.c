/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pages around small reads.
 *
 * A program that reads small records at random asks the daemon for each page once. A local disk
 * answers such a miss in microseconds; a trip to the daemon takes ten times as long. So what lies
 * around the record, and is in the cache already, is put into the kernel's pages, and the next
 * reads nearby need no trip. Only of files that fit into the machine's memory several times over:
 * of others the pages would be gone before anybody reads them.
 */
#include "fuse/internal.h"

#define AROUND_BYTES (256 * ZC_KIB)
#define AROUND_LEAST (64 * ZC_KIB) /* where not as much is in the cache */
#define AROUND_JOBS 64u            /* more are not kept: the reads that follow bring others */
#define AROUND_MEMORY 4u           /* the part of the memory that a file may have */

static void around_store(void *user, uint64_t node, uint64_t off, void *buf, size_t len)
{
    const struct zc_fuse *f = user;
    struct fuse_bufvec bv = FUSE_BUFVEC_INIT(len);
    bv.buf[0].mem = buf;
    fuse_lowlevel_notify_store(f->se, fuse_number(f, node), (off_t)off, &bv, 0); /* may fail */
}

static bool around_show(const struct fuse_notice *n, size_t len)
{
    zc_autofree char *buf = malloc(len);
    return buf && zc_file_show(n->f->files, n->handle, n->off - n->off % len, len, buf,
                               around_store, n->f);
}

static void around_tell(const struct fuse_notice *n)
{
    struct zc_fuse *f = n->f;
    bool again = f->around_node == n->node && f->around_piece == n->off / AROUND_LEAST;
    f->around_node = n->node;
    f->around_piece = n->off / AROUND_LEAST;
    if (!again && !around_show(n, AROUND_BYTES))
        around_show(n, AROUND_LEAST);
}

void fuse_around_add(struct zc_fuse *f, const struct zc_file_bytes *b)
{
    const struct fuse_notice n = {.f = f,
                                  .by = &f->around,
                                  .tell = around_tell,
                                  .node = b->inode,
                                  .off = b->off,
                                  .handle = b->handle};
    if (b->size <= f->memory / AROUND_MEMORY)
        fuse_notify(&n, "", AROUND_JOBS);
}
