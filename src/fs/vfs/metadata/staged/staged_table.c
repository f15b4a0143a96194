/* SPDX-License-Identifier: Apache-2.0 */
/* The table of staged files, which maps directory entries to staged files. Each row holds a
 * reference to its file and a pin on its directory. */
#include "fs/vfs/metadata/staged/staged_table.h"

#include <string.h>

static struct zc_list *written_bucket(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index)
{
    return &v->written[(d->id ^ index) % VFS_STAGED_BUCKETS];
}

/* ------------------------------------------------------------------ under the table's lock */

static struct zc_staged *row_find(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index)
{
    zc_list_each (struct zc_staged_name, n, written_bucket(v, d, index), link) {
        if (n->d == d && n->index == index)
            return zc_staged_named(n);
    }
    return NULL;
}

/* Removes f's row, if it has one. The caller must hold its own reference to f and pin on the
 * directory. */
static void row_remove(struct zc_vfs *v, struct zc_staged *f)
{
    struct zc_staged_name *n = f ? zc_staged_name(f) : NULL;
    if (!n || !n->d)
        return;
    zc_list_del(&n->link);
    atomic_fetch_sub(&zc_steal_ptr(&n->d)->pins, 1);
    atomic_fetch_sub(&v->staged_count, 1);
    zc_staged_unref(f);
}

static void row_add(struct zc_vfs *v, struct zc_staged *f, struct vfs_dir *d, uint32_t index)
{
    struct zc_staged_name *n = zc_staged_name(f);
    zc_staged_ref(f);
    atomic_fetch_add(&v->staged_count, 1);
    vfs_dir_pin(d);
    row_remove(v, f);
    row_remove(v, row_find(v, d, index));
    n->d = d;
    n->index = index;
    zc_list_push_back(written_bucket(v, d, index), &n->link);
}

/* ------------------------------------------------------------------ one file */

struct zc_staged *vfs_staged_at(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    if (atomic_load(&v->staged_count) == 0)
        return NULL;
    pthread_mutex_lock(&v->staged_lock);
    struct zc_staged *f = row_find(v, d, index);
    pthread_mutex_unlock(&v->staged_lock);
    return f;
}

void vfs_staged_attach(struct zc_vfs *v, struct zc_staged *f, struct vfs_dir *d, uint32_t index)
{
    zc_assert_locked(&d->lock);
    d->entries[index].checked_s = VFS_STAGED_S;
    atomic_fetch_add(&v->epoch, 1);
    pthread_mutex_lock(&v->staged_lock);
    row_add(v, f, d, index);
    pthread_mutex_unlock(&v->staged_lock);
}

bool vfs_staged_detach(struct zc_vfs *v, struct zc_staged *f, struct zc_staged *to)
{
    const struct zc_staged_name *n = zc_staged_name(f);
    pthread_mutex_lock(&v->staged_lock);
    /* Open `to` under this lock, so that it already has its row if it is quarantined right
     * afterwards. */
    bool yields = to && zc_staged_open(to);
    if (yields)
        row_add(v, to, n->d, n->index);
    else
        row_remove(v, f);
    pthread_mutex_unlock(&v->staged_lock);
    return yields;
}

/* ------------------------------------------------------------------ all staged files */

void vfs_staged_each_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                           void (*fn)(void *user, struct zc_staged *f), void *user)
{
    size_t len = strlen(path);
    pthread_mutex_lock(&v->staged_lock);
    for (size_t i = 0; i < VFS_STAGED_BUCKETS && atomic_load(&v->staged_count); i++) {
        zc_list_each (struct zc_staged_name, n, &v->written[i], link) {
            const char *dir = n->d->path;
            if (n->d->src == s && strncmp(dir, path, len) == 0 &&
                (!len || !dir[len] || dir[len] == '/'))
                fn(user, zc_staged_named(n));
        }
    }
    pthread_mutex_unlock(&v->staged_lock);
}

static void below_busy(void *user, struct zc_staged *f)
{
    const struct zc_staged_status is = zc_staged_status(f);
    *(bool *)user |= is.writing || is.unsent;
}

bool vfs_has_unsent_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path)
{
    bool busy = false;
    vfs_staged_each_below(v, s, path, below_busy, &busy);
    return busy;
}

/* Saves the row of f, or loads a row if f is NULL. */
static void row_state(struct zc_vfs *v, struct zc_state *s, struct zc_staged *f)
{
    uint32_t dir = f ? zc_staged_name(f)->d->id : 0, index = f ? zc_staged_name(f)->index : 0;
    ZC_STATE(s, "directory", dir);
    ZC_STATE(s, "index", index);
    zc_staged_state(v->cfg.stage, s, "file", &f);
    if (!s->loads)
        return;
    if (f && dir < v->dirs_n && v->dirs[dir] && index < v->dirs[dir]->n)
        row_add(v, f, v->dirs[dir], index);
    else
        zc_state_fail(s, -EBADMSG);
    if (f)
        zc_staged_unref(f);
}

void vfs_staged_table_state(struct zc_vfs *v, struct zc_state *s)
{
    for (size_t at = 0; zc_state_next(s, "staged_entry", &at); zc_state_leave(s))
        row_state(v, s, NULL);
    for (size_t i = 0; i < VFS_STAGED_BUCKETS && !s->loads; i++) {
        zc_list_each (struct zc_staged_name, one, &v->written[i], link) {
            if (!zc_state_enter(s, "staged_entry"))
                return;
            row_state(v, s, zc_staged_named(one));
            zc_state_leave(s);
        }
    }
}

void vfs_staged_free(struct zc_vfs *v)
{
    for (size_t i = 0; i < VFS_STAGED_BUCKETS; i++) {
        zc_list_drain (struct zc_staged_name, one, &v->written[i], link)
            zc_staged_unref(zc_staged_named(one));
    }
}
