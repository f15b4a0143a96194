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

int64_t zc_stage_timeout_ns(const struct zc_stage_source *src, int64_t since_ns)
{
    int64_t timeout = src->timeout_ns ? src->timeout_ns : STAGE_TIMEOUT_NS;
    int64_t progress = atomic_load(&src->uploads.progress_ns);
    int64_t spent = atomic_load(&src->uploads.outage_ns) - ZC_MAX(since_ns, progress);
    return spent > 0 ? zc_stall_left_ns(timeout, spent) : timeout;
}

void zc_staged_paused_for(struct zc_staged *f, int64_t since_ns)
{
    pthread_mutex_lock(&f->lock);
    f->transport.pause_call_ns = since_ns;
    pthread_mutex_unlock(&f->lock);
}
