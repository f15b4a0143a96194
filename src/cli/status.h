/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of `zcache status` and `zcache top` that have files of their own. */
#ifndef ZC_CLI_STATUS_H
#define ZC_CLI_STATUS_H

#include "base/units.h"
#include "cli/cli.h"

/* The exit status of a report that shows a problem in the cluster, or that is incomplete. */
#define STATUS_EXIT_PROBLEM 3

/* The format of a row's label. */
#define STATUS_ROW "  %-14s"
/* These format a member of a JSON object. The text is valid until the end of the block. */
#define STATUS_COUNT(v, path) zc_format_count(zc_json_count(v, path), (char[32]){0}, 32)
#define STATUS_SIZE(v, path) zc_format_size(zc_json_count(v, path), (char[32]){0}, 32)

/* cmd_status_cluster.c */
/* Prints the response `v` to ZCACHE_CONTROL_CLUSTER as text or JSON, with the problems (`wrong`)
 * that zc_cluster_check found. Returns the exit status. */
int status_cluster_report(const struct zc_cli *c, json_t *v, json_t *wrong);

/* status_cached.c */
/* Runs `zcache status --cached`, with or without --cluster. Returns like a command. */
int status_cached(struct zc_cli *c);
/* Prints one entry of "paths" from the response to ZCACHE_CONTROL_CACHED. */
void status_cached_row(const json_t *row);

/* status_interval.c */
/* Returns a copy of the status `now` whose counters cover only the time since the status `before`,
 * or NULL if memory is exhausted. It has two more members: "interval_s", and "incomplete", a list
 * of messages about activity that the counters miss. If `before` is NULL, the interval begins with
 * the daemon's start. */
json_t *status_interval(const json_t *now, const json_t *before);
/* Prints the difference between the status `now` and the one in the file c->since. Both are of a
 * mount, or with c->cluster of a cluster. Returns like a command. */
int status_since(struct zc_cli *c, const json_t *now);

/* status_redownloads.c */
/* Prints the bytes that were downloaded again, if there are any, and what would avoid that. */
void status_redownloads_print(const json_t *v);

/* status_summary.c */
void status_summary_print(const json_t *v);

/* status_rows.c */
/* Returns the width of the terminal, or INT_MAX if the standard output is not a terminal. */
int status_columns(void);
/* Prints a row with a label, and wraps its text at that width. */
void status_row(const char *label, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Prints a note if the kernel view hides cache hits from the counters. */
void status_kernel_view_print(const json_t *v);
/* Prints a row for each entry of "pins". `share`: the numbers cover one node of a cluster. */
void status_pins_print(const json_t *v, bool share);
/* Prints a row for each of the first lock files that are held, awaited or lost. */
void status_locks_print(const json_t *v);
/* Prints a row for each directory rename in progress. */
void status_renames_print(const json_t *v);
/* Prints a row about the symbolic links that a path or pin has skipped, if there are any. */
void status_links_print(const json_t *row);
/* Prints how long applications waited for each cause. */
void status_waits_print(const json_t *v);
/* Prints the bottleneck, if there is one. */
void status_bottleneck_print(const json_t *v);
/* Prints the limits on concurrency and memory, by the names of their options. */
void status_limits_print(const json_t *v);
/* Prints the billable requests and the savings, followed by a newline. */
void status_cost_print(const json_t *v);

#endif
