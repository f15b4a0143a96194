/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conversion of the daemons' status to Prometheus metrics.
 *
 * Most metrics come from the modules' statistics tables. They are named zcache_GROUP_NAME, with the
 * suffix _total for counters, and use the table's help text. The few others are listed in
 * `metrics_own`.
 *
 * The text format requires all samples of a metric to be adjacent, so the outer loop is over
 * metrics and the inner loop over mounts.
 *
 * Counters that would mislead are omitted: with the kernel view the daemon sees no opens, and it
 * sees no reads of files that the kernel reads directly.
 */
#include "cli/metrics.h"
#include "daemon/status/status.h"
#include "base/json.h"

#include <stdio.h>
#include <string.h>

/* ------------------------------------------------------------------ samples */

/* Appends a label value, escaping newlines, quotes and backslashes. */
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

/* Appends another label after the mount's labels. */
static void add_label(struct zc_buf *out, const char *name, const char *value)
{
    zc_buf_addf(out, ",%s=\"", name);
    add_value(out, value);
    zc_buf_addc(out, '"');
}

/* Every sample carries the labels of its mount and source. Their text is formatted once and cached
 * under this key in the JSON objects. */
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

/* Appends a sample's name and its common labels. `source` is NULL for a sample of the whole
 * mount. */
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

/* Returns true if the mount's daemon responded. Other mounts export no counters, so that no counter
 * appears to drop to 0. */
static bool has_counters(const struct zc_mounted *m)
{
    return m->state == ZC_MOUNT_SERVING;
}

/* ------------------------------------------------------------------ metrics from tables */

/* A metric and the location of its value in the status. */
struct metric {
    const char *name, *type, *help;
    const char *path; /* JSON path in the status */
    bool each;        /* the path is relative to each source */
    bool of_reads;    /* see is_of_reads */
};

/* Returns true for counters of opens or reads, which the daemon cannot count while the kernel view
 * is on. */
static bool is_of_reads(const char *group, const char *name)
{
    static const char *const names[][2] = {
        {"fuse", "opens"},
        {"fuse", "opens_passthrough"},
        {"fuse", "opens_kept"},
        {"fuse", "reads"},
        {"fuse", "read_bytes"},
        {"fetch", "hits"},
        {"fetch", "misses"},
        {"fetch", "hit_bytes"},
        {"source", "hits"},
        {"source", "misses"},
        {"source", "hit_bytes"},
        {"vfs", "lookups"},
        {"cost", "saved_reads"},
        {"cost", "saved_bytes"},
        {"fetch", "repeat_hits"},
        {"fetch", "repeat_hit_bytes"},
        {"source", "repeat_hits"},
        {"source", "repeat_hit_bytes"},
        {"fetch", "early_read_bytes"},
        {"source", "early_read_bytes"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        if (strcmp(group, names[i][0]) == 0 && strcmp(name, names[i][1]) == 0)
            return true;
    }
    return false;
}

/* Appends one sample. If `origin` is not NULL, it becomes an additional label. */
static void add_sample(struct zc_buf *out, const struct metric *t, const struct zc_mounted *m,
                       const json_t *source, const char *origin)
{
    const json_t *value = zc_json_at(source ? source : m->v, t->path);
    if (!value) /* an earlier release does not report this value */
        return;
    add_name(out, t->name, m, source);
    if (origin)
        add_label(out, "origin", origin);
    add_number(out, json_is_boolean(value) ? json_is_true(value) : json_number_value(value));
}

static void add_samples(struct zc_buf *out, const struct zc_mounted_list *l, const struct metric *t,
                        const char *origin)
{
    for (size_t k = 0; k < l->n; k++) {
        const struct zc_mounted *m = &l->m[k];
        const json_t *sources = t->each ? json_object_get(m->v, "sources") : NULL;
        if (!has_counters(m) ||
            (t->of_reads && strncmp(zc_json_text(m->v, "kernel_view"), "on", 2) == 0))
            continue;
        if (!t->each)
            add_sample(out, t, m, NULL, origin);
        for (size_t i = 0; i < json_array_size(sources); i++)
            add_sample(out, t, m, json_array_get(sources, i), origin);
    }
}

static void add_metric(struct zc_buf *out, const struct zc_mounted_list *l, const struct metric *t)
{
    add_head(out, t->name, t->type, t->help);
    add_samples(out, l, t, NULL);
}

static void add_table(struct zc_buf *out, const struct zc_mounted_list *l,
                      const struct zc_status_group *g)
{
    char name[128], path[128];
    bool source = strcmp(g->name, "sources") == 0;
    bool each = source || strcmp(g->name, "backend") == 0 || strcmp(g->name, "cost") == 0;
    const char *group = source ? "source" : g->name;
    const char *object = g->name;
    if (source)
        object = "fetch";
    else if (strcmp(g->name, "peer") == 0)
        object = "cluster.peer";
    for (const struct zc_stat *row = g->table->rows; row < g->table->rows + g->table->n; row++) {
        bool counter = row->kind == ZC_STAT_COUNTER || row->kind == ZC_STAT_ERRORS;
        snprintf(name, sizeof(name), "zcache_%s_%s%s", group, row->name, counter ? "_total" : "");
        snprintf(path, sizeof(path), "%s.%s", object, row->name);
        add_metric(out, l,
                   &(struct metric){name, counter ? "counter" : "gauge", row->help, path, each,
                                    is_of_reads(group, row->name)});
    }
}

/* ------------------------------------------------------------------ other metrics */

static const struct metric metrics_own[] = {
    {"zcache_uptime_seconds", "gauge", "time since the mount was created", "uptime_s"},
    {"zcache_memory_bytes", "gauge", "memory of the daemon", "memory.rss_bytes"},
    {"zcache_cluster_nodes", "gauge", "nodes of the cluster that this one sees, itself included",
     "cluster.nodes"},
    {"zcache_stage_oldest_unsent_seconds", "gauge",
     "age of the oldest staged file that has not been uploaded", "stage.oldest_unsent_s"},
    {"zcache_cpu_user_seconds_total", "counter", "processor time of the daemon", "cpu.user_s"},
    {"zcache_cpu_system_seconds_total", "counter", "processor time of the kernel for the daemon",
     "cpu.system_s"},
    {"zcache_source_up", "gauge", "1 if the store responds, else 0", "health.ok", .each = true},
};

/* Appends the liveness metrics. They cover dead mounts too, because those are what alerts need. */
static void add_up(struct zc_buf *out, const struct zc_mounted_list *l)
{
    add_head(out, "zcache_up", "gauge", "1 for a mount whose daemon answers, else 0");
    for (size_t i = 0; i < l->n; i++) {
        add_name(out, "zcache_up", &l->m[i], NULL);
        add_number(out, l->m[i].state == ZC_MOUNT_SERVING);
    }
    /* The state is a separate metric. As a label of zcache_up, it would start a new time series
     * when a mount dies. */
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

/* Appends the bytes delivered, by origin. Data from peers is counted only per mount, not per
 * source. */
static void add_origins(struct zc_buf *out, const struct zc_mounted_list *l)
{
    static const char name[] = "zcache_origin_bytes_total";
    add_head(out, name, "counter",
             "bytes by where they came from: cached files that were opened (disk), other nodes "
             "(peer), the store");
    add_samples(out, l,
                &(struct metric){name, .path = "fetch.hit_bytes", .each = true, .of_reads = true},
                "disk");
    add_samples(out, l, &(struct metric){name, .path = "backend.bytes", .each = true}, "store");
    add_samples(out, l, &(struct metric){name, .path = "cluster.peer.bytes_in"}, "peer");
}

static void add_waits(struct zc_buf *out, const struct zc_mounted_list *l)
{
    static const char name[] = "zcache_wait_seconds_total";
    add_head(out, name, "counter", "time during which applications waited, by cause");
    for (size_t i = 0; i < l->n; i++) {
        const char *cause;
        json_t *wait;
        if (!has_counters(&l->m[i]))
            continue;
        json_object_foreach(json_object_get(l->m[i].v, "waits"), cause, wait)
        {
            add_name(out, name, &l->m[i], NULL);
            add_label(out, "cause", cause);
            add_number(out, zc_json_real(wait, "elapsed_s"));
        }
    }
}

/* Appends a sample of a source's Kubernetes names. `pod` may be NULL. */
static void add_volume(struct zc_buf *out, const char *name, const struct zc_mounted *m,
                       const json_t *source, const char *pod)
{
    add_name(out, name, m, source);
    /* Prometheus gives the labels "namespace" and "pod" to the pod that it scrapes. */
    add_label(out, "pod_namespace", zc_json_text(source, "kubernetes.namespace"));
    add_label(out, "volume", zc_json_text(source, "kubernetes.volume"));
    add_label(out, "claim", zc_json_text(source, "kubernetes.claim"));
    if (pod)
        add_label(out, "pod_name", pod);
    add_number(out, pod ? 1 : zc_json_real(source, "kubernetes.pod_count"));
}

/* The names have metrics of their own, so that a new pod does not restart the series of counters. */
static void add_volumes(struct zc_buf *out, const struct zc_mounted_list *l)
{
    static const char count[] = "zcache_volume_pods", info[] = "zcache_volume_pod_info";
    zc_autobuf struct zc_buf counts = {0}, pods = {0};
    const json_t *source, *pod;
    size_t k, n;
    for (size_t i = 0; i < l->n; i++) {
        json_array_foreach(json_object_get(l->m[i].v, "sources"), k, source)
        {
            if (json_object_get(source, "kubernetes"))
                add_volume(&counts, count, &l->m[i], source, NULL);
            json_array_foreach(zc_json_at(source, "kubernetes.pods"), n, pod)
                add_volume(&pods, info, &l->m[i], source, json_string_value(pod));
        }
    }
    if (!counts.len)
        return;
    add_head(out, count, "gauge", "pods on this node that use a Kubernetes volume");
    zc_buf_add(out, counts.p, counts.len);
    add_head(out, info, "gauge", "1 for each of up to eight pods that use a Kubernetes volume");
    zc_buf_add(out, pods.p, pods.len);
    out->failed |= counts.failed || pods.failed;
}

/* ------------------------------------------------------------------ latencies */

/* Appends one histogram. `h` has the form {"counts": [...], "sum_s": S}; see status.h. */
static void add_hist(struct zc_buf *out, const char *name, const struct zc_mounted *m,
                     const json_t *source, const char *op, const json_t *h)
{
    const json_t *counts = json_object_get(h, "counts");
    uint64_t sum = 0;
    char metric[128], le[32];
    for (size_t i = 0; i < ZC_HIST_BUCKETS; i++)
        sum += (uint64_t)json_integer_value(json_array_get(counts, i));
    if (sum == 0) /* save fifteen lines for each unused operation */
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
    add_head(out, fuse, "histogram", "how long applications waited for the daemon, by operation");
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
        add_metric(out, l, &metrics_own[i]);
    add_origins(out, l);
    add_waits(out, l);
    add_volumes(out, l);
    add_latencies(out, l);
    for (const struct zc_status_group *g = zc_status_groups; g->name; g++)
        add_table(out, l, g);
}
