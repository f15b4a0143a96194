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
#define ROW_WIDTH 127

/* A terminal that is too narrow for all columns gets two tables. */
enum columns { COLUMNS_ALL, COLUMNS_NODES, COLUMNS_BYTES };

struct row {
    const char *name, *address, *state, *share;
    const char *cache, *hits, *disk, *peers, *store;
    const char *note; /* why the node has no counters; NULL if it has */
};

/* Prints a line, which is wrapped on a terminal. */
static ZC_PRINTF(1, 2) void wrapped(const char *fmt, ...)
{
    autoscreen s = screen_new();
    va_list ap;
    zc_autofree char *text = NULL;
    va_start(ap, fmt);
    if (vasprintf(&text, fmt, ap) < 0)
        text = NULL;
    va_end(ap);
    screen_wrap(&s, SCREEN_PLAIN, "%s", text ? text : "");
    screen_print(&s, SIZE_MAX, "");
}

static void narrow_row(enum columns columns, const struct row *r)
{
    autoscreen s = screen_new();
    screen_cell(&s, SCREEN_PLAIN, -18, r->name);
    if (columns == COLUMNS_NODES) {
        screen_cell(&s, SCREEN_PLAIN, -33, r->address);
        screen_cell(&s, SCREEN_PLAIN, -7, r->state);
        screen_cell(&s, SCREEN_PLAIN, 6, r->share);
        screen_cell(&s, SCREEN_PLAIN, 6, r->note ? "-" : r->hits);
    } else if (!r->note) {
        screen_cell(&s, SCREEN_PLAIN, -22, r->cache);
        screen_cell(&s, SCREEN_PLAIN, 10, r->disk);
        screen_cell(&s, SCREEN_PLAIN, 10, r->peers);
        screen_cell(&s, SCREEN_PLAIN, 10, r->store);
    }
    if (columns == COLUMNS_BYTES && r->note)
        screen_wrap(&s, SCREEN_PLAIN, "  %s", r->note);
    else
        screen_newline(&s);
    screen_print(&s, SIZE_MAX, "");
}

static void row(enum columns columns, const struct row *r)
{
    if (columns != COLUMNS_ALL)
        narrow_row(columns, r);
    else if (r->note)
        wrapped(HEAD "%s", r->name, r->address, r->state, r->share, r->note);
    else
        printf(ROW, r->name, r->address, r->state, r->share, r->cache, r->hits, r->disk, r->peers,
               r->store);
}

static void figures(enum columns columns, struct row r, const json_t *s)
{
    char a[32], b[32], c[80], d[32], e[32], f[32], g[32];
    snprintf(c, sizeof(c), "%s of %s", size(s, "cache.used_bytes", a),
             size(s, "cache.capacity_bytes", b));
    r.cache = c;
    r.hits = ratio(s, d);
    r.disk = size(s, "bytes.disk", e);
    r.peers = size(s, "bytes.peer", f);
    r.store = size(s, "bytes.store", g);
    row(columns, &r);
}

static void member(enum columns columns, const json_t *m)
{
    const json_t *status = json_object_get(m, "status");
    const char *standing = zc_json_text(m, "standing"), *name = zc_json_text(m, "node");
    char share[32], shown[96];
    snprintf(share, sizeof(share), "%.1f%%", zc_json_real(m, "share_percent"));
    snprintf(shown, sizeof(shown), "%s%s", *name ? name : zc_json_text(m, "name"),
             zc_json_flag(m, "self") ? " *" : "");
    struct row r = {shown, zc_json_text(m, "address"), zc_json_text(m, "state"), share};
    if (!status && strcmp(standing, "in") == 0) {
        r.note = zc_json_text(m, "error");
    } else if (!status) {
        r.share = "-";
        r.note = standing;
    }
    figures(columns, r, status);
}

static void table(enum columns columns, const json_t *v)
{
    size_t i;
    const json_t *m, *members = json_object_get(v, "members");
    row(columns, &(struct row){"node", "address", "state", "share", "cache", "hits", "disk",
                               "peers", "store"});
    json_array_foreach(members, i, m)
    {
        if (!zc_cluster_is_old_instance(members, m))
            member(columns, m);
    }
    figures(columns, (struct row){"all", "", "", ""}, json_object_get(v, "total"));
}

/* What does not fit comes last, where it is read. */
static void checks(const json_t *wrong)
{
    size_t i;
    const json_t *line;
    putchar('\n');
    json_array_foreach(wrong, i, line) wrapped("%s", json_string_value(line));
    if (json_array_size(wrong) == 0)
        puts("all nodes answer, and see the same nodes and sources");
}

static void cached(const char *name, const json_t *path)
{
    wrapped("  %-18s %.1f%% cached: %s of %s in %s", name, zc_json_real(path, "cached_percent"),
            STATUS_SIZE(path, "kept_bytes"), STATUS_SIZE(path, "bytes"),
            STATUS_COUNTED(path, "files", "file"));
}

void zc_status_cluster_print(const json_t *v, const json_t *wrong)
{
    size_t i;
    const json_t *m;
    char a[32], b[32];
    autoscreen s = screen_new();
    printf("%s, ring %s\n", STATUS_COUNTED(v, "nodes", "node"), zc_json_text(v, "ring"));
    if (s.columns >= ROW_WIDTH) {
        table(COLUMNS_ALL, v);
    } else {
        table(COLUMNS_NODES, v);
        putchar('\n');
        table(COLUMNS_BYTES, v);
    }
    json_array_foreach(json_object_get(v, "sources"), i, m)
        wrapped("  %-18s %s: %s cached by owners, %s in copies", zc_json_text(m, "path"),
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
