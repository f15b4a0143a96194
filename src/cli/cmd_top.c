/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache top`: shows the current activity of all mounts, computed from the difference between two
 * samples of their counters. A terminal gets the screen of top_screen.c, and a pipe gets lines. */
#include "cli/cli.h"
#include "cli/mounts.h"
#include "cli/status.h"
#include "cli/terminal.h"
#include "cli/top_screen.h"

#include "base/json.h"
#include "base/units.h"

#include <stdio.h>
#include <string.h>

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
    out[TOP_SERVED] = status_served_bytes(v);
    out[TOP_PEER] = zc_json_real(v, "cluster.peer.bytes_in");
    out[TOP_STORE] = zc_json_real(v, "backend.bytes");
    out[TOP_REQUESTS] = status_request_count(v);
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

static void top_uncounted_print(const json_t *v)
{
    if (zc_json_is(v, "kernel_view", "on"))
        status_kernel_view_print(NULL, v);
    else if (zc_json_count(v, "fuse.opens_passthrough"))
        status_row("not counted", "bytes that the kernel reads from cached files (passthrough)");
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
    puts(m->at);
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
                      top_loading(m->v), "waiting_percent", status_wait_shares(interval),
                      "bottleneck", json_object_get(interval, "bottleneck")));
    }
    zc_autofree char *text = zc_json_line(list);
    puts(text ? text : "");
}

static void top_print(const struct zc_mounted_list *now, const struct zc_mounted_list *before,
                      double s)
{
    puts("OPENS/S HITS SERVED/S PEERS/S STORE/S REQ/S   MEM     PID  MOUNT POINT");
    for (size_t i = 0; i < now->n; i++) {
        const struct zc_mounted *m = &now->m[i];
        if (m->state == ZC_MOUNT_SERVING) {
            double d[TOP_N];
            top_rates(m, top_before(before, m), s, d);
            json_auto_t *interval = top_interval(m, top_before(before, m));
            top_row(m, d);
            top_uncounted_print(m->v);
            status_wait_shares_print(NULL, interval);
            status_bottleneck_print(NULL, interval);
            status_loading_print(NULL, m->v);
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

static int top_run_lines(struct zc_cli *c)
{
    zc_autolist struct zc_mounted_list before = {0};
    int64_t at = zc_now_ns();
    int r = top_sample(c, &before);
    for (uint64_t i = 0; r == 0 && (!c->count || i < c->count); i++) {
        struct zc_mounted_list now = {0};
        usleep((useconds_t)(c->interval / 1000));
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

static int top_update(struct zc_cli *c, struct top_view *view)
{
    zc_autolist struct zc_mounted_list mounts = {0};
    int r = top_sample(c, &mounts);
    if (r == 0)
        top_view_update(view, &mounts);
    return r;
}

/* Shows the view until the next sample is due. Returns false if the user quits. */
static bool top_show(struct terminal *terminal, const struct top_view *view, int64_t deadline_ns)
{
    enum terminal_event event;
    do {
        autoscreen s = screen_new();
        top_view_draw(&s, view);
        terminal_draw(terminal, &s);
        event = terminal_wait(terminal, deadline_ns);
    } while (event == TERMINAL_REDRAW);
    return event == TERMINAL_DEADLINE;
}

static int top_run_screen(struct zc_cli *c)
{
    __attribute__((cleanup(top_view_free))) struct top_view view = {0};
    struct terminal terminal;
    view.interval_s = (double)c->interval / 1e9;
    int r = top_update(c, &view);
    if (r < 0)
        return r;
    r = terminal_open(&terminal);
    if (r < 0)
        return zc_error_set(&c->err, r, "cannot set up the terminal: %s", strerror(-r));
    for (uint64_t i = 0; r == 0 && (!c->count || i < c->count); i++) {
        if (!top_show(&terminal, &view, view.sampled_ns + c->interval))
            break;
        r = top_update(c, &view);
    }
    terminal_close(&terminal);
    if (r == 0 && c->count) { /* the last sample must outlast the alternate screen */
        autoscreen s = screen_new();
        top_view_draw(&s, &view);
        screen_print(&s, s.rows - 1, "");
    }
    return r;
}

int zc_cmd_top(struct zc_cli *c)
{
    if (!c->interval)
        c->interval = TOP_INTERVAL_NS;
    return !c->json && screen_new().addressable ? top_run_screen(c) : top_run_lines(c);
}
