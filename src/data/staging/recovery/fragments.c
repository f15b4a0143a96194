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

#define BY_SAVE "a later save"
#define FRAGMENTS_WAIT_NS (3 * ZC_NS_PER_S) /* for the store's answers */
#define FRAGMENTS_INTERVAL_MAX_NS (1800 * ZC_NS_PER_S)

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
        file_record(f, false);
}

static void fragment_note_directory(struct zc_staged *f, enum directory_fact fact)
{
    pthread_mutex_lock(&f->lock);
    bool changes = fragment_may_change(f) && !f->diagnosis.directory[fact];
    if (changes)
        diagnosis_note_directory(&f->diagnosis, fact);
    pthread_mutex_unlock(&f->lock);
    if (changes)
        file_record(f, false);
}

/* Returns true if a later file at `saved` takes the place of the fragment at `path`. A file with
 * another number may be another shard or run, so it counts only for an earlier mount's temporary
 * file, which no application reads. */
static bool path_succeeds(const char *saved, const char *path, bool inherited)
{
    size_t parent_len = stage_parent_len(path);
    if (stage_parent_len(saved) != parent_len || strncmp(saved, path, parent_len) != 0)
        return false;
    zc_autofree char *final = stage_final_path(path);
    if (strcmp(saved, path) == 0 || (final && strcmp(saved, final) == 0))
        return true;
    return inherited && zc_staged_is_temporary(path) &&
           (stage_is_nameless(path) || (final && order_series(saved) == order_series(final)));
}

/* ------------------------------------------------------------------ comparison with the store */

/* A copy of a staged file's state, with a share in its source's `requests`. */
struct comparison {
    struct zc_stage_source *source;
    char *path;
    char mark[ZC_MARK_BYTES];
    struct stage_base base;
    bool inherited;
    /* A missing directory proves a removal only if it is known to have existed since the fragment's
     * last write. In an object store, one without a marker also vanishes with its last file. */
    bool directory_seen, directory_changed;
    bool directory_renamed; /* the directory lives on, and still lacks the file */
    int64_t written_ns; /* of the file's last write, by the store's clock as far as that is known */
    int64_t deadline_ns;
    /* Results. */
    struct zc_attr stored;
    bool same, own; /* the store's file is the base version, or an earlier save of this writer */
    bool marker_found;
    bool succeeded; /* the listing has a later file that takes the fragment's place */
};

static bool comparison_begin(struct comparison *c, const struct zc_staged *f, int64_t deadline_ns)
{
    zc_assert_locked(&f->lock);
    *c = (struct comparison){.source = f->source,
                             .path = strdup(f->path),
                             .base = f->precondition.base,
                             .inherited = f->inherited,
                             .directory_seen = f->source->be->traits.directories ||
                                               f->diagnosis.directory[DIRECTORY_SEEN],
                             .directory_renamed = f->diagnosis.directory[DIRECTORY_RENAMED],
                             .directory_changed = atomic_load(&f->fragment.directory_changed),
                             .written_ns = f->time.written_ns,
                             .deadline_ns = deadline_ns};
    memcpy(c->mark, f->precondition.mark, sizeof(c->mark));
    if (c->path)
        atomic_fetch_add(&c->source->requests, 1);
    return c->path != NULL;
}

static void comparison_end(struct comparison *c)
{
    free(c->path);
    atomic_fetch_sub(&c->source->requests, 1);
}

static int comparison_request(struct comparison *c, struct zc_req *req,
                              void (*seen)(struct zc_req *))
{
    req->deadline_ns = c->deadline_ns;
    req->user = c;
    return zc_backend_wait(c->source->be, req, seen);
}

static void comparison_saw_file(struct zc_req *req)
{
    struct comparison *c = req->user;
    const struct zc_result *found = &req->result;
    c->stored = found->attr;
    c->stored.version = NULL;
    c->same = found->same || strcmp(found->attr.version, c->base.version) == 0;
    c->own = found->mark && strncmp(found->mark, c->mark, ZC_MARK_TOKEN) == 0;
    c->written_ns += ZC_MAX(found->clock_lead_ns, (int64_t)0);
}

static int comparison_look(struct comparison *c)
{
    struct zc_req req = {
        .op = ZC_OP_LOOK, .path = c->path, .version = c->base.version[0] ? c->base.version : NULL};
    return comparison_request(c, &req, comparison_saw_file);
}

static void comparison_saw_page(struct zc_req *req)
{
    struct comparison *c = req->user;
    for (size_t i = 0; i < req->result.n && !c->succeeded; i++) {
        const struct zc_entry *e = &req->result.entries[i];
        if (e->attr.kind != ZC_KIND_FILE || e->attr.mtime_ns <= c->written_ns)
            continue;
        zc_autofree char *path =
            zc_text_format("%.*s%s", (int)stage_parent_len(c->path), c->path, e->name);
        c->succeeded =
            path && strcmp(path, c->path) != 0 && path_succeeds(path, c->path, c->inherited);
    }
}

static void comparison_saw_marker(struct zc_req *req)
{
    struct comparison *c = req->user;
    c->marker_found = req->result.attr.version[0];
}

static void comparison_find_marker(struct comparison *c)
{
    zc_autofree char *marker = strndup(c->path, stage_parent_len(c->path));
    if (marker)
        comparison_request(c, &(struct zc_req){.op = ZC_OP_LOOK, .path = marker},
                           comparison_saw_marker);
}

/* Returns true if the store's file is another save than the fragment's base, and not an earlier one.
 * The base comes from the metadata cache, so it may have been outdated from the start. */
static bool comparison_found_later_save(const struct comparison *c)
{
    if (c->own)
        return false;
    if (!c->base.known)
        return c->stored.mtime_ns > c->written_ns;
    /* Stores with marks date each upload, in whole seconds. In others a rename keeps an old time. */
    return !c->same &&
           (!c->source->be->traits.marks || c->stored.mtime_ns > c->written_ns - ZC_NS_PER_S);
}

/* Returns the change that has superseded the fragment, or NULL if the store shows none. */
static const char *comparison_run(struct comparison *c)
{
    int r = comparison_look(c);
    bool missing = r == -ENOENT || r == -ENOTDIR;
    if (r < 0 && (!missing || c->directory_renamed))
        return NULL;
    if (r == 0 && comparison_found_later_save(c))
        return BY_SAVE;
    if (missing && c->base.known && c->base.version[0])
        return "the deletion of the file";

    size_t parent_len = stage_parent_len(c->path);
    zc_autofree char *parent = strndup(c->path, parent_len ? parent_len - 1 : 0);
    if (!parent)
        return NULL;
    if (missing && *parent) {
        r = comparison_request(c, &(struct zc_req){.op = ZC_OP_STAT, .path = parent}, NULL);
        if (r == 0 && !c->directory_seen)
            comparison_find_marker(c);
        if ((r == -ENOENT || r == -ENOTDIR) && (c->directory_seen || c->directory_changed))
            return "the removal of its directory";
    }
    /* The first page bounds the cost in a large directory. */
    if (zc_staged_is_temporary(c->path))
        comparison_request(c, &(struct zc_req){.op = ZC_OP_LIST, .path = parent},
                           comparison_saw_page);
    return c->succeeded ? BY_SAVE : NULL;
}

static void fragment_check(struct zc_staged *f, const struct zc_stage_source *src,
                           int64_t deadline_ns)
{
    struct comparison c;
    pthread_mutex_lock(&f->lock);
    bool begun = fragment_is_current(f) && (!src || f->source == src) &&
                 comparison_begin(&c, f, deadline_ns);
    pthread_mutex_unlock(&f->lock);
    if (!begun)
        return;
    const char *cause = comparison_run(&c);
    comparison_end(&c);
    if (cause)
        fragment_supersede(f, cause);
    else if (c.marker_found)
        fragment_note_directory(f, DIRECTORY_SEEN);
}

/* Keeps commands from offering the upload of an earlier mount's failed save, once the store has a
 * later one. */
static void failed_save_check(struct zc_staged *f, const struct zc_stage_source *src,
                              int64_t deadline_ns)
{
    struct comparison c;
    pthread_mutex_lock(&f->lock);
    bool begun = f->inherited && file_is_finished(f) && f->source && (!src || f->source == src) &&
                 comparison_begin(&c, f, deadline_ns);
    pthread_mutex_unlock(&f->lock);
    if (!begun)
        return;
    bool outdated = comparison_look(&c) == 0 && comparison_found_later_save(&c);
    comparison_end(&c);
    if (!outdated)
        return;
    pthread_mutex_lock(&f->lock);
    f->record.finished = false;
    if (f->content.size == 0) /* nothing is left to keep; see file_needs_record */
        diagnosis_clear(&f->diagnosis);
    pthread_mutex_unlock(&f->lock);
    file_record(f, false);
}

void fragments_check_now(struct zc_stage *s, const struct zc_stage_source *src)
{
    if (!s->cfg.fragment_check_ns)
        return;
    autofiles all = files_get(s);
    int64_t deadline_ns = zc_now_ns() + FRAGMENTS_WAIT_NS;
    for (size_t i = 0; i < all.n && zc_now_ns() < deadline_ns; i++)
        fragment_check(all.at[i], src, deadline_ns);
    for (size_t i = 0; i < all.n && zc_now_ns() < deadline_ns; i++)
        failed_save_check(all.at[i], src, deadline_ns);
}

int file_find_target(struct zc_staged *f, struct zc_attr *stored)
{
    struct comparison c;
    pthread_mutex_lock(&f->lock);
    bool begun = f->source && f->state == STAGED_QUARANTINED &&
                 comparison_begin(&c, f, zc_now_ns() + FRAGMENTS_WAIT_NS);
    pthread_mutex_unlock(&f->lock);
    if (!begun)
        return -ENOENT;
    int r = comparison_look(&c);
    if (r == 0)
        *stored = c.stored;
    comparison_end(&c);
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
        state->interval_ns = ZC_MIN(2 * state->interval_ns, FRAGMENTS_INTERVAL_MAX_NS);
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
            fragment_check(f, NULL, zc_now_ns() + FRAGMENTS_WAIT_NS);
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

static bool path_is_below(const char *path, const char *dir)
{
    size_t n = strlen(dir);
    return n == 0 || (strncmp(path, dir, n) == 0 && path[n] == '/');
}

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
            (path_is_below(f->path, path) || path_succeeds(path, f->path, f->inherited))) {
            if (*path && path_is_below(f->path, path))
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
    if (!s || !atomic_load(&s->fragments.any))
        return;
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->lock);
        bool below = f->source == src && fragment_is_current(f) && path_is_below(f->path, dir);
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
            f->time.written_ns < written_ns && path_succeeds(path, f->path, f->inherited))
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
    if (!atomic_load(&s->fragments.any))
        return;
    pthread_mutex_lock(&uploaded->lock);
    const struct zc_stage_source *src = uploaded->source;
    /* A file that was only opened for writing is promoted without an upload. */
    int64_t written_ns = uploaded->remote.uploaded_ns ? uploaded->seal.written_ns : 0;
    zc_autofree char *path = strdup(uploaded->path);
    pthread_mutex_unlock(&uploaded->lock);
    struct zc_staged *f;
    while (path && (f = fragments_find_succeeded(s, src, path, written_ns))) {
        fragment_supersede(f, BY_SAVE);
        zc_staged_unref(f);
    }
}
