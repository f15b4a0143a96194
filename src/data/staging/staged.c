/* SPDX-License-Identifier: Apache-2.0 */
/* Operations of the vfs on one staged file: create, write, truncate, commit, pause and rename. */
#include "data/staging/commit.h"

#include <errno.h>
#include <string.h>

int zc_staged_new(struct zc_stage *s, const struct zc_staged_config *cfg, struct zc_staged **out)
{
    char id[RECORD_ID + 1];
    int dir = stage_directory(s), fd = dir < 0 ? dir : stagedir_create(dir, id);
    if (fd < 0)
        return fd;
    struct zc_staged *f = file_new(s, cfg->source->identity, cfg->path, fd);
    if (f) {
        f->source = cfg->source;
        f->credentials = f->source->credentials ? strdup(f->source->credentials) : NULL;
    }
    /* One block for the empty file. The caller may be a network thread and must not block, so if
       uploads have to free that space first, the first write waits for it instead. */
    int r = f && !f->credentials == !f->source->credentials ? zc_staged_try_reserve(f, 1) : -ENOMEM;
    if (r < 0 && r != -EAGAIN) {
        stagedir_remove(dir, id, "data");
        if (f)
            zc_staged_unref(f);
        else
            close(fd);
        return r;
    }
    fault_in_init(f);
    memcpy(f->id, id, sizeof(id));
    f->set = cfg->set;
    f->precondition.kind = cfg->exclusive ? PRECONDITION_CREATE : PRECONDITION_REPLACE;
    precondition_set_base(f, cfg->replaces);
    f->precondition.base.empty = cfg->replaces_empty;
    f->precondition.truncated = f->precondition.base.exists;
    f->log.evidence = LOG_TEXT;
    f->working.phase = cfg->untouched ? PHASE_UNTOUCHED : PHASE_WRITTEN;
    f->working.from_scratch = !cfg->replaces || !cfg->untouched;
    zc_mark_new("", f->mark);
    f->writers = 1;
    zc_staged_ref(f);
    file_enlist(f);
    *out = f;
    return 0;
}

int zc_staged_fd(const struct zc_staged *f)
{
    return f->fd;
}

void zc_staged_attr(struct zc_staged *f, uint64_t *size, int64_t *mtime_ns)
{
    pthread_mutex_lock(&f->lock);
    *size = f->size;
    /* Report the store's mtime once the file is uploaded, unless close returned earlier with the
     * local one. make, tar and editors would take a later change of the time for a modification. */
    *mtime_ns = f->change.stored == f->change.last && !file_keeps_mtime(f) ? f->remote.attr.mtime_ns
                                                                           : f->time.mtime_ns;
    pthread_mutex_unlock(&f->lock);
}

uint64_t zc_staged_size(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    uint64_t size = f->size;
    pthread_mutex_unlock(&f->lock);
    return size;
}

bool zc_staged_is_replacing(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool replacing =
        (f->precondition.truncated || (f->overwrite.previous && !f->overwrite.previous_change)) &&
        f->state == STAGED_LIVE && file_is_unsent(f);
    pthread_mutex_unlock(&f->lock);
    return replacing;
}

/* See zc_staged_status.local. */
static bool staged_is_local(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (atomic_load(&f->stage->order.waiting) >= ORDER_MAX_WAITING)
        return false;
    return !f->change.stored && !f->precondition.base.exists && !f->overwrite.previous &&
           f->precondition.base.outcome == OUTCOME_KNOWN && !(f->upload && f->upload->begun);
}

struct zc_staged_status zc_staged_status(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    struct zc_staged_status is = {.writing = f->writers > 0,
                                  .unsent = file_is_unsent(f),
                                  .sending = f->commit.kind != COMMIT_NONE,
                                  .discarded = file_is_discarded(f),
                                  .saved = file_is_saved(f),
                                  .local = staged_is_local(f),
                                  .deferred = f->order == ORDER_WAITING && f->state == STAGED_LIVE,
                                  .fragment = working_state_of(f) == WORKING_FRAGMENT,
                                  .in_store = f->precondition.base.exists,
                                  .sent = f->remote.version[0] != '\0',
                                  .attr = f->remote.attr};
    /* A previous save may have replaced the version of this file. */
    if (f->overwrite.turn && strcmp(f->remote.version, f->precondition.base.version) != 0)
        is.sent = false;
    if (is.sent)
        strcpy(is.version, f->remote.version);
    else if (f->precondition.base.known)
        strcpy(is.version, f->precondition.base.version);
    is.attr.version = NULL;
    if (f->precondition.base.outcome == OUTCOME_UNKNOWN)
        memcpy(is.doubt, f->mark, ZC_MARK_TOKEN + 1);
    pthread_mutex_unlock(&f->lock);
    return is;
}

void zc_staged_set_appending(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    f->precondition.kind = f->precondition.kind == PRECONDITION_REPLACE && f->size == 0
                               ? PRECONDITION_MODIFY
                               : f->precondition.kind;
    pthread_mutex_unlock(&f->lock);
}

bool zc_staged_uploads_before_rename(struct zc_staged *f, const char *to)
{
    pthread_mutex_lock(&f->lock);
    const struct stage_upload *up = f->upload;
    bool begun = up && up->begun && strcmp(up->path, f->path) == 0 && strcmp(up->path, to) != 0;
    history_note_rename(f, to);
    /* The store can reuse its version at the current path: it copies parts from it or appends to
     * it. */
    bool parts = f->change.stored && (f->spans.size || f->source->be->traits.appends);
    /* Otherwise a crash before the old name is deleted would leave a version there that is older
     * than the last confirmed one. */
    bool outdated =
        (file_is_confirmed(f) || f->overwrite.previous) &&
        (f->precondition.base.exists || f->precondition.base.outcome == OUTCOME_UNKNOWN);
    pthread_mutex_unlock(&f->lock);
    return begun || parts || outdated;
}

/* ------------------------------------------------------------------ writing */

/* Notes that [off, end) was modified, and creates the multipart upload once the file needs one.
 * Returns true if a part may have become ready for an early upload. */
static bool staged_parts(struct zc_staged *f, uint64_t off, uint64_t end)
{
    zc_assert_locked(&f->lock);
    const struct zc_traits *t = &f->source->be->traits;
    int64_t now = zc_now_ns();
    f->change.first_offset = ZC_MIN(f->change.first_offset, off);
    spans_wrote(&f->spans, off, end, f->change.last);
    if (f->commit.detached) /* the upload belongs to that generation */
        return false;
    if (!f->upload && f->size > t->put_size_max) {
        f->upload = file_new_upload(f, history_upload_path(f));
        off = 0; /* the new upload has none of the earlier bytes either */
    }
    if (!f->upload)
        return false;
    upload_wrote(f->upload, off, end, f->size, f->change.last, now);
    return upload_part_at(f->upload, off) != upload_part_at(f->upload, end);
}

void zc_staged_checksum(struct zc_staged *f, uint64_t off, const void *p, size_t len)
{
    pthread_mutex_lock(&f->lock);
    bool taken = checksums_accept(&f->checksums, off, len);
    pthread_mutex_unlock(&f->lock);
    if (taken)
        checksums_add(&f->checksums, f->stage->cfg.cache, f->source->be->traits.marks, off, p, len);
}

void zc_staged_write_end_with(struct zc_staged *f, uint64_t off, const void *p, uint64_t len,
                              bool appends)
{
    uint64_t end = off + len;
    pthread_mutex_lock(&f->lock);
    checksums_end(&f->checksums, off, len);
    if (len == 0) { /* the write failed */
        pthread_mutex_unlock(&f->lock);
        modification_end(f);
        range_unpin(f);
        return;
    }
    file_changed(f);
    working_note_change(f, off, end);
    log_note_write(f, off, p, len, appends);
    f->set.mtime_set = false;
    f->space.hole = space_hole_after(f, off, end);
    f->size = ZC_MAX(f->size, end);
    if (off != f->run.end)
        f->run.start = f->run.flushed_to = off;
    f->run.end = end;
    bool step = staged_parts(f, off, end), ahead = disk_writeback_is_due(f);
    pthread_mutex_unlock(&f->lock);
    modification_end(f);
    range_unpin(f);
    if (step)
        commit_step(f);
    if (ahead)
        disk_writeback_start(f);
}

void zc_staged_write_end(struct zc_staged *f, uint64_t off, uint64_t len)
{
    zc_staged_write_end_with(f, off, NULL, len, false);
}

void zc_staged_write_refused(struct zc_staged *f, uint64_t off, uint64_t len)
{
    pthread_mutex_lock(&f->lock);
    working_note_refusal(f, off, off + len);
    pthread_mutex_unlock(&f->lock);
}

void zc_staged_mapped_write(struct zc_staged *f)
{
    atomic_fetch_add(&f->pins, 1);
    pthread_mutex_lock(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    checksums_begin(&f->checksums);
    uint64_t size = f->size;
    pthread_mutex_unlock(&f->lock);
    zc_staged_write_end(f, 0, size);
}

/* Changes the file's size. If any span is non-resident, the caller holds the span lock. */
static int staged_truncate(struct zc_staged *f, uint64_t size)
{
    uint64_t was;
    pthread_mutex_lock(&f->lock);
    f->pending.truncation = true;
    pthread_mutex_unlock(&f->lock);
    int r = ftruncate(f->fd, (off_t)size) < 0 ? -errno : 0;
    pthread_mutex_lock(&f->lock);
    f->pending.truncation = false;
    if (r < 0) {
        pthread_mutex_unlock(&f->lock);
        return r;
    }
    file_changed(f);
    working_note_change(f, size, UINT64_MAX);
    if (size == 0) {
        f->log.evidence = LOG_TEXT;
        f->log.end = 0;
    }
    was = f->size;
    if (size > was)
        f->space.hole = space_hole_after(f, size, size);
    f->space.hole.from = ZC_MIN(f->space.hole.from, size);
    f->space.hole.to = ZC_MIN(f->space.hole.to, size);
    f->size = size;
    if (size == 0 && f->precondition.kind == PRECONDITION_MODIFY)
        f->precondition.kind = PRECONDITION_REPLACE;
    f->precondition.truncated =
        f->precondition.truncated ||
        (size == 0 && (f->precondition.base.exists || f->overwrite.previous));
    if (size == 0 && !f->passthrough)
        checksums_reset(&f->checksums);
    else
        f->checksums.lost |= size < f->checksums.end || f->checksums.writing;
    f->set.mtime_set = false;
    f->run.start = f->run.end = f->run.flushed_to = size;
    bool record = f->record.exists && f->spans.nonresident;
    spans_truncate(&f->spans, size);
    staged_parts(f, ZC_MIN(was, size), ZC_MAX(was, size));
    requests_recall_truncated(f);
    pthread_mutex_unlock(&f->lock);
    if (record) /* with the old span map, recovery would ignore later writes to the removed spans */
        file_record(f, false);
    space_release_surplus(f);
    return 0;
}

static int staged_try_resize(struct zc_staged *f, const struct modification *m)
{
    uint64_t size = m->off;
    bool may_block = m->may_block;
    pthread_mutex_lock(&f->lock);
    uint64_t was = f->size, span = f->spans.size;
    /* Bytes from `needs` to the new end must be resident: the rest of a span that is cut, or the
     * whole file if it then fits in one PUT. */
    uint64_t needs = span && size > f->source->be->traits.put_size_max ? size - size % span : 0;
    if (size == was && f->working.phase == PHASE_UNTOUCHED && file_has_seal(f))
        file_changed(f); /* unlike the sealed generation, this one may replace another version */
    if (size == was && (size == 0 || f->working.phase != PHASE_ABANDONED))
        working_note_change(f, size, UINT64_MAX);
    pthread_mutex_unlock(&f->lock);
    if (size == was)
        return 0;
    int r = 0;
    if (size > was)
        r = space_reserve_range(f, size, size, may_block);
    else if (needs)
        r = range_check_writable(f, size);
    if (r == 0)
        r = range_pin(f, needs, size, may_block);
    if (r < 0)
        return r == -EAGAIN && may_block ? -EIO : r;
    pthread_mutex_lock(&f->lock);
    bool away = f->spans.nonresident > 0; /* the pin keeps further spans from being evicted */
    pthread_mutex_unlock(&f->lock);
    r = away ? span_lock(f, may_block) : 0;
    bool entered = away && r == 0;
    if (r == 0)
        r = modification_begin(f, m);
    if (r == 0) {
        r = staged_truncate(f, size);
        modification_end(f);
    }
    if (entered)
        span_unlock(f);
    range_unpin(f);
    commit_step(f);
    return r;
}

static int staged_resize(struct zc_staged *f, uint64_t size, bool may_block)
{
    struct modification m = {.off = size, .truncates = true, .may_block = may_block};
    int r;
    do
        r = staged_try_resize(f, &m);
    while (r == -EAGAIN && (r = modification_wait(f, &m)) == 0);
    return r;
}

int zc_staged_resize(struct zc_staged *f, uint64_t size)
{
    return staged_resize(f, size, true);
}

int zc_staged_try_resize(struct zc_staged *f, uint64_t size)
{
    return staged_resize(f, size, false);
}

bool zc_staged_set(struct zc_staged *f, const struct zc_set *set)
{
    pthread_mutex_lock(&f->lock);
    if (set->mode_set)
        f->set.mode = set->mode;
    if (set->uid_set)
        f->set.uid = set->uid;
    if (set->gid_set)
        f->set.gid = set->gid;
    if (set->mtime_set)
        f->set.mtime_ns = f->time.mtime_ns = set->mtime_ns;
    if (set->mtime_set && f->time.reported_ns)
        f->time.reported_ns = set->mtime_ns;
    f->set.made &= !set->mode_set;
    f->set.mode_set |= set->mode_set;
    f->set.uid_set |= set->uid_set;
    f->set.gid_set |= set->gid_set;
    f->set.mtime_set |= set->mtime_set;
    bool live = f->state == STAGED_LIVE;
    if (live && set->mtime_set && !f->source->be->traits.owned && !file_is_unsent(f))
        f->remote.attr.mtime_ns = set->mtime_ns;
    pthread_mutex_unlock(&f->lock);
    return live;
}

bool zc_staged_request_attributes(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    /* Otherwise the file has bytes whose commit has not started, and that sets the attributes. */
    bool uploads =
        f->state == STAGED_LIVE && f->size <= f->source->be->traits.put_size_max &&
        (!file_is_unsent(f) || file_lacks_only_attributes(f) || f->change.wanted == f->change.last);
    if (uploads) {
        if (!file_is_unsent(f))
            f->time.dirty_ns = zc_wall_ns();
        f->change.last++;
        f->change.attributes++;
        f->set.mtime_set = true; /* chmod must not change the stored mtime */
        f->set.mtime_ns = f->time.mtime_ns;
    }
    /* Deferred renames are meant for many small files, so their attributes get no extra sync. */
    bool scheduled = f->source->defer_renames && f->order == ORDER_NONE && file_is_confirmed(f) &&
                     f->seal.change == f->change.last && f->commit.due_ns;
    /* An empty file that is open elsewhere is usually about to be written. */
    bool commits =
        (f->writers == 1 && f->working.phase != PHASE_ABANDONED) || (uploads && f->size > 0);
    pthread_mutex_unlock(&f->lock);
    return commits && !scheduled;
}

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
           !f->overwrite.turn && !f->error && !atomic_load(&f->stage->draining);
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
    if (f->working.phase != PHASE_ABANDONED) /* the failed writes have left no trace */
        f->working.refused = (struct stage_hole){0};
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
    file_note_position(f);
    f->record.bounded = f->record.bounded && how == ZC_COMMIT_SYNC;
    f->time.reported_ns = f->time.mtime_ns;
    pthread_mutex_unlock(&f->lock);
    int r = sync && fsync(f->fd) < 0 ? -errno : 0;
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
    zc_list_push_back(&f->waiters, &w->link);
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
                       !previous->overwrite.previous && zc_list_empty(&previous->waiters));
    pthread_mutex_unlock(&previous->lock);
    zc_staged_unref(previous);
    return superseded ? overwrite_detach_previous(f) : NULL;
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
    pthread_mutex_lock(&f->lock);
    if (how == ZC_COMMIT_CLOSE)
        f->remote.closed_ns = f->remote.idle_ns = zc_now_ns();
    int r = staged_seal(f, how == ZC_COMMIT_CLOSE ? EVENT_CLOSE : EVENT_SYNC);
    /* The commit of an exclusive create only claims the name. The save is still to come. */
    f->working.from_scratch |= how == ZC_COMMIT_NOW && f->size == 0;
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
    pthread_mutex_lock(&f->lock);
    seal_decide(f, death == ZC_DEATH_TERMINATED ? EVENT_TERMINATED : EVENT_KILLED);
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->content.lock);
    commit_step(f);
}

/* ------------------------------------------------------------------ renaming */

void zc_staged_pause(struct zc_staged *f, zc_staged_fn *fn, void *user)
{
    struct stage_waiter *w = calloc(1, sizeof(*w));
    if (!w) {
        fn(user, -ENOMEM);
        return;
    }
    *w = (struct stage_waiter){.fn = fn, .user = user};
    zc_staged_ref(f); /* another thread may call fn, which may drop the caller's reference */
    pthread_mutex_lock(&f->lock);
    zc_list_push_back(&f->pausers, &w->link);
    f->transport.pause_call_ns = zc_now_ns();
    pthread_mutex_unlock(&f->lock);
    commit_step(f);
    zc_staged_unref(f);
}

void zc_staged_send(struct zc_staged *f, const struct zc_staged_to *to, zc_staged_fn *fn,
                    void *user)
{
    zc_autofree char *path = to ? strdup(to->path) : NULL;
    int r = !to == !path ? zc_staged_open_data(f) : -ENOMEM;
    zc_staged_ref(f); /* another thread may call fn, which may drop the caller's reference */
    pthread_mutex_lock(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    if (r == 0)
        r = f->state == STAGED_LIVE ? staged_seal(f, EVENT_SYNC) : -ESTALE;
    if (r == 0)
        r = staged_add_waiter(f, (struct stage_waiter){.paused = true, .fn = fn, .user = user});
    if (r > 0) {
        if (to)
            precondition_rename_begin(f, zc_steal_ptr(&path), to);
        f->pause = PAUSE_COMMITTING;
        f->record.outdated |= to && f->record.exists;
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
static int staged_confirm_rename(struct zc_staged *f, char *take_path, const char *replaces)
{
    enum order_state order = f->order;
    int64_t position = f->time.dirty_ns;
    precondition_rename_begin(f, take_path, &(struct zc_staged_to){.version = ""});
    precondition_set_base(f, replaces);
    order_enqueue(f);
    int r = staged_confirm(f, ZC_COMMIT_CLOSE);
    if (precondition_rename_end(f, r)) {
        f->order = order;
        f->time.dirty_ns = position;
        f->record.outdated = true;
        return r;
    }
    /* The upload may replace any version that is older than the rename. */
    f->precondition.kind = PRECONDITION_REPLACE;
    f->seal.written_ns = f->time.written_ns = zc_wall_ns();
    if (f->working.phase == PHASE_UNTOUCHED)
        f->working.phase = PHASE_WRITTEN;
    upload_abandon(f);
    return 0;
}

int zc_staged_rename(struct zc_staged *f, const char *path, const char *replaces)
{
    zc_autofree char *copy = strdup(path);
    if (!copy)
        return -ENOMEM;
    pthread_mutex_lock(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    int r = f->state == STAGED_LIVE ? staged_seal(f, EVENT_SYNC) : -ESTALE;
    if (r == 0)
        r = staged_confirm_rename(f, zc_steal_ptr(&copy), replaces);
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->content.lock);
    return r;
}

int zc_staged_resume(struct zc_staged *f, const char *path, const struct zc_attr *attr)
{
    char *copy = path ? strdup(path) : NULL;
    pthread_mutex_lock(&f->lock);
    f->pause = PAUSE_NONE;
    if (f->remote.idle_ns) /* a lookup in flight may have seen the store before this change */
        f->remote.idle_ns = zc_now_ns();
    if (copy) {
        free(f->path);
        f->path = copy;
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
        file_record(f, false);
    commit_step(f);
    return path && !copy ? -ENOMEM : 0;
}
