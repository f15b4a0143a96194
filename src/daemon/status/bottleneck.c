/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bottleneck analysis: names the cause for which applications waited longest, and the limit or
 * option that would shorten those waits.
 *
 * It works on the status document alone, so the same rules apply to a daemon's lifetime and to the
 * difference between two documents.
 */
#include "daemon/status/status.h"
#include "daemon/status/close_to_open_hint.h"
#include "daemon/status/write_hints.h"

#include "base/json.h"
#include "base/text.h"
#include "base/units.h"
#include "config/options/opt.h"
#include "data/cache/cache.h"

#include <string.h>

/* Waits are negligible if they are shorter than both of these. The share of the period alone would
 * hide a slow job on a mount that has been idle for days. */
#define BOTTLENECK_MIN_SHARE 0.1
#define BOTTLENECK_MIN_S 10.0
/* A limit binds if it was reached for at least this share of the time that applications waited. */
#define BOTTLENECK_BINDS 0.5
/* A thread pool is saturated if its threads ran for this share of the period. */
#define BOTTLENECK_SATURATED 0.7

const struct zc_wait_cause zc_wait_causes[] = {
    {"store", "the store", offsetof(struct zc_waits, store)},
    {"peers", "other nodes", offsetof(struct zc_waits, peers)},
    {"listings", "listings", offsetof(struct zc_waits, listings)},
    {"uploads", "uploads", offsetof(struct zc_waits, uploads)},
    {"full_cache", "a full cache", offsetof(struct zc_waits, full_cache)},
    {"cache_disk", "the cache disk", offsetof(struct zc_waits, cache_disk)},
    {0},
};

/* Returns the members "option" and "advice" of a bottleneck. Takes ownership of `advice`. */
static json_t *remedy(const char *option, char *advice)
{
    zc_autofree char *text = advice;
    return json_pack("{s:s s:o}", "option", option, "advice", zc_json_string(text ? text : ""));
}

static bool binds(const json_t *v, const char *limit, double waited_s)
{
    return zc_json_real(v, limit) >= BOTTLENECK_BINDS * waited_s;
}

static const char *size_at(const json_t *v, const char *path, char buf[32])
{
    return zc_format_size(zc_json_count(v, path), buf, 32);
}

/* Returns the remedy for a source whose requests were held back, or NULL if there is none. */
static json_t *remedy_for_sources(const json_t *v, double waited_s)
{
    char size[32];
    size_t i;
    const json_t *s;
    json_array_foreach(json_object_get(v, "sources"), i, s)
    {
        const char *url = zc_json_text(s, "source");
        uint64_t requests = zc_json_count(s, "backend.gets") + zc_json_count(s, "backend.lists") +
                            zc_json_count(s, "backend.heads") + zc_json_count(s, "backend.puts");
        /* More connections would only make a store that fails or throttles worse. */
        if (zc_json_count(s, "health.failures"))
            return remedy("", zc_text_format("requests to %s are failing: %s", url,
                                             zc_json_text(s, "health.error")));
        if (zc_json_count(s, "backend.throttled") * 20 > requests)
            return remedy("", zc_text_format("%s throttles requests or is overloaded; spread the "
                                             "keys over more prefixes, or use fewer connections",
                                             url));
        if (binds(s, "at_limit.download_rate_s", waited_s))
            return remedy("max-download-rate",
                          zc_text_format("downloads from %s were held to %s/s; raise "
                                         "--max-download-rate",
                                         url, size_at(s, "options.max-download-rate", size)));
        if (!binds(s, "at_limit.connections_s", waited_s))
            continue;
        if (zc_json_is(s, "kind", "file")) /* its thread pool may be the lower limit */
            return remedy("",
                          zc_text_format("requests were queued for the file system of %s", url));
        return remedy("max-connections",
                      zc_text_format("requests to %s were queued at the limit of %u connections; "
                                     "raise --max-connections",
                                     url, (unsigned)zc_json_count(s, "options.max-connections")));
    }
    return NULL;
}

static bool disk_is_full(const json_t *v)
{
    uint64_t limit = zc_json_count(v, "cache.disk_limit_bytes");
    return zc_json_at(v, "cache.disk_limit_bytes") &&
           zc_cache_is_disk_limited(zc_json_count(v, "cache.capacity_bytes"), limit) &&
           zc_json_count(v, "cache.used_bytes") >= limit / 5 * 4;
}

static json_t *remedy_for_full_disk(const json_t *v)
{
    char size[32];
    return remedy("free-space-ratio",
                  zc_text_format("the cache's disk has space for only %s; " ZC_CACHE_DISK_REMEDY,
                                 size_at(v, "cache.disk_limit_bytes", size)));
}

static json_t *remedy_for_full_cache(const json_t *v, double waited_s)
{
    char size[32];
    if (binds(v, "at_limit.buffer_memory_s", waited_s))
        return remedy("buffer-memory",
                      zc_text_format("data that does not fit in the cache waited for %s of memory; "
                                     "raise --buffer-memory, --memory-target or --cache-size",
                                     size_at(v, "limits.buffer_memory_bytes", size)));
    if (disk_is_full(v))
        return remedy_for_full_disk(v);
    return remedy("cache-size",
                  zc_text_format("writers waited for uploads to free space in the cache of %s; "
                                 "raise --cache-size",
                                 size_at(v, "cache.capacity_bytes", size)));
}

static json_t *remedy_for_downloads(const json_t *v, double waited_s, bool peers)
{
    char size[32];
    /* While some readers wait for memory, those that have it wait for their downloads. */
    if (binds(v, "at_limit.buffer_memory_s", waited_s))
        return remedy_for_full_cache(v, waited_s);
    if (binds(v, "at_limit.read_ahead_s", waited_s))
        return remedy("max-file-requests",
                      zc_text_format("readers waited with a full read-ahead window of %s; unless "
                                     "the network is saturated, raise --max-file-requests and "
                                     "--max-read-ahead",
                                     size_at(v, "limits.max_read_ahead_bytes", size)));
    if (binds(v, "at_limit.prefetch_files_s", waited_s))
        return remedy("prefetch-files",
                      strdup("prefetching had as many files in flight as it may; unless the "
                             "network is saturated, raise --prefetch-files"));
    if (peers)
        return remedy("", strdup("no limit of this node was reached; check the other nodes with "
                                 "'zcache status --cluster'"));
    if (disk_is_full(v))
        return remedy_for_full_disk(v);
    if (zc_json_count(v, "cache.used_bytes") >= zc_json_count(v, "cache.capacity_bytes") / 10 * 9)
        return remedy("cache-size",
                      zc_text_format("the cache of %s is full, so data that is read again may be "
                                     "downloaded again; raise --cache-size",
                                     size_at(v, "cache.capacity_bytes", size)));
    return remedy("", strdup("no limit was reached; download ahead of the application with "
                             "'zcache warm', or read more files in parallel"));
}

static bool is_close_to_open_writer(const json_t *source)
{
    return zc_json_flag(source, "options.writable") &&
           zc_json_is(source, "consistency", ZC_TTL_CLOSE_TO_OPEN_NAME);
}

static json_t *remedy_for_listings(const json_t *v, double waited_s)
{
    char size[32];
    size_t i;
    const json_t *s;
    if (binds(v, "at_limit.close_to_open_s", waited_s))
        return remedy("metadata-ttl", strdup(ZC_CLOSE_TO_OPEN_ADVICE));
    if (zc_json_count(v, "at_limit.dropped_directories"))
        return remedy("metadata-memory",
                      zc_text_format("directories did not fit in %s of memory, and are listed "
                                     "again on their next use; raise --metadata-memory or "
                                     "--memory-target",
                                     size_at(v, "limits.metadata_memory_bytes", size)));
    bool expires = false, has_writer = false;
    json_array_foreach(json_object_get(v, "sources"), i, s)
    {
        if (is_close_to_open_writer(s))
            has_writer = true;
        else if (json_is_number(zc_json_at(s, "options.metadata-ttl")))
            expires = expires || !*zc_json_text(s, "options.snapshot");
    }
    if (expires && has_writer) /* --metadata-ttl would apply to that source too */
        return remedy("frozen", strdup("if a source's data never changes, use --frozen=/PATH"));
    if (expires)
        return remedy("metadata-ttl",
                      strdup("if the data seldom changes, raise --metadata-ttl; --snapshot avoids "
                             "the first listing too"));
    return remedy("snapshot", strdup("a mount with --snapshot lists nothing; see 'zcache snapshot "
                                     "save'"));
}

static json_t *remedy_for_uploads(const json_t *v, double waited_s)
{
    size_t i;
    const json_t *s;
    if (binds(v, "at_limit.upload_parts_s", waited_s))
        return remedy("max-upload-parts",
                      zc_text_format("parts were queued at the limit of %u per file; unless the "
                                     "network is saturated, raise --max-upload-parts",
                                     (unsigned)zc_json_count(v, "limits.max_upload_parts")));
    const struct zc_write_hint *hint = zc_write_hint_find(v);
    if (hint)
        return remedy(hint->option, strdup(hint->advice));
    json_array_foreach(json_object_get(v, "sources"), i, s)
    {
        if (zc_json_flag(s, "options.writable") && !zc_json_flag(s, "options.write-back"))
            return remedy(
                "write-back",
                strdup("close waits for the store; --write-back uploads in the background"));
    }
    return remedy("", strdup("fsync and changes of names wait for the store even with "
                             "--write-back"));
}

static json_t *remedy_for(const json_t *v, const char *cause, double waited_s)
{
    if (strcmp(cause, "cache_disk") == 0)
        return remedy("cache-dir",
                      strdup("the cache disk was saturated; put --cache-dir on a faster "
                             "disk, such as a local NVMe drive"));
    if (strcmp(cause, "full_cache") == 0)
        return remedy_for_full_cache(v, waited_s);
    if (strcmp(cause, "peers") == 0)
        return remedy_for_downloads(v, waited_s, true);
    json_t *held = remedy_for_sources(v, waited_s);
    if (held)
        return held;
    if (strcmp(cause, "listings") == 0)
        return remedy_for_listings(v, waited_s);
    if (strcmp(cause, "uploads") == 0)
        return remedy_for_uploads(v, waited_s);
    return remedy_for_downloads(v, waited_s, false);
}

/* Returns the bottleneck if a thread pool is saturated, or NULL. Requests then queue up in the
 * kernel, where no wait clock sees them. */
static json_t *bottleneck_of_threads(const json_t *v, double period_s)
{
    static const struct {
        const char *busy, *option, *text;
    } pools[] = {
        {"at_limit.fuse_threads_s", "max-threads", "FUSE threads"},
        {"at_limit.network_threads_s", "network-threads", "network threads"},
        {"at_limit.peer_threads_s", "peer-threads", "threads that serve other nodes"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(pools) && period_s > 0; i++) {
        double share = zc_json_real(v, pools[i].busy) / period_s;
        if (share < BOTTLENECK_SATURATED)
            continue;
        json_t *out =
            remedy(pools[i].option,
                   zc_text_format("the %s were busy for %.0f%% of the time; if the "
                                  "machine has idle processors, raise --%s",
                                  pools[i].text, 100 * ZC_MIN(share, 1.0), pools[i].option));
        json_object_set_new(out, "cause", json_string("threads"));
        return out;
    }
    return NULL;
}

json_t *zc_status_bottleneck(const json_t *v, double period_s)
{
    json_t *saturated = bottleneck_of_threads(v, period_s);
    if (saturated)
        return saturated;
    const char *longest = NULL;
    double longest_s = ZC_MIN(BOTTLENECK_MIN_SHARE * period_s, BOTTLENECK_MIN_S);
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        double s = zc_json_real(json_object_get(json_object_get(v, "waits"), c->name), "elapsed_s");
        if (s > longest_s) {
            longest = c->name;
            longest_s = s;
        }
    }
    /* A download that is blocked by the disk makes its readers wait for the store, too. */
    if (longest && strcmp(longest, "store") == 0 &&
        binds(v, "waits.cache_disk.elapsed_s", longest_s))
        longest = "cache_disk";
    json_t *out = longest ? remedy_for(v, longest, longest_s) : remedy("", NULL);
    json_object_set_new(out, "cause", json_string(longest ? longest : ""));
    return out;
}
