/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The model of what the store may contain: the list of contents that the job has sealed, in order.
 *
 * It knows nothing about the daemon's state: it uses only the results of calls, the store, and the
 * list of staged files.
 */
#include "job.h"

#include <string.h>

struct job job;

size_t seal_find(const char *blocks)
{
    size_t i = blocks ? job.seal_count : 0;
    while (i > 0 && strcmp(job.seals[i].blocks, blocks) != 0)
        i--;
    return i;
}

size_t seal_add(void)
{
    REQUIRE(job.seal_count + 1 < MAX_SEALS);
    job.seals[++job.seal_count] = job.working;
    return job.seal_count;
}

size_t seal_owed(void)
{
    return job.revocable ? job.confirmed : job.due;
}

size_t seal_working(void)
{
    if (!job.refused)
        job.saving = false;
    job.maybe_sealed |= !job.dirty;
    if (job.dirty && !job.refused) {
        job.dirty = false;
        job.due = seal_add();
        job.revocable = false;
    }
    return seal_owed();
}

void model_rename(void)
{
    strcpy(job.name, job.next_name);
    job.next_name[0]++;
}

void model_unlink(void)
{
    job.seal_count = job.published = job.acknowledged = job.confirmed = job.due = job.abandoned = 0;
}

void job_observe_loss(const char *path)
{
    if (strcmp(path, job.successor_file) == 0)
        violation(5, "an operation of a dead job destroyed its successor's file");
}

void job_observe_publication(const char *path, const char *blocks)
{
    size_t seal = seal_find(blocks);
    const char *before = store_get(path);
    trace("    published '%s' as %s", blocks, path);
    job_observe_loss(path);
    if (!blocks[0] && !job.emptied && before && before[0] && seal_find(before) <= job.acknowledged)
        violation(5, "a file was emptied without a truncation");
    else if (!seal && strcmp(blocks, job.fragment.blocks) == 0)
        violation(2, "a known fragment was published");
    else if (!seal)
        violation(1, "the published content was never sealed");
    else if (seal < job.acknowledged)
        violation(3, "an older save replaced a newer one");
    /* Of several equal seals, this may be the oldest. */
    while (seal > job.published && strcmp(job.seals[job.published].blocks, blocks) != 0)
        job.published++;
    /* The response covers this seal only, not a newer one whose response was lost. */
    if (store_fault == FAULT_NONE)
        job.acknowledged = ZC_MAX(job.acknowledged, ZC_MIN(seal, job.published));
}

bool store_has_seal(const char *path, size_t oldest)
{
    return seal_find(store_get(path)) >= oldest;
}

void job_observe_deletion(const char *path)
{
    size_t needed = ZC_MAX(job.confirmed, ZC_MIN(job.abandoned, seal_owed()));
    job_observe_loss(path);
    if (strcmp(path, job.old_checkpoint) == 0 && !job.rival && !store_has_seal(job.name, needed))
        violation(5, "the old checkpoint was deleted before the new one was stored");
}

bool succeeded(int result)
{
    trace("    result %d", result);
    if (result < 0 && !job.disturbed)
        violation(4, "a call failed without a fault");
    return result >= 0 && store_fault != FAULT_DISCONNECTED;
}
