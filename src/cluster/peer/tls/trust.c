/* SPDX-License-Identifier: Apache-2.0 */
/* See trust.h. */
#include "cluster/peer/tls/trust.h"

#include <errno.h>

int peer_trust_new(struct zc_peer_tls *tls, struct peer_trust **out, struct zc_error *err)
{
    struct peer_trust *t = calloc(1, sizeof(*t));
    if (!t) {
        zc_peer_tls_free(tls);
        return zc_error_set(err, -ENOMEM, "no memory");
    }
    t->tls = *tls;
    *tls = (struct zc_peer_tls){0};
    int r = zc_server_cert_new(t->tls.cert, t->tls.key, &t->cert, err);
    if (r < 0)
        peer_trust_free(t);
    else
        *out = t;
    return r;
}

void peer_trust_free(struct peer_trust *t)
{
    while (t) {
        struct peer_trust *before = t->before;
        zc_server_cert_free(t->cert);
        zc_peer_tls_free(&t->tls);
        free(t);
        t = before;
    }
}
