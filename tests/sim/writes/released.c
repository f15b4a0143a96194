/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Released callers: the job is killed inside a call, whose operation continues as an orphan while
 * a successor on another machine writes the same names.
 */
#include "job.h"

#include <string.h>

#define GRACE_NS (5 * ZC_NS_PER_S) /* after which fs/fuse releases a killed caller */

static struct {
    void (*ended)(int result); /* updates the model; NULL if there is no orphan */
    struct call call;
} orphan;

void orphan_poll(void)
{
    if (!orphan.ended || !orphan.call.done)
        return;
    orphan.ended(orphan.call.result);
    memset(&orphan, 0, sizeof(orphan));
}

void orphan_wait(void)
{
    while (orphan.ended && !orphan.call.done)
        machine_step();
    orphan_poll();
}

/* Releases the caller of the namespace change that was just started, before any response. */
static void orphan_begin(void (*ended)(int result))
{
    orphan.ended = ended;
    job.disturbed = job.dead = true;
    machine_advance(0);
    machine_advance(GRACE_NS);
    zc_vfs_orphan(machine.vfs, &orphan.call, zc_now_ns());
}

static void rename_ended(int result)
{
    if (succeeded(result))
        model_rename();
    else
        job.ambiguous = true;
}

static void unlink_ended(int result)
{
    if (succeeded(result))
        model_unlink();
}

static bool event_released_in_rename(void)
{
    struct call c = {0};
    if (job.handle || lookup(job.name, &c) < 0)
        return false;
    seal_working();
    zc_vfs_rename(machine.vfs, ZC_NODE_ROOT, job.name, ZC_NODE_ROOT, job.next_name, false,
                  call_done, &orphan.call);
    orphan_begin(rename_ended);
    return true;
}

static bool event_released_in_unlink(void)
{
    struct call c = {0};
    if (job.handle || lookup(job.name, &c) < 0)
        return false;
    zc_vfs_remove(machine.vfs, ZC_NODE_ROOT, job.name, ZC_KIND_FILE, call_done, &orphan.call);
    orphan_begin(unlink_ended);
    return true;
}

static bool event_released_in_fsync(void)
{
    if (!job.handle)
        return false;
    seal_working();
    zc_file_commit(machine.files, job.handle, ZC_COMMIT_SYNC, &caller, call_ignored, NULL);
    machine_advance(0);
    machine_advance(GRACE_NS);
    zc_file_orphan(machine.files, job.inode, zc_now_ns());
    return die(PROCESS_KILLED);
}

/* The successor saves under the name that the dead job's file has, or is about to get. */
static bool event_successor(void)
{
    if (!job.dead)
        return false;
    write_remotely(orphan.ended == rename_ended ? job.next_name : job.name);
    return true;
}

const struct event released_events[] = {
    {'g', "killed in fsync, and released", event_released_in_fsync, true},
    {'m', "killed in rename, and released", event_released_in_rename, true},
    {'n', "killed in unlink, and released", event_released_in_unlink, true},
    {'S', "a successor saves on another machine", event_successor, true},
    {0},
};
