/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations. None of them waits for the network: what is not there yet is handed on with the
 * request, and whoever completes it replies. Without a writable source the mount is read-only for
 * the kernel, so that it answers writes with EROFS itself; what is missing in the table it answers
 * with ENOSYS and does not ask again (xattrs, access).
 */
#include "base/proc.h"
#include "fs/fuse/caller_mounts.h"
#include "fs/fuse/flock.h"
#include "fs/fuse/waits.h"
#include "fs/vfs/view.h"
#include "fs/vfs/writability.h"

#include "base/log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

/* ------------------------------------------------------------------ names and attributes */

static void ops_init(void *userdata, struct fuse_conn_info *conn)
{
    struct zc_fuse *f = userdata;
    fuse_set_feature_flag(conn, FUSE_CAP_ASYNC_READ);
    fuse_set_feature_flag(conn, FUSE_CAP_PARALLEL_DIROPS);
    fuse_set_feature_flag(conn, FUSE_CAP_READDIRPLUS);
    fuse_set_feature_flag(conn, FUSE_CAP_READDIRPLUS_AUTO);
    fuse_set_feature_flag(conn, FUSE_CAP_SPLICE_WRITE);
    fuse_unset_feature_flag(conn, FUSE_CAP_SPLICE_READ);
    fuse_unset_feature_flag(conn, FUSE_CAP_AUTO_INVAL_DATA); /* a node's bytes never change */
    if (!f->cfg.locks)
        fuse_unset_feature_flag(conn, FUSE_CAP_FLOCK_LOCKS);
    else if (!fuse_set_feature_flag(conn, FUSE_CAP_FLOCK_LOCKS))
        zc_err("this kernel does not pass flock on to FUSE, so --global-locks has no effect");
    fuse_unset_feature_flag(conn, FUSE_CAP_POSIX_LOCKS);
    conn->max_write = FUSE_REQUEST_MAX; /* of reads, too */
    /* Read-ahead and the writeback of mapped pages may wait for the store. The limit is high so
       that they cannot fill it, which would delay reads of cached files. */
    conn->max_background = 16384;
    conn->congestion_threshold = 12288;
    conn->time_gran = 1;
    conn->no_interrupt = 1; /* avoids libfuse's global lock; waits.c takes FUSE_INTERRUPT */
    /* Files in direct mode may be mapped, too: Linux 6.6. */
    zc_files_allow_direct_io(f->files, fuse_set_feature_flag(conn, FUSE_CAP_DIRECT_IO_ALLOW_MMAP));
    if (atomic_load(&f->can_pass)) {
        if (fuse_set_feature_flag(conn, FUSE_CAP_PASSTHROUGH)) {
            /* The kernel stacks two file systems at most. What is not used up here is left to an
               overlayfs that has the mount as its lower layer. */
            conn->max_backing_stack_depth = f->cfg.stacked ? 1 : 0;
        } else {
            fuse_disable_passthrough(f, "this kernel has none (Linux 6.9 or newer has)");
        }
    }
#ifdef FUSE_CAP_ALLOW_IDMAP
    /* For volumes of pods that have user namespaces of their own. The kernel ends a connection that
       asks for it without default_permissions, which a mount that was handed in may not have. */
    if (f->cfg.device < 0)
        fuse_set_feature_flag(conn, FUSE_CAP_ALLOW_IDMAP);
#endif
    f->capabilities = conn->want_ext;
}

static void lookup_done(void *user, int err, const struct zc_node *node)
{
    if (err < 0)
        ops_looked_up(user, err, node);
    else
        zc_vfs_view_looked_up(ops_self(user)->vfs, node, ops_looked_up, user);
}

static void ops_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    fuse_lookup_after_orphans(ops_self(req), parent, name, fuse_req_ctx(req)->pid, lookup_done,
                              req);
}

static void ops_forget(fuse_req_t req, fuse_ino_t ino, uint64_t n)
{
    zc_vfs_forget_all(ops_self(req)->vfs, ino, n);
    fuse_reply_none(req);
}

static void ops_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++)
        zc_vfs_forget_all(ops_self(req)->vfs, forgets[i].ino, forgets[i].nlookup);
    fuse_reply_none(req);
}

static void ops_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct zc_fuse *f = ops_self(req);
    if (ino == FUSE_ROOT_ID) { /* which the kernel asks for before it looks up any name */
        zc_vfs_on_prune(f->vfs, fuse_evict_inodes, f);
        zc_vfs_on_invalidate_dentry(f->vfs, fuse_expire_name, f);
    }
    zc_file_getattr(f->files, ino, ops_got_attr, req);
}

static void ops_statfs(fuse_req_t req, fuse_ino_t ino)
{
    /* A store has no end, and df and monitoring are to see no disk that fills. Large, but such that
       tools that multiply do not overflow. */
    struct statvfs s = {
        .f_bsize = 1 << 20,
        .f_frsize = 4096,
        .f_blocks = (fsblkcnt_t)1 << 40,
        .f_bfree = (fsblkcnt_t)1 << 40,
        .f_bavail = (fsblkcnt_t)1 << 40,
        .f_files = (fsfilcnt_t)1 << 40,
        .f_ffree = (fsfilcnt_t)1 << 40,
        .f_namemax = 255,
    };
    reply_statfs(req, &s);
}

/* ------------------------------------------------------------------ changes of names */

static void names_done(void *user, int err)
{
    fuse_flock_change_end(user, err);
    reply_err(user, err < 0 ? ops_errno(err) : 0);
}

static void names_created(void *user, int err, const struct zc_node *node)
{
    if (err < 0) {
        ops_looked_up(user, err, node);
        return;
    }
    struct zc_node owned = *node;
    zc_vfs_set_creator(ops_self(user)->vfs, &owned, fuse_req_ctx(user)->uid);
    ops_looked_up(user, err, &owned);
}

static void ops_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
    zc_vfs_mkdir(ops_self(req)->vfs, parent, name, mode, names_created, req);
}

static void ops_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    pid_t group = zc_proc_group(fuse_req_ctx(req)->pid);
    fuse_flock_change_begin(req, 0, NULL, parent, name);
    zc_vfs_unlink(ops_self(req)->vfs, parent, name, group, names_done, req);
}

/* Fails the removal or rename of a source's root with EBUSY, as the kernel does where the source is
 * a mount point. Returns true if it has replied. */
static bool names_refuse_root(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    bool is_root = zc_vfs_is_source_root(ops_self(req)->vfs, parent, name);
    if (is_root)
        reply_err(req, EBUSY);
    return is_root;
}

static void ops_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    if (names_refuse_root(req, parent, name))
        return;
    fuse_dir_ids_invalidate(ops_self(req), parent, name);
    zc_vfs_remove(ops_self(req)->vfs, parent, name, ZC_KIND_DIR, names_done, req);
}

static void ops_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t to_parent,
                       const char *to_name, unsigned flags)
{
    if (flags & ~(unsigned)RENAME_NOREPLACE) {
        reply_err(req, EINVAL);
        return;
    }
    if (names_refuse_root(req, parent, name) || names_refuse_root(req, to_parent, to_name))
        return;
    fuse_dir_ids_invalidate(ops_self(req), parent, name);
    fuse_dir_ids_invalidate(ops_self(req), to_parent, to_name);
    fuse_flock_change_begin(req, parent, name, to_parent, to_name);
    zc_vfs_rename(ops_self(req)->vfs, parent, name, to_parent, to_name, flags & RENAME_NOREPLACE,
                  names_done, req);
}

static void mknod_made(void *user, int err, const struct zc_node *node, struct zc_staged *f)
{
    names_created(user, err, node);
    if (err == 0) {
        zc_staged_close(f); /* which sends it */
        zc_staged_unref(f);
    }
}

static bool mknod_claim(void *user)
{
    return fuse_wait_claim(ops_self(user), user);
}

static void ops_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t dev)
{
    if (S_ISREG(mode))
        zc_vfs_create(ops_self(req)->vfs, parent, name, mode, O_EXCL, mknod_claim, mknod_made, req);
    else
        reply_err(req, EPERM);
}

static void ops_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
    zc_vfs_symlink(ops_self(req)->vfs, target, parent, name, names_created, req);
}

static void readlink_done(void *user, int err, const char *target)
{
    if (err < 0)
        reply_err(user, ops_errno(err));
    else
        reply_readlink(user, target);
}

static void ops_readlink(fuse_req_t req, fuse_ino_t ino)
{
    struct zc_fuse *f = ops_self(req);
    zc_autobuf struct zc_buf mounts = {0};
    int r = fuse_caller_mounts_get(f->caller_mounts, fuse_req_ctx(req)->pid, &mounts);
    if (r < 0)
        readlink_done(req, r, NULL);
    else
        zc_vfs_readlink(f->vfs, ino, fuse_req_ctx(req)->pid, &mounts, readlink_done, req);
}

static void ops_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t parent, const char *name)
{
    zc_vfs_hard_link(ops_self(req)->vfs, ino, parent, name, ops_looked_up, req);
}

const struct fuse_lowlevel_ops fuse_ops = {
    .init = ops_init,
    .lookup = ops_lookup,
    .forget = ops_forget,
    .forget_multi = ops_forget_multi,
    .getattr = ops_getattr,
    .statfs = ops_statfs,
    .opendir = ops_opendir,
    .readdir = ops_readdir,
    .readdirplus = ops_readdirplus,
    .releasedir = ops_releasedir,
    .open = ops_open,
    .read = ops_read,
    .release = ops_release,
    /* Writes. */
    .setattr = ops_setattr,
    .create = ops_create,
    .write_buf = ops_write_buf,
    .flush = ops_flush,
    .fsync = ops_fsync,
    .fallocate = ops_fallocate,
    .mknod = ops_mknod,
    .mkdir = ops_mkdir,
    .unlink = ops_unlink,
    .rmdir = ops_rmdir,
    .rename = ops_rename,
    .symlink = ops_symlink,
    .readlink = ops_readlink,
    .link = ops_link,
};
