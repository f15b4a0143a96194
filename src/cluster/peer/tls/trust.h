/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The current set of peer certificates. Certificates can change while connections and requests
 * still use the old set. Each set is therefore immutable and is kept until the struct zc_peer is
 * freed. A node accumulates only a few sets, one per change of the cluster keys.
 */
#ifndef ZC_PEER_TRUST_H
#define ZC_PEER_TRUST_H

#include "net/server/server.h"
#include "cluster/peer/tls/tls.h"

struct peer_trust {
    struct zc_peer_tls tls;
    struct zc_server_cert *cert; /* the same certificate, prepared for the HTTP server */
    struct peer_trust *before;
};

/* Creates a set of certificates, taking ownership of the contents of `tls` even on failure. Returns
 * 0, or -EINVAL or -ENOMEM with a message. peer_trust_free frees a set together with all earlier
 * sets. */
int peer_trust_new(struct zc_peer_tls *tls, struct peer_trust **out, struct zc_error *err);
void peer_trust_free(struct peer_trust *t);

#endif
