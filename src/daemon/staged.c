/* SPDX-License-Identifier: Apache-2.0 */
/* Control socket operations on unsent staged files: list, retry and drop. */
#include "daemon/internal.h"
#include "daemon/status.h"
#include "base/json.h"
#include "base/text.h"
#include "base/thread.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>

static int staged_row(void *user, const struct zc_staged_info *i)
{
    json_t *list = user;
    double age = i->since_ns ? (double)(zc_wall_ns() - i->since_ns) / 1e9 : 0;
    return json_array_append_new(
        list,
        json_pack("{s:s s:o s:o s:o s:I s:I s:I s:f s:b s:b s:b s:b s:o* s:o*}", "id", i->id,
                  "path", zc_json_string(i->path), "source", zc_json_string(i->source), "file",
                  zc_json_string(i->file), "size", (json_int_t)i->size, "sent", (json_int_t)i->sent,
                  "away", (json_int_t)i->nonresident, "age_s", age > 0 ? age : 0, "writing",
                  i->writing, "uploading", i->uploading, "left", i->inherited, "superseded",
                  i->superseded, "error", *i->error ? zc_json_string(i->error) : NULL,
                  "credentials", i->credentials ? zc_json_string(i->credentials) : NULL));
}

/* ------------------------------------------------------------------ listing without a mount */

#define LEFT_SUFFIX ".staged"

int zc_status_add_staged_files(const char *cache, json_t *files)
{
    zc_autofree char *dir = zc_text_format("%s" LEFT_SUFFIX, cache);
    return dir ? zc_stage_inspect(dir, staged_row, files) : -ENOMEM;
}

int zc_status_add_all_staged_files(const char *cache_dir, json_t *files)
{
    DIR *d = opendir(cache_dir);
    int r = 0;
    if (!d)
        return errno == ENOENT ? 0 : -errno;
    for (struct dirent *e; r == 0 && (e = readdir(d)) != NULL;) {
        size_t n = strlen(e->d_name), suffix = strlen(LEFT_SUFFIX);
        if (n <= suffix || strcmp(e->d_name + n - suffix, LEFT_SUFFIX) != 0)
            continue;
        zc_autofree char *dir = zc_text_format("%s/%s", cache_dir, e->d_name);
        r = dir ? zc_stage_inspect(dir, staged_row, files) : -ENOMEM;
    }
    closedir(d);
    return r;
}

/* ------------------------------------------------------------------ retry and drop */

/* Lets the control thread block until a commit has ended. */
struct staged_wait {
    pthread_mutex_t lock;
    pthread_cond_t cond;
    bool ended;
    int err;
};

static void staged_done(void *user, int err)
{
    struct staged_wait *w = user;
    pthread_mutex_lock(&w->lock);
    w->ended = true;
    w->err = err;
    pthread_cond_signal(&w->cond);
    pthread_mutex_unlock(&w->lock);
}

static int staged_retry(struct zc_daemon *d, const char *id)
{
    struct staged_wait w = {.lock = PTHREAD_MUTEX_INITIALIZER, .cond = zc_cond_initializer()};
    int r = zc_stage_retry(d->stage, id, staged_done, &w);
    if (r < 0)
        return r;
    pthread_mutex_lock(&w.lock);
    while (!w.ended)
        pthread_cond_wait(&w.cond, &w.lock);
    pthread_mutex_unlock(&w.lock);
    return w.err;
}

static int staged_act(struct zc_daemon *d, const char *id, bool retry, struct zc_error *err)
{
    int r = -ENOENT;
    if (d->stage)
        r = retry ? staged_retry(d, id) : zc_stage_drop(d->stage, id);
    if (r == -ENOENT)
        return zc_error_set(
            err, r, "no staged file has the id '%.60s'; 'zcache staged list' shows the IDs", id);
    if (r == -ENXIO)
        return zc_error_set(err, r,
                            "the mount has no writable source with the URL and credentials of the "
                            "file %.60s, which 'zcache staged list --json' shows: add that source, "
                            "or use 'zcache staged save'",
                            id);
    if (r == -EBUSY)
        return zc_error_set(err, r, "an application is still writing the file %.60s: stop it first",
                            id);
    return r < 0 ? zc_error_set(err, r,
                                "cannot upload the file %.60s (%s); the log has the cause, and the "
                                "file stays on the local disk",
                                id, strerror(-r))
                 : 0;
}

/* Describes the store's file that the retry of a quarantined file would replace, or returns NULL. */
static json_t *staged_target(struct zc_daemon *d, const char *id)
{
    struct zc_attr stored;
    if (!d->stage || zc_stage_find_target(d->stage, id, &stored) < 0)
        return NULL;
    double age = ((double)zc_wall_ns() - (double)stored.mtime_ns) / 1e9;
    return json_pack("{s:I s:f}", "size", (json_int_t)stored.size, "age_s", ZC_MAX(age, 0.0));
}

json_t *zc_daemon_staged(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    json_auto_t *list = json_array();
    bool retry = req->id && req->op == ZC_CTL_STAGED_RETRY;
    json_auto_t *replaced = retry ? staged_target(d, req->id) : NULL;
    if (req->id && staged_act(d, req->id, retry, err) < 0)
        return NULL;
    if (d->stage && zc_stage_each(d->stage, staged_row, list) != 0)
        return NULL;
    return json_pack("{s:O s:O* s:o*}", "files", list, "replaced", replaced, "saving_attributes",
                     d->saving_attrs ? json_true() : NULL);
}
