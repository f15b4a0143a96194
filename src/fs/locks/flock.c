/* SPDX-License-Identifier: Apache-2.0 */
/* The calls of applications: open, flock and close. */
#include "fs/locks/internal.h"

#include "base/log.h"

#include <string.h>

/* Finds or adds an open file, and gives it its path if it is a lock file. Returns NULL without
 * memory. */
static struct open_file *flock_file(struct zc_locks *all, const struct zc_lock_file *file)
{
    struct open_file *f = open_file_find(all, file->id);
    if (!f)
        f = open_file_new(all, file->id, file->inode);
    if (!f || f->path || f->unlinked || !name_lock_source(all, file->path))
        return f;
    open_file_set_path(all, f, strdup(file->path));
    return f->path ? f : NULL;
}

void zc_locks_opened(struct zc_locks *all, const struct zc_lock_file *file)
{
    if (!file->path || !name_is_lock_file(file->path))
        return;
    pthread_mutex_lock(&all->lock);
    struct open_file *f = name_lock_source(all, file->path) ? flock_file(all, file) : NULL;
    if (f) /* after a failure, zc_locks_lock tries again */
        open_file_record(all, f);
    pthread_mutex_unlock(&all->lock);
}

void zc_locks_closed(struct zc_locks *all, uint64_t id)
{
    struct zc_list replies = ZC_LIST_INIT(replies);
    if (!all->ids[id % LOCKS_BUCKETS])
        return;
    pthread_mutex_lock(&all->lock);
    struct open_file *f = open_file_find(all, id);
    if (f) {
        /* A caller keeps its file open, unless the kernel has aborted the connection. */
        zc_list_each_safe (struct waiter, w, &all->waiters, link) {
            if (w->file == f)
                waiter_end(all, w, -EBADF, &replies);
        }
        if (f->mode != ZC_LOCK_NONE)
            open_file_lock(all, f, ZC_LOCK_NONE, NULL);
        journal_erase(&all->journal, f->slot);
        open_file_free(all, f);
    }
    pthread_mutex_unlock(&all->lock);
    waiters_reply(all, &replies);
}

/* Logs the first lock of each kind whose application may expect it to exclude other mounts. */
static void flock_log_local(struct zc_locks *all, const struct open_file *f, const char *path,
                            enum zc_lock_mode mode)
{
    struct zc_locks_source *s = path && !f->unlinked ? name_source(all, path) : NULL;
    if (s && f->path && mode == ZC_LOCK_SHARED && !s->logged_shared) {
        s->logged_shared = true;
        zc_warn("the shared lock on /%.300s stays local: --global-locks covers only exclusive "
                "locks on lock files",
                path);
    }
    if (s && !f->path && mode == ZC_LOCK_EXCLUSIVE && !s->logged_exclusive) {
        s->logged_exclusive = true;
        zc_warn("the lock on /%.300s stays local: --global-locks covers only lock files, which are "
                "named 'lock' or '*.lock', or lie below 'locks' or '.locks'",
                path);
    }
}

static int flock_acquire(struct zc_locks *all, struct waiter *w)
{
    struct open_file *f = w->file;
    bool conflicts = open_file_conflicts(all, f, w->mode);
    if (conflicts && !w->blocks)
        return -EWOULDBLOCK;
    struct zc_locks_source *source =
        w->mode == ZC_LOCK_EXCLUSIVE ? name_lock_source(all, f->path) : NULL;
    if (source && !(w->lease = path_lease_get(all, source, f->path)))
        return -ENOLCK;
    if (!conflicts && (!w->lease || lease_may_grant(&w->lease->state, zc_now_ns())))
        return open_file_lock(all, f, w->mode, w->lease);
    return open_file_record(all, f) < 0 || waiter_add(all, w) < 0 ? -ENOLCK : -EINPROGRESS;
}

static int flock_change(struct zc_locks *all, const struct zc_lock_file *file, struct waiter *w)
{
    struct open_file *f = w->file = flock_file(all, file);
    if (!f)
        return -ENOLCK;
    if (f->mode == w->mode)
        return 0;
    /* As in Linux, a conversion gives up the old lock even if the new one is refused. */
    if (f->mode != ZC_LOCK_NONE)
        open_file_lock(all, f, ZC_LOCK_NONE, NULL);
    if (w->mode == ZC_LOCK_NONE)
        return 0;
    flock_log_local(all, f, file->path, w->mode);
    return flock_acquire(all, w);
}

int zc_locks_lock(struct zc_locks *all, const struct zc_lock_file *file, enum zc_lock_mode mode,
                  bool blocks, uint64_t request)
{
    struct waiter w = {.request = request, .mode = mode, .blocks = blocks};
    pthread_mutex_lock(&all->lock);
    int r = flock_change(all, file, &w);
    pthread_mutex_unlock(&all->lock);
    return r;
}
