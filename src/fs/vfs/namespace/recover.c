/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Crash recovery of a source. It resumes interrupted directory renames, and then restores the names
 * of confirmed staged files as if they had just been written. The stage uploads those files in the
 * background.
 *
 * Only the renames need the store. If the caller must not wait for it, the recovery runs on its own
 * thread, and a name lock on the whole source makes that source's requests wait instead.
 */
#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/namespace/edit.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>

struct recovery {
    struct zc_vfs_source *s;
    struct vfs_op op;
    struct vfs_name_lock hold;
    struct zc_req req; /* used for all renames, so that a cancellation ends them all */
    struct zc_old_names old_names;
    sem_t renamed;
    int err;
};

/* ------------------------------------------------------------------ directory renames */

static void recover_renamed(struct zc_req *req, int err)
{
    struct recovery *r = zc_container_of(req, struct recovery, req);
    r->err = err;
    sem_post(&r->renamed);
}

static void recover_note_old_name(struct zc_old_names *hook, const char *path, const char *version)
{
    struct zc_vfs_source *s = zc_container_of(hook, struct recovery, old_names)->s;
    zc_stage_note_undone(s->v->cfg.stage, &s->stage, path, &(struct zc_attr){.version = version});
}

static int recover_move(void *user, const char *from, const char *to, const char *mark)
{
    struct recovery *r = user;
    const char *url = r->s->cfg.be->url;
    zc_warn("%s: resuming the rename of %s to %s, which the previous mount did not finish", url,
            from, to);
    r->req.path = from;
    r->req.to = to;
    r->old_names.fn = recover_note_old_name;
    r->req.old_names = &r->old_names;
    snprintf(r->req.mark, sizeof(r->req.mark), "%s", mark);
    zc_backend_submit(r->s->cfg.be, &r->req);
    while (sem_wait(&r->renamed) < 0)
        continue;          /* interrupted by a signal */
    if (r->err == -ENOENT) /* nothing is left under the old name, so the rename is complete */
        r->err = 0;
    if (r->err == -EEXIST) {
        zc_warn("%s: %s was not renamed to %s: that directory exists and does not belong to this "
                "rename",
                url, from, to);
        return 1;
    }
    if (r->err < 0)
        zc_warn("%s: %s could not be renamed: %s; the next mount tries again", url, from,
                r->req.err.text);
    return r->err;
}

/* ------------------------------------------------------------------ staged files */

/* Returns true for a name that no entry can have, which only a damaged record contains. */
static bool recover_is_invalid(const char *name)
{
    return !*name || strlen(name) >= ZC_NAME_BYTES;
}

/* Returns the subdirectory `name` of d, pinned, or NULL. If it is not cached, it gets an
 * invalidated entry, which the first lookup fills in. While that lookup fails, the entry's mode
 * keeps other users out of a directory whose permissions are unknown. */
static struct vfs_dir *recover_subdirectory(struct zc_vfs *v, struct vfs_dir *d, const char *name)
{
    const struct zc_attr unknown = {.kind = ZC_KIND_DIR,
                                    .mode = d->src->keys_only ? ZC_ID_UNSET : 0700,
                                    .uid = ZC_ID_UNSET,
                                    .gid = ZC_ID_UNSET,
                                    .version = ""};
    if (recover_is_invalid(name))
        return NULL;
    pthread_mutex_lock(&d->lock);
    uint32_t index = vfs_dir_find(d, name);
    if (index == UINT32_MAX && vfs_dir_merge(v, d, name, &unknown, &index) == 0) {
        d->entries[index].checked_s = 0;
        d->entries[index].flags &= (uint8_t)~VFS_SEEN;
    }
    pthread_mutex_unlock(&d->lock);
    if (index == UINT32_MAX)
        return NULL;
    return vfs_dir_of_node(v, vfs_number_of(v, vfs_node(d->id, index), NULL));
}

/* Adds the staged file to the directory cache, with all its ancestors. Modifies `path`. */
static int recover_entry(struct zc_vfs_source *s, struct zc_staged *f, char *path)
{
    struct zc_vfs *v = s->v;
    struct zc_attr a = {.mode = ZC_ID_UNSET, .uid = ZC_ID_UNSET, .gid = ZC_ID_UNSET, .version = ""};
    struct vfs_dir *d = s->root ? s->root : v->root;
    const char *name = strsep(&path, "/");
    vfs_dir_pin(d);
    for (; path; name = strsep(&path, "/")) {
        struct vfs_dir *parent = d;
        d = recover_subdirectory(v, parent, name);
        vfs_dir_unpin(v, parent);
        if (!d)
            return -ENOTDIR;
    }
    zc_staged_attr(f, &a.size, &a.mtime_ns);
    int r = recover_is_invalid(name) ? -EINVAL : edit_add_entry(v, d, name, &a, f, NULL);
    vfs_dir_unpin(v, d);
    return r;
}

static void recover_enter(void *user, struct zc_staged *f, const char *path)
{
    struct zc_vfs_source *s = user;
    zc_autofree char *copy = strdup(path);
    int r = copy ? recover_entry(s, f, copy) : -ENOMEM;
    if (r < 0)
        zc_warn("%s/%s: will be uploaded, but is not visible in the mount until then: %s",
                s->cfg.be->url, path, strerror(-r));
}

/* ------------------------------------------------------------------ a whole source */

/* Resumes the renames, recovers the files, and frees the recovery. */
static void *recover_run(void *arg)
{
    struct recovery *r = arg;
    struct zc_vfs *v = r->s->v;
    zc_stage_resume_moves(v->cfg.stage, &r->s->stage, recover_move, r);
    /* The files' paths depend on the renames, so a cancellation leaves both to the next mount. */
    if (!atomic_load(&r->req.cancelled))
        zc_stage_recover(v->cfg.stage, &r->s->stage, recover_enter, r->s);
    vfs_name_lock_release(v, &r->hold);
    vfs_op_end(v, &r->op);
    sem_destroy(&r->renamed);
    free(r);
    return NULL;
}

/* Returns false if the thread cannot be started. The file system is not in use yet, so the name
 * lock is free. */
static bool recover_in_background(struct recovery *r)
{
    pthread_t thread;
    r->hold = (struct vfs_name_lock){.src = r->s, .path = "", .tree = true};
    vfs_name_lock_acquire(r->s->v, &r->hold);
    if (pthread_create(&thread, NULL, recover_run, r) != 0)
        return false;
    pthread_detach(thread);
    return true;
}

void vfs_recover(struct zc_vfs *v, struct zc_vfs_source *s)
{
    struct recovery *r = calloc(1, sizeof(*r));
    if (r)
        r->req = (struct zc_req){.op = ZC_OP_RENAME,
                                 .kind = ZC_KIND_DIR,
                                 .resumes = true,
                                 .named_ns = ZC_NAMED_NOW,
                                 .stall_ns = s->cfg.write_timeout_ns,
                                 .done = recover_renamed};
    int e = r ? vfs_op_begin(v, &r->op, s, &r->req) : -ENOMEM;
    if (e < 0) {
        zc_warn("%s: unsent files and unfinished renames are left to the next mount: %s",
                s->cfg.be->url, strerror(-e));
        free(r);
        return;
    }
    r->s = s;
    sem_init(&r->renamed, 0, 0);
    bool would_wait = s->cfg.recovers_in_background && zc_stage_has_moves(v->cfg.stage, &s->stage);
    if (!would_wait || !recover_in_background(r))
        recover_run(r);
}
