/* SPDX-License-Identifier: Apache-2.0 */
/* FUSE directory operations: opendir, readdir and releasedir, and the handover of open
 * directories. */
#include "fs/fuse/recovery.h"
#include "fs/fuse/waits.h"
#include "fs/vfs/view.h"

#include <errno.h>
#include <linux/fuse.h>
#include <string.h>

struct dir_handle {
    struct zc_list link; /* entry in a bucket of zc_fuse.dirs */
    uint64_t number;     /* the handle that the kernel uses; preserved across a handover */
    struct zc_dirh *dh;
    atomic_uint refs;  /* of the table, and of each readdir: an orphan outlives RELEASEDIR */
    _Atomic bool read; /* offset 0 has been read, so reading it again is a rewind */
};

/* Returns the hash bucket of a directory handle. dirs_lock must be held. */
static struct zc_list *dir_bucket(struct zc_fuse *f, uint64_t number)
{
    return &f->dirs[number % FUSE_DIR_BUCKETS];
}

/* Looks up a directory handle, or returns NULL. It stays valid during a handler, because the kernel
 * sends RELEASEDIR only after the replies to all other requests on the handle. */
static struct dir_handle *dir_handle_get(struct zc_fuse *f, uint64_t number)
{
    struct dir_handle *found = NULL;
    pthread_mutex_lock(&f->dirs_lock);
    zc_list_each (struct dir_handle, h, dir_bucket(f, number), link)
        found = h->number == number ? h : found;
    pthread_mutex_unlock(&f->dirs_lock);
    return found;
}

static void dir_handle_unref(struct dir_handle *h)
{
    if (atomic_fetch_sub(&h->refs, 1) > 1)
        return;
    zc_vfs_closedir(h->dh);
    free(h);
}

static void dir_handle_close(struct zc_fuse *f, struct dir_handle *h)
{
    pthread_mutex_lock(&f->dirs_lock);
    zc_list_del(&h->link);
    pthread_mutex_unlock(&f->dirs_lock);
    dir_handle_unref(h);
}

static void ops_dir_opened(void *user, int err, struct zc_dirh *dh)
{
    fuse_req_t req = user;
    struct zc_fuse *f = ops_self(req);
    struct dir_handle *h = err < 0 ? NULL : calloc(1, sizeof(*h));
    if (!h) {
        if (err == 0)
            zc_vfs_closedir(dh);
        reply_err(req, err < 0 ? ops_errno(err) : ENOMEM);
        return;
    }
    h->dh = dh;
    h->refs = 1;
    pthread_mutex_lock(&f->dirs_lock);
    h->number = ++f->dir_numbers;
    zc_list_push_back(dir_bucket(f, h->number), &h->link);
    pthread_mutex_unlock(&f->dirs_lock);
    if (reply_open(req, &(struct fuse_file_info){.fh = h->number}) == -ENOENT)
        dir_handle_close(f, h);
}

static void dir_open(void *user, int err, uint64_t dir)
{
    if (err < 0)
        ops_dir_opened(user, err, NULL);
    else
        zc_vfs_opendir_current(ops_self(user)->vfs, dir, ops_dir_opened, user);
}

void ops_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    zc_vfs_views_note_caller(ops_self(req)->vfs, fuse_req_ctx(req)->pid);
    fuse_list_after_orphans(ops_self(req), ino, dir_open, req);
}

void ops_releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct zc_fuse *f = ops_self(req);
    struct dir_handle *h = dir_handle_get(f, fi->fh);
    if (h)
        dir_handle_close(f, h);
    reply_err(req, h ? 0 : EBADF);
}

static size_t ops_add_entry(fuse_req_t req, char *buf, size_t room, bool plus, const char *name,
                            const struct zc_node *node, uint64_t next)
{
    struct zc_fuse *f = ops_self(req);
    struct fuse_entry_param e;
    bool is_old_id = ops_entry(f, node, &e);
    if (!plus)
        return fuse_add_direntry(req, buf, room, name, &e.attr, (off_t)next);
    size_t n = fuse_add_direntry_plus(req, buf, room, name, &e, (off_t)next);
    if (is_old_id && n <= room)
        zc_vfs_forget(f->vfs, node->id, 1);
    return n;
}

/* A readdir request, which may have to wait for more of the listing. */
struct list_ctx {
    fuse_req_t req;
    fuse_ino_t ino;
    size_t size;
    /* offset of the next entry: 0 is ".", 1 is "..", and then 2 + index in the listing */
    uint64_t at;
    bool plus;
    struct dir_handle *h; /* referenced */
};

/* Adds entries to the reply buffer. Returns 0 if the buffer is full or the listing has ended,
 * -EAGAIN if the next entry has not arrived yet, or another negative errno. */
static int list_fill(struct list_ctx *c, char *buf, size_t *used)
{
    for (;; c->at++) {
        /* id is 0, so "." and ".." hold no reference */
        struct zc_node node = {.kind = ZC_KIND_DIR, .ino = c->ino};
        char name[ZC_NAME_BYTES];
        int r = 1;
        if (c->at < 2)
            strcpy(name, c->at ? ".." : ".");
        else
            r = zc_vfs_readdir(c->h->dh, c->at - 2, c->plus, name, &node);
        if (r != 1)
            return r;
        if (!name[0])
            continue;
        if (fuse_orphan_changes(ops_self(c->req), c->ino, name))
            node.valid_ns = 0; /* forces a lookup, which waits for the change */
        size_t space = c->size - *used;
        size_t n = ops_add_entry(c->req, buf + *used, space, c->plus, name, &node, c->at + 1);
        if (n > space) {
            if (c->plus)
                zc_vfs_forget(ops_self(c->req)->vfs, node.id, 1);
            return 0;
        }
        *used += n;
    }
}

/* Sends the entries, or drops their references if the kernel does not get them. */
static void list_send(const struct list_ctx *c, const char *buf, size_t used)
{
    struct zc_fuse *f = ops_self(c->req);
    if (reply_buf(c->req, buf, used) != -ENOENT || !c->plus)
        return;
    for (size_t at = 0; at < used;) {
        const struct fuse_direntplus *e = (const void *)(buf + at);
        uint64_t id = e->entry_out.nodeid;
        if (id && !fuse_is_old_id(f, id))
            zc_vfs_forget(f->vfs, id & (((uint64_t)1 << FUSE_INCARNATION_SHIFT) - 1), 1);
        at += FUSE_DIRENTPLUS_SIZE(e);
    }
}

/* Replies as soon as at least one entry is available, without waiting for the whole listing. */
static void list_reply(void *user, int err)
{
    struct list_ctx *c = user;
    size_t used = 0;
    zc_autofree char *buf = malloc(c->size);
    int r = err;
    if (r >= 0)
        r = buf ? list_fill(c, buf, &used) : -ENOMEM;
    if (r == -EAGAIN && err == 0 && used == 0) {
        zc_vfs_readdir_wait(c->h->dh, c->at - 2, list_reply, c);
        return;
    }
    if (used || r == 0)
        list_send(c, buf, used);
    else
        reply_err(c->req, ops_errno(r));
    dir_handle_unref(c->h);
    free(c);
}

static void ops_rewound(void *user, int err, struct zc_dirh *dh)
{
    list_reply(user, err);
}

/* The kernel has no request for rewinddir(3), so a second read at offset 0 counts as a rewind. */
static void list_start(void *user, int err, uint64_t dir)
{
    struct list_ctx *c = user;
    if (err == 0 && atomic_exchange(&c->h->read, true))
        zc_vfs_rewinddir(c->h->dh, ops_rewound, c);
    else
        list_reply(c, err);
}

/* Handles READDIR and READDIRPLUS. */
static void ops_list(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                     struct fuse_file_info *fi, bool plus)
{
    struct dir_handle *h = dir_handle_get(ops_self(req), fi->fh);
    struct list_ctx *c = h ? malloc(sizeof(*c)) : NULL;
    if (!c) {
        reply_err(req, h ? ENOMEM : EBADF);
        return;
    }
    *c = (struct list_ctx){
        .req = req, .ino = ino, .size = size, .at = (uint64_t)off, .plus = plus, .h = h};
    atomic_fetch_add(&h->refs, 1);
    zc_vfs_dirh_set_reader(h->dh, fuse_req_ctx(req)->pid);
    if (off == 0)
        fuse_list_after_orphans(ops_self(req), ino, list_start, c);
    else
        list_reply(c, 0);
}

void ops_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
    ops_list(req, ino, size, off, fi, false);
}

void ops_readdirplus(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                     struct fuse_file_info *fi)
{
    ops_list(req, ino, size, off, fi, true);
}

void fuse_drop_dirs(struct zc_fuse *f)
{
    for (size_t i = 0; i < FUSE_DIR_BUCKETS; i++) {
        zc_list_drain (struct dir_handle, handle, &f->dirs[i], link)
            dir_handle_close(f, handle);
    }
}

/* ------------------------------------------------------------------ handover */

static void dir_handle_state(struct zc_fuse *f, struct zc_state *s, struct dir_handle *h)
{
    ZC_STATE(s, "number", h->number);
    ZC_STATE(s, "read", h->read);
    zc_vfs_dirh_state(f->vfs, s, &h->dh);
}

static void dir_handle_load(struct zc_fuse *f, struct zc_state *s)
{
    struct dir_handle *h = calloc(1, sizeof(*h));
    if (h)
        dir_handle_state(f, s, h);
    else
        zc_state_fail(s, -ENOMEM);
    if (!h || s->err) {
        free(h);
        return;
    }
    h->refs = 1;
    zc_list_push_back(dir_bucket(f, h->number), &h->link);
}

void fuse_dirs_state(struct zc_fuse *f, struct zc_state *s)
{
    ZC_STATE(s, "last_directory_handle", f->dir_numbers);
    for (size_t at = 0; zc_state_next(s, "directory_handle", &at); zc_state_leave(s))
        dir_handle_load(f, s);
    for (size_t i = 0; i < FUSE_DIR_BUCKETS && !s->loads; i++) {
        zc_list_each (struct dir_handle, h, &f->dirs[i], link) {
            if (!zc_state_enter(s, "directory_handle"))
                return;
            dir_handle_state(f, s, h);
            zc_state_leave(s);
        }
    }
}
