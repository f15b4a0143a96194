/* SPDX-License-Identifier: Apache-2.0 */
/* The first rows of `zcache status`: health, cache usage, hit ratio and bottleneck. */
#include "cli/status.h"

#include "daemon/status/status.h"
#include "data/cache/cache.h"

#include <string.h>

/* Returns the label for the next row about a problem, and counts that problem. */
static const char *health_label(unsigned *problems)
{
    return (*problems)++ ? "" : "health";
}

/* A proxy may intercept only some requests, such as uploads, so that the source still responds. */
static void health_of_proxy(const json_t *source, unsigned *problems)
{
    const double recent_s = 300;
    const json_t *last = zc_json_at(source, "health.last_foreign_response");
    char age[32];
    if (!last || zc_json_real(last, "age_s") > recent_s)
        return;
    zc_format_time((uint64_t)zc_json_real(last, "age_s"), age, sizeof(age));
    status_row(health_label(problems), "%s responses did not come from %s, the last %s ago: %s",
               STATUS_COUNT(source, "backend.foreign_responses"), zc_json_text(source, "source"),
               age, zc_json_text(last, "error"));
}

static void health_of_sources(const json_t *v, unsigned *problems)
{
    size_t i;
    const json_t *source;
    char since[32];
    json_array_foreach(json_object_get(v, "sources"), i, source)
    {
        if (zc_json_at(source, "health.paused_s")) {
            zc_format_time((uint64_t)zc_json_real(source, "health.paused_s") + 1, since,
                           sizeof(since));
            status_row(health_label(problems),
                       "DEGRADED: the rate limit of %s pauses new downloads for another %s",
                       zc_json_text(source, "source"), since);
        }
        if (zc_json_flag(source, "health.ok")) {
            health_of_proxy(source, problems);
            continue;
        }
        zc_format_time((uint64_t)zc_json_real(source, "health.since_s"), since, sizeof(since));
        status_row(health_label(problems), "DEGRADED: %s is not answering for %s, %s failures: %s",
                   zc_json_text(source, "source"), since, STATUS_COUNT(source, "health.failures"),
                   zc_json_text(source, "health.error"));
    }
}

static void health_of_pins(const json_t *v, unsigned *problems)
{
    size_t i;
    const json_t *pin;
    json_array_foreach(json_object_get(v, "pins"), i, pin)
    {
        if (zc_json_is(pin, "state", "failed") || zc_json_is(pin, "state", "degraded"))
            status_row(health_label(problems), "DEGRADED: the pin of %s is incomplete",
                       zc_json_text(pin, "path"));
    }
}

/* Prints the alarms that are raised, or the error counters that are not zero. */
static void health_of_stats(const json_t *v, enum zc_stat_kind kind, unsigned *problems)
{
    for (const struct zc_status_group *g = zc_status_groups; g->name; g++) {
        const json_t *group =
            zc_json_at(v, strcmp(g->name, "peer") == 0 ? "cluster.peer" : g->name);
        for (const struct zc_stat *s = g->table->rows; s < g->table->rows + g->table->n; s++) {
            if (s->kind != kind)
                continue;
            if (kind == ZC_STAT_ALARM && zc_json_flag(group, s->name))
                status_row(health_label(problems), "DEGRADED: %s", s->help);
            if (kind == ZC_STAT_ERRORS && zc_json_count(group, s->name))
                status_row(health_label(problems), "errors since the start: %s %s",
                           s->unit == ZC_STAT_BYTES ? STATUS_SIZE(group, s->name)
                                                    : STATUS_COUNT(group, s->name),
                           s->help);
        }
    }
}

static bool has_damaged_view(const json_t *v)
{
    const json_t *sources = json_object_get(v, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        if (zc_json_is(json_array_get(sources, i), "kernel_view", "off: " ZC_VIEW_DAMAGED))
            return true;
    }
    return false;
}

static void summary_health(const json_t *v)
{
    unsigned problems = 0;
    health_of_sources(v, &problems);
    if (*zc_json_text(v, "cluster.rejection"))
        status_row(health_label(&problems), "DEGRADED: %s", zc_json_text(v, "cluster.rejection"));
    else if (zc_json_count(v, "cluster.nodes") == 1 && *zc_json_text(v, "options.join"))
        status_row(health_label(&problems), "DEGRADED: no other node of the cluster is reachable");
    if (has_damaged_view(v))
        status_row(health_label(&problems),
                   "DEGRADED: " ZC_VIEW_DAMAGED
                   ", so running programs may see directories of the kernel "
                   "view as empty: restart them");
    health_of_pins(v, &problems);
    health_of_stats(v, ZC_STAT_ALARM, &problems);
    health_of_stats(v, ZC_STAT_ERRORS, &problems);
    if (!problems)
        status_row("health", "healthy");
}

static void summary_cached(const json_t *v)
{
    double capacity = zc_json_real(v, "cache.capacity_bytes");
    status_row("cached", "%s of %s (%.1f%%), %s objects, %s of them complete",
               STATUS_SIZE(v, "cache.used_bytes"), STATUS_SIZE(v, "cache.capacity_bytes"),
               capacity > 0 ? 100 * zc_json_real(v, "cache.used_bytes") / capacity : 0,
               STATUS_COUNT(v, "cache.objects"), STATUS_COUNT(v, "cache.complete"));
    if (zc_cache_reserve_dominates(zc_json_count(v, "options.cache-size"),
                                   zc_json_count(v, "cache.disk_limit_bytes"),
                                   zc_json_count(v, "cache.disk_reserve_bytes")))
        status_row(
            "", "the disk has space for %s, because %s must stay free: " ZC_CACHE_DISK_REMEDY,
            STATUS_SIZE(v, "cache.disk_limit_bytes"), STATUS_SIZE(v, "cache.disk_reserve_bytes"));
}

static void summary_hit_ratio(const json_t *v)
{
    double hits = zc_json_real(v, "fetch.hits"), opens = hits + zc_json_real(v, "fetch.misses");
    if (opens > 0)
        status_row("hit ratio", "%.1f%% of opens (%s hits, %s misses)", 100 * hits / opens,
                   STATUS_COUNT(v, "fetch.hits"), STATUS_COUNT(v, "fetch.misses"));
    else
        status_row("hit ratio", "no opens counted");
    status_kernel_view_print(v);
}

static void summary_deduplicated(const json_t *v)
{
    if (zc_json_count(v, "cache.deduplicated_bytes") || zc_json_count(v, "backend.reused_bytes"))
        status_row("equal files", "saved %s of cache space and %s of downloads",
                   STATUS_SIZE(v, "cache.deduplicated_bytes"),
                   STATUS_SIZE(v, "backend.reused_bytes"));
    if (zc_json_count(v, "cache.reflinked_bytes"))
        status_row("equal chunks", "saved %s of disk space since the start",
                   STATUS_SIZE(v, "cache.reflinked_bytes"));
}

void status_summary_print(const json_t *v)
{
    summary_health(v);
    summary_cached(v);
    summary_hit_ratio(v);
    if (json_object_get(v, "bottleneck") && !*zc_json_text(v, "bottleneck.cause"))
        status_row("bottleneck", "none");
    status_bottleneck_print(v);
    status_redownloads_print(v);
    summary_deduplicated(v);
}
