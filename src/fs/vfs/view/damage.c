/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of damaged layers.
 *
 * The layers show the store's times, so cleaners of scratch disks take them for old. A deleted link
 * only sends the file's opens to the daemon, but a deleted directory looks empty in the overlay. A
 * worker therefore checks all directories in turn. inotify would need a watch for each of them, out
 * of a limit that the user's other programs share.
 */
#include "fs/vfs/internal.h"

#include <string.h>

#define CHECK_INTERVAL_NS (500 * ZC_NS_PER_MS)
#define CHECK_ROUNDS 10 /* in which all directories are checked, within the following limits */
#define CHECK_MIN ((size_t)64)
#define CHECK_MAX ((size_t)16384)

/* A withdrawn view is checked too, because containers keep it. */
static bool damage_is_watched(const struct zc_vfs_view *w)
{
    return !w->removed && !w->lost && !w->v->views.stopped && !zc_cache_is_bypassed(w->v->cache);
}

/* Records a directory. Returns 1 if it was recorded already, and otherwise 0 or -ENOMEM. */
static int damage_record(struct zc_vfs_view *w, enum zc_view_layer layer, const char *path)
{
    struct path_set *set = &w->directories[layer];
    pthread_mutex_lock(&w->v->views.lock);
    int r = path_set_has(set, path) ? 1 : path_set_add(set, path);
    pthread_mutex_unlock(&w->v->views.lock);
    return r;
}

int view_create_directory(struct zc_vfs_view *w, enum zc_view_layer layer,
                          const struct zc_view_entry *e)
{
    zc_assert_locked(&w->changing);
    int created = zc_cache_view_mkdir(w->v->cache, layer, e);
    if (created <= 0)
        return created;
    int known = damage_record(w, layer, e->path);
    if (known > 0) /* the overlay may still use the deleted one */
        w->lost = true;
    return ZC_MIN(known, 0);
}

struct inheritance {
    struct zc_vfs_view *w;
    enum zc_view_layer layer;
};

static int damage_inherit_directory(void *user, const char *path)
{
    const struct inheritance *x = user;
    pthread_mutex_lock(&x->w->changing); /* a new directory is recorded by its creator first */
    int r = damage_is_watched(x->w) ? damage_record(x->w, x->layer, path) : -ECANCELED;
    pthread_mutex_unlock(&x->w->changing);
    return ZC_MIN(r, 0);
}

/* Records the directories that earlier daemons have created. */
static int damage_inherit(struct zc_vfs_view *w)
{
    int r = 0;
    for (struct inheritance x = {.w = w}; x.layer < ZC_VIEW_LAYERS && r == 0; x.layer++) {
        r = zc_cache_view_directories(w->v->cache, x.layer, w->at, damage_inherit_directory, &x);
        if (r == 0)
            r = damage_inherit_directory(&x, w->at);
        else if (r == -ENOENT && x.layer == ZC_VIEW_DIRECTORIES) /* 0.3.0 has no such layer */
            r = 0;
    }
    return r;
}

/* Returns a copy of the layer's next path, or NULL if this round has checked enough. */
static char *damage_next(struct zc_vfs_view *w, enum zc_view_layer layer, size_t checked)
{
    const struct path_set *set = &w->directories[layer];
    char *path = NULL;
    pthread_mutex_lock(&w->v->views.lock);
    if (checked < set->n && checked < ZC_MIN(CHECK_MIN + set->n / CHECK_ROUNDS, CHECK_MAX)) {
        w->checked[layer] = (w->checked[layer] + 1) % set->n;
        path = strdup(path_set_at(set, w->checked[layer]));
    }
    pthread_mutex_unlock(&w->v->views.lock);
    return path;
}

static void damage_check_layer(struct zc_vfs_view *w, enum zc_view_layer layer)
{
    for (size_t checked = 0; damage_is_watched(w); checked++) {
        zc_autofree char *path = damage_next(w, layer, checked);
        if (!path)
            return;
        zc_autoclose int dir = zc_cache_view_open(w->v->cache, layer, path);
        if (dir == -ENOENT || dir == -ENOTDIR || dir == -ELOOP)
            w->lost = true;
    }
}

void view_damage_check(struct zc_job *job, bool ending)
{
    struct zc_vfs *v = zc_container_of(job, struct zc_vfs, views.check);
    if (ending || v->views.stopped)
        return;
    for (struct zc_vfs_view *w = v->views.all; w; w = w->next) {
        if (damage_is_watched(w) && w->must_inherit) {
            int r = damage_inherit(w);
            w->must_inherit = r < 0;
            if (r == -ENOENT)
                w->lost = true;
        }
        for (enum zc_view_layer layer = 0; layer < ZC_VIEW_LAYERS; layer++)
            damage_check_layer(w, layer);
    }
    zc_worker_post(&v->views.check_worker, job, zc_now_ns() + CHECK_INTERVAL_NS);
}
