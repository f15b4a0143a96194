/* SPDX-License-Identifier: Apache-2.0 */
/* The tree walk that adds up the size of a warm-up. The warm job cannot do that itself, because it
 * lists only a little ahead of its downloads. */
#include "fs/vfs/warm_size.h"

#include "data/cache/pins/retain.h"
#include "data/cache/warming.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/prefetch/walk.h"

#include <errno.h>
#include <search.h>
#include <string.h>

#define SIZE_BLOCK 4096      /* the cache rounds each file up to this */
#define SIZE_COPY_MIN ZC_MIB /* the versions of smaller files would take too much memory */

struct size_walk {
    struct zc_vfs *v;
    struct zc_warm_size *size;
    bool may_repeat; /* one walk visits each file once, but several paths may overlap */
    void *seen;      /* a tree of tsearch(3), whose keys are hashes of object IDs and of versions */
    bool missing;    /* a file is not cached */
};

static int size_compare(const void *a, const void *b)
{
    return ((uintptr_t)a > (uintptr_t)b) - ((uintptr_t)a < (uintptr_t)b);
}

static void size_keep_key(void *key)
{
}

/* Returns 1 at the first call with a hash, and then 0; or -ENOMEM. */
static int size_is_new(struct size_walk *w, uint64_t hash)
{
    const void *key = (const void *)(uintptr_t)hash; /* NOLINT(performance-no-int-to-ptr) */
    if (tfind(key, &w->seen, size_compare))
        return 0;
    return tsearch(key, &w->seen, size_compare) ? 1 : -ENOMEM;
}

/* Returns true if an earlier file had the same size and the same ETag or digest, so that the cache
 * stores both once. If their bytes differ after all, the warm job stops when the cache is full. */
static bool size_is_copy(struct size_walk *w, struct vfs_dir *d, uint32_t index, uint64_t bytes)
{
    char version[ZC_VERSION_MAX + 1];
    if (bytes < SIZE_COPY_MIN || !zc_cache_deduplicates(w->v->cache))
        return false;
    pthread_mutex_lock(&d->lock);
    vfs_entry_version(d, &d->entries[index], version);
    pthread_mutex_unlock(&d->lock);
    /* Any other version may be just a time and a size, which the shards of a data set share. */
    const struct zc_backend *be = d->src->cfg.be;
    bool of_content = be->commit || zc_backend_version_proof(be, version) != ZC_PROOF_NONE;
    return of_content && size_is_new(w, zc_hash64(bytes, version, strlen(version))) == 0;
}

static int size_dir(void *user, struct vfs_dir *d)
{
    const struct size_walk *w = user;
    return w->size->cancelled || atomic_load(&w->v->ending) ? -ECANCELED : 0;
}

static int size_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t bytes)
{
    struct size_walk *w = user;
    struct zc_cache *cache = w->v->cache;
    struct zc_objid id;
    int r = size_dir(w, d);
    if (r < 0 || vfs_entry_objid(w->v, d, index, &id) < 0) /* staged, or removed meanwhile */
        return r;
    r = w->may_repeat ? size_is_new(w, id.id.lo) : 1;
    if (r <= 0)
        return r;
    w->size->files++;
    w->size->bytes += bytes;
    if (size_is_copy(w, d, index, bytes))
        bytes = SIZE_BLOCK;
    if (!bytes || zc_cache_retains_some(cache, id) || zc_cache_is_marked(cache, id, w->size->mark))
        return 0;
    w->size->needed += (bytes + SIZE_BLOCK - 1) / SIZE_BLOCK * SIZE_BLOCK;
    w->missing = w->missing || !zc_cache_has(cache, id); /* equal files may share their space */
    return w->missing && w->size->needed > zc_cache_usable_bytes(cache) ? -ENOSPC : 0;
}

static void size_failed(void *user, const char *path, int err)
{
}

int zc_warm_size_check(struct zc_vfs *v, const char *const *paths, size_t n,
                       struct zc_warm_size *size)
{
    static const struct vfs_walk_ops ops = {
        .dir = size_dir, .file = size_file, .failed = size_failed, .follows = true};
    struct size_walk w = {.v = v, .size = size, .may_repeat = n > 1};
    int r = 0;
    for (size_t i = 0; i < n && r == 0; i++)
        r = size->cancelled ? -ECANCELED : vfs_walk(v, paths[i], &ops, &w);
    tdestroy(w.seen, size_keep_key);
    return r;
}
