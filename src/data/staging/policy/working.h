/* SPDX-License-Identifier: Apache-2.0 */
/* The working copy of a staged file, as the publication policy sees it. */
#ifndef ZC_STAGE_WORKING_H
#define ZC_STAGE_WORKING_H

#include "data/staging/hole.h"
#include "data/staging/policy/publication.h"
#include "data/staging/stage.h"

enum working_phase {
    PHASE_WRITTEN,
    PHASE_UNTOUCHED, /* see zc_staged_config.untouched */
    PHASE_ABANDONED  /* the unsealed changes are quarantined as soon as no seal is pending */
};

/* The facts about the working copy from which working_state_of derives its state. */
struct staged_working {
    struct stage_hole refused; /* covers the failed writes that have not been repeated */
    enum working_phase phase;
    bool from_scratch; /* the file was created or truncated to 0, and has not been sealed since */
};

/* All functions are called under the lock. */

enum working_state working_state_of(const struct zc_staged *f);
struct publication_state publication_state_of(const struct zc_staged *f);
/* Returns the policy's verdict for an event, without applying it. */
enum verdict file_verdict(const struct zc_staged *f, enum publication_event event);
/* Returns true if a write has failed, and was not repeated. */
bool working_lacks_write(const struct zc_staged *f);
/* Returns true if that also makes the working copy invalid. */
bool working_is_damaged(const struct zc_staged *f);
/* Returns true for a quarantined file whose bytes were neither confirmed nor refused by the store. */
bool file_is_fragment(const struct zc_staged *f);

void working_init(struct zc_staged *f, const struct zc_staged_config *cfg);
/* Note that [off, end) could not be written, and that it was written or truncated away. For a
 * truncation, `end` is UINT64_MAX. */
void working_note_refusal(struct zc_staged *f, uint64_t off, uint64_t end);
void working_note_change(struct zc_staged *f, uint64_t off, uint64_t end);
/* Notes that [off, end) has the bytes that the application wants there, without a change. */
void working_note_repair(struct zc_staged *f, uint64_t off, uint64_t end);
/* Notes that the last seal has the content of the working copy. */
void working_note_seal(struct zc_staged *f);
/* Notes that an exclusive create has only claimed the name, so that the save is still to come. */
void working_note_claim(struct zc_staged *f);
/* Notes that the last writer is gone. Failed writes that have left no trace are forgotten. */
void working_note_release(struct zc_staged *f);
/* Makes an untouched file count as written. */
void working_touch(struct zc_staged *f);
/* Marks the unsealed changes as a fragment. */
void working_abandon(struct zc_staged *f);
/* Makes the working copy count as complete, because the operator wants it uploaded. */
void working_accept(struct zc_staged *f);

#endif
