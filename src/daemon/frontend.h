/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's front end: the FUSE session of a mount, or its counterpart in a server, which has no
 * mount (`zcache serve`). Each function does what the function of fs/fuse/fuse.h with the same verb
 * does, under the same rules. */
#ifndef ZC_DAEMON_FRONTEND_H
#define ZC_DAEMON_FRONTEND_H

#include "daemon/internal.h"

/* The status text of the features that need a mount. */
#define ZC_FRONTEND_NO_MOUNT "off: a server has no mount"

/* Sets d->fuse or d->server. `state` is the previous daemon's, or NULL. Returns 0, or negative
 * errno with a message. */
int zc_frontend_start(struct zc_daemon *d, struct zc_state *state, struct zc_error *err);
int zc_frontend_loop(struct zc_daemon *d);
void zc_frontend_exit(struct zc_daemon *d);
struct zc_files *zc_frontend_files(struct zc_daemon *d);
void zc_frontend_get_stats(struct zc_daemon *d, struct zc_fuse_stats *out);

/* These do nothing if the front end has not started. */
bool zc_frontend_wait_for_invalidations(struct zc_daemon *d, int64_t wait_ns);
void zc_frontend_stop(struct zc_daemon *d);
void zc_frontend_free(struct zc_daemon *d);

#endif
