/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of programs that copy from a kernel view.
 *
 * A file gets another inode number when it enters or leaves the view, and so do some directories at
 * each flush. cp, rsync and tar compare these numbers or the ctime between two system calls, and fail
 * if they differ. Links and flushes therefore wait for them, but evictions do not. A wrong guess leaves
 * cached files to the daemon for longer.
 */
#include "fs/vfs/internal.h"

#include "base/proc.h"

#include <string.h>

#define COPIER_IDLE_NS (600 * ZC_NS_PER_S) /* after which a copier without requests is ignored */

void zc_vfs_views_note_caller(struct zc_vfs *v, pid_t pid)
{
    _Atomic pid_t *caller = &v->views.callers[(unsigned)pid % VIEW_CALLERS];
    if (v->views.all && *caller != pid) /* most calls leave the cache line shared */
        *caller = pid;
}

static bool is_copier(pid_t pid)
{
    static const char *const names[] = {"cp\n", "install\n", "rsync\n", "tar\n", "gtar\n"};
    zc_autofree char *name = zc_proc_text("/proc/%d/comm", (int)pid);
    for (size_t i = 0; name && i < ZC_ARRAY_SIZE(names); i++) {
        if (strcmp(name, names[i]) == 0)
            return true;
    }
    return false;
}

bool view_copier_runs(struct zc_vfs *v)
{
    int64_t now = zc_now_ns();
    bool runs = false;
    for (size_t i = 0; i < VIEW_CALLERS; i++) {
        struct view_copier *known = &v->views.copiers[i];
        pid_t pid = atomic_exchange(&v->views.callers[i], 0);
        if (pid && is_copier(pid))
            *known = (struct view_copier){pid, now};
        else if (known->pid && (now - known->seen_ns > COPIER_IDLE_NS || !is_copier(known->pid)))
            known->pid = 0;
        runs = runs || known->pid;
    }
    return runs;
}
