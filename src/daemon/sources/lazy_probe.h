/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lazy probe wrapper, for a source that must be mounted before its store has responded.
 *
 * The first request starts the store's probe on a thread of its own, and requests wait until it
 * ends. If it fails, they fail with its message, and a later request starts another probe. Once a
 * probe has succeeded, requests go straight to the store.
 */
#ifndef ZC_DAEMON_LAZY_PROBE_H
#define ZC_DAEMON_LAZY_PROBE_H

#include "backend/backend.h"

struct zc_net;

/* Wraps a store that has not been probed. `net` is the store's network, which nothing else may use.
 * zc_backend_probe may be called on the wrapper only before the first request. Returns 0 or
 * -ENOMEM. */
int zc_lazy_probe_new(struct zc_backend *store, struct zc_net *net, struct zc_backend **out);
/* Aborts a running probe by stopping the network, and waits for it. Call it after the last request
 * has ended and before zc_backend_free. */
void zc_lazy_probe_stop(struct zc_backend *wrapper);

#endif
