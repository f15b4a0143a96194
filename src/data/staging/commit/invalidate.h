/* SPDX-License-Identifier: Apache-2.0 */
/* Changes of a staged file's path by other nodes. */
#ifndef ZC_STAGE_INVALIDATE_H
#define ZC_STAGE_INVALIDATE_H

#include "data/staging/stage.h"

enum invalidation_state {
    INVALIDATION_NONE,
    INVALIDATION_SUSPECTED, /* another node may have changed the path since the last commit began */
    INVALIDATION_CONFIRMED  /* and the store has not shown the file's version when it was asked */
};

struct staged_invalidation {
    struct zc_list link; /* in zc_stage.invalid_files, under the stage's lock */
    enum invalidation_state state;
    int64_t at_ns; /* of the last notice */
    bool checking; /* a request asks the store whether the path still has the file's version */
};

/* Removes a file from zc_stage.invalid_files. The caller holds the stage's lock. */
static inline void invalidation_unlist(struct staged_invalidation *invalidation)
{
    zc_list_del(&invalidation->link);
}

/* Returns true if the store has all of the file's bytes, and its last writer has closed it or is
 * probably closing it. Under the lock. */
bool file_is_closing(const struct zc_staged *f);

#endif
