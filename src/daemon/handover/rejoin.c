/* SPDX-License-Identifier: Apache-2.0 */
/* The transfer of some members' gossip addresses from one daemon to the next. */
#include "daemon/handover/rejoin.h"
#include "daemon/cluster.h"

#include "base/json.h"
#include "cluster/gossip/member.h"

#include <string.h>

/* Returns the addresses of some live members in a cluster's status, or NULL. The caller frees them.
 * The choice is random, so that the upgrade of many nodes does not load a few. */
static char *rejoin_select(const json_t *cluster)
{
    zc_autobuf struct zc_buf text = {0};
    const json_t *members = json_object_get(cluster, "members");
    size_t n = json_array_size(members), first = (size_t)zc_jitter((int64_t)n), taken = 0;
    for (size_t i = 0; i < n && taken < ZC_MEMBER_KNOWN; i++) {
        const json_t *m = json_array_get(members, (first + i) % n);
        const char *address = zc_json_text(m, "address"), *port = strrchr(address, ':');
        if (!port || zc_json_flag(m, "self") || !zc_json_is(m, "standing", "in"))
            continue;
        zc_buf_addf(&text, "%.*s:%u,", (int)(port - address), address,
                    (unsigned)zc_json_count(m, "gossip_port"));
        taken++;
    }
    return taken ? zc_buf_steal(&text) : NULL;
}

void zc_rejoin_state(struct zc_daemon *d, struct zc_state *s)
{
    json_auto_t *cluster = s->loads ? NULL : zc_daemon_cluster_json(d);
    zc_autofree char *members = rejoin_select(cluster);
    zc_state_text(s, "known_members", &members);
    if (s->loads)
        d->known_members = zc_steal_ptr(&members);
}
