/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reuse of an idle kept cache by a mount that has none of its own.
 *
 * The directory is renamed to the new mount's name, so every release finds it there. Cached objects
 * stay valid, because their IDs contain the source and the version. Kept listings do not: this
 * machine may have changed the store through other caches since. The directory therefore gets the
 * file `reused` before its new name, and keeps it until the listings are gone from the index.
 */
#include "data/cache/store_priv.h"

#include "base/log.h"
#include "data/cache/instance.h"
#include "data/cache/lock_file.h"
#include "data/cache/source_sizes.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>

#define REUSED_FILE "reused"
#define REUSE_CANDIDATES 256

struct candidate {
    char name[STORE_DIR_NAME_MAX];
    uint64_t bytes; /* of the new mount's sources */
};

static bool reuse_has_staged_files(const struct store *s, const char *name)
{
    char staging[STORE_DIR_NAME_MAX + sizeof(ZC_STAGING_SUFFIX)];
    snprintf(staging, sizeof(staging), "%s" ZC_STAGING_SUFFIX, name);
    autodir DIR *d = cache_dir_list(s->parent, staging);
    return d ? cache_dir_next(d) != NULL : errno != ENOENT;
}

/* Returns the size that the mount's cache could reach if it took a cache with `used` bytes. */
static uint64_t reuse_capacity(const struct store *s, const struct zc_cache_config *cfg,
                               uint64_t used)
{
    struct statvfs fs;
    if (fstatvfs(s->parent, &fs) < 0)
        return 0;
    uint64_t available = (uint64_t)fs.f_bavail * fs.f_frsize + used;
    uint64_t reserve = (uint64_t)((double)fs.f_blocks * (double)fs.f_frsize * cfg->free_ratio);
    available -= ZC_MIN(available, zc_cache_floor(reserve, available, cfg->adaptive_floor));
    return cfg->size ? ZC_MIN(cfg->size, available) : available;
}

/* Returns how many bytes of the mount's sources the cache `name` has, or 0 if it must stay as it is.
 * An index supports only one chunk size, and a smaller cache would evict the other mount's data.
 *
 * Two jobs may share only a model or an output directory. If their data sets do not fit together,
 * one of them takes more than half of the capacity. Its cache stays, because the jobs would otherwise
 * evict each other's data at every turn, and the disk might lack the space to download it again. */
static uint64_t reuse_gain(const struct store *s, const struct zc_cache_config *cfg,
                           const char *name, int dir, int lock)
{
    struct marker m;
    struct stat st;
    if (!marker_read(lock, &m) || !m.keep || m.machine != cfg->machine ||
        m.chunk != cfg->chunk_size || fstat(dir, &st) < 0 || st.st_uid != geteuid())
        return 0;
    struct source_match data = source_sizes_match(dir, cfg);
    if (!data.wanted || (cfg->size && data.used > cfg->size) ||
        data.others > ZC_MAX(data.wanted, reuse_capacity(s, cfg, data.used) / 2) ||
        reuse_has_staged_files(s, name) || cfg->has_pins(dir))
        return 0;
    return data.wanted;
}

static int reuse_open_lock(int dir)
{
    return dir < 0 ? -1 : openat(dir, MARKER_NAME, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
}

static int reuse_largest_first(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;
    if (x->bytes != y->bytes)
        return x->bytes > y->bytes ? -1 : 1;
    return strcmp(x->name, y->name);
}

/* Lists the suitable caches, best first. It locks none, because their own mounts may be starting. */
static size_t reuse_list(const struct store *s, const struct zc_cache_config *cfg,
                         struct candidate out[REUSE_CANDIDATES])
{
    size_t n = 0;
    autodir DIR *d = cache_dir_list(s->parent, ".");
    for (const char *name; n < REUSE_CANDIDATES && (name = cache_dir_next(d));) {
        zc_autoclose int dir = store_is_dir_name(name) ? cache_dir_open(s->parent, name) : -1;
        zc_autoclose int lock = reuse_open_lock(dir);
        out[n].bytes = lock < 0 ? 0 : reuse_gain(s, cfg, name, dir, lock);
        if (out[n].bytes)
            snprintf(out[n++].name, STORE_DIR_NAME_MAX, "%.*s", STORE_DIR_NAME_MAX - 1, name);
    }
    qsort(out, n, sizeof(*out), reuse_largest_first);
    return n;
}

static bool reuse_take(struct store *s, const struct zc_cache_config *cfg, const char *name,
                       int64_t until)
{
    char from[STORE_DIR_NAME_MAX + 8], to[STORE_DIR_NAME_MAX + 8];
    zc_autoclose int dir = cache_dir_open(s->parent, name);
    zc_autoclose int lock = reuse_open_lock(dir);
    if (lock < 0 || store_lock_wait(s->parent, name, dir, lock, until) != 1 ||
        !reuse_gain(s, cfg, name, dir, lock))
        return false;
    zc_autoclose int flag =
        openat(dir, REUSED_FILE, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (flag < 0 || renameat(s->parent, name, s->parent, s->name) < 0)
        return false;
    /* The node ID decides which of the cached pieces this node owns, so it follows the data. */
    snprintf(from, sizeof(from), "%.*s.node", STORE_DIR_NAME_MAX, name);
    snprintf(to, sizeof(to), "%s.node", s->name);
    renameat(s->parent, from, s->parent, to);
    zc_info("the idle kept cache %s is reused as %s", name, s->name);
    s->dirfd = zc_steal_fd(&dir);
    s->lockfd = zc_steal_fd(&lock);
    return true;
}

bool store_reuse(struct store *s, const struct zc_cache_config *cfg, int64_t until)
{
    struct candidate candidates[REUSE_CANDIDATES];
    if (!cfg->keep || !cfg->n_sources ||
        faccessat(s->parent, s->name, F_OK, AT_SYMLINK_NOFOLLOW) == 0)
        return false;
    size_t n = reuse_list(s, cfg, candidates);
    for (size_t i = 0; i < n; i++) {
        if (reuse_take(s, cfg, candidates[i].name, until))
            return true;
    }
    return false;
}

bool store_has_foreign_listings(const struct store *s)
{
    return faccessat(s->dirfd, REUSED_FILE, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

void store_listings_dropped(struct store *s)
{
    unlinkat(s->dirfd, REUSED_FILE, 0);
}
