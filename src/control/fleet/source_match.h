/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Source matching for cluster-wide commands. Nodes of one cluster may mount different sources at
 * the same paths. So before a node sends paths to other nodes, it asks whether they have the same
 * sources there:
 *
 *     shows {"sources": [{"at","source"}...]} -> {"shows": [true or false...], "divides": true}
 *
 * "source" is a source's identity. A node that does not answer is assumed to have the same sources.
 * Release 0.10.0 sends the divisions of warm_share.h only to nodes that say "divides".
 */
#ifndef ZC_FLEET_SOURCE_MATCH_H
#define ZC_FLEET_SOURCE_MATCH_H

#include "control/fleet/calls.h"
#include "fs/vfs/vfs.h"

/* Sets the request body of each call in `to` to {"paths","parallel"}, listing only the paths that
 * belong to the same source on that node. "parallel" is omitted if it is 0, and the body is NULL if
 * no path matches. Blocks for a few seconds at most. Returns 0 or -ENOMEM. */
int zc_shown_bodies(const struct zc_calls *calls, struct zc_vfs *v, const char *const *paths,
                    size_t n, unsigned parallel, struct zc_call_to *to, size_t n_to);
/* The same for warm-start. Only a node that has the sources of all paths gets a body; the others
 * are absent. On success *division is a new reference, or NULL if no node is absent. */
int zc_shown_warm_bodies(const struct zc_calls *calls, struct zc_vfs *v, const char *const *paths,
                         size_t n, unsigned parallel, struct zc_call_to *to, size_t n_to,
                         json_t **division);

/* Builds this node's response to a "shows" call. Returns NULL if memory is exhausted. */
json_t *zc_shown_answer(struct zc_vfs *v, const json_t *req);

#endif
