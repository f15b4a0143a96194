/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A warm request without "cluster", which caches whole files on this node.
 *
 * A pod's request ("confined") shares the cache with other tenants. It therefore lists all its files
 * first, and downloads none if they do not fit.
 *
 * Threads: one at a time for each warm-up.
 */
#ifndef ZC_DAEMON_LOCAL_WARM_H
#define ZC_DAEMON_LOCAL_WARM_H

#include "daemon/ctl_body.h"
#include "daemon/internal.h"

struct zc_local_warm;

/* Returns 0 or a negative errno. The request need not outlive the call. */
int zc_local_warm_start(struct zc_daemon *d, const struct zc_ctl_body *req,
                        struct zc_local_warm **out);
/* These block like zc_warm_poll and zc_warm_end. */
void zc_local_warm_poll(struct zc_local_warm *w, int timeout_ms, struct zc_warm_stats *out);
void zc_local_warm_end(struct zc_local_warm *w);

#endif
