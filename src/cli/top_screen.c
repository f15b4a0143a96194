/* SPDX-License-Identifier: Apache-2.0 */
/* The screen of `zcache top`: graphs of the totals of all mounts, followed by their sources, waits
 * and readers. The rows that come and go are last, so that the graphs keep their place. */
#include "cli/top_screen.h"

#include "base/path.h"
#include "cli/status.h"
#include "cli/top_readers.h"

#include <limits.h>
#include <string.h>

#define UNKNOWN (-1.0)
#define LABEL_WIDTH 10
#define VALUE_WIDTH 12
#define COUNT_WIDTH 9
#define PERCENT_WIDTH 4
#define PATH_MIN_WIDTH 8
#define PID_WIDTH 7
#define COMMAND_WIDTH 15

enum unit { PER_SECOND, BYTES_PER_SECOND, PERCENT };

static const struct {
    const char *label;
    enum unit unit;
    enum screen_style style;
    bool optional; /* it is omitted while its value is unknown */
} graphs[GRAPH_N] = {
    [GRAPH_OPENS] = {"opens", PER_SECOND, SCREEN_CYAN},
    [GRAPH_HITS] = {"hit ratio", PERCENT, SCREEN_GREEN},
    [GRAPH_SERVED] = {"served", BYTES_PER_SECOND, SCREEN_CYAN, true},
    [GRAPH_STORE] = {"from store", BYTES_PER_SECOND, SCREEN_BLUE},
    [GRAPH_PEERS] = {"from peers", BYTES_PER_SECOND, SCREEN_CYAN, true},
    [GRAPH_UPLOADS] = {"uploads", BYTES_PER_SECOND, SCREEN_MAGENTA, true},
    [GRAPH_WAITING] = {"waiting", PERCENT, SCREEN_YELLOW},
};

/* ------------------------------------------------------------------ samples */

static const json_t *mount_member(const struct top_view *view, size_t i, const char *path)
{
    return zc_json_at(json_array_get(view->mounts, i), path);
}

static double sum_over_mounts(const struct top_view *view, const char *path)
{
    double sum = 0;
    for (size_t i = 0; i < json_array_size(view->mounts); i++)
        sum += json_number_value(mount_member(view, i, path));
    return sum;
}

static double per_second(double count, const json_t *delta)
{
    double seconds = zc_json_real(delta, "interval_s");
    return seconds > 0 ? count / seconds : 0;
}

static double count_opens(const json_t *v)
{
    return zc_json_real(v, "fetch.hits") + zc_json_real(v, "fetch.misses");
}

static double hit_percent(double hits, double opens)
{
    return opens > 0 ? 100 * hits / opens : UNKNOWN;
}

static void add_rate(double *total, double count, const json_t *delta)
{
    *total = ZC_MAX(*total, 0.0) + per_second(count, delta);
}

/* Adds one mount to the totals. GRAPH_HITS gets the rate of hits, not yet their share. */
static void add_mount(double totals[GRAPH_N], const json_t *delta)
{
    add_rate(&totals[GRAPH_OPENS], count_opens(delta), delta);
    add_rate(&totals[GRAPH_HITS], zc_json_real(delta, "fetch.hits"), delta);
    add_rate(&totals[GRAPH_SERVED], status_served_bytes(delta), delta);
    add_rate(&totals[GRAPH_STORE], zc_json_real(delta, "backend.bytes"), delta);
    if (json_object_get(delta, "cluster"))
        add_rate(&totals[GRAPH_PEERS], zc_json_real(delta, "cluster.peer.bytes_in"), delta);
    if (!zc_json_flag(delta, "read_only"))
        add_rate(&totals[GRAPH_UPLOADS], zc_json_real(delta, "backend.sent_bytes"), delta);
    /* Waits overlap, so their sum could exceed the interval. */
    json_auto_t *waits = status_wait_shares(delta);
    const char *cause;
    const json_t *percent;
    json_object_foreach(waits, cause, percent)
    {
        totals[GRAPH_WAITING] = ZC_MAX(totals[GRAPH_WAITING], json_number_value(percent));
    }
}

static void record_totals(struct top_view *view)
{
    double totals[GRAPH_N];
    bool bypassed = false;
    for (size_t g = 0; g < GRAPH_N; g++)
        totals[g] = UNKNOWN;
    for (size_t i = 0; i < json_array_size(view->mounts); i++) {
        const json_t *delta = mount_member(view, i, "delta"), *now = mount_member(view, i, "now");
        if (delta)
            add_mount(totals, delta);
        bypassed |= zc_json_is(now, "passthrough", "on") ||
                    zc_json_count(now, "fuse.opens_passthrough") ||
                    zc_json_count(now, "cache.view_files");
    }
    totals[GRAPH_HITS] = hit_percent(totals[GRAPH_HITS], totals[GRAPH_OPENS]);
    if (bypassed) /* the graph would fall to zero when the job is fastest */
        totals[GRAPH_SERVED] = UNKNOWN;
    for (size_t g = 0; g < GRAPH_N; g++) {
        double *history = view->history[g];
        for (size_t i = 0; i + 1 < TOP_HISTORY; i++)
            history[i] = view->sampled_ns ? history[i + 1] : UNKNOWN;
        history[TOP_HISTORY - 1] = totals[g];
    }
}

/* Returns the mount's activity since the view's sample, or NULL if its daemon does not respond. */
static json_t *mount_delta(const struct top_view *view, const struct zc_mounted *m)
{
    if (m->state != ZC_MOUNT_SERVING)
        return NULL;
    for (size_t i = 0; i < json_array_size(view->mounts); i++) {
        const json_t *before = mount_member(view, i, "now");
        if (zc_json_is(before, "state", "serving") &&
            zc_json_is(before, "instance", zc_json_text(m->v, "instance")) &&
            zc_json_is(before, "mountpoint", zc_json_text(m->v, "mountpoint")))
            return status_interval(m->v, before);
    }
    return status_interval(m->v, m->v);
}

void top_view_update(struct top_view *view, const struct zc_mounted_list *mounts)
{
    int64_t now_ns = zc_now_ns();
    json_t *processes =
        top_readers_sample(view->processes, (double)(now_ns - view->sampled_ns) / 1e9, mounts);
    json_t *list = json_array();
    for (size_t i = 0; i < mounts->n; i++) {
        const struct zc_mounted *m = &mounts->m[i];
        json_array_append_new(list, json_pack("{s:o s:O s:o*}", "at", zc_json_string(m->at), "now",
                                              m->v, "delta", mount_delta(view, m)));
    }
    top_view_free(view);
    view->mounts = list;
    view->processes = processes;
    record_totals(view);
    view->sampled_ns = now_ns;
}

void top_view_free(struct top_view *view)
{
    json_decref(view->mounts);
    json_decref(view->processes);
}

/* ------------------------------------------------------------------ totals */

/* Returns the mount point of the only mount, or NULL if there are several or none. */
static const char *only_mount(const struct top_view *view)
{
    if (json_array_size(view->mounts) != 1)
        return NULL;
    return json_string_value(mount_member(view, 0, "at"));
}

static void draw_value(struct screen *s, enum screen_style style, int width, enum unit unit,
                       double value)
{
    char number[32], text[40];
    if (value < 0)
        strcpy(text, "-");
    else if (unit == PERCENT)
        snprintf(text, sizeof(text), "%.0f%%", value);
    else if (unit == BYTES_PER_SECOND)
        snprintf(text, sizeof(text), "%s/s", STATUS_BYTES(value));
    else if (value > 0 && value < 10)
        snprintf(text, sizeof(text), "%.1f/s", value);
    else
        snprintf(text, sizeof(text), "%s/s",
                 zc_format_count((uint64_t)value, number, sizeof(number)));
    screen_cell(s, value > 0 ? style : SCREEN_DIM, width, text);
}

static void draw_title(struct screen *s, const struct top_view *view)
{
    char title[PATH_MAX + 16], note[64];
    const char *count = ZC_COUNTED(json_array_size(view->mounts), "mount");
    snprintf(title, sizeof(title), "zcache top: %s", only_mount(view) ? only_mount(view) : count);
    snprintf(note, sizeof(note), "memory %s, q quits",
             STATUS_BYTES(sum_over_mounts(view, "now.memory.rss_bytes")));
    screen_title(s, title, note);
}

static void draw_health(struct screen *s, const struct top_view *view)
{
    json_auto_t *problems = json_array();
    for (size_t i = 0; i < json_array_size(view->mounts); i++) {
        const char *at = json_string_value(mount_member(view, i, "at"));
        status_find_problems(mount_member(view, i, "now"), only_mount(view) ? NULL : at, problems);
    }
    status_problems_print(s, problems);
}

static void draw_cache(struct screen *s, const struct top_view *view)
{
    uint64_t limit = 0;
    for (size_t i = 0; i < json_array_size(view->mounts); i++)
        limit += status_cache_limit(mount_member(view, i, "now"));
    status_fill_print(s, (uint64_t)sum_over_mounts(view, "now.cache.used_bytes"), limit,
                      (uint64_t)sum_over_mounts(view, "now.cache.objects"));
}

static void draw_graphs(struct screen *s, const struct top_view *view)
{
    size_t n = ZC_MIN(screen_remaining(s, LABEL_WIDTH + 2 * VALUE_WIDTH + 4 * SCREEN_MARGIN),
                      (size_t)TOP_HISTORY);
    char span[40];
    snprintf(span, sizeof(span), "LAST %s", STATUS_SECONDS((double)n * view->interval_s));
    screen_newline(s);
    screen_cell(s, SCREEN_DIM, LABEL_WIDTH + SCREEN_MARGIN + VALUE_WIDTH, "NOW");
    screen_cell(s, SCREEN_DIM, -(int)n, n < strlen(span) ? "" : span);
    screen_cell(s, SCREEN_DIM, VALUE_WIDTH, "PEAK");
    screen_newline(s);
    for (size_t g = 0; g < GRAPH_N; g++) {
        const double *values = view->history[g] + TOP_HISTORY - n;
        double now = view->history[g][TOP_HISTORY - 1], peak = now;
        if (graphs[g].optional && now < 0)
            continue;
        for (size_t i = 0; i < n; i++)
            peak = ZC_MAX(peak, values[i]);
        screen_cell(s, SCREEN_CYAN, -LABEL_WIDTH, graphs[g].label);
        draw_value(s, SCREEN_BOLD, VALUE_WIDTH, graphs[g].unit, now);
        screen_graph(s, graphs[g].style, values, n, graphs[g].unit == PERCENT ? 100 : peak);
        draw_value(s, SCREEN_PLAIN, VALUE_WIDTH, graphs[g].unit, peak);
        screen_newline(s);
    }
}

/* ------------------------------------------------------------------ details */

/* Adds a row for each source of a mount. A source's name starts with `at`. */
static void add_source_rows(json_t *rows, const json_t *delta, const char *at)
{
    size_t i;
    json_t *source;
    json_array_foreach(json_object_get(delta, "sources"), i, source)
    {
        const char *path = zc_json_text(source, "path");
        if (zc_json_is(source, "path", "/"))
            path = *at ? "" : zc_json_text(source, "source");
        json_auto_t *row = json_pack("{s:o s:O s:O s:f}", "name", json_sprintf("%s%s", at, path),
                                     "source", source, "delta", delta, "activity",
                                     count_opens(source) + status_request_count(source));
        status_insert_sorted(rows, row, "activity");
    }
}

static void draw_sources(struct screen *s, const struct top_view *view)
{
    static const struct {
        const char *heading;
        int width;
        enum unit unit;
    } columns[] = {
        {"OPENS", COUNT_WIDTH, PER_SECOND},         {"HITS", PERCENT_WIDTH, PERCENT},
        {"REQUESTS", COUNT_WIDTH, PER_SECOND},      {"FROM STORE", VALUE_WIDTH, BYTES_PER_SECOND},
        {"UPLOADS", VALUE_WIDTH, BYTES_PER_SECOND},
    };
    json_auto_t *rows = json_array();
    for (size_t i = 0; i < json_array_size(view->mounts); i++)
        add_source_rows(rows, mount_member(view, i, "delta"),
                        only_mount(view) ? "" : json_string_value(mount_member(view, i, "at")));
    size_t reserved = SCREEN_MARGIN;
    for (size_t k = 0; k < ZC_ARRAY_SIZE(columns); k++)
        reserved += SCREEN_MARGIN + (size_t)columns[k].width;
    int name_width = ZC_MAX((int)screen_remaining(s, reserved), PATH_MIN_WIDTH);

    screen_cell(s, SCREEN_DIM, -name_width, "SOURCE");
    for (size_t k = 0; k < ZC_ARRAY_SIZE(columns); k++)
        screen_cell(s, SCREEN_DIM, columns[k].width, columns[k].heading);
    screen_newline(s);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        const json_t *source = zc_json_at(row, "source"), *delta = zc_json_at(row, "delta");
        double sent = per_second(zc_json_real(source, "backend.sent_bytes"), delta);
        const double values[ZC_ARRAY_SIZE(columns)] = {
            per_second(count_opens(source), delta),
            hit_percent(zc_json_real(source, "fetch.hits"), count_opens(source)),
            per_second(status_request_count(source), delta),
            per_second(zc_json_real(source, "backend.bytes"), delta),
            zc_json_flag(source, "options.writable") ? sent : UNKNOWN,
        };
        screen_cell(s, SCREEN_PLAIN, -name_width, zc_json_text(row, "name"));
        for (size_t k = 0; k < ZC_ARRAY_SIZE(columns); k++)
            draw_value(s, SCREEN_PLAIN, columns[k].width, columns[k].unit, values[k]);
        screen_newline(s);
    }
}

static void draw_readers(struct screen *s, const struct top_view *view)
{
    json_auto_t *readers = top_readers_busiest(view->processes);
    if (!json_array_size(readers))
        return;
    size_t reserved = COMMAND_WIDTH + PID_WIDTH + VALUE_WIDTH + 4 * SCREEN_MARGIN;
    int path_width = ZC_MAX((int)screen_remaining(s, reserved), PATH_MIN_WIDTH);
    screen_newline(s);
    screen_cell(s, SCREEN_DIM, -COMMAND_WIDTH, "READER");
    screen_cell(s, SCREEN_DIM, PID_WIDTH, "PID");
    screen_cell(s, SCREEN_DIM, -path_width, "LAST SEEN USING");
    screen_cell(s, SCREEN_DIM, VALUE_WIDTH, "ALL READS");
    screen_newline(s);
    for (size_t i = 0; i < json_array_size(readers); i++) {
        const json_t *reader = json_array_get(readers, i);
        const char *path = zc_json_text(reader, "path"), *at = only_mount(view);
        char pid[16];
        snprintf(pid, sizeof(pid), "%d", (int)zc_json_count(reader, "pid"));
        if (at && zc_path_below(path, at) && path[strlen(at)])
            path += strlen(at);
        screen_cell(s, SCREEN_PLAIN, -COMMAND_WIDTH, zc_json_text(reader, "command"));
        screen_cell(s, SCREEN_PLAIN, PID_WIDTH, pid);
        screen_cell(s, SCREEN_PLAIN, -path_width, path);
        draw_value(s, SCREEN_PLAIN, VALUE_WIDTH, BYTES_PER_SECOND,
                   zc_json_real(reader, "bytes_per_s"));
        screen_newline(s);
    }
}

static void draw_mount_notes(struct screen *s, const json_t *delta)
{
    status_wait_shares_print(s, delta);
    status_bottleneck_print(s, delta);
    status_unsent_print(s, delta);
    status_kernel_view_print(s, delta);
}

/* Draws the waits and other notes of each mount that has any. */
static void draw_notes(struct screen *s, const struct top_view *view)
{
    for (size_t i = 0; i < json_array_size(view->mounts); i++) {
        const json_t *delta = mount_member(view, i, "delta");
        autoscreen trial = screen_new();
        draw_mount_notes(&trial, delta);
        if (!trial.sections[0].lines)
            continue;
        screen_newline(s);
        if (!only_mount(view))
            screen_title(s, json_string_value(mount_member(view, i, "at")), "");
        draw_mount_notes(s, delta);
    }
}

void top_view_draw(struct screen *s, const struct top_view *view)
{
    draw_title(s, view);
    if (!json_array_size(view->mounts)) {
        screen_wrap(s, SCREEN_PLAIN, "nothing is mounted by zcache");
        return;
    }
    screen_section(s, SCREEN_MINOR);
    draw_health(s, view);
    screen_section(s, SCREEN_MAJOR);
    draw_cache(s, view);
    screen_section(s, SCREEN_MAJOR);
    draw_graphs(s, view);
    screen_newline(s);
    screen_section(s, SCREEN_MINOR);
    draw_sources(s, view);
    screen_section(s, SCREEN_MINOR);
    draw_notes(s, view);
    for (size_t i = 0; i < json_array_size(view->mounts); i++)
        status_loading_print(s, mount_member(view, i, "now"));
    screen_section(s, SCREEN_FILLER);
    draw_readers(s, view);
}
