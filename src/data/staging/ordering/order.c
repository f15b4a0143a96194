/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The order of uploads after deferred renames. A renamed file may be the completion marker of a
 * checkpoint, so its upload waits for the saves that were confirmed earlier in and below its
 * directory, as the rename itself would have done (barrier.c). Any other save may be a marker too,
 * like Hadoop's _SUCCESS. It waits for the earlier renames there, which would otherwise have ended.
 *
 * That alone would upload the chunks of an array one by one. So files of one series, which are in
 * one directory and whose names differ only in numbers, do not wait for each other.
 *
 * The retries of failed saves follow the same order, because their writers may have missed the errors:
 * a retry waits for the earlier failed saves in and below its directory, except those of its series. An
 * empty file can only be a marker, so it waits for those of the whole source. A file that only an outage
 * has failed passes a refusal that its writer has seen, as it would have done without the outage.
 *
 * A file's position is its order.dirty_ns, which a deferred rename sets, and which recovery records
 * and the handover state contain. Files wait only for earlier positions, so they cannot deadlock.
 * One pass decides for all files, because a search for each would take quadratic time.
 */
#include "base/digest.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <string.h>

#define ORDER_REST 4 /* the pause after a pass, as a multiple of its duration */

/* A snapshot of a file that waits, or that others may wait for. */
struct order_file {
    struct zc_staged *f; /* with a reference */
    char *path;
    int64_t position;
    uint64_t source, series; /* hashes */
    bool waits, blocks, renamed, kept;
    bool retries, empty; /* retries: see order_holds_retry */
    bool revived;        /* a command has taken it out of an earlier mount's quarantine */
    bool failed_save;    /* later retries follow it */
    bool quarantined;    /* it is a failed save that an earlier mount has left */
    bool outage;         /* only an outage has kept it from the store */
    int err;             /* its upload has failed, and is not being retried at the moment */
    int64_t known_ns;    /* see outcome_rejection_known_ns */
};

/* Up to two files of different series, which suffice to find a file outside any given series. */
struct order_sample {
    const struct order_file *first, *other;
};

struct order_obstacles {
    struct order_sample unsent, failed;
};

/* The kinds of failed saves, which hold back different retries (order_retry_follows). */
enum order_failure {
    FAILURE_UNSEEN, /* its writer may have missed the error, or that was an outage */
    FAILURE_SEEN,   /* its writer has seen the store refuse it */
    FAILURE_INHERITED, /* an earlier mount has left it in quarantine, and a command may have revived it */
    FAILURE_KINDS
};

/* The files in and below one directory that a pass has visited, or the kept saves of one path. */
struct order_directory {
    uint64_t key;                          /* 0: the slot is free */
    struct order_obstacles saves, renames; /* all files, and the renamed ones among them */
    struct order_obstacles failures[FAILURE_KINDS];
};

struct order_pass {
    struct order_file *files;
    size_t count, slots;
    struct order_directory *directories; /* a hash table with linear probing */
};

static void sample_add(struct order_sample *sample, const struct order_file *file)
{
    if (!sample->first)
        sample->first = file;
    else if (!sample->other && sample->first->series != file->series)
        sample->other = file;
}

static const struct order_file *sample_outside(const struct order_sample *sample, uint64_t series)
{
    return sample->first && sample->first->series == series ? sample->other : sample->first;
}

static void obstacles_add(struct order_obstacles *obstacles, const struct order_file *file)
{
    sample_add(&obstacles->unsent, file);
    if (file->err || file->quarantined)
        sample_add(&obstacles->failed, file);
}

/* ------------------------------------------------------------------ the snapshot */

static int order_error(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    bool due = f->commit.due_ns && f->commit.due_ns <= zc_now_ns();
    if (!file_has_error(f) || due || file_is_uploading(f))
        return 0;
    return f->failures.last_err ? f->failures.last_err : -EIO;
}

/* Adds the file to the snapshot if it matters. Returns false without memory. */
static bool order_collect_file(struct order_pass *pass, struct zc_staged *f, int64_t latest_ns)
{
    zc_assert_locked(&f->lock);
    /* A file that was renamed during the snapshot may depend on saves that the snapshot lacks. */
    bool waits = order_waits(f->order.state) && f->order.dirty_ns <= latest_ns;
    bool live = f->state == STAGED_LIVE, retries = live && order_holds_retry(f);
    bool failed_save = live ? file_has_error(f) && file_has_seal(f) && !commit_is_periodic(f)
                            : file_is_unsent(f) && file_is_finished(f);
    waits = waits && live;
    bool blocks = live && file_is_confirmed(f);
    if (!f->source || file_is_leaving(f) || !(waits || blocks || retries || failed_save))
        return true;
    bool outage = error_is_outage(f->failures.last_err);
    char *path = strdup(f->path);
    if (!path)
        return false;
    zc_staged_ref(f);
    pass->files[pass->count++] = (struct order_file){.f = f,
                                                     .path = path,
                                                     .position = f->order.dirty_ns,
                                                     .source = (uintptr_t)f->source,
                                                     .waits = waits,
                                                     .renamed = order_is_renamed(f->order.state),
                                                     .kept = f->overwrite.kept,
                                                     .blocks = blocks,
                                                     .retries = retries,
                                                     .empty = f->content.size == 0,
                                                     .revived = f->inherited && !blocks,
                                                     .failed_save = failed_save && f->content.size,
                                                     .quarantined = !live,
                                                     .outage = outage,
                                                     .err = order_error(f),
                                                     .known_ns = outcome_rejection_known_ns(f)};
    return true;
}

/* Takes the snapshot, and returns true if it is complete. The stage's lock keeps a save from being
 * superseded by one that the snapshot lacks. */
static bool order_collect(struct order_pass *pass, struct zc_stage *s)
{
    int64_t latest_ns = atomic_load(&s->order.latest_ns);
    pthread_mutex_lock(&s->lock);
    pass->files = malloc((zc_list_count(&s->files) + 1) * sizeof(*pass->files));
    bool complete = pass->files && !s->order.suspended;
    zc_list_each (struct zc_staged, f, &s->files, link) {
        pthread_mutex_lock(&f->lock);
        complete = complete && order_collect_file(pass, f, latest_ns);
        pthread_mutex_unlock(&f->lock);
    }
    pthread_mutex_unlock(&s->lock);
    return complete;
}

static int order_compare(const void *a, const void *b)
{
    const struct order_file *x = a, *y = b;
    return (x->position > y->position) - (x->position < y->position);
}

/* Sorts the snapshot, and allocates the table of directories. Returns false without memory. */
static bool order_prepare(struct order_pass *pass)
{
    size_t directories = 1;
    for (struct order_file *file = pass->files; file < pass->files + pass->count; file++) {
        file->series = order_series(file->path);
        if (zc_staged_is_temporary(file->path) || log_is_event_file(file->path))
            file->blocks = file->failed_save = false;
        for (const char *at = file->path; at; at = strchr(at + 1, '/'))
            directories++;
        directories++; /* for order_kept_saves */
    }
    qsort(pass->files, pass->count, sizeof(*pass->files), order_compare);
    pass->slots = 2 * directories;
    pass->directories = calloc(pass->slots, sizeof(*pass->directories));
    return pass->directories != NULL;
}

/* ------------------------------------------------------------------ decisions */

/* Returns the directory that the first `len` bytes of the file's path name. */
static struct order_directory *order_directory_of(struct order_pass *pass,
                                                  const struct order_file *file, size_t len)
{
    uint64_t key = zc_hash64(file->source, file->path, len) | 1;
    size_t i = key % pass->slots;
    while (pass->directories[i].key && pass->directories[i].key != key)
        i = (i + 1) % pass->slots;
    pass->directories[i].key = key;
    return &pass->directories[i];
}

/* Returns the kept saves (rewrite.c) of the file's path that the pass has visited. */
static struct order_obstacles *order_kept_saves(struct order_pass *pass,
                                                const struct order_file *file)
{
    return &order_directory_of(pass, file, strlen(file->path))->saves;
}

static enum order_failure order_failure_of(const struct order_file *file)
{
    if (file->quarantined || file->revived)
        return FAILURE_INHERITED;
    return file->known_ns == 0 ? FAILURE_SEEN : FAILURE_UNSEEN;
}

static void order_block_ancestors(struct order_pass *pass, const struct order_file *file)
{
    for (size_t len = 0; file->path[len]; len++) {
        if (len > 0 && file->path[len - 1] != '/')
            continue;
        struct order_directory *d = order_directory_of(pass, file, len);
        if (file->blocks)
            obstacles_add(&d->saves, file);
        if (file->blocks && file->renamed)
            obstacles_add(&d->renames, file);
        if (file->failed_save)
            obstacles_add(&d->failures[order_failure_of(file)], file);
    }
}

/* Lets the file be uploaded, or fails its commit with the error of the save `failed`, so that no
 * caller or unmount waits for it indefinitely. */
static void order_apply(const struct order_file *file, const struct order_file *failed)
{
    struct zc_staged *f = file->f;
    struct zc_error why;
    pthread_mutex_lock(&f->lock);
    bool unchanged = f->state == STAGED_LIVE && f->source && order_waits(f->order.state) &&
                     f->order.dirty_ns == file->position && !f->commit.pause;
    if (unchanged && !failed) {
        f->order.state = file->renamed ? ORDER_READY : ORDER_NONE;
        if (file_has_error(f) && file_has_seal(f) && f->content.fd >= 0)
            commit_request(f);
    } else if (unchanged && !file_is_committing(f) && f->change.wanted > f->change.stored) {
        zc_error_set(&why, failed->err, "it must follow %.300s, which cannot be uploaded",
                     failed->path);
        outcome_failed(f, failed->err, why.text);
        record_mark_outdated(f);
    }
    pthread_mutex_unlock(&f->lock);
    commit_step(f);
}

/* Decides about a waiting file, once all earlier files were visited. */
static void order_decide(struct order_pass *pass, struct order_file *file)
{
    const struct order_directory *d = order_directory_of(pass, file, stage_parent_len(file->path));
    const struct order_obstacles *earlier = file->renamed ? &d->saves : &d->renames;
    const struct order_file *failed = sample_outside(&earlier->failed, file->series);
    const struct order_obstacles *kept = order_kept_saves(pass, file);
    if (!failed)
        failed = kept->failed.first;
    file->waits = kept->unsent.first || sample_outside(&earlier->unsent, file->series);
    file->err = failed ? failed->err : 0;
    if (failed || !file->waits)
        order_apply(file, failed);
}

/* Lets a retry begin, or fails it because of the save `failed`. The file keeps its kind of error, so
 * that it is retried again after an outage, and holds back no further deletions in a full store. Behind
 * a rejected or quarantined save it counts as rejected too, or it would stop the deletions of the whole source. */
static void order_apply_retry(const struct order_file *file, const struct order_file *failed)
{
    struct zc_staged *f = file->f;
    struct zc_error why;
    pthread_mutex_lock(&f->lock);
    bool unchanged = f->state == STAGED_LIVE && f->source && order_holds_retry(f) &&
                     f->order.dirty_ns == file->position && !f->commit.pause;
    if (unchanged && !failed) {
        f->order.held_change = 0;
    } else if (unchanged) {
        int own = f->failures.last_err;
        zc_error_set(&why, own && !error_is_outage(own) ? own : -EIO,
                     "it must follow %.300s, which cannot be uploaded", failed->path);
        outcome_failed(f, why.code, why.text);
        if (failed->quarantined || !error_is_outage(failed->err))
            outcome_share_rejection(f, failed->quarantined ? 0 : failed->known_ns);
        record_mark_outdated(f);
    }
    pthread_mutex_unlock(&f->lock);
    commit_step(f);
}

static const struct order_file *sample_before_retry(const struct order_sample *sample,
                                                    const struct order_file *file)
{
    return file->empty ? sample->first : sample_outside(sample, file->series);
}

/* Returns true if the file's retry must follow the failed saves of this kind. Those of earlier mounts
 * hold back no automatic retry: a resumed save counts as confirmed, so it would stop all deletions. */
static bool order_retry_follows(const struct order_file *file, enum order_failure kind)
{
    if (file->revived)
        return true;
    return kind == FAILURE_UNSEEN || (kind == FAILURE_SEEN && !file->outage);
}

/* Decides about a retry, once all earlier files were visited. */
static void order_decide_retry(struct order_pass *pass, struct order_file *file)
{
    const struct order_directory *d =
        order_directory_of(pass, file, file->empty ? 0 : stage_parent_len(file->path));
    const struct order_file *failed = NULL;
    bool waits = false;
    for (enum order_failure kind = 0; kind < FAILURE_KINDS && !failed; kind++) {
        if (!order_retry_follows(file, kind))
            continue;
        failed = sample_before_retry(&d->failures[kind].failed, file);
        waits = waits || sample_before_retry(&d->failures[kind].unsent, file);
    }
    file->retries = !failed && waits;
    if (failed)
        file->err = failed->err ? failed->err : -EIO;
    if (!file->retries)
        order_apply_retry(file, failed);
}

static void order_pass(struct zc_stage *s)
{
    struct order_pass pass = {0};
    int64_t begun_ns = zc_now_ns();
    size_t waiting = 0;
    if (order_collect(&pass, s) && order_prepare(&pass)) {
        int64_t now_ns = zc_now_ns();
        atomic_store(&s->order.next_ns, now_ns + ORDER_REST * (now_ns - begun_ns));
        for (struct order_file *file = pass.files; file < pass.files + pass.count; file++) {
            if (file->waits)
                order_decide(&pass, file);
            if (file->retries)
                order_decide_retry(&pass, file);
            if (file->blocks || file->failed_save)
                order_block_ancestors(&pass, file);
            if (file->blocks && file->kept)
                obstacles_add(order_kept_saves(&pass, file), file);
            waiting += file->waits || file->retries;
        }
    }
    atomic_store(&s->order.waiting, waiting); /* the periodic scan finds later ones */
    for (size_t i = 0; i < pass.count; i++) {
        zc_staged_unref(pass.files[i].f);
        free(pass.files[i].path);
    }
    free(pass.files);
    free(pass.directories);
}

/* ------------------------------------------------------------------ events */

static void order_run(struct zc_job *job, bool ending)
{
    struct zc_stage *s = zc_container_of(job, struct zc_stage, order.job);
    if (!ending && !atomic_load(&s->frozen))
        order_pass(s);
}

void order_init(struct stage_order *o)
{
    o->job.run = order_run;
}

void order_retry(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (f->state == STAGED_LIVE && (file_is_confirmed(f) || order_is_retry(f)) &&
        file_has_error(f) && !order_waits(f->order.state) && !file_is_uploading(f))
        commit_schedule(f, zc_now_ns());
}

void order_suspend(struct zc_stage *s)
{
    pthread_mutex_lock(&s->lock);
    s->order.suspended++;
    pthread_mutex_unlock(&s->lock);
}

void order_resume(struct zc_stage *s)
{
    pthread_mutex_lock(&s->lock);
    s->order.suspended--;
    if (!zc_list_empty(&s->files))
        zc_worker_post(&s->worker, &s->order.job, 0);
    pthread_mutex_unlock(&s->lock);
}
