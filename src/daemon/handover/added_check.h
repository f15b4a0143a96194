/* SPDX-License-Identifier: Apache-2.0 */
/* The check, before an upgrade, that the new program supports the sources that were added. */
#ifndef ZC_DAEMON_ADDED_CHECK_H
#define ZC_DAEMON_ADDED_CHECK_H

#include "daemon/internal.h"

/* Returns 0, or a negative errno with a message that names a source which `program` would drop.
 * Blocks for up to timeout_ns. The caller holds d->changing, so the list of sources is stable. */
int zc_upgrade_check_added(struct zc_daemon *d, const char *program, int64_t timeout_ns,
                           struct zc_error *err);

#endif
