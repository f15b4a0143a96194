/* SPDX-License-Identifier: Apache-2.0 */
/* During an upgrade two daemons have the table of the cache and the names of folders, and a file in memory
   has what is handed on: at most as much again. On a machine that has no memory for that, the kernel would
   end one of them, or the job that reads. */
#include "daemon/internal.h"

#include "base/proc.h"
#include "base/units.h"
#include "options/mountopts.h"

#include <errno.h>

int zc_upgrade_memory(struct zc_error *err)
{
    char has[24], needs[24];
    uint64_t own = zc_proc_number("/proc/self/status", "RssAnon") * ZC_KIB;
    uint64_t left = zc_proc_number("/proc/meminfo", "MemAvailable") * ZC_KIB,
             limit = zc_cgroup_memory();
    zc_format_size(2 * own, needs, sizeof(needs));
    if (left && left < 2 * own)
        return zc_error_set(err, -ENOMEM,
                            "the machine has %s of memory left, and an upgrade needs up to %s: "
                            "try again later, or unmount and mount again",
                            zc_format_size(left, has, sizeof(has)), needs);
    if (limit && limit / 3 < own)
        return zc_error_set(err, -ENOMEM,
                            "the limit of %s for the memory of its control group is too small: an "
                            "upgrade needs up to %s beside the daemon; unmount and mount again",
                            zc_format_size(limit, has, sizeof(has)), needs);
    return 0;
}
