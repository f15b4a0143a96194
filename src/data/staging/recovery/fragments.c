/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The detection of superseded fragments. A preempted job leaves a fragment, and its successor saves
 * the checkpoint again or deletes it, often on another machine. Uploading the fragment could then
 * only do harm, so it stops counting as an unsent file. Its bytes stay.
 *
 * An upload of this mount is evidence by itself. Any other change only triggers a comparison with
 * the store, which also runs at growing intervals and before an unmount.
 */
#include "base/text.h"
#include "data/staging/internal.h"

#include <string.h>

bool fragment_is_current(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->source && file_is_fragment(f) && file_is_unsent(f) && !file_is_superseded_fragment(f);
}

/* A quiesced stage's records may belong to the next daemon. */
static bool fragment_may_change(const struct zc_staged *f)
{
    return fragment_is_current(f) && !atomic_load(&f->stage->frozen);
}

static void fragment_supersede(struct zc_staged *f, const char *cause)
{
    pthread_mutex_lock(&f->lock);
    bool changes = fragment_may_change(f);
    if (changes)
        diagnosis_set(&f->diagnosis, DIAGNOSIS_SUPERSEDED, cause);
    pthread_mutex_unlock(&f->lock);
    if (changes)
        record_update(f);
}

static void fragment_note_directory(struct zc_staged *f, enum directory_fact fact)
{
    pthread_mutex_lock(&f->lock);
    bool changes = fragment_may_change(f) && !f->diagnosis.directory[fact];
    if (changes)
        diagnosis_note_directory(&f->diagnosis, fact);
    pthread_mutex_unlock(&f->lock);
    if (changes)
        record_update(f);
}

/* ------------------------------------------------------------------ comparison with the store */

/* A comparison with its own copy of a staged file's state, and a share in the source's `requests`. */
struct file_comparison {
    struct comparison c;
    struct zc_stage_source *source;
    char *path;
    char base[ZC_VERSION_MAX + 1];
};

static bool comparison_begin(struct file_comparison *fc, const struct zc_staged *f,
                             int64_t deadline_ns)
{
    zc_assert_locked(&f->lock);
    fc->source = f->source;
    fc->path = strdup(f->path);
    memcpy(fc->base, f->precondition.base.version, sizeof(fc->base));
    fc->c = (struct comparison){.be = f->source->be,
                                .path = fc->path,
                                .base = fc->base,
                                .facts = fragment_facts_of(f),
                                .deadline_ns = deadline_ns};
    if (fc->path)
        atomic_fetch_add(&fc->source->requests, 1);
    return fc->path != NULL;
}

static void comparison_end(struct file_comparison *fc)
{
    free(fc->path);
    atomic_fetch_sub(&fc->source->requests, 1);
}

static void fragment_check(struct zc_staged *f, const struct zc_stage_source *src,
                           int64_t deadline_ns)
{
    struct file_comparison fc;
    pthread_mutex_lock(&f->lock);
    bool begun = fragment_is_current(f) && (!src || f->source == src) &&
                 comparison_begin(&fc, f, deadline_ns);
    pthread_mutex_unlock(&f->lock);
    if (!begun)
        return;
    const char *cause = comparison_run(&fc.c);
    comparison_end(&fc);
    if (cause)
        fragment_supersede(f, cause);
    else if (fc.c.marker_found)
        fragment_note_directory(f, DIRECTORY_SEEN);
}

/* Keeps commands from offering the upload of an earlier mount's failed save, once the store has a
 * later one. */
static void failed_save_check(struct zc_staged *f, const struct zc_stage_source *src,
                              int64_t deadline_ns)
{
    struct file_comparison fc;
    pthread_mutex_lock(&f->lock);
    bool begun = f->inherited && file_is_finished(f) && f->source && (!src || f->source == src) &&
                 comparison_begin(&fc, f, deadline_ns);
    pthread_mutex_unlock(&f->lock);
    if (!begun)
        return;
    bool outdated = comparison_look(&fc.c) == 0 && comparison_found_later_save(&fc.c);
    comparison_end(&fc);
    if (!outdated)
        return;
    pthread_mutex_lock(&f->lock);
    f->record.finished = false;
    if (f->content.size == 0) /* nothing is left to keep; see file_needs_record */
        diagnosis_clear(&f->diagnosis);
    pthread_mutex_unlock(&f->lock);
    record_update(f);
}

void fragments_check_now(struct zc_stage *s, const struct zc_stage_source *src)
{
    if (!s->cfg.fragment_check_ns)
        return;
    autofiles all = files_get(s);
    int64_t deadline_ns = zc_now_ns() + COMPARISON_WAIT_NS;
    for (size_t i = 0; i < all.n && zc_now_ns() < deadline_ns; i++)
        fragment_check(all.at[i], src, deadline_ns);
    for (size_t i = 0; i < all.n && zc_now_ns() < deadline_ns; i++)
        failed_save_check(all.at[i], src, deadline_ns);
}

int file_find_target(struct zc_staged *f, struct zc_attr *stored)
{
    struct file_comparison fc;
    pthread_mutex_lock(&f->lock);
    bool begun = f->source && f->state == STAGED_QUARANTINED &&
                 comparison_begin(&fc, f, zc_now_ns() + COMPARISON_WAIT_NS);
    pthread_mutex_unlock(&f->lock);
    if (!begun)
        return -ENOENT;
    int r = comparison_look(&fc.c);
    if (r == 0)
        *stored = fc.c.stored;
    comparison_end(&fc);
    return r;
}

/* ------------------------------------------------------------------ the schedule */

/* Returns a referenced fragment whose comparison is due, or NULL after it has scheduled the job for
 * the next one. */
static struct zc_staged *fragments_take_due(struct zc_stage *s)
{
    struct stage_fragments *all = &s->fragments;
    struct zc_staged *next = NULL;
    pthread_mutex_lock(&s->lock);
    zc_list_each_safe (struct zc_staged, f, &all->watched, fragment.link) {
        pthread_mutex_lock(&f->lock);
        bool current = fragment_is_current(f);
        pthread_mutex_unlock(&f->lock);
        if (!current)
            zc_list_del(&f->fragment.link);
        else if (!next || f->fragment.due_ns < next->fragment.due_ns)
            next = f;
    }
    atomic_store(&all->any, next != NULL);
    if (next && next->fragment.due_ns > zc_now_ns()) {
        zc_worker_post(&all->worker, &all->job, next->fragment.due_ns);
        next = NULL;
    } else if (next) {
        struct staged_fragment *state = &next->fragment;
        state->due_ns = zc_now_ns() + state->interval_ns;
        state->interval_ns = comparison_next_interval(state->interval_ns);
        zc_staged_ref(next);
    }
    pthread_mutex_unlock(&s->lock);
    return next;
}

static void fragments_run(struct zc_job *job, bool ending)
{
    struct zc_stage *s = zc_container_of(job, struct zc_stage, fragments.job);
    struct zc_staged *f;
    while (!ending && !atomic_load(&s->draining) && !atomic_load(&s->stopping) &&
           (f = fragments_take_due(s))) {
        if (!atomic_load(&s->frozen))
            fragment_check(f, NULL, zc_now_ns() + COMPARISON_WAIT_NS);
        zc_staged_unref(f);
    }
}

void fragments_init(struct stage_fragments *all)
{
    zc_list_init(&all->watched);
    zc_worker_init(&all->worker, "zc-fragments");
    all->job.run = fragments_run;
}

void fragments_watch(struct zc_staged *f)
{
    struct zc_stage *s = f->stage;
    struct stage_fragments *all = &s->fragments;
    if (!s->cfg.fragment_check_ns)
        return;
    pthread_mutex_lock(&s->lock);
    if (!zc_list_empty(&f->link) && zc_list_empty(&f->fragment.link)) {
        zc_list_push_back(&all->watched, &f->fragment.link);
        atomic_store(&all->any, true);
        f->fragment.interval_ns = s->cfg.fragment_check_ns;
        f->fragment.due_ns = zc_now_ns();
        zc_worker_post(&all->worker, &all->job, f->fragment.due_ns);
    }
    pthread_mutex_unlock(&s->lock);
}

/* ------------------------------------------------------------------ changes */

void zc_stage_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path)
{
    if (s)
        losses_note_change(s, src, path);
    if (!s || !atomic_load(&s->fragments.any))
        return;
    struct stage_fragments *all = &s->fragments;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, f, &all->watched, fragment.link) {
        pthread_mutex_lock(&f->lock);
        if (f->source == src &&
            (fragment_is_below(f->path, path) || fragment_yields_to(f->path, f->inherited, path))) {
            if (*path && fragment_is_below(f->path, path))
                atomic_store(&f->fragment.directory_changed, true);
            f->fragment.due_ns = 0;
            zc_worker_post(&all->worker, &all->job, 0);
        }
        pthread_mutex_unlock(&f->lock);
    }
    pthread_mutex_unlock(&s->lock);
}

void zc_stage_note_rename(struct zc_stage *s, const struct zc_stage_source *src, const char *dir)
{
    if (s)
        losses_note_rename(s, src, dir);
    if (!s || !atomic_load(&s->fragments.any))
        return;
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->lock);
        bool below = f->source == src && fragment_is_current(f) && fragment_is_below(f->path, dir);
        pthread_mutex_unlock(&f->lock);
        if (below)
            fragment_note_directory(f, DIRECTORY_RENAMED);
    }
}

/* Returns a referenced current fragment that the uploaded file succeeds, or NULL. */
static struct zc_staged *fragments_find_succeeded(struct zc_stage *s,
                                                  const struct zc_stage_source *src,
                                                  const char *path, int64_t written_ns)
{
    struct zc_staged *found = NULL;
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, f, &s->fragments.watched, fragment.link) {
        pthread_mutex_lock(&f->lock);
        if (!found && f->source == src && fragment_is_current(f) &&
            f->time.written_ns < written_ns && fragment_yields_to(f->path, f->inherited, path))
            found = f;
        pthread_mutex_unlock(&f->lock);
    }
    if (found) { /* the next scan watches it again if it stays current */
        zc_list_del(&found->fragment.link);
        zc_staged_ref(found);
    }
    pthread_mutex_unlock(&s->lock);
    return found;
}

void fragments_note_upload(struct zc_staged *uploaded)
{
    struct zc_stage *s = uploaded->stage;
    if (!atomic_load(&s->fragments.any) && !zc_stage_count_losses(s, ZC_LOSS_FRAGMENT))
        return;
    pthread_mutex_lock(&uploaded->lock);
    const struct zc_stage_source *src = uploaded->source;
    /* A file that was only opened for writing is promoted without an upload. */
    int64_t written_ns = uploaded->remote.uploaded_ns ? uploaded->seal.written_ns : 0;
    zc_autofree char *path = strdup(uploaded->path);
    pthread_mutex_unlock(&uploaded->lock);
    struct zc_staged *f;
    while (path && (f = fragments_find_succeeded(s, src, path, written_ns))) {
        fragment_supersede(f, SUPERSEDED_BY_SAVE);
        zc_staged_unref(f);
    }
    if (path)
        losses_supersede(s, uploaded->identity, path, written_ns);
}
