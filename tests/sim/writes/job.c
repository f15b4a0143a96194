/* SPDX-License-Identifier: Apache-2.0 */
/* The events of the simulated job, which saves one file. */
#include "job.h"

#include <fcntl.h>
#include <string.h>

const size_t save_blocks[SAVE_SIZES] = {1, 3, 8};

static bool event_save(void)
{
    if (job.handle ? truncate_to(0) : open_file(O_RDWR | O_TRUNC))
        extend(save_blocks[job.scenario.size], false);
    return true;
}

static bool event_extend(void)
{
    if (open_file(O_RDWR))
        extend(save_blocks[job.scenario.size], false);
    return true;
}

static bool event_overwrite(void)
{
    if (open_file(O_RDWR))
        write_block(0, false);
    return true;
}

static bool event_log(void)
{
    if (open_file(O_RDWR | O_APPEND))
        extend(1, true);
    return true;
}

static bool event_refused_write(void)
{
    if (!job.handle)
        return false;
    job.disturbed = machine.disk_fails = true;
    extend(1, false);
    machine.disk_fails = false;
    return true;
}

static bool event_truncate(void)
{
    if (open_file(O_RDWR) && job.working.blocks[0])
        truncate_to(strlen(job.working.blocks) - 1);
    return true;
}

static bool event_open(void)
{
    return !job.handle && open_file(O_RDWR);
}

static bool event_fsync(void)
{
    struct call c = {0};
    if (job.handle) {
        commit(ZC_COMMIT_SYNC, true);
        return true;
    }
    if (lookup(job.name, &c) < 0 || !open_file(O_RDONLY)) /* `sync FILE` */
        return false;
    commit(ZC_COMMIT_SYNC, false);
    release_file();
    return true;
}

bool event_close(void)
{
    if (!job.handle)
        return false;
    commit(ZC_COMMIT_CLOSE, true);
    release_file();
    /* The next event meets an upload in flight, or with deferred renames one that has not begun. */
    if (job.scenario.write_back && !job.scenario.defer_renames)
        machine_advance(ZC_NS_PER_S / 2);
    return true;
}

bool die(enum process_state state)
{
    if (!job.handle)
        return false;
    if (state == PROCESS_EXITING || !job.saving)
        job.abandoned = seal_working();
    else if (job.maybe_sealed && !job.refused)
        seal_add();
    job.disturbed = job.dead = true;
    job.fragment = job.working;
    job.died_saving = job.saving;
    machine.job_state = state;
    zc_file_commit(machine.files, job.handle, ZC_COMMIT_CLOSE, &caller, call_ignored, NULL);
    zc_file_orphan(machine.files, job.inode, zc_now_ns());
    release_file();
    machine.job_state = PROCESS_EXITING;
    return true;
}

static bool event_sigkill(void)
{
    return die(PROCESS_KILLED);
}

static bool event_sigterm(void)
{
    return die(PROCESS_TERMINATED);
}

static bool event_failed_exit(void)
{
    return die(PROCESS_FAILED);
}

static bool event_killed_in_close(void)
{
    return die(PROCESS_EXITING);
}

static bool event_rename(void)
{
    struct call c = {0};
    if (lookup(job.name, &c) < 0)
        return false;
    bool risky = store_fault == FAULT_LOST_RESPONSE || store_fault == FAULT_CRASH;
    size_t seal = seal_working();
    zc_vfs_rename(machine.vfs, ZC_NODE_ROOT, job.name, ZC_NODE_ROOT, job.next_name, false,
                  call_done, &c);
    if (!succeeded(call_wait(&c))) {
        job.ambiguous = risky;
        return true;
    }
    model_rename();
    /* Renaming another machine's version says nothing about a save that has lost to it. */
    const char *moved = store_get(job.name);
    if (!moved || strcmp(moved, REMOTE) != 0)
        job.confirmed = seal;
    if (!job.rival && !job.scenario.defer_renames && !store_has_seal(job.name, seal))
        violation(3, "rename succeeded, but the store lacks the data");
    return true;
}

static bool remove_file(const char *name)
{
    struct call c = {0};
    zc_vfs_remove(machine.vfs, ZC_NODE_ROOT, name, ZC_KIND_FILE, call_done, &c);
    return succeeded(call_wait(&c));
}

static bool event_unlink(void)
{
    struct call c = {0};
    if (lookup(job.name, &c) < 0)
        return false;
    if (!remove_file(job.name))
        return true;
    model_unlink();
    if (job.handle && !job.rival && strcmp(read_file().blocks, job.working.blocks) != 0)
        violation(4, "an unlinked file has lost its content");
    if (job.handle)
        release_file();
    return true;
}

static bool event_rotate(void)
{
    if (!store_get(job.old_checkpoint))
        return false;
    remove_file(job.old_checkpoint);
    return true;
}

const struct event job_events[] = {
    {'s', "truncate and write", event_save},
    {'e', "write at the end", event_extend},
    {'w', "overwrite the start", event_overwrite},
    {'a', "write with O_APPEND", event_log},
    {'x', "refused write", event_refused_write},
    {'t', "truncate the end", event_truncate},
    {'o', "open without O_TRUNC", event_open},
    {'f', "fsync", event_fsync},
    {'c', "close", event_close},
    {'k', "SIGKILL", event_sigkill},
    {'p', "SIGTERM", event_sigterm},
    {'i', "killed in close", event_killed_in_close},
    {'r', "rename", event_rename},
    {'u', "unlink", event_unlink},
    {'d', "delete the old checkpoint", event_rotate},
    {'q', "exit with a failure status", event_failed_exit, true},
    {0},
};
