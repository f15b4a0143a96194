/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Space from idle kept caches, on a full disk.
 *
 * They lose one of their 256 directories of objects at a time, all the same one, because a file is
 * freed only with its last link. Files that this cache has too would free nothing. They stay until this
 * cache evicts them.
 */
#include "data/cache/cache_priv.h"

#include "data/cache/instance.h"
#include "data/cache/lock_file.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <stdio.h>

#define RETRY_NS ZC_NS_PER_S
#define RETRY_FACTOR 10 /* a search in vain takes at most this fraction of the time */

struct shedding {
    int64_t idle_ns; /* for which a cache must have been unused */
    struct sibling_list caches;
    bool deleted, kept; /* some file */
    uint64_t freed;
};

static bool space_has_staged_files(const struct zc_cache *c, const char *name)
{
    char staging[STORE_DIR_NAME_MAX + sizeof(ZC_STAGING_SUFFIX)];
    snprintf(staging, sizeof(staging), "%s" ZC_STAGING_SUFFIX, name);
    autodir DIR *d = cache_dir_list(c->store->parent, staging);
    return d ? cache_dir_next(d) != NULL : errno != ENOENT;
}

/* A daemon writes its lock file when it starts and when it shuts down. */
static void space_add_cache(struct zc_cache *c, const struct kept_sibling *k, void *user)
{
    struct shedding *s = user;
    struct stat st;
    if (fstat(k->lock, &st) == 0 &&
        (!s->idle_ns || zc_wall_ns() - st.st_mtim.tv_sec * ZC_NS_PER_S >= s->idle_ns) &&
        strncmp(k->marker->identity, ZC_CACHE_NAMED, strlen(ZC_CACHE_NAMED)) != 0 &&
        sibling_is_idle(k->lock) && !c->siblings.has_pins(k->dir) &&
        !space_has_staged_files(c, k->name))
        sibling_list_add(&s->caches, k->name);
}

/* Deletes a file of an idle cache, whose next daemon then looks for missing files. */
static bool space_unlink(int cache, int dir, const char *name)
{
    if (unlinkat(dir, name, 0) < 0)
        return false;
    mknodat(cache, STORE_SHED_FILE, S_IFREG | 0600, 0);
    return true;
}

static bool space_is_resident(struct zc_cache *c, struct zc_objid id)
{
    pthread_mutex_lock(&c->lock);
    bool resident = table_find(&c->table, id) != SLOT_NONE;
    pthread_mutex_unlock(&c->lock);
    return resident;
}

static void space_shed_directory(struct zc_cache *c, struct shedding *s, const char *name,
                                 unsigned number)
{
    char path[STORE_NAME_MAX];
    snprintf(path, sizeof(path), "objects/%02x", number);
    zc_autoclose int cache = cache_dir_open(c->store->parent, name);
    autodir DIR *d = cache < 0 ? NULL : cache_dir_list(cache, path);
    for (const char *file; (file = cache_dir_next(d));) {
        struct zc_objid id;
        struct stat st;
        if (fstatat(dirfd(d), file, &st, AT_SYMLINK_NOFOLLOW) < 0)
            continue;
        if (st.st_nlink > 1 && zc_digest_parse(file, &id.id) == 0 && space_is_resident(c, id)) {
            s->kept = true;
        } else if (space_unlink(cache, dirfd(d), file)) {
            s->deleted = true;
            s->freed += st.st_nlink == 1 ? (uint64_t)st.st_blocks * 512 : 0;
        }
    }
}

/* Removes the caches that have lost their last file, because their indexes take space too. */
static void space_remove_emptied(struct zc_cache *c, struct shedding *s)
{
    for (size_t i = 0; i < s->caches.n; i++) {
        zc_autoclose int cache = cache_dir_open(c->store->parent, s->caches.at[i].text);
        if (cache >= 0 && faccessat(cache, STORE_SHED_FILE, F_OK, 0) == 0)
            s->deleted |= trash_remove_cache(c->store->parent, s->caches.at[i].text) == 0;
    }
}

static void space_shed(struct zc_cache *c, struct shedding *s)
{
    unsigned *next = &c->siblings.next_directory;
    siblings_each_kept(c, space_add_cache, s);
    for (unsigned i = 0; i < STORE_OBJECT_DIRS && !s->deleted; i++) {
        *next = (*next + 1) % STORE_OBJECT_DIRS;
        for (size_t k = 0; k < s->caches.n; k++)
            space_shed_directory(c, s, s->caches.at[k].text, *next);
    }
    if (!s->deleted && !s->kept)
        space_remove_emptied(c, s);
}

/* Takes ownership of the list. */
static void space_set_yielding(struct siblings *s, struct sibling_list caches)
{
    pthread_mutex_lock(&s->lock);
    free(s->yielding.at);
    s->yielding = caches;
    pthread_mutex_unlock(&s->lock);
}

/* Downloads take only as much as this cache has had to download again. */
static bool space_may_shed(const struct zc_cache *c, bool written)
{
    const struct siblings *s = &c->siblings;
    return offers_are_usable(c) && c->tidied && zc_now_ns() >= s->shed_after_ns[written] &&
           (written || (c->age_step_ns && s->shed_bytes < c->stats.redownloaded_bytes));
}

bool siblings_make_space(struct zc_cache *c, bool written)
{
    zc_assert_locked(&c->lock);
    struct siblings *s = &c->siblings;
    if (written)
        s->release_until_ns = zc_now_ns() + RETRY_NS;
    if (!space_may_shed(c, written) || (s->shedding && !written))
        return false;
    if (s->shedding) {
        pthread_cond_wait(&c->changed, &c->lock);
        return true;
    }
    s->shedding = true;
    struct shedding shed = {.idle_ns = written ? 0 : c->age_step_ns * ZC_POLICY_STEPS};
    int64_t began = zc_now_ns();
    pthread_mutex_unlock(&c->lock);
    space_shed(c, &shed);
    if (written)
        space_set_yielding(s, shed.caches);
    else
        free(shed.caches.at);
    pthread_mutex_lock(&c->lock);
    int64_t now = zc_now_ns();
    if (shed.deleted) {
        c->free_bytes += (int64_t)shed.freed;
        s->expected -= ZC_MIN(s->expected, shed.freed);
        s->shed_bytes += written ? 0 : shed.freed;
        free_space_refresh(c, false);
        if (c->takes_free) /* a default size's usual margin would cost further files */
            c->capacity = ZC_MAX(c->capacity, c->used + (uint64_t)ZC_MAX(c->free_bytes, 0));
    } else {
        s->shed_after_ns[written] = now + ZC_MAX(RETRY_NS, RETRY_FACTOR * (now - began));
    }
    s->shedding = false;
    pthread_cond_broadcast(&c->changed);
    return shed.deleted;
}

nlink_t siblings_release(struct zc_cache *c, struct zc_objid id)
{
    struct siblings *s = &c->siblings;
    struct sibling_name name;
    char file[STORE_NAME_MAX];
    nlink_t deleted = 0;
    store_file_name(id, file);
    for (size_t i = 0;
         zc_now_ns() < s->release_until_ns && sibling_list_get(s, &s->yielding, i, &name); i++) {
        zc_autoclose int cache = cache_dir_open(c->store->parent, name.text);
        deleted += cache >= 0 && space_unlink(cache, cache, file);
    }
    return deleted;
}
