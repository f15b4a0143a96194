/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reconciliation finds out whether an upload with an unknown outcome reached a store that keeps no
 * marks (HDFS, directories). The outcome is unknown after a lost response and after a crash.
 *
 * The next commit starts with a STAT. If the store has a version other than the base version, that
 * version becomes the new base only with one of these proofs:
 *
 *     fingerprint    it is the very file that an earlier upload was about to rename into place
 *     same bytes     a download of that version equals the staging file
 *     cut append     it is the base version's inode, and equals the start of the staging file
 *
 * Sizes and times prove nothing, because checkpoints of one job have equal sizes. Without a proof
 * the base stays as it is, so the write precondition fails and the staged file is quarantined.
 *
 * The store may still be processing the upload: a DataNode closes a cut append some time after the
 * connection broke. Unless reconciliation has seen another writer's file, the base is therefore
 * unsettled until a commit succeeds, and a failed write precondition leads to another reconciliation.
 */
#include "data/staging/commit/internal.h"

#include "backend/layers/layers.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define COMPARE_BUFFER (32 * ZC_KIB)

bool reconcile_is_due(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    return f->precondition.base.outcome == OUTCOME_UNKNOWN && !f->source->be->traits.marks;
}

/* Ends a reconciliation that has not found an upload of ours, so that the commit starts again with
 * the same base. `foreign`: another writer has changed the store's file. */
static void reconcile_end(struct zc_staged *f, bool foreign)
{
    f->precondition.base.outcome = foreign ? OUTCOME_KNOWN : OUTCOME_UNSETTLED;
    commit_advance(f, ON_REPEAT);
}

/* ------------------------------------------------------------------ fingerprints */

/* Gives a staged file the fingerprint of an upload to its path. The recovery record needs the
   fingerprint only if comparing bytes could not identify the upload: the staging file has other
   bytes than the upload, or lacks some. Returns true if the record was written. */
static bool fingerprint_note(struct zc_staged *f, const struct stage_request *r,
                             const char *fingerprint)
{
    pthread_mutex_lock(&f->lock);
    snprintf(f->precondition.fingerprint, sizeof(f->precondition.fingerprint), "%s", fingerprint);
    bool comparable =
        f == r->f && f->change.last == r->changes && !f->spans.nonresident && !f->record.bounded;
    bool record = f->record.exists && !comparable;
    pthread_mutex_unlock(&f->lock);
    if (record)
        record_update(f);
    return record;
}

static const struct stage_turn *fingerprint_turn(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    const struct stage_turn *turn = f->overwrite.turn;
    pthread_mutex_unlock(&f->lock);
    return turn;
}

/* Returns true for a kept save (rewrite.c) that will replace another upload than that of `sender`.
 * Updating the records of all kept saves for each upload would take quadratic time. */
static bool fingerprint_is_needless(struct zc_staged *f, const struct zc_staged *sender)
{
    pthread_mutex_lock(&f->lock);
    bool needless = f->overwrite.kept && f->overwrite.previous && f->overwrite.previous != sender;
    pthread_mutex_unlock(&f->lock);
    return needless;
}

bool reconcile_publishing(struct zc_publishing *publishing, const char *fingerprint)
{
    const struct stage_request *r = zc_container_of(publishing, struct stage_request, publishing);
    bool wrote = fingerprint_note(r->f, r, fingerprint);
    const struct stage_turn *turn = fingerprint_turn(r->f);
    if (!turn)
        return wrote;
    /* Later saves of the same path will replace this upload, so they must recognize it, too. */
    autofiles all = files_get(r->f->stage);
    for (size_t i = 0; i < all.n; i++) {
        if (all.at[i] != r->f && fingerprint_turn(all.at[i]) == turn &&
            !fingerprint_is_needless(all.at[i], r->f))
            wrote |= fingerprint_note(all.at[i], r, fingerprint);
    }
    return wrote;
}

/* Handles a STAT whose fingerprint shows that the store has the file from an earlier upload of
 * ours. */
static void fingerprint_matched(struct zc_staged *f, const struct zc_attr *remote)
{
    f->precondition.base.outcome = OUTCOME_UNSETTLED;
    /* The change number is known if this process made the upload, from this staging file. */
    if (f->precondition.base.request_change) {
        outcome_upload_stored(f, remote->size);
        upload_abandon(f);
        outcome_succeeded(f, f->precondition.base.request_change, remote);
        return;
    }
    /* That upload copied the non-resident spans, so they can be read from the new version. */
    if (f->spans.nonresident)
        file_set_attr(f, remote);
    precondition_set_base(f, remote->version);
    commit_advance(f, ON_REPEAT);
}

/* ------------------------------------------------------------------ comparing bytes */

static int compare_data(struct zc_req *req, const void *p, size_t n)
{
    struct stage_request *r = zc_container_of(req, struct stage_request, req);
    char local[COMPARE_BUFFER];
    for (size_t done = 0; done < n;) {
        size_t want = ZC_MIN(n - done, sizeof(local));
        ssize_t got = pread(req->fd, local, want, (off_t)r->compare.at);
        r->compare.differs = got <= 0 || memcmp(local, (const char *)p + done, (size_t)got) != 0;
        if (r->compare.differs)
            return -ESTALE;
        done += (size_t)got;
        r->compare.at += (uint64_t)got;
    }
    return 0;
}

/* Returns the offset from which the store's file must equal the staging file, or -1 if equal bytes
   would prove nothing. */
static int64_t compare_start(const struct zc_staged *f, const struct zc_result *found)
{
    /* Lock files are often equal, and only one creator may be told that it has won. */
    if (f->precondition.kind == PRECONDITION_CREATE && !zc_list_empty(&f->commit.waiters))
        return -1;
    if (found->appended ? found->attr.size > f->commit.size : found->attr.size != f->commit.size)
        return -1;
    if (!f->spans.nonresident)
        return 0;
    /* The non-resident spans are bytes of the base version, which an append does not change. */
    bool tail = found->appended && file_is_append_only(f) && !upload_has_only_copy(f);
    return tail ? (int64_t)f->remote.attr.size : -1;
}

/* Handles a successful comparison: the store's file equals the start of the sealed generation, or
 * all of it. */
static void compare_matched(struct zc_staged *f, const struct zc_attr *remote)
{
    f->precondition.base.outcome = OUTCOME_UNSETTLED;
    if (f->commit.size == remote->size) {
        upload_abandon(f);
        outcome_succeeded(f, f->commit.change, remote);
    } else {
        precondition_set_base(f, remote->version);
        commit_advance(f, ON_REPEAT);
    }
}

static void compare_begin(struct zc_staged *f, struct todo *todo, const struct zc_attr *remote,
                          uint64_t start)
{
    char *path = strdup(f->path);
    struct stage_request *r = path ? request_add(f, todo, ZC_OP_GET, NULL, path) : NULL;
    if (!r) {
        outcome_failed(f, -ENOMEM, NULL);
        return;
    }
    commit_advance(f, ON_OTHER_VERSION);
    r->compare.at = start;
    r->compare.attr = *remote;
    r->compare.attr.version = r->req.version = strcpy(r->version, remote->version);
    r->req.off = start;
    r->req.len = remote->size - start;
    r->req.size = remote->size;
    r->req.data = compare_data;
}

void reconcile_compared(struct zc_staged *f, struct stage_request *r, int err)
{
    zc_assert_locked(&f->lock);
    if (zc_error_is_retryable(err) || err == -ECANCELED || err == -ENOMEM) {
        outcome_failed(f, err, r->req.err.text);
        return;
    }
    if (err == 0)
        compare_matched(f, &r->compare.attr);
    else /* -ESTALE without a differing byte: the version changed again after the STAT */
        reconcile_end(f, err != -ESTALE || r->compare.differs);
}

/* ------------------------------------------------------------------ the store's current version */

void reconcile_found(struct zc_staged *f, struct stage_request *r, int err, struct todo *todo)
{
    zc_assert_locked(&f->lock);
    const struct zc_result *found = &r->req.result;
    const struct zc_attr *remote = &found->attr;
    if (err < 0 && err != -ENOENT) {
        outcome_failed(f, err, r->req.err.text);
        return;
    }
    if (err < 0) {
        reconcile_end(f, f->precondition.base.version[0] != '\0');
        return;
    }
    if (remote->kind != ZC_KIND_FILE ||
        strcmp(remote->version, f->precondition.base.version) == 0) {
        reconcile_end(f, remote->kind != ZC_KIND_FILE);
        return;
    }
    if (found->fingerprint && strcmp(found->fingerprint, f->precondition.fingerprint) == 0) {
        fingerprint_matched(f, remote);
        return;
    }
    int64_t start = compare_start(f, found);
    if (start < 0)
        reconcile_end(f, true);
    else if ((uint64_t)start == remote->size)
        compare_matched(f, remote);
    else if (file_is_discarded(f) || atomic_load(&f->stage->stopping))
        commit_advance(f, ON_REPEAT); /* the next step stops it */
    else
        compare_begin(f, todo, remote, (uint64_t)start);
}
