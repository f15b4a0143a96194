/* SPDX-License-Identifier: Apache-2.0 */
/* Control socket operations on unsent staged files: list, retry and drop. */
#include "daemon/staging/staged.h"

#include "daemon/staging/unsent.h"
#include "base/json.h"
#include "base/log.h"
#include "base/path.h"
#include "base/plural.h"
#include "base/text.h"
#include "base/thread.h"

#include <errno.h>
#include <string.h>

json_t *zc_staged_json(const struct zc_staged_info *i)
{
    double age = i->since_ns ? (double)(zc_wall_ns() - i->since_ns) / 1e9 : 0;
    json_t *row =
        json_pack("{s:s s:o s:o s:o s:I s:I s:I s:f s:b s:b s:b s:b s:o* s:o*}", "id", i->id,
                  "path", zc_json_string(i->path), "source", zc_json_string(i->source), "file",
                  zc_json_string(i->file), "size", (json_int_t)i->size, "sent", (json_int_t)i->sent,
                  "away", (json_int_t)i->nonresident, "age_s", age > 0 ? age : 0, "writing",
                  i->writing, "uploading", i->uploading, "left", i->inherited, "superseded",
                  i->superseded, "error", *i->error ? zc_json_string(i->error) : NULL,
                  "credentials", i->credentials ? zc_json_string(i->credentials) : NULL);
    json_object_set_new(row, "since_ns", json_integer(i->since_ns));
    json_object_set_new(row, "pending", json_boolean(i->pending));
    json_object_set_new(row, "confirmed", json_boolean(i->confirmed && !i->lost));
    json_object_set_new(row, "uploadable", json_boolean((i->confirmed || i->finished) && !i->lost));
    json_object_set_new(row, "incomplete", json_boolean(i->fragment));
    json_object_set_new(row, "lost", json_boolean(i->lost));
    return row;
}

static int staged_row(void *list, const struct zc_staged_info *i)
{
    return json_array_append_new(list, zc_staged_json(i));
}

/* Returns the classified list of the daemon's staged files, or NULL without memory. */
static json_t *staged_files(struct zc_daemon *d)
{
    json_auto_t *files = json_array();
    if (d->stage && zc_stage_each(d->stage, staged_row, files) != 0)
        return NULL;
    return zc_unsent_classify(files) == 0 ? json_incref(files) : NULL;
}

/* ------------------------------------------------------------------ lost changes */

void zc_staged_add_loss(void *reply, const char *id, const char *identity, const char *path,
                        enum zc_loss_kind kind)
{
    const char *name = kind == ZC_LOSS_DELETION ? "undone_deletions" : "lost_writes";
    if (!json_object_get(reply, name))
        json_object_set_new(reply, name, json_array());
    json_array_append_new(json_object_get(reply, name),
                          json_pack("{s:s s:o s:o}", "id", id, "source", zc_json_string(identity),
                                    "path", zc_json_string(path)));
}

static void staged_count_loss(void *n, const char *id, const char *identity, const char *path,
                              enum zc_loss_kind kind)
{
    ++*(size_t *)n;
}

bool zc_daemon_losses_warning(struct zc_daemon *d, struct zc_error *out)
{
    zc_autobuf struct zc_buf point = {0};
    size_t n = 0;
    if (d->stage)
        zc_stage_each_loss(d->stage, staged_count_loss, &n);
    if (n == 0)
        return false;
    if (zc_path_fd(d->cfg->mountpoint) < 0) { /* /dev/fd/N means nothing to another process */
        zc_buf_addc(&point, ' ');
        zc_text_add_shell_word(&point, d->cfg->mountpoint);
    }
    zc_error_set(out, -EIO,
                 "an earlier mount has left %zu lost change%s; see: zcache staged list%s", n,
                 zc_plural(n), point.len && !point.failed ? point.p : "");
    return true;
}

static int staged_report_removal(struct zc_daemon *d, const struct zc_daemon_source *source,
                                 struct zc_error *err)
{
    const struct zc_stage_source src = {.identity = source->identity,
                                        .credentials = source->credentials};
    return source->plan->o.writable ? zc_stage_report_losses(d->stage, &src, err) : 0;
}

static int staged_report_unmount(struct zc_daemon *d, struct zc_error *err)
{
    struct zc_error earlier = {0};
    /* A mount that has failed and `zcache staged` report nothing, so they leave all to the next mount. */
    if (!d->reports_losses)
        return 0;
    zc_stage_discard_rejected(d->stage);
    /* These fragments would not have failed `zcache run` either, had they stayed. */
    if (d->supervisor && zc_stage_report_inherited_fragments(d->stage, &earlier) < 0)
        zc_warn("an earlier mount was interrupted, and %s", earlier.text);
    return zc_stage_report_losses(d->stage, NULL, err);
}

int zc_daemon_report_losses(struct zc_daemon *d, const struct zc_daemon_source *source, int r,
                            struct zc_error *err)
{
    struct zc_error losses = {0}, earlier = *err;
    if (!d->stage)
        return r;
    if ((source ? staged_report_removal(d, source, &losses) : staged_report_unmount(d, &losses)) ==
        0)
        return r;
    if (r < 0)
        return zc_error_set(err, r, "%s. Also, %s", earlier.text, losses.text);
    if (source)
        return zc_error_set(err, losses.code, "/%.300s is removed, but %s", source->plan->at,
                            losses.text);
    *err = losses;
    return err->code;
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

/* Sets the message for the result `r` of a retry or a drop, and returns `r`. */
static int staged_explain(int r, const char *id, struct zc_error *err)
{
    if (r == -ENOENT)
        return zc_error_set(err, r, ZC_STAGED_UNKNOWN_ID, id);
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
                                "cannot upload the file %.60s (%s); 'zcache staged list' shows the "
                                "cause, and the "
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

int zc_daemon_staged_retry(struct zc_daemon *d, const char *id, json_t **replaced,
                           struct zc_error *err)
{
    json_auto_t *target = staged_target(d, id);
    int r = d->stage ? staged_retry(d, id) : -ENOENT;
    if (r == 0)
        *replaced = json_incref(target);
    return staged_explain(r, id, err);
}

int zc_daemon_staged_drop(struct zc_daemon *d, const char *id, struct zc_error *err)
{
    return staged_explain(d->stage ? zc_stage_drop(d->stage, id) : -ENOENT, id, err);
}

/* Uploads the complete files one by one, oldest first, as the order of retries requires. An outage
 * ends that, because each further file would wait for its own timeout. */
static int staged_upload_complete(struct zc_daemon *d, struct zc_error *err)
{
    json_auto_t *files = staged_files(d);
    size_t n = json_array_size(files);
    zc_autofree const json_t **sorted = calloc(n + 1, sizeof(json_t *));
    if (!files || !sorted)
        return zc_error_set(err, -ENOMEM, "out of memory");
    for (size_t i = 0; i < n; i++)
        sorted[i] = json_array_get(files, i);
    qsort(sorted, n, sizeof(json_t *), zc_unsent_compare_age);
    int r = 0;
    for (size_t i = 0; i < n && (r == 0 || r == -ENXIO); i++) {
        const char *id = zc_json_text(sorted[i], "id");
        if (!zc_unsent_is_retried(sorted[i]))
            continue;
        int one = zc_stage_upload_complete(d->stage, id);
        if (one < 0)
            r = staged_explain(one, id, err);
    }
    return r;
}

json_t *zc_daemon_staged(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    json_auto_t *replaced = NULL;
    int r = 0;
    if (req->op == ZC_CTL_STAGED_RETRY && req->id)
        r = zc_daemon_staged_retry(d, req->id, &replaced, err);
    else if (req->op == ZC_CTL_STAGED_RETRY)
        r = staged_upload_complete(d, err);
    else if (req->id)
        r = zc_daemon_staged_drop(d, req->id, err);
    json_auto_t *list = r == 0 ? staged_files(d) : NULL;
    if (!list)
        return NULL;
    json_t *reply = json_pack("{s:O s:O* s:o*}", "files", list, "replaced", replaced,
                              "saving_attributes", d->saving_attrs ? json_true() : NULL);
    if (reply && d->stage)
        zc_stage_each_loss(d->stage, zc_staged_add_loss, reply);
    return reply;
}
