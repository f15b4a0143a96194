/* SPDX-License-Identifier: Apache-2.0 */
/* The control operation behind `zcache locate`; include/zcache/control.h describes its response. */
#ifndef ZC_DAEMON_LOCATE_H
#define ZC_DAEMON_LOCATE_H

#include "daemon/internal.h"

/* Blocks while names that are not cached are looked up in the store. */
zc_ctl_fn zc_daemon_locate;

#endif
