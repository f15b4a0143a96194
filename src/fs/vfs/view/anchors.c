/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Anchors: descriptors that keep the expanded directories of an overlay in the kernel's cache.
 *
 * overlayfs gives a directory a new inode number each time it enters that cache, which would be after
 * every flush. rsync then refuses to read the directories that it was given. The option xino would
 * keep the numbers too, but makes readdir look up every entry.
 */
#include "fs/vfs/internal.h"

#include "base/buf.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#ifndef RESOLVE_CACHED
#define RESOLVE_CACHED 0x20 /* Linux 5.12 */
#endif

#define ANCHORS_SHARE 8 /* of the limit on open files */

/* Anchors member number `index` of a set. Returns false if there is no such member. */
static bool anchor_add(struct zc_vfs_view *w, const struct path_set *set, size_t index,
                       uint64_t resolve)
{
    struct view_anchors *a = &w->anchors;
    struct vfs_views *all = &w->v->views;
    struct rlimit limit;
    pthread_mutex_lock(&all->lock);
    zc_autofree char *path = index < set->n ? strdup(path_set_at(set, index)) : NULL;
    pthread_mutex_unlock(&all->lock);
    if (!path)
        return false;
    const char *below = path + strlen(w->at);
    if (!*below || getrlimit(RLIMIT_NOFILE, &limit) < 0 ||
        all->anchors >= limit.rlim_cur / ANCHORS_SHARE || !zc_grow(a->fds, a->cap, a->n + 1))
        return true;
    const struct open_how how = {.flags = O_PATH | O_CLOEXEC,
                                 .resolve = resolve | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    long fd = syscall(SYS_openat2, a->root, below + (*below == '/'), &how, sizeof(how));
    if (fd >= 0) {
        a->fds[a->n++] = (int)fd;
        all->anchors++;
    }
    return true;
}

void view_anchors_run(struct zc_job *job, bool ending)
{
    struct zc_vfs_view *w = zc_container_of(job, struct zc_vfs_view, anchors.job);
    struct view_anchors *a = &w->anchors;
    pthread_mutex_lock(&a->lock);
    while (!ending && w->active && a->root >= 0 && anchor_add(w, &w->expanded, a->done, 0))
        a->done++;
    pthread_mutex_unlock(&a->lock);
}

void zc_vfs_view_anchor(struct zc_vfs_view *w, int root)
{
    struct view_anchors *a = &w->anchors;
    pthread_mutex_lock(&a->lock);
    w->v->views.anchors -= a->n;
    while (a->n)
        close(a->fds[--a->n]);
    if (a->root >= 0)
        close(a->root);
    a->root = root;
    /* The previous daemon's anchors have kept their directories cached. */
    for (size_t i = 0; root >= 0 && anchor_add(w, &w->skeleton, i, RESOLVE_CACHED); i++)
        continue;
    pthread_mutex_unlock(&a->lock);
    if (root >= 0)
        zc_worker_post(&w->v->views.anchor_worker, &a->job, 0);
}
