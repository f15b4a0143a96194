/* SPDX-License-Identifier: Apache-2.0 */
/* The commit's share in a fork (content/generation.c): the previous save takes over the sealed
 * generation, while a commit in progress continues to read its staging file. */
#include "data/staging/commit/internal.h"

/* Makes *holder keep the old staging file open, unless it already reads an even older one. */
static void fork_retain(struct zc_staged **holder, struct zc_staged *previous)
{
    if (!*holder)
        *holder = file_borrow(previous);
}

void commit_fork(struct zc_staged *f, struct zc_staged *p)
{
    zc_assert_locked(&f->lock);
    p->transport.fault_in_job.run = f->transport.fault_in_job.run;
    p->seal = f->seal;
    p->failures.rejection = f->failures.rejection;
    p->failures.group = f->failures.group;
    p->precondition = f->precondition;
    p->change.last = f->seal.change;
    p->change.first_offset = 0; /* it need not extend a version that a reconciliation finds */
    p->change.wanted = f->change.wanted > f->change.stored ? f->seal.change : 0;
    p->change.requested = commit_is_periodic(f) ? 0 : f->seal.change;
    p->commit.due_ns = f->commit.due_ns;

    if (file_is_committing(f))
        fork_retain(&f->commit.detached, p);
    zc_list_each (struct stage_request, r, &f->transport.requests, link)
        fork_retain(&r->detached, p);

    /* The previous save will replace the store's version, so no bytes of that can be reused. */
    seal_revoke(f);
    commit_note_change(f);
    f->change.first_offset = 0;
}
