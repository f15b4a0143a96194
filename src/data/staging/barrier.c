/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The barrier between confirmed saves and a later change of the namespace. A job saves the shards
 * of a checkpoint, marks it as complete by a rename or link, and deletes the previous one. If either
 * change overtook a background upload, the store would lack a usable checkpoint for a while.
 */
#include "base/log.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <string.h>

#define BARRIER_POLL_NS (10 * ZC_NS_PER_MS)

struct barrier {
    struct zc_job job;
    struct zc_stage *stage;
    const struct zc_stage_source *source;
    struct zc_stage_change change;
    int64_t since_ns;
    zc_staged_fn *fn;
    void *user;
};

/* Returns true if the change must not overtake a save of `path`. */
static bool barrier_covers(const struct zc_stage_change *c, const char *path)
{
    if (c->from && strcmp(path, c->from) == 0)
        return false;
    if (!c->to)
        return true;
    /* A temporary file is not part of a checkpoint until its own rename, which uploads it. */
    if (strcmp(path, c->to) == 0 || zc_staged_is_temporary(path) || log_is_event_file(path))
        return false;
    const char *slash = strrchr(c->to, '/');
    return !slash || strncmp(path, c->to, (size_t)(slash + 1 - c->to)) == 0;
}

/* Returns 1 if the change must wait for the file, 0 if not, or -EIO. */
static int barrier_check_file(const struct barrier *b, struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (f->source != b->source || f->state != STAGED_LIVE || !file_is_confirmed(f) ||
        f->seal.covered_ns > b->since_ns || !barrier_covers(&b->change, f->path))
        return 0;
    if (f->failures.last_ns < b->since_ns) {
        if (f->change.wanted < f->seal.change) {
            f->commit.due_ns = b->since_ns;
            zc_worker_post(&b->stage->worker, &b->stage->tick, 0);
        }
        return 1;
    }
    /* Only a deletion can make space in a full store. */
    const char *to = b->change.to;
    if (!to && (f->failures.last_err == -ENOSPC || f->failures.last_err == -EDQUOT))
        return 0;
    zc_warn("%s/%s is not %s, because %s was saved earlier and cannot be uploaded; see "
            "'zcache staged list'",
            f->source->be->url, to ? to : b->change.from, to ? "created" : "deleted", f->path);
    return -EIO;
}

static int barrier_check(const struct barrier *b)
{
    int result = 0;
    pthread_mutex_lock(&b->stage->lock);
    zc_list_each (struct zc_staged, f, &b->stage->files, link) {
        pthread_mutex_lock(&f->lock);
        int r = barrier_check_file(b, f);
        pthread_mutex_unlock(&f->lock);
        result = r ? r : result;
        if (r < 0)
            break;
    }
    pthread_mutex_unlock(&b->stage->lock);
    return result;
}

static void barrier_run(struct zc_job *job, bool ending)
{
    struct barrier *b = zc_container_of(job, struct barrier, job);
    int r = barrier_check(b);
    if (r > 0 && zc_worker_post(&b->stage->worker, job, zc_now_ns() + BARRIER_POLL_NS))
        return;
    b->fn(b->user, r > 0 ? -ESHUTDOWN : r);
    free(b);
}

void zc_stage_barrier(struct zc_stage *s, const struct zc_stage_source *src,
                      struct zc_stage_change change, zc_staged_fn *fn, void *user)
{
    struct barrier *b = malloc(sizeof(*b));
    if (!b) {
        fn(user, -ENOMEM);
        return;
    }
    *b = (struct barrier){.job.run = barrier_run,
                          .stage = s,
                          .source = src,
                          .change = change,
                          .since_ns = zc_now_ns(),
                          .fn = fn,
                          .user = user};
    barrier_run(&b->job, false);
}
