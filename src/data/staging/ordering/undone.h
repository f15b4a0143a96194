/* SPDX-License-Identifier: Apache-2.0 */
/* The undone deletions of a mount: files whose unlink has succeeded, but which stay in the store. */
#ifndef ZC_STAGE_UNDONE_H
#define ZC_STAGE_UNDONE_H

#include "base/worker.h"
#include "data/staging/stage.h"

#include <pthread.h>

struct stage_undone {
    pthread_mutex_t lock;   /* a leaf lock */
    struct zc_list entries; /* in the order of their serial numbers */
    uint64_t serial;        /* of the latest entry */
    struct zc_job check;    /* waits for the store, so it runs on the worker of the fragments */
};

void undone_init(struct stage_undone *all);
void undone_free(struct stage_undone *all);
size_t undone_count(struct stage_undone *all);
/* Schedules a comparison with the store for the files at and below a path that may have changed. */
void undone_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path);
/* Compares the files of `src`, or of all sources if it is NULL, with the store for the last time, and
 * leaves the remaining ones to zc_stage_report_undone. Waits a limited time for the store. */
void undone_settle(struct zc_stage *s, const struct zc_stage_source *src);
/* Saves or loads the entries, within zc_stage_state. */
void undone_state(struct zc_stage *s, struct zc_state *st);

#endif
