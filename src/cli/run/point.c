/* SPDX-License-Identifier: Apache-2.0 */
/* The hold on the mount of `zcache run`, through a descriptor of its root. */
#include "cli/run/point.h"

#include "base/mountinfo.h"
#include "control/client/mntinfo.h"

#include <fcntl.h>

void run_point_hold(struct run_point *p, const char *point)
{
    p->mount = open(point, O_PATH | O_CLOEXEC);
}

void run_point_release(struct run_point *p)
{
    if (p->mount >= 0)
        close(zc_steal_fd(&p->mount));
}

bool run_point_is_detached(const struct run_point *p)
{
    zc_automnts struct zc_mnts mnts = {0};
    uint64_t id = zc_mountinfo_id(p->mount);
    if (id == 0 || zc_mnts_read(&mnts, NULL) < 0)
        return false;
    for (size_t i = 0; i < mnts.n; i++) {
        if (mnts.m[i].id == id)
            return false;
    }
    return true;
}
