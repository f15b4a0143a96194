/* SPDX-License-Identifier: Apache-2.0 */
/* See referral.h. */
#include "cluster/peer/server/referral.h"

#include <string.h>

/* Those that receive these bytes; the ones to whom the fewest were sent, best first. The asker
   would not ask if it still received them: what it was given before is over, though its connection
   may not show that yet, and whoever was sent to it would wait for bytes that it waits for itself.
 */
static unsigned referral_children(const struct zc_list *children, const struct peer_request *r,
                                  struct zc_digest object, struct peer_child *best[PEER_REFERS])
{
    unsigned n = 0, kept = 0;
    zc_list_each (struct peer_child, c, children, link) {
        if (!zc_digest_eq(c->object, object) || r->off < c->off || r->off >= c->end)
            continue;
        if (memcmp(c->node, r->node, ZC_NODE_ID) == 0) {
            c->end = c->off;
            continue;
        }
        n++;
        unsigned i = kept < PEER_REFERS ? kept++ : kept;
        while (i > 0 && best[i - 1]->sent > c->sent) {
            if (i < PEER_REFERS)
                best[i] = best[i - 1];
            i--;
        }
        if (i < PEER_REFERS)
            best[i] = c;
    }
    return n;
}

unsigned peer_referral_place(struct zc_list *children, unsigned nodes, const struct peer_request *r,
                             struct zc_digest object, struct peer_child **child,
                             uint8_t refer[PEER_REFERS][ZC_NODE_ID])
{
    struct peer_child *best[PEER_REFERS];
    unsigned n = referral_children(children, r, object, best);
    *child = NULL;
    unsigned most = PEER_CHILDREN;
    if (r->len >= PEER_BULK_BYTES)
        most = nodes <= PEER_CHAIN_NODES ? 1 : PEER_BULK_CHILDREN;
    if (n >= most && !r->direct) {
        n = ZC_MIN(n, (unsigned)PEER_REFERS);
        best[0]->sent++;
        for (unsigned i = 0; i < n; i++)
            memcpy(refer[i], best[i]->node, ZC_NODE_ID);
        return n;
    }
    struct peer_child *c = calloc(1, sizeof(*c));
    if (!c)
        return 0;
    memcpy(c->node, r->node, ZC_NODE_ID);
    c->object = object;
    c->off = r->off;
    c->end = r->off + r->len;
    zc_list_push_back(children, &c->link);
    *child = c;
    return 0;
}
