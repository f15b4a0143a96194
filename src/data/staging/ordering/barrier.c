/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The barrier between sealed saves and a later change of the namespace. A job saves the shards
 * of a checkpoint, marks it as complete by a rename or link, and deletes the previous one. If either
 * change overtook a background upload, the store would lack a usable checkpoint for a while.
 */
#include "base/log.h"
#include "data/staging/internal.h"
#include "data/staging/policy/precedence.h"

#include <errno.h>
#include <string.h>

#define BARRIER_LOG_BYTES (4 * ZC_KIB) /* see barrier_overtakes_append */
#define BARRIER_REFUSAL_NS ZC_NS_PER_S /* see barrier_trusts_refusal */
#define BARRIER_POLL_NS (10 * ZC_NS_PER_MS)
#define BARRIER_DEFERRED_POLL_NS (100 * ZC_NS_PER_MS)

struct barrier {
    struct zc_job job;
    struct zc_stage *stage;
    const struct zc_stage_source *source;
    struct zc_stage_change change;
    int64_t since_ns;
    int64_t created_ns; /* when this mount created the file to delete; 0: unknown */
    zc_staged_fn *fn;
    void *user;
};

/* How a save holds up a change. The code compares these values. */
enum obstacle {
    OBSTACLE_NONE,
    OBSTACLE_CANCELLABLE, /* see zc_stage_change.cancels */
    OBSTACLE_UPLOAD,
    OBSTACLE_FAILURE,
    OBSTACLE_FULL_STORE
};

/* Returns the part of `path` below the directory of `sibling`, or NULL if it is outside. */
static const char *path_beside(const char *path, const char *sibling)
{
    const char *slash = strrchr(sibling, '/');
    size_t n = slash ? (size_t)(slash + 1 - sibling) : 0;
    return strncmp(path, sibling, n) == 0 ? path + n : NULL;
}

/* Returns true for the database of `journal`, and for the other journals of that database. */
static bool path_shares_database(const char *path, const char *journal)
{
    const char *suffix = strrchr(journal, '-');
    return suffix && strncmp(path, journal, (size_t)(suffix - journal)) == 0;
}

/* Returns true if `path` is in this scope around the changed name. */
static bool scope_contains(enum save_scope scope, const char *changed, const char *path)
{
    const char *below = path_beside(path, changed);
    switch (scope) {
    case SCOPE_NONE:
        return false;
    case SCOPE_SERIES:
        if (!below || strchr(below, '/'))
            return false;
        if (log_is_journal(changed))
            return path_shares_database(path, changed);
        return order_series(path) == order_series(changed);
    case SCOPE_DIRECTORY:
        return below && !strchr(below, '/');
    case SCOPE_TREE:
        return below != NULL;
    case SCOPE_SOURCE:
        break;
    }
    return true;
}

static enum name_change name_change_of(const struct barrier *b, const struct zc_staged *f)
{
    if (b->change.to)
        return CHANGE_NEW_NAME;
    if (log_is_journal(b->change.from))
        return CHANGE_UNLINK_JOURNAL;
    return b->created_ns > f->seal.sealed_ns ? CHANGE_UNLINK_NEWER : CHANGE_UNLINK;
}

/* Returns true if the save lacks only a few appended lines, because a script that logs its start must
 * still be able to make space. Its close has failed, but dash, Perl and Python without `with` drop that
 * error. So the file to delete stays if the text is long enough to be its copy. */
static bool barrier_overtakes_append(const struct barrier *b, const struct zc_staged *f)
{
    if (f->source->write_back || file_is_confirmed(f) || !log_has_only_appended_text(f))
        return false;
    uint64_t stored = f->log.appends_from ? f->remote.attr.size : 0;
    return f->content.size < stored + ZC_MIN(b->change.size, BARRIER_LOG_BYTES);
}

/* Returns true if the job that has made this save deletes what may be an older checkpoint. If the
 * daemon sees neither process, paths that differ only in numbers count as one job's. */
static bool barrier_is_by_saver(const struct barrier *b, const struct zc_staged *f)
{
    const struct zc_stage_change *c = &b->change;
    if (name_change_of(b, f) != CHANGE_UNLINK || stage_is_lock(c->from) ||
        c->group != f->failures.group)
        return false;
    return c->group || order_pattern(c->from) == order_pattern(f->path);
}

/* Returns true if the save has found the store full, and holds back this deletion for that reason.
 * A full local disk would have failed the job's write, whereas many ignore a failed close. */
static bool barrier_is_held_by_full_store(const struct barrier *b, const struct zc_staged *f)
{
    return file_found_store_full(f) && barrier_is_by_saver(b, f) && !barrier_overtakes_append(b, f);
}

static enum save_state save_state_of(const struct barrier *b, struct zc_staged *f)
{
    const struct staged_rejection *rejection = &f->failures.rejection;
    if (!file_is_confirmed(f) &&
        (!file_has_seal(f) || commit_is_periodic(f) || file_lacks_only_attributes(f)))
        return SAVE_NONE;
    if (file_has_error(f) && barrier_is_held_by_full_store(b, f))
        return file_is_confirmed(f) ? SAVE_CONFIRMED : SAVE_UNREPORTED;
    if (!file_is_confirmed(f)) {
        /* A caller that has missed the rejection does not learn of it by waiting for the retry. */
        if (rejection->change == f->seal.change && b->since_ns >= rejection->known_ns)
            return SAVE_REJECTED;
        if (file_is_awaited(f))
            return SAVE_AWAITED;
    }
    /* A temporary file is not part of a checkpoint until its rename has returned. */
    if (zc_staged_is_temporary(f->path) || log_is_event_file(f->path) ||
        (f->rename.old_path && zc_staged_is_temporary(f->rename.old_path) && file_is_awaited(f)))
        return SAVE_TEMPORARY;
    return file_is_confirmed(f) ? SAVE_CONFIRMED : SAVE_UNREPORTED;
}

static bool change_names(const struct zc_stage_change *c, const char *path)
{
    return (c->from && strcmp(path, c->from) == 0) || (c->to && strcmp(path, c->to) == 0);
}

/* Returns true if the change must not overtake a save of this file. */
static bool barrier_follows(const struct barrier *b, struct zc_staged *f)
{
    const struct zc_stage_change *c = &b->change;
    if (f->source != b->source || f->state != STAGED_LIVE || f->order.covered_ns > b->since_ns)
        return false;
    if (change_names(c, f->path))
        return false;
    enum save_scope scope = precedence_decide(save_state_of(b, f), name_change_of(b, f));
    return scope_contains(scope, c->to ? c->to : c->from, f->path);
}

/* Returns true if the store has refused a background save just before this deletion, and no deletion
 * has made space since. Otherwise `rm -r` would upload the save again for each of its files. */
static bool barrier_trusts_refusal(const struct barrier *b, const struct zc_staged *f)
{
    return f->source->write_back && b->since_ns - f->failures.last_ns < BARRIER_REFUSAL_NS &&
           f->failures.deletions == atomic_load(&f->source->deletions);
}

/* Also starts the upload of a save that the change waits for. */
static enum obstacle barrier_check_file(const struct barrier *b, struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    const struct zc_stage_change *c = &b->change;
    if (!barrier_follows(b, f))
        return OBSTACLE_NONE;
    bool held = barrier_is_held_by_full_store(b, f);
    bool failed = f->failures.last_ns >= b->since_ns || (held && barrier_trusts_refusal(b, f));
    if (!failed && f->change.wanted < f->seal.change) {
        commit_schedule(f, b->since_ns);
        zc_worker_post(&b->stage->worker, &b->stage->tick, 0);
    }
    if (failed && held) {
        zc_warn("%s/%s is not deleted, because the store is full and its job has saved %s earlier; "
                "remove that file first, or delete from another process group",
                f->source->be->url, c->from, f->path);
        return OBSTACLE_FULL_STORE;
    }
    /* Only a deletion can make space in a full store, so other jobs must be able to delete. */
    if (failed && !c->to && file_found_store_full(f))
        return OBSTACLE_NONE;
    /* A held unlink awaits the retry, because a deferred deletion could not report its failure. */
    if (c->cancels && (c->deferred || (!held && !path_beside(f->path, c->from))))
        return OBSTACLE_CANCELLABLE;
    if (!failed && !(c->call_ns && stage_call_timed_out(f->source, c->call_ns)))
        return OBSTACLE_UPLOAD;
    zc_warn("%s/%s is not %s, because %s was saved earlier and cannot be uploaded; see "
            "'zcache staged list'",
            f->source->be->url, c->to ? c->to : c->from, c->to ? "created" : "deleted", f->path);
    return OBSTACLE_FAILURE;
}

/* The change does not wait for the saves of its own names, but its obstacles may (order.c). If these are
 * retries, they may also wait for any other failed save in its tree. */
static void barrier_retry_predecessors(const struct barrier *b, bool whole_tree)
{
    zc_assert_locked(&b->stage->lock);
    const struct zc_stage_change *c = &b->change;
    zc_list_each (struct zc_staged, f, &b->stage->files, link) {
        pthread_mutex_lock(&f->lock);
        if (f->source == b->source && f->failures.last_ns < b->since_ns &&
            (change_names(c, f->path) ||
             (whole_tree && path_beside(f->path, c->to ? c->to : c->from))))
            order_retry(f);
        pthread_mutex_unlock(&f->lock);
    }
}

static enum obstacle barrier_check(const struct barrier *b)
{
    enum obstacle worst = OBSTACLE_NONE;
    bool ordered = false, retries = false;
    pthread_mutex_lock(&b->stage->lock);
    zc_list_each (struct zc_staged, f, &b->stage->files, link) {
        pthread_mutex_lock(&f->lock);
        enum obstacle obstacle = barrier_check_file(b, f);
        ordered = ordered || (obstacle != OBSTACLE_NONE && order_waits(f->order.state));
        retries = retries || (obstacle == OBSTACLE_UPLOAD && order_is_retry(f));
        pthread_mutex_unlock(&f->lock);
        worst = ZC_MAX(worst, obstacle);
        /* Many deletions may be deferred, so each watches only the oldest save. */
        if (worst >= OBSTACLE_FAILURE || (worst != OBSTACLE_NONE && b->change.deferred))
            break;
    }
    if ((ordered || retries) && !b->change.deferred)
        barrier_retry_predecessors(b, retries);
    pthread_mutex_unlock(&b->stage->lock);
    return worst;
}

static void barrier_run(struct zc_job *job, bool ending)
{
    struct barrier *b = zc_container_of(job, struct barrier, job);
    enum obstacle obstacle = barrier_check(b);
    int64_t pause = b->change.deferred ? BARRIER_DEFERRED_POLL_NS : BARRIER_POLL_NS;
    int r = -ESHUTDOWN;
    if (obstacle == OBSTACLE_NONE)
        r = 0;
    else if (obstacle == OBSTACLE_FAILURE)
        r = -EIO;
    else if (obstacle == OBSTACLE_FULL_STORE)
        r = -EDQUOT;
    else if (obstacle == OBSTACLE_CANCELLABLE && b->change.cancels(b->user))
        r = -ECANCELED;
    else if (zc_worker_post(&b->stage->worker, job, zc_now_ns() + pause))
        return;
    b->fn(b->user, r);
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
    if (!change.to)
        b->created_ns = creations_find(&s->creations, src, change.from);
    barrier_run(&b->job, false);
}

void zc_staged_pass_on_barriers(struct zc_staged *f)
{
    struct zc_stage *s = f->stage;
    pthread_mutex_lock(&f->lock);
    const struct zc_stage_source *source = f->source;
    bool awaited = file_is_confirmed(f) || f->overwrite.previous;
    int64_t covered_ns = f->order.covered_ns;
    pthread_mutex_unlock(&f->lock);
    if (!awaited)
        return;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, other, &s->files, link) {
        pthread_mutex_lock(&other->lock);
        if (other->source == source && file_is_confirmed(other))
            other->order.covered_ns = ZC_MIN(other->order.covered_ns, covered_ns);
        pthread_mutex_unlock(&other->lock);
    }
    pthread_mutex_unlock(&s->lock);
}
