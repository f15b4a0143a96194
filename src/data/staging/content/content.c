/* SPDX-License-Identifier: Apache-2.0 */
/* The staging file of a staged file: its descriptor, and queries about its spans. */
#include "data/staging/internal.h"

void content_init(struct zc_staged *f, int take_fd)
{
    pthread_mutex_init(&f->content.lock, NULL);
    f->content.fd = take_fd;
}

void content_free(struct zc_staged *f)
{
    if (f->content.fd >= 0)
        close(f->content.fd);
    if (f->space.reserved)
        zc_cache_release_external(f->stage->cfg.cache, f->space.reserved);
    spans_free(&f->spans);
    checksums_free(&f->checksums);
    if (f->content.stored_object)
        zc_object_close(f->content.stored_object);
    pthread_mutex_destroy(&f->content.lock);
}

int zc_staged_open_data(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    bool open = f->content.fd >= 0;
    pthread_mutex_unlock(&f->lock);
    int fd = open ? 0 : stagedir_open(f->stage->dirfd, f->id);
    if (open || fd < 0)
        return fd;
    pthread_mutex_lock(&f->lock);
    if (f->content.fd < 0)
        f->content.fd = zc_steal_fd(&fd);
    pthread_mutex_unlock(&f->lock);
    if (fd >= 0)
        close(fd);
    return 0;
}

int zc_staged_fd(const struct zc_staged *f)
{
    return f->content.fd;
}

bool file_is_append_only(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->spans.nonresident && !f->source->be->traits.copies &&
           spans_find(&f->spans, SPAN_STORE) >= 0;
}

bool span_is_unmodified(const struct zc_staged *f, uint32_t span)
{
    zc_assert_locked(&f->lock);
    const struct stage_spans *sp = &f->spans;
    if (span >= sp->n)
        return false;
    uint64_t end = ZC_MIN((span + 1) * sp->size, f->content.size);
    return sp->at[span].where == SPAN_STORE ||
           (sp->at[span].where == SPAN_RESIDENT && sp->at[span].changed <= f->change.stored &&
            end <= f->remote.attr.size);
}

bool span_try_lock(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    bool taken = !f->content.moving_spans;
    f->content.moving_spans = true;
    return taken;
}

void space_note_stored(struct zc_staged *f)
{
    f->space.pressure = false;
}
