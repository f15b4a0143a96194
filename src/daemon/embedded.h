/* SPDX-License-Identifier: Apache-2.0 */
/* A daemon inside the calling process, for `zcache doctor --thorough` and `zcache staged`. It has
 * the modules of a mount from the open files down to the store, but no FUSE session, control socket,
 * gateway or signal handling. A process may have several. */
#ifndef ZC_DAEMON_EMBEDDED_H
#define ZC_DAEMON_EMBEDDED_H

#include "daemon/daemon.h"

struct zc_embedded {
    struct zc_daemon *daemon; /* owns the other members */
    struct zc_files *files;
    struct zc_vfs *vfs;
    struct zc_stage *stage; /* NULL if the source is read-only */
    struct zc_backend *be;  /* the source, with all of its layers; NULL if there is none */
};

/* Probes the store and starts the modules, which blocks. `cfg` must describe a server with at
 * most one source, and outlive the daemon. Returns 0, or a negative errno with a message. */
int zc_embedded_start(const struct zc_daemon_config *cfg, struct zc_embedded *out,
                      struct zc_error *err);
/* Waits for the uploads as an unmount does, and frees the daemon. Does nothing if *e is zeroed. */
void zc_embedded_stop(struct zc_embedded *e);

#endif
