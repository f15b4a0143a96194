/* SPDX-License-Identifier: Apache-2.0 */
/* Deferred deletion of the layers of removed sources. An inotify watch reports the end of an overlay
 * without keeping it alive. */
#include "daemon/view/retired_layers.h"

#include "base/buf.h"
#include "data/cache/view/view.h"
#include "fs/fuse/overlay.h"

#include <sys/inotify.h>

struct watched_overlay {
    int watch;
    bool ended;
    int64_t id; /* of its retired layers; 0 while its source exists */
};

static struct watched_overlay *retired_find(struct retired_layers *all, int watch)
{
    for (size_t i = 0; i < all->n; i++) {
        if (all->overlays[i].watch == watch)
            return &all->overlays[i];
    }
    return NULL;
}

int retired_layers_watch(struct retired_layers *all, struct zc_daemon *d, const char *at)
{
    if (all->inotify < 0)
        all->inotify = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    int watch = zc_overlay_watch(d->fuse, at, all->inotify);
    if (watch >= 0 && zc_grow(all->overlays, all->cap, all->n + 1))
        all->overlays[all->n++] = (struct watched_overlay){.watch = watch};
    return watch;
}

void retired_layers_add(struct retired_layers *all, struct zc_daemon *d, const char *at, int watch)
{
    struct watched_overlay *overlay = retired_find(all, watch);
    int64_t id = zc_wall_ns();
    zc_cache_view_retire(d->cache, at, id);
    if (overlay)
        overlay->id = id;
}

void retired_layers_purge(struct retired_layers *all, struct zc_daemon *d)
{
    struct inotify_event event; /* these events have no name */
    while (all->n && read(all->inotify, &event, sizeof(event)) == sizeof(event)) {
        struct watched_overlay *overlay = retired_find(all, event.wd);
        if (overlay && event.mask & IN_UNMOUNT)
            overlay->ended = true;
    }
    for (size_t i = all->n; i-- > 0;) {
        if (!all->overlays[i].ended || !all->overlays[i].id)
            continue;
        zc_cache_view_purge(d->cache, all->overlays[i].id);
        all->overlays[i] = all->overlays[--all->n];
    }
}

void retired_layers_free(struct retired_layers *all)
{
    if (all->inotify >= 0)
        close(all->inotify);
    free(all->overlays);
}
