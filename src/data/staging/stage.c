/* SPDX-License-Identifier: Apache-2.0 */
/* The stage of a mount: start and shutdown, periodic work and statistics. */
#include "base/log.h"
#include "base/plural.h"
#include "base/thread.h"
#include "data/staging/internal.h"
#include "data/staging/recovery/recover.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define STAGE_RECOVERY_BATCH 32 /* recovered files whose upload starts in one tick */
#define STAGE_PROGRESS_S 5      /* seconds between progress messages during an unmount */

const struct zc_stat_table zc_stage_stat_table = ZC_STAT_TABLE(ZC_STAGE_STATS);

/* ------------------------------------------------------------------ the worker */

/* Applies the policy to an open file, and starts the upload of a generation that this seals. */
static void stage_decide(struct zc_staged *f, enum publication_event event)
{
    pthread_mutex_lock(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    /* An open that is still copying the stored version has only an empty file so far. */
    bool filling = f->working.phase == PHASE_UNTOUCHED && file_replaces_data(f);
    if (f->writers && !filling && seal_decide(f, event) == VERDICT_PUBLISH)
        commit_request(f);
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->content.lock);
    commit_step(f);
}

/* Returns true if the rename of a file that was created before `before_ns` is uploading that file into
 * the directory of `path`. */
static bool stage_has_rename_beside(const struct files *all, const struct zc_stage_source *src,
                                    const char *path, int64_t before_ns)
{
    size_t parent_len = stage_parent_len(path);
    bool found = false;
    for (size_t i = 0; i < all->n && !found; i++) {
        struct zc_staged *f = all->at[i];
        pthread_mutex_lock(&f->lock);
        found = f->source == src && f->commit.pause == PAUSE_COMMITTING &&
                f->name.since_ns < before_ns && stage_parent_len(f->path) == parent_len &&
                strncmp(f->path, path, parent_len) == 0;
        pthread_mutex_unlock(&f->lock);
    }
    return found;
}

/* Returns true if the timer of a temporary file would discard the parts under its expected name. */
static bool stage_expects_rename(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->commit.due_ns && upload_is_elsewhere(f) && zc_staged_is_temporary(f->path) &&
           !f->commit.pause && !file_has_error(f);
}

/* Restarts that timer while the file's rename cannot arrive, because the kernel has locked the directory
 * for another one. Files that are created after the first deadline do not count, so the delay ends. */
static void stage_await_rename(const struct files *all, struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    zc_autofree char *path = stage_expects_rename(f) ? strdup(f->path) : NULL;
    const struct zc_stage_source *src = f->source;
    int64_t deadline_ns = f->remote.closed_ns + STAGE_TEMPORARY_NS;
    pthread_mutex_unlock(&f->lock);
    if (!path || !stage_has_rename_beside(all, src, path, deadline_ns))
        return;
    pthread_mutex_lock(&f->lock);
    if (stage_expects_rename(f))
        commit_schedule(f, zc_now_ns() + STAGE_TEMPORARY_NS);
    pthread_mutex_unlock(&f->lock);
}

/* Does the periodic work for each file: writes a missing recovery record, starts a scheduled
 * commit, and uploads parts that have been idle for long enough. */
static void stage_scan(struct zc_stage *s)
{
    autofiles all = files_get(s);
    unsigned left = 0;
    bool ordered = false;
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        stage_await_rename(&all, f);
        pthread_mutex_lock(&f->lock);
        bool due = (f->commit.due_ns && zc_now_ns() >= f->commit.due_ns) || outcome_may_fit(f);
        bool timer = log_timer_expires(f);
        bool waits = f->upload || f->overwrite.turn || f->commit.unname ||
                     !zc_list_empty(&f->commit.pausers);
        bool record = record_is_due(f);
        due = due && (!f->inherited || left++ < STAGE_RECOVERY_BATCH);
        ordered = ordered || order_waits(f->order.state) || order_holds_retry(f);
        bool fragment = fragment_is_current(f);
        pthread_mutex_unlock(&f->lock);
        if (fragment)
            fragments_watch(f);
        if (record)
            record_update(f);
        if (timer)
            stage_decide(f, EVENT_TIMER);
        if (due)
            commit_start_background(f);
        else if (waits)
            commit_step(f);
    }
    if (ordered)
        zc_worker_post(&s->worker, &s->order.job, atomic_load(&s->order.next_ns));
}

/* Runs the periodic scan, and reschedules itself while there are staged files. */
static void stage_tick(struct zc_job *job, bool ending)
{
    struct zc_stage *s = zc_container_of(job, struct zc_stage, tick);
    if (ending || atomic_load(&s->stopping))
        return;
    if (!atomic_load(&s->frozen))
        stage_scan(s);
    pthread_mutex_lock(&s->lock);
    if (!zc_list_empty(&s->files))
        zc_worker_post(&s->worker, job, zc_now_ns() + STAGE_TICK_NS);
    pthread_mutex_unlock(&s->lock);
}

/* Makes the removal of records durable. Otherwise a power failure could bring them back, and
 * recovery would upload old bytes. */
static void stage_sync(struct zc_job *job, bool ending)
{
    const struct zc_stage *s = zc_container_of(job, struct zc_stage, sync);
    if (fsync(s->dirfd) < 0)
        zc_warn("%s: cannot be synced: %s", s->dir, strerror(errno));
}

/* ------------------------------------------------------------------ start and shutdown */

int zc_stage_new(const struct zc_stage_config *cfg, struct zc_stage **out)
{
    struct zc_stage *s = calloc(1, sizeof(*s));
    if (!s)
        return -ENOMEM;
    s->cfg = *cfg;
    s->dirfd = -1;
    atomic_init(&s->frozen, cfg->inherits);
    zc_list_init(&s->files);
    zc_list_init(&s->invalid_files);
    zc_list_init(&s->moves);
    pthread_mutex_init(&s->recovery_lock, NULL);
    pthread_mutex_init(&s->lock, NULL);
    zc_cond_init(&s->changed);
    stage_history_init(&s->history);
    creations_init(&s->creations);
    order_init(&s->order);
    fragments_init(&s->fragments);
    losses_init(&s->losses);
    zc_worker_init(&s->worker, "zc-stage");
    s->tick.run = stage_tick;
    s->sync.run = stage_sync;
    s->dir = strdup(cfg->dir);
    int r = s->dir ? 0 : -ENOMEM;
    if (r == 0 && access(s->dir, F_OK) == 0) {
        zc_worker_pause(&s->worker, true);
        r = stage_directory(s);
        if (r >= 0)
            r = journal_load(s);
        if (r == 0 && !cfg->inherits)
            r = recover_scan(s);
        zc_worker_pause(&s->worker, false);
    }
    if (r == 0 && !cfg->inherits)
        journal_start(s);
    if (r < 0) {
        zc_stage_free(s);
        return r;
    }
    *out = s;
    return 0;
}

/* Starts the upload of each sealed generation of `src`, or of all sources if it is NULL. */
static void finish_begin(struct zc_stage *s, const struct zc_stage_source *src)
{
    autofiles all = files_get(s);
    order_suspend(s);
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->lock);
        bool sends =
            f->source && file_has_seal(f) && f->state == STAGED_LIVE && (!src || f->source == src);
        pthread_mutex_unlock(&f->lock);
        if (sends)
            commit_start_background(f);
    }
    order_resume(s);
}

/* Returns the number of files that are still being uploaded or promoted, and their size in
 * *bytes. */
static unsigned finish_remaining(struct zc_stage *s, const struct zc_stage_source *src,
                                 uint64_t *bytes)
{
    zc_assert_locked(&s->lock);
    unsigned n = 0;
    *bytes = 0;
    zc_list_each (struct zc_staged, f, &s->files, link) {
        pthread_mutex_lock(&f->lock);
        bool waits = (!src || f->source == src) && (file_is_uploading(f) || promote_is_due(f));
        n += waits;
        *bytes += waits ? f->content.size : 0;
        pthread_mutex_unlock(&f->lock);
    }
    return n;
}

static void finish_wait(struct zc_stage *s, const struct zc_stage_source *src)
{
    int64_t said = zc_now_ns();
    uint64_t bytes;
    unsigned n;
    pthread_mutex_lock(&s->lock);
    while ((n = finish_remaining(s, src, &bytes)) > 0) {
        stage_wait(s, ZC_NS_PER_S);
        if (zc_now_ns() - said < STAGE_PROGRESS_S * ZC_NS_PER_S)
            continue;
        said = zc_now_ns();
        zc_warn("the %s stops when its uploads are complete: %u file%s, %" PRIu64 " MiB",
                src ? "source" : "mount", n, zc_plural(n), bytes / ZC_MIB);
    }
    pthread_mutex_unlock(&s->lock);
}

static void drain_open_files(struct zc_stage *s)
{
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++)
        stage_decide(all.at[i], EVENT_UNMOUNT);
}

/* Writes the records for which the disk had no space. A file that still has none is a lost change. */
static void drain_missing_records(struct zc_stage *s)
{
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->record.lock);
        bool missing = !stagedir_has(s->dirfd, f->id, "rec");
        pthread_mutex_unlock(&f->record.lock);
        if (missing)
            record_update(f);
    }
}

void zc_stage_drain(struct zc_stage *s)
{
    atomic_store(&s->draining, true);
    drain_open_files(s);
    finish_begin(s, NULL);
    finish_wait(s, NULL);
    drain_open_files(s); /* a write may have been waiting for those uploads */
    finish_wait(s, NULL);
    zc_worker_end(&s->fragments.worker); /* its requests must not outlast the cluster */
    fragments_check_now(s, NULL);
    drain_missing_records(s);
    losses_settle(s, NULL);
}

/* ------------------------------------------------------------------ removing a source */

static bool leave_has_writers(struct zc_stage *s, const struct zc_stage_source *src)
{
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++) {
        pthread_mutex_lock(&all.at[i]->lock);
        bool writes = all.at[i]->source == src && all.at[i]->writers;
        pthread_mutex_unlock(&all.at[i]->lock);
        if (writes)
            return true;
    }
    return false;
}

int zc_stage_drain_source(struct zc_stage *s, struct zc_stage_source *src)
{
    if (leave_has_writers(s, src))
        return -EBUSY;
    finish_begin(s, src);
    finish_wait(s, src);
    return 0;
}

void zc_stage_hide_source(struct zc_stage_source *src)
{
    atomic_store(&src->removal, ZC_REMOVAL_HIDDEN);
}

/* Keeps retries from starting further commits, and the order of uploads from releasing the files
 * that follow one that was left behind. The locks keep the step from changing during a recovery or
 * a pass of order.c. */
static void leave_stop_uploads(struct zc_stage *s, struct zc_stage_source *src)
{
    pthread_mutex_lock(&s->recovery_lock);
    pthread_mutex_lock(&s->lock);
    atomic_store(&src->removal, ZC_REMOVAL_DRAINED);
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->recovery_lock);
}

static bool leave_has_commit(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool running = file_is_committing(f);
    pthread_mutex_unlock(&f->lock);
    return running;
}

static bool leave_is_rejected_empty_file(const struct zc_staged *f)
{
    if (f->content.size > 0 || file_replaces_data(f) || f->overwrite.previous)
        return false;
    /* Recovery resumes a file that an outage has left, and quarantines a rejected one. */
    if (f->state == STAGED_QUARANTINED)
        return f->inherited && file_is_finished(f);
    return f->state == STAGED_LIVE && outcome_is_rejection(f);
}

/* Returns true if the source has saves to resume, other than empty files that the store has
 * rejected. Such a file may be the marker of those saves. By itself it has no data, and would only
 * hold back the next job's deletions and fail its unmount, as a probe beside a read-only data set does. */
static bool leave_has_saves(const struct files *all, const struct zc_stage_source *src)
{
    bool found = false;
    for (size_t i = 0; i < all->n && !found; i++) {
        struct zc_staged *f = all->at[i];
        pthread_mutex_lock(&f->lock);
        bool promised = f->state == STAGED_LIVE && f->seal.promise != PROMISE_NONE;
        found = f->source == src && (promised || (file_is_unsent(f) && file_is_finished(f))) &&
                !leave_is_rejected_empty_file(f);
        pthread_mutex_unlock(&f->lock);
    }
    return found;
}

/* Discards the source's rejected empty files, unless they may mark other saves. */
static void leave_give_up(const struct files *all, struct zc_stage_source *src)
{
    if (leave_has_saves(all, src))
        return;
    for (size_t i = 0; i < all->n; i++) {
        struct zc_staged *f = all->at[i];
        pthread_mutex_lock(&f->lock);
        bool discards = f->source == src && file_is_unsent(f) && file_needs_record(f) &&
                        leave_is_rejected_empty_file(f);
        if (discards) {
            losses_note(f->stage, src, f->path, ZC_LOSS_EMPTY_FILE);
            file_quarantine(f);
        }
        pthread_mutex_unlock(&f->lock);
        if (discards)
            zc_staged_discard(f);
    }
}

void zc_stage_discard_rejected(struct zc_stage *s)
{
    autofiles all = files_get(s);
    const struct zc_stage_source *done = NULL;
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->lock);
        struct zc_stage_source *src = leave_is_rejected_empty_file(f) ? f->source : NULL;
        pthread_mutex_unlock(&f->lock);
        if (src && src != done) {
            leave_give_up(&all, src);
            done = src;
        }
    }
}

/* Detaches an unsent file from a source that is being removed: the file loses its name, and is
 * treated like one that an earlier mount left. Returns false if the file has no unsent bytes. */
static bool leave_behind(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool unsent = file_is_unsent(f);
    if (unsent) {
        f->inherited = true;
        record_note_left_behind(f);
        commit_leave_behind(f);
    }
    pthread_mutex_unlock(&f->lock);
    if (unsent)
        commit_step(f);
    return unsent;
}

/* Takes the source from a file that was left behind, unless a step or a request still uses it. */
static bool leave_try_finish(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool waits = f->commit.unname || f->commit.step != STEP_IDLE ||
                 f->change.wanted > f->change.stored || !zc_list_empty(&f->transport.requests) ||
                 !zc_list_empty(&f->transport.abandoned_uploads);
    if (!waits)
        f->source = NULL;
    pthread_mutex_unlock(&f->lock);
    return !waits;
}

void zc_stage_detach_source(struct zc_stage *s, struct zc_stage_source *src)
{
    const struct timespec pause = {.tv_nsec = STAGE_LEAVE_NS};
    /* A file was opened during the first drain. No addition may wait for its writer, which may itself
     * be waiting for the path to return. */
    while (leave_has_writers(s, src)) {
        atomic_store(&src->removal, ZC_REMOVAL_BLOCKED);
        nanosleep(&pause, NULL);
    }
    atomic_store(&src->removal, ZC_REMOVAL_HIDDEN);
    finish_begin(s, src);
    finish_wait(s, src);
    fragments_check_now(s, src);
    leave_stop_uploads(s, src);
    autofiles all = files_get(s);
    leave_give_up(&all, src);
    /* Newest first, because a file that loses its name passes it to its previous save. */
    for (size_t i = all.n; i-- > 0;) {
        struct zc_staged *f = all.at[i];
        if (f->source != src)
            continue;
        while (leave_has_commit(f)) /* a retry has begun since the drain */
            nanosleep(&pause, NULL);
        if (!leave_behind(f))
            continue;
        while (!leave_try_finish(f))
            nanosleep(&pause, NULL);
    }
    finish_wait(s, src); /* for the promotion of the files that such retries have stored */
    losses_settle(s, src);
    while (atomic_load(&src->requests))
        nanosleep(&pause, NULL);
    atomic_store(&src->removal, ZC_REMOVAL_NONE); /* the caller may add the source again */
}

unsigned zc_stage_stop(struct zc_stage *s)
{
    pthread_mutex_lock(&s->lock);
    atomic_store(&s->stopping, true);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++)
        commit_step(all.at[i]);
    pthread_mutex_lock(&s->lock);
    while (atomic_load(&s->requests))
        pthread_cond_wait(&s->changed, &s->lock);
    pthread_mutex_unlock(&s->lock);
    zc_worker_end(&s->worker);
    zc_worker_end(&s->fragments.worker);
    unsigned left = 0;
    for (size_t i = 0; i < all.n; i++) {
        record_update(all.at[i]);
        pthread_mutex_lock(&all.at[i]->lock);
        left += all.at[i]->record.exists && !file_is_superseded_fragment(all.at[i]);
        pthread_mutex_unlock(&all.at[i]->lock);
    }
    return left;
}

void zc_stage_free(struct zc_stage *s)
{
    if (!s)
        return;
    zc_worker_end(&s->worker);
    zc_worker_end(&s->fragments.worker);
    zc_list_drain (struct zc_staged, f, &s->files, link) {
        if (!file_is_unsent(f) || (f->content.size == 0 && !f->record.exists))
            stagedir_discard(s->dirfd, f->id, "data");
        else if ((file_is_confirmed(f) || f->record.finished) && f->content.fd >= 0 &&
                 !f->record.synced && fsync(f->content.fd) == 0)
            /* The system may shut down before the next mount, which distrusts unsynced files.
               After a failure, that mount quarantines the file at worst. */
            (void)file_record(f, true);
        zc_staged_unref(f);
    }
    recover_free(s);
    stage_history_free(&s->history);
    creations_free(&s->creations);
    losses_free(s);
    free(s->sources);
    free(s->uploaded.ids);
    if (s->dirfd >= 0) {
        close(s->dirfd);
        rmdir(s->dir); /* succeeds only if the directory is empty */
    }
    pthread_mutex_destroy(&s->lock);
    pthread_mutex_destroy(&s->recovery_lock);
    pthread_cond_destroy(&s->changed);
    zc_worker_free(&s->worker);
    zc_worker_free(&s->fragments.worker);
    free(s->dir);
    free(s);
}

/* ------------------------------------------------------------------ status */

bool zc_stage_is_promoting(struct zc_stage *s, const char *identity, const char *path)
{
    bool found = false;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, f, &s->files, link) {
        pthread_mutex_lock(&f->lock);
        found = found || (file_is_closing(f) && f->invalidation.state == INVALIDATION_NONE &&
                          !f->spans.nonresident && strcmp(f->path, path) == 0 &&
                          strcmp(f->identity, identity) == 0);
        pthread_mutex_unlock(&f->lock);
    }
    pthread_mutex_unlock(&s->lock);
    return found;
}

void zc_stage_get_stats(struct zc_stage *s, struct zc_stage_stats *out)
{
    *out = (struct zc_stage_stats){0};
    zc_stats_add(&zc_stage_stat_table, &s->stats, out);
    zc_stat_count(&out->undone_deletions, zc_stage_count_losses(s, ZC_LOSS_DELETION));
    zc_stat_count(&out->lost_writes, zc_stage_count_losses(s, ZC_LOSS_WRITE) +
                                         zc_stage_count_losses(s, ZC_LOSS_MAPPING) +
                                         zc_stage_count_losses(s, ZC_LOSS_FRAGMENT));
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, f, &s->files, link) {
        pthread_mutex_lock(&f->lock);
        bool superseded = file_is_unsent(f) && file_is_superseded_fragment(f);
        bool unsent = file_is_unsent(f) && !superseded;
        zc_stat_count(&out->superseded, superseded);
        zc_stat_count(&out->superseded_bytes, superseded ? f->content.size : 0);
        zc_stat_count(&out->writing, f->writers > 0);
        zc_stat_count(&out->unsent, unsent);
        if (unsent && f->state == STAGED_QUARANTINED) {
            zc_stat_count(&out->quarantined, 1);
            zc_stat_count(&out->quarantined_bytes, f->content.size);
        }
        zc_stat_count(&out->unsent_bytes, unsent ? f->content.size : 0);
        pthread_mutex_unlock(&f->lock);
    }
    pthread_mutex_unlock(&s->lock);
}
