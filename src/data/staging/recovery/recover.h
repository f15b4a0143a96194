/* SPDX-License-Identifier: Apache-2.0 */
/* Crash recovery; stage.h has its public functions. */
#ifndef ZC_STAGE_RECOVER_H
#define ZC_STAGE_RECOVER_H

#include "data/staging/stage.h"

/* Loads the recovery records in the staging directory. */
[[nodiscard]] int recover_scan(struct zc_stage *s);
void recover_free(struct zc_stage *s);

#endif
