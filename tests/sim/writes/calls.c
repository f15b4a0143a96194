/* SPDX-License-Identifier: Apache-2.0 */
/* The system calls of the simulated job. Each waits for its result, and updates the model. */
#include "job.h"

#include "data/staging/policy/diagnosis.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

const struct zc_file_caller caller = {.thread = 1, .owner = 1};

void call_done(void *user, int err)
{
    struct call *c = user;
    machine_align_clock();
    c->done = true;
    c->result = err;
}

void call_ignored(void *user, int err)
{
}

static void call_found(void *user, int err, const struct zc_node *node)
{
    if (err == 0)
        ((struct call *)user)->node = *node;
    call_done(user, err);
}

static void call_opened(void *user, int err, const struct zc_opened *opened)
{
    if (err == 0) {
        job.inode = opened->inode;
        job.handle = opened->handle;
    }
    call_done(user, err);
}

static void call_created(void *user, int err, const struct zc_node *node,
                         const struct zc_opened *opened)
{
    call_opened(user, err, opened);
}

static void call_written(void *user, const struct zc_file_written *written)
{
    call_done(user, (int)written->result);
}

static int call_read(void *user, int err, const struct zc_file_bytes *bytes)
{
    char block[BLOCK];
    if (err == 0 && bytes->len && (err = zc_file_copy(bytes, block, BLOCK)) == 0)
        ((struct call *)user)->letter = block_letter(block);
    call_done(user, err);
    return 0;
}

int call_wait(struct call *c)
{
    while (!c->done)
        machine_step();
    c->done = false;
    trace("    result %d", c->result);
    return c->result;
}

int lookup(const char *name, struct call *c)
{
    zc_vfs_lookup(machine.vfs, ZC_NODE_ROOT, name, call_found, c);
    return call_wait(c);
}

/* Returns the block that follows `seen` in the working copy, or else in the newest such seal. */
static char block_after(const char *seen)
{
    size_t n = strlen(seen), i = job.seal_count;
    const char *blocks = job.working.blocks;
    while (i > 0 && (strncmp(blocks, seen, n) != 0 || !blocks[n]))
        blocks = job.seals[i--].blocks;
    return blocks[n];
}

struct content read_file(void)
{
    struct content seen = {0};
    for (size_t i = 0; i < MAX_BLOCKS; i++) {
        struct call c = {0};
        zc_file_read(machine.files, job.handle, i * BLOCK, BLOCK, false, call_read, &c);
        bool failed = call_wait(&c) < 0;
        if (failed && !job.disturbed)
            violation(4, "an open file cannot be read");
        if (failed)
            c.letter = block_after(seen.blocks);
        seen.blocks[i] = c.letter;
        if (!seen.blocks[i])
            break;
    }
    return seen;
}

/* Checks that an opened file starts with the newest seal. The tail of a dead writer may follow. */
static void check_opened(void)
{
    for (size_t i = job.confirmed; i <= job.seal_count; i++) {
        if (i == 0 ||
            strncmp(job.working.blocks, job.seals[i].blocks, strlen(job.seals[i].blocks)) == 0)
            return;
    }
    if (!job.rival && store_fault != FAULT_DISCONNECTED)
        violation(3, "the mount does not show the confirmed save");
}

static int is_not_quarantined(void *user, const struct zc_staged_info *info)
{
    return !diagnosis_is_incomplete(diagnosis_kind_of(info->error));
}

/* Until its sealed start is uploaded, a damaged file keeps its name and its damage. The content
 * alone does not show that, because it may equal the version in the store. */
static bool has_reopened_damage(const struct content *before)
{
    return job.damaged_tail && !job.dirty && strcmp(job.working.blocks, before->blocks) == 0 &&
           zc_stage_each(machine.stage, is_not_quarantined, NULL);
}

bool open_file(int flags)
{
    struct call c = {.result = -ESTALE};
    if (job.handle)
        return true;
    job.revocable |= job.rejected && flags & O_TRUNC;
    for (int tries = 0; tries < 2 && c.result == -ESTALE; tries++) {
        bool exists = lookup(job.name, &c) == 0;
        job.saving = !exists || flags & O_TRUNC;
        if (exists)
            zc_file_open(machine.files, c.node.id, flags, caller.thread, call_opened, &c);
        else
            zc_file_create(machine.files, ZC_NODE_ROOT, job.name, 0644, flags, caller.thread,
                           call_created, &c);
        call_wait(&c);
    }
    if (!succeeded(c.result))
        return false;
    struct content before = job.working;
    job.working = read_file();
    job.dirty = flags & O_TRUNC;
    job.only_logs = job.maybe_sealed = false;
    job.emptied |= job.dirty;
    /* A dead writer's save stays unfinished for a writer that continues it. */
    job.died_saving &=
        !seal_find(job.working.blocks) && strcmp(job.working.blocks, job.fragment.blocks) == 0;
    job.saving |= job.died_saving;
    if (!has_reopened_damage(&before)) {
        job.refused = 0;
        job.damaged_tail = false;
    }

    if (!job.dirty)
        check_opened();
    if (!job.dirty && !job.working.blocks[0] && !seal_find(""))
        seal_add();
    return true;
}

void release_file(void)
{
    zc_file_release(machine.files, job.handle);
    bool log = job.only_logs && !strstr(job.name, ".tmp");
    /* The file was opened with the unsealed tail of a dead writer. */
    bool inherited =
        !job.dirty && !seal_find(job.working.blocks) && strcmp(job.working.blocks, REMOTE) != 0;
    job.damaged_tail = job.refused && (job.damaged_tail || inherited || (job.dirty && !log));
    job.handle = 0;
    job.dirty = false;
}

/* Sets all bits between the lowest and the highest, since failed writes count as one range. */
static uint64_t range_around(uint64_t blocks)
{
    return blocks ? UINT64_MAX >> __builtin_clzll(blocks) & UINT64_MAX << __builtin_ctzll(blocks)
                  : 0;
}

bool write_block(size_t index, bool append)
{
    char block[BLOCK];
    struct call c = {0};
    const struct zc_file_write_args args = {
        .off = index * BLOCK, .data = block, .len = BLOCK, .append = append, .by = caller};
    block_fill(block, job.letter);
    job.revocable = job.rejected;
    zc_file_write_async(machine.files, job.handle, &args, call_written, &c);
    if (!succeeded(call_wait(&c))) {
        job.fragment = job.working;
        job.refused = range_around(job.refused | UINT64_C(1) << index);
        return false;
    }
    job.refused = range_around(job.refused & ~(UINT64_C(1) << index));
    job.working.blocks[index] = job.letter;
    job.only_logs = append && (job.only_logs || !job.dirty || index == 0);
    job.dirty = true;
    job.maybe_sealed |= job.only_logs;
    if (job.only_logs) /* a log may be published at any length */
        seal_add();
    return true;
}

void extend(size_t blocks, bool append)
{
    size_t at = strlen(job.working.blocks), end = ZC_MIN(at + blocks, (size_t)MAX_BLOCKS);
    while (at < end && write_block(at, append))
        at++;
}

bool truncate_to(size_t blocks)
{
    struct call c = {0};
    uint64_t size = blocks * BLOCK;
    job.revocable = job.rejected;
    zc_file_setattr(machine.files, job.inode, job.handle, &(struct zc_set){0}, &size, call_found,
                    &c);
    if (!succeeded(call_wait(&c)))
        return false;
    memset(job.working.blocks + blocks, 0, MAX_BLOCKS - blocks);
    job.refused &= (UINT64_C(1) << blocks) - 1;
    if (blocks == 0) {
        job.emptied = job.saving = true;
        job.maybe_sealed = false;
    }
    job.dirty = true;
    job.only_logs = false;
    return true;
}

void commit(enum zc_commit how, bool seals)
{
    struct call c = {0};
    bool modified = job.dirty;
    size_t seal = seals ? seal_working() : seal_owed();
    zc_file_commit(machine.files, job.handle, how, &caller, call_done, &c);
    if (!succeeded(call_wait(&c)) || (how == ZC_COMMIT_CLOSE && !modified))
        return;
    /* Syncing another machine's version says nothing about a save that has lost to it. */
    if (seals || strcmp(job.working.blocks, REMOTE) != 0)
        job.confirmed = seal;
    if (how == ZC_COMMIT_SYNC && !job.scenario.write_back && !job.rival &&
        !store_has_seal(job.name, seal))
        violation(3, "fsync succeeded, but the store lacks the data");
}
