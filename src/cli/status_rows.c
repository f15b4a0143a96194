/* SPDX-License-Identifier: Apache-2.0 */
/* The rows that the forms of `zcache status` and `zcache top` share. A row is omitted if a daemon of
 * an earlier release does not report its data. */
#include "cli/status.h"

#include "config/options/limits.h"
#include "daemon/status/status.h"

#include <string.h>

#define SUGGEST_FROZEN_S 86400 /* without a change */
#define LIMITS_PER_LINE 3
#define LOCK_ROWS 10 /* for each state */

void status_insert_sorted(json_t *rows, json_t *row, const char *key)
{
    size_t i = json_array_size(rows);
    while (i && zc_json_real(json_array_get(rows, i - 1), key) < zc_json_real(row, key))
        i--;
    json_array_insert(rows, i, row);
}

double status_served_bytes(const json_t *v)
{
    return zc_json_real(v, "fuse.read_bytes") + zc_json_real(v, "gate.cached_bytes") +
           zc_json_real(v, "gate.fetched_bytes");
}

double status_request_count(const json_t *v)
{
    return zc_json_real(v, "backend.gets") + zc_json_real(v, "backend.lists") +
           zc_json_real(v, "backend.heads") + zc_json_real(v, "backend.puts") +
           zc_json_real(v, "backend.others");
}

void status_kernel_view_print(struct screen *s, const json_t *v)
{
    if (zc_json_count(v, "cache.view_files") ||
        (zc_json_is(v, "kernel_view", "on") && zc_json_count(v, "cache.complete")))
        screen_row(s, "not counted",
                   "hits through the kernel view (--kernel-view): "
                   "these epochs bypass the daemon");
}

static const char *format_duration(double s, char buf[32])
{
    if (s < 1)
        snprintf(buf, 32, "%.1f ms", s * 1000);
    else if (s < 60)
        snprintf(buf, 32, "%.1f s", s);
    else
        zc_format_time((uint64_t)s, buf, 32);
    return buf;
}

void status_waits_print(struct screen *s, const json_t *v)
{
    const char *label = "waited";
    char buf[32];
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        const json_t *w = json_object_get(json_object_get(v, "waits"), c->name);
        uint64_t count = zc_json_count(w, "count"), waiting = zc_json_count(w, "waiting");
        if (!count && !waiting)
            continue;
        zc_autobuf struct zc_buf more = {0};
        if (count)
            zc_buf_addf(&more, "; %s, %s on average", ZC_COUNTED(count, "request"),
                        format_duration(zc_json_real(w, "total_s") / (double)count, buf));
        if (waiting)
            zc_buf_addf(&more, "; %s waiting now", STATUS_COUNT(w, "waiting"));
        screen_row(s, label, "%s for %s%s", format_duration(zc_json_real(w, "elapsed_s"), buf),
                   c->text, more.p ? more.p : "");
        label = "";
    }
}

json_t *status_wait_shares(const json_t *interval)
{
    json_t *out = json_object();
    double s = zc_json_real(interval, "interval_s");
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        const json_t *wait = json_object_get(json_object_get(interval, "waits"), c->name);
        double percent = s > 0 ? 100 * zc_json_real(wait, "elapsed_s") / s : 0;
        json_object_set_new(out, c->name, json_real(ZC_MIN(percent, 100.0)));
    }
    return out;
}

void status_wait_shares_print(struct screen *s, const json_t *interval)
{
    json_auto_t *waits = status_wait_shares(interval);
    zc_autobuf struct zc_buf text = {0};
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        double percent = zc_json_real(waits, c->name);
        if (percent >= 1)
            zc_buf_addf(&text, text.len ? ", %.0f%% for %s" : "%.0f%% of the time for %s", percent,
                        c->text);
    }
    if (text.len)
        screen_row(s, "waited", "%s", text.p);
}

void status_bottleneck_print(struct screen *s, const json_t *v)
{
    if (zc_json_is(v, "bottleneck.cause", "threads"))
        screen_row(s, "bottleneck", "%s", zc_json_text(v, "bottleneck.advice"));
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        if (zc_json_is(v, "bottleneck.cause", c->name))
            screen_row(s, "bottleneck", "%s: %s", c->text, zc_json_text(v, "bottleneck.advice"));
    }
}

void status_limits_print(const json_t *v)
{
    const json_t *limits = json_object_get(v, "limits");
    if (!limits)
        return;
    printf(STATUS_ROW "for %s and %s of memory:", "limits",
           STATUS_COUNTED(limits, "processors", "processor"),
           STATUS_SIZE(limits, "machine_memory_bytes"));
    for (size_t i = 0; i < zc_limits_n; i++) {
        const struct zc_limit *l = &zc_limits[i];
        if (i % LIMITS_PER_LINE == 0)
            printf("\n" STATUS_ROW, "");
        else
            fputs(", ", stdout);
        printf("--%s %s", l->option,
               l->unit == ZC_STAT_BYTES ? STATUS_SIZE(limits, l->name)
                                        : STATUS_COUNT(limits, l->name));
    }
    putchar('\n');
}

void status_cost_print(const json_t *v)
{
    /* Stores charge listings as writes, so the counter includes them. */
    uint64_t charged = zc_json_count(v, "cost.writes");
    uint64_t listings = ZC_MIN(zc_json_count(v, "backend.lists"), charged);
    if (charged > listings)
        printf("%s and ", ZC_COUNTED(charged - listings, "write"));
    printf("%s, %s, %s out", ZC_COUNTED(listings, "listing"),
           STATUS_COUNTED(v, "cost.reads", "read"), STATUS_SIZE(v, "cost.out_bytes"));
    if (zc_json_count(v, "cost.saved_reads"))
        printf("; repeated opens saved %s, of files with %s",
               STATUS_COUNTED(v, "cost.saved_reads", "read"), STATUS_SIZE(v, "cost.saved_bytes"));
    putchar('\n');
}

static void rename_print(struct screen *s, const char *at, const json_t *rename)
{
    const char *slash = strcmp(at, "/") == 0 ? "" : "/";
    bool lists = zc_json_is(rename, "phase", "listing"); /* its total is unknown */
    char elapsed[32];
    screen_row(s, "renaming", "%s%s%s to %s%s%s for %s: %s, %s%s%s", at, slash,
               zc_json_text(rename, "from"), at, slash, zc_json_text(rename, "to"),
               format_duration(zc_json_real(rename, "elapsed_s"), elapsed),
               zc_json_text(rename, "phase"), lists ? "" : STATUS_COUNT(rename, "done"),
               lists ? "" : " of ", STATUS_COUNTED(rename, lists ? "done" : "keys", "key"));
}

void status_renames_print(struct screen *s, const json_t *v)
{
    size_t i;
    const json_t *source;
    json_array_foreach(json_object_get(v, "sources"), i, source)
    {
        const json_t *renames = json_object_get(source, "renames");
        for (size_t k = 0; k < json_array_size(renames); k++)
            rename_print(s, zc_json_text(source, "path"), json_array_get(renames, k));
    }
}

void status_links_print(struct screen *s, const json_t *row)
{
    if (zc_json_count(row, "skipped_links"))
        screen_row(s, "", "symbolic links not followed: %s, such as %s",
                   STATUS_COUNT(row, "skipped_links"), zc_json_text(row, "first_skipped_link"));
}

void status_pins_print(struct screen *s, const json_t *v, bool share)
{
    size_t i;
    const json_t *pin;
    json_array_foreach(json_object_get(v, "pins"), i, pin)
    {
        uint64_t replicas = zc_json_count(pin, "replicas");
        screen_row(s, "pinned", "%s: %s, %s of %s%s (%.1f%%); %s, %s", zc_json_text(pin, "path"),
                   zc_json_text(pin, "state"), STATUS_SIZE(pin, "cached_bytes"),
                   share ? "this node's " : "", STATUS_SIZE(pin, "assigned_bytes"),
                   zc_json_real(pin, "cached_percent"), STATUS_COUNTED(pin, "files", "file"),
                   ZC_COUNTED(replicas, "replica"));
        status_links_print(s, pin);
        if (*zc_json_text(pin, "error"))
            screen_row(s, "", "%s", zc_json_text(pin, "error"));
        if (zc_json_count(pin, "missing_nodes"))
            screen_row(s, "", "missing nodes: %s; the others take over within two minutes",
                       STATUS_COUNT(pin, "missing_nodes"));
        else if (zc_json_is(pin, "state", "degraded") && zc_json_count(pin, "nodes") < replicas)
            screen_row(s, "",
                       "there are fewer nodes than replicas: add nodes, or lower --replicas");
    }
}

static void status_lock_print(struct screen *s, const json_t *lock)
{
    const char *holder = zc_json_text(lock, "holder");
    zc_autobuf struct zc_buf text = {0};
    zc_buf_addf(&text, "%s: %s", zc_json_text(lock, "path"), zc_json_text(lock, "state"));
    if (*holder)
        zc_buf_addf(&text, ", held by %s", holder);
    if (zc_json_count(lock, "waiters"))
        zc_buf_addf(&text, ", %s waiting here", STATUS_COUNT(lock, "waiters"));
    if (*zc_json_text(lock, "error"))
        zc_buf_addf(&text, "; %s", zc_json_text(lock, "error"));
    screen_row(s, "lock file", "%s", text.p ? text.p : "");
}

void status_locks_print(struct screen *s, const json_t *v)
{
    static const char *const states[] = {"lost", "awaited", "held"};
    for (size_t k = 0; k < ZC_ARRAY_SIZE(states); k++) {
        size_t i, n = 0;
        const json_t *lock;
        json_array_foreach(zc_json_at(v, "locks.files"), i, lock)
        {
            if (zc_json_is(lock, "state", states[k]) && n++ < LOCK_ROWS)
                status_lock_print(s, lock);
        }
        if (n > LOCK_ROWS)
            screen_row(s, "", "%zu more %s; --json lists all", n - LOCK_ROWS, states[k]);
    }
}

void status_unsent_print(struct screen *s, const json_t *v)
{
    if (zc_json_count(v, "stage.unsent"))
        screen_row(s, "unsent",
                   "%s, %s, not uploaded yet, the oldest for %s; see 'zcache staged list %s'",
                   STATUS_COUNTED(v, "stage.unsent", "file"), STATUS_SIZE(v, "stage.unsent_bytes"),
                   STATUS_TIME(v, "stage.oldest_unsent_s"), zc_json_text(v, "mountpoint"));
}

void status_stage_print(struct screen *s, const json_t *v)
{
    status_unsent_print(s, v);
    if (zc_json_count(v, "stage.quarantined"))
        screen_row(s, "quarantine", "%s of these files, %s, will not be uploaded automatically",
                   STATUS_COUNT(v, "stage.quarantined"), STATUS_SIZE(v, "stage.quarantined_bytes"));
    if (zc_json_count(v, "stage.superseded"))
        screen_row(s, "superseded", "%s, %s, obsolete; 'zcache staged drop' frees the space",
                   STATUS_COUNTED(v, "stage.superseded", "incomplete file"),
                   STATUS_SIZE(v, "stage.superseded_bytes"));
    if (zc_json_count(v, "stage.leftovers"))
        screen_row(s, "leftovers", "%s that zcache could not delete; the log has the names",
                   STATUS_COUNTED(v, "stage.leftovers", "temporary object"));
    if (*zc_json_text(v, "stage.hidden_writers"))
        screen_row(s, "writers", "%s", zc_json_text(v, "stage.hidden_writers"));
}

void status_file_print(struct screen *s, const json_t *file)
{
    bool loading = json_object_get(file, "bytes_per_s");
    zc_autobuf struct zc_buf more = {0};
    if (loading)
        zc_buf_addf(&more, ", %s/s", STATUS_BYTES(zc_json_real(file, "bytes_per_s")));
    if (json_object_get(file, "left_s"))
        zc_buf_addf(&more, ", left: %s", STATUS_TIME(file, "left_s"));
    screen_row(s, loading ? "loading" : "cached", "%s: %s of %s%s", zc_json_text(file, "path"),
               STATUS_SIZE(file, "cached_bytes"), STATUS_SIZE(file, "bytes"), more.p ? more.p : "");
}

void status_loading_print(struct screen *s, const json_t *v)
{
    const json_t *sources = json_object_get(v, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        const json_t *files = json_object_get(json_array_get(sources, i), "loading");
        for (size_t k = 0; k < json_array_size(files); k++)
            status_file_print(s, json_array_get(files, k));
    }
}

bool status_is_isolated(const json_t *v)
{
    const json_t *trouble = zc_json_at(v, "cluster.trouble");
    return zc_json_count(v, "cluster.nodes") == 1 && *zc_json_text(v, "options.join") &&
           (!trouble || json_array_size(trouble) > 0);
}

void status_cluster_row(struct screen *s, const json_t *v)
{
    const char *node = zc_json_text(v, "cluster.node");
    if (status_is_isolated(v))
        screen_row(s, "cluster", "this node, %s, alone: no other node is reachable", node);
    else if (json_object_get(v, "cluster"))
        screen_row(s, "cluster", "%s; this one, %s, owns %.1f%%",
                   STATUS_COUNTED(v, "cluster.nodes", "node"), node,
                   zc_json_real(v, "cluster.share_percent"));
}

void status_suggest_writable(struct screen *s, const json_t *v)
{
    const json_t *sources = json_object_get(v, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        const json_t *source = json_array_get(sources, i);
        if (zc_json_count(source, "fetch.refused_writes") && *zc_json_text(source, "writable_with"))
            screen_row(s, "suggestion",
                       "%s is read-only and has refused %s: to write there, mount with %s",
                       zc_json_text(source, "path"),
                       STATUS_COUNTED(source, "fetch.refused_writes", "write"),
                       zc_json_text(source, "writable_with"));
    }
}

static bool has_mutable_source(const json_t *v)
{
    size_t i;
    const json_t *source;
    json_array_foreach(json_object_get(v, "sources"), i, source)
    {
        if (!zc_json_flag(source, "options.frozen") && !*zc_json_text(source, "options.snapshot") &&
            !*zc_json_text(source, "commit"))
            return true;
    }
    return false;
}

void status_suggest_frozen(struct screen *s, const json_t *v)
{
    if (zc_json_count(v, "vfs.unchanged_s") >= SUGGEST_FROZEN_S && zc_json_flag(v, "read_only") &&
        !zc_json_is(v, "kernel_view", "on") && has_mutable_source(v))
        screen_row(s, "suggestion",
                   "nothing has changed for %s: if it never does, --frozen makes reading faster",
                   STATUS_TIME(v, "vfs.unchanged_s"));
}
