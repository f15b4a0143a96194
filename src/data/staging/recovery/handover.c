/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handover of the staged files to the next daemon. The stage is quiesced without completing the
 * callers that wait for the store, and each file is saved as it is, even in the middle of a commit.
 * So nothing is uploaded twice, and a long multipart upload keeps its parts.
 */
#include "data/staging/internal.h"

#include <errno.h>
#include <string.h>

#define SAVE_POLL_NS (5 * ZC_NS_PER_MS)

/* ------------------------------------------------------------------ quiescing */

void zc_stage_unquiesce(struct zc_stage *s)
{
    journal_start(s);
    atomic_store(&s->frozen, false);
    losses_schedule_check(s, 0);
    atomic_store(&s->parts_held, false);
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++)
        commit_step(all.at[i]);
}

bool zc_stage_is_quiesced(const struct zc_stage *s)
{
    return atomic_load(&s->frozen);
}

static bool stage_sends_parts(struct zc_stage *s)
{
    autofiles all = files_get(s);
    bool sends = false;
    for (size_t i = 0; i < all.n && !sends; i++) {
        pthread_mutex_lock(&all.at[i]->lock);
        sends = all.at[i]->upload && all.at[i]->upload->in_flight;
        pthread_mutex_unlock(&all.at[i]->lock);
    }
    return sends;
}

bool zc_stage_hold_parts(struct zc_stage *s)
{
    atomic_store(&s->parts_held, true);
    return !stage_sends_parts(s);
}

int zc_stage_quiesce(struct zc_stage *s, int64_t until_ns)
{
    atomic_store(&s->frozen, true);
    {
        autofiles all = files_get(s);
        /* A thread that missed the flag holds a file's lock until its requests are counted. The step
         * takes that lock, and cancels a detached commit. */
        for (size_t i = 0; i < all.n; i++)
            commit_step(all.at[i]);
    }
    bool rests = false;
    pthread_mutex_lock(&s->lock);
    while (!rests && zc_now_ns() < until_ns) {
        rests = !atomic_load(&s->requests) && zc_worker_flush(&s->worker, 0);
        if (!rests)
            stage_wait(s, SAVE_POLL_NS);
    }
    pthread_mutex_unlock(&s->lock);
    if (!rests)
        zc_stage_unquiesce(s);
    return rests ? 0 : -ETIMEDOUT;
}

/* ------------------------------------------------------------------ one file */

static void set_state(struct zc_state *s, struct zc_set *set)
{
    if (!zc_state_enter(s, "attributes_to_set"))
        return;
    ZC_STATE(s, "mode_set", set->mode_set);
    ZC_STATE(s, "uid_set", set->uid_set);
    ZC_STATE(s, "gid_set", set->gid_set);
    ZC_STATE(s, "mtime_set", set->mtime_set);
    ZC_STATE(s, "only_if_new", set->made);
    ZC_STATE(s, "mode", set->mode);
    ZC_STATE(s, "uid", set->uid);
    ZC_STATE(s, "gid", set->gid);
    ZC_STATE(s, "mtime_ns", set->mtime_ns);
    zc_state_leave(s);
}

/* Saves or loads a file's state. The members left out describe work in flight, and a quiesced stage
 * has none. */
static void file_values(struct zc_state *s, struct zc_staged *f)
{
    ZC_STATE_CHARS(s, "id", f->id);
    transition_state(s, f);
    diagnosis_state(s, f);
    ZC_STATE(s, "inherited", f->inherited);
    promise_state(s, f);
    passthrough_state(s, f);
    ZC_STATE(s, "writers", f->writers);
    size_state(s, f);
    mark_state(s, f);
    ZC_STATE(s, "created_ns", f->name.since_ns);
    ZC_STATE(s, "record_exists", f->record.exists);
    if (s->loads)
        f->record.safe = f->record.exists;
    if (f->record.failed) /* the next daemon repeats the write */
        record_mark_outdated(f);
    ZC_STATE(s, "record_outdated", f->record.outdated);
    ZC_STATE(s, "record_synced", f->record.synced);
    ZC_STATE(s, "record_written_ns", f->record.written_ns);
    space_state(s, f);
    ZC_STATE(s, "mtime_ns", f->time.mtime_ns);
    ZC_STATE(s, "written_ns", f->time.written_ns);
    position_state(s, f);
    ZC_STATE(s, "named_ns", f->time.named_ns);
    ZC_STATE(s, "reported_ns", f->time.reported_ns);
    run_state(s, f);
    precondition_state(s, f);
    set_state(s, &f->set);
    remote_state(s, f);
    change_state(s, f);
    commit_state(s, f);
    log_state(s, f);
    spans_state(s, f);
    uploads_state(s, f);
    seal_state(s, f);
    from_scratch_state(s, f);
    failures_state(s, f);
}

/* Rebuilds the state of a loaded file that is not saved, and adds the file to the stage. */
static void file_register(struct zc_stage *s, struct zc_staged *f)
{
    content_restore(f);
    order_restore(f);
    commit_restore(f);
    missing_spans_init(f);
    promote_keep_version(f);
    if (f->state < STAGED_CACHED)
        file_enlist(f);
    else
        zc_staged_unref(f); /* drops the reference that was meant for zc_stage.files */
}

/* The credentials are not part of the state, because a daemon of an older release would drop them. */
static int file_load_credentials(struct zc_staged *f)
{
    if (!f->source)
        return f->record.exists ? stagedir_read_credentials(f->stage->dirfd, f->id, &f->credentials)
                                : 0;
    if (f->source->credentials && !(f->credentials = strdup(f->source->credentials)))
        return -ENOMEM;
    return 0;
}

/* Only its record says whether the writer of an inherited file has finished it. */
static void file_load_finished(struct zc_staged *f)
{
    struct stage_record record = {0};
    int dir = f->stage->dirfd;
    if (f->inherited && f->record.exists && stagedir_read_record(dir, f->id, "rec", &record) == 0)
        f->record.finished =
            record.finished && record.sealed == f->content.size &&
            (record.synced || !stagedir_predates_boot(stagedir_record_time(dir, f->id)));
    stage_record_free(&record);
}

/* Loads the file in the open record, and adds it to s->saved with a reference. */
static struct zc_staged *file_load(struct zc_stage *s, struct zc_state *st)
{
    zc_autofree char *identity = NULL, *path = NULL;
    int fd = -1;
    uint32_t source = UINT32_MAX;
    zc_state_text(st, "identity", &identity);
    zc_state_text(st, "path", &path);
    zc_state_file(st, "data", &fd);
    ZC_STATE(st, "source", source);
    if (!identity || !path)
        zc_state_fail(st, -EBADMSG);
    struct zc_staged *f =
        !st->err && zc_resize(s->saved, s->saved_n + 1) ? file_new(s, identity, path, fd) : NULL;
    if (!f) {
        if (fd >= 0)
            close(fd);
        zc_state_fail(st, -ENOMEM);
        return NULL;
    }
    f->source = source < s->sources_n ? s->sources[source] : NULL;
    file_values(st, f);
    file_load_finished(f);
    if (f->record.exists && !stagedir_has(s->dirfd, f->id, "rec")) /* the disk was full */
        record_mark_outdated(f);
    if (file_load_credentials(f) == -ENOMEM)
        zc_state_fail(st, -ENOMEM);
    if (!f->source && source != UINT32_MAX && f->state == STAGED_LIVE)
        zc_state_fail(st, -ENOENT); /* this daemon lacks the file's source */
    zc_staged_ref(f);
    file_register(s, f);
    s->saved[s->saved_n++] = f;
    return f;
}

static void file_save(struct zc_stage *s, struct zc_state *st, struct zc_staged *f)
{
    zc_state_text(st, "identity", &f->identity);
    zc_state_text(st, "path", &f->path);
    int fd = f->content.fd;
    zc_state_file(st, "data", &fd);
    for (uint32_t source = 0; f->source && source < s->sources_n; source++) {
        if (s->sources[source] == f->source)
            ZC_STATE(st, "source", source);
    }
    turn_update_base(f);
    file_values(st, f);
}

bool zc_staged_stored_version(struct zc_staged *f, char version[ZC_VERSION_MAX + 1])
{
    pthread_mutex_lock(&f->lock);
    bool stored = f->change.stored > 0 && f->change.stored == f->change.last;
    if (stored)
        memcpy(version, f->remote.version, sizeof(f->remote.version));
    pthread_mutex_unlock(&f->lock);
    return stored;
}

/* ------------------------------------------------------------------ all files */

/* Loads a pointer: either the index of a file in the stage's list, or a whole file. */
static struct zc_staged *pointer_load(struct zc_stage *s, struct zc_state *st)
{
    char id[RECORD_ID + 1] = "";
    uint64_t index = 0;
    if (zc_state_number(st, "index", &index))
        return index < s->saved_n ? s->saved[index] : NULL;
    ZC_STATE_CHARS(st, "id", id);
    for (uint32_t i = s->saved_n; i-- > 0;) {
        if (strcmp(s->saved[i]->id, id) == 0)
            return s->saved[i];
    }
    return file_load(s, st);
}

/* A promoted or discarded file is not in the stage's list. It is saved with each pointer to it, so
 * that the pointers can be loaded in any order. */
void zc_staged_state(struct zc_stage *s, struct zc_state *st, const char *name,
                     struct zc_staged **of)
{
    struct zc_staged *f = *of;
    if ((!st->loads && !f) || !zc_state_enter(st, name))
        return;
    if (st->loads) {
        *of = s ? pointer_load(s, st) : NULL;
        if (*of)
            zc_staged_ref(*of);
        else
            zc_state_fail(st, -EBADMSG);
    } else if (f->handover.generation == s->saves) {
        ZC_STATE(st, "index", f->handover.number);
    } else {
        file_save(s, st, f);
    }
    zc_state_leave(st);
}

static void files_save(struct zc_stage *s, struct zc_state *st)
{
    autofiles all = files_get(s);
    s->saves++;
    for (size_t i = 0; i < all.n && zc_state_enter(st, "file"); i++) {
        all.at[i]->handover.generation = s->saves;
        all.at[i]->handover.number = (uint32_t)i;
        file_save(s, st, all.at[i]);
        zc_state_leave(st);
    }
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *previous = all.at[i]->overwrite.previous;
        if (!previous || !zc_state_enter(st, "overwrite"))
            continue;
        zc_staged_state(s, st, "file", &all.at[i]);
        zc_staged_state(s, st, "previous", &previous);
        zc_state_leave(st);
    }
}

static void files_load(struct zc_stage *s, struct zc_state *st)
{
    for (size_t at = 0; zc_state_next(st, "file", &at); zc_state_leave(st))
        file_load(s, st);
    for (size_t at = 0; zc_state_next(st, "overwrite", &at); zc_state_leave(st)) {
        struct zc_staged *f = NULL, *previous = NULL;
        zc_staged_state(s, st, "file", &f);
        if (!f)
            continue;
        zc_staged_state(s, st, "previous", &previous);
        if (previous)
            overwrite_restore(f, previous);
        zc_staged_unref(f);
    }
}

void zc_stage_state(struct zc_stage *s, struct zc_state *st, struct zc_stage_source *const *sources,
                    uint32_t n)
{
    free(s->sources);
    s->sources = calloc(n + 1, sizeof(struct zc_stage_source *));
    s->sources_n = s->sources ? n : 0;
    if (s->sources)
        memcpy(s->sources, sources, n * sizeof(struct zc_stage_source *));
    else
        zc_state_fail(st, -ENOMEM);
    if (!zc_state_enter(st, "staging"))
        return;
    (st->loads ? files_load : files_save)(s, st);
    creations_state(&s->creations, st);
    losses_state(s, st);
    zc_state_leave(st);
}

void zc_stage_loaded(struct zc_stage *s)
{
    while (s->saved_n)
        zc_staged_unref(s->saved[--s->saved_n]);
    free(zc_steal_ptr(&s->saved));
}
