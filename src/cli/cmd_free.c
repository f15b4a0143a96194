/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cli.h"
#include "control/client/client.h"
#include "cli/paths.h"

#include "base/json.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>

static const struct zc_opt free_rows[] = {
    {"cluster", 0, ZC_OPT_FLAG, ZC_CLI(cluster), NULL, "On all nodes of the cluster."},
};
const struct zc_opt_table zc_free_table = {free_rows, ZC_ARRAY_SIZE(free_rows)};

struct free_sum {
    uint64_t files, bytes, busy, pinned;
};

/* Sends the group's next request. The first failure stays in c->err. True: another one follows. */
static bool free_ask(struct zc_cli *c, struct zc_path_group *g, struct free_sum *sum)
{
    struct zc_error one = {.code = -ENOMEM};
    zc_autofree char *body =
        zc_paths_request(g, json_pack("{s:o*}", "cluster", c->cluster ? json_true() : NULL));
    json_auto_t *v = body ? zc_client_json(g->socket, ZCACHE_CONTROL_FREE, body, &one) : NULL;
    if (!v && !c->err.code)
        c->err = one;
    if (json_object_get(v, "error") && !c->err.code)
        zc_error_set(&c->err, -EIO, "%s", zc_json_text(v, "error"));
    sum->files += zc_json_count(v, "files");
    sum->bytes += zc_json_count(v, "bytes");
    sum->busy += zc_json_count(v, "busy");
    sum->pinned += zc_json_count(v, "pinned");
    return body && g->sent < g->list.len;
}

int zc_cmd_free(struct zc_cli *c)
{
    zc_autopaths struct zc_paths p = {0};
    struct free_sum sum = {0};
    char count[32], size[24];
    if (c->args.n_pos == 0)
        return zc_cli_usage(c, "free takes PATHs");
    int r = zc_paths_init(&p, &c->args, &c->err);
    if (r < 0)
        return r;
    for (size_t i = 0; i < p.n; i++) {
        while (free_ask(c, &p.groups[i], &sum))
            ;
    }
    printf("freed %s, %s", ZC_COUNTED(sum.files, "file"),
           zc_format_size(sum.bytes, size, sizeof(size)));
    if (sum.busy)
        printf("; %s left, because %s open", zc_format_count(sum.busy, count, sizeof(count)),
               sum.busy == 1 ? "it is" : "they are");
    if (sum.pinned)
        printf("; %s left, because %s pinned (zcache unpin)",
               zc_format_count(sum.pinned, count, sizeof(count)),
               sum.pinned == 1 ? "it is" : "they are");
    putchar('\n');
    return c->err.code;
}
