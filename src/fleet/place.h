/* SPDX-License-Identifier: Apache-2.0 */
/* The addresses of a node: where it listens, and by which address the others know it. */
#ifndef ZC_FLEET_PLACE_H
#define ZC_FLEET_PLACE_H

#include "options/clusteropts.h"

struct zc_cluster_place {
    union zc_sockaddr bind;      /* for gossip, with its port */
    union zc_sockaddr advertise; /* the address that others are told, with the port of gossip */
};

/* Finds both from --bind, --advertise and --join. Blocks for the name service. -EADDRNOTAVAIL with
   a message when this machine has no address that fits. */
int zc_cluster_place(const struct zc_mount_opts *o, struct zc_cluster_place *out,
                     struct zc_error *err);

/* Does this list, as of --join, lead to no other machine? False when no name of it is known. Blocks for
   the name service. */
bool zc_cluster_joins_itself(const char *join);

/* err says that a port of this node is in use: adds which mount has it, as far as its daemon says
   so within a second or two, and the options that help. Blocks that long. */
void zc_cluster_port_taken(const struct zc_mount_opts *o, struct zc_error *err);

#endif
