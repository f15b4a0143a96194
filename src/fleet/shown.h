/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes of one cluster may show different sources at the same paths. So before other nodes are told
 * to do something with paths, they are asked whether these are the same sources there:
 *
 *     shows {"sources": [{"at","source"}...]} -> {"shows": [true or false...]}
 *
 * "source" is the identity of a source's data. A node of a version that does not know the question
 * is taken to show the same.
 */
#ifndef ZC_FLEET_SHOWN_H
#define ZC_FLEET_SHOWN_H

#include "fleet/calls.h"
#include "vfs/vfs.h"

/* Gives each of the nodes a body {"paths","parallel"} (parallel 0: without) with those paths that
   it shows from the same source; NULL when it shows none of them. Blocks some seconds at most. 0 or
   -ENOMEM. */
int zc_shown_bodies(const struct zc_calls *calls, struct zc_vfs *v, const char *const *paths,
                    size_t n, unsigned parallel, struct zc_call_to *to, size_t n_to);

/* The answer of this node. NULL without memory. */
json_t *zc_shown_answer(struct zc_vfs *v, const json_t *req);

#endif
