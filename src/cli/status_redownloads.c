/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of `zcache status` about data that was downloaded again, with the remedy for each cause. */
#include "cli/status.h"

#include "data/cache/cache.h"

#include <string.h>

#define ADVICE_SHARE 20 /* a cause gets advice from this fraction of all downloads */

static const char *space_remedy(const json_t *v)
{
    uint64_t capacity = zc_json_count(v, "cache.capacity_bytes");
    if (zc_json_real(v, "cache.objects") > 0.99 * zc_json_real(v, "cache.max_objects"))
        return "store the data in larger files, because the cache holds its maximum number of them";
    if (zc_cache_is_disk_limited(capacity, zc_json_count(v, "cache.disk_limit_bytes")))
        return ZC_CACHE_DISK_REMEDY;
    return "raise --cache-size";
}

void status_redownloads_advise(const json_t *v, const char *prefix, struct zc_buf *out)
{
    uint64_t again = zc_json_count(v, "cache.redownloaded_bytes");
    uint64_t abandoned = ZC_MIN(zc_json_count(v, "cache.redownloaded_abandoned_bytes"), again);
    uint64_t least = ZC_MAX(zc_json_count(v, "backend.bytes"), again) / ADVICE_SHARE;
    if (abandoned > least)
        zc_buf_addf(out,
                    "%s%s had been evicted as abandoned: raise --abandon-after, or keep that data "
                    "with 'zcache pin'\n",
                    prefix, STATUS_BYTES(abandoned));
    if (again - abandoned > least)
        zc_buf_addf(out, "%s%s had no space: %s; 'zcache pin' keeps the data that matters most\n",
                    prefix, STATUS_BYTES(again - abandoned), space_remedy(v));
}

void status_redownloads_print(struct screen *s, const json_t *v)
{
    uint64_t again = zc_json_count(v, "cache.redownloaded_bytes");
    uint64_t all = ZC_MAX(zc_json_count(v, "backend.bytes"), again);
    zc_autobuf struct zc_buf advice = {0};
    if (!again)
        return;
    screen_row(s, "redownloaded",
               "at least %s that the cache had not kept, %.1f%% of all downloads",
               STATUS_BYTES(again), 100 * (double)again / (double)all);
    status_redownloads_advise(v, "", &advice);
    for (char *rest = advice.p; rest && *rest;)
        screen_row(s, "", "%s", strsep(&rest, "\n"));
}
