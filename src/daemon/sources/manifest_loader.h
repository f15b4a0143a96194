/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The manifest loader, a backend wrapper that completes a source's manifest (backend/manifest.h) on a
 * thread of its own: from the cache, then from other nodes or the store.
 *
 * Requests wait for as long as the manifest grows. After a failure, the next request starts another
 * attempt. The functions do nothing for a source without a manifest.
 */
#ifndef ZC_DAEMON_MANIFEST_LOADER_H
#define ZC_DAEMON_MANIFEST_LOADER_H

#include "daemon/internal.h"

/* Lists a probed source's store before the cache and the cluster exist, and blocks. The loader
 * stores the pages later. Returns 0, or a negative errno with a message. */
int zc_manifest_preload(struct zc_daemon_source *s, struct zc_error *err);
/* Returns the principal for which the cache gets the manifest, or 0 if it is unknown. */
uint64_t zc_manifest_loader_principal(const struct zc_daemon_source *s);
/* Wraps s->be, which must include the retry wrapper. Returns 0 or -ENOMEM. */
int zc_manifest_loader_wrap(struct zc_daemon *d, struct zc_daemon_source *s);
/* Starts loading. Call it once other nodes can see the source. */
void zc_manifest_loader_start(struct zc_daemon_source *s);
/* Blocks until the manifest is complete. A source of the plan reports progress to the mount command,
 * and waits for the store's rate limit; an added source fails with -EAGAIN instead. Returns 0, or a
 * negative errno with a message. */
int zc_manifest_loader_wait(struct zc_daemon_source *s, struct zc_error *err);
/* Ends the thread, and blocks. Call it at least once before the source, the cache or the cluster is
 * freed. */
void zc_manifest_loader_stop(struct zc_daemon_source *s);

#endif
