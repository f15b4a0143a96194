/* SPDX-License-Identifier: Apache-2.0 */
/* The job that faults in the spans which a multipart commit must upload, because the store cannot
 * copy them. The step that queues it takes the span lock, and the job releases that. */
#include "data/staging/commit/internal.h"

static void missing_spans_run(struct zc_job *job, bool ending)
{
    struct zc_staged *f = zc_container_of(job, struct zc_staged, transport.fault_in_job);
    pthread_mutex_lock(&f->lock);
    int64_t i = atomic_load(&f->stage->stopping) || file_is_discarded(f)
                    ? -1
                    : spans_find(&f->spans, SPAN_STORE);
    pthread_mutex_unlock(&f->lock);
    int r = i < 0 ? 0 : fault_in_span(f, (uint32_t)i);
    if (i >= 0 && r == 0) {
        stage_run(f->stage, job); /* requeued, so that other jobs run between spans */
        return;
    }
    pthread_mutex_lock(&f->lock);
    f->commit.fault_in_err = r;
    pthread_mutex_unlock(&f->lock);
    span_unlock(f);
    zc_staged_unref(f);
}

void missing_spans_init(struct zc_staged *f)
{
    f->transport.fault_in_job.run = missing_spans_run;
}
