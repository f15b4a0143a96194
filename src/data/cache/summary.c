/* SPDX-License-Identifier: Apache-2.0 */
/* Reading and writing of a cache's summary. */
#include "data/cache/summary.h"

#include "base/replace.h"
#include "data/cache/cache_priv.h"

#include <fcntl.h>

#define SUMMARY_FILE "summary"
#define SUMMARY_SOURCES_MAX 256 /* older ones are dropped */
#define SUMMARY_STEP 8          /* the size is written again after a change by this fraction */

static json_t *summary_load(int dir)
{
    zc_autoclose int fd = openat(dir, SUMMARY_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return fd < 0 ? NULL : json_loadfd(fd, 0, NULL);
}

bool summary_lacked_space(int dir)
{
    json_auto_t *summary = summary_load(dir);
    return json_is_true(json_object_get(summary, "lacked_space"));
}

json_t *summary_read(int dir, uint64_t *used)
{
    json_auto_t *summary = summary_load(dir);
    json_t *sources = json_object_get(summary, "sources");
    *used = zc_json_count(summary, "used");
    return json_is_array(sources) ? json_incref(sources) : json_array();
}

void summary_write(int dir, json_t *sources, uint64_t used, bool lacked_space)
{
    zc_autofree char *text =
        zc_json_line(json_pack("{s:O s:I s:b}", "sources", sources, "used", (json_int_t)used,
                               "lacked_space", lacked_space));
    if (text)
        zc_replace(&(struct zc_replacement){dir, SUMMARY_FILE}, text, strlen(text));
}

static json_t *summary_string(const char *source, size_t len)
{
    zc_autofree char *text = strndup(source, len);
    return text ? zc_json_string(text) : NULL;
}

bool summary_has_source(const json_t *sources, const char *source, size_t len)
{
    json_auto_t *wanted = summary_string(source, len);
    for (size_t i = 0; i < json_array_size(sources); i++) {
        if (json_equal(json_array_get(sources, i), wanted))
            return true;
    }
    return false;
}

bool summary_add_source(json_t *sources, const char *source, size_t len)
{
    if (summary_has_source(sources, source, len))
        return false;
    if (json_array_size(sources) >= SUMMARY_SOURCES_MAX)
        json_array_remove(sources, 0);
    return json_array_append_new(sources, summary_string(source, len)) == 0;
}

/* `source` may be NULL. */
static void summary_save(struct zc_cache *c, const char *source, bool closing)
{
    uint64_t recorded;
    if (c->handed_over || zc_cache_is_bypassed(c))
        return;
    pthread_mutex_lock(&c->lock);
    uint64_t used = c->used;
    bool lacked_space = c->siblings.lacked_space;
    pthread_mutex_unlock(&c->lock);
    pthread_mutex_lock(&c->summary_lock);
    uint64_t change = ZC_MAX(used, c->summary_used) - ZC_MIN(used, c->summary_used);
    bool due = c->keep && (closing ? change || lacked_space : change > used / SUMMARY_STEP);
    json_auto_t *sources = due || source ? summary_read(c->store->dirfd, &recorded) : NULL;
    if (sources && ((source && summary_add_source(sources, source, strlen(source))) || due)) {
        summary_write(c->store->dirfd, sources, used, lacked_space);
        c->summary_used = used;
    }
    pthread_mutex_unlock(&c->summary_lock);
}

void zc_cache_add_source(struct zc_cache *c, const char *identity)
{
    summary_save(c, identity, false);
}

void summary_update(struct zc_cache *c, bool closing)
{
    summary_save(c, NULL, closing);
}
