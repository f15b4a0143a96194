/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mounts of callers, from /proc/PID/mountinfo. Reading that file costs more than following a
 * link, so each thread's result is cached briefly. An open descriptor would report changes, but it
 * would keep the mounts of an exited container alive.
 */
#include "fs/fuse/caller_mounts.h"

#include "base/mountinfo.h"
#include "base/proc.h"
#include "base/text.h"
#include "fs/vfs/vfs.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/sysmacros.h>

#define MOUNTS_VALID_NS (100 * ZC_NS_PER_MS)
#define MOUNTS_SLOTS 1021

struct fuse_caller_mounts {
    bool proc_usable;
    _Atomic dev_t device, overlay; /* 0: unknown */
    pthread_mutex_t lock;          /* a leaf lock, for the direct-mapped table below */
    struct thread_mounts {
        pid_t thread;
        int64_t read_ns;
        struct zc_buf mounts;
    } threads[MOUNTS_SLOTS];
};

struct fuse_caller_mounts *fuse_caller_mounts_new(void)
{
    struct fuse_caller_mounts *all = calloc(1, sizeof(*all));
    if (!all)
        return NULL;
    all->proc_usable = zc_proc_is_usable();
    pthread_mutex_init(&all->lock, NULL);
    return all;
}

void fuse_caller_mounts_free(struct fuse_caller_mounts *all)
{
    if (!all)
        return;
    for (size_t i = 0; i < MOUNTS_SLOTS; i++)
        zc_buf_free(&all->threads[i].mounts);
    pthread_mutex_destroy(&all->lock);
    free(all);
}

void fuse_caller_mounts_note_device(struct fuse_caller_mounts *all, dev_t device, bool overlay)
{
    atomic_store(overlay ? &all->overlay : &all->device, device);
}

/* Adds a line of the mount table if it shows this file system. */
static int mounts_add(const struct fuse_caller_mounts *all, const struct zc_mountinfo *m,
                      struct zc_buf *out)
{
    dev_t device = makedev(m->major, m->minor), lower;
    zc_autofree char *root = NULL;
    int r = zc_mountinfo_view(m, &lower, &root);
    if (r > 0 && lower == all->device)
        zc_vfs_mounts_add(out, root, m->point);
    else if (device == all->device || device == all->overlay)
        zc_vfs_mounts_add(out, m->root, m->point);
    return r < 0 || out->failed ? -ENOMEM : 0;
}

static int mounts_read(const struct fuse_caller_mounts *all, pid_t thread, struct zc_buf *out)
{
    struct zc_mountinfo m;
    zc_autofree char *text = zc_proc_text("/proc/%d/mountinfo", thread);
    /* A lack of resources must not pass for an invisible caller, whose check is weaker. */
    int r = !text && (errno == ENOMEM || errno == EMFILE || errno == ENFILE) ? -errno : 0;
    for (char *rest = text; r == 0 && zc_mountinfo_next(&rest, &m);)
        r = mounts_add(all, &m, out);
    return r;
}

static int mounts_copy(const struct zc_buf *from, struct zc_buf *to)
{
    return from->len ? zc_buf_add(to, from->p, from->len) : 0;
}

int fuse_caller_mounts_get(struct fuse_caller_mounts *all, pid_t thread, struct zc_buf *out)
{
    if (thread <= 0 || !all->proc_usable)
        return 0;
    struct thread_mounts *slot = &all->threads[(unsigned)thread % MOUNTS_SLOTS];
    int64_t now = zc_now_ns();
    pthread_mutex_lock(&all->lock);
    bool cached = slot->thread == thread && now - slot->read_ns < MOUNTS_VALID_NS;
    int r = cached ? mounts_copy(&slot->mounts, out) : 0;
    pthread_mutex_unlock(&all->lock);
    if (cached)
        return r;
    zc_autobuf struct zc_buf mounts = {0};
    r = mounts_read(all, thread, &mounts);
    if (r == 0)
        r = mounts_copy(&mounts, out);
    if (r < 0)
        return r;
    pthread_mutex_lock(&all->lock);
    const struct zc_buf previous = slot->mounts;
    *slot = (struct thread_mounts){thread, now, mounts};
    mounts = previous;
    pthread_mutex_unlock(&all->lock);
    return 0;
}
