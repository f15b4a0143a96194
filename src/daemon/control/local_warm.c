/* SPDX-License-Identifier: Apache-2.0 */
/* The steps of a warm-up on this node: a pod's size check, on a thread of its own so that the client
 * keeps getting reports, and then the warm job.
 *
 * A file fails if the job joins a download for which a full cache has already refused space, as when
 * several nodes warm the same files. The job is then repeated, for as long as fewer files fail. */
#include "daemon/control/local_warm.h"

#include "data/cache/warming.h"
#include "fs/vfs/warm_size.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

struct zc_local_warm {
    struct zc_daemon *d;
    json_t *body; /* owns the texts of `paths` */
    const char **paths;
    size_t n;
    unsigned parallel;
    struct zc_warm_size size;
    pthread_t checker;
    bool checks;          /* `checker` has to be joined */
    _Atomic bool checked; /* it has set `result` or `job` */
    int result;
    struct zc_warm *job;
    uint64_t joins;             /* zc_cache_warming_joins when the job started */
    uint64_t failed;            /* files that failed in the previous job; 0 during the first */
    struct zc_warm_stats first; /* the result of the first job, if it was repeated */
};

static int local_start_job(struct zc_local_warm *w)
{
    w->joins = zc_cache_warming_joins(w->d->cache);
    return zc_warm_start(w->d->vfs, w->paths, w->n, w->parallel, NULL, w->size.mark, &w->job);
}

static void *local_check(void *arg)
{
    struct zc_local_warm *w = arg;
    pthread_setname_np(pthread_self(), "zc-warm-size");
    int r = zc_warm_size_check(w->d->vfs, w->paths, w->n, &w->size);
    w->result = r < 0 ? r : local_start_job(w);
    w->checked = true;
    return NULL;
}

int zc_local_warm_start(struct zc_daemon *d, const struct zc_ctl_body *req,
                        struct zc_local_warm **out)
{
    uint64_t earlier_bytes;
    zc_autofree const char **paths = calloc(req->n, sizeof(*paths));
    struct zc_local_warm *w = paths ? malloc(sizeof(*w)) : NULL;
    if (!w)
        return -ENOMEM;
    memcpy(paths, req->paths, req->n * sizeof(*paths));
    *w = (struct zc_local_warm){.d = d,
                                .body = json_incref(req->root),
                                .paths = zc_steal_ptr(&paths),
                                .n = req->n,
                                .parallel = req->parallel};
    w->size.mark = zc_cache_warming_begin(d->cache, req->mark, &earlier_bytes);
    w->size.needed = earlier_bytes;
    int r = req->confined ? -pthread_create(&w->checker, NULL, local_check, w) : local_start_job(w);
    w->checks = req->confined && r == 0;
    if (r < 0)
        zc_local_warm_end(w);
    else
        *out = w;
    return r;
}

/* Replaces a finished job with a new one if that may cache more. Returns true if it has. */
static bool local_repeat(struct zc_local_warm *w, const struct zc_warm_stats *result)
{
    struct zc_warm *finished = w->job;
    if (!result->failed || result->cache_full || result->evicted ||
        (w->failed && result->failed >= w->failed) ||
        zc_cache_warming_joins(w->d->cache) == w->joins || local_start_job(w) < 0)
        return false;
    zc_warm_end(finished);
    if (!w->failed)
        w->first = *result;
    w->failed = result->failed;
    return true;
}

static void local_poll_job(struct zc_local_warm *w, int timeout_ms, struct zc_warm_stats *out)
{
    zc_warm_poll(w->job, timeout_ms, out);
    if (!out->listed) { /* the check has seen more than the job has so far */
        out->files_found = ZC_MAX(out->files_found, (uint64_t)w->size.files);
        out->bytes_found = ZC_MAX(out->bytes_found, (uint64_t)w->size.bytes);
    }
    if (w->failed) { /* the downloads of the first job are no hits */
        out->files_hit = ZC_MIN(out->files_hit, w->first.files_hit);
        out->bytes_hit = ZC_MIN(out->bytes_hit, w->first.bytes_hit);
    }
    if (out->finished && local_repeat(w, out))
        out->finished = false;
}

void zc_local_warm_poll(struct zc_local_warm *w, int timeout_ms, struct zc_warm_stats *out)
{
    bool checking = w->checks && !w->checked;
    if (!checking && w->job) {
        local_poll_job(w, timeout_ms, out);
        return;
    }
    *out = (struct zc_warm_stats){.files_found = w->size.files,
                                  .bytes_found = w->size.bytes,
                                  .mark = w->size.mark,
                                  .needed_bytes = w->size.needed,
                                  .available_bytes = zc_cache_usable_bytes(w->d->cache),
                                  .finished = !checking,
                                  .cache_full = !checking && w->result == -ENOSPC};
    if (out->cache_full)
        snprintf(out->error, sizeof(out->error), "the files do not fit the cache");
    else if (!checking)
        snprintf(out->error, sizeof(out->error), "cannot start warming: %s", strerror(-w->result));
}

void zc_local_warm_end(struct zc_local_warm *w)
{
    w->size.cancelled = true;
    if (w->checks)
        pthread_join(w->checker, NULL);
    if (w->job)
        zc_warm_end(w->job);
    zc_cache_warming_end(w->d->cache, w->size.mark);
    json_decref(w->body);
    free(w->paths);
    free(w);
}
