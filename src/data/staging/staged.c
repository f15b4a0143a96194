/* SPDX-License-Identifier: Apache-2.0 */
/* Creation of a staged file, and queries of its state. */
#include "data/staging/internal.h"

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
        stagedir_discard(dir, id, "data");
        if (f)
            zc_staged_unref(f);
        else
            close(fd);
        return r;
    }
    missing_spans_init(f);
    memcpy(f->id, id, sizeof(id));
    f->set = cfg->set;
    f->time.named_ns = cfg->replaces ? 0 : f->time.mtime_ns;
    precondition_init(f, cfg);
    log_restart(f);
    working_init(f, cfg);
    f->writers = 1;
    zc_staged_ref(f);
    file_enlist(f);
    *out = f;
    return 0;
}

void zc_staged_attr(struct zc_staged *f, uint64_t *size, int64_t *mtime_ns)
{
    pthread_mutex_lock(&f->lock);
    *size = f->content.size;
    /* Report the store's mtime once the file is uploaded, unless close returned earlier with the
     * local one. make, tar and editors would take a later change of the time for a modification. */
    *mtime_ns = f->change.stored == f->change.last && !file_keeps_mtime(f) ? f->remote.attr.mtime_ns
                                                                           : f->time.mtime_ns;
    pthread_mutex_unlock(&f->lock);
}

uint64_t zc_staged_size(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    uint64_t size = f->content.size;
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
                                  .sending = file_is_committing(f),
                                  .discarded = file_is_discarded(f),
                                  .saved = file_is_saved(f),
                                  .local = staged_is_local(f),
                                  .replaceable = file_is_replaceable(f),
                                  .deferred =
                                      f->order.state == ORDER_WAITING && f->state == STAGED_LIVE,
                                  .claims = f->precondition.kind == PRECONDITION_CREATE &&
                                            file_is_confirmed(f) && !file_has_error(f),
                                  .fragment = working_state_of(f) == WORKING_FRAGMENT,
                                  .in_store = f->precondition.base.exists,
                                  .sent = f->remote.version[0] != '\0',
                                  .uploaded_ns = f->remote.uploaded_ns,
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
        memcpy(is.doubt, f->precondition.mark, ZC_MARK_TOKEN + 1);
    pthread_mutex_unlock(&f->lock);
    return is;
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
