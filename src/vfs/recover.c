/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What an earlier mount has left of a source, before anybody uses it. Folders that it was renaming get their new
 * name. Files that a program believes to be safe have their names again, as if they had just been written; the
 * store gets them in the background.
 */
#include "base/log.h"
#include "vfs/written.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

struct recovery {
    struct zc_vfs *v;
    struct zc_vfs_source *s;
    struct zc_req req;
    pthread_mutex_t lock;
    pthread_cond_t came;
    bool over;
    int err;
};

static void recover_renamed(struct zc_req *req, int err)
{
    struct recovery *r = zc_container_of(req, struct recovery, req);
    pthread_mutex_lock(&r->lock);
    r->over = true;
    r->err = err;
    pthread_cond_signal(&r->came);
    pthread_mutex_unlock(&r->lock);
}

static int recover_move(void *user, const char *from, const char *to)
{
    struct recovery *r = user;
    const char *url = r->s->cfg.be->url;
    zc_warn("%s: goes on to rename %s to %s, as the mount before has ended meanwhile", url, from,
            to);
    r->req = (struct zc_req){.op = ZC_OP_RENAME,
                             .kind = ZC_KIND_DIR,
                             .path = from,
                             .to = to,
                             .resumes = true,
                             .stall_ns = r->s->cfg.write_timeout_ns,
                             .done = recover_renamed};
    r->over = false;
    zc_backend_submit(r->s->cfg.be, &r->req);
    pthread_mutex_lock(&r->lock);
    while (!r->over)
        pthread_cond_wait(&r->came, &r->lock);
    pthread_mutex_unlock(&r->lock);
    if (r->err == -ENOENT) /* nothing has its former name */
        r->err = 0;
    if (r->err < 0)
        zc_warn("%s: %s is not renamed: %s; the next mount tries again", url, from,
                r->req.err.text);
    return r->err;
}

/* The folder of a file, with a reference of the kernel's. */
static int recover_folder(struct recovery *r, const char *path, struct zc_node *node)
{
    const char *last = strrchr(path, '/');
    zc_autofree char *folder = NULL;
    if (asprintf(&folder, "%s/%.*s", r->s->at, last ? (int)(last - path) : 0, path) < 0) {
        folder = NULL;
        return -ENOMEM;
    }
    return zc_vfs_find(r->v, folder, node);
}

static void *recover_enter(void *user, struct zc_staged *f, const char *path)
{
    struct recovery *r = user;
    struct zc_vfs *v = r->v;
    struct zc_node folder = {0}, node = {0};
    const char *last = strrchr(path, '/');
    int e = recover_folder(r, path, &folder);
    struct vfs_dir *d = e == 0 ? vfs_dir_of_node(v, folder.id) : NULL;
    struct vfs_written *w = d ? vfs_written_left(v, f) : NULL;
    if (w && vfs_written_show(w, d, last ? last + 1 : path, &node) == 0)
        zc_vfs_forget(v, node.id, 1);
    else
        zc_warn("%s/%s: is sent, and has no name here until then: %s", r->s->cfg.be->url, path,
                strerror(e < 0 ? -e : ENOMEM));
    if (d)
        vfs_dir_unpin(v, d);
    if (e == 0)
        zc_vfs_forget(v, folder.id, 1);
    if (w)
        vfs_written_unref(w);
    return w;
}

void vfs_recover(struct zc_vfs *v, struct zc_vfs_source *s)
{
    struct recovery r = {
        .v = v, .s = s, .lock = PTHREAD_MUTEX_INITIALIZER, .came = PTHREAD_COND_INITIALIZER};
    zc_stage_moves(v->cfg.stage, &s->stage, recover_move, &r);
    zc_stage_recover(v->cfg.stage, &s->stage, recover_enter, &r);
}
