/* SPDX-License-Identifier: Apache-2.0 */
/* The members that a daemon contacts after a handover (zc_daemon.known_members). A cluster's only
 * seed has no other node to join, and would stay alone until one of them retried it. */
#ifndef ZC_DAEMON_REJOIN_H
#define ZC_DAEMON_REJOIN_H

#include "daemon/internal.h"

/* Takes the members from the status of the daemon that is being upgraded, because the state of
 * earlier releases has none. Blocks for at most a second, while that daemon still serves. */
void zc_rejoin_ask_predecessor(struct zc_daemon *d);
/* Saves or loads the members. */
void zc_rejoin_state(struct zc_daemon *d, struct zc_state *s);

#endif
