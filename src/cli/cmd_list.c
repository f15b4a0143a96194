/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache list`: prints one line for each mount. */
#include "cli/cli.h"
#include "cli/mounts.h"
#include "cli/status.h"

#include <stdio.h>
#include <string.h>

#define LIST_WAIT_MS 3000

static const struct zc_opt list_rows[] = {
    {"json", 0, ZC_OPT_FLAG, ZC_CLI(json), NULL,
     "Print a JSON list with the complete 'zcache status --json' of each mount."},
};
const struct zc_opt_table zc_list_table = {list_rows, ZC_ARRAY_SIZE(list_rows)};

static void list_print(const struct zc_mounted_list *l)
{
    int width = (int)strlen("MOUNT POINT");
    char cache[72];
    for (size_t i = 0; i < l->n; i++)
        width = ZC_MAX(width, (int)strlen(l->m[i].at));
    printf("%-*s  %-8s  %-23s  %s\n", width, "MOUNT POINT", "STATE", "CACHE", "SOURCE");
    for (size_t i = 0; i < l->n; i++) {
        const struct zc_mounted *m = &l->m[i];
        snprintf(cache, sizeof(cache), "%s of %s", STATUS_SIZE(m->v, "cache.used_bytes"),
                 STATUS_BYTES(status_cache_limit(m->v)));
        printf("%-*s  %-8s  %-23s  %s\n", width, m->at, zc_mount_states[m->state],
               m->state == ZC_MOUNT_SERVING ? cache : "-", zc_json_text(m->v, "source"));
    }
}

int zc_cmd_list(struct zc_cli *c)
{
    zc_autolist struct zc_mounted_list l = {0};
    if (c->args.n_pos)
        return zc_cli_usage(
            c, "list takes no arguments; 'zcache status %.200s' shows the details of one mount",
            c->args.pos[0]);
    int r = zc_mounted_query(LIST_WAIT_MS, &l, &c->err);
    if (r == 0 && c->json)
        zc_mounted_json(&l);
    else if (r == 0 && l.n)
        list_print(&l);
    else if (r == 0)
        zc_mounted_none(l.others);
    return r;
}
