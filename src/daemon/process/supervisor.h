/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's connection to its supervisor, the `zcache run` command that has started it. The main
 * thread calls these functions, which do nothing in a daemon without a supervisor. */
#ifndef ZC_DAEMON_SUPERVISOR_H
#define ZC_DAEMON_SUPERVISOR_H

#include "base/error.h"

struct zc_daemon;

/* Connects, and stops the daemon once the supervisor closes its end. Call it after zc_signals_start.
 * Returns 0, or a negative errno with a message. */
int zc_supervisor_start(struct zc_daemon *d, struct zc_error *err);
/* Sends the mount point, and the staging directory if there is one. */
void zc_supervisor_send_paths(struct zc_daemon *d);
/* Sends the final counters. Call it after the last upload, or after a handover. */
void zc_supervisor_send_counters(struct zc_daemon *d);
/* Reports that the staging directory is final, and frees the connection's state. The socket stays
 * open, so that the supervisor sees the exit of the process. */
void zc_supervisor_end(struct zc_daemon *d);

#endif
