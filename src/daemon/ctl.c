/* SPDX-License-Identifier: Apache-2.0 */
/* The operations behind the control socket: status, warm, free, and changes of sources. */
#include "daemon/cluster.h"
#include "daemon/ctl_body.h"
#include "daemon/status.h"
#include "base/json.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* ------------------------------------------------------------------ sources */

static json_t *ctl_source_list(void *user)
{
    return json_pack("{s:o}", "sources", zc_daemon_sources_json(user));
}

/* The kernel asks nobody for the names that it serves alone. */
static int ctl_sources_may_change(const struct zc_daemon *d, struct zc_error *err)
{
    return d->cfg->plan->o.kernel_view != ZC_ON
               ? 0
               : zc_error_set(err, -EBUSY,
                              "a mount with --kernel-view on keeps its sources: unmount it, and "
                              "mount again with others");
}

/* An upgrade hands on the sources that it found when it began. After 0, d->changing is to be
   unlocked. */
static int ctl_sources_begin(struct zc_daemon *d, struct zc_error *err)
{
    bool locked = pthread_rwlock_tryrdlock(&d->changing) == 0;
    if (locked && !d->replaced)
        return 0;
    if (locked)
        pthread_rwlock_unlock(&d->changing);
    return zc_error_set(err, -EBUSY, "another daemon is taking the mount over: try again later");
}

static int ctl_source_add(void *user, const struct zc_ctl_source *req, struct zc_error *err)
{
    struct zc_daemon *d = user;
    struct zc_plan_source *s;
    int r = ctl_sources_may_change(d, err);
    if (r == 0)
        r = zc_plan_source_new(req->path, req->source, &s, err);
    if (r < 0)
        return r;
    for (size_t i = 0; i < req->n && r == 0; i++)
        r = zc_opt_set(zc_source_table, req->options[i].name, req->options[i].value, &s->o,
                       &s->args, err);
    if (r == 0)
        r = ctl_sources_begin(d, err);
    if (r < 0) {
        zc_plan_source_free(s);
        return r;
    }
    r = zc_daemon_source_add(d, s, err);
    pthread_rwlock_unlock(&d->changing);
    return r;
}

static int ctl_source_remove(void *user, const struct zc_ctl_source *req, struct zc_error *err)
{
    struct zc_daemon *d = user;
    int r = ctl_sources_may_change(d, err);
    if (r == 0)
        r = ctl_sources_begin(d, err);
    if (r < 0)
        return r;
    r = zc_daemon_source_remove(d, req->path, req->force, err);
    pthread_rwlock_unlock(&d->changing);
    return r;
}

static json_t *ctl_status(void *user)
{
    return zc_daemon_status_json(user);
}

static json_t *ctl_files(void *user, const struct zc_ctl_body *req)
{
    return zc_daemon_files_json(user, req);
}

/* ------------------------------------------------------------------ warm and free */

/* A job on this node, or on all. */
struct ctl_warm {
    struct zc_warm *own;
    struct zc_cluster_warm *all;
};

static int ctl_warm_start(void *user, const struct zc_ctl_body *req, void **job,
                          struct zc_error *err)
{
    struct zc_daemon *d = user;
    struct zc_calls calls;
    struct zc_warm_part part = {0};
    struct ctl_warm *w = calloc(1, sizeof(*w));
    if (!w)
        return zc_error_set(err, -ENOMEM, "no memory");
    if (req->cluster && !zc_daemon_calls(d, &calls)) {
        free(w);
        return zc_error_set(err, -EINVAL, "this mount is no node of a cluster (--join)");
    }
    if (req->cluster)
        part = zc_daemon_part(d);
    int r = zc_warm_start(d->vfs, req->paths, req->n, req->parallel, req->cluster ? &part : NULL,
                          req->mark, &w->own);
    if (r == 0 && req->cluster)
        r = zc_cluster_warm_start(&calls, w->own, req->paths, req->n, req->parallel, &w->all);
    if (r < 0) {
        free(w);
        return zc_error_set(err, r, "cannot start warming: %s", strerror(-r));
    }
    *job = w;
    return 0;
}

/* zc_warm_poll returns at each change, which is each file; a line is worth sending a few times a
 * second. */
static json_t *ctl_warm_poll(void *user, void *job, int timeout_ms)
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
        zc_warm_poll(w->own, left_ms > 0 ? (int)left_ms : 0, &s);
        if (s.finished || left_ms <= 0)
            break;
        usleep((useconds_t)ZC_MIN(left_ms, (int64_t)20) * 1000);
    }
    return zc_warm_json(&s);
}

static void ctl_warm_end(void *user, void *job)
{
    struct ctl_warm *w = job;
    if (w->all)
        zc_cluster_warm_end(w->all);
    else
        zc_warm_end(w->own);
    free(w);
}

static json_t *ctl_follow(void *user, const struct zc_ctl_body *req, int timeout_ms,
                          struct zc_error *err)
{
    struct zc_daemon *d = user;
    struct zc_follow_request f = {.job = req->job,
                                  .paths = req->paths,
                                  .n = req->n,
                                  .parallel = req->parallel,
                                  .last = req->last};
    struct zc_follow_stats s;
    int r = zc_vfs_follow(d->vfs, &f, timeout_ms, &s);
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

static json_t *ctl_free(void *user, const struct zc_ctl_body *req, struct zc_error *err)
{
    struct zc_daemon *d = user;
    struct zc_free_stats s = {0};
    if (err->code == 0)
        err->code = -EIO;
    int r = zc_daemon_free(d, req, &s, err);
    if (req->cluster) {
        struct zc_error others = {0};
        int o = zc_daemon_free_others(d, req, &s, &others);
        if (r == 0 && (r = o) < 0)
            *err = others;
    }
    if (r < 0 && !err->text[0])
        zc_error_set(err, r, "cannot free: %s", strerror(-r));
    return zc_daemon_freed(&s, r, err);
}

static json_t *ctl_cluster(void *user, const struct zc_ctl_body *req, struct zc_error *err)
{
    return zc_daemon_cluster_all(user, req, err);
}

static json_t *ctl_staged_list(void *user)
{
    return zc_daemon_staged_json(user);
}

static int ctl_staged_act(void *user, const char *id, bool retry, struct zc_error *err)
{
    return zc_daemon_staged_act(user, id, retry, err);
}

static int ctl_snapshot(void *user, uint64_t *len, struct zc_error *err)
{
    return zc_daemon_snapshot(user, len, err);
}

static json_t *ctl_upgrade(void *user, const char *program, int64_t timeout_ns,
                           struct zc_error *err)
{
    struct zc_daemon *d = user;
    d->answering++;
    return zc_daemon_upgrade(d, program, timeout_ns, err);
}

static void ctl_upgraded(void *user)
{
    struct zc_daemon *d = user;
    d->answering--;
}

const struct zc_ctl_ops zc_daemon_ctl_ops = {
    .status = ctl_status,
    .warm_start = ctl_warm_start,
    .warm_poll = ctl_warm_poll,
    .warm_end = ctl_warm_end,
    .follow = ctl_follow,
    .free_paths = ctl_free,
    .cluster = ctl_cluster,
    .source_list = ctl_source_list,
    .source_add = ctl_source_add,
    .source_remove = ctl_source_remove,
    .staged_list = ctl_staged_list,
    .staged_act = ctl_staged_act,
    .snapshot = ctl_snapshot,
    .upgrade = ctl_upgrade,
    .upgraded = ctl_upgraded,
    .files = ctl_files,
};
