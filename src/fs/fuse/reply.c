/* SPDX-License-Identifier: Apache-2.0 */
/* Replies to the kernel: conversion of attributes, timeouts and error codes, and the count of
 * in-flight requests. */
#include "fs/fuse/recovery.h"
#include "fs/fuse/waits.h"

#include "base/log.h"
#include "base/timestamp.h"

#include <errno.h>
#include <linux/fuse.h>
#include <string.h>
#include <sys/stat.h>

#define TIMEOUT_FOREVER 3e8 /* ten years, in seconds */

struct zc_fuse *ops_self(fuse_req_t req)
{
    return fuse_req_userdata(req);
}

static double ops_timeout(int64_t ns)
{
    return ns == ZC_TTL_INDEFINITE ? TIMEOUT_FOREVER : (double)ns / 1e9;
}

static void ops_stat(const struct zc_node *n, struct stat *st)
{
    *st = (struct stat){
        .st_ino = n->ino,
        .st_mode =
            n->link ? S_IFLNK | 0777 : n->mode | (n->kind == ZC_KIND_DIR ? S_IFDIR : S_IFREG),
        /* For a directory, 1 means "unknown". fts(3) would take 2 for "no subdirectories". */
        .st_nlink = n->kind == ZC_KIND_DIR || !n->unlinked,
        .st_uid = n->uid,
        .st_gid = n->gid,
        .st_size = (off_t)n->size,
        .st_blksize = FUSE_BLOCK,
        .st_blocks = (blkcnt_t)((n->size + 511) / 512),
    };
    st->st_atim = st->st_ctim = st->st_mtim = zc_timestamp_to_timespec(n->mtime_ns);
}

bool ops_entry(struct zc_fuse *f, const struct zc_node *n, struct fuse_entry_param *e)
{
    *e = (struct fuse_entry_param){
        .ino = fuse_node_id(f, n->id),
        .generation = n->generation % FUSE_GENERATIONS,
        .attr_timeout = n->mtime_unknown || n->mtime_watched ? 0 : ops_timeout(n->valid_ns),
        .entry_timeout = n->uncached_name ? 0 : ops_timeout(n->valid_ns),
    };
    ops_stat(n, &e->attr);
    if (n->kind == ZC_KIND_DIR)
        return n->id && fuse_dir_set_entry_id(f, n, e);
    return fuse_old_inode_set_entry_id(f, n, e);
}

/* ------------------------------------------------------------------ counted replies */

void reply_raw(struct zc_fuse *f, uint64_t unique, int err)
{
    const struct fuse_out_header out = {.len = sizeof(out), .error = -err, .unique = unique};
    if (write(fuse_session_fd(f->se), &out, sizeof(out)) < 0 && errno != ENOENT)
        zc_warn("%s: cannot reply to a request of the kernel: %s", f->mountpoint, strerror(errno));
}

/* Frees a request that has had an early reply. */
static int reply_drop(fuse_req_t req)
{
    fuse_reply_none(req);
    return -ENOENT;
}

/* Defines reply_NAME, which calls fuse_reply_NAME and decrements the count of in-flight requests.
 * The session is fetched first, because the reply frees the request. */
#define REPLY(name, params, ...)                                                                   \
    int reply_##name params                                                                        \
    {                                                                                              \
        struct zc_fuse *f = ops_self(req);                                                         \
        int r = fuse_wait_end(f, req) ? fuse_reply_##name(__VA_ARGS__) : reply_drop(req);          \
        atomic_fetch_sub(&f->in_flight, 1);                                                        \
        return r;                                                                                  \
    }

REPLY(err, (fuse_req_t req, int err), req, err)
REPLY(entry, (fuse_req_t req, const struct fuse_entry_param *e), req, e)
REPLY(create, (fuse_req_t req, const struct fuse_entry_param *e, const struct fuse_file_info *fi),
      req, e, fi)
REPLY(attr, (fuse_req_t req, const struct stat *st, double timeout), req, st, timeout)
REPLY(readlink, (fuse_req_t req, const char *target), req, target)
REPLY(open, (fuse_req_t req, const struct fuse_file_info *fi), req, fi)
REPLY(write, (fuse_req_t req, size_t n), req, n)
REPLY(buf, (fuse_req_t req, const char *p, size_t n), req, p, n)
REPLY(statfs, (fuse_req_t req, const struct statvfs *st), req, st)
REPLY(data, (fuse_req_t req, struct fuse_bufvec *bv, enum fuse_buf_copy_flags flags), req, bv,
      flags)

/* ------------------------------------------------------------------ errors and results */

/* Only errors that applications expect from a file system are passed on. All others, such as
 * network errors, become EIO; their details were logged where they occurred. */
int ops_errno(int err)
{
    switch (-err) {
    case ENOENT:
    case ENOTDIR:
    case EISDIR:
    case ESTALE:
    case EACCES:
    case ENOMEM:
    case ENAMETOOLONG:
    /* The following errors come from writes and namespace changes. */
    case EROFS:
    case EEXIST:
    case ENOTEMPTY:
    case EBUSY:
    case EINVAL:
    case EILSEQ:
    case EXDEV:
    case EPERM:
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
    case EMFILE:
        return -err;
    default:
        return EIO;
    }
}

void ops_looked_up(void *user, int err, const struct zc_node *node)
{
    fuse_req_t req = user;
    struct zc_fuse *f = ops_self(req);
    struct fuse_entry_param e = {0};
    if (err == 0) {
        bool is_old_id = ops_entry(f, node, &e);
        if (reply_entry(req, &e) == -ENOENT || is_old_id) /* the reply frees `req` */
            zc_vfs_forget(f->vfs, node->id, 1);
    } else if (err == -ENOENT && node && node->valid_ns > 0) {
        e.entry_timeout =
            /* an entry with inode 0 lets the kernel cache the negative lookup */
            ops_timeout(ZC_MIN(node->valid_ns, ZC_FUSE_NEGATIVE_NS));
        reply_entry(req, &e);
    } else {
        reply_err(req, ops_errno(err));
    }
}

void ops_got_attr(void *user, int err, const struct zc_node *node)
{
    fuse_req_t req = user;
    struct stat st;
    if (err < 0) {
        reply_err(req, ops_errno(err));
        return;
    }
    ops_stat(node, &st);
    bool direct = zc_file_is_direct(ops_self(req)->files, node->id);
    if (direct)
        st.st_blksize = ZC_FILE_DIRECT_BLOCK;
    reply_attr(req, &st, direct ? 0 : ops_timeout(node->valid_ns));
}
