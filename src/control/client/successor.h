/* SPDX-License-Identifier: Apache-2.0 */
/* The search for a daemon that has taken a mount over, in an upgrade or from the keeper. */
#ifndef ZC_CLIENT_SUCCESSOR_H
#define ZC_CLIENT_SUCCESSOR_H

#include "base/json.h"
#include "control/client/mntinfo.h"

struct zc_successor {
    char *socket; /* may lie in another directory than the previous daemon's, as after a logout */
    pid_t pid;    /* this and `pidfd` are as from zc_client_pid */
    int pidfd;
    json_t *status;
};
void zc_successor_clear(struct zc_successor *s);
#define zc_autosuccessor __attribute__((cleanup(zc_successor_clear)))

/* Returns true if another daemon has taken the mount over from the process `pid`. The mount table may
 * predate an unmount. While that process hands over or no daemon answers, it waits for up to
 * `wait_ns`. Unless `out` is NULL, it always initializes *out, which the caller clears. */
bool zc_successor_find(const struct zc_mnts *mnts, const struct zc_mnt *mnt, pid_t pid,
                       int64_t wait_ns, struct zc_successor *out);

#endif
