/* SPDX-License-Identifier: Apache-2.0 */
/* The list of the caches in the cache directory, and the search for a backing file in them. */
#include "data/cache/cache_priv.h"

#include "base/buf.h"
#include "data/cache/lock_file.h"
#include "data/cache/trash.h"

#include <stdio.h>
#include <sys/file.h>

#define MTIME_GRAIN_NS ZC_NS_PER_S /* changes this close together may give one mtime */

void siblings_init(struct siblings *s, const struct zc_cache_config *cfg)
{
    s->table = -1;
    s->has_pins = cfg->has_pins;
    s->named = sibling_is_named(cfg->identity);
    pthread_mutex_init(&s->lock, NULL);
    for (size_t i = 0; i < OFFER_LOCKS; i++)
        pthread_mutex_init(&s->put_locks[i], NULL);
}

void siblings_free(struct siblings *s)
{
    if (s->table >= 0)
        close(s->table);
    free(s->copies);
    free(s->holdings);
    free(s->all.at);
    free(s->yielding.at);
    pthread_mutex_destroy(&s->lock);
    for (size_t i = 0; i < OFFER_LOCKS; i++)
        pthread_mutex_destroy(&s->put_locks[i]);
}

bool sibling_list_add(struct sibling_list *l, const char *name)
{
    if (!zc_grow(l->at, l->cap, l->n + 1))
        return false;
    snprintf(l->at[l->n++].text, STORE_DIR_NAME_MAX, "%.*s", STORE_DIR_NAME_MAX - 1, name);
    return true;
}

bool sibling_list_get(struct siblings *s, const struct sibling_list *l, size_t i,
                      struct sibling_name *out)
{
    pthread_mutex_lock(&s->lock);
    bool found = i < l->n;
    if (found)
        *out = l->at[i];
    pthread_mutex_unlock(&s->lock);
    return found;
}

/* Brings siblings.all up to date, and returns its length. */
static size_t siblings_count(struct zc_cache *c)
{
    struct siblings *s = &c->siblings;
    struct stat st;
    if (fstat(c->store->parent, &st) < 0)
        return 0;
    int64_t mtime_ns = st.st_mtim.tv_sec * ZC_NS_PER_S + st.st_mtim.tv_nsec;
    pthread_mutex_lock(&s->lock);
    bool current = mtime_ns == s->listed_mtime_ns;
    size_t n = s->all.n;
    pthread_mutex_unlock(&s->lock);
    if (current)
        return n;
    bool settled = llabs(zc_wall_ns() - mtime_ns) > MTIME_GRAIN_NS;
    struct sibling_list all = {0};
    autodir DIR *d = cache_dir_list(c->store->parent, ".");
    if (!d)
        return n;
    for (const char *name; (name = cache_dir_next(d));) {
        if (store_is_dir_name(name))
            settled &= sibling_list_add(&all, name);
    }
    pthread_mutex_lock(&s->lock);
    free(s->all.at);
    s->all = all;
    s->listed_mtime_ns = settled ? mtime_ns : 0;
    pthread_mutex_unlock(&s->lock);
    return all.n;
}

bool zc_siblings_exist(struct zc_cache *c)
{
    return c->siblings.table >= 0 && !zc_cache_is_bypassed(c) && siblings_count(c) > 1;
}

/* The kernel view gives files to other users, but never the cache's directory. */
static bool sibling_file_is_ours(const struct zc_cache *c, const struct sibling_file *file)
{
    struct stat dir;
    return file->st.st_uid == geteuid() ||
           (fstatat(c->store->parent, file->cache.text, &dir, AT_SYMLINK_NOFOLLOW) == 0 &&
            dir.st_uid == geteuid());
}

/* The search begins with the cache that had the last file. */
bool siblings_next_file(struct zc_cache *c, const struct zc_shared_file *f, struct zc_objid id,
                        struct sibling_file *file)
{
    struct siblings *s = &c->siblings;
    char name[STORE_NAME_MAX];
    size_t n = siblings_count(c);
    if (file->step == 0)
        file->first = s->last_hit;
    store_file_name(id, name);
    while (file->step < n) {
        size_t i = (file->first + file->step++) % n;
        if (!sibling_list_get(s, &s->all, i, &file->cache) ||
            (strcmp(file->cache.text, c->store->name) == 0 && zc_digest_eq(id.id, f->id.id)))
            continue;
        snprintf(file->path, sizeof(file->path), "%s/%s", file->cache.text, name);
        if (fstatat(c->store->parent, file->path, &file->st, AT_SYMLINK_NOFOLLOW) == 0 &&
            S_ISREG(file->st.st_mode) && sibling_file_is_ours(c, file)) {
            s->last_hit = i;
            return true;
        }
    }
    return false;
}

int sibling_file_open(struct zc_cache *c, const struct sibling_file *file, off_t off)
{
    /* O_NONBLOCK fails the open while the owner holds a kernel lease to punch holes. */
    zc_autoclose int fd =
        openat(c->store->parent, file->path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return fd >= 0 && lseek(fd, off, SEEK_DATA) == off ? zc_steal_fd(&fd) : -1;
}

void siblings_each(struct zc_cache *c,
                   void (*fn)(struct zc_cache *c, const struct sibling *k, void *user), void *user)
{
    autodir DIR *d = cache_dir_list(c->store->parent, ".");
    for (const char *name; (name = cache_dir_next(d));) {
        struct marker m;
        struct stat st;
        if (!store_is_dir_name(name) || strcmp(name, c->store->name) == 0)
            continue;
        zc_autoclose int dir = cache_dir_open(c->store->parent, name);
        zc_autoclose int lock =
            dir < 0 ? -1 : openat(dir, MARKER_NAME, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
        if (lock >= 0 && fstat(dir, &st) == 0 && st.st_uid == geteuid() && marker_read(lock, &m) &&
            m.machine == c->store->machine)
            fn(c, &(struct sibling){name, dir, lock, &m}, user);
    }
}

bool sibling_is_idle(int lock)
{
    return flock(lock, LOCK_SH | LOCK_NB) == 0 && flock(lock, LOCK_UN) == 0;
}
