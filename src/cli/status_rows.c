/* SPDX-License-Identifier: Apache-2.0 */
/* Text rows that `zcache status` and `zcache top` share: waits, the bottleneck, limits and costs.
 * A daemon of an earlier release reports only the costs, and gets no other rows. */
#include "cli/status.h"

#include "config/options/limits.h"
#include "daemon/status/status.h"

#include <limits.h>
#include <stdarg.h>
#include <string.h>
#include <sys/ioctl.h>

#define LIMITS_PER_LINE 3
#define LOCK_ROWS 10 /* for each state */

int status_columns(void)
{
    struct winsize size = {0};
    return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col ? size.ws_col : INT_MAX;
}

void status_row(const char *label, const char *fmt, ...)
{
    zc_autobuf struct zc_buf row = {0};
    char *text;
    va_list ap;
    va_start(ap, fmt);
    int n = vasprintf(&text, fmt, ap);
    va_end(ap);
    if (n < 0)
        return;
    zc_buf_addf(&row, STATUS_ROW, label);
    zc_opt_wrap(&row, text, row.len, (size_t)status_columns());
    fputs(row.p ? row.p : "", stdout);
    free(text);
}

void status_kernel_view_print(const json_t *v)
{
    if (zc_json_count(v, "cache.view_files") ||
        (zc_json_is(v, "kernel_view", "on") && zc_json_count(v, "cache.complete")))
        status_row("not counted", "hits through the kernel view (--kernel-view): "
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

void status_waits_print(const json_t *v)
{
    const char *label = "waited";
    char buf[32];
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        const json_t *w = json_object_get(json_object_get(v, "waits"), c->name);
        uint64_t count = zc_json_count(w, "count"), waiting = zc_json_count(w, "waiting");
        if (!count && !waiting)
            continue;
        printf(STATUS_ROW "%s for %s", label, format_duration(zc_json_real(w, "elapsed_s"), buf),
               c->text);
        if (count)
            printf("; %s requests, %s on average", STATUS_COUNT(w, "count"),
                   format_duration(zc_json_real(w, "total_s") / (double)count, buf));
        if (waiting)
            printf("; %s waiting now", STATUS_COUNT(w, "waiting"));
        putchar('\n');
        label = "";
    }
}

void status_bottleneck_print(const json_t *v)
{
    if (zc_json_is(v, "bottleneck.cause", "threads"))
        status_row("bottleneck", "%s", zc_json_text(v, "bottleneck.advice"));
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        if (zc_json_is(v, "bottleneck.cause", c->name))
            status_row("bottleneck", "%s: %s", c->text, zc_json_text(v, "bottleneck.advice"));
    }
}

void status_limits_print(const json_t *v)
{
    const json_t *limits = json_object_get(v, "limits");
    if (!limits)
        return;
    printf(STATUS_ROW "for %s processors and %s of memory:", "limits",
           STATUS_COUNT(limits, "processors"), STATUS_SIZE(limits, "machine_memory_bytes"));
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
    printf("%s writes and listings, %s reads, %s out", STATUS_COUNT(v, "cost.writes"),
           STATUS_COUNT(v, "cost.reads"), STATUS_SIZE(v, "cost.out_bytes"));
    if (zc_json_count(v, "cost.saved_reads"))
        printf("; repeated opens saved %s reads, of files with %s",
               STATUS_COUNT(v, "cost.saved_reads"), STATUS_SIZE(v, "cost.saved_bytes"));
    putchar('\n');
}

static void rename_print(const char *at, const json_t *rename)
{
    const char *slash = strcmp(at, "/") == 0 ? "" : "/";
    bool lists = zc_json_is(rename, "phase", "listing"); /* its total is unknown */
    char elapsed[32];
    status_row("renaming", "%s%s%s to %s%s%s for %s: %s, %s%s%s keys", at, slash,
               zc_json_text(rename, "from"), at, slash, zc_json_text(rename, "to"),
               format_duration(zc_json_real(rename, "elapsed_s"), elapsed),
               zc_json_text(rename, "phase"), STATUS_COUNT(rename, "done"), lists ? "" : " of ",
               lists ? "" : STATUS_COUNT(rename, "keys"));
}

void status_renames_print(const json_t *v)
{
    size_t i;
    const json_t *source;
    json_array_foreach(json_object_get(v, "sources"), i, source)
    {
        const json_t *renames = json_object_get(source, "renames");
        for (size_t k = 0; k < json_array_size(renames); k++)
            rename_print(zc_json_text(source, "path"), json_array_get(renames, k));
    }
}

void status_links_print(const json_t *row)
{
    if (zc_json_count(row, "skipped_links"))
        status_row("", "symbolic links not followed: %s, such as %s",
                   STATUS_COUNT(row, "skipped_links"), zc_json_text(row, "first_skipped_link"));
}

void status_pins_print(const json_t *v, bool share)
{
    size_t i;
    const json_t *pin;
    json_array_foreach(json_object_get(v, "pins"), i, pin)
    {
        uint64_t replicas = zc_json_count(pin, "replicas");
        status_row("pinned", "%s: %s, %s of %s%s (%.1f%%); %s files, %u replica%s",
                   zc_json_text(pin, "path"), zc_json_text(pin, "state"),
                   STATUS_SIZE(pin, "cached_bytes"), share ? "this node's " : "",
                   STATUS_SIZE(pin, "assigned_bytes"), zc_json_real(pin, "cached_percent"),
                   STATUS_COUNT(pin, "files"), (unsigned)replicas, replicas == 1 ? "" : "s");
        status_links_print(pin);
        if (*zc_json_text(pin, "error"))
            status_row("", "%s", zc_json_text(pin, "error"));
        if (zc_json_count(pin, "missing_nodes"))
            status_row("", "missing nodes: %s; the others take over within two minutes",
                       STATUS_COUNT(pin, "missing_nodes"));
        else if (zc_json_is(pin, "state", "degraded") && zc_json_count(pin, "nodes") < replicas)
            status_row("", "there are fewer nodes than replicas: add nodes, or lower --replicas");
    }
}

static void status_lock_print(const json_t *lock)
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
    status_row("lock file", "%s", text.p ? text.p : "");
}

void status_locks_print(const json_t *v)
{
    static const char *const states[] = {"lost", "awaited", "held"};
    for (size_t k = 0; k < ZC_ARRAY_SIZE(states); k++) {
        size_t i, n = 0;
        const json_t *lock;
        json_array_foreach(zc_json_at(v, "locks.files"), i, lock)
        {
            if (zc_json_is(lock, "state", states[k]) && n++ < LOCK_ROWS)
                status_lock_print(lock);
        }
        if (n > LOCK_ROWS)
            status_row("", "%zu more are %s; --json lists all", n - LOCK_ROWS, states[k]);
    }
}
