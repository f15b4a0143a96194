/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide warming, in which each node fetches the data that it owns. The node that receives
 * the command is the coordinator: it warms its own share and starts jobs on the other nodes.
 *
 * A remote job uses three calls: warm-start {"paths","parallel","division"} -> {"job","ring"};
 * warm-poll {"job"} -> progress and "ring"; and warm-end {"job"}. A job that is not polled for a
 * minute is cancelled. "division" is present only if some nodes lack the sources (warm_share.h).
 */
#ifndef ZC_FLEET_WARM_H
#define ZC_FLEET_WARM_H

#include "control/fleet/calls.h"
#include "fs/vfs/vfs.h"

/* ------------------------------------------------------------------ the coordinator */

/* A warm job as one node sees it. The members after `owned` are as for zc_warm_start. */
struct zc_warm_request {
    struct zc_vfs *vfs;
    struct zc_warm_part owned; /* selects the pieces that this node owns */
    const char *const *paths;
    size_t n;
    unsigned parallel, mark;
};

struct zc_cluster_warm;
/* Starts the job on all nodes that have its sources, which blocks for a few seconds at most. The
 * request is copied. */
int zc_cluster_warm_start(const struct zc_calls *calls, const struct zc_warm_request *req,
                          struct zc_cluster_warm **out);
/* Like zc_warm_poll, but reports the combined progress of all nodes. A node that stops responding
 * counts as a failure. */
void zc_cluster_warm_poll(struct zc_cluster_warm *w, int timeout_ms, struct zc_warm_stats *out);
void zc_cluster_warm_end(struct zc_cluster_warm *w);

/* Adds a job's counters to the totals in `to`, keeping the first error. */
void zc_warm_add(struct zc_warm_stats *to, const struct zc_warm_stats *s);
/* These convert a job's progress to and from JSON. */
json_t *zc_warm_json(const struct zc_warm_stats *s);
void zc_warm_unjson(const json_t *v, struct zc_warm_stats *out);

/* Adds "followed_links", "skipped_links" and "first_skipped_link" to an object, and returns it. */
json_t *zc_links_json(json_t *to, const struct zc_link_stats *s);
void zc_links_unjson(const json_t *v, struct zc_link_stats *out);

/* Converts a ring digest to the value of "ring" in the responses to warm-start and warm-poll. */
static inline json_int_t zc_warm_ring(uint64_t digest)
{
    return (json_int_t)(digest >> 1);
}

/* ------------------------------------------------------------------ the other nodes */

/* A remote job stops fetching if its coordinator does not poll it for this long. */
#define ZC_WARM_SILENCE_NS (60 * ZC_NS_PER_S)

struct zc_warm_jobs;
struct zc_warm_jobs *zc_warm_jobs_new(void);
/* Cancels all jobs and frees the table. No other call may be in progress. */
void zc_warm_jobs_free(struct zc_warm_jobs *j);
/* Starts this node's share of a job for a remote coordinator, and returns {"job": ...}, or NULL
 * with a message. `division` may be NULL. */
json_t *zc_warm_jobs_start(struct zc_warm_jobs *j, struct zc_cluster *cluster,
                           const struct zc_warm_request *req, const json_t *division,
                           struct zc_error *err);
/* Returns the progress of the job named in the request {"job"}, or NULL with a message if there is
 * no such job. */
json_t *zc_warm_jobs_poll(struct zc_warm_jobs *j, const json_t *req, struct zc_error *err);
json_t *zc_warm_jobs_end(struct zc_warm_jobs *j, const json_t *req, struct zc_error *err);

#endif
