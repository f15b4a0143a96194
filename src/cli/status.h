/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of `zcache status` and `zcache top` that have files of their own. `v` is the status of a
 * mount. Where a screen `s` is NULL, the rows are printed at once. */
#ifndef ZC_CLI_STATUS_H
#define ZC_CLI_STATUS_H

#include "base/units.h"
#include "cli/cli.h"
#include "cli/screen.h"

/* The exit status of a report that shows a problem in the cluster, or that is incomplete. */
#define STATUS_EXIT_PROBLEM 3

/* The format of a row's label. */
#define STATUS_ROW "  %-14s"
#define status_row(...) screen_row(NULL, __VA_ARGS__)
/* These format a number or a member of a JSON object. The text is valid until the end of the block. */
#define STATUS_BYTES(n) zc_format_size((uint64_t)(n), (char[32]){0}, 32)
#define STATUS_SECONDS(n) zc_format_time((uint64_t)(n), (char[32]){0}, 32)
#define STATUS_COUNT(v, path) zc_format_count(zc_json_count(v, path), (char[32]){0}, 32)
#define STATUS_COUNTED(v, path, noun) ZC_COUNTED(zc_json_count(v, path), noun)
#define STATUS_SIZE(v, path) STATUS_BYTES(zc_json_count(v, path))
#define STATUS_TIME(v, path) STATUS_SECONDS(zc_json_real(v, path))

/* cmd_status_cluster.c */
/* Prints the response `v` to ZCACHE_CONTROL_CLUSTER as text or JSON, with the problems (`wrong`)
 * that zc_cluster_check found. Returns the exit status. */
int status_cluster_report(const struct zc_cli *c, json_t *v, json_t *wrong);

/* status_brief.c */
/* Prints one screen. `left_behind` counts the unsent files of earlier mounts. */
void status_brief_print(const json_t *v, size_t left_behind);

/* status_cached.c */
/* Runs `zcache status --cached`, with or without --cluster. Returns like a command. */
int status_cached(struct zc_cli *c);
/* Prints one entry of "paths" from the response to ZCACHE_CONTROL_CACHED. */
void status_cached_row(const json_t *row);

/* status_health.c */
/* Adds a mount's problems to an array, the most severe first. They name `mount` unless it is NULL. */
void status_find_problems(const json_t *v, const char *mount, json_t *problems);
/* These print the row "health" for such an array, or for one mount. */
void status_problems_print(struct screen *s, const json_t *problems);
void status_health_print(struct screen *s, const json_t *v);
/* Returns true if a recent response to this source did not come from its store. */
bool status_is_intercepted(const json_t *source);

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
/* Appends a line for each cause of repeated downloads, with its remedy. */
void status_redownloads_advise(const json_t *v, const char *prefix, struct zc_buf *out);
/* Prints the bytes that were downloaded again, if there are any, and what would avoid that. */
void status_redownloads_print(struct screen *s, const json_t *v);

/* status_sources.c */
/* Prints a line for each source. `s` must not be NULL. */
void status_sources_table(struct screen *s, const json_t *sources);
/* Prints the output of `zcache source list`. */
void status_sources_list(const json_t *sources);
/* Prints two rows with the requests of a mount or source. `more` ends the second. */
void status_requests_print(const char *label, const json_t *v, const char *more);

/* status_summary.c */
/* Returns the size that the cache can reach: its capacity, or less if its disk lacks the space. */
uint64_t status_cache_limit(const json_t *v);
/* Prints the remedy if the disk limits the cache. */
void status_cache_limit_print(struct screen *s, const json_t *v);
/* Prints the row "cached" with a gauge. `s` must not be NULL. */
void status_fill_print(struct screen *s, uint64_t used, uint64_t limit, uint64_t files);
/* Prints the rows "bottleneck", even if there is none, and "redownloaded". */
void status_verdict_print(struct screen *s, const json_t *v);
/* Prints the first rows of the complete status. */
void status_summary_print(const json_t *v);

/* status_rows.c */
/* Inserts a new reference to `row` in an array that descends by the number `key`, after equal rows. */
void status_insert_sorted(json_t *rows, json_t *row, const char *key);
/* Returns the bytes that the daemon itself has delivered, through FUSE and the gateways. */
double status_served_bytes(const json_t *v);
/* Returns the number of requests that a mount or source has sent to its store. */
double status_request_count(const json_t *v);
/* Returns a new object with the percentage of a status_interval that was spent on each wait. */
json_t *status_wait_shares(const json_t *interval);
void status_wait_shares_print(struct screen *s, const json_t *interval);
/* These print the row "unsent", or all rows about staged files, if there are such files. */
void status_unsent_print(struct screen *s, const json_t *v);
void status_stage_print(struct screen *s, const json_t *v);
/* These print the cached part and download rate of a file, or of each large download. */
void status_file_print(struct screen *s, const json_t *file);
void status_loading_print(struct screen *s, const json_t *v);
/* Returns true if a node is alone, although --join names others and they have not left in order. */
bool status_is_isolated(const json_t *v);
/* Prints the size of the mount's cluster, if it has one. */
void status_cluster_row(struct screen *s, const json_t *v);
/* Suggests --frozen after a day without a change. Only the user can know that none will come. */
void status_suggest_frozen(struct screen *s, const json_t *v);
/* Names --writable for each read-only source that has refused a write. */
void status_suggest_writable(struct screen *s, const json_t *v);
/* Prints a note if the kernel view hides cache hits from the counters. */
void status_kernel_view_print(struct screen *s, const json_t *v);
/* Prints a row for each entry of "pins". `share`: the numbers cover one node of a cluster. */
void status_pins_print(struct screen *s, const json_t *v, bool share);
/* Prints a row for each of the first lock files that are held, awaited or lost. */
void status_locks_print(struct screen *s, const json_t *v);
/* Prints a row for each directory rename in progress. */
void status_renames_print(struct screen *s, const json_t *v);
/* Prints a row about the symbolic links that a path or pin has skipped, if there are any. */
void status_links_print(struct screen *s, const json_t *row);
/* Prints how long applications waited for each cause. */
void status_waits_print(struct screen *s, const json_t *v);
/* Prints the bottleneck, if there is one. */
void status_bottleneck_print(struct screen *s, const json_t *v);
/* Prints the limits on concurrency and memory, by the names of their options. */
void status_limits_print(const json_t *v);
/* Prints the billable requests and the savings, followed by a newline. */
void status_cost_print(const json_t *v);

#endif
