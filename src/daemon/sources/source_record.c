/* SPDX-License-Identifier: Apache-2.0 */
/* The source record's file: reading, writing and repairing it. */
#include "daemon/sources/source_record.h"

#include "base/json.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/replace.h"
#include "base/text.h"
#include "control/client/client.h"
#include "control/client/ctl_path.h"
#include "daemon/sources/manifest_loader.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define RECORD_VERSION 1
#define RECORD_SUFFIX ".sources"
#define RECORD_BYTES_MAX (16 * ZC_MIB)

struct zc_source_record {
    pthread_mutex_t lock; /* protects the members below; taken before zc_daemon.sources_lock */
    char *path;           /* of the file that this daemon wrote; NULL if there is none */
    struct stat written;  /* identifies that file */
    bool outdated;        /* the last write failed */
};

/* Returns the record's path, which the caller frees, or NULL with a message. */
static char *record_path(const char *mountpoint, struct zc_error *err)
{
    zc_autofree char *socket = zc_ctl_choose(mountpoint, err);
    char *path = socket ? zc_text_format("%s" RECORD_SUFFIX, socket) : NULL;
    if (socket && !path)
        zc_error_set(err, -ENOMEM, "out of memory");
    return path;
}

/* ------------------------------------------------------------------ reading */

/* Returns why the open file cannot be used, or NULL after storing its contents in *out. */
static const char *record_decode(int fd, json_t **out)
{
    struct stat st;
    if (fstat(fd, &st) < 0 || !S_ISREG(st.st_mode) || st.st_uid != geteuid() ||
        (st.st_mode & (S_IWGRP | S_IWOTH)))
        return "it is not a regular file that only this user can write";
    if ((uint64_t)st.st_size > RECORD_BYTES_MAX)
        return "it is too large";
    size_t size = (size_t)st.st_size;
    zc_autofree char *text = malloc(size + 1);
    if (!text || read(fd, text, size) != st.st_size)
        return "it cannot be read";
    json_auto_t *v = json_loadb(text, size, JSON_REJECT_DUPLICATES, NULL);
    if (!json_is_object(v))
        return "it is not a JSON object";
    if (zc_json_count(v, "version") != RECORD_VERSION)
        return "this release does not know its version";
    if (json_array_size(json_object_get(v, "added")) > ZC_PLAN_SOURCES_MAX)
        return "it lists too many sources";
    *out = json_incref(v);
    return NULL;
}

json_t *zc_source_record_read(const char *mountpoint)
{
    json_t *v = NULL;
    zc_autofree char *path = record_path(mountpoint, &(struct zc_error){0});
    if (!path)
        return NULL;
    zc_autoclose int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT)
        return NULL;
    const char *why = fd < 0 ? strerror(errno) : record_decode(fd, &v);
    if (why)
        zc_err("cannot restore the added sources from %s: %s; add them again with 'zcache source "
               "add'",
               path, why);
    return v;
}

json_t *zc_source_record_key(const char *text)
{
    json_t *key = json_string(text);
    zc_autofree char *ascii = key ? NULL : strdup(text);
    for (char *c = ascii; c && *c; c++) {
        if (!isascii(*c))
            *c = '?';
    }
    return ascii ? json_string(ascii) : key;
}

static const json_t *record_find_commit(const json_t *record, const struct zc_plan_source *plan)
{
    const json_t *commits = json_object_get(record, "commits"), *found = NULL;
    json_auto_t *at = zc_source_record_key(plan->at), *source = zc_source_record_key(plan->text);
    for (size_t i = 0; i < json_array_size(commits); i++) {
        const json_t *entry = json_array_get(commits, i);
        if (json_equal(at, json_object_get(entry, "path")) &&
            json_equal(source, json_object_get(entry, "source")))
            found = entry;
    }
    return found;
}

void zc_source_record_restore_commit(const json_t *record, struct zc_plan_source *plan)
{
    const json_t *entry = record_find_commit(record, plan);
    snprintf(plan->src.commit, sizeof(plan->src.commit), "%s",
             entry ? zc_json_text(entry, "commit") : "");
}

bool zc_source_record_has_manifest(const json_t *record, const struct zc_daemon_source *s)
{
    const json_t *listed_as = json_object_get(record_find_commit(record, s->plan), "listed_as");
    uint64_t principal = (uint64_t)json_integer_value(listed_as);
    return listed_as && (principal == 0 || principal == zc_backend_principal(s->be));
}

/* ------------------------------------------------------------------ writing */

static const struct zc_daemon_source *record_find_mounted(struct zc_daemon *d,
                                                          const struct zc_plan_source *plan)
{
    zc_assert_locked(&d->sources_lock);
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
        if (s->plan == plan)
            return s;
    }
    return NULL;
}

static json_t *record_entry(const struct zc_daemon_source *s)
{
    return json_pack("{s:{s:s s:s s:O*} s:o}", "request", "path", s->plan->at, "source",
                     s->plan->text, "options", s->added_options, "identity",
                     zc_json_string(s->identity));
}

static int record_add_commit(json_t *commits, const struct zc_plan_source *plan, uint64_t principal)
{
    if (!plan->src.commit[0])
        return 0;
    return json_array_append_new(
        commits, json_pack("{s:o s:o s:s s:I}", "path", zc_source_record_key(plan->at), "source",
                           zc_source_record_key(plan->text), "commit", plan->src.commit,
                           "listed_as", (json_int_t)principal));
}

/* Stores the record's text in *out, or NULL if the plan describes the sources fully. Returns 0 or
 * -ENOMEM. */
static int record_encode(struct zc_daemon *d, char **out)
{
    const struct zc_plan *plan = d->cfg->plan;
    json_auto_t *added = json_array(), *removed = json_array(), *commits = json_array();
    int r = 0;
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
        if (s->own_plan && r == 0)
            r = json_array_append_new(added, record_entry(s));
        if (s->own_plan && r == 0)
            r = record_add_commit(commits, s->plan, zc_manifest_loader_principal(s));
    }
    for (size_t i = 0; i < plan->n && r == 0; i++) {
        const struct zc_daemon_source *s = record_find_mounted(d, plan->s[i]);
        r = record_add_commit(commits, plan->s[i], s ? zc_manifest_loader_principal(s) : 0);
        if (r == 0 && !s)
            r = json_array_append_new(removed, zc_source_record_key(plan->s[i]->at));
    }
    pthread_mutex_unlock(&d->sources_lock);
    *out = NULL;
    if (r == 0 && json_array_size(added) + json_array_size(removed) + json_array_size(commits) == 0)
        return 0;
    if (r == 0)
        *out = zc_json_line(json_pack("{s:i s:O s:O s:O}", "version", RECORD_VERSION, "added",
                                      added, "removed", removed, "commits", commits));
    return *out ? 0 : -ENOMEM;
}

static int record_replace(const char *path, const char *text, struct stat *written)
{
    size_t size = strlen(text);
    if (size > RECORD_BYTES_MAX)
        return -EFBIG;
    int r = zc_replace(&(struct zc_replacement){AT_FDCWD, path}, text, size);
    return r == 0 && lstat(path, written) < 0 ? -errno : r;
}

static int record_write(struct zc_daemon *d, struct zc_error *err)
{
    zc_assert_locked(&d->record->lock);
    struct zc_source_record *rec = d->record;
    zc_autofree char *text = NULL;
    zc_autofree char *path = record_path(d->cfg->mountpoint, err);
    rec->outdated = true;
    if (!path)
        return -EROFS;
    int r = record_encode(d, &text);
    if (r == 0 && text)
        r = record_replace(path, text, &rec->written);
    else if (r == 0 && unlink(path) < 0 && errno != ENOENT)
        r = -errno;
    if (r < 0)
        return zc_error_set(err, r, "cannot write %.300s: %s", path, strerror(-r));
    rec->outdated = false;
    free(rec->path);
    rec->path = text ? zc_steal_ptr(&path) : NULL;
    return 0;
}

int zc_source_record_save(struct zc_daemon *d, struct zc_error *err)
{
    if (!d->record)
        return 0;
    pthread_mutex_lock(&d->record->lock);
    int r = record_write(d, err);
    pthread_mutex_unlock(&d->record->lock);
    return r;
}

/* ------------------------------------------------------------------ lifecycle */

void zc_source_record_start(struct zc_daemon *d)
{
    struct zc_error err = {0};
    if (d->cfg->device >= 0) /* a mount that another program made is never taken over */
        return;
    d->record = calloc(1, sizeof(*d->record));
    if (!d->record) {
        zc_warn("out of memory: added sources will not outlive this daemon");
        return;
    }
    pthread_mutex_init(&d->record->lock, NULL);
    if (zc_source_record_save(d, &err) < 0)
        zc_warn("%s", err.text);
}

static bool record_is_intact(const struct zc_source_record *rec)
{
    struct stat st;
    return lstat(rec->path, &st) == 0 && st.st_dev == rec->written.st_dev &&
           st.st_ino == rec->written.st_ino;
}

/* The record belongs to the daemon that has the control socket. That is a different daemon after a
 * handover, or if this mount was detached and another one has taken its place. */
static bool record_is_ours(const struct zc_daemon *d)
{
    zc_autofree char *socket = zc_ctl_choose(d->cfg->mountpoint, &(struct zc_error){0});
    return socket && zc_client_pid(socket, NULL) == getpid();
}

void zc_source_record_repair(struct zc_daemon *d)
{
    struct zc_source_record *rec = d->record;
    if (!rec)
        return;
    pthread_mutex_lock(&rec->lock);
    if ((rec->outdated || (rec->path && !record_is_intact(rec))) && record_is_ours(d))
        record_write(d, &(struct zc_error){0});
    pthread_mutex_unlock(&rec->lock);
}

void zc_source_record_end(struct zc_daemon *d)
{
    zc_autofree struct zc_source_record *rec = zc_steal_ptr(&d->record);
    if (!rec)
        return;
    if (rec->path && record_is_intact(rec))
        unlink(rec->path);
    free(rec->path);
    pthread_mutex_destroy(&rec->lock);
}
