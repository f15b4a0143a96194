/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Markers for emptied directories. A directory whose last entry is removed must exist until rmdir,
 * even in a store that has only keys. It therefore gets a directory marker, like the one that mkdir
 * creates. The marker is written after a delay, so that an application that removes a whole tree
 * can remove the directory first.
 */
#include "fs/vfs/metadata/times/dir_mtime.h"
#include "fs/vfs/namespace/edit.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/invariants.h"

#include <errno.h>

#define MARKER_DELAY_NS ZC_NS_PER_S /* or half of the metadata TTL, if that is shorter */
#define MARKER_QUIESCED_RETRY_NS (50 * ZC_NS_PER_MS)

static bool dir_is_empty(struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    bool empty = d->live == 0 && vfs_dir_dead(d) == 0;
    pthread_mutex_unlock(&d->lock);
    return empty;
}

static bool marker_is_needed(struct vfs_pending_marker *marker)
{
    return !atomic_load(&marker->cancelled) && dir_is_empty(marker->d);
}

/* Completes a marker write. After a failure, which the retry layer has logged, the directory
 * disappears with the next listing. */
static void marker_answer(const struct edit *e, int err)
{
    struct vfs_pending_marker *marker = e->user;
    struct vfs_dir *d = marker->d;
    struct zc_vfs *v = e->v;
    pthread_mutex_lock(&d->lock);
    if (err == 0)
        d->marker_ns = zc_wall_ns();
    pthread_mutex_unlock(&d->lock);
    if (!atomic_load(&marker->cancelled))
        vfs_dir_confirm_ancestors(v, d);
    pthread_mutex_lock(&v->ops_lock);
    zc_list_del(&marker->link);
    pthread_mutex_unlock(&v->ops_lock);
    free(marker);
    vfs_dir_unpin(v, d);
    pthread_mutex_lock(&v->ops_lock);
    v->markers--;
    pthread_cond_broadcast(&v->ops_idle);
    pthread_mutex_unlock(&v->ops_lock);
}

static void marker_made(struct zc_req *req, int err)
{
    edit_end(zc_container_of(req, struct edit, req), err);
}

static int marker_begin(struct edit *e)
{
    if (!marker_is_needed(e->user))
        return -ENOTEMPTY;
    edit_submit(e, marker_made);
    return 0;
}

static void marker_write(struct zc_job *job, bool ending)
{
    struct vfs_pending_marker *marker = zc_container_of(job, struct vfs_pending_marker, job);
    struct zc_vfs *v = marker->d->src->v;
    const struct edit what = {.v = v,
                              .node = vfs_dir_node(v, marker->d),
                              .begin = marker_begin,
                              .answer = marker_answer,
                              .user = marker,
                              .req = {.op = ZC_OP_MKDIR, .kind = ZC_KIND_DIR}};
    pthread_mutex_lock(&v->ops_lock);
    /* While staging is quiesced for a handover, the next daemon may already own the pending
     * markers. */
    bool quiesced = v->cfg.stage && zc_stage_is_quiesced(v->cfg.stage);
    bool later = quiesced && !ending &&
                 zc_worker_post(&v->dir_worker, job, zc_now_ns() + MARKER_QUIESCED_RETRY_NS);
    /* The worker also refuses the job if the handover has just failed and an unmount has begun. */
    quiesced = quiesced && zc_stage_is_quiesced(v->cfg.stage);
    if (!later)
        v->markers++;
    pthread_mutex_unlock(&v->ops_lock);
    if (later)
        return;
    if (quiesced || !marker_is_needed(marker))
        marker_answer(&what, -ENOTEMPTY);
    else
        edit_start(&what, NULL, NULL);
}

static void marker_schedule(struct zc_vfs *v, struct vfs_dir *d)
{
    struct vfs_pending_marker *marker = malloc(sizeof(*marker));
    int64_t ttl = d->src->cfg.ttl_ns;
    int64_t wait = ttl < 0 ? MARKER_DELAY_NS : ZC_MIN(MARKER_DELAY_NS, ttl / 2);
    if (d->src->cfg.global_locks) /* the next holder of a lock file would miss the directory */
        wait = 0;
    if (!marker)
        return;
    *marker = (struct vfs_pending_marker){.job.run = marker_write, .d = d};
    pthread_mutex_lock(&v->ops_lock);
    if (zc_worker_post(&v->dir_worker, &marker->job, zc_now_ns() + wait)) {
        vfs_dir_pin(d);
        zc_list_push_back(&v->emptied, &zc_steal_ptr(&marker)->link);
    }
    pthread_mutex_unlock(&v->ops_lock);
    free(marker);
}

void vfs_names_stored(struct zc_vfs *v, struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    d->edits++;
    vfs_dir_check_invariants(v, d);
    /* Writing a marker again could bring back a directory that another machine has just removed. */
    bool has_marker = d->marker_ns && vfs_dir_fresh(v, d);
    pthread_mutex_unlock(&d->lock);
    if (vfs_dir_is_implicit(d) && !has_marker && dir_is_empty(d))
        marker_schedule(v, d);
}

void vfs_names_changed(struct zc_vfs *v, struct vfs_dir *d)
{
    vfs_watch_note(v, d, VFS_NAMES_EDITED);
    vfs_names_stored(v, d);
}

void vfs_markers_state(struct zc_vfs *v, struct zc_state *s)
{
    if (!s->loads) {
        pthread_mutex_lock(&v->ops_lock);
        if (v->markers)
            zc_state_fail(s, -EBUSY);
        zc_list_each (struct vfs_pending_marker, marker, &v->emptied, link) {
            if (atomic_load(&marker->cancelled) || !zc_state_enter(s, "pending_marker"))
                continue;
            ZC_STATE(s, "directory", marker->d->id);
            zc_state_leave(s);
        }
        pthread_mutex_unlock(&v->ops_lock);
    }
    for (size_t at = 0; zc_state_next(s, "pending_marker", &at); zc_state_leave(s)) {
        uint32_t id = 0;
        ZC_STATE(s, "directory", id);
        if (id < v->dirs_n && v->dirs[id] && v->dirs[id]->src)
            marker_schedule(v, v->dirs[id]);
    }
}

void zc_vfs_flush_markers(struct zc_vfs *v)
{
    zc_worker_end(&v->dir_worker);
    pthread_mutex_lock(&v->ops_lock);
    zc_list_each (struct zc_vfs_source, src, &v->sources, link)
        atomic_store(&src->unlinks_due_ns, INT64_MAX);
    while (v->markers || v->early_unlinks)
        pthread_cond_wait(&v->ops_idle, &v->ops_lock);
    pthread_mutex_unlock(&v->ops_lock);
}
