/* SPDX-License-Identifier: Apache-2.0 */
/* The members that a daemon contacts after a handover (zc_daemon.known_members). A cluster's only
 * seed has no other node to join, and would stay alone until one of them retried it. */
#ifndef ZC_DAEMON_REJOIN_H
#define ZC_DAEMON_REJOIN_H

#include "daemon/internal.h"

/* Saves or loads the members. */
void zc_rejoin_state(struct zc_daemon *d, struct zc_state *s);

#endif
