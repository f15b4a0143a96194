/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Type and metadata of the objects of S3 sources. They come with the bytes and lie with the cached file. A
 * HEAD asks the store for those that are not known, and a table remembers the last answers. A GET never asks,
 * since what is cached is served without the store; but no cached file stands for an empty object.
 */
#include "gate/internal.h"

#include "aws/text.h"
#include "base/digest.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define ABOUT_TIME "last-modified: "
#define ABOUT_TIME_S 60

static bool about_is_s3(const char *version)
{
    const char *etag;
    int64_t mtime_s;
    uint64_t size;
    return s3_text_version_parse(version, &etag, &mtime_s, &size) == 0;
}

/* ------------------------------------------------------------------ the last answers */

/* Caller frees. */
static char *about_name(const struct gate_object *of)
{
    char *name;
    return asprintf(&name, "%s/%s\n%s", of->bucket, of->key, of->stored->version) < 0 ? NULL : name;
}

static struct gate_about *about_place(struct zc_gate *g, const char *name)
{
    return &g->about[zc_digest_of(0, name, strlen(name)).lo % GATE_ABOUT];
}

static void about_keep(struct zc_gate *g, const struct gate_object *of,
                       const struct gate_sent *sent)
{
    struct gate_about put = {about_name(of), sent->described ? strdup(sent->about) : NULL};
    if (put.name && put.lines) {
        pthread_mutex_lock(&g->lock);
        struct gate_about *at = about_place(g, put.name), old = *at;
        *at = put;
        put = old;
        pthread_mutex_unlock(&g->lock);
    }
    free(put.name);
    free(put.lines);
}

static char *about_kept(struct zc_gate *g, const struct gate_object *of)
{
    zc_autofree char *name = about_name(of);
    if (!name)
        return NULL;
    pthread_mutex_lock(&g->lock);
    const struct gate_about *at = about_place(g, name);
    char *lines = at->name && strcmp(at->name, name) == 0 ? strdup(at->lines) : NULL;
    pthread_mutex_unlock(&g->lock);
    return lines;
}

/* ------------------------------------------------------------------ one object */

static int about_ask(struct gate_req *r, const struct gate_object *of, char **lines)
{
    struct gate_sent sent;
    int e = gate_look(r, of, &sent);
    if (e == -ENOENT) /* the name is looked up again, and is missing then */
        return -ESTALE;
    if (e < 0 || !sent.described)
        return e == -ENOTSUP ? 0 : e;
    about_keep(r->g, of, &sent);
    *lines = strdup(sent.about);
    return *lines ? 0 : -ENOMEM;
}

/* The object's time, or NULL. Only a whole line tells it: metadata may contain the same words. */
static const char *about_time(const char *lines)
{
    while (lines && strncmp(lines, ABOUT_TIME, strlen(ABOUT_TIME)) != 0) {
        lines = strchr(lines, '\n');
        lines = lines ? lines + 1 : NULL;
    }
    return lines ? lines + strlen(ABOUT_TIME) : NULL;
}

/* Were they told of this very object? Others may have replaced the metadata alone, and then its time is another
   one. The mount keeps that of an upload's end, which some stores date by its beginning (vfs/table.c). */
static bool about_is_of(const char *lines, const struct zc_stored *stored)
{
    const char *time = about_time(lines);
    int64_t ns;
    return time && s3_text_date(time, strcspn(time, "\n"), &ns) == 0 &&
           llabs(ns / ZC_NS_PER_S - stored->mtime_ns / ZC_NS_PER_S) <= ABOUT_TIME_S;
}

int gate_about(struct gate_req *r, const struct gate_object *of, bool ask, char **lines)
{
    const struct zc_stored *stored = of->stored;
    *lines = NULL;
    if (!about_is_s3(stored->version)) { /* rclone compares it: see gate_set_time */
        int n = asprintf(lines, "x-amz-meta-mtime: %lld.%09lld\n",
                         (long long)(stored->mtime_ns / ZC_NS_PER_S),
                         (long long)(stored->mtime_ns % ZC_NS_PER_S));
        return n < 0 ? -ENOMEM : 0;
    }
    ask = ask || stored->size == 0;
    *lines = about_kept(r->g, of);
    if (*lines && about_is_of(*lines, stored))
        return 0;
    free(*lines);
    *lines = r->o ? zc_about_read(zc_object_fd(r->o), stored->version)
                  : zc_vfs_about(r->g->cfg.vfs, r->node, stored);
    if (*lines && about_is_of(*lines, stored))
        return 0;
    free(zc_steal_ptr(lines));
    return !ask ? 0 : r->q->may_block ? about_ask(r, of, lines) : -EINPROGRESS;
}

void gate_about_written(struct gate_req *r, struct gate_sent *sent, int fd)
{
    char date[30];
    size_t n = strlen(sent->about);
    if (!sent->described)
        return;
    s3_text_http_date(sent->of.mtime_ns / ZC_NS_PER_S, date);
    int more = snprintf(sent->about + n, sizeof(sent->about) - n, "%s%s\n", ABOUT_TIME, date);
    if (more < 0 || (size_t)more >= sizeof(sent->about) - n)
        return;
    zc_about_write(fd, sent->of.version, sent->about);
    about_keep(r->g, &(struct gate_object){r->bucket, r->key, &sent->of}, sent);
}

int gate_about_copy(const char *lines, struct zc_buf *headers)
{
    for (const char *end; lines && (end = strchr(lines, '\n')); lines = end + 1)
        if (strncmp(lines, ABOUT_TIME, strlen(ABOUT_TIME)) != 0)
            zc_buf_add(headers, lines, (size_t)(end + 1 - lines));
    return headers->failed ? -ENOMEM : 0;
}

/* ------------------------------------------------------------------ the answer's headers */

static const char *const about_asked[][2] = {
    {"response-content-type", "Content-Type"},
    {"response-content-language", "Content-Language"},
    {"response-expires", "Expires"},
    {"response-cache-control", "Cache-Control"},
    {"response-content-disposition", "Content-Disposition"},
    {"response-content-encoding", "Content-Encoding"},
};

/* Does the request name another value? */
static bool about_is_asked(struct gate_req *r, const char *name)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(about_asked); i++)
        if (strcasecmp(about_asked[i][1], name) == 0)
            return gate_target_get(&r->target, about_asked[i][0]);
    return false;
}

static void about_header(struct gate_req *r, const char *name, const char *value)
{
    zc_autobuf struct zc_buf encoding = {0};
    if (strcmp(name, "content-encoding") == 0) {
        gate_encoding(value, strlen(value), &encoding);
        value = encoding.p;
    }
    /* libmicrohttpd sends no header without a value, and clients leave out blanks. */
    if (value && !*value && strncmp(name, "x-amz-meta-", 11) == 0)
        value = " ";
    if (value && *value && !about_is_asked(r, name) && strcmp(name, "last-modified") != 0)
        zc_server_header(r->q, name, value);
}

void gate_about_send(struct gate_req *r, const char *lines, const char *type)
{
    zc_autofree char *copy = strdup(lines ? lines : "");
    bool typed = about_is_asked(r, "Content-Type");
    for (char *rest = copy, *value; (value = strsep(&rest, "\n"));) {
        const char *name = strsep(&value, ":");
        typed = typed || strcmp(name, "content-type") == 0;
        if (value)
            about_header(r, name, value + 1);
    }
    if (!typed)
        zc_server_header(r->q, "Content-Type", type);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(about_asked); i++) {
        const char *v = gate_target_get(&r->target, about_asked[i][0]);
        if (v)
            zc_server_header(r->q, about_asked[i][1], v);
    }
}
