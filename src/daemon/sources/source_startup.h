/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sources with which a daemon starts. A new mount has those of its plan. A daemon that takes a
 * mount over also applies the source record (source_record.h). The daemon's main thread calls these
 * functions in order. They block, and return 0 or a negative errno with a message.
 */
#ifndef ZC_DAEMON_SOURCE_STARTUP_H
#define ZC_DAEMON_SOURCE_STARTUP_H

#include "daemon/internal.h"

/* Opens the sources into d->opened, and sets d->name and d->configured_sources. */
int zc_daemon_sources_open(struct zc_daemon *d, struct zc_error *err);
/* Call it if the keeper did not hand its mount over after all. Discards the sources from the
 * record, and probes those of the plan as for any new mount. */
int zc_daemon_sources_reopen(struct zc_daemon *d, struct zc_error *err);
/* Adds the opened sources to the vfs. */
int zc_daemon_sources_mount(struct zc_daemon *d, struct zc_error *err);
/* Closes the opened sources that were not mounted. */
void zc_daemon_sources_close_opened(struct zc_daemon *d);

#endif
