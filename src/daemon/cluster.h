/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon as a cluster node: joining and leaving, calls to other nodes' daemons, and the
 * handling of their calls. */
#ifndef ZC_DAEMON_CLUSTER_H
#define ZC_DAEMON_CLUSTER_H

#include "control/fleet/warm.h"
#include "daemon/internal.h"

/* Starts the cluster node if --join or --bind is set. Call it after the cache and the fetcher have
 * been created. */
int zc_daemon_cluster_start(struct zc_daemon *d, struct zc_error *err);
/* Invalidates all metadata taken over from the previous daemon, because this daemon has missed any
 * change notices sent meanwhile. Call it before serving applications. */
void zc_daemon_cluster_take_over(struct zc_daemon *d);
/* Starts accepting calls from other nodes. Call it once all modules are running. */
void zc_daemon_cluster_ready(struct zc_daemon *d);
/* Gives up this node's share of the ring and makes the other nodes fetch its data. Returns true if
 * the caller should wait for them. Called with d->lock held. */
bool zc_daemon_cluster_drain(struct zc_daemon *d);
/* Returns true once the other nodes have fetched this draining node's data. */
bool zc_daemon_cluster_left(struct zc_daemon *d);
/* Ends the drain: the other nodes stop fetching this node's data. */
void zc_daemon_cluster_drained(struct zc_daemon *d);
/* Blocks for a few seconds at most, while idle owners pull the pieces that this node holds, unless
 * the node has drained. Call it without d->lock, and before zc_frontend_exit, which ends all transfers. */
void zc_daemon_cluster_depart(struct zc_daemon *d);
/* Leaves the cluster permanently and closes the cluster ports, while the mount keeps running. It
 * blocks. */
void zc_daemon_cluster_quit(struct zc_daemon *d);
/* Rejects further calls from other nodes and cancels the jobs that they started here. Call it
 * before the file system is freed. */
void zc_daemon_cluster_stop(struct zc_daemon *d);
void zc_daemon_cluster_free(struct zc_daemon *d);

/* Fills in the transport for calls to other nodes. Returns -EINVAL with a message if this mount is
 * not a cluster node. */
int zc_daemon_calls(struct zc_daemon *d, struct zc_calls *out, struct zc_error *err);
/* Returns the settings that all nodes must agree on: this node's sources and its ring. `user` is
 * the daemon. */
json_t *zc_daemon_cluster_view(void *user);
/* Returns the filter that selects the pieces that this node fetches in a cluster-wide warm job. */
struct zc_warm_part zc_daemon_part(struct zc_daemon *d);
/* Describes a warm request of the cluster for this node. The result points into `req`. */
struct zc_warm_request zc_daemon_warm_request(struct zc_daemon *d, const struct zc_ctl_body *req);
/* Sets the members of *cfg through which directory prefetch works with the other nodes. */
void zc_daemon_share_prefetch(struct zc_daemon *d, struct zc_vfs_config *cfg);

/* ownership.c: callbacks for the cluster and the cache; `user` is the daemon. */
uint64_t zc_daemon_used(void *user);
void zc_daemon_ring_changed(void *user);
bool zc_daemon_spare(void *user, struct zc_objid id, uint64_t size);

/* Returns the "cluster" member of the status, which describes this node and the nodes that it sees.
 * Returns NULL if this mount is not a cluster node. */
json_t *zc_daemon_cluster_json(struct zc_daemon *d);
/* Collects the status of all nodes, and how much of the requested paths they have cached. */
zc_ctl_fn zc_daemon_cluster_all;
/* Implements `zcache free` on this node or on all nodes. Returns NULL if there was an error and
 * nothing was freed. */
zc_ctl_fn zc_daemon_free;
/* Handles a call from another node. Always stores a JSON object in *reply, and returns 0 or a
 * negative errno. */
int zc_daemon_answer(void *user, const char *op, const char *body, size_t n, struct zc_buf *reply);

#endif
