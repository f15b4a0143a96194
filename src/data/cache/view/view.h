/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache's part of the kernel view (docs/design/kernel-view.md): two directory trees that
 * overlayfs stacks on the FUSE mount. The link layer holds hard links to complete backing files,
 * and the directory layer above it only directories. Eviction removes an object's links.
 *
 * Paths are relative to the mount, and "" is its root. Any thread may call these functions. They
 * block on disk I/O unless stated otherwise, and return 0 or a negative errno.
 */
#ifndef ZC_CACHE_VIEW_H
#define ZC_CACHE_VIEW_H

#include "data/cache/cache.h"

enum zc_view_layer { ZC_VIEW_DIRECTORIES, ZC_VIEW_LINKS, ZC_VIEW_LAYERS };

/* A name in a layer, with the attributes that the mount shows. */
struct zc_view_entry {
    const char *path;
    uint32_t uid, gid, mode;
    int64_t mtime_ns;
};

/* Sets the callback that makes the kernel drop its cached lookups, which keep removed links alive.
 * `path` is such a link, or NULL for several. The callback runs on evicting threads until
 * zc_cache_close, and must not call the cache. Call this function before the first link. */
typedef void zc_view_flush_fn(void *user, const char *path);
void zc_cache_view_on_flush(struct zc_cache *c, zc_view_flush_fn *fn, void *user);

/* Opens a directory of a layer, and returns its descriptor. */
int zc_cache_view_open(struct zc_cache *c, enum zc_view_layer layer, const char *path);
/* Creates a directory and returns 1, or updates its attributes. Like the two functions below, it
 * returns -ENOENT if the parent is missing. */
int zc_cache_view_mkdir(struct zc_cache *c, enum zc_view_layer layer,
                        const struct zc_view_entry *e);
/* Creates a symbolic link in the link layer, or an empty file if `target` is NULL. */
int zc_cache_view_create(struct zc_cache *c, const struct zc_view_entry *e, const char *target);
/* Links an object. `requested` means that a user has asked for it to be cached.
 *     -EEXIST        it has this link already
 *     -EBUSY         it is in use; try again later
 *     -EINPROGRESS   deduplication is about to examine it; try again shortly
 *     -EPERM         it is not completely cached, or the daemon should serve it */
int zc_cache_view_link(struct zc_cache *c, struct zc_objid id, const struct zc_view_entry *e,
                       bool requested);
/* Returns true if the object has a link. Does not block. */
bool zc_cache_view_has(struct zc_cache *c, struct zc_objid id);

/* Does the periodic work that changes no layer. Only one thread may call it, and *stop cancels it. */
void zc_cache_view_tick(struct zc_cache *c, const _Atomic bool *stop);
/* Unlinks the oldest links in proportion to the data that has entered a full cache, so that the
 * eviction policy sees whether their objects are still used. Without `may_unlink`, these objects
 * age as if they were idle, and a later call unlinks them. Setting *stop cancels it. */
void zc_cache_view_age(struct zc_cache *c, bool may_unlink, const _Atomic bool *stop);
/* Takes the tree at `path` out of both layers, and deletes its files. Its directories, which an
 * overlay may still need, stay until zc_cache_view_purge is called with the same unique `id`, or
 * until the mount has ended. */
int zc_cache_view_retire(struct zc_cache *c, const char *path, int64_t id);
void zc_cache_view_purge(struct zc_cache *c, int64_t id);
/* Keeps every process from deleting the layers' directories while the FUSE file system with this
 * device number exists. */
int zc_cache_view_guard(struct zc_cache *c, dev_t device);

/* Takes over the links of the previous daemon, and removes those of evicted objects. No link may be
 * added before it has succeeded. Returns -ECANCELED once *stop is set, and may then be repeated. */
int zc_cache_view_adopt(struct zc_cache *c, const _Atomic bool *stop);
/* Calls fn for each directory below `path` in a layer, until it fails. */
int zc_cache_view_directories(struct zc_cache *c, enum zc_view_layer layer, const char *path,
                              int (*fn)(void *user, const char *path), void *user);

#endif
