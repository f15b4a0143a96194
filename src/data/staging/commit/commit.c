/* SPDX-License-Identifier: Apache-2.0 */
/* The commit state of a staged file, and the events that need no request. */
#include "base/invariant.h"
#include "data/staging/commit/internal.h"

#include <stdio.h>

void commit_init(struct zc_staged *f)
{
    f->change.last = 1;
    f->change.first_offset = f->change.prior_offset = UINT64_MAX;
    zc_list_init(&f->commit.waiters);
    zc_list_init(&f->commit.pausers);
    zc_list_init(&f->transport.requests);
    zc_list_init(&f->transport.abandoned_uploads);
    zc_list_init(&f->invalidation.link);
}

void commit_free(struct zc_staged *f)
{
    upload_free(f->upload);
    zc_list_drain (struct stage_upload, upload, &f->transport.abandoned_uploads, link)
        upload_free(upload);
}

void commit_advance(struct zc_staged *f, enum commit_event event)
{
    zc_invariant(commit_phase_accepts(f->commit.phase, event),
                 "a commit gets only the events of its phase");
    f->commit.phase = commit_phase_after(event);
}

/* ------------------------------------------------------------------ the schedule */

void commit_request(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    f->change.wanted = file_sealed_change(f);
    f->commit.due_ns = 0;
}

void commit_schedule(struct zc_staged *f, int64_t due_ns)
{
    zc_assert_locked(&f->lock);
    f->commit.due_ns = due_ns;
}

void file_quarantine(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    file_transition(f, TRANSITION_QUARANTINE);
    f->commit.unname = true;
    f->seal.promise = PROMISE_NONE;
    f->change.wanted = f->change.stored;
    f->commit.due_ns = 0;
}

/* ------------------------------------------------------------------ changes of the file */

void commit_note_change(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    f->time.mtime_ns = f->time.written_ns = zc_wall_ns();
    f->time.reported_ns = f->remote.idle_ns = 0;
    if (f->change.stored == f->change.last)
        position_note_change(f, f->time.mtime_ns);
    f->change.last++;
    f->change.attributes = 0;
}

void commit_note_attributes(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (!file_is_unsent(f))
        position_note_change(f, zc_wall_ns());
    f->change.last++;
    f->change.attributes++;
}

void commit_forbid_append(struct zc_staged *f)
{
    f->change.first_offset = 0;
}

/* ------------------------------------------------------------------ the store's version */

void file_set_attr(struct zc_staged *f, const struct zc_attr *attr)
{
    f->remote.attr = *attr;
    snprintf(f->remote.version, sizeof(f->remote.version), "%s",
             attr->version ? attr->version : "");
    f->remote.attr.version = f->remote.version;
    if (file_keeps_mtime(f) && f->change.stored == f->change.last)
        f->remote.attr.mtime_ns = f->time.mtime_ns;
}

void commit_note_mtime(struct zc_staged *f, int64_t mtime_ns)
{
    f->remote.attr.mtime_ns = mtime_ns;
}

void commit_note_fill(struct zc_staged *f, const struct zc_attr *attr)
{
    zc_assert_locked(&f->lock);
    f->change.stored = f->change.last;
    file_set_attr(f, attr);
    precondition_set_base(f, f->remote.version);
    f->precondition.kind = attr->size > 0 ? PRECONDITION_MODIFY : PRECONDITION_REPLACE;
    f->precondition.truncated = false;
    f->precondition.base.empty = attr->size == 0;
}
