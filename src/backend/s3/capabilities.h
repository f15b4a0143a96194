/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The capability table of an S3 source: the optional features that its store supports.
 *
 * The table starts with the facts in Amazon's API reference if the store is Amazon's, and empty
 * otherwise. Operations fill it in from the responses to their own requests, so a mount creates no
 * test objects. An entry records a refusal only after a fallback has shown which feature was
 * refused.
 *
 * Any thread may read and update the table. It is not part of a handover: the next daemon learns
 * it again.
 */
#ifndef ZC_BACKEND_S3_CAPABILITIES_H
#define ZC_BACKEND_S3_CAPABILITIES_H

#include "backend/s3/bucket.h"
#include "backend/s3/s3.h"

#include <stdatomic.h>

enum s3_capability {
    S3_CAP_PUT_IF_NONE_MATCH,
    S3_CAP_PUT_IF_MATCH,
    S3_CAP_COMPLETE_IF_NONE_MATCH,
    S3_CAP_COMPLETE_IF_MATCH,
    S3_CAP_DELETE_IF_MATCH,
    S3_CAP_QUOTED_ETAGS,
    S3_CAP_OBJECT_COPY,
    S3_CAP_PART_COPY,
    S3_CAP_PART_COPY_IF_MATCH,
    S3_CAP_UPLOAD_WITHOUT_MD5,
    S3_CAP_ENCODED_LISTINGS,
    S3_CAP_N
};

/* A learned refusal expires after this time. A refusal by a misconfigured proxy, or by a store
   that has since been upgraded, thus does not weaken a mount for the rest of its life. */
#define S3_REFUSAL_NS (300 * ZC_NS_PER_S)

/* A trial of a precondition costs one more write, which pays off only on a mount that writes often. */
#define S3_CHECKS_BEFORE_TRIAL 16

struct s3_capabilities {
    bool amazon;      /* the store is Amazon S3, which follows the API reference */
    const char *name; /* of the source, for the log; not owned */
    struct {
        _Atomic enum zc_s3_support support;
        _Atomic int64_t expires_ns; /* by zc_now_ns(); 0: never */
        atomic_llong checks;        /* HEADs that stood in for this unproven precondition */
    } entries[S3_CAP_N];
    atomic_ullong creations; /* calls of s3_capability_claim_dry_runs */
};

/* Initializes the table for a bucket whose requests go to `host`. */
void s3_capabilities_init(struct s3_capabilities *t, const char *name, const char *host,
                          const struct s3_bucket *bucket);
enum zc_s3_support s3_capability_get(const struct s3_capabilities *t, enum s3_capability which);
void s3_capability_set(struct s3_capabilities *t, enum s3_capability which,
                       enum zc_s3_support support);
/* Counts a HEAD that stood in for a precondition. */
void s3_capability_count_check(struct s3_capabilities *t, enum s3_capability which);
/* Returns true, to one caller, once a write should test whether the store enforces a precondition. */
bool s3_capability_claim_trial(struct s3_capabilities *t, enum s3_capability which);
/* Counts a creation that needed a HEAD. Returns true if it should test If-None-Match with dry runs.
   These are inconclusive on some stores, so they do not use up the trial of an overwrite. */
bool s3_capability_claim_dry_runs(struct s3_capabilities *t);

static inline bool s3_capability_refused(const struct s3_capabilities *t, enum s3_capability which)
{
    return s3_capability_get(t, which) == ZC_S3_REFUSED;
}

#endif
