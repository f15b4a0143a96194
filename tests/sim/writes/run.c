/* SPDX-License-Identifier: Apache-2.0 */
/* One run of the simulation: its initial state, its events, and the final checks. */
#include "job.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#define SMALL_CACHE (6 * BLOCK)
#define MAX_EVENT_KINDS 64

struct event events[MAX_EVENT_KINDS];
size_t event_count;

static void events_add(const struct event *table)
{
    for (; table->letter; table++) {
        REQUIRE(event_count < MAX_EVENT_KINDS);
        events[event_count++] = *table;
    }
}

void events_init(void)
{
    events_add(job_events);
    events_add(released_events);
    events_add(environment_events);
}

static void job_start(const struct scenario *scenario)
{
    static unsigned serial;
    struct call c = {0};
    machine_align_clock();
    machine_prepare(scenario);
    store_clear();
    memset(&job, 0, sizeof(job));
    job.scenario = *scenario;
    job.letter = 'A';
    job.seals[0].blocks[0] = job.fragment.blocks[0] = '-';
    snprintf(job.name, NAME_BYTES, scenario->temporary ? "b%u.tmp" : "a%u", ++serial);
    snprintf(job.next_name, NAME_BYTES, "b%u", serial);
    snprintf(job.old_checkpoint, NAME_BYTES, "old%u", serial);
    store_put(job.old_checkpoint, REMOTE);
    /* A file that exceeds the cache has ranges that can be neither read nor overwritten. */
    job.disturbed = scenario->size == SIZE_BEYOND_CACHE;
    machine.space_limit = job.disturbed ? SMALL_CACHE : UINT64_MAX;
    if (scenario->base == BASE_CONTENT)
        memset(job.working.blocks, job.letter, save_blocks[scenario->size]);
    if (scenario->base != BASE_NONE) {
        store_put(job.name, job.working.blocks);
        job.published = job.confirmed = job.due = seal_add();
    }
    event_timer(); /* the metadata of the previous run expires */
    lookup(job.name, &c);
}

/* Restarts the daemon if it has crashed. */
static void job_recover(void)
{
    orphan_poll();
    if (store_fault != FAULT_DISCONNECTED)
        return;
    orphan_wait();
    job.handle = 0;
    job.refused = 0;
    job.dirty = job.died_saving = false;
    job.due = job.confirmed;
    machine_restart();
}

/* Prepares a call. A job that is restarted on this machine may replace any version. */
static void job_revive(void)
{
    orphan_wait();
    job_recover();
    job.dead = false;
    job.successor_file[0] = '\0';
}

static bool job_step(char letter)
{
    size_t i = 0;
    while (events[i].letter != letter)
        REQUIRE(++i < event_count);
    trace("%s", events[i].name);
    machine_align_clock();
    job.letter++;
    if (islower(letter))
        job_revive();
    bool happened = !job.ambiguous && events[i].run();
    machine_advance(ZC_NS_PER_MS);
    job_recover();
    if (job.handle && !job.rival && strcmp(read_file().blocks, job.working.blocks) != 0)
        violation(4, "an open file does not have the bytes that were written");
    return happened;
}

static int drop_staged(void *user, const struct zc_staged_info *info)
{
    trace("    still staged: %s: %s", info->path, info->error);
    ++*(unsigned *)user;
    (void)zc_stage_drop(machine.stage, info->id); /* it has been counted */
    return 0;
}

/* Ends all faults, and checks that the store gets the newest seal without any further call. */
static void job_finish(void)
{
    unsigned listed = 0;
    trace("the end");
    machine_align_clock();
    store_fault = FAULT_NONE;
    machine.space_limit = UINT64_MAX;
    machine.crashes_at_hole = false;
    orphan_wait();
    event_close();
    if (job.rejected)
        machine_retry_uploads();
    for (int round = 0; round < 4; round++) {
        event_timer();
        event_all_responses();
    }
    zc_stage_each(machine.stage, drop_staged, &listed);
    event_all_responses();
    alarms_give_up();
    size_t stored = seal_find(store_get(job.name));
    if (job.ambiguous)
        stored = ZC_MAX(stored, seal_find(store_get(job.next_name)));
    if (job.rival) { /* the save may have been replaced since, or be quarantined */
        bool kept = listed || !job.seals[job.due].blocks[0];
        stored = kept ? job.due : seal_find(job.seals[job.published].blocks);
    }
    if (stored < job.confirmed)
        violation(3, "a confirmed save never reached the store");
    else if (stored < seal_owed())
        violation(6, "a sealed save never reached the store");
    else if (!job.seal_count && !job.rival && store_get(job.name))
        violation(1, "an unlinked file is in the store");
}

bool job_run(const struct scenario *scenario, const char *letters)
{
    bool happened = true;
    job_start(scenario);
    for (; *letters; letters++)
        happened = job_step(*letters);
    job_finish();
    return happened;
}
