/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The refusal to take a mount over from a release before ZC_OLDEST_RELEASE. Both functions return 0,
 * or ZC_RELEASE_REFUSED with a message that names the remedies.
 */
#ifndef ZC_DAEMON_RELEASE_CHECK_H
#define ZC_DAEMON_RELEASE_CHECK_H

#include "daemon/internal.h"

#include <errno.h>

#define ZC_RELEASE_REFUSED (-EPROTONOSUPPORT)

/* Asks the daemon that has begun an upgrade for its release, while that daemon still serves. Blocks
 * for a few seconds at most. Without an answer, zc_release_check_state decides alone. */
int zc_release_check_daemon(const struct zc_daemon *d, struct zc_error *err);
/* Checks the inherited record and state, before any module has loaded its part. */
int zc_release_check_state(struct zc_daemon *d, struct zc_error *err);

#endif
