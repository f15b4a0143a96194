/* SPDX-License-Identifier: Apache-2.0 */
/* The multipart upload of a staged file: its creation, and its abort when it is abandoned. */
#include "data/staging/commit/internal.h"

#include <string.h>

#define COMMIT_ABORT_NS (10 * ZC_NS_PER_S) /* short, because an unmount waits for the ABORT */

struct stage_upload *file_new_upload(const struct zc_staged *f, char *take_path)
{
    zc_assert_locked(&f->lock);
    const struct zc_traits *t = &f->source->be->traits;
    /* The store copies non-resident spans as parts, so parts must have the size of a span. */
    bool away = f->spans.nonresident > 0;
    uint64_t part = away ? f->spans.size : upload_part_size(t, f->spans.size, f->content.size);
    return upload_new(take_path, t, part, !away);
}

void upload_drop(struct zc_staged *f)
{
    struct stage_upload *up = zc_steal_ptr(&f->upload);
    if (!up)
        return;
    zc_list_push_back(&f->transport.abandoned_uploads, &up->link);
    requests_drop(f, up);
}

bool upload_has_only_copy(const struct zc_staged *f)
{
    return spans_find(&f->spans, SPAN_UPLOAD) >= 0;
}

void upload_abandon(struct zc_staged *f)
{
    if (!upload_has_only_copy(f))
        upload_drop(f);
}

void commit_cancel_detached(struct zc_staged *f)
{
    if (!f->commit.detached || f->commit.phase != COMMIT_SENDING_PARTS || !f->upload)
        return;
    commit_advance(f, ON_CANCELLED);
    upload_drop(f);
}

const struct stage_upload *upload_unfinished(const struct zc_staged *f)
{
    if (f->upload && f->upload->id)
        return f->upload;
    zc_list_each (const struct stage_upload, up, &f->transport.abandoned_uploads, link) {
        if (up->id)
            return up;
    }
    return NULL;
}

bool upload_is_elsewhere(const struct zc_staged *f)
{
    return f->upload && strcmp(f->upload->path, f->path) != 0;
}

bool commit_note_range(struct zc_staged *f, uint64_t off, uint64_t end)
{
    zc_assert_locked(&f->lock);
    const struct zc_traits *t = &f->source->be->traits;
    int64_t now = zc_now_ns();
    f->change.first_offset = ZC_MIN(f->change.first_offset, off);
    if (f->commit.detached) /* the upload belongs to that generation */
        return false;
    if (!f->upload && f->content.size > t->put_size_max) {
        f->upload = file_new_upload(f, history_upload_path(f));
        off = 0; /* the new upload has none of the earlier bytes either */
    }
    if (!f->upload)
        return false;
    /* send.c repeats the call before it sends a part, and reports a failure. */
    (void)upload_wrote(f->upload, off, end, f->content.size, f->change.last, now);
    return upload_part_at(f->upload, off) != upload_part_at(f->upload, end);
}

bool commit_note_pressure(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (f->state != STAGED_LIVE || !f->source || f->content.fd < 0 || file_is_committing(f) ||
        f->commit.pause)
        return false;
    if (upload_is_elsewhere(f)) {
        if (upload_has_only_copy(f)) /* inherited from an older release */
            return false;
        atomic_store(&f->source->temporary_use, ZC_TEMPORARY_STORED);
        upload_drop(f);
    }
    bool work = false;
    bool may_succeed =
        !file_has_error(f) || (f->commit.due_ns && zc_now_ns() - f->failures.last_ns > ZC_NS_PER_S);
    if (file_has_seal(f) && may_succeed && f->change.wanted < f->seal.change) {
        commit_request(f);
        work = true;
    }
    if (!f->upload && f->writers && f->content.size > f->source->be->traits.put_size_max) {
        f->upload = file_new_upload(f, strdup(f->path));
        if (f->upload) /* repeated by send.c */
            (void)upload_wrote(f->upload, 0, f->content.size, f->content.size, f->change.last,
                               zc_now_ns());
        work = true;
    }
    return work;
}

void commit_leave_behind(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    f->commit.unname = true;
    f->commit.due_ns = 0;
    f->failures.last_err = 0; /* ends the retries in a full store */
    upload_drop(f);
}

void uploads_abort(struct zc_staged *f, struct todo *todo)
{
    if (!f->source)
        return;
    zc_list_each_safe (struct stage_upload, up, &f->transport.abandoned_uploads, link) {
        if (up->in_flight)
            continue;
        struct stage_request *r = up->id ? request_add(f, todo, ZC_OP_ABORT, up, NULL) : NULL;
        if (r) {
            r->req.stall_ns = COMMIT_ABORT_NS;
            continue;
        }
        zc_list_del(&up->link);
        upload_free(up);
    }
}
