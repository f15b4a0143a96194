/* SPDX-License-Identifier: Apache-2.0 */
/* The commit state of a file that an earlier mount has left, from its recovery record. */
#include "data/staging/commit/internal.h"

#include <string.h>

/* Restores the seal of a confirmed file. Bytes that were appended to it later are a fragment. */
static void recover_seal(struct zc_staged *f, const struct stage_record *r)
{
    if (!r->safe) {
        working_abandon(f);
        return;
    }
    seal_working_copy(f);
    f->seal.promise = PROMISE_CONFIRMED;
    if (r->bounded && r->sealed < f->content.size) {
        f->seal.size = r->sealed;
        f->change.last++;
        working_abandon(f);
    }
}

static void recover_precondition(struct zc_staged *f, const struct stage_record *r)
{
    f->precondition.base.outcome = OUTCOME_UNKNOWN;
    if (r->exclusive)
        f->precondition.kind = PRECONDITION_CREATE;
    else
        f->precondition.kind = r->changes ? PRECONDITION_MODIFY : PRECONDITION_REPLACE;
    if (r->fingerprint)
        strcpy(f->precondition.fingerprint, r->fingerprint);
    if (r->mark)
        strcpy(f->precondition.mark, r->mark);
    else
        zc_mark_new("", f->precondition.mark);
    if (r->version) {
        const struct zc_attr attr = {.size = r->version_size, .version = r->version};
        file_set_attr(f, &attr);
        precondition_set_base(f, r->version); /* the non-resident spans belong to this version */
    }
    if (r->base)
        precondition_set_base(f, r->base[0] ? r->base : NULL);
}

static void recover_upload(struct zc_staged *f, struct stage_record *r)
{
    struct stage_upload *up = r->upload ? calloc(1, sizeof(*up)) : NULL;
    if (!up)
        return;
    up->id = zc_steal_ptr(&r->upload);
    up->path = zc_steal_ptr(&r->upload_path);
    zc_list_push_back(&f->transport.abandoned_uploads, &up->link);
}

void commit_recover(struct zc_staged *f, struct stage_record *r)
{
    recover_seal(f, r);
    f->change.failed = f->change.last;
    recover_precondition(f, r);
    recover_upload(f, r);
}
