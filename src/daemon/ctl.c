/* SPDX-License-Identifier: Apache-2.0 */
/* The operations behind the control socket: status, warm, free, and changes of sources. */
#include "daemon/cluster.h"
#include "daemon/ctl_body.h"
#include "daemon/view/kernel_view.h"
#include "daemon/control/local_warm.h"
#include "daemon/control/locate.h"
#include "daemon/control/refresh.h"
#include "daemon/status/status.h"
#include "base/json.h"
#include "control/fleet/pins/pins.h"

#include <errno.h>
#include <string.h>

#define CTL_FOLLOW_MS 500 /* until a client that follows a reader has an answer */

/* ------------------------------------------------------------------ sources */

static json_t *ctl_sources(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    return json_pack("{s:o}", "sources", zc_daemon_sources_json(d));
}

static int ctl_sources_change(struct zc_daemon *d, const struct zc_ctl_body *req,
                              struct zc_error *err)
{
    int r = zc_views_check_change(d, err);
    if (r < 0)
        return r;
    /* An upgrade hands on the sources that it found when it began. */
    bool locked = pthread_rwlock_tryrdlock(&d->changing) == 0;
    if (!locked || d->replaced)
        r = zc_error_set(err, -EBUSY, "another daemon is taking the mount over: try again later");
    else if (req->op == ZC_CTL_SOURCE_ADD)
        r = zc_daemon_source_add_request(d, req, err);
    else
        r = zc_daemon_source_remove(d, req->path, req->force, err);
    if (locked)
        pthread_rwlock_unlock(&d->changing);
    return r;
}

/* A message that comes with a success is a note in the answer. */
static json_t *ctl_source(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    err->code = ctl_sources_change(d, req, err);
    json_t *v = err->code < 0 ? NULL : ctl_sources(d, req, err);
    if (v && err->text[0])
        json_object_set_new(v, "note", zc_json_string(err->text));
    return v;
}

static json_t *ctl_status(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    return zc_daemon_status_json(d);
}

/* ------------------------------------------------------------------ warm and free */

/* A job on this node, or on all. */
struct ctl_warm {
    struct zc_local_warm *own;
    struct zc_cluster_warm *all;
};

static int ctl_warm_start(struct zc_daemon *d, const struct zc_ctl_body *req, void **job,
                          struct zc_error *err)
{
    struct zc_calls calls;
    if (req->division)
        return zc_error_set(err, -EINVAL, "\"division\" is only for requests between nodes");
    if (req->cluster && zc_daemon_calls(d, &calls, err) < 0)
        return -EINVAL;
    struct ctl_warm *w = calloc(1, sizeof(*w));
    if (!w)
        return -ENOMEM;
    int r;
    if (req->cluster) {
        struct zc_warm_request all = zc_daemon_warm_request(d, req);
        r = zc_cluster_warm_start(&calls, &all, &w->all);
    } else {
        r = zc_local_warm_start(d, req, &w->own);
    }
    if (r < 0) {
        free(w);
        return zc_error_set(err, r, "cannot start warming: %s", strerror(-r));
    }
    *job = w;
    return 0;
}

/* zc_warm_poll returns at each change, which is each file; a line is worth sending a few times a
 * second. */
static json_t *ctl_warm_poll(void *job, int timeout_ms)
{
    struct ctl_warm *w = job;
    struct zc_warm_stats s;
    int64_t end = zc_now_ns() + timeout_ms * ZC_NS_PER_MS;
    if (w->all) {
        zc_cluster_warm_poll(w->all, timeout_ms, &s);
        return zc_warm_json(&s);
    }
    for (;;) {
        int64_t left_ms = (end - zc_now_ns()) / ZC_NS_PER_MS;
        zc_local_warm_poll(w->own, left_ms > 0 ? (int)left_ms : 0, &s);
        if (s.finished || left_ms <= 0)
            break;
        usleep((useconds_t)ZC_MIN(left_ms, (int64_t)20) * 1000);
    }
    return zc_warm_json(&s);
}

static void ctl_warm_end(void *job)
{
    struct ctl_warm *w = job;
    if (w->all)
        zc_cluster_warm_end(w->all);
    else
        zc_local_warm_end(w->own);
    free(w);
}

static json_t *ctl_follow(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    struct zc_follow_request f = {.job = req->job,
                                  .paths = req->paths,
                                  .n = req->n,
                                  .parallel = req->parallel,
                                  .last = req->last};
    struct zc_follow_stats s;
    int r = zc_vfs_follow(d->vfs, &f, CTL_FOLLOW_MS, &s);
    if (r < 0) {
        zc_error_set(err, r, "%s",
                     r == -ESRCH ? "there is no such job: it has ended" : strerror(-r));
        return NULL;
    }
    return json_pack("{s:I,s:I,s:I,s:I,s:I,s:I,s:b,s:o}", "job", (json_int_t)s.job, "listed",
                     (json_int_t)s.listed, "fetched", (json_int_t)s.fetched, "read",
                     (json_int_t)s.read, "failed", (json_int_t)s.failed, "waiting",
                     (json_int_t)s.waiting, "finished", s.finished, "error",
                     zc_json_string(s.error));
}

static json_t *ctl_pins(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    return json_pack("{s:o}", "pins", zc_pins_query(d->pins));
}

static json_t *ctl_pin(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    unsigned replicas = req->op == ZC_CTL_UNPIN ? 0 : ZC_MAX(req->replicas, 1U);
    /* Job scripts repeat their pins, and can run on the cached data while the store is down. */
    struct zc_error stale = {0};
    if (replicas && zc_daemon_refresh_pinned(d, req, &stale) < 0)
        zc_error_prefix(&stale, "the pin may lack new and changed files");
    json_t *reply = zc_pins_change(d->pins, req->paths, req->n, replicas, err);
    if (reply && stale.code)
        json_object_set_new(reply, "warning", zc_json_string(stale.text));
    return reply;
}

static json_t *ctl_upgrade(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    d->answering++;
    return zc_daemon_upgrade(d, req->program, req->timeout_s * ZC_NS_PER_S, err);
}

static void ctl_upgraded(struct zc_daemon *d)
{
    d->answering--;
}

const struct zc_ctl_ops zc_daemon_ctl_ops = {
    .answer[ZC_CTL_STATUS] = ctl_status,
    .answer[ZC_CTL_FILES] = zc_daemon_files_json,
    .answer[ZC_CTL_CACHED] = zc_daemon_cached_json,
    .answer[ZC_CTL_FOLLOW] = ctl_follow,
    .answer[ZC_CTL_FREE] = zc_daemon_free,
    .answer[ZC_CTL_CLUSTER] = zc_daemon_cluster_all,
    .answer[ZC_CTL_CLUSTER_PATHS] = zc_daemon_cluster_all,
    .answer[ZC_CTL_SOURCES] = ctl_sources,
    .answer[ZC_CTL_SOURCE_ADD] = ctl_source,
    .answer[ZC_CTL_SOURCE_REMOVE] = ctl_source,
    .answer[ZC_CTL_STAGED] = zc_daemon_staged,
    .answer[ZC_CTL_STAGED_RETRY] = zc_daemon_staged,
    .answer[ZC_CTL_STAGED_DROP] = zc_daemon_staged,
    .answer[ZC_CTL_UPGRADE] = ctl_upgrade,
    .answer[ZC_CTL_PINS] = ctl_pins,
    .answer[ZC_CTL_PIN] = ctl_pin,
    .answer[ZC_CTL_UNPIN] = ctl_pin,
    .answer[ZC_CTL_REFRESH] = zc_daemon_refresh,
    .answer[ZC_CTL_LOCATE] = zc_daemon_locate,
    .warm_start = ctl_warm_start,
    .warm_poll = ctl_warm_poll,
    .warm_end = ctl_warm_end,
    .snapshot = zc_daemon_snapshot,
    .upgraded = ctl_upgraded,
};
