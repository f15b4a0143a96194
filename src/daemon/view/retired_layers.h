/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The layers of removed sources' kernel views. A bind mount or a working directory can keep such an
 * overlay alive, so its directories are deleted only after the kernel has reported its end. Without
 * that report, they stay as long as the mount.
 *
 * The caller serializes the calls, which block on disk I/O.
 */
#ifndef ZC_DAEMON_RETIRED_LAYERS_H
#define ZC_DAEMON_RETIRED_LAYERS_H

#include "daemon/internal.h"

struct retired_layers {
    int inotify; /* initially -1 */
    struct watched_overlay *overlays;
    size_t n, cap;
};

/* Starts to watch the mounted overlay of the source at `at`. Returns a handle, or -1. */
int retired_layers_watch(struct retired_layers *all, struct zc_daemon *d, const char *at);
/* Retires the layers of a removed source, whose overlay has the handle `watch`. */
void retired_layers_add(struct retired_layers *all, struct zc_daemon *d, const char *at, int watch);
/* Deletes the retired layers whose overlays have ended. */
void retired_layers_purge(struct retired_layers *all, struct zc_daemon *d);
void retired_layers_free(struct retired_layers *all);

#endif
