/* SPDX-License-Identifier: Apache-2.0 */
/* The calls that save a staged file: close, fsync and rename. Each seals a generation, and either
 * confirms it locally or waits for its upload, which step.c drives. */
#include "data/staging/commit/internal.h"
#include "data/staging/ordering/replacement.h"
#include "data/staging/ordering/rewrite.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ opening and closing */

/* Returns true if the upload should wait for the file's final name. A multipart upload whose final
 * name is unknown runs under the temporary name, and the store renames the file later. */
static bool staged_is_temporary(const struct zc_staged *f)
{
    return zc_staged_is_temporary(f->path) &&
           !(f->upload && !upload_is_elsewhere(f) && stage_is_nameless(f->path));
}

/* Returns true for a TensorBoard log that the store already has a version of. Its writer opens and
 * closes it for each event, so an upload per close would send the whole file each time. */
static bool staged_is_event_log(const struct zc_staged *f)
{
    return f->precondition.base.exists && log_is_event_file(f->path);
}

/* Returns true if a background upload should wait briefly for the utimens, chmod or rename that
 * often follows a close. A repeated save does not wait, or the next one could always supersede it. */
static bool staged_has_grace(const struct zc_staged *f)
{
    return f->source && f->source->write_back && file_is_confirmed(f) && !file_is_uploading(f) &&
           !f->overwrite.turn && !file_has_error(f) && !atomic_load(&f->stage->draining);
}

/* Schedules the upload of a generation that a close has sealed. */
static void staged_schedule_commit(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (staged_is_temporary(f))
        f->commit.due_ns = zc_now_ns() + STAGE_TEMPORARY_NS;
    else if (staged_is_event_log(f))
        f->commit.due_ns = f->commit.due_ns ? f->commit.due_ns : zc_now_ns() + STAGE_LOG_NS;
    else if (!staged_has_grace(f))
        commit_request(f);
    else if (!f->commit.due_ns || f->commit.due_ns > zc_now_ns() + STAGE_GRACE_NS)
        f->commit.due_ns = zc_now_ns() + STAGE_GRACE_NS;
}

/* Seals a file that has no writers, and schedules its upload unless that has failed already. */
static void staged_released(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (f->writers)
        return;
    seal_decide(f, EVENT_CLOSE);
    working_note_release(f);
    if (f->state == STAGED_LIVE && file_has_seal(f) && f->change.failed < f->seal.change)
        staged_schedule_commit(f);
}

bool zc_staged_open(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool open = f->state == STAGED_LIVE;
    f->writers += open;
    f->remote.idle_ns = 0;
    pthread_mutex_unlock(&f->lock);
    return open;
}

void zc_staged_close(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool last = --f->writers == 0;
    staged_released(f);
    if (file_is_finished(f))
        record_mark_outdated(f);
    pthread_mutex_unlock(&f->lock);
    if (!last)
        return;
    space_release_surplus(f);
    commit_step(f);
}

/* ------------------------------------------------------------------ commits */

/* Seals the file for a call of an application, or returns the call's error. */
static int staged_seal(struct zc_staged *f, enum publication_event event)
{
    zc_assert_locked(&f->content.lock);
    zc_assert_locked(&f->lock);
    if (file_is_quarantined(f)) {
        bool untouched =
            f->working.phase == PHASE_UNTOUCHED && f->precondition.kind != PRECONDITION_CREATE;
        return untouched || f->change.stored == f->change.last ? 0 : -ESTALE;
    }
    enum verdict verdict = seal_decide(f, event);
    if (verdict == VERDICT_REFUSE || verdict == VERDICT_QUARANTINE)
        return -EIO;
    f->seal.sealed_ns = zc_now_ns(); /* even if an earlier seal has the same bytes */
    /* Keep reporting the local mtime. S3's time has whole seconds and arrives late, so git would
     * miss a change that quickly follows another. */
    if (file_is_unsent(f) && f->source && !f->source->be->traits.owned)
        f->time.reported_ns = f->time.mtime_ns;
    return 0;
}

/* Returns true if the call may succeed before the store has the bytes. */
static bool staged_confirms_locally(const struct zc_staged *f, enum zc_commit how)
{
    zc_assert_locked(&f->lock);
    if (how == ZC_COMMIT_NOW)
        return false;
    /* Bytes that exist only in an unfinished upload would not survive a crash. But only a rename
     * can complete an upload that an older release has started under the expected final name. */
    if (upload_has_only_copy(f))
        return upload_is_elsewhere(f) && staged_is_temporary(f);
    return f->source->write_back ||
           (how == ZC_COMMIT_CLOSE && (staged_is_temporary(f) || staged_is_event_log(f)));
}

/* Records the sealed generation, so that the next mount uploads it after a crash, and schedules its
 * upload. The caller holds the content lock and the lock; the latter is released meanwhile. */
static int staged_confirm(struct zc_staged *f, enum zc_commit how)
{
    zc_assert_locked(&f->content.lock);
    zc_assert_locked(&f->lock);
    bool sync = how == ZC_COMMIT_SYNC || f->source->write_back;
    enum seal_promise before = f->seal.promise;
    bool record = sync || before != PROMISE_CONFIRMED || f->record.bounded;
    f->seal.promise = PROMISE_CONFIRMED;
    if (before != PROMISE_CONFIRMED && !f->overwrite.previous && order_may_follow(f))
        order_enqueue(f, ORDER_FOLLOWING);
    position_publish(f);
    if (how != ZC_COMMIT_SYNC) /* after an fsync, the file usually continues to grow */
        record_unbound(f);
    f->time.reported_ns = f->time.mtime_ns;
    pthread_mutex_unlock(&f->lock);
    int r = sync && fsync(f->content.fd) < 0 ? -errno : 0;
    if (r == 0 && record)
        r = file_record(f, sync);
    pthread_mutex_lock(&f->lock);
    if (r < 0)
        f->seal.promise = file_is_confirmed(f) ? before : f->seal.promise;
    else if (f->state != STAGED_LIVE)
        r = file_is_quarantined(f) ? -ESTALE : 0;
    else if (how == ZC_COMMIT_CLOSE || staged_is_temporary(f) || f->source->defer_renames)
        staged_schedule_commit(f);
    else
        commit_request(f);
    return r;
}

/* Makes a copy of `waiter` wait for the upload of the sealed generation. Returns 1 or -ENOMEM. */
static int staged_add_waiter(struct zc_staged *f, struct stage_waiter waiter)
{
    zc_assert_locked(&f->lock);
    struct stage_waiter *w = malloc(sizeof(*w));
    if (!w)
        return -ENOMEM;
    *w = waiter;
    w->until = f->seal.change;
    w->call_ns = w->paused ? f->commit.pause_call_ns : zc_now_ns();
    zc_list_push_back(&f->commit.waiters, &w->link);
    orphan_update(f);
    commit_request(f);
    return 1;
}

/* Detaches the previous save of a file that has just been sealed, unless it would survive a crash
 * and the new generation would not. */
static struct zc_staged *staged_take_superseded(struct zc_staged *f)
{
    zc_assert_locked(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    struct zc_staged *previous = f->state == STAGED_LIVE ? f->overwrite.previous : NULL;
    bool superseded = file_is_confirmed(f);
    if (previous)
        zc_staged_ref(previous);
    pthread_mutex_unlock(&f->lock);
    if (!previous)
        return NULL;
    pthread_mutex_lock(&previous->lock);
    /* A conflict may have quarantined a save that was confirmed. */
    superseded =
        superseded || (previous->state != STAGED_QUARANTINED && !file_is_confirmed(previous) &&
                       !previous->overwrite.previous && zc_list_empty(&previous->commit.waiters));
    pthread_mutex_unlock(&previous->lock);
    zc_staged_unref(previous);
    return superseded ? rewrite_detach_superseded(f) : NULL;
}

/* Confirms the sealed generation and returns 0, or returns 1 if fn waits for its upload. */
static int staged_commit_sealed(struct zc_staged *f, enum zc_commit how, zc_staged_fn *fn,
                                void *user)
{
    zc_assert_locked(&f->content.lock);
    zc_assert_locked(&f->lock);
    if (staged_confirms_locally(f, how)) {
        int r = staged_confirm(f, how);
        /* Without a record, perhaps because the disk is full, a close can wait for the store. */
        if (r == 0 || f->source->write_back || f->state != STAGED_LIVE)
            return r;
    }
    if (f->upload && staged_is_temporary(f))
        f->source->temporary_use = ZC_TEMPORARY_STORED;
    return staged_add_waiter(f, (struct stage_waiter){.fn = fn, .user = user});
}

void zc_staged_commit(struct zc_staged *f, enum zc_commit how, zc_staged_fn *fn, void *user)
{
    zc_staged_ref(f); /* another thread may call fn, which may drop the caller's reference */
    pthread_mutex_lock(&f->content.lock);
    rewrite_choose_position(f);
    pthread_mutex_lock(&f->lock);
    if (how == ZC_COMMIT_CLOSE)
        f->remote.closed_ns = f->remote.idle_ns = zc_now_ns();
    int r = staged_seal(f, how == ZC_COMMIT_CLOSE ? EVENT_CLOSE : EVENT_SYNC);
    if (how == ZC_COMMIT_NOW && f->content.size == 0)
        working_note_claim(f);
    bool sealed = r == 0 && f->state == STAGED_LIVE && file_has_seal(f);
    if (sealed)
        r = f->source ? staged_commit_sealed(f, how, fn, user) : -ESTALE;
    pthread_mutex_unlock(&f->lock);
    struct zc_staged *previous = sealed && r >= 0 ? staged_take_superseded(f) : NULL;
    pthread_mutex_unlock(&f->content.lock);
    overwrite_discard(previous);
    commit_step(f);
    zc_staged_unref(f);
    if (r <= 0)
        fn(user, r);
}

void zc_staged_abandon(struct zc_staged *f, enum zc_death death)
{
    pthread_mutex_lock(&f->content.lock);
    enum publication_event event = death == ZC_DEATH_KILLED ? EVENT_KILLED : EVENT_TERMINATED;
    /* A program that reports its own failure has flushed its logs and reports. */
    if (death == ZC_DEATH_FAILED && log_is_text(f->content.fd))
        event = EVENT_CLOSE;
    pthread_mutex_lock(&f->lock);
    seal_decide(f, event);
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->content.lock);
    commit_step(f);
}

/* ------------------------------------------------------------------ renaming */

void zc_staged_pause(struct zc_staged *f, int64_t call_ns, zc_staged_fn *fn, void *user)
{
    struct stage_waiter *w = calloc(1, sizeof(*w));
    if (!w) {
        fn(user, -ENOMEM);
        return;
    }
    *w = (struct stage_waiter){.call_ns = call_ns, .fn = fn, .user = user};
    zc_staged_ref(f); /* another thread may call fn, which may drop the caller's reference */
    pthread_mutex_lock(&f->lock);
    zc_list_push_back(&f->commit.pausers, &w->link);
    pthread_mutex_unlock(&f->lock);
    commit_step(f);
    zc_staged_unref(f);
}

void zc_staged_send(struct zc_staged *f, const struct zc_staged_to *to,
                    const struct zc_requester *caller, zc_staged_fn *fn, void *user)
{
    zc_autofree char *path = to ? strdup(to->path) : NULL;
    int r = !to == !path ? zc_staged_open_data(f) : -ENOMEM;
    zc_staged_ref(f); /* another thread may call fn, which may drop the caller's reference */
    pthread_mutex_lock(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    if (r == 0)
        r = f->state == STAGED_LIVE ? staged_seal(f, EVENT_SYNC) : -ESTALE;
    if (r == 0)
        r = staged_add_waiter(
            f, (struct stage_waiter){.paused = true, .caller = caller, .fn = fn, .user = user});
    if (r > 0) {
        if (to) {
            precondition_rename_begin(f, zc_steal_ptr(&path), to);
            record_refresh(f);
        }
        f->commit.pause = PAUSE_COMMITTING;
    }
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->content.lock);
    if (r < 0)
        fn(user, r);
    else
        commit_step(f);
    zc_staged_unref(f);
}

/* Gives a sealed file its new path. One write of the recovery record makes that durable, so a crash
 * leaves exactly one of the names. The caller holds the content lock and the lock. */
static int staged_confirm_rename(struct zc_staged *f, char *take_path, const char *replaces,
                                 const struct replacement *replacement)
{
    zc_assert_locked(&f->content.lock);
    zc_assert_locked(&f->lock);
    const struct staged_order order = f->order;
    precondition_rename_begin(f, take_path, &(struct zc_staged_to){.version = ""});
    precondition_set_base(f, replaces);
    order_enqueue(f, ORDER_WAITING);
    if (replacement->target)
        replacement_inherit(replacement, f);
    int r = staged_confirm(f, ZC_COMMIT_CLOSE);
    if (precondition_rename_end(f, r)) {
        position_revert(f, &order);
        record_mark_outdated(f);
        return r;
    }
    /* The upload may replace any version that is older than the rename. */
    f->precondition.kind = PRECONDITION_REPLACE;
    f->seal.written_ns = f->time.written_ns = f->time.named_ns = zc_wall_ns();
    working_touch(f);
    upload_abandon(f);
    return 0;
}

int zc_staged_rename(struct zc_staged *f, const char *path, const char *replaces,
                     struct zc_staged *target)
{
    struct replacement replacement = {.target = target};
    zc_autofree char *copy = strdup(path);
    if (!copy)
        return -ENOMEM;
    pthread_mutex_lock(&f->content.lock);
    int r = target ? replacement_begin(&replacement, f, path) : 0;
    if (r == 0) {
        pthread_mutex_lock(&f->lock);
        r = f->state == STAGED_LIVE ? staged_seal(f, EVENT_SYNC) : -ESTALE;
        if (r == 0)
            r = staged_confirm_rename(f, zc_steal_ptr(&copy), replaces, &replacement);
        pthread_mutex_unlock(&f->lock);
        if (target)
            replacement_end(&replacement, f, r);
    }
    pthread_mutex_unlock(&f->content.lock);
    return r == 0 && replacement.keeps ? ZC_TARGET_KEPT : r;
}

int zc_staged_resume(struct zc_staged *f, const char *path, const struct zc_attr *attr)
{
    char *copy = path ? strdup(path) : NULL;
    pthread_mutex_lock(&f->lock);
    f->commit.pause = PAUSE_NONE;
    if (f->remote.idle_ns) /* a lookup in flight may have seen the store before this change */
        f->remote.idle_ns = zc_now_ns();
    if (copy) {
        free(f->path);
        f->path = copy;
        f->seal.sealed_ns = zc_now_ns();
        f->set.made = false; /* do not inherit the mode of a file at the new path */
        /* exclusive creation applied to the old path */
        if (f->precondition.kind == PRECONDITION_CREATE)
            f->precondition.kind = PRECONDITION_REPLACE;
    }
    if (attr && f->change.stored)
        file_set_attr(f, attr);
    if (attr)
        precondition_set_base(f, attr->version ? attr->version : "");
    else if (path)
        precondition_set_base(f, NULL);
    staged_released(f);
    bool record = (copy || attr) && f->record.exists;
    pthread_mutex_unlock(&f->lock);
    if (record)
        record_update(f);
    commit_step(f);
    return path && !copy ? -ENOMEM : 0;
}
