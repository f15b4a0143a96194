/* SPDX-License-Identifier: Apache-2.0 */
/* The first rows of `zcache status`: health, cache usage, hit ratio and bottleneck. */
#include "cli/status.h"

#include "data/cache/cache.h"

uint64_t status_cache_limit(const json_t *v)
{
    uint64_t capacity = zc_json_count(v, "cache.capacity_bytes");
    if (!zc_json_at(v, "cache.disk_limit_bytes"))
        return capacity;
    return ZC_MIN(capacity, zc_json_count(v, "cache.disk_limit_bytes"));
}

void status_cache_limit_print(struct screen *s, const json_t *v)
{
    uint64_t limit = status_cache_limit(v), capacity = zc_json_count(v, "cache.capacity_bytes");
    bool is_nearly_full = zc_json_count(v, "cache.used_bytes") >= limit / 5 * 4;
    if (zc_cache_reserve_dominates(zc_json_count(v, "options.cache-size"),
                                   zc_json_count(v, "cache.disk_limit_bytes"),
                                   zc_json_count(v, "cache.disk_reserve_bytes")))
        screen_row(
            s, "", "the disk has space for %s, because %s must stay free: " ZC_CACHE_DISK_REMEDY,
            STATUS_SIZE(v, "cache.disk_limit_bytes"), STATUS_SIZE(v, "cache.disk_reserve_bytes"));
    else if (is_nearly_full && limit < capacity / 100 * 99) /* the index takes some */
        screen_row(s, "", "the disk lacks the space for a cache of %s: " ZC_CACHE_DISK_REMEDY,
                   STATUS_SIZE(v, "cache.capacity_bytes"));
}

/* A cache without any space is full as soon as it holds data. */
static double fill_share(uint64_t used, uint64_t limit)
{
    return limit ? (double)used / (double)limit : used > 0;
}

void status_fill_print(struct screen *s, uint64_t used, uint64_t limit, uint64_t files)
{
    screen_label(s, "cached");
    screen_gauge(s, SCREEN_BLUE, fill_share(used, limit));
    screen_wrap(s, SCREEN_PLAIN, "%s of %s (%.0f%%), %s", STATUS_BYTES(used), STATUS_BYTES(limit),
                100 * fill_share(used, limit), ZC_COUNTED(files, "file"));
}

static void summary_cached(const json_t *v)
{
    uint64_t used = zc_json_count(v, "cache.used_bytes"), limit = status_cache_limit(v);
    status_row("cached", "%s of %s (%.1f%%), %s, %s of them complete", STATUS_BYTES(used),
               STATUS_BYTES(limit), 100 * fill_share(used, limit),
               STATUS_COUNTED(v, "cache.objects", "object"), STATUS_COUNT(v, "cache.complete"));
    status_cache_limit_print(NULL, v);
}

static void summary_hit_ratio(const json_t *v)
{
    double hits = zc_json_real(v, "fetch.hits"), opens = hits + zc_json_real(v, "fetch.misses");
    if (opens > 0)
        status_row("hit ratio", "%.1f%% of opens (%s, %s)", 100 * hits / opens,
                   STATUS_COUNTED(v, "fetch.hits", "hit"),
                   STATUS_COUNTED(v, "fetch.misses", "miss"));
    else
        status_row("hit ratio", "no opens counted");
    status_kernel_view_print(NULL, v);
}

static void summary_deduplicated(const json_t *v)
{
    if (zc_json_count(v, "cache.sibling_bytes"))
        status_row("other mounts", "supplied %s from their caches",
                   STATUS_SIZE(v, "cache.sibling_bytes"));
    if (zc_json_count(v, "cache.deduplicated_bytes") || zc_json_count(v, "backend.reused_bytes"))
        status_row("equal files", "saved %s of cache space and %s of downloads",
                   STATUS_SIZE(v, "cache.deduplicated_bytes"),
                   STATUS_SIZE(v, "backend.reused_bytes"));
    if (zc_json_count(v, "cache.reflinked_bytes"))
        status_row("equal chunks", "saved %s of disk space since the start",
                   STATUS_SIZE(v, "cache.reflinked_bytes"));
}

void status_verdict_print(struct screen *s, const json_t *v)
{
    if (json_object_get(v, "bottleneck") && !*zc_json_text(v, "bottleneck.cause"))
        screen_row(s, "bottleneck", "none");
    status_bottleneck_print(s, v);
    status_redownloads_print(s, v);
}

void status_summary_print(const json_t *v)
{
    status_health_print(NULL, v);
    summary_cached(v);
    summary_hit_ratio(v);
    status_verdict_print(NULL, v);
    summary_deduplicated(v);
}
