/* SPDX-License-Identifier: Apache-2.0 */
/* The file `listed.sources` of a cache: a JSON object that maps locations to wall-clock times in
 * nanoseconds. The location "" stands for all others. A damaged file counts as empty, which only
 * withholds listings. */
#include "data/cache/listed_sources.h"

#include "base/at.h"
#include "base/json.h"
#include "base/log.h"
#include "base/replace.h"
#include "data/cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#define LISTED_FILE "listed.sources"
#define LISTED_MAX 4096 /* locations; the record then starts again */

bool zc_cache_is_kept(const struct zc_cache *c)
{
    return c->keep;
}

/* Release 0.10.0 marks each writable source with a *stamp*: a listing whose only page is a time. */
static int listed_find_stamp(void *user, uint32_t page, const void *p, size_t n)
{
    return n == sizeof(int64_t);
}

/* Returns the record of a cache that has no file yet, because it is new or of an earlier release. */
static json_t *listed_first(struct zc_cache *c)
{
    bool had_writer = index_each_listing(c->index, listed_find_stamp, NULL) != 0;
    return had_writer ? json_object() : json_pack("{s:i}", "", 0);
}

static json_t *listed_read(struct zc_cache *c)
{
    zc_autoclose int fd =
        openat(c->store->dirfd, LISTED_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
    if (!file)
        return errno == ENOENT ? listed_first(c) : json_object();
    fd = -1;
    json_auto_t *record = json_loadf(file, 0, NULL);
    fclose(file);
    return json_is_object(record) ? json_incref(record) : json_object();
}

static bool listed_write(int dir, const json_t *record)
{
    zc_autofree char *text = json_dumps(record, JSON_COMPACT);
    return text && zc_replace(&(struct zc_replacement){dir, LISTED_FILE}, text, strlen(text)) == 0;
}

int64_t zc_cache_add_listed_source(struct zc_cache *c, const char *location)
{
    if (zc_cache_is_bypassed(c))
        return INT64_MAX;
    json_auto_t *record = listed_read(c);
    const json_t *since = json_object_get(record, location), *all = json_object_get(record, "");
    if (json_is_integer(since))
        return json_integer_value(since);
    int64_t since_ns = json_is_integer(all) ? json_integer_value(all) : zc_wall_ns();
    if (json_object_size(record) >= LISTED_MAX)
        json_object_clear(record);
    bool added = json_object_set_new(record, location, json_integer(since_ns)) == 0;
    return added && listed_write(c->store->dirfd, record) ? since_ns : INT64_MAX;
}

static bool listed_empty(int dir)
{
    zc_autoclose int fd =
        openat(dir, LISTED_FILE, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    return fd >= 0;
}

void zc_cache_remove_listed_sources(struct zc_cache *c, const char *location)
{
    int dir = c->store->dirfd;
    json_auto_t *record = listed_read(c);
    size_t before = json_object_size(record);
    const char *listed;
    json_t *since;
    void *next;
    json_object_foreach_safe(record, next, listed, since)
    {
        if (zc_at_overlap(listed, location))
            json_object_del(record, listed);
    }
    if (before && json_object_size(record) == before)
        return;
    /* An empty file needs no space on a full disk. */
    if (!listed_write(dir, record) && !listed_empty(dir))
        zc_warn("cannot write the cache's file " LISTED_FILE " (%s): delete the cache after this "
                "mount, or a read-only mount may show outdated names in an outage",
                strerror(errno));
    if (c->keep) /* no other cache outlasts a power failure */
        fsync(dir);
}
