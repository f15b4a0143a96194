/* SPDX-License-Identifier: Apache-2.0 */
/* FUSE read operation. Replies by splice from a local file where possible, and otherwise from
 * memory. */
#include "fs/fuse/internal.h"

#include <errno.h>

static int read_reply(struct zc_fuse *f, fuse_req_t req, const struct zc_file_bytes *b)
{
    if (b->len == 0 || b->data) {
        reply_buf(req, b->data, b->len);
        return 0;
    }
    if (b->fd >= 0 && fuse_reply_file(f, req, b->fd, b->off, b->len))
        return 0;
    zc_autofree char *buf = malloc(b->len);
    int r = buf ? zc_file_copy(b, buf, b->len) : -ENOMEM;
    if (r == 0)
        reply_buf(req, buf, b->len);
    return r;
}

static int read_answer(void *user, int err, const struct zc_file_bytes *b)
{
    fuse_req_t req = user;
    struct zc_fuse *f = ops_self(req);
    int r = err < 0 ? err : read_reply(f, req, b);
    if (r == -EAGAIN && err == 0)
        return r;
    if (r < 0) {
        reply_err(req, ops_errno(r));
        return 0;
    }
    zc_stat_count(&f->stats.read_bytes, b->len);
    return 0;
}

void ops_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
    struct zc_fuse *f = ops_self(req);
    zc_stat_count(&f->stats.reads, 1);
    bool pages = fi->lock_owner == 0; /* only direct reads carry a lock owner */
    zc_file_read(f->files, fi->fh, (uint64_t)off, size, pages, read_answer, req);
}
