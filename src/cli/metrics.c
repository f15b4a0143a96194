/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See metrics.h. Most metrics come from the tables in which modules declare their statistics: the name
 * is zcache_GROUP_NAME, with _total behind counters, and the help is the table's. The few others are in
 * `metrics_own`.
 *
 * The format wants all samples of a metric together, so the outer loop is over metrics, the inner one
 * over mounts.
 *
 * A counter that would mislead is left out: with the kernel's view the daemon sees no opens, and of files
 * that the kernel reads by itself it sees no reads.
 */
#include "cli/metrics.h"
#include "daemon/status.h"
#include "base/json.h"

#include <stdio.h>
#include <string.h>

/* ------------------------------------------------------------------ samples */

/* A label's value: what would end it is escaped. */
static void add_value(struct zc_buf *out, const char *s)
{
    for (; *s; s++) {
        if (*s == '\n')
            zc_buf_adds(out, "\\n");
        else if (*s == '"' || *s == '\\')
            zc_buf_addf(out, "\\%c", *s);
        else
            zc_buf_addc(out, *s);
    }
}

/* One more label behind those of the mount. */
static void add_label(struct zc_buf *out, const char *name, const char *value)
{
    zc_buf_addf(out, ",%s=\"", name);
    add_value(out, value);
    zc_buf_addc(out, '"');
}

/* Each sample has the labels of its mount and source, so their text is made once and kept in their
   objects. */
#define LABELS "labels"

static void labels_make(json_t *v, const char *first, const char *one, const char *second,
                        const char *other)
{
    zc_autobuf struct zc_buf b = {0};
    zc_buf_addf(&b, "%s=\"", first);
    add_value(&b, one);
    zc_buf_addc(&b, '"');
    if (second)
        add_label(&b, second, other);
    json_object_set_new(v, LABELS, zc_json_string(b.p ? b.p : ""));
}

static void labels_all(const struct zc_mounted_list *l)
{
    size_t k;
    json_t *s;
    for (size_t i = 0; i < l->n; i++) {
        labels_make(l->m[i].v, "mountpoint", l->m[i].at, NULL, NULL);
        json_array_foreach(json_object_get(l->m[i].v, "sources"), k, s)
            labels_make(s, "source", zc_json_text(s, "source"), "path", zc_json_text(s, "path"));
    }
}

/* source: NULL for a sample of the whole mount. */
static void add_name(struct zc_buf *out, const char *name, const struct zc_mounted *m,
                     const json_t *source)
{
    zc_buf_adds(out, name);
    zc_buf_addc(out, '{');
    zc_buf_adds(out, zc_json_text(m->v, LABELS));
    if (source) {
        zc_buf_addc(out, ',');
        zc_buf_adds(out, zc_json_text(source, LABELS));
    }
}

static void add_number(struct zc_buf *out, double v)
{
    char digits[32], *p = digits + sizeof(digits);
    bool whole = v >= 0 && v < 9e15 && v == (double)(uint64_t)v;
    if (!whole) {
        zc_buf_addf(out, "} %.9g\n", v);
        return;
    }
    uint64_t n = (uint64_t)v;
    *--p = '\0';
    *--p = '\n';
    do
        *--p = (char)('0' + n % 10);
    while (n /= 10);
    *--p = ' ';
    *--p = '}';
    zc_buf_adds(out, p);
}

static void add_head(struct zc_buf *out, const char *name, const char *type, const char *help)
{
    zc_buf_addf(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

/* Of what a daemon said: a mount without an answer has no counters, so that none falls to 0. */
static bool has_counters(const struct zc_mounted *m)
{
    return m->state == ZC_MOUNT_SERVING;
}

/* ------------------------------------------------------------------ metrics from tables */

/* Where the numbers of a group are, and what is to be known of them. */
struct group {
    const char *name;   /* in the metric */
    const char *member; /* of the status; in a source with `each` */
    const struct zc_stat_table *table;
    bool each;    /* once for each source */
    bool cluster; /* the member is in "cluster" */
};

/* Counts opens or reads, which a kernel that serves files alone does not tell of. */
static bool is_of_reads(const char *group, const char *name)
{
    static const char *const names[][2] = {
        {"fuse", "opens"},       {"fuse", "opens_passthrough"}, {"fuse", "opens_kept"},
        {"fuse", "reads"},       {"fuse", "read_bytes"},        {"fetch", "hits"},
        {"fetch", "misses"},     {"fetch", "hit_bytes"},        {"source", "hits"},
        {"source", "misses"},    {"source", "hit_bytes"},       {"vfs", "lookups"},
        {"cost", "saved_reads"}, {"cost", "saved_bytes"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        if (strcmp(group, names[i][0]) == 0 && strcmp(name, names[i][1]) == 0)
            return true;
    }
    return false;
}

static bool is_hidden(const json_t *v, const char *group, const char *name)
{
    return strncmp(zc_json_text(v, "kernel_view"), "on", 2) == 0 && is_of_reads(group, name);
}

static void add_stat(struct zc_buf *out, const char *metric, const struct zc_mounted *m,
                     const json_t *source, const json_t *value)
{
    if (!value) /* of an earlier release */
        return;
    add_name(out, metric, m, source);
    add_number(out, json_is_boolean(value) ? json_is_true(value) : json_number_value(value));
}

static void add_row(struct zc_buf *out, const struct zc_mounted_list *l, const struct group *g,
                    const struct zc_stat *row)
{
    char metric[128];
    size_t k;
    const json_t *s;
    bool counter = row->kind == ZC_STAT_COUNTER || row->kind == ZC_STAT_ERRORS;
    snprintf(metric, sizeof(metric), "zcache_%s_%s%s", g->name, row->name, counter ? "_total" : "");
    add_head(out, metric, counter ? "counter" : "gauge", row->help);
    for (size_t i = 0; i < l->n; i++) {
        const struct zc_mounted *m = &l->m[i];
        const json_t *in = g->cluster ? json_object_get(m->v, "cluster") : m->v;
        if (!has_counters(m) || is_hidden(m->v, g->name, row->name))
            continue;
        if (!g->each)
            add_stat(out, metric, m, NULL,
                     json_object_get(json_object_get(in, g->member), row->name));
        json_array_foreach(g->each ? json_object_get(in, "sources") : NULL, k, s)
            add_stat(out, metric, m, s, json_object_get(json_object_get(s, g->member), row->name));
    }
}

static void add_tables(struct zc_buf *out, const struct zc_mounted_list *l)
{
    for (const struct zc_status_group *g = zc_status_groups; g->name; g++) {
        bool source = strcmp(g->name, "sources") == 0;
        bool store = strcmp(g->name, "backend") == 0 || strcmp(g->name, "cost") == 0;
        struct group group = {.name = source ? "source" : g->name,
                              .member = source ? "fetch" : g->name,
                              .table = g->table,
                              .each = source || store,
                              .cluster = strcmp(g->name, "peer") == 0};
        for (size_t i = 0; i < g->table->n; i++)
            add_row(out, l, &group, &g->table->rows[i]);
    }
}

/* ------------------------------------------------------------------ all others */

/* A number that is in the status, or that follows from it. */
struct own {
    const char *name, *type, *help;
    const char *room, *member; /* room: NULL for a member of the status itself */
};

static const struct own metrics_own[] = {
    {"zcache_uptime_seconds", "gauge", "since the mount was made", NULL, "uptime_s"},
    {"zcache_memory_bytes", "gauge", "memory of the daemon", "memory", "rss_bytes"},
    {"zcache_cluster_nodes", "gauge", "nodes of the cluster that this one sees, itself included",
     "cluster", "nodes"},
    {"zcache_stage_oldest_unsent_seconds", "gauge",
     "how long the oldest file has waited that the store does not have", "stage",
     "oldest_unsent_s"},
    {"zcache_cpu_user_seconds_total", "counter", "processor time of the daemon", "cpu", "user_s"},
    {"zcache_cpu_system_seconds_total", "counter", "processor time of the kernel for the daemon",
     "cpu", "system_s"},
};

static void add_own(struct zc_buf *out, const struct zc_mounted_list *l, const struct own *o)
{
    add_head(out, o->name, o->type, o->help);
    for (size_t i = 0; i < l->n; i++) {
        const json_t *in = o->room ? json_object_get(l->m[i].v, o->room) : l->m[i].v;
        if (has_counters(&l->m[i]))
            add_stat(out, o->name, &l->m[i], NULL, json_object_get(in, o->member));
    }
}

/* Of all mounts, dead ones too: those are what an alarm is for. */
static void add_up(struct zc_buf *out, const struct zc_mounted_list *l)
{
    add_head(out, "zcache_up", "gauge", "1 for a mount whose daemon answers, else 0");
    for (size_t i = 0; i < l->n; i++) {
        add_name(out, "zcache_up", &l->m[i], NULL);
        add_number(out, l->m[i].state == ZC_MOUNT_SERVING);
    }
    /* A state as a label of zcache_up would make another series of a mount that dies. */
    add_head(out, "zcache_mount_state", "gauge",
             "1 for the state of a mount: serving, dead, frozen, silent, unknown");
    for (size_t i = 0; i < l->n; i++) {
        for (size_t s = 0; s <= ZC_MOUNT_UNKNOWN; s++) {
            add_name(out, "zcache_mount_state", &l->m[i], NULL);
            add_label(out, "state", zc_mount_states[s]);
            add_number(out, l->m[i].state == s);
        }
    }
    add_head(out, "zcache_build_info", "gauge", "the build that serves a mount");
    for (size_t i = 0; i < l->n; i++) {
        if (!has_counters(&l->m[i]))
            continue;
        add_name(out, "zcache_build_info", &l->m[i], NULL);
        add_label(out, "version", zc_json_text(l->m[i].v, "version"));
        add_label(out, "commit", zc_json_text(l->m[i].v, "commit"));
        add_number(out, 1);
    }
}

static void add_health(struct zc_buf *out, const struct zc_mounted_list *l)
{
    size_t k;
    const json_t *s;
    add_head(out, "zcache_source_up", "gauge", "1 while the store answers, 0 since it does not");
    for (size_t i = 0; i < l->n; i++) {
        json_array_foreach(has_counters(&l->m[i]) ? json_object_get(l->m[i].v, "sources") : NULL, k,
                           s)
            add_stat(out, "zcache_source_up", &l->m[i], s, zc_json_at(s, "health.ok"));
    }
}

static void add_origin(struct zc_buf *out, const struct zc_mounted *m, const json_t *source,
                       const char *origin, const json_t *bytes)
{
    if (!bytes)
        return;
    add_name(out, "zcache_origin_bytes_total", m, source);
    add_label(out, "origin", origin);
    add_number(out, json_number_value(bytes));
}

/* Where data came from. What nodes give each other is not told for each source. */
static void add_origins(struct zc_buf *out, const struct zc_mounted_list *l)
{
    size_t k;
    const json_t *s;
    add_head(out, "zcache_origin_bytes_total", "counter",
             "bytes by where they came from: cached files that were opened (disk), other nodes "
             "(peer), the store");
    for (size_t i = 0; i < l->n; i++) {
        const struct zc_mounted *m = &l->m[i];
        if (!has_counters(m))
            continue;
        json_array_foreach(json_object_get(m->v, "sources"), k, s)
        {
            if (!is_hidden(m->v, "source", "hit_bytes"))
                add_origin(out, m, s, "disk", zc_json_at(s, "fetch.hit_bytes"));
            add_origin(out, m, s, "store", zc_json_at(s, "backend.bytes"));
        }
        const json_t *peer = zc_json_at(m->v, "cluster.peer");
        add_origin(out, m, NULL, "peer", json_object_get(peer, "bytes_in"));
    }
}

/* ------------------------------------------------------------------ latencies */

/* h: {"counts": [...], "sum_s": S}, see status.h. */
static void add_hist(struct zc_buf *out, const char *name, const struct zc_mounted *m,
                     const json_t *source, const char *op, const json_t *h)
{
    const json_t *counts = json_object_get(h, "counts");
    uint64_t sum = 0;
    char metric[128], le[32];
    for (size_t i = 0; i < ZC_HIST_BUCKETS; i++)
        sum += (uint64_t)json_integer_value(json_array_get(counts, i));
    if (sum == 0) /* fifteen lines for each operation that nobody uses */
        return;
    sum = 0;
    for (size_t i = 0; i < ZC_HIST_BUCKETS; i++) {
        sum += (uint64_t)json_integer_value(json_array_get(counts, i));
        snprintf(metric, sizeof(metric), "%s_bucket", name);
        snprintf(le, sizeof(le), "%.9g", (double)zc_hist_bound_ns((unsigned)i) / 1e9);
        add_name(out, metric, m, source);
        add_label(out, "op", op);
        add_label(out, "le", i == ZC_HIST_BUCKETS - 1 ? "+Inf" : le);
        add_number(out, (double)sum);
    }
    for (int i = 0; i < 2; i++) {
        snprintf(metric, sizeof(metric), "%s_%s", name, i ? "sum" : "count");
        add_name(out, metric, m, source);
        add_label(out, "op", op);
        add_number(out, i ? zc_json_real(h, "sum_s") : (double)sum);
    }
}

static void add_latencies(struct zc_buf *out, const struct zc_mounted_list *l)
{
    static const char fuse[] = "zcache_fuse_op_duration_seconds";
    static const char store[] = "zcache_backend_request_duration_seconds";
    const char *op;
    const json_t *s;
    json_t *h;
    size_t k;
    add_head(out, fuse, "histogram", "how long programs waited for the daemon, by operation");
    for (size_t i = 0; i < l->n; i++) {
        json_object_foreach(json_object_get(l->m[i].v, "latency"), op, h)
            add_hist(out, fuse, &l->m[i], NULL, op, h);
    }
    add_head(out, store, "histogram", "how long requests to the store took, by operation");
    for (size_t i = 0; i < l->n; i++) {
        json_array_foreach(json_object_get(l->m[i].v, "sources"), k, s)
        {
            json_object_foreach(json_object_get(s, "latency"), op, h)
                add_hist(out, store, &l->m[i], s, op, h);
        }
    }
}

void zc_metrics_text(const struct zc_mounted_list *l, struct zc_buf *out)
{
    labels_all(l);
    add_up(out, l);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(metrics_own); i++)
        add_own(out, l, &metrics_own[i]);
    add_health(out, l);
    add_origins(out, l);
    add_latencies(out, l);
    add_tables(out, l);
}
