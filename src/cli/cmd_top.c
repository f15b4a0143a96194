/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache top`: shows the current activity of all mounts, computed from the difference between two
 * samples of their counters. */
#include "cli/cli.h"
#include "cli/mounts.h"
#include "cli/status.h"
#include "daemon/status/status.h"

#include "base/json.h"
#include "base/units.h"

#include <stdio.h>
#include <string.h>

#define TOP_NUMBERS_WIDTH 59 /* of the columns before the mount point */
#define TOP_NAME_MIN 12
#define TOP_WAIT_MS 2000
#define TOP_INTERVAL_NS (2 * ZC_NS_PER_S)

static const struct zc_opt top_rows[] = {
    {"interval", 'i', ZC_OPT_DURATION, ZC_CLI(interval), "TIME",
     "Time between samples. Default: 2s.", 100 * (uint64_t)ZC_NS_PER_MS,
     3600 * (uint64_t)ZC_NS_PER_S},
    {"count", 'n', ZC_OPT_UINT, ZC_CLI(count), "N",
     "Exit after N samples. Default: run until interrupted.", 1, UINT32_MAX},
    {"json", 0, ZC_OPT_FLAG, ZC_CLI(json), NULL,
     "Print one line of JSON for each sample: a list of the mounts."},
};
const struct zc_opt_table zc_top_table = {top_rows, ZC_ARRAY_SIZE(top_rows)};

/* The counters that are shown as rates. */
enum top_what {
    TOP_OPENS,
    TOP_HITS,
    TOP_HIT_BYTES,
    TOP_SERVED,
    TOP_PEER,
    TOP_STORE,
    TOP_REQUESTS,
    TOP_N
};

static void top_read(const json_t *v, double out[TOP_N])
{
    out[TOP_HITS] = zc_json_real(v, "fetch.hits");
    out[TOP_OPENS] = out[TOP_HITS] + zc_json_real(v, "fetch.misses");
    out[TOP_HIT_BYTES] = zc_json_real(v, "fetch.hit_bytes");
    out[TOP_SERVED] = zc_json_real(v, "fuse.read_bytes") + zc_json_real(v, "gate.cached_bytes") +
                      zc_json_real(v, "gate.fetched_bytes");
    out[TOP_PEER] = zc_json_real(v, "cluster.peer.bytes_in");
    out[TOP_STORE] = zc_json_real(v, "backend.bytes");
    out[TOP_REQUESTS] = zc_json_real(v, "backend.gets") + zc_json_real(v, "backend.lists") +
                        zc_json_real(v, "backend.heads") + zc_json_real(v, "backend.puts") +
                        zc_json_real(v, "backend.others");
}

/* Returns the mount's entry in the previous sample, or NULL if the mount is new or has a different
 * daemon. */
static const struct zc_mounted *top_before(const struct zc_mounted_list *l,
                                           const struct zc_mounted *m)
{
    for (size_t i = 0; i < l->n; i++) {
        if (l->m[i].state == ZC_MOUNT_SERVING && l->m[i].pid == m->pid &&
            strcmp(l->m[i].at, m->at) == 0)
            return &l->m[i];
    }
    return NULL;
}

/* Formats bytes in at most five characters, like `ls -h`. */
static const char *top_bytes(double bytes, char buf[32])
{
    const char *unit = "BKMGTPE";
    for (; bytes >= 1024 && unit[1]; unit++)
        bytes /= 1024;
    snprintf(buf, 32, "%.*f%c", bytes < 10 && *unit != 'B', bytes, *unit);
    return buf;
}

/* Computes per-second rates from two samples that are `s` seconds apart. */
static void top_rates(const struct zc_mounted *m, const struct zc_mounted *before, double s,
                      double out[TOP_N])
{
    double was[TOP_N];
    top_read(m->v, out);
    top_read(before ? before->v : m->v, was);
    for (size_t i = 0; i < TOP_N; i++)
        out[i] = ZC_MAX(out[i] - was[i], 0.0) / s;
}

/* Returns the mount's status with counters that cover only the time since the previous sample. */
static json_t *top_interval(const struct zc_mounted *m, const struct zc_mounted *before)
{
    return status_interval(m->v, before ? before->v : m->v);
}

/* Returns, for each cause, the share of the interval during which applications waited for it. */
static json_t *top_waits(const json_t *interval)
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

static void top_waits_print(const json_t *interval)
{
    json_auto_t *waits = top_waits(interval);
    zc_autobuf struct zc_buf text = {0};
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        double percent = zc_json_real(waits, c->name);
        if (percent >= 1)
            zc_buf_addf(&text, text.len ? ", %.0f%% for %s" : "%.0f%% of the time for %s", percent,
                        c->text);
    }
    if (text.len)
        status_row("waited", "%s", text.p);
    status_bottleneck_print(interval);
}

static void top_uncounted_print(const json_t *v)
{
    if (zc_json_is(v, "kernel_view", "on"))
        status_kernel_view_print(v);
    else if (zc_json_count(v, "fuse.opens_passthrough"))
        status_row("not counted", "bytes that the kernel reads from cached files (passthrough)");
}

/* Prints a mount point, without its beginning if the terminal is too narrow. */
static void top_name_print(const char *name)
{
    size_t width = (size_t)ZC_MAX(status_columns() - TOP_NUMBERS_WIDTH, TOP_NAME_MIN);
    if (strlen(name) > width) {
        fputs("...", stdout);
        name += strlen(name) - width + strlen("...");
        while ((*name & 0xc0) == 0x80) /* a continuation byte of UTF-8 */
            name++;
    }
    puts(name);
}

static void top_row(const struct zc_mounted *m, const double d[TOP_N])
{
    char served[32], peer[32], store[32], hits[16] = "-", memory[32];
    if (d[TOP_OPENS] > 0)
        snprintf(hits, sizeof(hits), "%.0f%%", 100 * d[TOP_HITS] / d[TOP_OPENS]);
    printf("%7.0f %4s %8s %7s %7s %5.0f %5s %7d  ", d[TOP_OPENS], hits,
           top_bytes(d[TOP_SERVED], served), top_bytes(d[TOP_PEER], peer),
           top_bytes(d[TOP_STORE], store), d[TOP_REQUESTS],
           top_bytes(zc_json_real(m->v, "memory.rss_bytes"), memory), (int)m->pid);
    top_name_print(m->at);
}

static json_t *top_loading(const json_t *v)
{
    json_t *all = json_array(), *s;
    size_t i;
    json_array_foreach(json_object_get(v, "sources"), i, s)
        json_array_extend(all, json_object_get(s, "loading"));
    return all;
}

static void top_json(const struct zc_mounted_list *now, const struct zc_mounted_list *before,
                     double s)
{
    json_t *list = json_array();
    for (size_t i = 0; i < now->n; i++) {
        const struct zc_mounted *m = &now->m[i];
        double d[TOP_N];
        top_rates(m, top_before(before, m), s, d);
        json_auto_t *interval = top_interval(m, top_before(before, m));
        json_array_append_new(
            list,
            json_pack("{s:O s:O s:i s:f s:f s:f s:f s:f s:f s:f s:I s:o s:o s:O*}", "mountpoint",
                      json_object_get(m->v, "mountpoint"), "state", json_object_get(m->v, "state"),
                      "pid", (int)m->pid, "opens_per_s", d[TOP_OPENS], "hits_per_s", d[TOP_HITS],
                      "served_bytes_per_s", d[TOP_SERVED], "disk_bytes_per_s", d[TOP_HIT_BYTES],
                      "peer_bytes_per_s", d[TOP_PEER], "store_bytes_per_s", d[TOP_STORE],
                      "requests_per_s", d[TOP_REQUESTS], "memory_bytes",
                      (json_int_t)zc_json_real(m->v, "memory.rss_bytes"), "loading",
                      top_loading(m->v), "waiting_percent", top_waits(interval), "bottleneck",
                      json_object_get(interval, "bottleneck")));
    }
    zc_autofree char *text = zc_json_line(list);
    puts(text ? text : "");
}

static void top_print(const struct zc_mounted_list *now, const struct zc_mounted_list *before,
                      double s)
{
    if (isatty(STDOUT_FILENO))
        fputs("\033[H\033[J", stdout);
    puts("OPENS/S HITS SERVED/S PEERS/S STORE/S REQ/S   MEM     PID  MOUNT POINT");
    for (size_t i = 0; i < now->n; i++) {
        const struct zc_mounted *m = &now->m[i];
        if (m->state == ZC_MOUNT_SERVING) {
            double d[TOP_N];
            top_rates(m, top_before(before, m), s, d);
            json_auto_t *interval = top_interval(m, top_before(before, m));
            top_row(m, d);
            top_uncounted_print(m->v);
            top_waits_print(interval);
            zc_status_loading_print(m->v);
        } else {
            status_row(zc_mount_states[m->state], "%s: %s", m->at, m->err.text);
        }
    }
    if (!now->n)
        puts("nothing is mounted by zcache");
}

static int top_sample(struct zc_cli *c, struct zc_mounted_list *out)
{
    if (c->args.n_pos)
        return zc_mounted_query_paths(c->args.pos, TOP_WAIT_MS, out, &c->err);
    return zc_mounted_query(TOP_WAIT_MS, out, &c->err);
}

int zc_cmd_top(struct zc_cli *c)
{
    zc_autolist struct zc_mounted_list before = {0};
    int64_t at = zc_now_ns();
    int r = top_sample(c, &before);
    for (uint64_t i = 0; r == 0 && (!c->count || i < c->count); i++) {
        struct zc_mounted_list now = {0};
        usleep((useconds_t)((c->interval ? c->interval : TOP_INTERVAL_NS) / 1000));
        int64_t was = at;
        at = zc_now_ns();
        r = top_sample(c, &now);
        if (r == 0)
            (c->json ? top_json : top_print)(&now, &before, (double)(at - was) / 1e9);
        fflush(stdout);
        zc_mounted_free(&before);
        before = now;
    }
    return r;
}
