/* SPDX-License-Identifier: Apache-2.0 */
/* The record of a mount's lost changes, which neither reached the store nor remain staged. */
#ifndef ZC_STAGE_LOSSES_H
#define ZC_STAGE_LOSSES_H

#include "base/worker.h"
#include "data/staging/stage.h"

#include <pthread.h>

struct stage_losses {
    pthread_mutex_t lock; /* a leaf lock */
    struct loss **at;     /* sorted by source and path */
    size_t n, capacity;
    uint64_t serial;     /* of the latest entry */
    bool overflowed;     /* an entry is missing for lack of memory */
    struct zc_job check; /* waits for the store, so it runs on the worker of the fragments */
};

void losses_init(struct stage_losses *all);
void losses_free(struct stage_losses *all);
/* Ends the entry that a successful commit makes up for, before the file notes it. Under its lock. */
void losses_note_upload(const struct zc_staged *f);
/* Schedules a comparison with the store for the files at and below a path that may have changed. */
void losses_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path);
/* Compares the files of `src`, or of all sources if it is NULL, with the store for the last time, and
 * leaves the remaining ones to zc_stage_report_losses. Waits a limited time for the store. */
void losses_settle(struct zc_stage *s, const struct zc_stage_source *src);
/* Gives up the lost change with this ID. Returns 0 or -ENOENT. */
int losses_drop(struct stage_losses *all, const char *id);
/* Saves or loads the entries, within zc_stage_state. */
void losses_state(struct zc_stage *s, struct zc_state *st);

#endif
