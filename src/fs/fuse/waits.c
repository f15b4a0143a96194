/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of waiting requests, for early replies (early_reply.c) and wait accounting.
 *
 * A request is waiting if it has no reply yet when its handler returns. The reply may come from
 * another thread at any moment, so the request is entered in a hash table before the handler runs,
 * and the reply removes it. A request that is answered at once allocates nothing, reads no clock,
 * and takes only the lock of its bucket.
 */
#include "fs/fuse/waits.h"

#include "fs/locks/locks.h"

#include <fcntl.h>
#include <linux/fuse.h>

enum pending_state {
    PENDING_RUNNING, /* its handler has not returned */
    PENDING_WAITING,
    PENDING_CLAIMED, /* see fuse_wait_claim */
    PENDING_ORPHAN,
};

struct pending {
    struct zc_list link; /* entry in its bucket; empty once the request is answered */
    const void *key;
    enum pending_state state;
    struct waiting *waiting; /* the struct that contains this one; NULL on a handler's stack */
};

struct waiting {
    struct pending entry;
    struct fuse_call call;
    struct fuse_change *change; /* may be NULL */
    struct zc_timed_wait wait;
    int64_t check_ns; /* when the next check is due */
};

/* ------------------------------------------------------------------ raw requests */

static _Thread_local const struct fuse_buf *current_request;

void fuse_request_dispatch(struct zc_fuse *f, const struct fuse_buf *buf)
{
    const struct fuse_in_header *in = buf->mem;
    if (in->opcode == FUSE_INTERRUPT) {
        const struct fuse_interrupt_in *args = (const void *)(in + 1);
        fuse_callers_note_interrupt(f->callers, args->unique);
        if (f->cfg.locks)
            zc_locks_interrupt(f->cfg.locks, args->unique);
        return;
    }
    current_request = buf;
    fuse_session_process_buf(f->se, buf);
    current_request = NULL;
}

const struct fuse_buf *fuse_request_current(void)
{
    return current_request;
}

static void call_set_arguments(struct fuse_call *c, const struct fuse_in_header *in)
{
    const void *args = in + 1;
    const struct fuse_write_in *write_in = args;
    const struct fuse_flush_in *flush_in = args;
    c->node = in->nodeid;
    switch (in->opcode) {
    case FUSE_WRITE:
        c->handle = write_in->fh;
        c->off = write_in->offset;
        c->len = write_in->size;
        c->pages = write_in->write_flags & FUSE_WRITE_CACHE;
        break;
    case FUSE_FLUSH:
        c->handle = flush_in->fh;
        c->owner = flush_in->lock_owner;
        break;
    case FUSE_FSYNC:
        c->handle = ((const struct fuse_fsync_in *)args)->fh;
        break;
    default:
        break;
    }
}

/* ------------------------------------------------------------------ the table */

static struct fuse_pending_bucket *pending_bucket(struct zc_fuse *f, const void *key)
{
    return &f->pending[(uintptr_t)key / 16 % FUSE_PENDING_BUCKETS];
}

/* The bucket's lock must be held. */
static struct pending *pending_find(struct fuse_pending_bucket *b, const void *key)
{
    zc_list_each (struct pending, p, &b->requests, link) {
        if (p->key == key)
            return p;
    }
    return NULL;
}

static void pending_add(struct zc_fuse *f, struct pending *p)
{
    struct fuse_pending_bucket *b = pending_bucket(f, p->key);
    pthread_mutex_lock(&b->lock);
    zc_list_push_front(&b->requests, &p->link);
    pthread_mutex_unlock(&b->lock);
}

/* The flag keeps all but one request per interval from taking the worker's lock. */
static void waits_schedule_check(struct zc_fuse *f)
{
    struct fuse_early *e = &f->early;
    if (!atomic_load(&e->scheduled) && !atomic_exchange(&e->scheduled, true) &&
        !zc_worker_post(&e->worker, &e->check, zc_now_ns() + FUSE_CHECK_NS))
        atomic_store(&e->scheduled, false);
}

static struct waiting *waiting_new(const void *key, const struct fuse_in_header *in)
{
    struct waiting *w = calloc(1, sizeof(*w));
    if (!w)
        return NULL;
    w->entry = (struct pending){.key = key, .state = PENDING_WAITING, .waiting = w};
    w->call = (struct fuse_call){
        .unique = in->unique,
        .opcode = in->opcode,
        .thread = (pid_t)in->pid,
        .pages = in->opcode == FUSE_READ && !((const struct fuse_read_in *)(in + 1))->lock_owner,
        .since_ns = zc_now_ns(),
    };
    return w;
}

/* Called when the handler has returned. If the request is still unanswered, replaces the entry `p`,
 * which is on the stack, with one on the heap, and charges the wait to `clock` unless it is NULL. */
static void pending_detach(struct zc_fuse *f, struct pending *p, struct zc_wait_clock *clock)
{
    struct fuse_pending_bucket *b = pending_bucket(f, p->key);
    const struct fuse_in_header *in = current_request->mem;
    pthread_mutex_lock(&b->lock);
    bool waits = !zc_list_empty(&p->link) && p->state == PENDING_RUNNING;
    struct waiting *w = waits ? waiting_new(p->key, in) : NULL;
    zc_list_del(&p->link);
    if (w) {
        call_set_arguments(&w->call, in);
        w->change = fuse_change_of(in);
        zc_wait_charge(&w->wait, clock);
        zc_list_push_back(&b->requests, &w->entry.link);
    }
    pthread_mutex_unlock(&b->lock);
    if (waits)
        waits_schedule_check(f);
}

void fuse_wait_begin(struct zc_fuse *f, const void *key, const struct fuse_in_header *in)
{
    struct waiting *w = waiting_new(key, in);
    if (!w)
        return;
    pending_add(f, &w->entry);
    waits_schedule_check(f);
}

bool fuse_wait_end(struct zc_fuse *f, const void *key)
{
    struct fuse_pending_bucket *b = pending_bucket(f, key);
    pthread_mutex_lock(&b->lock);
    struct pending *p = pending_find(b, key);
    zc_autofree struct waiting *w = p ? p->waiting : NULL;
    if (p)
        zc_list_del(&p->link);
    pthread_mutex_unlock(&b->lock);
    if (!w)
        return true;
    bool orphan = w->entry.state == PENDING_ORPHAN;
    zc_wait_charge(&w->wait, NULL);
    uint64_t waited_us = orphan ? 0 : (uint64_t)(zc_now_ns() - w->call.since_ns) / 1000;
    if (w->call.opcode == FUSE_UNLINK || w->call.opcode == FUSE_RMDIR)
        zc_stat_count(&f->stats.deletion_wait_us, waited_us);
    if (w->call.opcode == FUSE_RENAME || w->call.opcode == FUSE_RENAME2)
        zc_stat_count(&f->stats.rename_wait_us, waited_us);
    if (w->call.opcode == FUSE_FSYNC)
        zc_stat_count(&f->stats.fsync_wait_us, waited_us);
    if (orphan && w->change)
        fuse_orphan_end(f, w->change);
    free(w->change);
    return !orphan;
}

bool fuse_wait_is_orphan(struct zc_fuse *f, const void *key)
{
    struct fuse_pending_bucket *b = pending_bucket(f, key);
    pthread_mutex_lock(&b->lock);
    const struct pending *p = pending_find(b, key);
    bool orphan = p && p->state == PENDING_ORPHAN;
    pthread_mutex_unlock(&b->lock);
    return orphan;
}

bool fuse_wait_claim(struct zc_fuse *f, const void *key)
{
    struct fuse_pending_bucket *b = pending_bucket(f, key);
    pthread_mutex_lock(&b->lock);
    struct pending *p = pending_find(b, key);
    bool orphan = p && p->state == PENDING_ORPHAN;
    if (p && !orphan)
        p->state = PENDING_CLAIMED;
    pthread_mutex_unlock(&b->lock);
    return !orphan;
}

bool fuse_wait_orphan(struct zc_fuse *f, const void *key, uint64_t unique)
{
    struct fuse_pending_bucket *b = pending_bucket(f, key);
    pthread_mutex_lock(&b->lock);
    struct pending *p = pending_find(b, key); /* a later request may have the same key */
    bool waits = p && p->state == PENDING_WAITING && p->waiting->call.unique == unique;
    if (waits) {
        p->state = PENDING_ORPHAN;
        zc_wait_charge(&p->waiting->wait, NULL);
        if (p->waiting->change)
            fuse_orphan_begin(f, p->waiting->change);
    }
    pthread_mutex_unlock(&b->lock);
    return waits;
}

/* Returns the key of a request whose check is due, and copies its description; or returns NULL.
 * Sets *any if a request waits in the bucket. */
static const void *pending_next_due(struct zc_fuse *f, struct fuse_pending_bucket *b, int64_t now,
                                    bool *any, struct fuse_call *call)
{
    const void *key = NULL;
    pthread_mutex_lock(&b->lock);
    zc_list_each (struct pending, p, &b->requests, link) {
        if (p->state != PENDING_WAITING)
            continue;
        struct waiting *w = p->waiting;
        *any = true;
        if (w->check_ns <= now && w->call.since_ns <= now) {
            w->check_ns = now + FUSE_CHECK_NS / 2;
            w->call.interrupted |= fuse_callers_was_interrupted(f->callers, w->call.unique);
            *call = w->call;
            key = p->key;
            break;
        }
    }
    pthread_mutex_unlock(&b->lock);
    return key;
}

void fuse_waits_check(struct zc_fuse *f, int64_t now, fuse_check_fn *fn)
{
    struct fuse_call call;
    bool any = false;
    atomic_store(&f->early.scheduled, false);
    for (size_t i = 0; i < FUSE_PENDING_BUCKETS; i++) {
        for (const void *key; (key = pending_next_due(f, &f->pending[i], now, &any, &call));)
            fn(f, key, &call, now);
    }
    if (any)
        waits_schedule_check(f);
}

/* ------------------------------------------------------------------ the handlers */

/* Defines tracked_NAME, which runs the handler NAME and charges any wait to `clock`. */
#define TRACKED(name, clock, params, ...)                                                          \
    static void tracked_##name params                                                              \
    {                                                                                              \
        struct zc_fuse *f = fuse_req_userdata(req);                                                \
        struct pending p = {.key = req};                                                           \
        pending_add(f, &p);                                                                        \
        f->handlers->name(req, __VA_ARGS__);                                                       \
        pending_detach(f, &p, clock);                                                              \
    }
#define LISTINGS (&zc_fetch_waits(f->cfg.fetch)->listings)
#define UPLOADS (&zc_fetch_waits(f->cfg.fetch)->uploads)

/* clang-format off */
TRACKED(lookup, LISTINGS, (fuse_req_t req, fuse_ino_t dir, const char *name), dir, name)
TRACKED(getattr, LISTINGS, (fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi), ino, fi)
TRACKED(opendir, LISTINGS, (fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi), ino, fi)
TRACKED(readdir, LISTINGS,
        (fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi),
        ino, size, off, fi)
TRACKED(readdirplus, LISTINGS,
        (fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi),
        ino, size, off, fi)
TRACKED(create, fi->flags & O_EXCL ? UPLOADS : LISTINGS,
        (fuse_req_t req, fuse_ino_t dir, const char *name, mode_t mode, struct fuse_file_info *fi),
        dir, name, mode, fi)
TRACKED(flush, UPLOADS, (fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi), ino, fi)
TRACKED(fsync, UPLOADS, (fuse_req_t req, fuse_ino_t ino, int data, struct fuse_file_info *fi),
        ino, data, fi)
TRACKED(setattr, UPLOADS,
        (fuse_req_t req, fuse_ino_t ino, struct stat *attr, int what, struct fuse_file_info *fi),
        ino, attr, what, fi)
TRACKED(mkdir, UPLOADS, (fuse_req_t req, fuse_ino_t dir, const char *name, mode_t mode),
        dir, name, mode)
TRACKED(unlink, UPLOADS, (fuse_req_t req, fuse_ino_t dir, const char *name), dir, name)
TRACKED(rmdir, UPLOADS, (fuse_req_t req, fuse_ino_t dir, const char *name), dir, name)
TRACKED(rename, UPLOADS,
        (fuse_req_t req, fuse_ino_t dir, const char *name, fuse_ino_t to_dir, const char *to_name,
         unsigned flags),
        dir, name, to_dir, to_name, flags)
TRACKED(symlink, UPLOADS, (fuse_req_t req, const char *target, fuse_ino_t dir, const char *name),
        target, dir, name)
TRACKED(link, UPLOADS, (fuse_req_t req, fuse_ino_t ino, fuse_ino_t dir, const char *name),
        ino, dir, name)
TRACKED(mknod, UPLOADS, (fuse_req_t req, fuse_ino_t dir, const char *name, mode_t mode, dev_t dev),
        dir, name, mode, dev)
/* The fetcher and the staging module account for the waits of these requests. */
TRACKED(readlink, NULL, (fuse_req_t req, fuse_ino_t ino), ino)
TRACKED(open, NULL, (fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi), ino, fi)
TRACKED(read, NULL,
        (fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi),
        ino, size, off, fi)
TRACKED(write_buf, NULL,
        (fuse_req_t req, fuse_ino_t ino, struct fuse_bufvec *in, off_t off,
         struct fuse_file_info *fi),
        ino, in, off, fi)
TRACKED(fallocate, NULL,
        (fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len, struct fuse_file_info *fi),
        ino, mode, off, len, fi)
/* clang-format on */

struct fuse_lowlevel_ops fuse_waits_init(struct zc_fuse *f,
                                         const struct fuse_lowlevel_ops *handlers)
{
    struct fuse_lowlevel_ops ops = *handlers;
    f->handlers = handlers;
    for (size_t i = 0; i < FUSE_PENDING_BUCKETS; i++) {
        pthread_mutex_init(&f->pending[i].lock, NULL);
        zc_list_init(&f->pending[i].requests);
    }
    ops.lookup = tracked_lookup;
    ops.getattr = tracked_getattr;
    ops.opendir = tracked_opendir;
    ops.readdir = tracked_readdir;
    ops.readdirplus = tracked_readdirplus;
    ops.create = tracked_create;
    ops.flush = tracked_flush;
    ops.fsync = tracked_fsync;
    ops.setattr = tracked_setattr;
    ops.mkdir = tracked_mkdir;
    ops.unlink = tracked_unlink;
    ops.rmdir = tracked_rmdir;
    ops.rename = tracked_rename;
    ops.symlink = tracked_symlink;
    ops.link = tracked_link;
    ops.mknod = tracked_mknod;
    ops.readlink = tracked_readlink;
    ops.open = tracked_open;
    ops.read = tracked_read;
    ops.write_buf = tracked_write_buf;
    ops.fallocate = tracked_fallocate;
    return ops;
}
