/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Early writeback to the local disk. With --write-back, close waits until the staging file is
 * durable. Starting disk writeback while the file is still growing leaves little for that final
 * fsync.
 */
#include "data/staging/internal.h"

#include <fcntl.h>

#define DISK_WRITEBACK_STEP (8 * ZC_MIB)

bool disk_writeback_is_due(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    bool due = f->source->write_back && !f->run.writeback_queued &&
               f->run.end - f->run.flushed_to >= DISK_WRITEBACK_STEP;
    f->run.writeback_queued = f->run.writeback_queued || due;
    return due;
}

/* Runs on the worker, since sync_file_range can block a FUSE thread. The later fsync reports
 * errors. */
static void disk_writeback_run(struct zc_job *job, bool ending)
{
    struct zc_staged *f = zc_container_of(job, struct zc_staged, run.writeback_job);
    pthread_mutex_lock(&f->lock);
    uint64_t from = f->run.flushed_to, to = f->run.end;
    f->run.flushed_to = to;
    f->run.writeback_queued = false;
    pthread_mutex_unlock(&f->lock);
    if (from < to)
        sync_file_range(f->content.fd, (off_t)from, (off_t)(to - from), SYNC_FILE_RANGE_WRITE);
    zc_staged_unref(f);
}

void disk_writeback_start(struct zc_staged *f)
{
    f->run.writeback_job.run = disk_writeback_run;
    zc_staged_ref(f);
    stage_run(f->stage, &f->run.writeback_job);
}
