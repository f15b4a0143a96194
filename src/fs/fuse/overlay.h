/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The overlayfs mounts of the kernel view (docs/design/kernel-view.md). An overlay of the whole
 * mount takes the place of the FUSE mount. An overlay of one source is mounted on its directory.
 *
 * These functions may send requests to the FUSE session, which must be serving. The caller
 * serializes the calls for one overlay.
 */
#ifndef ZC_FUSE_OVERLAY_H
#define ZC_FUSE_OVERLAY_H

#include "fs/fuse/fuse.h"

/* Creates a detached overlay of two directories on the directory `at` of the mount. Returns its
 * descriptor, or a negative errno with a message. */
int zc_overlay_create(struct zc_fuse *f, const char *at, int directories, int links,
                      struct zc_error *err);
/* Mounts a detached overlay; the caller then closes it. Before Linux 6.5, the mount point is empty
 * for a moment, so that is refused if the mount may be `in_use`. */
int zc_overlay_attach(struct zc_fuse *f, const char *at, int overlay, bool in_use);
/* Returns a detached copy of the mounted overlay, or a negative errno. */
int zc_overlay_clone(struct zc_fuse *f, const char *at);
/* Uncovers the FUSE mount, and returns a detached copy of the overlay or a negative errno. */
int zc_overlay_detach(struct zc_fuse *f, const char *at);
/* Adds a watch to an inotify instance, which gets IN_UNMOUNT once the overlay at `at` has no mount
 * and no user anywhere. Returns the watch descriptor, or -1. */
int zc_overlay_watch(struct zc_fuse *f, const char *at, int inotify);
/* Returns the device number of the FUSE file system below the overlays. */
dev_t zc_overlay_lower_device(const struct zc_fuse *f);
/* Returns true if a process uses the overlay of a source at its own mount point. */
bool zc_overlay_is_busy(struct zc_fuse *f, const char *at);

/* Returns a descriptor for zc_overlay_flush, or a negative errno if no overlay is mounted at `at`.
 * It does not make the mount busy, but the FUSE session cannot end while it is open. */
int zc_overlay_open(struct zc_fuse *f, const char *at);
/* Makes the kernel drop the overlay's cached lookups that are not in use. Sends no request. */
int zc_overlay_flush(int control);
/* Tries the same for the FUSE mount. */
void zc_overlay_flush_fuse(struct zc_fuse *f);

/* point.c: Returns true while the mount or a bind mount of it exists in this mount namespace. */
bool zc_fuse_is_mounted(struct zc_fuse *f);
/* Returns true if an overlay has taken the place of the FUSE mount. If `root` is not NULL, it
 * receives a new descriptor of the FUSE mount for the next daemon, or -1. */
bool zc_fuse_is_covered(struct zc_fuse *f, int *root);
/* Closes the descriptor of a covered FUSE mount, so that the session ends with the overlay. */
void zc_fuse_release_covered(struct zc_fuse *f);

#endif
