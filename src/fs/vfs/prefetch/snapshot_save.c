/* SPDX-License-Identifier: Apache-2.0 */
/* Snapshot writer: saves all listings of some sources to a snapshot file. */
#include "base/buf.h"
#include "fs/vfs/metadata/listings/listing_codec.h"
#include "fs/vfs/prefetch/walk.h"

#include <errno.h>
#include <string.h>

struct snapshot {
    struct zc_vfs *v;
    const char *path;
    struct zc_snapshot_writer *w;
    struct zc_snapshot_summary summary;
    struct zc_buf sources;
    struct zc_error *err;
    struct zc_digest dir; /* key of the directory whose pages are being written */
};

static int snapshot_page(void *user, uint32_t page, const void *p, size_t n)
{
    struct snapshot *s = user;
    return zc_snapshot_add(s->w, s->dir, page, p, n);
}

/* Fails unless the walk has passed the root of a source on its way to d. */
static int snapshot_require_root(struct snapshot *s, const struct vfs_dir *d)
{
    if (s->sources.len)
        return 0;
    return zc_error_set(s->err, -EINVAL,
                        "/%s is inside the source at /%s, and a snapshot holds whole sources: give "
                        "the source's path",
                        s->path, d->src->at);
}

static int snapshot_dir(void *user, struct vfs_dir *d)
{
    struct snapshot *s = user;
    if (s->err->code)
        return s->err->code;
    if (!d->src)
        return 0;
    if (!*d->path && zc_buf_add(&s->sources, d->src->identity, strlen(d->src->identity) + 1) < 0)
        return -ENOMEM;
    if (snapshot_require_root(s, d) < 0)
        return s->err->code;
    s->dir = vfs_listing_key(d);
    int r = vfs_pages_make(s->v, d, snapshot_page, s);
    if (r == -EAGAIN)
        return zc_error_set(
            s->err, r,
            "%s/%s: the directory contains a staged file, or has just changed; save "
            "the snapshot again",
            d->src->cfg.be->url, d->path);
    return r;
}

static int snapshot_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    struct snapshot *s = user;
    s->summary.files++;
    s->summary.bytes += size;
    return snapshot_require_root(s, d);
}

static void snapshot_failed(void *user, const char *path, int err)
{
    struct snapshot *s = user;
    if (!s->err->code)
        zc_error_set(s->err, err, "/%s cannot be listed: %s", path, strerror(-err));
}

int zc_vfs_snapshot(struct zc_vfs *v, const char *path, FILE *to, struct zc_error *err)
{
    static const struct vfs_walk_ops ops = {
        .dir = snapshot_dir, .file = snapshot_file, .failed = snapshot_failed};
    struct snapshot s = {.v = v, .path = path, .err = err, .summary = {.made_ns = zc_wall_ns()}};
    *err = (struct zc_error){0};
    s.w = zc_snapshot_writer_new(to);
    int r = s.w ? vfs_walk(v, path, &ops, &s) : -ENOMEM;
    if (r == 0)
        r = err->code;
    if (r == 0) {
        s.summary.sources = s.sources.p ? s.sources.p : "";
        s.summary.len = s.sources.len;
        r = zc_snapshot_end(s.w, &s.summary);
    }
    zc_snapshot_writer_free(s.w);
    zc_buf_free(&s.sources);
    if (r < 0 && !err->code)
        zc_error_set(err, r, "the snapshot cannot be written: %s", strerror(-r));
    return r;
}
