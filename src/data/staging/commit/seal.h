/* SPDX-License-Identifier: Apache-2.0 */
/* The sealed generation of a staged file. */
#ifndef ZC_STAGE_SEAL_H
#define ZC_STAGE_SEAL_H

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
    int64_t sealed_ns; /* the zc_now_ns() of the last seal or rename; 0: before a handover */
};

/* Sealing. All functions are called under the lock. */

/* Applies the policy's verdict for an event, and returns it. If the file has writers, the caller
 * holds the content lock. Call commit_step afterwards. */
enum verdict seal_decide(struct zc_staged *f, enum publication_event event);
/* Seals the working copy regardless of the policy. */
void seal_working_copy(struct zc_staged *f);
/* Sets the promise of a file that recovery has judged, or that the daemon gives up. */
void seal_set_promise(struct zc_staged *f, enum seal_promise promise);
/* Forgets the pending seal and the request to upload it. */
void seal_revoke(struct zc_staged *f);
/* Quarantines an abandoned working copy, unless its sealed start still has to be uploaded. */
void fragment_quarantine(struct zc_staged *f);

#endif
