/* SPDX-License-Identifier: Apache-2.0 */
/* Requests of commits: their creation and withdrawal. */
#include "data/staging/commit/internal.h"

#include <errno.h>
#include <string.h>

struct zc_staged *file_borrow(struct zc_staged *f)
{
    if (f) {
        zc_staged_ref(f);
        atomic_fetch_add(&f->transport.borrowers, 1);
    }
    return f;
}

void file_return(struct zc_staged *f)
{
    if (f) {
        atomic_fetch_sub(&f->transport.borrowers, 1);
        zc_staged_unref(f);
    }
}

/* Returns what the upload preserves of the file that it replaces. */
static enum zc_keep request_keep(const struct zc_staged *f)
{
    /* A renamed file is unrelated to the file that it replaces. */
    if (!f->precondition.base.exists || order_is_renamed(f->order.state))
        return ZC_KEEP_NONE;
    bool modifies = f->precondition.kind == PRECONDITION_MODIFY && f->overwrite.superseded;
    return modifies || (f->change.stored > 0 && f->remote.attr.size > 0) ? ZC_KEEP_BYTES
                                                                         : ZC_KEEP_ATTRS;
}

/* A request gets the time that the oldest waiting call has left. */
static int64_t request_stall_ns(struct zc_staged *f)
{
    int64_t call_ns = zc_now_ns();
    zc_list_each (struct stage_waiter, w, &f->commit.waiters, link)
        call_ns = ZC_MIN(call_ns, w->call_ns);
    return zc_stage_timeout_ns(f->source, call_ns);
}

struct stage_request *request_add(struct zc_staged *f, struct todo *todo, enum zc_op op,
                                  struct stage_upload *up, char *take_text)
{
    zc_assert_locked(&f->lock);
    struct stage_request *r = calloc(1, sizeof(*r));
    if (!r) {
        free(take_text);
        return NULL;
    }
    *r = (struct stage_request){
        .req = {.op = op,
                .prio = zc_list_empty(&f->commit.waiters) ? ZC_PRIO_AHEAD : ZC_PRIO_DEMAND,
                .stall_ns = request_stall_ns(f),
                .progress = &r->progress,
                .path = up ? up->path : take_text,
                .fd = f->commit.detached ? f->commit.detached->content.fd : f->content.fd,
                .set = f->set,
                .shown_mtime_ns = file_keeps_mtime(f) ? f->time.mtime_ns : 0,
                .named_ns = f->rename.old_path ? ZC_NAMED_NOW : f->time.named_ns,
                .keep = request_keep(f),
                .done = todo->done},
        .f = f,
        .progress.source_ns = &f->source->uploads.progress_ns,
        .detached = file_borrow(f->commit.detached),
        .up = up,
        .prior = f->precondition.base.outcome,
        .changes = file_is_committing(f) && op != ZC_OP_PART ? f->commit.change : f->change.last,
        .text = take_text};
    /* Keep the mtime that applications have seen. Only for directory sources, since other stores
     * would need an extra request. */
    const struct zc_traits *t = &f->source->be->traits;
    if (t->owned && !t->networked && !f->set.mtime_set) {
        r->req.set.mtime_set = true;
        r->req.set.mtime_ns = f->time.mtime_ns;
    }
    if (up) {
        r->req.upload = up->id;
        up->in_flight++;
        if (op == ZC_OP_BEGIN)
            zc_mark_new(f->precondition.mark, up->mark);
        memcpy(r->req.mark, up->mark, sizeof(up->mark));
    } else {
        zc_mark_new(f->precondition.mark, r->req.mark);
    }
    zc_staged_ref(f);
    atomic_fetch_add(&f->stage->requests, 1);
    atomic_fetch_add(&f->source->requests, 1);
    zc_list_push_back(&f->transport.requests, &r->link);
    *todo->end = r;
    todo->end = &r->next;
    return r;
}

void requests_promote(struct zc_staged *f)
{
    zc_list_each (struct stage_request, r, &f->transport.requests, link) {
        if (!atomic_load(&r->req.promoted))
            zc_backend_promote(f->source->be, &r->req);
    }
}

void requests_drop(struct zc_staged *f, const struct stage_upload *up)
{
    bool stops = atomic_load(&f->stage->stopping);
    zc_list_each (struct stage_request, r, &f->transport.requests, link) {
        if ((up && r->up != up) || r->req.op == ZC_OP_ABORT)
            continue;
        if (stops && !atomic_load(&r->req.cancelled))
            zc_backend_cancel(f->source->be, &r->req);
        else if (!stops && !atomic_load(&r->req.recalled))
            zc_backend_recall(f->source->be, &r->req);
    }
}

void requests_recall_truncated(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    zc_list_each (struct stage_request, r, &f->transport.requests, link) {
        bool sends = r->req.op == ZC_OP_PART && !r->detached;
        if (sends && r->req.off + r->req.len > f->content.size && !atomic_load(&r->req.recalled))
            zc_backend_recall(f->source->be, &r->req);
    }
}
