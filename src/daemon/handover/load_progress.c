/* SPDX-License-Identifier: Apache-2.0 */
/* The measurement of a new daemon's progress. */
#include "daemon/handover/load_progress.h"

#include "base/proc.h"

#define SAMPLE_NS (500 * ZC_NS_PER_MS)
#define BUDGET_NS_PER_FILE 50000 /* covers a rebuild of the index and a stat of each file */

/* Other threads do not count, because their timers keep running while the main thread is stuck. */
static int64_t main_thread_cpu_ns(pid_t pid)
{
    struct zc_proc_stat stat;
    zc_proc_stat_read(&stat, "/proc/%d/task/%d/stat", (int)pid, (int)pid);
    return (int64_t)stat.cpu_ticks * (ZC_NS_PER_S / sysconf(_SC_CLK_TCK));
}

void zc_load_progress_begin(struct zc_load_progress *p, int64_t base_ns, uint64_t files)
{
    p->budget_ns = base_ns + (int64_t)files * BUDGET_NS_PER_FILE;
    p->sampled_ns = zc_now_ns();
}

bool zc_load_progress_sample(struct zc_load_progress *p)
{
    if (!p->group || p->used_ns >= p->budget_ns || zc_now_ns() - p->sampled_ns < SAMPLE_NS)
        return false;
    int64_t before = p->used_ns;
    p->used_ns = 0;
    DIR *all = opendir("/proc");
    for (pid_t pid; (pid = zc_proc_next(&all));) {
        if (getpgid(pid) == p->group)
            p->used_ns += main_thread_cpu_ns(pid);
    }
    p->sampled_ns = zc_now_ns();
    return p->used_ns != before; /* the sum falls when a child exits */
}
