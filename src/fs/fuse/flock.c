/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The FUSE side of the lock table. Lock requests bypass libfuse and the count of in-flight requests:
 * a waiting one is only its ID in the table, which any later daemon can answer.
 */
#include "fs/fuse/flock.h"
#include "fs/fuse/readers.h"
#include "fs/fuse/recovery.h"
#include "fs/fuse/waits.h"

#include "base/text.h"
#include "fs/locks/locks.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <string.h>

#define FLOCK_EXPIRY_WAIT_NS (100 * ZC_NS_PER_MS)

/* Handle numbers start again after a crash, so the ID of an open file includes the incarnation. */
static uint64_t flock_file_id(uint64_t incarnation, uint64_t handle)
{
    return (handle & ~FUSE_HANDLE_TAG) | incarnation << FUSE_HANDLE_TAG_SHIFT;
}

/* Returns the vfs inode of a node ID, or 0 if it is from before a crash and not bound. */
static uint64_t flock_vfs_node(struct zc_fuse *f, uint64_t number)
{
    if (fuse_is_old_id(f, number))
        return fuse_old_inode_get(f, number).node;
    return number & (((uint64_t)1 << FUSE_INCARNATION_SHIFT) - 1);
}

/* ------------------------------------------------------------------ the front end */

static void flock_reply(void *user, uint64_t request, int err)
{
    reply_raw(user, request, -err);
}

static bool flock_await_expiry(void *user)
{
    return zc_fuse_wait_for_invalidations(user, FLOCK_EXPIRY_WAIT_NS);
}

static bool flock_is_named(void *user, uint64_t number)
{
    struct zc_fuse *f = user;
    uint64_t node = flock_vfs_node(f, number);
    return node && (zc_vfs_is_current(f->vfs, node) || zc_vfs_is_staged(f->vfs, node));
}

int fuse_flock_start(struct zc_fuse *f, struct zc_error *err)
{
    const struct zc_locks_frontend frontend = {.reply = flock_reply,
                                               .await_expiry = flock_await_expiry,
                                               .is_named = flock_is_named,
                                               .user = f};
    if (f->cfg.record && (f->locks_fd >= 0) != (f->cfg.locks != NULL))
        return zc_error_set(err, -EPROTO,
                            "the mount was made %s --global-locks: unmount and mount again",
                            f->cfg.locks ? "without" : "with");
    if (!f->cfg.locks)
        return 0;
    pthread_mutex_init(&f->name_changes_lock, NULL);
    zc_list_init(&f->name_changes);
    int r = zc_locks_open(f->cfg.locks, &frontend, f->locks_fd, !f->cfg.state);
    if (r < 0)
        return zc_error_set(err, r, "--global-locks: cannot set up the table of locks: %s",
                            strerror(-r));
    f->locks_fd = zc_locks_journal(f->cfg.locks);
    return 0;
}

/* ------------------------------------------------------------------ locks */

static enum zc_lock_mode flock_mode(uint32_t type)
{
    if (type == F_UNLCK)
        return ZC_LOCK_NONE;
    return type == F_WRLCK ? ZC_LOCK_EXCLUSIVE : ZC_LOCK_SHARED;
}

bool fuse_flock_execute(struct zc_fuse *f, const struct fuse_in_header *in)
{
    struct zc_locks *locks = f->cfg.locks;
    if (!locks || (in->opcode != FUSE_SETLK && in->opcode != FUSE_SETLKW))
        return false;
    const struct fuse_lk_in *args = (const void *)(in + 1);
    uint64_t node = flock_vfs_node(f, in->nodeid);
    zc_autofree char *path = node ? zc_vfs_path(f->vfs, node) : NULL;
    const struct zc_lock_file file = {
        .id = flock_file_id(fuse_handle_incarnation(in->nodeid, args->fh), args->fh),
        .inode = in->nodeid,
        .path = path};
    enum zc_lock_mode mode = flock_mode(args->lk.type);
    int r = zc_locks_lock(locks, &file, mode, in->opcode == FUSE_SETLKW, in->unique);
    if (r == -EWOULDBLOCK) { /* close(2) does not wait for RELEASE, so the holder may be gone */
        fuse_readers_await_releases(f->readers);
        r = zc_locks_lock(locks, &file, mode, false, in->unique);
    }
    if (r != -EINPROGRESS)
        reply_raw(f, in->unique, -r);
    else if (fuse_callers_was_interrupted(f->callers, in->unique)) /* on a faster thread */
        zc_locks_interrupt(locks, in->unique);
    return true;
}

void fuse_flock_release(struct zc_fuse *f, const struct fuse_in_header *in)
{
    if (!f->cfg.locks || in->opcode != FUSE_RELEASE)
        return;
    uint64_t handle = ((const struct fuse_release_in *)(in + 1))->fh;
    zc_locks_closed(f->cfg.locks,
                    flock_file_id(fuse_handle_incarnation(in->nodeid, handle), handle));
}

void fuse_flock_opened(struct zc_fuse *f, uint64_t number, uint64_t node, uint64_t handle)
{
    if (!f->cfg.locks)
        return;
    zc_autofree char *path = zc_vfs_path(f->vfs, node);
    const struct zc_lock_file file = {
        .id = flock_file_id(f->incarnation, handle), .inode = number, .path = path};
    zc_locks_opened(f->cfg.locks, &file);
}

void fuse_flock_abandon(struct zc_fuse *f, uint64_t handle)
{
    if (f->cfg.locks)
        zc_locks_closed(f->cfg.locks, flock_file_id(f->incarnation, handle));
}

/* ------------------------------------------------------------------ changes of names */

/* An unlink or a rename in progress. The vfs identifies it by its FUSE request, so it cannot be the
 * argument of the callback. */
struct flock_change {
    struct zc_list link; /* in zc_fuse.name_changes */
    fuse_req_t req;
    char *from;      /* NULL for an unlink */
    char *path;      /* that is removed or replaced */
    uint64_t victim; /* the result of zc_locks_inode_at */
};

static char *change_path(struct zc_fuse *f, uint64_t dir, const char *name)
{
    zc_autofree char *parent = zc_vfs_path(f->vfs, dir);
    return parent ? zc_text_format("%s%s%s", parent, *parent ? "/" : "", name) : NULL;
}

static void change_free(struct flock_change *c)
{
    free(c->from);
    free(c->path);
    free(c);
}

/* Without memory, the lock files keep their old paths. */
void fuse_flock_change_begin(fuse_req_t req, uint64_t from_dir, const char *from, uint64_t dir,
                             const char *name)
{
    struct zc_fuse *f = ops_self(req);
    struct flock_change *c = f->cfg.locks ? calloc(1, sizeof(*c)) : NULL;
    if (!c)
        return;
    c->req = req;
    c->from = from ? change_path(f, from_dir, from) : NULL;
    c->path = change_path(f, dir, name);
    if (!c->path || (from && !c->from)) {
        change_free(c);
        return;
    }
    c->victim = zc_locks_inode_at(f->cfg.locks, c->path);
    pthread_mutex_lock(&f->name_changes_lock);
    zc_list_push_back(&f->name_changes, &c->link);
    pthread_mutex_unlock(&f->name_changes_lock);
}

static struct flock_change *change_take(struct zc_fuse *f, fuse_req_t req)
{
    struct flock_change *found = NULL;
    pthread_mutex_lock(&f->name_changes_lock);
    zc_list_each (struct flock_change, c, &f->name_changes, link)
        found = c->req == req ? c : found;
    if (found)
        zc_list_del(&found->link);
    pthread_mutex_unlock(&f->name_changes_lock);
    return found;
}

void fuse_flock_change_end(fuse_req_t req, int err)
{
    struct zc_fuse *f = ops_self(req);
    struct flock_change *c = f->cfg.locks ? change_take(f, req) : NULL;
    if (!c)
        return;
    if (err == 0 && c->from)
        zc_locks_renamed(f->cfg.locks, c->from, c->path, c->victim);
    else if (err == 0)
        zc_locks_unlinked(f->cfg.locks, c->path, c->victim);
    change_free(c);
}
