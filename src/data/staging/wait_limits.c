/* SPDX-License-Identifier: Apache-2.0 */
/* The limits of waits for space and uploads. */
#include "data/staging/internal.h"

static _Thread_local struct zc_stage_cancel *thread_cancel;

void zc_stage_set_cancel(struct zc_stage_cancel *cancel)
{
    thread_cancel = cancel;
}

bool stage_is_cancelled(void)
{
    return thread_cancel && thread_cancel->is_cancelled(thread_cancel);
}
