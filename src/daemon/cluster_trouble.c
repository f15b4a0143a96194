/* SPDX-License-Identifier: Apache-2.0 */
/* See cluster_trouble.h. The log has the same, but only once, and maybe weeks ago. */
#include "daemon/cluster_trouble.h"
#include "daemon/cluster_place.h"
#include "base/json.h"

#include <stdio.h>

#define TROUBLE_LINES 16

json_t *zc_cluster_trouble_json(struct zc_daemon *d)
{
    char lines[TROUBLE_LINES][ZC_CLUSTER_LINE];
    json_t *out = json_array();
    unsigned n = zc_cluster_trouble(d->cluster, lines, TROUBLE_LINES);
    for (unsigned i = 0; i < n; i++)
        json_array_append_new(out, zc_json_string(lines[i]));
    return out;
}

void zc_cluster_trouble_join(const struct zc_daemon *d, json_t *list)
{
    const char *join = d->cfg->plan->o.join;
    char line[ZC_CLUSTER_LINE];
    if (zc_cluster_count(d->cluster) > 1 || !join || !zc_cluster_joins_itself(join))
        return;
    snprintf(
        line, sizeof(line),
        "--join names no other machine than this one: %.200s; name the addresses of other nodes",
        join);
    json_array_append_new(list, zc_json_string(line));
}
