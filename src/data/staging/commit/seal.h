/* SPDX-License-Identifier: Apache-2.0 */
/* The working copy of a staged file, and its sealed generation. */
#ifndef ZC_STAGE_SEAL_H
#define ZC_STAGE_SEAL_H

#include "data/staging/commit/multipart.h"
#include "data/staging/policy/publication.h"
#include "data/staging/stage.h"

/* The reason why the daemon owes the store a sealed generation that no call waits for. */
enum seal_promise {
    PROMISE_NONE,
    PROMISE_RETRY,    /* an outage has made its upload fail */
    PROMISE_CONFIRMED /* close or fsync has succeeded */
};

/* The last sealed generation. It is pending while `change` exceeds staged_change.stored. */
struct staged_seal {
    uint64_t change, size;
    int64_t written_ns; /* time of its last write, since the epoch; 0: the file was untouched */
    enum seal_promise promise;
    int64_t sealed_ns;  /* the zc_now_ns() of the last seal or rename; 0: before a handover */
    int64_t covered_ns; /* the store has all saves that were confirmed before this zc_now_ns() */
};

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

/* Sealing. All functions are called under the lock. */
enum working_state working_state_of(const struct zc_staged *f);
struct publication_state publication_state_of(const struct zc_staged *f);
/* Returns the policy's verdict for an event, without applying it. */
enum verdict file_verdict(const struct zc_staged *f, enum publication_event event);
/* Returns true if the working copy lacks a refused write. */
bool working_is_damaged(const struct zc_staged *f);
/* Note that [off, end) could not be written, and that it was written or truncated away. For a
 * truncation, `end` is UINT64_MAX. */
void working_note_refusal(struct zc_staged *f, uint64_t off, uint64_t end);
void working_note_change(struct zc_staged *f, uint64_t off, uint64_t end);
/* Applies the policy's verdict for an event, and returns it. If the file has writers, the caller
 * holds the content lock. Call commit_step afterwards. */
enum verdict seal_decide(struct zc_staged *f, enum publication_event event);
/* Seals the working copy regardless of the policy. */
void seal_working_copy(struct zc_staged *f);
/* Forgets the pending seal and the request to upload it. */
void seal_revoke(struct zc_staged *f);
/* Quarantines an abandoned working copy, unless its sealed start still has to be uploaded. */
void fragment_quarantine(struct zc_staged *f);
/* Returns true for a quarantined file whose bytes were neither confirmed nor refused by the store. */
bool file_is_fragment(const struct zc_staged *f);

#endif
