/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The progress of a new daemon while it loads the cache index and the saved state.
 *
 * Progress is the CPU time of its main thread, and of the child that rebuilds an index. It is read
 * from /proc, so that a rollback to any release gets the time that it needs. A daemon that is
 * blocked uses no CPU time, and one that loops exhausts a budget in proportion to its files.
 */
#ifndef ZC_DAEMON_LOAD_PROGRESS_H
#define ZC_DAEMON_LOAD_PROGRESS_H

#include "base/base.h"

#include <sys/types.h>

struct zc_load_progress {
    pid_t group;                /* the new daemon's process group; 0 if there is no new daemon */
    int64_t budget_ns, used_ns; /* CPU time */
    int64_t sampled_ns;
};

/* Sets the budget for loading this many cached files and names. It is at least `base_ns`. */
void zc_load_progress_begin(struct zc_load_progress *p, int64_t base_ns, uint64_t files);
/* Returns true if the daemon has made progress since the last sample. It may be called often. */
bool zc_load_progress_sample(struct zc_load_progress *p);

#endif
