/* SPDX-License-Identifier: Apache-2.0 */
/* A source's waiting for the directory renames of other mounts. */
#ifndef ZC_DAEMON_RENAME_WAIT_H
#define ZC_DAEMON_RENAME_WAIT_H

#include "daemon/internal.h"

/* If the source is an object store, adds the rename-wait layer as s->top, and sets s->rename_locks.
 * Returns 0 or -ENOMEM. */
int zc_rename_wait_wrap(struct zc_daemon_source *s);

#endif
