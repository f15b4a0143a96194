/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon as a node of a cluster: it begins and ends here, asks the other nodes' daemons, and
   answers theirs. */
#ifndef ZC_DAEMON_CLUSTER_H
#define ZC_DAEMON_CLUSTER_H

#include "fleet/warm.h"
#include "daemon/internal.h"

/* With --join or --bind; after the cache and fetch are there. */
int zc_daemon_cluster_start(struct zc_daemon *d, struct zc_error *err);
/* Goes on with a former daemon's names, before programs are served. Nobody here was told of names that other
   nodes have changed meanwhile, so all are looked up again. */
void zc_daemon_cluster_succeed(struct zc_daemon *d);
/* All rooms are there: the others' questions are answered from now on. */
void zc_daemon_cluster_ready(struct zc_daemon *d);
/* Owns nothing any more, and has the others fetch what this node owned; true when it is worth
   waiting for them. Under d->lock. */
bool zc_daemon_cluster_drain(struct zc_daemon *d);
/* Have they fetched it? */
bool zc_daemon_cluster_left(struct zc_daemon *d);
/* They fetch no more of it. */
void zc_daemon_cluster_drained(struct zc_daemon *d);
/* Leaves the cluster for good and closes its ports, while the mount goes on. Blocks. */
void zc_daemon_cluster_quit(struct zc_daemon *d);
/* The others' questions are refused, and what they had begun here ends: before the file system is
   freed. */
void zc_daemon_cluster_stop(struct zc_daemon *d);
void zc_daemon_cluster_free(struct zc_daemon *d);

/* How the others are asked. -EINVAL with a message when this is no node. */
int zc_daemon_calls(struct zc_daemon *d, struct zc_calls *out, struct zc_error *err);
/* What a node must have in common with others: its sources, and the ring. user: the daemon. */
json_t *zc_daemon_sees(void *user);
/* Which pieces of files this node fetches when all share the work. */
struct zc_warm_part zc_daemon_part(struct zc_daemon *d);
/* Likewise, for read-ahead over files. */
struct zc_warm_part zc_daemon_part_ahead(struct zc_daemon *d);

/* share.c: callbacks for the cluster and the cache; user is the daemon. */
uint64_t zc_daemon_used(void *user);
void zc_daemon_ring_changed(void *user);
bool zc_daemon_spare(void *user, struct zc_objid id, uint64_t size);

/* "cluster" of the status: this node and who it sees. NULL when this is no node. */
json_t *zc_daemon_cluster_json(struct zc_daemon *d);
/* The status of all nodes, and what they have cached of the paths. */
zc_ctl_fn zc_daemon_cluster_all;
/* `zcache free`, on this node or on all. NULL: nothing was freed, and something could not be. */
zc_ctl_fn zc_daemon_free;
/* What another node asks. Always leaves a JSON object in *reply; 0 or negative errno. */
int zc_daemon_answer(void *user, const char *op, const char *body, size_t n, struct zc_buf *reply);

#endif
