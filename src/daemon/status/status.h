/* SPDX-License-Identifier: Apache-2.0 */
/* Status document: the JSON that `zcache status` shows. Statistics appear in it automatically,
 * because each module declares them in a table (base/stat.h). All other members are named in
 * status.c. A member's name ends with its unit, such as _bytes or _s. */
#ifndef ZC_DAEMON_STATUS_H
#define ZC_DAEMON_STATUS_H

#include "base/stat.h"
#include "base/wait.h"
#include <jansson.h>

struct zc_daemon;
struct zc_mount_opts;

/* A table of statistics, and the name of the JSON object that contains them. zc_status_groups lists
 * all of them and ends with an entry whose name is NULL. */
struct zc_status_group {
    const char *name;
    const struct zc_stat_table *table;
};
extern const struct zc_status_group zc_status_groups[];

/* Adds the statistics in the struct `stats` to the JSON object `to`, and returns `to`. If `stats`
 * is NULL, all values are 0. */
json_t *zc_status_add_stats(json_t *to, const struct zc_stat_table *t, const void *stats);

/* Returns a latency histogram as a new object: {"counts": [samples per bucket], "sum_s": total
 * seconds}. */
json_t *zc_status_hist(const struct zc_hist *h);

/* A cause for which applications wait. zc_wait_causes lists all of them and ends with an entry
 * whose name is NULL. */
struct zc_wait_cause {
    const char *name; /* the member of the JSON object "waits" */
    const char *text; /* reads well after "waited for" */
    size_t offset;    /* of its clock in struct zc_waits */
};
extern const struct zc_wait_cause zc_wait_causes[];

/* Returns the object "waits" of the status. If `waits` is NULL, all values are 0. */
json_t *zc_status_waits(struct zc_waits *waits);
/* Returns the object "bottleneck" for the status `v`, whose counters cover `period_s` seconds. */
json_t *zc_status_bottleneck(const json_t *v, double period_s);
/* Adds to a node's status in a cluster the members from which `zcache status --since` computes
 * costs: "instance", "backend", "cost", "waits", and an abridged "sources". */
void zc_daemon_add_costs(struct zc_daemon *d, json_t *to);

/* The commit that this binary was built from, or "" if it is unknown. */
const char *zc_daemon_commit(void);
const char *zc_daemon_release(void);

/* Why a daemon that is started like this process cannot inspect some of the processes that may
   write to its mount, and how to change that. Both members are NULL if it can inspect all. */
struct zc_hidden_writers {
    const char *cause, *remedy;
};
struct zc_hidden_writers zc_daemon_hidden_writers(const struct zc_mount_opts *o);
/* The consequence, for messages. It follows the cause. */
#define ZC_HIDDEN_WRITERS_COST                                                                     \
    "if such a process is killed while it overwrites a file, the incomplete file replaces the "    \
    "good one"

/* These return new references: the whole status document, and the array of sources within it. */
json_t *zc_daemon_status_json(struct zc_daemon *d);
json_t *zc_daemon_sources_json(struct zc_daemon *d);

/* The reason in the status of a kernel view whose layers have lost a directory. */
#define ZC_VIEW_DAMAGED "another process has removed the cache or a part of it"

#endif
