/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated job, which saves one file, and the model of what the store may contain.
 *
 * The model is the list of contents that the job has sealed, in order. It knows nothing about the
 * daemon's state: it uses only the results of calls, the store, and the list of staged files.
 */
#include "sim.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#define MAX_SEALS 128
#define SMALL_CACHE (6 * BLOCK)
#define REMOTE "###" /* the content that another machine writes */

static const struct zc_file_caller caller = {.thread = 1, .owner = 1};
static const size_t save_blocks[SAVE_SIZES] = {1, 3, 8};

static struct {
    struct scenario scenario;
    char name[NAME_BYTES], next_name[NAME_BYTES], old_checkpoint[NAME_BYTES];
    char letter; /* of the last write */

    uint64_t inode, handle; /* of the open file; handle is 0 if there is none */
    struct content working;
    struct content fragment; /* `working` at the last kill or refused write */
    bool dirty;              /* `working` has unsealed changes */
    bool only_logs;          /* all of them are writes with O_APPEND */
    bool saving;             /* the file was created or emptied, and no call has sealed it since */
    bool died_saving;        /* a writer died while `saving`, and the daemon still knows that */
    bool maybe_sealed;       /* a log's timer or a call with an unclear result may have */
    bool emptied;            /* the job has truncated the file to nothing at some time */
    bool damaged_tail;       /* the file was released with unsealed changes and `refused` */
    uint64_t refused;        /* bit mask of the blocks whose last write failed */

    /* The indexes refer to `seals`, whose first element stands for "no file". */
    struct content seals[MAX_SEALS];
    size_t seal_count;
    size_t published;    /* the store has had this one */
    size_t acknowledged; /* and has told the daemon so */
    size_t confirmed;    /* must survive a crash */
    size_t due;          /* must reach the store unless the daemon crashes */

    bool disturbed; /* a fault was injected, so calls may fail */
    bool rejected;  /* the store has denied uploads, which only an unmount retries */
    bool revocable; /* a later change may have replaced the last seal, if that was denied */
    bool rival;     /* another machine has written the file */
    bool ambiguous; /* a rename with an unknown outcome ends the run */
} job;

/* ------------------------------------------------------------------ the model */

/* Returns the index of the newest seal with this content, or 0. */
static size_t seal_find(const char *blocks)
{
    size_t i = blocks ? job.seal_count : 0;
    while (i > 0 && strcmp(job.seals[i].blocks, blocks) != 0)
        i--;
    return i;
}

static size_t seal_add(void)
{
    REQUIRE(job.seal_count + 1 < MAX_SEALS);
    job.seals[++job.seal_count] = job.working;
    return job.seal_count;
}

/* Returns the index of the newest seal that the daemon must still have. */
static size_t seal_owed(void)
{
    return job.revocable ? job.confirmed : job.due;
}

/* Models an fsync, close or rename. Returns the index of the seal that its success confirms. */
static size_t seal_working(void)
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

void job_observe_publication(const char *path, const char *blocks)
{
    size_t seal = seal_find(blocks);
    const char *before = store_get(path);
    trace("    published '%s' as %s", blocks, path);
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

static bool store_has_seal(const char *path, size_t oldest)
{
    return seal_find(store_get(path)) >= oldest;
}

void job_observe_deletion(const char *path)
{
    if (strcmp(path, job.old_checkpoint) == 0 && !job.rival &&
        !store_has_seal(job.name, job.confirmed))
        violation(5, "the old checkpoint was deleted before the new one was stored");
}

/* Returns true if a call has succeeded. Without a fault, it must. */
static bool succeeded(int result)
{
    trace("    result %d", result);
    if (result < 0 && !job.disturbed)
        violation(4, "a call failed without a fault");
    return result >= 0 && store_fault != FAULT_DISCONNECTED;
}

/* ------------------------------------------------------------------ calls */

struct call {
    bool done;
    int result;
    struct zc_node node;
    char letter;
};

static void call_done(void *user, int err)
{
    struct call *c = user;
    c->done = true;
    c->result = err;
}

static void call_ignored(void *user, int err)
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

static int call_wait(struct call *c)
{
    while (!c->done)
        machine_step();
    c->done = false;
    return c->result;
}

static int lookup(const char *name, struct call *c)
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

/* Reads the open file. A block that cannot be read is taken to be as the job wrote it. */
static struct content read_file(void)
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

/* Opens or creates the file as the kernel would, unless it is open. */
static bool open_file(int flags)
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
    /* Until its sealed start is uploaded, a damaged file keeps its name and its damage. */
    if (job.dirty || !job.damaged_tail || strcmp(job.working.blocks, before.blocks) != 0) {
        job.refused = 0;
        job.damaged_tail = false;
    }

    if (!job.dirty)
        check_opened();
    if (!job.dirty && !job.working.blocks[0] && !seal_find(""))
        seal_add();
    return true;
}

static void release_file(void)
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

static bool write_block(size_t index, bool append)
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

static void extend(size_t blocks, bool append)
{
    size_t at = strlen(job.working.blocks), end = ZC_MIN(at + blocks, (size_t)MAX_BLOCKS);
    while (at < end && write_block(at, append))
        at++;
}

static bool truncate_to(size_t blocks)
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

static void commit(enum zc_commit how, bool seals)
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

/* ------------------------------------------------------------------ events of the job */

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

static bool event_close(void)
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

/* Ends the job without waiting for the result of its close. */
static bool die(enum process_state state)
{
    if (!job.handle)
        return false;
    if (state == PROCESS_EXITING || !job.saving)
        seal_working();
    else if (job.maybe_sealed && !job.refused)
        seal_add();
    job.disturbed = true;
    job.fragment = job.working;
    job.died_saving = job.saving;
    machine.job_state = state;
    zc_file_commit(machine.files, job.handle, ZC_COMMIT_CLOSE, &caller, call_ignored, NULL);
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
    strcpy(job.name, job.next_name);
    job.next_name[0]++;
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
    job.seal_count = job.published = job.acknowledged = job.confirmed = job.due = 0;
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

/* ------------------------------------------------------------------ events of the environment */

static bool event_pressure(void)
{
    job.disturbed = true;
    machine.space_limit = machine.space_used + BLOCK;
    return true;
}

static bool event_timer(void)
{
    machine_advance(ZC_NS_PER_S);
    machine_advance(31 * ZC_NS_PER_S);
    return true;
}

static bool event_all_responses(void)
{
    bool any = false;
    for (; store_step(); any = true)
        machine_advance(0);
    return any;
}

static bool event_remote_write(void)
{
    job.disturbed = job.rival = true;
    store_put(job.name, REMOTE);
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
    machine_hand_over();
    return true;
}

const struct event events[] = {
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
    {'P', "cache pressure", event_pressure},
    {'T', "32 seconds pass", event_timer},
    {'1', "one response", store_step},
    {'A', "all responses", event_all_responses},
    {'R', "remote write", event_remote_write},
    {'O', "an outage begins or ends", event_outage},
    {'L', "the next response is lost", event_lost_response},
    {'U', "the daemon crashes in the next upload", event_crash_in_upload},
    {'C', "the daemon crashes", event_crash},
    {'q', "exit with a failure status", event_failed_exit, true},
    {'N', "the store begins or ceases to reject uploads", event_rejection, true},
    {'E', "another file needs space", event_eviction, true},
    {'F', "another file needs space, and the disk is full", event_eviction_on_full_disk, true},
    {'V', "the daemon crashes in the next eviction", event_crash_at_hole, true},
    {'Z', "power loss", event_power_loss, true},
    {'Y', "power loss that spares the metadata", event_data_loss, true},
    {'H', "handover", event_handover, true},
};
const size_t event_count = ZC_ARRAY_SIZE(events);

/* ------------------------------------------------------------------ one run */

static void job_start(const struct scenario *scenario)
{
    static unsigned serial;
    struct call c = {0};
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

static bool job_step(char letter)
{
    size_t i = 0;
    while (events[i].letter != letter)
        REQUIRE(++i < event_count);
    trace("%s", events[i].name);
    job.letter++;
    bool happened = !job.ambiguous && events[i].run();
    machine_advance(ZC_NS_PER_MS);
    if (store_fault == FAULT_DISCONNECTED) {
        job.handle = 0;
        job.refused = 0;
        job.dirty = job.died_saving = false;
        job.due = job.confirmed;
        machine_restart();
    }
    if (job.handle && !job.rival && strcmp(read_file().blocks, job.working.blocks) != 0)
        violation(4, "an open file does not have the bytes that were written");
    return happened;
}

static int drop_staged(void *user, const struct zc_staged_info *info)
{
    trace("    still staged: %s: %s", info->path, info->error);
    ++*(unsigned *)user;
    zc_stage_drop(machine.stage, info->id);
    return 0;
}

/* Ends all faults, and checks that the store gets the newest seal without any further call. */
static void job_finish(void)
{
    unsigned listed = 0;
    trace("the end");
    store_fault = FAULT_NONE;
    machine.space_limit = UINT64_MAX;
    machine.crashes_at_hole = false;
    event_close();
    if (job.rejected)
        machine_retry_uploads();
    for (int round = 0; round < 4; round++) {
        event_timer();
        event_all_responses();
    }
    zc_stage_each(machine.stage, drop_staged, &listed);
    event_all_responses();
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
