/* SPDX-License-Identifier: Apache-2.0 */
/* The screen of `zcache top` on a terminal. */
#ifndef ZC_CLI_TOP_SCREEN_H
#define ZC_CLI_TOP_SCREEN_H

#include "cli/mounts.h"
#include "cli/screen.h"

#define TOP_HISTORY 256 /* samples */

enum top_graph {
    GRAPH_OPENS,
    GRAPH_HITS,
    GRAPH_SERVED,
    GRAPH_STORE,
    GRAPH_PEERS,
    GRAPH_UPLOADS,
    GRAPH_WAITING,
    GRAPH_N
};

/* The data that the screen shows. It starts as zeros, except for the interval. */
struct top_view {
    double interval_s;
    double history[GRAPH_N][TOP_HISTORY]; /* the newest value is last; negative if unknown */
    /* For each mount: the mount point "at", the status "now", and its status_interval "delta". */
    json_t *mounts;
    json_t *processes; /* from top_readers_sample */
    int64_t sampled_ns;
};

/* Adds a sample of the mounts, and takes a sample of the processes. */
void top_view_update(struct top_view *view, const struct zc_mounted_list *mounts);
void top_view_draw(struct screen *s, const struct top_view *view);
void top_view_free(struct top_view *view);

#endif
