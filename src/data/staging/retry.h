/* SPDX-License-Identifier: Apache-2.0 */
/* The order of retries, for callers that upload paused files and so have to keep it themselves. */
#ifndef ZC_STAGE_RETRY_H
#define ZC_STAGE_RETRY_H

#include "data/staging/stage.h"

/* Returns the position of the file's failed save, which must follow those with lower positions, or 0 if
 * its next upload is no such retry. */
int64_t zc_staged_retry_position(struct zc_staged *f);

#endif
