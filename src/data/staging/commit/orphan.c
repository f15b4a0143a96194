/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commits whose callers are gone. The last close wins only while its application waits. A killed
 * job's upload may arrive long after its successor's, so it spares versions that are newer than the
 * call. Its request may already be in flight, so the backend applies that rule (struct zc_requester).
 */
#include "data/staging/commit/internal.h"

#include <string.h>

bool file_is_awaited(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    zc_list_each (struct stage_waiter, w, &f->commit.waiters, link) {
        if (!w->gone && !(w->caller && atomic_load(&w->caller->gone)))
            return true;
    }
    return false;
}

static int64_t orphan_limit_ns(struct zc_requester *caller, const char *path, const char *version)
{
    const struct stage_request *r = zc_container_of(caller, struct stage_request, caller);
    return strcmp(version, r->version) == 0 ? INT64_MAX : caller->call_ns;
}

void orphan_prepare(struct zc_staged *f, struct stage_request *r)
{
    r->caller.call_ns = f->commit.written_ns;
    zc_list_each (struct stage_waiter, w, &f->commit.waiters, link) {
        if (w->caller && f->rename.old_path)
            r->caller.call_ns = w->caller->call_ns;
    }
    r->caller.needs_target = precondition_continues_base(f);
    r->caller.limit_ns = orphan_limit_ns;
    r->caller.gone = !file_is_awaited(f);
    r->req.caller = &r->caller;
}

void orphan_update(struct zc_staged *f)
{
    zc_list_each (struct stage_request, r, &f->transport.requests, link) {
        if (r->req.caller)
            atomic_store(&r->caller.gone, !file_is_awaited(f));
    }
}

void zc_staged_orphan(struct zc_staged *f, int64_t before_ns)
{
    pthread_mutex_lock(&f->lock);
    zc_list_each (struct stage_waiter, w, &f->commit.waiters, link)
        w->gone |= !w->caller && w->call_ns <= before_ns;
    orphan_update(f);
    pthread_mutex_unlock(&f->lock);
}

void zc_stage_update_orphans(struct zc_stage *s)
{
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct zc_staged, f, &s->files, link) {
        pthread_mutex_lock(&f->lock);
        orphan_update(f);
        pthread_mutex_unlock(&f->lock);
    }
    pthread_mutex_unlock(&s->lock);
}

void zc_staged_set_unchecked(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    f->failures.unchecked = true;
    pthread_mutex_unlock(&f->lock);
}

void zc_staged_set_group(struct zc_staged *f, pid_t group)
{
    pthread_mutex_lock(&f->lock);
    /* Another job may close an inherited descriptor after the save. */
    if (f->change.last > file_sealed_change(f))
        f->failures.group = group;
    pthread_mutex_unlock(&f->lock);
}
