/* SPDX-License-Identifier: Apache-2.0 */
/* The events outside the job: time, other machines, and faults of the store, disk and daemon. */
#include "job.h"

#include <string.h>

static bool event_pressure(void)
{
    job.disturbed = true;
    machine.space_limit = machine.space_used + BLOCK;
    return true;
}

bool event_timer(void)
{
    machine_advance(ZC_NS_PER_S);
    machine_advance(31 * ZC_NS_PER_S);
    return true;
}

bool event_all_responses(void)
{
    bool any = false;
    for (; store_step(); any = true)
        machine_advance(0);
    return any;
}

void write_remotely(const char *path)
{
    job.disturbed = job.rival = true;
    store_put(path, REMOTE);
    if (job.dead)
        strcpy(job.successor_file, path);
}

static bool event_remote_write(void)
{
    write_remotely(job.name);
    return true;
}

static bool toggle_fault(enum store_fault fault)
{
    job.disturbed = true;
    store_fault = store_fault == fault ? FAULT_NONE : fault;
    return true;
}

static bool event_outage(void)
{
    return toggle_fault(FAULT_OUTAGE);
}

static bool event_lost_response(void)
{
    return toggle_fault(FAULT_LOST_RESPONSE);
}

static bool event_crash_in_upload(void)
{
    return toggle_fault(FAULT_CRASH);
}

static bool event_crash(void)
{
    job.disturbed = true;
    machine_crash(END_CRASH);
    return true;
}

static bool event_rejection(void)
{
    job.rejected = true;
    return toggle_fault(FAULT_REJECTION);
}

static bool event_crash_at_hole(void)
{
    job.disturbed = machine.crashes_at_hole = true;
    return true;
}

/* Another job's file needs more space than there is, so all uploaded spans are evicted. */
static bool evict(bool disk_is_full)
{
    job.disturbed = true;
    machine.records_fail = disk_is_full;
    machine_demand_space();
    machine.records_fail = false;
    return true;
}

static bool event_eviction(void)
{
    return evict(false);
}

static bool event_eviction_on_full_disk(void)
{
    return evict(true);
}

static bool event_fragment_deletion(void)
{
    job.disturbed = true;
    return machine_delete_fragments();
}

static bool lose_power(enum ending ending)
{
    job.disturbed = true;
    if (!job.scenario.write_back) /* the close of a temporary file syncs nothing */
        job.confirmed = ZC_MIN(job.confirmed, job.published);
    machine_crash(ending);
    return true;
}

static bool event_power_loss(void)
{
    return lose_power(END_POWER_LOSS);
}

static bool event_data_loss(void)
{
    return lose_power(END_DATA_LOSS);
}

static bool event_handover(void)
{
    orphan_wait();
    if (store_fault != FAULT_DISCONNECTED)
        machine_hand_over();
    return true;
}

const struct event environment_events[] = {
    {'P', "cache pressure", event_pressure},
    {'T', "32 seconds pass", event_timer},
    {'1', "one response", store_step},
    {'A', "all responses", event_all_responses},
    {'R', "remote write", event_remote_write},
    {'O', "an outage begins or ends", event_outage},
    {'L', "the next response is lost", event_lost_response},
    {'U', "the daemon crashes in the next upload", event_crash_in_upload},
    {'C', "the daemon crashes", event_crash},
    {'N', "the store begins or ceases to reject uploads", event_rejection, true},
    {'E', "another file needs space", event_eviction, true},
    {'F', "another file needs space, and the disk is full", event_eviction_on_full_disk, true},
    {'D', "the fragments are deleted for space", event_fragment_deletion, true},
    {'V', "the daemon crashes in the next eviction", event_crash_at_hole, true},
    {'Z', "power loss", event_power_loss, true},
    {'Y', "power loss that spares the metadata", event_data_loss, true},
    {'H', "handover", event_handover, true},
    {0},
};
