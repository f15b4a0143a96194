/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Change stamps: for each directory, the time of the last change that was made through this cache.
 * They are in the cache index, so they outlast the directory's eviction, an upgrade and the mount.
 *
 * Deleting the changed directory's listing would not be enough. Its key is a hash of the source and
 * the path, so neither the listings below a renamed directory can be found, nor those of other
 * sources that show the same files. A stamp is therefore keyed by the directory's location in the
 * store, and a listing is compared with the stamps of that location and of all locations above it.
 *
 * A change does not wait for the commit of its stamp. Instead a crash outdates all listings of the
 * sources that have ever been writable.
 */
#include "fs/vfs/metadata/listings/change_stamps.h"

#include "base/text.h"
#include "data/cache/stamps.h"

#include <string.h>

enum stamp_kind {
    STAMP_DIR,     /* an entry of the directory has changed */
    STAMP_TREE,    /* a rename has moved or replaced the directory */
    STAMP_WRITABLE /* a writable source was first added here; older releases set no stamps */
};

/* A location in a store, which stamp_ascend shortens. */
struct stamp_location {
    struct zc_cache *cache;
    char *text;   /* NULL if memory is exhausted */
    size_t fixed; /* length of the scope, the endpoint and the scheme */
};

static struct stamp_location stamp_locate(const struct zc_vfs_source *s, const char *path)
{
    const char *root = s->location ? s->location : s->identity, *bucket = root;
    for (const char *scheme = root; (scheme = strstr(scheme, "://")); scheme = bucket)
        bucket = scheme + strlen("://");
    return (struct stamp_location){.cache = s->v->cache,
                                   .text = zc_text_format("%s%s%s", root, *path ? "/" : "", path),
                                   .fixed = (size_t)(bucket - root)};
}

/* Moves to the parent directory. Returns false at the root of the store. */
static bool stamp_ascend(struct stamp_location *at)
{
    char *slash = at->text ? strrchr(at->text + at->fixed, '/') : NULL;
    if (slash)
        *slash = '\0';
    return slash != NULL;
}

static struct zc_digest stamp_key(const struct stamp_location *at, enum stamp_kind kind)
{
    static const char *const names[] = {
        [STAMP_DIR] = "directory", [STAMP_TREE] = "tree", [STAMP_WRITABLE] = "writable"};
    if (!at->text) /* the lost stamp has the effect of a crash */
        return zc_cache_crash_key();
    /* Object IDs resist constructed collisions between scopes, and no object has this size. */
    return zc_objid_of(at->text, "", names[kind], UINT64_MAX).id;
}

static void stamp_set(const struct stamp_location *at, enum stamp_kind kind)
{
    zc_cache_set_stamp(at->cache, stamp_key(at, kind));
}

static int64_t stamp_get(const struct stamp_location *at, enum stamp_kind kind)
{
    return zc_cache_get_stamp(at->cache, stamp_key(at, kind));
}

bool vfs_inherits_listings(const struct zc_vfs *v)
{
    return v->cfg.keep_listings || zc_cache_is_kept(v->cache);
}

static bool stamps_are_needed(const struct zc_vfs_source *s)
{
    return s->cfg.writable && vfs_inherits_listings(s->v);
}

void vfs_stamp_source(struct zc_vfs_source *s)
{
    if (!stamps_are_needed(s))
        return;
    struct stamp_location at = stamp_locate(s, "");
    int64_t since_ns = at.text ? stamp_get(&at, STAMP_WRITABLE) : 0;
    if (since_ns == 0 || since_ns == INT64_MAX)
        stamp_set(&at, STAMP_WRITABLE);
    free(at.text);
}

/* A save below a directory proves that the directory exists, so it outdates the listings of those
 * ancestors that may lack the next directory on the way. The others stay usable. */
static void stamp_ancestors(struct vfs_dir *d, struct stamp_location *at)
{
    struct zc_vfs *v = d->src->v;
    vfs_dir_pin(d);
    while (stamp_ascend(at)) {
        uint32_t index = 0;
        struct vfs_dir *parent = d && d != v->root ? vfs_dir_pin_parent(v, d, &index) : NULL;
        if (!parent || index >= atomic_load(&parent->persisted_entries))
            stamp_set(at, STAMP_DIR);
        if (d)
            vfs_dir_unpin(v, d);
        d = parent;
    }
    if (d)
        vfs_dir_unpin(v, d);
}

void vfs_stamp_dir(struct vfs_dir *d)
{
    if (!d->src || !stamps_are_needed(d->src))
        return;
    struct stamp_location at = stamp_locate(d->src, d->path);
    stamp_set(&at, STAMP_DIR);
    stamp_ancestors(d, &at);
    free(at.text);
}

void vfs_stamp_parents(struct zc_vfs_source *s, const char *path)
{
    if (!stamps_are_needed(s))
        return;
    struct stamp_location at = stamp_locate(s, path);
    stamp_ascend(&at);
    do {
        stamp_set(&at, STAMP_DIR);
    } while (stamp_ascend(&at));
    free(at.text);
}

void vfs_stamp_tree(struct zc_vfs_source *s, const char *path)
{
    if (!stamps_are_needed(s))
        return;
    struct stamp_location at = stamp_locate(s, path);
    stamp_set(&at, STAMP_TREE);
    free(at.text);
}

int64_t vfs_last_stamp_ns(const struct vfs_dir *d)
{
    struct stamp_location at = stamp_locate(d->src, d->path);
    if (!at.text)
        return INT64_MAX;
    int64_t last_ns = stamp_get(&at, STAMP_DIR);
    do {
        int64_t tree_ns = stamp_get(&at, STAMP_TREE), writable_ns = stamp_get(&at, STAMP_WRITABLE);
        int64_t crash_ns = writable_ns ? zc_cache_get_stamp(at.cache, zc_cache_crash_key()) : 0;
        last_ns = ZC_MAX(ZC_MAX(last_ns, tree_ns), ZC_MAX(writable_ns, crash_ns));
    } while (stamp_ascend(&at));
    free(at.text);
    return last_ns;
}
