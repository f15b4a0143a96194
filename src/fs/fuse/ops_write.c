/* SPDX-License-Identifier: Apache-2.0 */
/* FUSE operations write, fallocate, flush, fsync and setattr. */
#include "fs/fuse/waits.h"

#include "base/timestamp.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <string.h>

static struct zc_file_caller write_caller(fuse_req_t req, const struct fuse_file_info *fi)
{
    return (struct zc_file_caller){.thread = fuse_req_ctx(req)->pid, .owner = fi->lock_owner};
}

static void write_done(void *user, const struct zc_file_written *w)
{
    fuse_req_t req = user;
    struct zc_fuse *f = ops_self(req);
    if (w->result < 0) {
        reply_err(req, ops_errno((int)w->result));
    } else {
        zc_stat_count(&f->stats.written_bytes, (uint64_t)w->result);
        reply_write(req, (size_t)w->result);
    }
    if (w->stale)
        fuse_expire_pages(f, w->inode, w->stale_from);
}

void ops_write_buf(fuse_req_t req, fuse_ino_t ino, struct fuse_bufvec *in, off_t off,
                   struct fuse_file_info *fi)
{
    /* a single memory buffer, because ops_init disables splice for requests */
    const struct fuse_buf *b = &in->buf[in->idx];
    if (b->flags & FUSE_BUF_IS_FD) {
        reply_err(req, EIO);
        return;
    }
    const struct zc_file_write_args w = {
        .off = (uint64_t)off,
        .data = (const char *)b->mem + in->off,
        .len = b->size - in->off,
        /* The kernel's offset for an append is out of date if another process has just opened the
           file with O_TRUNC. */
        .append = fi->flags & O_APPEND && !(fi->flags & O_DIRECT) && !fi->writepage,
        .mapped = fi->writepage,
        .by = write_caller(req, fi),
    };
    zc_file_write_async(ops_self(req)->files, fi->fh, &w, write_done, req);
}

static void fallocate_done(void *user, int err)
{
    if (err == 0 || err == -EOPNOTSUPP)
        reply_err(user, -err);
    else
        reply_err(user, ops_errno(err));
}

void ops_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
                   struct fuse_file_info *fi)
{
    if (mode & ~FALLOC_FL_KEEP_SIZE) {
        reply_err(req, EOPNOTSUPP);
        return;
    }
    zc_file_reserve(ops_self(req)->files, fi->fh, (uint64_t)off + (uint64_t)len, mode == 0,
                    fallocate_done, req);
}

/* ------------------------------------------------------------------ commits */

/* A close or fsync that waits for an upload. The raw request is kept, because the next daemon may
 * have to answer it after a handover. */
struct commit {
    struct zc_list link; /* entry in zc_fuse.waiting or zc_fuse.inherited */
    fuse_req_t req;
    uint64_t handle, owner; /* owner is 0 for an fsync */
    size_t len;
    char raw[FUSE_COMMIT_BYTES];
};

static void write_committed(void *user, int err)
{
    struct commit *c = user;
    struct zc_fuse *f = ops_self(c->req);
    pthread_mutex_lock(&f->waiting_lock);
    zc_list_del(&c->link);
    pthread_mutex_unlock(&f->waiting_lock);
    /* An upload that times out returns its last network error, which ops_errno turns into EIO. */
    bool timed_out = err < 0 && err != -EIO && ops_errno(err) == EIO;
    if (c->owner && timed_out && !fuse_wait_is_orphan(f, c->req))
        fuse_callers_note_timeout(f->callers, c->owner, c->handle);
    atomic_fetch_sub(&f->commits, 1);
    reply_err(c->req, err < 0 ? ops_errno(err) : 0);
    free(c);
}

static void write_commit(fuse_req_t req, uint64_t handle, enum zc_commit how,
                         const struct zc_file_caller *by)
{
    struct zc_fuse *f = ops_self(req);
    struct commit *c = calloc(1, sizeof(*c));
    const struct fuse_buf *raw = fuse_request_current();
    if (!c) {
        reply_err(req, ENOMEM);
        return;
    }
    c->req = req;
    c->handle = handle;
    c->owner = by->owner;
    if (raw && raw->size <= sizeof(c->raw)) {
        struct fuse_in_header *in = (void *)c->raw;
        c->len = raw->size;
        memcpy(c->raw, raw->mem, raw->size);
        in->nodeid = fuse_node_id(f, in->nodeid); /* restore the node ID that the kernel sent */
    }
    atomic_fetch_add(&f->commits, 1);
    pthread_mutex_lock(&f->waiting_lock);
    zc_list_push_back(&f->waiting, &c->link);
    pthread_mutex_unlock(&f->waiting_lock);
    zc_file_commit(f->files, handle, how, by, write_committed, c);
}

/* The kernel sends FLUSH for every close(2), including that of a duplicate descriptor. Before Linux
 * 5.16 it does so even for files that were opened with FOPEN_NOFLUSH. ENOSYS makes it stop for all
 * files and for good. That is safe on a read-only mount, which no later daemon can make writable. */
void ops_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    if (!ops_self(req)->cfg.writable) {
        reply_err(req, ENOSYS);
        return;
    }
    struct zc_file_caller by = write_caller(req, fi);
    by.replayed = ops_self(req)->replaying;
    write_commit(req, fi->fh, ZC_COMMIT_CLOSE, &by);
}

void ops_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
    const struct zc_file_caller by = write_caller(req, fi);
    write_commit(req, fi->fh, ZC_COMMIT_SYNC, &by);
}

void fuse_commits_state(struct zc_fuse *f, struct zc_state *s)
{
    pthread_mutex_lock(&f->waiting_lock);
    zc_list_each (struct commit, c, &f->waiting, link) {
        if (fuse_wait_is_orphan(f, c->req)) /* a replay would seal later writes */
            continue;
        if (!zc_state_enter(s, "waiting_commit"))
            break;
        zc_state_bytes(s, "request", c->raw, sizeof(c->raw), &c->len);
        zc_state_leave(s);
    }
    for (size_t at = 0; zc_state_next(s, "waiting_commit", &at); zc_state_leave(s)) {
        struct commit *c = calloc(1, sizeof(*c));
        if (!c) {
            zc_state_fail(s, -ENOMEM);
            continue;
        }
        zc_state_bytes(s, "request", c->raw, sizeof(c->raw), &c->len);
        zc_list_push_back(&f->inherited, &c->link);
        if (c->len < sizeof(struct fuse_in_header))
            zc_state_fail(s, -EBADMSG);
    }
    pthread_mutex_unlock(&f->waiting_lock);
}

void fuse_commits_replay(struct zc_fuse *f)
{
    zc_list_drain (struct commit, c, &f->inherited, link) {
        const struct fuse_buf buf = {.mem = c->raw, .size = c->len};
        f->replaying = true;
        fuse_loop_execute(f->loop, &buf);
        f->replaying = false;
        free(c);
    }
}

/* ------------------------------------------------------------------ attributes */

void ops_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *attr, int what,
                 struct fuse_file_info *fi)
{
    uint64_t size = (uint64_t)attr->st_size;
    struct zc_set set = {
        .mode_set = what & FUSE_SET_ATTR_MODE,
        .uid_set = what & FUSE_SET_ATTR_UID,
        .gid_set = what & FUSE_SET_ATTR_GID,
        .mtime_set = what & (FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_MTIME_NOW),
        .mode = attr->st_mode & 07777,
        .uid = attr->st_uid,
        .gid = attr->st_gid,
        .mtime_ns = what & FUSE_SET_ATTR_MTIME_NOW ? zc_wall_ns()
                                                   : zc_timestamp_from_timespec(&attr->st_mtim),
    };
    zc_file_setattr(ops_self(req)->files, ino, fi ? fi->fh : 0, &set,
                    what & FUSE_SET_ATTR_SIZE ? &size : NULL, ops_got_attr, req);
}
