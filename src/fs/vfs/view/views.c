/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of kernel views, and the schedule of their upkeep. */
#include "fs/vfs/internal.h"

#include "base/thread.h"

#define TICK_NS (500 * ZC_NS_PER_MS)
#define SYNC_TICK_NS (20 * ZC_NS_PER_MS)
#define BATCH_NS (4 * ZC_NS_PER_S) /* notes wait for a quiet tick, but at most this long */
#define FLUSH_PAUSE 50             /* between flushes, as a multiple of the last one's duration */
#define FLUSH_LATER_MAX_NS (300 * ZC_NS_PER_S)

/* ------------------------------------------------------------------ upkeep */

static bool views_need_flush(struct zc_vfs *v, int64_t now, bool urgent)
{
    struct vfs_views *all = &v->views;
    uint64_t entries = vfs_cached_entries(v);
    int64_t unlinked = all->unlinked_ns;
    all->flushed_entries = ZC_MIN(all->flushed_entries, entries);
    /* The overlay's lookups reference FUSE inodes, whose directories the trimmer cannot drop. */
    if (entries > v->keep && entries > all->flushed_entries + v->keep / 2)
        return true;
    /* A file that was open when it lost its link needs a flush after its close. The intervals
     * double. */
    bool repeats =
        unlinked && now - all->flushed_ns >= ZC_MIN(all->flushed_ns - unlinked, FLUSH_LATER_MAX_NS);
    return (all->stale || repeats) && (urgent || !view_copier_runs(v));
}

static void views_flush(struct zc_vfs *v, bool urgent)
{
    struct vfs_views *all = &v->views;
    int64_t now = zc_now_ns();
    if (!views_need_flush(v, now, urgent) || (!urgent && now < all->next_flush_ns))
        return;
    all->stale = false;
    all->flush(all->flush_user);
    all->flushed_ns = zc_now_ns();
    all->flushed_entries = vfs_cached_entries(v);
    all->next_flush_ns = now + ZC_MIN(FLUSH_PAUSE * (all->flushed_ns - now), 4 * BATCH_NS);
}

/* Returns false if a caller of vfs_views_sync has to wait for another round. */
static bool views_update(struct zc_vfs *v, bool quiet, bool urgent)
{
    struct vfs_views *all = &v->views;
    bool settled = true;
    if (all->must_adopt && zc_cache_view_adopt(v->cache, &all->stopped) < 0)
        return true;
    all->must_adopt = false;
    zc_cache_view_tick(v->cache, &all->stopped);
    bool may_change = urgent || !view_copier_runs(v);
    zc_cache_view_age(v->cache, may_change, &all->stopped);
    if (may_change && (quiet || urgent || zc_now_ns() - all->linked_ns >= BATCH_NS)) {
        settled = view_link_noted(v);
        all->linked_ns = zc_now_ns();
    }
    views_flush(v, urgent && settled);
    return settled;
}

static void views_tick(struct zc_job *job, bool ending)
{
    struct zc_vfs *v = zc_container_of(job, struct zc_vfs, views.tick);
    struct vfs_views *all = &v->views;
    if (ending || all->stopped)
        return;
    zc_thread_batch(true);
    pthread_mutex_lock(&all->lock);
    uint64_t wanted = all->sync_wanted;
    bool urgent = wanted != all->sync_done, quiet = all->notes.n == all->notes_seen;
    pthread_mutex_unlock(&all->lock);
    bool settled = zc_cache_is_bypassed(v->cache) || views_update(v, quiet, urgent);
    pthread_mutex_lock(&all->lock);
    if (settled)
        all->sync_done = wanted;
    all->notes_seen = all->notes.n;
    pthread_mutex_unlock(&all->lock);
    zc_worker_post(&all->link_worker, job,
                   zc_now_ns() + (urgent && !settled ? SYNC_TICK_NS : TICK_NS));
}

bool vfs_views_sync(struct zc_vfs *v, uint64_t *ticket)
{
    struct vfs_views *all = &v->views;
    bool active = false, first = *ticket == 0;
    for (const struct zc_vfs_view *w = all->all; w; w = w->next)
        active = active || w->active;
    if (!active || all->stopped)
        return true;
    pthread_mutex_lock(&all->lock);
    if (first)
        *ticket = ++all->sync_wanted;
    bool done = all->sync_done >= *ticket;
    pthread_mutex_unlock(&all->lock);
    return first ? !zc_worker_post(&all->link_worker, &all->tick, 0) : done;
}

void zc_vfs_views_start(struct zc_vfs *v, void (*flush)(void *user), void *user)
{
    if (!v->views.stopped)
        return;
    v->views.flush = flush;
    v->views.flush_user = user;
    v->views.stopped = false;
    zc_worker_pause(&v->views.link_worker, false);
    zc_worker_pause(&v->views.anchor_worker, false);
    zc_worker_post(&v->views.link_worker, &v->views.tick, 0);
    zc_worker_post(&v->views.check_worker, &v->views.check, 0);
}

void zc_vfs_views_stop(struct zc_vfs *v)
{
    v->views.stopped = true;
    zc_worker_pause(&v->views.link_worker, true);
    zc_worker_pause(&v->views.anchor_worker, true);
}

/* ------------------------------------------------------------------ lifecycle */

static int view_inherit_directory(void *user, const char *path)
{
    struct zc_vfs_view *w = user;
    return path_set_add(&w->skeleton, path);
}

int zc_vfs_view_new(struct zc_vfs *v, struct zc_vfs_source *s, bool inherited, bool exclusive,
                    struct zc_vfs_view **out)
{
    const char *at = s ? s->at : "";
    int r = inherited ? 0 : zc_cache_view_retire(v->cache, at, zc_wall_ns());
    if (r < 0)
        return r;
    struct zc_vfs_view *w = malloc(sizeof(*w));
    if (!w)
        return -ENOMEM;
    *w = (struct zc_vfs_view){.v = v, .src = s, .at = at, .exclusive = exclusive};
    w->anchors = (struct view_anchors){.job.run = view_anchors_run, .root = -1};
    pthread_mutex_init(&w->anchors.lock, NULL);
    pthread_mutex_init(&w->changing, NULL);
    if (inherited) { /* earlier releases have no directory layer */
        zc_cache_view_directories(v->cache, ZC_VIEW_DIRECTORIES, at, view_inherit_directory, w);
        v->views.must_adopt = w->must_inherit = true;
    }
    pthread_mutex_lock(&v->views.lock);
    w->next = v->views.all;
    v->views.all = w;
    pthread_mutex_unlock(&v->views.lock);
    atomic_store(s ? &s->view : &v->views.whole, w);
    *out = w;
    return 0;
}

void zc_vfs_view_activate(struct zc_vfs_view *w, bool active)
{
    w->active = active;
    if (active)
        w->was_active = true;
}

bool zc_vfs_has_views(const struct zc_vfs *v)
{
    return v->views.all != NULL;
}

bool zc_vfs_has_view(struct zc_vfs *v, uint64_t node)
{
    uint32_t index;
    struct vfs_dir *d = v->views.all ? vfs_dir_containing(v, node, &index) : NULL;
    if (!d)
        return false;
    const struct zc_vfs_view *w = d->src && d->src->view ? d->src->view : v->views.whole;
    vfs_dir_unpin(v, d);
    return w && w->was_active;
}

bool zc_vfs_view_is_lost(const struct zc_vfs_view *w)
{
    return w->lost;
}

static void view_free_paths(struct zc_vfs_view *w)
{
    struct path_set *sets[] = {&w->skeleton, &w->expanded, &w->directories[ZC_VIEW_DIRECTORIES],
                               &w->directories[ZC_VIEW_LINKS]};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sets); i++) {
        path_set_free(sets[i]);
        *sets[i] = (struct path_set){0};
    }
}

void zc_vfs_view_remove(struct zc_vfs_view *w)
{
    w->active = false;
    pthread_mutex_lock(&w->changing);
    w->removed = true;
    pthread_mutex_unlock(&w->changing);
    pthread_mutex_lock(&w->v->views.lock);
    view_free_paths(w);
    pthread_mutex_unlock(&w->v->views.lock);
}

void vfs_views_init(struct zc_vfs *v)
{
    v->views.tick.run = views_tick;
    v->views.check.run = view_damage_check;
    v->views.stopped = true;
    pthread_mutex_init(&v->views.lock, NULL);
    zc_worker_init(&v->views.skeleton_worker, "zc-view-dirs");
    zc_worker_init(&v->views.anchor_worker, "zc-view-anchor");
    zc_worker_init(&v->views.link_worker, "zc-view-links");
    zc_worker_init(&v->views.check_worker, "zc-view-check");
}

void vfs_views_end(struct zc_vfs *v)
{
    v->views.stopped = true;
    zc_worker_end(&v->views.skeleton_worker);
    zc_worker_end(&v->views.anchor_worker);
    zc_worker_end(&v->views.link_worker);
    zc_worker_end(&v->views.check_worker);
}

void vfs_views_free(struct zc_vfs *v)
{
    for (struct zc_vfs_view *w = v->views.all, *next; w; w = next) {
        next = w->next;
        view_free_paths(w);
        pthread_mutex_destroy(&w->changing);
        pthread_mutex_destroy(&w->anchors.lock);
        free(w->anchors.fds);
        free(w);
    }
    zc_worker_free(&v->views.skeleton_worker);
    zc_worker_free(&v->views.anchor_worker);
    zc_worker_free(&v->views.link_worker);
    zc_worker_free(&v->views.check_worker);
    pthread_mutex_destroy(&v->views.lock);
    free(v->views.notes.at);
}
