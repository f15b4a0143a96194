/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache status --cluster`: what the daemon found out from all nodes, laid out for a person. */
#include "cli/cli.h"
#include "cli/cluster_check.h"
#include "cli/progress.h"
#include "cli/status.h"

#include "base/json.h"
#include "base/units.h"

#include <stdio.h>
#include <string.h>

static const char *size(const json_t *v, const char *path, char buf[32])
{
    return zc_format_size(zc_json_count(v, path), buf, 32);
}

static const char *ratio(const json_t *v, char buf[32])
{
    uint64_t hits = zc_json_count(v, "opens.hits"), all = hits + zc_json_count(v, "opens.misses");
    snprintf(buf, 32, all ? "%.1f%%" : "-", 100.0 * (double)hits / (double)(all ? all : 1));
    return buf;
}

#define HEAD "  %-18s %-21s %-9s %7s  "
#define ROW HEAD "%-23s %7s  %10s %10s %10s\n"

static void figures(const char *name, const char *address, const char *state, const char *share,
                    const json_t *s)
{
    char a[32], b[32], c[80], d[32], e[32], f[32], g[32];
    snprintf(c, sizeof(c), "%s of %s", size(s, "cache.used_bytes", a),
             size(s, "cache.capacity_bytes", b));
    printf(ROW, name, address, state, share, c, ratio(s, d), size(s, "bytes.disk", e),
           size(s, "bytes.peer", f), size(s, "bytes.store", g));
}

static void member(const json_t *m)
{
    const json_t *status = json_object_get(m, "status");
    const char *standing = zc_json_text(m, "standing"), *name = zc_json_text(m, "node");
    char share[32], shown[96];
    snprintf(share, sizeof(share), "%.1f%%", zc_json_real(m, "share_percent"));
    snprintf(shown, sizeof(shown), "%s%s", *name ? name : zc_json_text(m, "name"),
             zc_json_flag(m, "self") ? " *" : "");
    if (status)
        figures(shown, zc_json_text(m, "address"), zc_json_text(m, "state"), share, status);
    else if (strcmp(standing, "in") == 0)
        printf(HEAD "%s\n", shown, zc_json_text(m, "address"), zc_json_text(m, "state"), share,
               zc_json_text(m, "error"));
    else
        printf(HEAD "%s\n", shown, zc_json_text(m, "address"), zc_json_text(m, "state"), "-",
               standing);
}

/* What does not fit comes last, where it is read. */
static void checks(const json_t *wrong)
{
    size_t i;
    const json_t *line;
    json_array_foreach(wrong, i, line) printf("%s%s\n", i ? "" : "\n", json_string_value(line));
    if (json_array_size(wrong) == 0)
        puts("\nall nodes answer, and see the same nodes and sources");
}

static void cached(const char *name, const json_t *row)
{
    printf("  %-18s %.1f%% cached: %s of %s in %s\n", name, zc_json_real(row, "cached_percent"),
           STATUS_SIZE(row, "kept_bytes"), STATUS_SIZE(row, "bytes"),
           STATUS_COUNTED(row, "files", "file"));
}

void zc_status_cluster_print(const json_t *v, const json_t *wrong)
{
    size_t i;
    const json_t *m, *members = json_object_get(v, "members");
    char a[32], b[32];
    printf("%s, ring %s\n", STATUS_COUNTED(v, "nodes", "node"), zc_json_text(v, "ring"));
    printf(ROW, "node", "address", "state", "share", "cache", "hits", "disk", "peers", "store");
    json_array_foreach(members, i, m)
    {
        if (!zc_cluster_is_old_instance(members, m))
            member(m);
    }
    figures("all", "", "", "", json_object_get(v, "total"));
    json_array_foreach(json_object_get(v, "sources"), i, m)
        printf("  %-18s %s: %s cached by owners, %s in copies\n", zc_json_text(m, "path"),
               zc_json_text(m, "source"), size(m, "kept_bytes", a), size(m, "copy_bytes", b));
    json_array_foreach(json_object_get(v, "paths"), i, m)
    {
        cached(zc_json_text(m, "path"), m);
        status_links_print(NULL, m);
    }
    if (json_object_get(v, "all_paths"))
        cached("all paths", json_object_get(v, "all_paths"));
    status_pins_print(NULL, v, false);
    checks(wrong);
}

int status_cluster_report(const struct zc_cli *c, json_t *v, json_t *wrong)
{
    json_object_set_new(v, "state", json_string(zc_cluster_state(v, wrong)));
    json_object_set(v, "wrong", wrong);
    if (c->json)
        zc_cli_json(v);
    else
        zc_status_cluster_print(v, wrong);
    /* Scripts that read the JSON have `state`, and may end at any other status. */
    return json_array_size(wrong) && !c->json ? STATUS_EXIT_PROBLEM : ZC_EXIT_OK;
}
