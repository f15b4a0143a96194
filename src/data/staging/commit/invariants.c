/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants of a file's commit state, which hold after each step. */
#include "base/invariant.h"
#include "data/staging/commit/internal.h"

/* Returns true if a request with this operation can be the one that the phase waits for. */
static bool phase_awaits(enum commit_phase phase, enum zc_op op)
{
    return (phase == COMMIT_CHECKING && op == ZC_OP_STAT) ||
           (phase == COMMIT_COMPARING && op == ZC_OP_GET) ||
           (phase == COMMIT_PUTTING && op == ZC_OP_PUT) ||
           (phase == COMMIT_APPENDING && op == ZC_OP_APPEND) ||
           (phase == COMMIT_FINISHING && op == ZC_OP_FINISH);
}

/* Requests for parts may be in flight in any phase: ahead of a commit, or for an abandoned upload. */
static bool requests_match_phase(struct zc_staged *f)
{
    enum commit_phase phase = f->commit.phase;
    unsigned awaited = 0;
    zc_list_each (const struct stage_request, r, &f->transport.requests, link) {
        enum zc_op op = r->req.op;
        if (phase_awaits(phase, op))
            awaited++;
        else if (op != ZC_OP_BEGIN && op != ZC_OP_PART && op != ZC_OP_ABORT)
            return false;
    }
    return awaited == (commit_phase_is_single(phase) || phase == COMMIT_FINISHING);
}

void commit_check_invariants(struct zc_staged *f)
{
    if (!zc_checks_invariants())
        return;
    zc_assert_locked(&f->lock);
    const struct staged_change *change = &f->change;
    const struct staged_commit *commit = &f->commit;
    /* Such a file only waits for the responses to its withdrawn requests. */
    bool stops = file_is_discarded(f) || atomic_load(&f->stage->stopping);

    zc_invariant(change->stored <= change->last && change->wanted <= change->last &&
                     f->seal.change <= change->last,
                 "only changes that were made are sealed, requested or stored");
    zc_invariant(f->state != STAGED_LIVE || !file_has_seal(f) || f->seal.size <= f->content.size ||
                     f->content.truncating,
                 "the staging file contains its sealed generation");
    zc_invariant(commit->phase != COMMIT_STARTING, "a commit has chosen its first request");
    zc_invariant(requests_match_phase(f), "the requests in flight are those of the commit's phase");
    zc_invariant(commit->phase != COMMIT_SENDING_PARTS || f->upload || stops,
                 "a commit that sends parts has a multipart upload");
    zc_invariant(!file_is_committing(f) || commit->pause != PAUSE_IDLE || stops,
                 "a paused file is committed only at the request of the vfs");
    zc_invariant(!file_is_committing(f) || f->state != STAGED_CACHED,
                 "a promoted file has no commit");
    zc_invariant(!f->rename.old_path || commit->pause != PAUSE_NONE,
                 "only a paused file is committed under a new name");
}
