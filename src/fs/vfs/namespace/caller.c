/* SPDX-License-Identifier: Apache-2.0 */
/* The caller of a namespace operation: whether it should keep waiting, and which versions the
 * operation may still change once it is gone (struct zc_requester). */
#include "fs/vfs/namespace/edit.h"

#include "base/log.h"

#include <errno.h>
#include <string.h>

#define CALLER_CLOCK_SLACK_NS (2 * ZC_NS_PER_S) /* times and Date headers have whole seconds */

/* A version that the operation expects gets the benefit of the doubt, and so do the contents of a
 * directory. But it needs a limit too: on S3, a successor's lock file has the same version, and an
 * operation that has waited may have learned of a successor's file. */
static int64_t caller_limit_ns(struct zc_requester *caller, const char *path, const char *version)
{
    const struct edit *e = zc_container_of(caller, struct edit, caller);
    const struct edit_file *x = strcmp(path, e->path) == 0 ? &e->file : &e->over;
    /* The operation may have waited for this mount's own upload. */
    if (x->is.uploaded_ns > caller->call_ns && strcmp(version, x->is.version) == 0)
        return x->is.uploaded_ns + CALLER_CLOCK_SLACK_NS;
    bool expected = e->req.kind == ZC_KIND_DIR || strcmp(version, x->version) == 0;
    return caller->call_ns + (expected ? CALLER_CLOCK_SLACK_NS : 0);
}

void edit_caller_begin(struct edit *e)
{
    e->caller.call_ns = zc_wall_ns();
    e->caller.limit_ns = caller_limit_ns;
    pthread_mutex_lock(&e->v->ops_lock);
    zc_list_push_back(&e->v->edits, &e->link);
    pthread_mutex_unlock(&e->v->ops_lock);
}

void edit_caller_end(struct edit *e, int err)
{
    pthread_mutex_lock(&e->v->ops_lock);
    zc_list_del(&e->link);
    pthread_mutex_unlock(&e->v->ops_lock);
    if (err != -EOWNERDEAD)
        return;
    zc_warn("%s/%s is not %s: %s", e->src->cfg.be->url, e->path,
            e->req.op == ZC_OP_REMOVE ? "deleted" : "moved or copied", e->req.err.text);
    /* Lookups must find the newer version. */
    zc_vfs_invalidate(e->v, e->src, e->path, ZC_CHANGED_NAME);
    if (e->req.kind == ZC_KIND_DIR)
        zc_vfs_invalidate(e->v, e->src, e->path, ZC_CHANGED_TREE);
    if (e->to_path)
        zc_vfs_invalidate(e->v, e->src, e->to_path, ZC_CHANGED_NAME);
}

void zc_vfs_orphan(struct zc_vfs *v, const void *user, int64_t before_ns)
{
    bool found = false;
    pthread_mutex_lock(&v->ops_lock);
    zc_list_each (struct edit, e, &v->edits, link) {
        if (e->user == user && e->since_ns <= before_ns)
            found |= !atomic_exchange(&e->caller.gone, true);
    }
    pthread_mutex_unlock(&v->ops_lock);
    if (found && v->cfg.stage)
        zc_stage_update_orphans(v->cfg.stage);
}

static bool caller_must_wait(const struct edit *e, int64_t since_ns)
{
    int64_t progress_ns = e->caller.progress_ns, now = zc_now_ns();
    if (progress_ns && progress_ns > since_ns)
        return true;
    if (!e->caller.copying || now - progress_ns >= zc_stage_timeout_ns(&e->src->stage, now))
        return false;
    /* A working store is silent until a copy ends. Half a directory is worth waiting out an outage,
     * because a successor would resume from it, and delete the whole one. */
    return !e->caller.failing || e->moves_tree;
}

bool zc_vfs_is_advancing(struct zc_vfs *v, const void *user, int64_t since_ns)
{
    bool advancing = false;
    pthread_mutex_lock(&v->ops_lock);
    zc_list_each (struct edit, e, &v->edits, link) {
        if (e->user == user)
            advancing |= caller_must_wait(e, since_ns);
    }
    pthread_mutex_unlock(&v->ops_lock);
    return advancing;
}
