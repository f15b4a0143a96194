/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The wait of a lookup or listing for a staged file that is about to lose its name, and that hides
 * a change by another node until then (zc_stage_hides_change). The wait is rare, and ends with the
 * promotion or after one request to the store, so it polls.
 */
#include "fs/vfs/internal.h"

#include <string.h>

#define PROMOTION_POLL_NS ZC_NS_PER_MS

struct promotion_wait {
    struct zc_job job;
    struct vfs_op op;
    struct zc_vfs *v;
    char *path;
    void (*fn)(void *user);
    void *user;
};

static bool promotion_wait_post(struct promotion_wait *w)
{
    return zc_stage_hides_change(w->v->cfg.stage, &w->op.src->stage, w->path) &&
           zc_worker_post(&w->v->dir_worker, &w->job, zc_now_ns() + PROMOTION_POLL_NS);
}

static void promotion_wait_free(struct promotion_wait *w)
{
    vfs_op_end(w->v, &w->op);
    free(w->path);
    free(w);
}

static void promotion_wait_run(struct zc_job *job, bool ending)
{
    struct promotion_wait *w = zc_container_of(job, struct promotion_wait, job);
    if (!ending && promotion_wait_post(w))
        return;
    w->fn(w->user);
    promotion_wait_free(w);
}

bool vfs_may_await_promotion(struct zc_vfs *v, const struct vfs_dir *d)
{
    return d->src && v->cfg.stage && zc_stage_has_invalid_files(v->cfg.stage);
}

void vfs_await_promotion(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                         void (*fn)(void *user), void *user)
{
    struct promotion_wait *w = vfs_may_await_promotion(v, d) ? malloc(sizeof(*w)) : NULL;
    if (w)
        *w = (struct promotion_wait){.job.run = promotion_wait_run, .v = v, .fn = fn, .user = user};
    if (!w || vfs_op_begin(v, &w->op, d->src, NULL) < 0) {
        free(w);
        fn(user);
        return;
    }
    w->path = name ? vfs_entry_path(d, name) : strdup(d->path);
    if (!w->path || !promotion_wait_post(w))
        promotion_wait_run(&w->job, true);
}
