/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel's view: cached files without a trip to the daemon. It is for a mount whose names never
 * change: one with a snapshot, or with --kernel-view on. Once almost all of its files are cached, a
 * thread lays them out as hard links to the backing files, in a folder of the cache, and has an overlay
 * of that folder and the FUSE mount take the place of the latter. From then on it follows the cache:
 * what leaves it leaves the folder, too, and comes through the FUSE mount again.
 *
 * It is not for names that may change: the kernel remembers for ever that a name is missing in an overlay, and
 * which file a name led to. Two simpler forms do less. The tree alone, without the FUSE mount below it, loses a
 * file that leaves the cache. Layers that name each file's data by attributes (metacopy) cost several questions to
 * the daemon for each name.
 */
#include "daemon/internal.h"

#include "base/log.h"
#include "base/path.h"
#include "base/thread.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define VIEW_LOOK_NS (500 * ZC_NS_PER_MS)
#define VIEW_QUIET_NS (2 * ZC_NS_PER_S) /* nothing more is cached for so long: an epoch is over */
#define VIEW_PAUSE 20                   /* times what the last round took, between two */
#define VIEW_MOST(files) ((files) - (files) / 100) /* cached, before it begins */

struct zc_view {
    struct zc_daemon *d;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t wake;
    _Atomic bool stop;
    _Atomic(const char *) state; /* for status */
    char words[300];
    int dir;    /* the folder; -1: nobody follows the cache */
    char *path; /* its path */
    bool on, began;
};

/* Logs why there is no view, as a warning if the user has asked for one. */
static void view_tell(const struct zc_view *w)
{
    const char *why = atomic_load(&w->state);
    if (w->d->cfg->plan->o.kernel_view == ZC_ON)
        zc_warn("the daemon serves cached files itself, and not the kernel: kernel view %s", why);
    else
        zc_info("kernel view %s", why);
}

static void view_off(struct zc_view *w, const struct zc_error *err)
{
    snprintf(w->words, sizeof(w->words), "off: %.290s", err->text);
    atomic_store(&w->state, w->words);
    view_tell(w);
}

/* The folder itself becomes the mount's root. Who may not use the FUSE mount, which the kernel sees to
   there, may not enter the folder. */
static int view_dress(struct zc_view *w, const struct zc_node *root)
{
    bool all = w->d->cfg->plan->o.allow_other;
    const struct timespec at = {.tv_sec = root->mtime_ns / ZC_NS_PER_S,
                                .tv_nsec = root->mtime_ns % ZC_NS_PER_S};
    if (fchown(w->dir, all ? root->uid : geteuid(), all ? root->gid : getegid()) < 0 ||
        fchmod(w->dir, root->mode & (all ? 07777 : 0700)) < 0 ||
        futimens(w->dir, (const struct timespec[2]){at, at}) < 0)
        return -errno;
    return 0;
}

/* Most is cached, and now in the folder: the overlay comes. */
static int view_cover(struct zc_view *w, const struct zc_vfs_links *l, struct zc_error *err)
{
    int r = view_dress(w, &l->root);
    if (r < 0)
        return zc_error_set(err, r, "%s: %s", w->path, strerror(-r));
    r = zc_fuse_cover(w->d->fuse, w->path, err);
    if (r < 0)
        return r;
    w->on = true;
    atomic_store(&w->state, "on");
    zc_info("the kernel serves %llu of %llu files alone", (unsigned long long)l->linked,
            (unsigned long long)l->files);
    return 0;
}

/* The kernel finds what has changed in the folder. */
static void view_look_again(struct zc_view *w)
{
    int r = zc_fuse_look_again(w->d->fuse);
    if (r < 0)
        zc_warn("kernel view: the kernel does not look again: %s", strerror(-r));
}

/* More is cached: the folder gets it. Before the view is on it gets nothing until almost all is, since
   a link keeps the space of a file that is evicted. False: the view is given up. */
static bool view_grow(struct zc_view *w)
{
    struct zc_vfs_links l;
    struct zc_error err = {0};
    int r = w->on ? 0 : zc_vfs_link(w->d->vfs, -1, &w->stop, &l);
    if (r == 0 && !w->on && (l.linked == 0 || l.linked < VIEW_MOST(l.files)))
        return true;
    if (r == 0)
        r = zc_vfs_link(w->d->vfs, w->dir, &w->stop, &l);
    if (r == -ECANCELED || atomic_load(&w->stop))
        return true;
    if (r < 0)
        zc_error_set(&err, r, "%s: %s", w->path, strerror(-r));
    else if (w->on)
        view_look_again(w);
    else
        r = view_cover(w, &l, &err);
    if (r < 0 && !w->on)
        view_off(w, &err);
    else if (r < 0)
        zc_warn("kernel view: %s", err.text);
    return r == 0 || w->on;
}

/* Takes away links to files that have left the cache, which are their only names by then, so that their
   space comes back; or all links. The folder keeps its time. Closes fd. */
static void view_shrink(struct zc_view *w, int fd, bool all)
{
    struct stat folder, st;
    const struct dirent *e;
    DIR *in = fd < 0 || fstat(fd, &folder) < 0 ? NULL : fdopendir(fd);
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
        else if (all || (st.st_nlink == 1 && st.st_size > 0))
            gone |= unlinkat(fd, e->d_name, 0) == 0;
    }
    if (gone)
        futimens(fd, (const struct timespec[2]){folder.st_atim, folder.st_mtim});
    closedir(in);
}

static int view_folder(const struct zc_view *w)
{
    return openat(w->dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* Changes when there may be files to link: more are cached, or the store told more names. */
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
        zc_cond_wait_until(&w->wake, &w->lock, zc_now_ns() + VIEW_LOOK_NS);
    pthread_mutex_unlock(&w->lock);
}

static void *view_main(void *arg)
{
    struct zc_view *w = arg;
    uint64_t seen = 0, done = 0, evicted = 0;
    int64_t since = zc_now_ns(), next = 0;
    zc_thread_batch(true);
    for (; !atomic_load(&w->stop); view_wait(w)) {
        struct zc_cache_stats s;
        zc_cache_get_stats(w->d->cache, &s);
        int64_t now = zc_now_ns();
        uint64_t known = view_known(w, &s);
        if (known != seen) {
            seen = known;
            since = now;
        }
        bool left = w->on && s.evictions != evicted;
        bool come = seen != done && now - since >= VIEW_QUIET_NS;
        if (now < next || !(left || come))
            continue;
        evicted = s.evictions;
        if (left) {
            view_shrink(w, view_folder(w), false);
            view_look_again(w);
        }
        if (come && !view_grow(w)) {
            view_shrink(w, view_folder(w), true); /* nobody would follow the cache */
            break;
        }
        if (come)
            done = seen = view_known(w, &s);
        next = zc_now_ns() + VIEW_PAUSE * (zc_now_ns() - now);
    }
    return NULL;
}

/* Does the mount show a source twice? A file that is linked twice has one owner and mode, and keeps its
   space when it leaves the cache. */
static bool view_has_twins(struct zc_daemon *d)
{
    bool twins = false;
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (struct zc_daemon_source, a, &d->sources, link) {
        zc_list_each (struct zc_daemon_source, b, &d->sources, link)
            twins = twins || (a != b && strcmp(a->identity, b->identity) == 0);
    }
    pthread_mutex_unlock(&d->sources_lock);
    return twins;
}

/* Why this mount has none; NULL: it is to have one. */
static const char *view_why_not(struct zc_daemon *d)
{
    const struct zc_plan *p = d->cfg->plan;
    return p->o.access_log ? "off: --access-log, for which the daemon must see each open"
           : p->o.kernel_view == ZC_OFF ? "off: --kernel-view off"
           : p->o.kernel_view != ZC_ON && !zc_plan_is_single(p)
               ? "off: the mount shows several sources (--kernel-view on)"
           : p->o.kernel_view != ZC_ON && !p->s[0]->o.snapshot
               ? "off: names may change (--frozen, --snapshot, --kernel-view on)"
           : geteuid() != 0      ? "off: needs root (CAP_SYS_ADMIN)"
           : d->cfg->device >= 0 ? "off: another program made the mount"
           : p->args.context     ? "off: options of SELinux"
           : view_has_twins(d)   ? "off: the mount shows a source twice"
                                 : NULL;
}

const char *zc_view_state(const struct zc_view *w)
{
    return w ? atomic_load(&w->state) : "off: no memory";
}

bool zc_view_is_on(const struct zc_view *w)
{
    return w && w->on;
}

/* 0 or errno. */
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
    pthread_cond_init(&w->wake, NULL);
    const char *obstacle = view_why_not(d);
    w->on = d->inherited.view;
    atomic_store(&w->state, obstacle ? obstacle
                            : w->on  ? "on"
                                     : "waits until all files are cached");
    if (obstacle) {
        view_tell(w);
        return;
    }
    zc_cache_get_stats(d->cache, &cache);
    if (asprintf(&w->path, "%s/%s", cache.dir, ZC_VIEW_FOLDER) < 0) {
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

void zc_view_again(struct zc_view *w)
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
