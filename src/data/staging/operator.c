/* SPDX-License-Identifier: Apache-2.0 */
/* The commands of `zcache staged`, which list, upload and drop the files that the store lacks. */
#include "backend/layers/layers.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static void file_get_id(struct zc_staged *f, char id[RECORD_ID + 1])
{
    pthread_mutex_lock(&f->lock);
    memcpy(id, f->id, sizeof(f->id));
    pthread_mutex_unlock(&f->lock);
}

/* Returns true if the file's upload starts within the grace period. */
static bool file_uploads_soon(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return !file_has_error(f) && f->commit.due_ns &&
           f->commit.due_ns <= zc_now_ns() + STAGE_GRACE_NS;
}

static bool file_is_promised(const struct zc_staged *f)
{
    return file_verdict(f, EVENT_CRASH) == VERDICT_PUBLISH;
}

/* Unlike file_is_fragment, this also covers an inherited file whose source is not mounted. */
static bool file_is_incomplete(const struct zc_staged *f)
{
    if (file_has_error(f))
        return diagnosis_is_incomplete(f->diagnosis.kind);
    return f->working.phase == PHASE_ABANDONED && !file_has_seal(f);
}

static bool file_is_pending(const struct zc_staged *f)
{
    bool due = f->commit.due_ns && f->commit.due_ns <= zc_now_ns();
    return f->source && f->state == STAGED_LIVE &&
           (due || file_is_uploading(f) || !file_has_error(f));
}

static int each_one(struct zc_staged *f, int (*fn)(void *user, const struct zc_staged_info *i),
                    void *user)
{
    char name[STAGEDIR_NAME_BYTES];
    zc_autofree char *file = NULL;
    char id[RECORD_ID + 1];
    file_get_id(f, id);
    stagedir_data_name(id, name);
    if (asprintf(&file, "%s/%s", f->stage->dir, name) < 0) {
        file = NULL;
        return -ENOMEM;
    }
    pthread_mutex_lock(&f->lock);
    zc_autofree char *path = strdup(f->path),
                     *error = file_has_error(f) ? diagnosis_format(&f->diagnosis) : strdup("");
    struct zc_staged_info i = {.id = id,
                               .source = f->identity,
                               .credentials = f->credentials,
                               .path = path,
                               .file = file,
                               .size = f->content.size,
                               .sent = f->upload ? upload_sent(f->upload) : 0,
                               .nonresident = spans_nonresident_bytes(&f->spans),
                               .since_ns = f->order.dirty_ns,
                               .writing = f->writers > 0,
                               .uploading = file_is_uploading(f) || file_uploads_soon(f),
                               .inherited = f->inherited,
                               .superseded = file_is_superseded_fragment(f),
                               .error = error,
                               .pending = file_is_pending(f),
                               .confirmed = file_is_promised(f),
                               .finished = file_is_finished(f),
                               .fragment = file_is_incomplete(f),
                               .lost = !f->upload && spans_find(&f->spans, SPAN_UPLOAD) >= 0};
    bool unsent = file_is_unsent(f);
    pthread_mutex_unlock(&f->lock);
    if (!path || !error)
        return -ENOMEM;
    return unsent ? fn(user, &i) : 0;
}

int zc_stage_each(struct zc_stage *s, int (*fn)(void *user, const struct zc_staged_info *i),
                  void *user)
{
    autofiles all = files_get(s);
    int r = 0;
    for (size_t i = 0; i < all.n && r == 0; i++)
        r = each_one(all.at[i], fn, user);
    return r;
}

static struct zc_staged *stage_find(const struct files *all, const char *id)
{
    for (size_t i = 0; i < all->n; i++) {
        char own[RECORD_ID + 1];
        file_get_id(all->at[i], own);
        if (strcmp(own, id) == 0)
            return all->at[i];
    }
    return NULL;
}

static bool stage_has_uploaded(struct zc_stage *s, const char *id)
{
    bool found = false;
    pthread_mutex_lock(&s->lock);
    for (size_t i = ZC_MIN(s->uploaded.count, STAGE_UPLOADED_IDS); i-- > 0 && !found;)
        found = strcmp(s->uploaded.ids[i], id) == 0;
    pthread_mutex_unlock(&s->lock);
    return found;
}

/* Lets the next commit upload an incomplete file, and replace any version. Returns 1, 0 if the
 * store already has the file, or negative errno. */
static int retry_prepare(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (file_is_discarded(f))
        return -ENOENT;
    if (!file_is_unsent(f))
        return 0;
    if (!f->source)
        return -ENXIO;
    if (file_is_superseded_fragment(f))
        diagnosis_clear(&f->diagnosis);
    file_transition(f, TRANSITION_RESUME);
    working_accept(f);
    precondition_waive(f);
    return 1;
}

int zc_stage_find_target(struct zc_stage *s, const char *id, struct zc_attr *stored)
{
    autofiles all = files_get(s);
    struct zc_staged *f = stage_find(&all, id);
    return f ? file_find_target(f, stored) : -ENOENT;
}

int zc_stage_retry(struct zc_stage *s, const char *id, zc_staged_fn *fn, void *user)
{
    autofiles all = files_get(s);
    struct zc_staged *f = stage_find(&all, id);
    int r = f || stage_has_uploaded(s, id) ? 0 : -ENOENT;
    if (f) {
        pthread_mutex_lock(&f->lock);
        r = retry_prepare(f);
        pthread_mutex_unlock(&f->lock);
    }
    if (r == 0)
        fn(user, 0);
    if (r <= 0)
        return r;
    r = zc_staged_open_data(f);
    if (r == 0)
        zc_staged_commit(f, ZC_COMMIT_NOW, fn, user);
    return r;
}

/* Returns true if the file has a complete save, which is then sealed and out of quarantine. */
static bool complete_prepare(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (!file_is_unsent(f) || !(file_is_promised(f) || file_is_finished(f)))
        return false;
    if (f->state == STAGED_QUARANTINED) {
        file_transition(f, TRANSITION_RESUME);
        working_accept(f);
        seal_working_copy(f);
    }
    order_hold_retry(f);
    return true;
}

/* Returns the result of zc_stage_upload_complete, or -EINPROGRESS. */
static int complete_result(struct zc_staged *f)
{
    int r = 0;
    pthread_mutex_lock(&f->lock);
    bool unsent = file_is_unsent(f);
    if (atomic_load(&f->stage->draining) || atomic_load(&f->stage->stopping))
        r = -ESHUTDOWN;
    else if ((unsent && file_is_uploading(f)) || promote_is_due(f) || f->content.promoting)
        r = -EINPROGRESS;
    else if (unsent && file_has_error(f) && zc_error_is_retryable(f->failures.last_err))
        r = -EIO;
    pthread_mutex_unlock(&f->lock);
    return r;
}

int zc_stage_upload_complete(struct zc_stage *s, const char *id)
{
    autofiles all = files_get(s);
    struct zc_staged *f = stage_find(&all, id);
    if (!f)
        return 0;
    pthread_mutex_lock(&f->lock);
    bool mounted = f->source != NULL, complete = mounted && complete_prepare(f);
    pthread_mutex_unlock(&f->lock);
    if (!complete)
        return mounted ? 0 : -ENXIO;
    /* A commit with a waiter would count as the last close, and replace any version. */
    commit_start_background(f);
    int r;
    pthread_mutex_lock(&s->lock);
    while ((r = complete_result(f)) == -EINPROGRESS)
        stage_wait(s, STAGE_TICK_NS);
    pthread_mutex_unlock(&s->lock);
    return r;
}

int zc_stage_drop(struct zc_stage *s, const char *id)
{
    autofiles all = files_get(s);
    struct zc_staged *f = stage_find(&all, id);
    if (!f)
        return losses_drop(s, id);
    pthread_mutex_lock(&f->lock);
    int r = f->writers || f->commit.pause ? -EBUSY : file_is_unsent(f) ? 0 : -ENOENT;
    if (r == 0)
        file_quarantine(f);
    pthread_mutex_unlock(&f->lock);
    if (r == 0)
        zc_staged_discard(f);
    return r;
}
