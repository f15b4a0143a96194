/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's kernel views, in which the kernel opens the cached files of frozen sources without
 * the daemon. A view that cannot be set up is no error; its status gives the reason. */
#ifndef ZC_DAEMON_KERNEL_VIEW_H
#define ZC_DAEMON_KERNEL_VIEW_H

#include "daemon/internal.h"

static inline bool zc_source_is_frozen(const struct zc_daemon_source *s)
{
    return s->plan->o.frozen || s->plan->o.snapshot;
}

/* Creates d->views before the FUSE mount exists. May wait for the stores. Returns 0 or -ENOMEM. */
int zc_views_prepare(struct zc_daemon *d);
/* Mounts or takes over the overlays, once this daemon owns the mount. */
void zc_views_start(struct zc_daemon *d);
/* Suspend and resume the upkeep, for a handover. */
void zc_views_pause(struct zc_daemon *d);
void zc_views_resume(struct zc_daemon *d);
/* zc_views_stop precedes the shutdown of the vfs, and zc_views_free follows zc_cache_close. */
void zc_views_stop(struct zc_daemon *d);
void zc_views_free(struct zc_daemon *d);

/* Returns -EBUSY with a message if no source can be added or removed. */
int zc_views_check_change(struct zc_daemon *d, struct zc_error *err);
/* Must be called after a source was marked as leaving, and before it leaves the vfs. Without
 * `force`, returns -EBUSY with a message while its view is in use. */
int zc_views_check_removal(struct zc_daemon *d, const struct zc_daemon_source *s, bool force,
                           struct zc_error *err);
/* Follows the addition or removal of a frozen source. */
void zc_views_update(struct zc_daemon *d);

/* These return the status text of a source and of the mount. */
json_t *zc_views_source_status(struct zc_daemon *d, const struct zc_daemon_source *s);
json_t *zc_views_status(struct zc_daemon *d);

#endif
