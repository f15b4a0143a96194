/* SPDX-License-Identifier: Apache-2.0 */
/* Responses to write requests, and their meaning for the commit. */
#include "data/staging/commit/internal.h"

#include <errno.h>
#include <string.h>

#define COMMIT_MAX_RESTARTS 20 /* restarts in a row after concurrent writes */

/* Returns true if a failed request should be repeated, because the file was modified while the
 * request read it. An upload that the store has expired, as some do after a week, is also restarted
 * once. With shared parts, each rival that stores the file first causes a restart. */
static bool response_allows_restart(const struct zc_staged *f, const struct stage_request *r,
                                    int err)
{
    bool outrun = f->source->be->traits.shared_parts && !upload_has_only_copy(f);
    bool gone = err == -ENOENT && r->up && (f->commit.restarts == 0 || outrun);
    /* Sealed bytes change only through a shared mapping of an adopted file. */
    bool unsealed =
        f->content.passthrough ||
        (r->req.op == ZC_OP_PART && (!file_is_committing(f) || r->changes < f->commit.change));
    bool changed = unsealed && (err == -EAGAIN || err == -ECANCELED) &&
                   (f->content.truncating || f->change.last != r->changes);
    return (gone || changed) && !file_is_discarded(f) && !atomic_load(&f->stage->stopping) &&
           f->commit.restarts < COMMIT_MAX_RESTARTS;
}

/* ------------------------------------------------------------------ multipart uploads */

static void response_to_part(struct zc_staged *f, struct stage_request *r, int err)
{
    struct upload_part *p = &r->up->parts[r->req.part];
    p->in_flight = false;
    if (err == 0) {
        free(p->text);
        p->text = strdup(r->req.result.text);
        p->len = r->req.len;
        p->sent = r->changes;
        if (p->text)
            return;
        err = -ENOMEM;
    }
    if (r->up != f->upload)
        return;
    if (r->req.source && err != -ENOENT && err != -ECANCELED) {
        f->transport.no_part_copy = true; /* upload the bytes instead */
        return;
    }
    /* In any other phase, the commit waits for another request, and this part was sent early. */
    bool needed = f->commit.phase == COMMIT_SENDING_PARTS;
    if (response_allows_restart(f, r, err)) {
        f->commit.restarts++;
        if (err == -ENOENT) { /* restart the commit with a new upload */
            if (needed)
                commit_advance(f, ON_REPEAT);
            upload_abandon(f);
        }
        return;
    }
    if (needed) {
        outcome_failed(f, err, r->req.err.text);
        return;
    }
    /* An early part failed. Pause early uploads; the commit reports the error if it persists. */
    f->transport.early_parts_ns = zc_now_ns() + STAGE_RETRY_NS;
    upload_abandon(f);
}

static void response_to_begin(struct zc_staged *f, struct stage_request *r, int err)
{
    struct stage_upload *up = r->up;
    if (err == 0)
        up->id = strdup(r->req.result.text);
    if (up->id || up != f->upload)
        return;
    if (err == -ENOTSUP) { /* no part was uploaded yet, so a single PUT can still send the file */
        f->transport.no_multipart = true;
        if (f->commit.phase == COMMIT_SENDING_PARTS)
            commit_advance(f, ON_REPEAT);
    }
    if (f->commit.phase == COMMIT_SENDING_PARTS)
        outcome_failed(f, err ? err : -ENOMEM, r->req.err.text);
    f->transport.early_parts_ns = zc_now_ns() + STAGE_RETRY_NS;
    upload_abandon(f);
}

/* ------------------------------------------------------------------ publications */

/* Returns true if the store has refused a request because its write precondition was false. */
static bool error_is_refusal(int err)
{
    return err == -ESTALE || err == -EEXIST;
}

/* The meaning of a response to a PUT, APPEND or FINISH. */
enum response_meaning {
    RESPONSE_STORED,
    RESPONSE_RESTART,         /* see response_allows_restart */
    RESPONSE_OWN_UPLOAD,      /* a refusal that may be the late effect of an upload of ours */
    RESPONSE_SUCCESSOR,       /* the caller is gone, and another writer has saved the file since */
    RESPONSE_DECLINED,        /* the store does not rewrite unchanged bytes */
    RESPONSE_ATTRIBUTES_LOST, /* any failure of an upload that was to change only attributes */
    RESPONSE_EMPTY_START,     /* a refusal of the empty file, which has been written since */
    RESPONSE_LOG_CONFLICT,    /* a refusal of a log's periodic commit */
    RESPONSE_CONFLICT,        /* any other refusal: the store keeps another writer's file */
    RESPONSE_FAILURE
};

/* The first rule that applies decides. */
static enum response_meaning response_interpret(const struct zc_staged *f,
                                                const struct stage_request *r, int err)
{
    bool refused = error_is_refusal(err) || err == -EOWNERDEAD; /* the latter: see orphan.c */
    bool replaces = f->precondition.kind == PRECONDITION_REPLACE;
    bool renames = f->rename.old_path != NULL;
    if (err == 0)
        return RESPONSE_STORED;
    if (response_allows_restart(f, r, err))
        return RESPONSE_RESTART;
    if (refused && r->prior == OUTCOME_UNSETTLED && f->commit.restarts < COMMIT_MAX_RESTARTS)
        return RESPONSE_OWN_UPLOAD;
    if (err == -EOWNERDEAD)
        return RESPONSE_SUCCESSOR;
    if (err == -ENOTSUP && r->req.same_bytes)
        return RESPONSE_DECLINED;
    if (file_lacks_only_attributes(f) && !renames)
        return RESPONSE_ATTRIBUTES_LOST;
    if (!refused)
        return RESPONSE_FAILURE;
    if (replaces && !renames && !f->commit.written_ns && f->working.phase != PHASE_UNTOUCHED)
        return RESPONSE_EMPTY_START;
    if (replaces && r->periodic && !f->overwrite.superseded)
        return RESPONSE_LOG_CONFLICT;
    return RESPONSE_CONFLICT;
}

static void response_to_publication(struct zc_staged *f, struct stage_request *r, int err)
{
    const char *why = r->req.err.text;
    switch (response_interpret(f, r, err)) {
    case RESPONSE_STORED:
        outcome_succeeded(f, r->changes, &r->req.result.attr);
        break;
    case RESPONSE_RESTART:
        f->commit.restarts++;
        commit_advance(f, ON_REPEAT);
        break;
    case RESPONSE_OWN_UPLOAD: /* the commit starts again, with a reconciliation */
        f->commit.restarts++;
        f->precondition.base.outcome = OUTCOME_UNKNOWN;
        commit_advance(f, ON_REPEAT);
        break;
    case RESPONSE_SUCCESSOR:
        outcome_overtaken(f, why);
        break;
    case RESPONSE_DECLINED:
        outcome_declined(f);
        break;
    case RESPONSE_ATTRIBUTES_LOST:
        outcome_attributes_failed(f, err, why);
        break;
    case RESPONSE_EMPTY_START: /* the next seal decides */
        outcome_skipped(f);
        break;
    case RESPONSE_LOG_CONFLICT:
        outcome_log_conflict(f);
        break;
    case RESPONSE_CONFLICT:
        outcome_conflict(f, f->precondition.kind == PRECONDITION_CREATE ? err : -ESTALE, why);
        break;
    case RESPONSE_FAILURE:
        outcome_failed(f, err, why);
        break;
    }
}

/* ------------------------------------------------------------------ all requests */

void response_take(struct zc_staged *f, struct stage_request *r, int err)
{
    struct stage_upload *up = r->up;
    if (up)
        up->in_flight--;
    if (err == 0 && r->req.op != ZC_OP_BEGIN && r->req.op != ZC_OP_ABORT) {
        atomic_store(&f->source->uploads.progress_ns, zc_now_ns());
        f->transport.parts_err = 0;
    } else if (err < 0 && err != -ENOTSUP && err != -ECANCELED && up && up == f->upload) {
        f->transport.parts_err = err;
    }
    bool replaces = r->req.op == ZC_OP_PUT || r->req.op == ZC_OP_FINISH;
    if (err < 0 && r->req.lost &&
        (r->req.op == ZC_OP_APPEND || (replaces && !error_is_refusal(err)))) {
        f->precondition.base.outcome = OUTCOME_UNKNOWN;
        f->precondition.base.request_change = r->changes;
    }
    switch (r->req.op) {
    case ZC_OP_BEGIN:
        response_to_begin(f, r, err);
        break;
    case ZC_OP_PART:
        response_to_part(f, r, err);
        break;
    case ZC_OP_ABORT: /* uploads_abort frees the upload once it has no ID */
        free(zc_steal_ptr(&up->id));
        break;
    case ZC_OP_APPEND:
        /* The store's file is in an unknown or unexpected state, so upload the whole file
         * instead. */
        if ((err == -ESTALE || err == -ECANCELED) && !file_is_append_only(f)) {
            commit_advance(f, ON_REPEAT);
            f->change.prior_offset = 0;
            break;
        }
        response_to_publication(f, r, err);
        break;
    case ZC_OP_FINISH:
        if (r->req.lost || up->finish != FINISH_NOT_LOST)
            up->finish = error_is_outage(err) ? FINISH_UNRESOLVED : FINISH_LOST;
        if (err == 0) { /* the upload is complete, and needs no ABORT */
            free(zc_steal_ptr(&up->id));
            outcome_upload_stored(f, UINT64_MAX);
        }
        if (up == f->upload)
            upload_abandon(f);
        response_to_publication(f, r, err);
        break;
    default:
        response_to_publication(f, r, err);
    }
}
