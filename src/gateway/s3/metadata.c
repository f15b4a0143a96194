/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Object metadata (content type and user metadata) for S3 sources.
 *
 * The metadata arrives with an object's data and is stored with the cached file. If it is unknown,
 * a HEAD request fetches it from the store, and a small table caches the result. A GET does not
 * fetch it, so that cached objects are served without the store. Empty objects are the exception,
 * because they have no cached file.
 */
#include "gateway/internal.h"

#include "backend/aws/text.h"
#include "base/date.h"
#include "base/digest.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define METADATA_TIME "last-modified: "
#define METADATA_TOLERANCE_S 60

static bool version_is_s3(const char *version)
{
    const char *etag;
    int64_t mtime_s;
    uint64_t size;
    return s3_text_version_parse(version, &etag, &mtime_s, &size) == 0;
}

/* ---- the metadata cache ---- */

/* Returns the cache key of an object version. The caller frees it. */
static char *metadata_cache_key(const struct gateway_object *of)
{
    char *name;
    return asprintf(&name, "%s/%s\n%s", of->bucket, of->key, of->stored->version) < 0 ? NULL : name;
}

static struct gateway_metadata *metadata_cache_slot(struct zc_gateway *g, const char *name)
{
    return &g->metadata[zc_digest_of(0, name, strlen(name)).lo % GATEWAY_METADATA_SLOTS];
}

static void metadata_cache_put(struct zc_gateway *g, const struct gateway_object *of,
                               const struct gateway_store_result *sent)
{
    struct gateway_metadata put = {metadata_cache_key(of),
                                   sent->has_metadata ? strdup(sent->metadata) : NULL};
    if (put.name && put.lines) {
        pthread_mutex_lock(&g->lock);
        struct gateway_metadata *at = metadata_cache_slot(g, put.name), old = *at;
        *at = put;
        put = old;
        pthread_mutex_unlock(&g->lock);
    }
    free(put.name);
    free(put.lines);
}

static char *metadata_cache_get(struct zc_gateway *g, const struct gateway_object *of)
{
    zc_autofree char *name = metadata_cache_key(of);
    if (!name)
        return NULL;
    pthread_mutex_lock(&g->lock);
    const struct gateway_metadata *at = metadata_cache_slot(g, name);
    char *lines = at->name && strcmp(at->name, name) == 0 ? strdup(at->lines) : NULL;
    pthread_mutex_unlock(&g->lock);
    return lines;
}

/* ---- one object ---- */

static int metadata_fetch(struct gateway_req *r, const struct gateway_object *of, char **lines)
{
    struct gateway_store_result sent;
    int e = gateway_store_stat(r, of, &sent);
    if (e == -ENOENT) /* the name is looked up again, and is missing then */
        return -ESTALE;
    if (e < 0 || !sent.has_metadata)
        return e == -ENOTSUP ? 0 : e;
    metadata_cache_put(r->g, of, &sent);
    *lines = strdup(sent.metadata);
    return *lines ? 0 : -ENOMEM;
}

/* Returns the value of the last-modified line, or NULL. Only the start of a line counts, because
 * user metadata may contain the same text. */
static const char *metadata_time(const char *lines)
{
    while (lines && strncmp(lines, METADATA_TIME, strlen(METADATA_TIME)) != 0) {
        lines = strchr(lines, '\n');
        lines = lines ? lines + 1 : NULL;
    }
    return lines ? lines + strlen(METADATA_TIME) : NULL;
}

/* Does the metadata belong to this very object? Another client may have replaced only the metadata,
 * which keeps the ETag but changes the modification time. The comparison allows a tolerance: the
 * mount records the time at which an upload ended, while some stores report the time at which it
 * started. */
static bool metadata_is_current(const char *lines, const struct zc_stored *stored)
{
    const char *time = metadata_time(lines);
    int64_t ns;
    return time && zc_date_parse(time, strcspn(time, "\n"), &ns) == 0 &&
           llabs(ns / ZC_NS_PER_S - stored->mtime_ns / ZC_NS_PER_S) <= METADATA_TOLERANCE_S;
}

int gateway_metadata(struct gateway_req *r, const struct gateway_object *of, bool ask, char **lines)
{
    const struct zc_stored *stored = of->stored;
    *lines = NULL;
    /* Other stores have no metadata. Report the modification time in the header that rclone
     * compares and gateway_set_time parses. */
    if (!version_is_s3(stored->version)) {
        int n =
            asprintf(lines, "x-amz-meta-mtime: %s%lld.%09lld\n", stored->mtime_ns < 0 ? "-" : "",
                     llabs(stored->mtime_ns / ZC_NS_PER_S), llabs(stored->mtime_ns % ZC_NS_PER_S));
        return n < 0 ? -ENOMEM : 0;
    }
    ask = ask || stored->size == 0;
    *lines = metadata_cache_get(r->g, of);
    if (*lines && metadata_is_current(*lines, stored))
        return 0;
    free(*lines);
    *lines = r->o ? zc_object_metadata_read(zc_object_fd(r->o), stored->version)
                  : zc_vfs_object_metadata(r->g->cfg.vfs, r->node, stored);
    if (*lines && metadata_is_current(*lines, stored))
        return 0;
    free(zc_steal_ptr(lines));
    if (!ask)
        return 0;
    return r->q->may_block ? metadata_fetch(r, of, lines) : -EINPROGRESS;
}

void gateway_metadata_written(struct gateway_req *r, struct gateway_store_result *sent, int fd)
{
    char date[30];
    size_t n = strlen(sent->metadata);
    if (!sent->has_metadata)
        return;
    zc_date_format_http(sent->of.mtime_ns / ZC_NS_PER_S, date);
    int more =
        snprintf(sent->metadata + n, sizeof(sent->metadata) - n, "%s%s\n", METADATA_TIME, date);
    if (more < 0 || (size_t)more >= sizeof(sent->metadata) - n)
        return;
    zc_object_metadata_write(fd, sent->of.version, sent->metadata);
    metadata_cache_put(r->g, &(struct gateway_object){r->bucket, r->key, &sent->of}, sent);
}

int gateway_metadata_copy(const char *lines, struct zc_buf *headers)
{
    for (const char *end; lines && (end = strchr(lines, '\n')); lines = end + 1)
        if (strncmp(lines, METADATA_TIME, strlen(METADATA_TIME)) != 0)
            zc_buf_add(headers, lines, (size_t)(end + 1 - lines));
    return headers->failed ? -ENOMEM : 0;
}

/* ---- response headers ---- */

static const char *const response_overrides[][2] = {
    {"response-content-type", "Content-Type"},
    {"response-content-language", "Content-Language"},
    {"response-expires", "Expires"},
    {"response-cache-control", "Cache-Control"},
    {"response-content-disposition", "Content-Disposition"},
    {"response-content-encoding", "Content-Encoding"},
};

/* Does the request override this response header with a response-* parameter? */
static bool is_overridden(struct gateway_req *r, const char *name)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(response_overrides); i++)
        if (strcasecmp(response_overrides[i][1], name) == 0)
            return gateway_target_get(&r->target, response_overrides[i][0]);
    return false;
}

static void metadata_header(struct gateway_req *r, const char *name, const char *value)
{
    zc_autobuf struct zc_buf encoding = {0};
    if (strcmp(name, "content-encoding") == 0) {
        gateway_encoding(value, strlen(value), &encoding);
        value = encoding.p;
    }
    /* libmicrohttpd drops a header with an empty value, so send a space, which clients strip. */
    if (value && !*value && strncmp(name, "x-amz-meta-", 11) == 0)
        value = " ";
    if (value && *value && !is_overridden(r, name) && strcmp(name, "last-modified") != 0)
        zc_server_header(r->q, name, value);
}

void gateway_metadata_send(struct gateway_req *r, const char *lines, const char *type)
{
    zc_autofree char *copy = strdup(lines ? lines : "");
    bool typed = is_overridden(r, "Content-Type");
    for (char *rest = copy, *value; (value = strsep(&rest, "\n"));) {
        const char *name = strsep(&value, ":");
        typed = typed || strcmp(name, "content-type") == 0;
        if (value)
            metadata_header(r, name, value + 1);
    }
    if (!typed)
        zc_server_header(r->q, "Content-Type", type);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(response_overrides); i++) {
        const char *v = gateway_target_get(&r->target, response_overrides[i][0]);
        if (v)
            zc_server_header(r->q, response_overrides[i][1], v);
    }
}
