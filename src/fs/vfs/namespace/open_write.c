/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening files for writing. A file that is already staged just gets one more writer. For any other
 * file the open is an operation of edit.h: it locks the name, creates a staging file, copies the
 * stored version into it, and only then attaches it to the entry. Until that moment readers get the
 * stored version, and other operations on the name wait.
 *
 * The inode stays the same, and so do the kernel's pages and locks. Existing readers see the
 * staging file from then on (fs/file/content.c). A truncating open instead leaves them the old
 * bytes and gets a new inode (zc_vfs_replace_inode).
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/namespace/edit.h"

#include <errno.h>
#include <fcntl.h>

/* Adds a writer to the inode's staged file and returns a reference to it. Returns NULL if the inode
 * is not staged, if the file is losing its name, or if O_TRUNC would destroy bytes that a close or
 * fsync has sealed. */
static struct zc_staged *write_join(struct zc_vfs *v, uint64_t node, int flags)
{
    uint32_t index;
    struct vfs_dir *d = atomic_load(&v->staged_count) ? vfs_dir_containing(v, node, &index) : NULL;
    if (!d)
        return NULL;
    pthread_mutex_lock(&d->lock);
    struct zc_staged *f = vfs_staged_at(v, d, index);
    if (f && ((flags & O_TRUNC && zc_staged_status(f).saved) || !zc_staged_open(f)))
        f = NULL;
    if (f)
        zc_staged_ref(f);
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
    return f;
}

/* Truncates f if requested and passes it to the callback. f may be NULL if err is set. */
static void write_reply(struct zc_staged *f, int flags, int err, zc_vfs_staged_fn *fn, void *user)
{
    if (err == 0)
        err = zc_staged_open_data(f);
    if (err == 0 && flags & O_TRUNC) {
        err = zc_staged_try_resize(f, 0);
        if (err == -EAGAIN) /* this thread must not block, so the caller truncates the file */
            err = 0;
    }
    if (err < 0 && f) {
        zc_staged_close(f);
        zc_staged_unref(f);
    }
    fn(user, err, err == 0 ? f : NULL);
}

static void write_answer(const struct edit *e, int err)
{
    write_reply(e->f, e->flags, err, e->opened, e->user);
}

/* ------------------------------------------------------------------ the first writer */

/* Attaches the new staged file to the entry. Returns false if the entry has changed since
 * edit_lookup. */
static bool write_attach(struct edit *e)
{
    struct vfs_dir *d = e->d;
    struct zc_staged *former = e->file.f;
    pthread_mutex_lock(&d->lock);
    bool same = !(d->entries[e->index].flags & VFS_GONE) && !vfs_dir_removed(d) &&
                vfs_staged_at(e->v, d, e->index) == former &&
                (!former || zc_staged_supersede(e->f, former));
    if (same)
        vfs_staged_attach(e->v, e->f, d, e->index);
    pthread_mutex_unlock(&d->lock);
    return same;
}

static void write_filled(void *user, int err)
{
    struct edit *e = user;
    if (e->base)
        zc_object_close(zc_steal_ptr(&e->base));
    if (err == 0 && write_attach(e)) {
        edit_end(e, 0);
        return;
    }
    zc_staged_discard(e->f);
    zc_staged_close(e->f);
    zc_staged_unref(zc_steal_ptr(&e->f));
    if (err == -ESTALE) /* another machine has replaced the file in the store */
        zc_vfs_stale(e->v, e->node);
    if (err == 0)
        edit_restart(e);
    else
        edit_end(e, err);
}

/* Turns the backing file, which the kernel reads by passthrough, into the staging file. If that
 * fails, those readers could not see writes to a copy. They then keep the old inode, and the writer
 * retries on a new one. */
static void write_adopt(struct edit *e)
{
    int r = zc_staged_adopt(e->f, e->base, &e->file.attr);
    if (r < 0)
        zc_vfs_replace_inode(e->v, e->node);
    write_filled(e, r < 0 ? -ESTALE : 0);
}

static int write_new(struct edit *e)
{
    const struct edit_file *x = &e->file;
    const struct zc_staged_config cfg = {.source = &e->src->stage,
                                         .path = e->path,
                                         .replaces = x->version,
                                         .replaces_empty = x->attr.size == 0,
                                         .untouched = !(e->flags & O_TRUNC)};
    bool passed = e->flags & ZC_VFS_PASSTHROUGH;
    int r = zc_staged_new(e->v->cfg.stage, &cfg, &e->f);
    if (r < 0)
        return r;
    if (!(e->flags & O_TRUNC) && (x->attr.size > 0 || passed))
        r = zc_object_open(e->v->fetch, e->src->fetch, e->path, x->version, x->attr.size, &e->base);
    if (r < 0 || e->flags & O_TRUNC)
        write_filled(e, r);
    else if (passed)
        write_adopt(e);
    else
        zc_staged_fill(e->f, e->base, &x->attr, write_filled, e);
    return 0;
}

static int write_begin(struct edit *e)
{
    struct edit_file *x = &e->file;
    if (e->wanted && !e->wanted(e->user))
        return -ECANCELED;
    if ((e->f = write_join(e->v, e->node, e->flags))) {
        edit_end(e, 0);
        return 0;
    }
    if (!edit_lookup(e, x, e->d, NULL))
        return -ESTALE;
    if (x->attr.kind == ZC_KIND_DIR)
        return -EISDIR;
    /* The staged file is losing its name: wait for that, then let the kernel retry. */
    if (x->f && !(e->flags & O_TRUNC && x->is.saved))
        return edit_pause(e, x) ? -ESTALE : 0;
    /* Readers keep the old version, which the first commit of the truncated file destroys. */
    if (e->flags & O_TRUNC && !edit_preserve(e, NULL, e->path))
        return 0;
    /* An in-place change fails at commit if its base version is out of date, so revalidate the
     * entry first. Otherwise the second of two machines that append to one log would always
     * fail. */
    if (x->fresh || e->asked || e->flags & (O_TRUNC | ZC_VFS_PASSTHROUGH))
        return write_new(e);
    edit_revalidate(e);
    return 0;
}

void zc_vfs_open_write(struct zc_vfs *v, uint64_t node, int flags, bool (*wanted)(void *user),
                       zc_vfs_staged_fn *fn, void *user)
{
    uint64_t came = node; /* the retry that zc_vfs_replace_inode expected has arrived */
    atomic_compare_exchange_strong(&v->awaited[node % VFS_AWAITED].node, &came, 0);
    struct zc_staged *f = write_join(v, node, flags);
    if (f) {
        write_reply(f, flags, 0, fn, user);
        return;
    }
    const struct edit what = {.v = v,
                              .node = node,
                              .begin = write_begin,
                              .answer = write_answer,
                              .opened = fn,
                              .wanted = wanted,
                              .user = user,
                              .flags = flags,
                              .hold.destroys = flags & O_TRUNC,
                              /* marks the operation as a write, so that a handover waits for it */
                              .req.op = ZC_OP_PUT};
    edit_start(&what, NULL, NULL);
}

/* ------------------------------------------------------------------ inodes */

void zc_vfs_replace_inode(struct zc_vfs *v, uint64_t node)
{
    uint32_t index;
    struct vfs_dir *d = vfs_dir_containing(v, node, &index);
    if (!d)
        return;
    pthread_mutex_lock(&d->lock);
    if (index < d->n && !(d->entries[index].flags & (VFS_GONE | VFS_DIR)) && !vfs_dir_removed(d))
        vfs_entry_replace_inode(v, d, index);
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
}

bool zc_vfs_expects_writer(struct zc_vfs *v, uint64_t node)
{
    struct vfs_awaited *a = &v->awaited[node % VFS_AWAITED];
    return atomic_load(&a->node) == node && zc_now_ns() < atomic_load(&a->until_ns);
}

bool zc_vfs_is_staged(struct zc_vfs *v, uint64_t node)
{
    uint32_t index;
    struct vfs_dir *d = atomic_load(&v->staged_count) ? vfs_dir_containing(v, node, &index) : NULL;
    if (!d)
        return false;
    pthread_mutex_lock(&d->lock);
    bool written = vfs_staged_at(v, d, index) != NULL;
    pthread_mutex_unlock(&d->lock);
    vfs_dir_unpin(v, d);
    return written;
}

int64_t zc_vfs_write_timeout_ns(struct zc_vfs *v, uint64_t node)
{
    uint32_t index;
    struct vfs_dir *d = vfs_dir_containing(v, node, &index);
    if (!d)
        return 0;
    int64_t ns = d->src ? zc_stage_timeout_ns(&d->src->stage, zc_now_ns()) : 0;
    vfs_dir_unpin(v, d);
    return ns;
}

int64_t zc_vfs_upload_progress_ns(struct zc_vfs *v, uint64_t node)
{
    uint32_t index;
    struct vfs_dir *d = vfs_dir_of_node(v, node);
    if (!d && !(d = vfs_dir_containing(v, node, &index)))
        return 0;
    struct vfs_op op; /* keeps the source's backend from being freed */
    int64_t ns = 0;
    if (d->src && d->src->cfg.writable && vfs_op_begin(v, &op, d->src, NULL) == 0) {
        ns = zc_stage_progress_ns(&d->src->stage);
        vfs_op_end(v, &op);
    }
    vfs_dir_unpin(v, d);
    return ns;
}

struct zc_stage *zc_vfs_stage(const struct zc_vfs *v)
{
    return v->cfg.stage;
}

void zc_vfs_note_loss(struct zc_vfs *v, uint64_t node, enum zc_loss_kind kind)
{
    uint32_t index;
    struct vfs_dir *d = vfs_dir_containing(v, node, &index);
    if (!d)
        return;
    pthread_mutex_lock(&d->lock);
    bool named = index < d->n && !vfs_entry_is_unlinked(&d->entries[index]);
    zc_autofree char *path =
        named ? vfs_entry_path(d, vfs_entry_text(d, &d->entries[index])) : NULL;
    pthread_mutex_unlock(&d->lock);
    struct vfs_op op; /* keeps the removal of the source from missing the entry */
    if (path && vfs_op_begin(v, &op, d->src, NULL) == 0) {
        zc_stage_note_loss(v->cfg.stage, &d->src->stage, path, kind);
        vfs_op_end(v, &op);
    }
    vfs_dir_unpin(v, d);
}
