/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notifications to the kernel: invalidation of directory entries and pages, and eviction of inodes.
 *
 * A notification can block. Invalidating an entry locks its directory, in which a lookup may be in
 * flight, and invalidating a page waits for a read in flight. Threads that serve requests therefore
 * queue their notifications for a worker. The queue has no limit, because large invalidations
 * bypass it: a second worker takes their names from the directory cache (zc_vfs_sweep_next).
 *
 * Such a notification may wait for a request that only the next daemon will answer, which would
 * keep this one from exiting. All of them pass one gate, which a handover closes while requests are
 * still served. Those that find it closed are part of the state, and the next daemon sends them.
 */
#include "base/log.h"
#include "base/thread.h"
#include "fs/fuse/internal.h"

#include <errno.h>
#include <string.h>
#include <sys/uio.h>

#define NOTIFY_PRUNE 9 /* FUSE_NOTIFY_PRUNE of linux/fuse.h */
/* Long enough for a lookup in the store or a busy scheduler, and shorter than the time that another
 * node waits for its notice to be acknowledged. */
#define EXPIRE_WAIT_NS ZC_NS_PER_S

/* A queued invalidation: of the entry `name` in the directory `node`, or without a name, of the
 * pages of the file `node` from `off` on, or with `dir_there` of the attributes of `node`. */
struct fuse_notice {
    struct zc_job job;
    struct zc_list link;      /* in fuse_notifier.unsent */
    struct zc_list held_link; /* in fuse_notifier.held */
    struct zc_fuse *f;
    uint64_t node, off;
    bool dir_there; /* the entry is an existing directory */
    char name[];
};

static void sweep_run(struct zc_job *job, bool ending);

/* ------------------------------------------------------------------ the gate */

/* Returns true if the caller may notify the kernel, and must then call gate_leave. Otherwise marks
 * `notice`, which may be NULL, as held. */
static bool gate_enter(struct fuse_notifier *by, struct fuse_notice *notice)
{
    pthread_mutex_lock(&by->lock);
    bool open = !by->closed;
    by->sending += open;
    if (notice && !open)
        zc_list_push_back(&by->held, &notice->held_link);
    pthread_mutex_unlock(&by->lock);
    return open;
}

static void gate_leave(struct fuse_notifier *by)
{
    pthread_mutex_lock(&by->lock);
    if (--by->sending == 0)
        pthread_cond_broadcast(&by->idle);
    pthread_mutex_unlock(&by->lock);
}

void fuse_notifier_init(struct fuse_notifier *by)
{
    zc_worker_init(&by->worker, "zc-expire");
    zc_worker_init(&by->sweeper, "zc-dentries");
    by->sweep = (struct zc_job){.run = sweep_run};
    pthread_mutex_init(&by->lock, NULL);
    zc_cond_init(&by->idle);
    zc_list_init(&by->unsent);
    zc_list_init(&by->held);
}

void fuse_notifier_free(struct fuse_notifier *by)
{
    zc_worker_free(&by->worker);
    zc_worker_free(&by->sweeper);
    zc_list_drain (struct fuse_notice, n, &by->unsent, link)
        free(n);
    pthread_cond_destroy(&by->idle);
    pthread_mutex_destroy(&by->lock);
}

int fuse_notifier_quiesce(struct fuse_notifier *by, int64_t until_ns)
{
    pthread_mutex_lock(&by->lock);
    by->closed = true;
    while (by->sending && zc_cond_wait_until(&by->idle, &by->lock, until_ns))
        continue;
    int r = by->sending ? -ETIMEDOUT : 0;
    pthread_mutex_unlock(&by->lock);
    return r;
}

void fuse_notifier_resume(struct fuse_notifier *by)
{
    struct zc_list held = ZC_LIST_INIT(held);
    pthread_mutex_lock(&by->lock);
    by->closed = false;
    zc_list_splice(&held, &by->held);
    pthread_mutex_unlock(&by->lock);
    zc_list_drain (struct fuse_notice, n, &held, held_link)
        zc_worker_post(&by->worker, &n->job, 0);
    zc_worker_post(&by->sweeper, &by->sweep, 0);
}

/* ------------------------------------------------------------------ invalidation */

/* Makes the kernel revalidate a directory entry. The entry is expired and not dropped, so it keeps
 * its inode if the next lookup finds the same file or directory. Working directories and mounts on
 * top of it then survive, whereas dropping an entry detaches such mounts, as does
 * FUSE_NOTIFY_INC_EPOCH. Kernels before 6.2 can only drop entries, which is done unless the entry
 * is an existing directory. */
static void expire_name(struct zc_fuse *f, uint64_t node, const char *name, bool dir_there)
{
    size_t len = strlen(name);
    uint64_t dir = fuse_dir_node_id(f, node, NULL);
    if (fuse_lowlevel_notify_expire_entry(f->se, dir, name, len) == -ENOSYS && !dir_there)
        fuse_lowlevel_notify_inval_entry(f->se, dir, name, len);
}

static void sweep_run(struct zc_job *job, bool ending)
{
    struct zc_fuse *f = zc_container_of(job, struct zc_fuse, expire.sweep);
    struct zc_vfs_dentry e;
    uint32_t cursor = 0;
    for (bool more = !ending; more && gate_enter(&f->expire, NULL); gate_leave(&f->expire)) {
        more = zc_vfs_sweep_next(f->vfs, &cursor, &e);
        if (more)
            expire_name(f, e.dir, e.name, e.dir_there);
    }
}

static void notice_run(struct zc_job *job, bool ending)
{
    struct fuse_notice *n = zc_container_of(job, struct fuse_notice, job);
    struct fuse_notifier *by = &n->f->expire;
    if (ending || !gate_enter(by, n))
        return;
    if (n->name[0])
        expire_name(n->f, n->node, n->name, n->dir_there);
    else if (n->dir_there)
        fuse_lowlevel_notify_inval_inode(n->f->se, fuse_dir_node_id(n->f, n->node, NULL), -1, 0);
    else
        fuse_lowlevel_notify_inval_inode(n->f->se, fuse_node_id(n->f, n->node), (off_t)n->off, 0);
    pthread_mutex_lock(&by->lock);
    zc_list_del(&n->link);
    pthread_mutex_unlock(&by->lock);
    gate_leave(by);
    free(n);
}

/* Queues a copy of the notice with `name` appended. */
static void notice_add(const struct fuse_notice *notice, const char *name)
{
    struct fuse_notifier *by = &notice->f->expire;
    size_t size = strlen(name) + 1;
    struct fuse_notice *n = malloc(sizeof(*n) + size);
    if (!n) {
        zc_warn("out of memory: a changed file may appear unchanged until --metadata-ttl expires");
        return;
    }
    *n = *notice;
    n->job.run = notice_run;
    memcpy(n->name, name, size);
    pthread_mutex_lock(&by->lock);
    bool open = !by->closed;
    zc_list_push_back(&by->unsent, &n->link);
    if (!open)
        zc_list_push_back(&by->held, &n->held_link);
    pthread_mutex_unlock(&by->lock);
    if (open) /* if the worker has ended, fuse_notifier_free frees the notice */
        zc_worker_post(&by->worker, &n->job, 0);
}

void fuse_expire_name(void *user, uint64_t dir, const char *name, bool dir_there)
{
    struct zc_fuse *f = user;
    if (name)
        notice_add(&(struct fuse_notice){.f = f, .node = dir, .dir_there = dir_there}, name);
    else
        zc_worker_post(&f->expire.sweeper, &f->expire.sweep, 0);
}

void fuse_expire_pages(struct zc_fuse *f, uint64_t node, uint64_t from)
{
    notice_add(&(struct fuse_notice){.f = f, .node = node, .off = from}, "");
}

static void notice_state(struct zc_state *s, struct fuse_notice *n, char *name, size_t size)
{
    ZC_STATE(s, "inode", n->node);
    ZC_STATE(s, "offset", n->off);
    ZC_STATE(s, "is_directory", n->dir_there);
    zc_state_chars(s, "name", name, size);
}

void fuse_notices_state(struct zc_fuse *f, struct zc_state *s)
{
    struct zc_vfs_dentry e;
    for (int pass = 0; pass < 2 && !s->loads;
         pass++) { /* an interrupted pass may ask for another */
        for (uint32_t cursor = 0; zc_vfs_sweep_next(f->vfs, &cursor, &e);)
            fuse_expire_name(f, e.dir, e.name, e.dir_there);
    }
    pthread_mutex_lock(&f->expire.lock);
    zc_list_each (struct fuse_notice, n, &f->expire.unsent, link) {
        if (s->loads || !zc_state_enter(s, "invalidation"))
            break;
        notice_state(s, n, n->name, strlen(n->name) + 1);
        zc_state_leave(s);
    }
    f->expire.closed = true; /* a loader may notify the kernel only once it owns the mount */
    pthread_mutex_unlock(&f->expire.lock);
    for (size_t at = 0; zc_state_next(s, "invalidation", &at); zc_state_leave(s)) {
        char name[ZC_NAME_BYTES] = "";
        struct fuse_notice n = {.f = f};
        notice_state(s, &n, name, sizeof(name));
        notice_add(&n, name);
    }
}

bool zc_fuse_wait_for_invalidations(struct zc_fuse *f, int64_t wait_ns)
{
    struct fuse_notifier *by = &f->expire;
    int64_t now = zc_now_ns(), end = now + EXPIRE_WAIT_NS;
    while (!zc_worker_flush(&by->worker, now + wait_ns) ||
           !zc_worker_flush(&by->sweeper, now + wait_ns)) {
        now = zc_now_ns();
        if (now >= end || zc_vfs_is_changing_names(f->vfs))
            return false;
    }
    pthread_mutex_lock(&by->lock);
    bool sent = !by->closed;
    pthread_mutex_unlock(&by->lock);
    return sent;
}

/* ------------------------------------------------------------------ inode eviction */

struct notify_prune { /* struct fuse_out_header followed by struct fuse_notify_prune_out */
    uint32_t len;
    int32_t code;
    uint64_t unique; /* 0 marks a notification */
    uint32_t count, padding;
    uint64_t spare;
};

/* Sends FUSE_NOTIFY_PRUNE. Returns 0 or negative errno; -EINVAL means that the kernel does not
 * support it. */
static int notify_prune(struct zc_fuse *f, const struct zc_vfs_prune *l)
{
    struct notify_prune head = {
        .len = (uint32_t)(sizeof(head) + l->n * sizeof(*l->nodes)),
        .code = NOTIFY_PRUNE,
        .count = (uint32_t)l->n,
    };
    zc_autofree uint64_t *numbers = calloc(l->n + 1, sizeof(*numbers));
    for (size_t i = 0; numbers && i < l->n; i++)
        numbers[i] = fuse_dir_node_id(f, l->nodes[i], NULL);
    if (!numbers)
        return -ENOMEM;
    struct iovec iov[] = {{&head, sizeof(head)}, {numbers, l->n * sizeof(*numbers)}};
    return writev(fuse_session_fd(f->se), iov, 2) < 0 ? -errno : 0;
}

/* Asks the kernel to evict inodes from its cache. Since Linux 6.18, FUSE_NOTIFY_PRUNE takes a list
 * of node IDs and keeps those that are in use; libfuse has no function for it. On older kernels the
 * entries are invalidated instead. That also affects entries in use, so it is done only for files,
 * and only in directories in which no file was opened. Entries that were removed (`gone`) are
 * always invalidated. */
void fuse_evict_inodes(void *user, const struct zc_vfs_prune *l)
{
    struct zc_fuse *f = user;
    uint64_t dir = fuse_dir_node_id(f, l->dir, NULL);
    bool open = gate_enter(&f->expire, NULL);
    bool by_name = l->gone || (open && notify_prune(f, l) == -EINVAL && !l->opened);
    for (size_t i = 0; i < l->n && by_name; i++) {
        char name[ZC_NAME_BYTES];
        enum zc_kind kind;
        if (zc_vfs_name(f->vfs, l->nodes[i], name, &kind) < 0 || (!l->gone && kind != ZC_KIND_FILE))
            continue;
        if (open)
            fuse_lowlevel_notify_inval_entry(f->se, dir, name, strlen(name));
        else
            fuse_expire_name(f, l->dir, name, false);
    }
    if (open)
        gate_leave(&f->expire);
}
