/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's part of --global-locks: the lock table, and each source's store for leases. */
#ifndef ZC_DAEMON_LOCKS_H
#define ZC_DAEMON_LOCKS_H

#include "daemon/internal.h"
#include "fs/locks/locks.h"

/* Returns true if the mount or a source of its plan has the option. That is settled when the kernel
 * mounts, and cannot change later. */
bool zc_daemon_wants_locks(const struct zc_daemon *d);
/* Creates the table if it is wanted, before any source is mounted. Returns 0 or -ENOMEM. */
int zc_daemon_locks_start(struct zc_daemon *d);

/* The functions below do nothing for a source without the option. */

/* Opens the store. Unless `lazy` is set, it tests the store, which blocks. Returns 0, or a negative
 * errno with a message; zc_lease_store_close is needed in either case. */
int zc_lease_store_open(struct zc_daemon *d, struct zc_daemon_source *s, bool lazy,
                        struct zc_error *err);
/* Adds the source to the table, before it becomes visible. Returns 0 or -ENOMEM. */
int zc_lease_store_attach(struct zc_daemon_source *s);
/* Releases the source's leases, and frees the store. */
void zc_lease_store_close(struct zc_daemon_source *s);
/* Adds the requests for leases to *out. */
void zc_lease_store_add_stats(const struct zc_daemon_source *s, struct zc_backend_stats *out);

#endif
