/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the rules that name the bottleneck in a status document. */
#include "unit.h"

#include "base/json.h"
#include "base/proc.h"
#include "config/options/limits.h"
#include "daemon/status/status.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

/* The documents use single quotes. Applications have waited for 11 of 100 seconds. */
#define WAITED(cause) "'waits': {'" cause "': {'elapsed_s': 11}}, "
#define SOURCE(members) "'sources': [{}, {'source': 's3://b', " members "}], "
#define CACHE(used) "'cache': {'capacity_bytes': 1000, 'used_bytes': " #used "}"
/* Saves of n small files have waited for 11 seconds, of which `seconds` in one kind of call. */
#define CALLS(n, call, seconds)                                                                    \
    SOURCE("'options': {'writable': true}")                                                        \
    "'waits': {'uploads': {'elapsed_s': 11, 'total_s': 11, 'count': " #n                           \
    "}}, 'stage': {'commits': " #n "}, "                                                           \
    "'fuse': {'" call "_wait_us': " #seconds "000000}"
#define QUEUED "'at_limit': {'connections_s': 6}, 'options': {'max-connections': 64}"

static const struct {
    const char *members, *cause, *option, *advice;
} cases[] = {
    {CACHE(0), "", "", ""},
    {"'waits': {'store': {'elapsed_s': 0.5}}", "", "", ""},
    {"'waits': {'store': {'elapsed_s': 9}}", "", "", ""},
    {WAITED("store") CACHE(0), "store", "", "zcache warm"},
    {WAITED("store") CACHE(950), "store", "cache-size", "1000 B is full"},
    {WAITED("store") SOURCE(QUEUED) CACHE(950), "store", "max-connections", "limit of 64"},
    {WAITED("store") SOURCE("'at_limit': {'connections_s': 1}") CACHE(0), "store", "", "no limit"},
    {WAITED("store") SOURCE(QUEUED ", 'kind': 'file'") CACHE(0), "store", "", "file system"},
    {WAITED("store") SOURCE(QUEUED ", 'backend': {'gets': 100, 'throttled': 10}") CACHE(0), "store",
     "", "s3://b throttles"},
    {WAITED("store") SOURCE(QUEUED ", 'health': {'failures': 3, 'error': 'refused'}") CACHE(0),
     "store", "", "failing: refused"},
    {WAITED("store") SOURCE("'at_limit': {'download_rate_s': 9}") CACHE(0), "store",
     "max-download-rate", "raise"},
    {WAITED("store") "'at_limit': {'read_ahead_s': 9}", "store", "max-file-requests", "window"},
    {WAITED("store") "'at_limit': {'buffer_memory_s': 9}", "store", "buffer-memory", "raise"},
    {WAITED("peers") SOURCE(QUEUED) CACHE(0), "peers", "", "--cluster"},
    {WAITED("listings") SOURCE("'options': {'metadata-ttl': 60}") CACHE(0), "listings",
     "metadata-ttl", "raise"},
    {WAITED("listings") SOURCE("'options': {'metadata-ttl': 'indefinite'}") CACHE(0), "listings",
     "snapshot", "save"},
    {WAITED("uploads") SOURCE("'options': {'writable': true}") CACHE(0), "uploads", "write-back",
     "--write-back"},
    {CALLS(3, "rename", 10), "uploads", "", "background thread"},
    {CALLS(3, "fsync", 10), "uploads", "", "background thread"},
    {CALLS(3, "rename", 1), "uploads", "write-back", "close waits"},
    {CALLS(100, "rename", 10), "uploads", "defer-renames", "--write-back --defer-renames"},
    {CALLS(100, "fsync", 10), "uploads", "", "background thread"},
    {CALLS(100, "rename", 1), "uploads", "write-back", "each small file"},
    {WAITED("uploads") "'at_limit': {'upload_parts_s': 9}", "uploads", "max-upload-parts", "raise"},
    {WAITED("store") "'at_limit': {'prefetch_files_s': 9}", "store", "prefetch-files", "raise"},
    {WAITED("listings") "'at_limit': {'dropped_directories': 1}", "listings", "metadata-memory",
     "--memory-target"},
    {"'at_limit': {'fuse_threads_s': 90}", "threads", "max-threads", "90%"},
    {"'at_limit': {'peer_threads_s': 90}", "threads", "peer-threads", "raise"},
    {WAITED("store") SOURCE(QUEUED) "'at_limit': {'network_threads_s': 90}", "threads",
     "network-threads", "raise"},
    {WAITED("store") SOURCE(QUEUED) "'at_limit': {'network_threads_s': 50}", "store",
     "max-connections", "raise"},
    {WAITED("uploads") SOURCE("'options': {'writable': true, 'write-back': true}") CACHE(0),
     "uploads", "", "fsync"},
    {WAITED("uploads") SOURCE(QUEUED) CACHE(0), "uploads", "max-connections", "queued"},
    {WAITED("cache_disk") CACHE(0), "cache_disk", "cache-dir", "faster disk"},
    {"'waits': {'store': {'elapsed_s': 18}, 'cache_disk': {'elapsed_s': 14}}", "cache_disk",
     "cache-dir", "faster disk"},
    {WAITED("full_cache") CACHE(1000), "full_cache", "cache-size", "writers"},
    {"'waits': {'store': {'elapsed_s': 15}, 'listings': {'elapsed_s': 19}}", "listings", "snapshot",
     ""},
};

static json_t *bottleneck_of(const char *members)
{
    char text[1000];
    snprintf(text, sizeof(text), "{%s}", members);
    for (char *quote = text; (quote = strchr(quote, '\''));)
        *quote = '"';
    json_auto_t *status = json_loads(text, 0, NULL);
    assert_non_null(status);
    return zc_status_bottleneck(status, 100);
}

static void rules(void **state)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        json_auto_t *found = bottleneck_of(cases[i].members);
        if (!zc_json_is(found, "cause", cases[i].cause) ||
            !zc_json_is(found, "option", cases[i].option) ||
            !strstr(zc_json_text(found, "advice"), cases[i].advice))
            fail_msg("%s gives %s", cases[i].members, json_dumps(found, 0));
    }
}

static void uptime_does_not_hide_a_slow_job(void **state)
{
    json_auto_t *status = json_pack("{s:{s:{s:f}}}", "waits", "store", "elapsed_s", 600.0);
    json_auto_t *found = zc_status_bottleneck(status, 3 * 24 * 3600);
    assert_string_equal(zc_json_text(found, "cause"), "store");
}

/* A limit that no advice mentions could bind without the user ever learning of it. */
static void every_limit_is_named(void **state)
{
    for (size_t k = 0; k < zc_limits_n; k++) {
        bool named = false;
        for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
            json_auto_t *found = bottleneck_of(cases[i].members);
            named = named || strstr(zc_json_text(found, "advice"), zc_limits[k].option);
        }
        if (!named)
            fail_msg("no advice names --%s", zc_limits[k].option);
    }
}

/* Only threads with the given name count, and missing ones count as idle. */
static void busy_threads(void **state)
{
    assert_int_equal(pthread_setname_np(pthread_self(), "busy) 1"), 0);
    while (clock() < CLOCKS_PER_SEC / 20)
        continue;
    assert_true(zc_proc_busiest_threads_s("busy", 1) == 0);
    double of_four = zc_proc_busiest_threads_s("busy) 1", 4);
    double alone = zc_proc_busiest_threads_s("busy) 1", 1);
    assert_true(of_four > 0 && 4 * of_four <= alone &&
                alone <= (double)clock() / CLOCKS_PER_SEC + 0.02);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rules), cmocka_unit_test(uptime_does_not_hide_a_slow_job),
        cmocka_unit_test(every_limit_is_named), cmocka_unit_test(busy_threads)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
