/* SPDX-License-Identifier: Apache-2.0 */
/* FUSE operations open, create and release. */
#include "fs/fuse/flock.h"
#include "fs/fuse/recovery.h"
#include "fs/fuse/waits.h"
#include "fs/vfs/view.h"

#include <errno.h>
#include <fcntl.h>

/* Attribute timeout of a new file, in seconds. The kernel checks the file's mode before the create
 * returns, and with a timeout of 0 that would cost a GETATTR request. */
#define OPEN_CREATED_S 0.02

static struct fuse_file_info open_info(struct zc_fuse *f, const struct zc_opened *o)
{
    bool passed = o->serve == ZC_PASS || o->serve == ZC_PASS_DIRECT;
    return (struct fuse_file_info){
        .fh = o->handle,
        .backing_id = o->backing,
        .direct_io = o->serve == ZC_DIRECT || o->serve == ZC_PASS_DIRECT,
        /* The page cache stays valid across opens, because all reads and writes went through it.
         * The exception is a cache disk that has returned corrupt data. With passthrough the kernel
         * refuses this flag, and drops the pages of earlier opens. */
        .keep_cache = !passed && !zc_fetch_damaged(f->cfg.fetch),
        .noflush = !o->writes && !o->refuses_writes,
    };
}

static void open_count(struct zc_fuse *f, const struct zc_opened *o)
{
    if (o->kept) {
        zc_stat_count(&f->stats.opens_kept, 1);
        return;
    }
    zc_stat_count(&f->stats.opens, 1);
    if (o->backing)
        zc_stat_count(&f->stats.opens_passthrough, 1);
}

static void open_release(struct zc_fuse *f, uint64_t handle)
{
    fuse_open_table_remove(f, handle);
    zc_file_release(f->files, handle);
}

/* Keeps the O_TRUNC of an orphan from publishing an empty file. Must precede the reply, which lets
 * waiting lookups of the name continue. */
static void open_claim(struct zc_fuse *f, fuse_req_t req, const struct zc_opened *o)
{
    if (o->writes && !fuse_wait_claim(f, req))
        zc_file_abandon_open(f->files, o->handle);
}

/* Releases a handle that the kernel has not received, and for which it sends no RELEASE. */
static void open_undo(struct zc_fuse *f, uint64_t handle)
{
    fuse_flock_abandon(f, handle);
    open_release(f, handle);
}

static void open_answer(void *user, int err, const struct zc_opened *o)
{
    fuse_req_t req = user;
    struct zc_fuse *f = ops_self(req);
    if (err < 0) {
        reply_err(req, ops_errno(err));
        return;
    }
    struct fuse_file_info fi = open_info(f, o);
    if (o->partly && !o->backing)
        fuse_read_ahead(f, o->large_window);
    if (o->serve == ZC_DIRECT &&
        /* invalidate the attributes, so that fstat(2) reports the block size for direct I/O */
        !o->writes)
        fuse_lowlevel_notify_inval_inode(f->se, fuse_node_id(f, o->inode), -1, 0);
    open_count(f, o);
    zc_file_log(f->files, o->handle, fuse_req_ctx(req)->pid);
    fuse_open_table_add(f, fuse_node_id(f, o->inode), o, &fi);
    fuse_flock_opened(f, fuse_node_id(f, o->inode), o->inode, o->handle);
    open_claim(f, req, o);
    uint64_t handle = o->handle;
    if (reply_open(req, &fi) == -ENOENT)
        open_undo(f, handle);
}

struct open_call {
    fuse_req_t req;
    fuse_ino_t ino;
    int flags;
};

static void open_start(struct open_call c)
{
    zc_file_open(ops_self(c.req)->files, c.ino, c.flags, fuse_req_ctx(c.req)->pid, open_answer,
                 c.req);
}

static void open_revalidated(void *user, int err)
{
    zc_autofree struct open_call *c = user;
    if (err < 0)
        reply_err(c->req, ops_errno(err));
    else
        open_start(*c);
}

void ops_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct zc_vfs *v = ops_self(req)->vfs;
    const struct open_call call = {req, ino, fi->flags};
    int err = zc_vfs_check_fallback(v, ino, fuse_req_ctx(req)->pid, fi->flags & O_TRUNC);
    if (err < 0) {
        reply_err(req, -err);
        return;
    }
    if ((fi->flags & O_ACCMODE) == O_RDONLY)
        zc_vfs_views_note_caller(v, fuse_req_ctx(req)->pid);
    /* A truncating open reads nothing, and may need the kernel's only retry for its new inode. */
    if (fi->flags & O_TRUNC || !zc_vfs_was_scanned(v, ino)) {
        open_start(call);
        return;
    }
    struct open_call *copy = malloc(sizeof(*copy));
    if (!copy) {
        reply_err(req, ENOMEM);
        return;
    }
    *copy = call;
    zc_vfs_revalidate_open(v, ino, open_revalidated, copy);
}

static void open_created(void *user, int err, const struct zc_node *node, const struct zc_opened *o)
{
    fuse_req_t req = user;
    struct zc_fuse *f = ops_self(req);
    struct fuse_entry_param e;
    if (err < 0) {
        reply_err(req, ops_errno(err));
        return;
    }
    struct fuse_file_info fi = open_info(f, o);
    struct zc_node owned = *node;
    zc_vfs_set_creator(f->vfs, &owned, fuse_req_ctx(req)->uid);
    bool is_old_id = ops_entry(f, &owned, &e) && fuse_old_inode_open(f, e.ino, true);
    if (is_old_id) {
        fuse_old_inode_opened(f, e.ino, o, &fi);
    } else {
        e.ino = fuse_node_id(f, node->id);
        fuse_open_table_add(f, e.ino, o, &fi);
    }
    fuse_flock_opened(f, e.ino, node->id, o->handle);
    e.attr_timeout = OPEN_CREATED_S;
    /* Python's open() uses this as its buffer size. It is large because every write is a request to
     * the daemon. */
    e.attr.st_blksize = ZC_FILE_DIRECT_BLOCK;
    open_count(f, o);
    zc_file_log(f->files, o->handle, fuse_req_ctx(req)->pid);
    open_claim(f, req, o);
    uint64_t handle = o->handle;
    bool interrupted = reply_create(req, &e, &fi) == -ENOENT;
    if (interrupted)
        open_undo(f, handle);
    if (interrupted && is_old_id)
        fuse_old_inode_close(f, e.ino, true);
    if (interrupted || is_old_id)
        zc_vfs_forget(f->vfs, node->id, 1);
}

void ops_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
                struct fuse_file_info *fi)
{
    zc_file_create(ops_self(req)->files, parent, name, mode, fi->flags, fuse_req_ctx(req)->pid,
                   open_created, req);
}

void ops_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    open_release(ops_self(req), fi->fh);
    reply_err(req, 0);
}
