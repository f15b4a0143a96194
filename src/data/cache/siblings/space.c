/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Space from idle kept caches, on a full disk.
 *
 * They lose one of their 256 directories of objects at a time, all the same one, because a file is
 * freed only with its last link. Files that this cache has too would free nothing. They stay until this
 * cache evicts them.
 */
#include "data/cache/cache_priv.h"

#include "base/buf.h"
#include "data/cache/instance.h"
#include "data/cache/lock_file.h"
#include "data/cache/summary.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <stdio.h>

#define RETRY_NS ZC_NS_PER_S
#define RETRY_FACTOR 10 /* a search in vain takes at most this fraction of the time */

struct shedding {
    enum space_need need;
    const char *source;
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
static bool space_is_abandoned(const struct zc_cache *c, const struct sibling *k)
{
    struct stat st;
    return c->age_step_ns && fstat(k->lock, &st) == 0 &&
           (zc_wall_ns() - st.st_mtim.tv_sec * ZC_NS_PER_S) / ZC_POLICY_STEPS >= c->age_step_ns;
}

static bool space_has_source(const struct sibling *k, const char *source)
{
    uint64_t used;
    json_auto_t *sources = source ? summary_read(k->dir, &used) : NULL;
    return sources && summary_has_source(sources, source, strlen(source));
}

static void space_add_cache(struct zc_cache *c, const struct sibling *k, void *user)
{
    struct shedding *s = user;
    if (k->marker->keep && !sibling_is_named(k->marker->identity) &&
        (s->need == NEED_WRITTEN || space_is_abandoned(c, k) || space_has_source(k, s->source)) &&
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
    siblings_each(c, space_add_cache, s);
    for (unsigned i = 0; i < STORE_OBJECT_DIRS && !s->deleted; i++) {
        *next = (*next + 1) % STORE_OBJECT_DIRS;
        for (size_t k = 0; k < s->caches.n; k++)
            space_shed_directory(c, s, s->caches.at[k].text, *next);
    }
    if (!s->deleted && !s->kept)
        space_remove_emptied(c, s);
}

/* Returns the bytes that downloads may take from idle caches. A job that uses the data of one that
 * lacked space is probably downloading the rest again, which only that earlier job could count. */
static uint64_t space_earned(const struct zc_cache *c)
{
    return c->stats.redownloaded_bytes +
           (c->siblings.follows_shortage ? c->stats.sibling_bytes : 0);
}

static bool space_may_shed(const struct zc_cache *c, enum space_need need)
{
    const struct siblings *s = &c->siblings;
    return offers_are_usable(c) && c->tidied && zc_now_ns() >= s->shed_after_ns[need] &&
           (need != NEED_REPEATED || s->shed_bytes < space_earned(c));
}

bool siblings_make_space(struct zc_cache *c, enum space_need need, const char *source)
{
    zc_assert_locked(&c->lock);
    struct siblings *s = &c->siblings;
    s->lacked_space |= need == NEED_REPEATED;
    if (need != NEED_REPEATED)
        s->release_until_ns = zc_now_ns() + RETRY_NS;
    if (!space_may_shed(c, need) || (s->shedding && need == NEED_REPEATED))
        return false;
    if (s->shedding) {
        pthread_cond_wait(&c->changed, &c->lock);
        return true;
    }
    s->shedding = true;
    struct shedding shed = {.need = need, .source = source};
    int64_t began = zc_now_ns();
    pthread_mutex_unlock(&c->lock);
    space_shed(c, &shed);
    free(shed.caches.at);
    pthread_mutex_lock(&c->lock);
    int64_t now = zc_now_ns();
    if (shed.deleted) {
        c->free_bytes += (int64_t)shed.freed;
        s->expected -= ZC_MIN(s->expected, shed.freed);
        s->shed_bytes += need == NEED_REPEATED ? shed.freed : 0;
        free_space_refresh(c, true);
        if (c->takes_free) /* a default size's usual margin would cost further files */
            c->capacity = ZC_MAX(c->capacity, c->used + (uint64_t)ZC_MAX(c->free_bytes, 0));
    } else {
        s->shed_after_ns[need] = now + ZC_MAX(RETRY_NS, RETRY_FACTOR * (now - began));
    }
    s->shedding = false;
    pthread_cond_broadcast(&c->changed);
    return shed.deleted;
}

/* ------------------------------------------------------------------ single files */

static void space_list_yielding(struct zc_cache *c)
{
    struct siblings *s = &c->siblings;
    struct shedding all = {.need = NEED_WRITTEN};
    if (s->yielding_ns && zc_now_ns() - s->yielding_ns < RETRY_NS)
        return;
    siblings_each(c, space_add_cache, &all);
    pthread_mutex_lock(&s->lock);
    free(s->yielding.at);
    s->yielding = all.caches;
    s->yielding_ns = zc_now_ns();
    pthread_mutex_unlock(&s->lock);
}

/* Deletes the object's files in the idle caches that give way: those with `several` links, or the others.
 * Returns their number. */
static nlink_t space_delete_object(struct zc_cache *c, struct zc_objid id, bool several)
{
    struct sibling_name name;
    char file[STORE_NAME_MAX];
    struct stat st;
    nlink_t deleted = 0;
    space_list_yielding(c);
    store_file_name(id, file);
    for (size_t i = 0; sibling_list_get(&c->siblings, &c->siblings.yielding, i, &name); i++) {
        zc_autoclose int cache = cache_dir_open(c->store->parent, name.text);
        deleted += cache >= 0 && fstatat(cache, file, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
                   (st.st_nlink > 1) == several && space_unlink(cache, cache, file);
    }
    return deleted;
}

nlink_t siblings_release(struct zc_cache *c, struct zc_objid id)
{
    return zc_now_ns() < c->siblings.release_until_ns ? space_delete_object(c, id, true) : 0;
}

void siblings_note_copy(struct zc_cache *c, struct zc_objid id)
{
    struct siblings *s = &c->siblings;
    if (!c->keep || s->named)
        return;
    pthread_mutex_lock(&s->lock);
    if (s->n_copies < c->max_objects && zc_grow(s->copies, s->copies_cap, s->n_copies + 1))
        s->copies[s->n_copies++] = id;
    pthread_mutex_unlock(&s->lock);
}

void siblings_replace_copies(struct zc_cache *c)
{
    struct siblings *s = &c->siblings;
    for (size_t i = 0; i < s->n_copies && !c->handed_over && offers_are_usable(c); i++) {
        uint32_t slot = table_find(&c->table, s->copies[i]);
        uint32_t flags = slot == SLOT_NONE ? 0 : table_slot(&c->table, slot)->flags;
        if ((flags & (SLOT_COMPLETE | SLOT_UNVERIFIED)) == SLOT_COMPLETE)
            space_delete_object(c, s->copies[i], false);
    }
}
