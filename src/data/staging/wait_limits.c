/* SPDX-License-Identifier: Apache-2.0 */
/* The limits of waits for space and uploads. */
#include "data/staging/internal.h"

#define STAGE_TIMEOUT_NS (300 * ZC_NS_PER_S) /* used if the source has no timeout */

static _Thread_local struct zc_stage_cancel *thread_cancel;

void zc_stage_set_cancel(struct zc_stage_cancel *cancel)
{
    thread_cancel = cancel;
}

bool stage_is_cancelled(void)
{
    return thread_cancel && thread_cancel->is_cancelled(thread_cancel);
}

int64_t zc_stage_progress_ns(struct zc_stage_source *src)
{
    uint64_t sent = src->be->stats->sent_bytes;
    if (!src->be->traits.networked && atomic_exchange(&src->uploads.sent_bytes, sent) != sent)
        atomic_store(&src->uploads.progress_ns, zc_now_ns());
    return atomic_load(&src->uploads.progress_ns);
}

static int64_t source_timeout_ns(const struct zc_stage_source *src)
{
    return src->timeout_ns ? src->timeout_ns : STAGE_TIMEOUT_NS;
}

/* Returns how long a call has waited without progress, or 0 unless a commit has timed out in that
 * time. That evidence is needed because some long steps, such as downloads, report no progress. */
static int64_t call_stalled_ns(const struct zc_stage_source *src, int64_t call_ns)
{
    int64_t progress = atomic_load(&src->uploads.progress_ns), since = ZC_MAX(call_ns, progress);
    return atomic_load(&src->uploads.outage_ns) > since ? zc_now_ns() - since : 0;
}

int64_t zc_stage_timeout_ns(const struct zc_stage_source *src, int64_t call_ns)
{
    return zc_stall_left_ns(source_timeout_ns(src), call_stalled_ns(src, call_ns));
}

bool stage_call_timed_out(const struct zc_stage_source *src, int64_t call_ns)
{
    return call_stalled_ns(src, call_ns) >= source_timeout_ns(src);
}
