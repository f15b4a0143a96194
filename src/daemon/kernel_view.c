/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel view, in which the kernel serves cached files without any request to the daemon. It is
 * for mounts whose names never change: those with a snapshot or with --kernel-view on. Once almost
 * all files are cached, a thread builds a tree of hard links to the backing files in a subdirectory
 * of the cache. It then covers the FUSE mount with an overlay of that tree and the FUSE mount. From
 * then on the tree tracks the cache: the link to an evicted file is removed, so the file is served
 * through FUSE again.
 *
 * The daemon does not see opens in the view, and an open file keeps its disk space when it is
 * evicted. The tree is therefore empty while the cache is short of space, which subjects further
 * opens to the limit on passthrough.
 *
 * This cannot work if names change, because overlayfs caches lookups forever, both positive and
 * negative. Two simpler designs are worse. The tree alone, without the FUSE mount below it, loses
 * files when they are evicted. Layers that redirect to each file's data by attributes (metacopy)
 * need several requests to the daemon per name.
 */
#include "daemon/internal.h"
#include "daemon/frontend.h"

#include "base/host.h"
#include "base/log.h"
#include "base/path.h"
#include "base/thread.h"
#include "base/timestamp.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define VIEW_POLL_NS (500 * ZC_NS_PER_MS)
#define VIEW_QUIET_NS (2 * ZC_NS_PER_S) /* this long without new files ends an epoch */
/* Pause between rounds, as a multiple of the last round's time. */
#define VIEW_PAUSE 20
#define VIEW_THRESHOLD(files) ((files) - (files) / 100) /* files cached before the view starts */

struct zc_view {
    struct zc_daemon *d;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t wake;
    _Atomic bool stop;
    _Atomic(const char *) state; /* the text for the status */
    char message[300];
    int dir;    /* the link tree; -1 if no thread maintains it */
    char *path; /* path of the link tree */
    _Atomic bool on;
    bool began;
};

/* Logs why the kernel view is off, as a warning if the user requested it explicitly. */
static void view_log_state(const struct zc_view *w)
{
    const char *why = atomic_load(&w->state);
    if (w->d->cfg->plan->o.kernel_view == ZC_ON && w->d->fuse)
        zc_warn("the daemon serves cached files itself, and not the kernel: kernel view %s", why);
    else
        zc_info("kernel view %s", why);
}

static void view_off(struct zc_view *w, const struct zc_error *err)
{
    snprintf(w->message, sizeof(w->message), "off: %.290s", err->text);
    atomic_store(&w->state, w->message);
    view_log_state(w);
}

/* Gives the link tree's root, which becomes the root of the mount, the attributes of the FUSE root.
 * Without --allow-other it is restricted to the mounting user, as the kernel does for the FUSE
 * mount. */
static int view_set_root_attributes(struct zc_view *w, const struct zc_node *root)
{
    bool all = w->d->cfg->plan->o.allow_other;
    const struct timespec at = zc_timestamp_to_timespec(root->mtime_ns);
    if (fchown(w->dir, all ? root->uid : geteuid(), all ? root->gid : getegid()) < 0 ||
        fchmod(w->dir, root->mode & (all ? 07777 : 0700)) < 0 ||
        futimens(w->dir, (const struct timespec[2]){at, at}) < 0)
        return -errno;
    return 0;
}

/* Mounts the overlay, once the link tree contains almost all files. */
static int view_cover(struct zc_view *w, const struct zc_vfs_overlay_stats *l, struct zc_error *err)
{
    int r = view_set_root_attributes(w, &l->root);
    if (r < 0)
        return zc_error_set(err, r, "%s: %s", w->path, strerror(-r));
    r = zc_fuse_mount_overlay(w->d->fuse, w->path, err);
    if (r < 0)
        return r;
    w->on = true;
    atomic_store(&w->state, "on");
    zc_info("the kernel serves %llu of %llu files without the daemon",
            (unsigned long long)l->linked, (unsigned long long)l->files);
    return 0;
}

/* Makes the kernel look up names again, so that it sees the changes in the link tree. */
static void view_invalidate(struct zc_view *w)
{
    int r = zc_fuse_invalidate_overlay(w->d->fuse);
    if (r < 0)
        zc_warn("kernel view: cannot invalidate the kernel's cached lookups: %s", strerror(-r));
}

/* Adds newly cached files to the link tree. Before the view is on, nothing is linked until almost
 * all files are cached, because a link keeps an evicted file's space allocated. Returns false if
 * the view has failed permanently. */
static bool view_grow(struct zc_view *w)
{
    struct zc_vfs_overlay_stats l;
    struct zc_error err = {0};
    int r = w->on ? 0 : zc_vfs_build_overlay(w->d->vfs, -1, &w->stop, &l);
    if (r == 0 && !w->on && (l.linked == 0 || l.linked < VIEW_THRESHOLD(l.files)))
        return true;
    if (r == 0)
        r = zc_vfs_build_overlay(w->d->vfs, w->dir, &w->stop, &l);
    if (r == -ECANCELED || atomic_load(&w->stop))
        return true;
    if (r < 0)
        zc_error_set(&err, r, "%s: %s", w->path, strerror(-r));
    else if (w->on)
        view_invalidate(w);
    else
        r = view_cover(w, &l, &err);
    if (r < 0 && !w->on)
        view_off(w, &err);
    else if (r < 0)
        zc_warn("kernel view: %s", err.text);
    return r == 0 || w->on;
}

/* Removes the links to evicted files, which are the files' last links, to free their space. If
 * `all` is set, removes all links. Preserves the directory's timestamps and closes fd. */
static void view_shrink(struct zc_view *w, int fd, bool all)
{
    struct stat dir_st, st;
    const struct dirent *e;
    DIR *in = fd < 0 || fstat(fd, &dir_st) < 0 ? NULL : fdopendir(fd);
    if (!in) {
        if (fd >= 0)
            close(fd);
        return;
    }
    bool gone = false;
    while (!atomic_load(&w->stop) && (e = readdir(in))) {
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 ||
            fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0)
            continue;
        if (S_ISDIR(st.st_mode))
            view_shrink(w, openat(fd, e->d_name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC),
                        all);
        else if (all || (S_ISREG(st.st_mode) && st.st_nlink == 1 && st.st_size > 0))
            gone |= unlinkat(fd, e->d_name, 0) == 0;
    }
    if (gone)
        futimens(fd, (const struct timespec[2]){dir_st.st_atim, dir_st.st_mtim});
    closedir(in);
}

static int view_open_dir(const struct zc_view *w)
{
    return openat(w->dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* Returns a number that changes when there may be new files to link, because more files are cached
 * or more directories have been listed. */
static uint64_t view_known(const struct zc_view *w, const struct zc_cache_stats *cache)
{
    struct zc_vfs_stats names;
    zc_vfs_get_stats(w->d->vfs, &names);
    return cache->complete + names.listings;
}

static void view_wait(struct zc_view *w)
{
    pthread_mutex_lock(&w->lock);
    if (!atomic_load(&w->stop))
        zc_cond_wait_until(&w->wake, &w->lock, zc_now_ns() + VIEW_POLL_NS);
    pthread_mutex_unlock(&w->lock);
}

static void view_suspend(struct zc_view *w)
{
    zc_info("kernel view: the daemon serves all opens while the cache is short of space");
    view_shrink(w, view_open_dir(w), true);
    view_invalidate(w);
}

static void *view_main(void *arg)
{
    struct zc_view *w = arg;
    uint64_t seen = 0, done = 0, evicted = 0;
    int64_t since = zc_now_ns(), next = 0;
    bool suspended = false;
    zc_thread_batch(true);
    for (; !atomic_load(&w->stop); view_wait(w)) {
        bool pressure = zc_cache_under_pressure(w->d->cache);
        if (pressure && !suspended && w->on)
            view_suspend(w);
        suspended = pressure;
        if (suspended) {
            done = 0;
            continue;
        }
        struct zc_cache_stats s;
        zc_cache_get_stats(w->d->cache, &s);
        int64_t now = zc_now_ns();
        uint64_t known = view_known(w, &s);
        if (known != seen) {
            seen = known;
            since = now;
        }
        bool left = w->on && s.evictions != evicted;
        bool added = seen != done && now - since >= VIEW_QUIET_NS;
        if (now < next || !(left || added))
            continue;
        evicted = s.evictions;
        if (left) {
            view_shrink(w, view_open_dir(w), false);
            view_invalidate(w);
        }
        if (added && !view_grow(w)) {
            view_shrink(w, view_open_dir(w), true); /* no thread will maintain the links */
            break;
        }
        if (added)
            done = seen = view_known(w, &s);
        next = zc_now_ns() + VIEW_PAUSE * (zc_now_ns() - now);
    }
    return NULL;
}

/* Returns true if the mount has the same source at two paths. The view cannot support that: two
 * links to a file share one owner and mode, and keep its space allocated after eviction. */
static bool view_has_duplicate_source(struct zc_daemon *d)
{
    bool duplicate = false;
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (struct zc_daemon_source, a, &d->sources, link) {
        zc_list_each (struct zc_daemon_source, b, &d->sources, link)
            duplicate = duplicate || (a != b && strcmp(a->identity, b->identity) == 0);
    }
    pthread_mutex_unlock(&d->sources_lock);
    return duplicate;
}

/* Returns the reason why this mount cannot have a kernel view, or NULL if it can. */
static const char *view_why_not(struct zc_daemon *d)
{
    const struct zc_plan *p = d->cfg->plan;
    if (d->cfg->server)
        return ZC_FRONTEND_NO_MOUNT;
    if (p->o.access_log)
        return "off: --access-log, for which the daemon must see each open";
    if (p->o.kernel_view == ZC_OFF)
        return "off: --kernel-view off";
    if (p->o.kernel_view != ZC_ON && !zc_plan_is_single(p))
        return "off: the mount shows several sources (--kernel-view on)";
    if (p->o.kernel_view != ZC_ON && !p->s[0]->o.snapshot)
        return "off: names may change (--frozen, --snapshot, --kernel-view on)";
    if (geteuid() != 0)
        return "off: needs root (CAP_SYS_ADMIN)";
    if (d->cfg->device >= 0)
        return "off: another program made the mount";
    if (p->args.context)
        return "off: options of SELinux";
    if (view_has_duplicate_source(d))
        return "off: the mount shows a source twice";
    return NULL;
}

const char *zc_view_state(const struct zc_view *w)
{
    return w ? atomic_load(&w->state) : "off: no memory";
}

bool zc_view_is_on(const struct zc_view *w)
{
    return w && w->on;
}

/* Creates the link tree's directory and starts the thread. Returns 0 or a positive errno. */
static int view_begin(struct zc_view *w)
{
    if (mkdir(w->path, 0700) == 0 || errno == EEXIST)
        w->dir = open(w->path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    int r = w->dir < 0 ? errno : pthread_create(&w->thread, NULL, view_main, w);
    if (r != 0 && w->dir >= 0)
        close(zc_steal_fd(&w->dir));
    return r;
}

void zc_view_start(struct zc_daemon *d)
{
    struct zc_view *w = calloc(1, sizeof(*w));
    struct zc_cache_stats cache;
    struct zc_error err = {0};
    if (!w)
        return;
    d->view = w;
    w->d = d;
    w->dir = -1;
    pthread_mutex_init(&w->lock, NULL);
    zc_cond_init(&w->wake);
    const char *obstacle = view_why_not(d);
    w->on = d->inherited.view;
    if (obstacle) {
        atomic_store(&w->state, obstacle);
        view_log_state(w);
        return;
    }
    obstacle = w->on ? NULL : zc_overlay_obstacle();
    if (obstacle) {
        zc_error_set(&err, -ENOTSUP, "%s", obstacle);
        view_off(w, &err);
        return;
    }
    atomic_store(&w->state, w->on ? "on" : "waits until all files are cached");
    zc_cache_get_stats(d->cache, &cache);
    if (asprintf(&w->path, "%s/%s", cache.dir, ZC_VIEW_DIR) < 0) {
        w->path = NULL;
        return;
    }
    int r = view_begin(w);
    w->began = r == 0;
    if (r == 0)
        return;
    zc_error_set(&err, -r, "%s: %s", w->path, strerror(r));
    view_off(w, &err);
}

void zc_view_end(struct zc_view *w)
{
    if (!w || w->dir < 0)
        return;
    pthread_mutex_lock(&w->lock);
    atomic_store(&w->stop, true);
    pthread_cond_signal(&w->wake);
    pthread_mutex_unlock(&w->lock);
    pthread_join(w->thread, NULL);
    close(zc_steal_fd(&w->dir));
}

void zc_view_resume(struct zc_view *w)
{
    if (!w || !w->path || !w->began)
        return;
    atomic_store(&w->stop, false);
    int r = view_begin(w);
    if (r != 0)
        zc_warn("kernel view: %s: %s", w->path, strerror(r));
}

void zc_view_free(struct zc_view *w)
{
    if (w)
        free(w->path);
    free(w);
}
