/* SPDX-License-Identifier: Apache-2.0 */
/* The version in the store that a staged file's commit may replace. */
#ifndef ZC_STAGE_PRECONDITION_H
#define ZC_STAGE_PRECONDITION_H

#include "data/staging/recovery/record.h"
#include "data/staging/stage.h"

/* Whether an upload without a response may have changed the store's file. */
enum upload_outcome {
    OUTCOME_KNOWN,
    OUTCOME_UNKNOWN, /* the store may have the upload's bytes, or a part of them */
    OUTCOME_UNSETTLED /* reconciliation found no other writer, but the upload may still take effect */
};

/* The base version: the file that the store has at a staged file's path, as far as this mount
 * knows. */
struct stage_base {
    bool exists; /* the store has a file there: the one to replace, or an earlier upload */
    bool known;  /* `version` is valid */
    bool empty;  /* that file is known to have no bytes */
    char version[ZC_VERSION_MAX + 1]; /* "": the store has no file at the path */
    enum upload_outcome outcome;
    uint64_t request_change; /* the last change number in an upload with an unknown outcome, or 0 */
};

/* Which version in the store a commit may replace. */
enum precondition_kind {
    PRECONDITION_REPLACE, /* the file was created or truncated to zero here: the last close wins */
    PRECONDITION_MODIFY,  /* the file was modified in place or appended to: only the base version */
    PRECONDITION_CREATE   /* the file was created exclusively: the path must not exist */
};

/* The write precondition of a file's next commit. */
struct staged_precondition {
    enum precondition_kind kind;
    struct stage_base base;
    bool truncated; /* the file was truncated to zero over a version that the store still has */
    /* Identifies the file that the last upload to this path was about to publish; or "". */
    char fingerprint[RECORD_FINGERPRINT_MAX + 1];
    char mark[ZC_MARK_BYTES]; /* the marks of all uploads of this file share its token */
};

/* The values to restore if a commit under a new name fails. */
struct staged_rename {
    char *old_path; /* NULL: no such commit is in progress */
    enum precondition_kind old_kind;
    struct stage_base old_base;
};

/* Write preconditions. All functions are called under the lock. */
/* Sets the base version. `version` is interpreted like zc_staged_config.replaces. */
void precondition_set_base(struct zc_staged *f, const char *version);
void precondition_init(struct zc_staged *f, const struct zc_staged_config *cfg);
/* Notes a truncation to zero, after which the file is a new save instead of a modification. */
void precondition_note_emptied(struct zc_staged *f);
/* Lets the next commit replace any version. */
void precondition_waive(struct zc_staged *f);
/* Makes the file continue from the base version and the uploads of the previous save of its path. */
void precondition_inherit(struct zc_staged *f, const struct staged_precondition *previous);
/* Like precondition_inherit, for a file that an open has truncated. */
void precondition_supersede(struct zc_staged *f, const struct staged_precondition *previous);
/* Adopts the base version with which another save of the path has ended its turn. */
void precondition_rebase(struct zc_staged *f, const struct stage_base *base);
/* Makes the next commit upload the file under a new path. Takes ownership of `take_path`. */
void precondition_rename_begin(struct zc_staged *f, char *take_path, const struct zc_staged_to *to);
/* Ends a commit under a new path. Returns true if it failed and the old path was restored. */
bool precondition_rename_end(struct zc_staged *f, int err);
/* Returns true if a background commit must not recreate a base version that was deleted. */
bool precondition_continues_base(const struct zc_staged *f);
/* Sets the write precondition of a PUT or FINISH request. */
void precondition_apply(const struct zc_staged *f, struct zc_req *req);

#endif
