/* SPDX-License-Identifier: Apache-2.0 */
/* Tree walks that add up files and bytes: zc_vfs_count counts them, zc_vfs_usage also measures
 * their cached part, zc_vfs_each_object reports them, and zc_vfs_evict evicts them for `zcache free`.
 * A path that fails does not stop the walk. */
#include "data/cache/pins/retain.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/staged/staged_table.h"
#include "fs/vfs/prefetch/walk.h"

#include <string.h>

struct tally {
    struct zc_vfs *v;
    struct zc_free_stats sum;
    struct zc_vfs_usage usage;
    zc_vfs_object_fn *fn;
    zc_vfs_path_fn *covered;
    void *user;
    struct zc_error *err;
    int failed;
};

static void tally_failed(void *user, const char *path, int err)
{
    struct tally *t = user;
    if (t->failed == 0)
        zc_error_set(t->err, err, "%s: %s", path[0] ? path : ".", vfs_resolve_error(err));
    if (t->failed == 0 || err != -ENOENT) /* a missing path must not hide a failed listing */
        t->failed = err;
}

static void tally_links(void *user, const struct zc_link_stats *stats)
{
    struct tally *t = user;
    zc_link_stats_add(&t->usage.links, stats);
}

static int tally_walk(struct tally *t, const char *const *paths, size_t n, struct vfs_walk_ops ops)
{
    ops.failed = tally_failed;
    ops.links = tally_links;
    for (size_t i = 0; i < n; i++) {
        int r = vfs_walk(t->v, paths[i], &ops, t);
        if (r < 0)
            return zc_error_set(t->err, r, "cannot scan all directories: %s", strerror(-r));
    }
    return t->failed;
}

static int drop_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    struct tally *t = user;
    struct zc_objid id;
    if (atomic_load(&t->v->ending))
        return -ESHUTDOWN; /* the unmount is waiting for this walk */
    if (vfs_entry_objid(t->v, d, index, &id) < 0)
        return 0;
    if (zc_cache_retains_some(t->v->cache, id)) {
        t->sum.pinned++;
        return 0;
    }
    vfs_prefetch_reset(t->v, d, index);
    int64_t n = zc_cache_evict(t->v->cache, id);
    if (n == -EBUSY) {
        t->sum.busy++;
    } else if (n > 0) {
        t->sum.files++;
        t->sum.bytes += (uint64_t)n;
    }
    return 0;
}

int zc_vfs_evict(struct zc_vfs *v, const char *const *paths, size_t n, struct zc_free_stats *out,
                 struct zc_error *err)
{
    struct tally t = {.v = v, .err = err};
    vfs_prefetch_drain(v);
    zc_fetch_settle(v->fetch);
    int r = tally_walk(&t, paths, n, (struct vfs_walk_ops){.file = drop_file});
    *out = t.sum;
    return r;
}

static int count_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    struct tally *t = user;
    t->usage.files++;
    t->usage.bytes += size;
    return 0;
}

static int count_covered(void *user, const char *path)
{
    struct tally *t = user;
    return t->covered(t->user, path);
}

int zc_vfs_count(struct zc_vfs *v, const char *path, zc_vfs_path_fn *fn, void *user,
                 struct zc_vfs_usage *out, struct zc_error *err)
{
    struct tally t = {.v = v, .covered = fn, .user = user, .err = err};
    const struct vfs_walk_ops ops = {.file = count_file, .follows = true, .covered = count_covered};
    int r = tally_walk(&t, &path, 1, ops);
    if (r == 0)
        *out = t.usage;
    return r;
}

/* Returns the current size of a file that was staged a moment ago. The entry of a staged file has
 * the size of its last upload. */
static uint64_t staged_size(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    pthread_mutex_lock(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    uint64_t size = vfs_entry_is_staged(e) ? zc_staged_size(vfs_staged_at(v, d, index)) : e->size;
    pthread_mutex_unlock(&d->lock);
    return size;
}

static int measure_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    struct tally *t = user;
    struct zc_objid id;
    if (atomic_load(&t->v->ending))
        return -ESHUTDOWN; /* the unmount is waiting for this walk */
    int r = vfs_entry_objid(t->v, d, index, &id);
    if (r == -ESTALE) /* removed during the walk */
        return 0;
    if (r == -EBUSY)
        size = staged_size(t->v, d, index);
    else if (r < 0)
        return r;
    uint64_t cached = r == 0 ? ZC_MIN(zc_cache_resident_bytes(t->v->cache, id), size) : size;
    t->usage.files++;
    t->usage.bytes += size;
    t->usage.cached_files += cached == size;
    t->usage.cached_bytes += cached;
    return 0;
}

int zc_vfs_usage(struct zc_vfs *v, const char *path, const struct zc_hangup *client,
                 struct zc_vfs_usage *out, struct zc_error *err)
{
    struct tally t = {.v = v, .err = err};
    const struct vfs_walk_ops ops = {.file = measure_file, .follows = true, .client = client};
    int r = tally_walk(&t, &path, 1, ops);
    if (r == 0)
        *out = t.usage;
    return r;
}

static int report_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    struct tally *t = user;
    return vfs_entry_report(t->v, d, index, t->fn, t->user);
}

int zc_vfs_each_object(struct zc_vfs *v, const char *path, zc_vfs_object_fn *fn, void *user,
                       struct zc_link_stats *links, struct zc_error *err)
{
    struct tally t = {.v = v, .fn = fn, .user = user, .err = err};
    const struct vfs_walk_ops ops = {.file = report_file, .follows = true, .self_contained = true};
    int r = tally_walk(&t, &path, 1, ops);
    *links = t.usage.links;
    return r;
}

int zc_vfs_progress(struct zc_vfs *v, const char *path, struct zc_loading *out)
{
    struct vfs_resolution found = {.v = v};
    int r = vfs_resolve(&found, path);
    struct vfs_place file = found.at;
    /* A link that cannot be followed stands for itself. */
    if (r < 0 && found.ends_in_link && found.end_link < found.n_links) {
        file = found.links[found.end_link];
        r = 0;
    }
    if (r == 0)
        r = file.index == VFS_PLACE_DIR ? -EISDIR : vfs_entry_progress(v, file.d, file.index, out);
    if (r == -EBUSY && file.index != VFS_PLACE_DIR) {
        uint64_t size = staged_size(v, file.d, file.index);
        *out = (struct zc_loading){.size = size, .cached = size};
        r = 0;
    }
    vfs_resolution_free(&found);
    out->path = path;
    return r;
}
