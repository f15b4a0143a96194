/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The policy that decides which waiting callers get an early reply.
 *
 * FUSE_INTERRUPT is sent once, for the first signal of any kind. The closes of an exit get one only
 * if a signal is still pending, as after a fatal kill(2) that dumps no core. So the policy polls
 * /proc, and uses that message only for invisible callers.
 *
 * Waits come in chains: an exiting process closes its files one by one, and the processes of a job
 * queue for one directory lock in the kernel. A request that closely follows an early reply
 * therefore inherits the time that its predecessor has waited.
 */
#include "fs/fuse/waits.h"

#include "base/log.h"

#include <errno.h>
#include <linux/fuse.h>
#include <string.h>

/* Even a dying caller waits this long, so that its parent normally finds the call completed. */
#define CALLERS_GRACE_NS (5 * ZC_NS_PER_S)
/* The time without progress after which a caller that may or may not have been killed is freed. */
#define CALLERS_STALL_NS (8 * ZC_NS_PER_S)
#define CALLERS_CHAIN_NS (2 * ZC_NS_PER_S) /* the longest gap within a chain */
#define CALLERS_SLOTS 4093
/* From this protocol version (Linux 5.2), the ID of an interrupt is that of its request with this
 * bit set, and the kernel refuses to repeat an interrupt that it has never sent. */
#define CALLERS_REPEAT_MINOR 31
#define CALLERS_INTERRUPT_BIT 1U

/* A chain of waits with the same thread, inode, handle or descriptor table. */
struct chain {
    uint64_t id;
    int64_t since_ns, last_ns;
};

/* Direct-mapped tables, in which a collision can only prolong a wait. */
struct fuse_callers {
    _Atomic uint64_t interrupts[CALLERS_SLOTS]; /* IDs of recently interrupted requests */
    struct close_timeout {
        _Atomic uint64_t owner, handle;
        _Atomic int64_t at_ns;
    } timeouts[CALLERS_SLOTS];
    struct inspection {
        pid_t thread;
        enum zc_caller_state state;
        int64_t at_ns;
    } inspections[CALLERS_SLOTS];
    struct chain threads[CALLERS_SLOTS], nodes[CALLERS_SLOTS];
    struct chain handles[CALLERS_SLOTS], owners[CALLERS_SLOTS]; /* of invisible callers */
    int64_t death_ns; /* when a dying caller was last freed */
};

struct fuse_callers *fuse_callers_new(void)
{
    return calloc(1, sizeof(struct fuse_callers));
}

void fuse_callers_note_interrupt(struct fuse_callers *all, uint64_t unique)
{
    atomic_store(&all->interrupts[unique % CALLERS_SLOTS], unique);
}

bool fuse_callers_was_interrupted(struct fuse_callers *all, uint64_t unique)
{
    return atomic_load(&all->interrupts[unique % CALLERS_SLOTS]) == unique;
}

/* Makes the kernel repeat the request's FUSE_INTERRUPT, if it has sent one. The first may have gone
 * to the previous daemon, or have lost its slot to another interrupt. */
static void repeat_interrupt(struct zc_fuse *f, uint64_t unique)
{
    const struct fuse_out_header out = {
        .len = sizeof(out), .error = -EAGAIN, .unique = unique | CALLERS_INTERRUPT_BIT};
    struct fuse_init_in init;
    memcpy(&init, f->init + sizeof(struct fuse_in_header), sizeof(init));
    if (init.minor >= CALLERS_REPEAT_MINOR &&
        write(fuse_session_fd(f->se), &out, sizeof(out)) < 0 && errno != EINVAL && errno != ENOENT)
        zc_warn("%s: cannot check a request for signals: %s", f->mountpoint, strerror(errno));
}

void fuse_callers_note_timeout(struct fuse_callers *all, uint64_t owner, uint64_t handle)
{
    struct close_timeout *t = &all->timeouts[owner % CALLERS_SLOTS];
    atomic_store(&t->owner, owner);
    atomic_store(&t->handle, handle);
    atomic_store(&t->at_ns, zc_now_ns());
}

/* Returns the start of the chain that a wait since `since` continues, or else `since`. */
static int64_t chain_start(const struct chain *table, uint64_t id, int64_t since)
{
    const struct chain *c = &table[id % CALLERS_SLOTS];
    bool continues = id && c->id == id && since - c->last_ns < CALLERS_CHAIN_NS;
    return continues ? ZC_MIN(c->since_ns, since) : since;
}

static void chain_extend(struct chain *table, uint64_t id, int64_t since, int64_t now)
{
    table[id % CALLERS_SLOTS] = (struct chain){id, since, now};
}

/* Reads /proc once per round of checks, however many read-ahead requests the thread has. */
static enum zc_caller_state caller_state(struct zc_fuse *f, pid_t thread, int64_t now)
{
    struct inspection *i = &f->callers->inspections[(unsigned)thread % CALLERS_SLOTS];
    if (i->thread != thread || i->at_ns != now)
        *i = (struct inspection){thread, zc_file_caller_state(f->files, thread), now};
    return i->state;
}

static bool call_may_await_uploads(struct zc_fuse *f, const struct fuse_call *c)
{
    switch (c->opcode) {
    case FUSE_LOOKUP:
    case FUSE_OPENDIR:
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
        return fuse_orphan_changes(f, c->node, NULL);
    case FUSE_GETATTR:
    case FUSE_READLINK:
    case FUSE_OPEN:
    case FUSE_READ:
        return false;
    default:
        return c->node != 0;
    }
}

static bool call_may_copy(const struct fuse_call *c)
{
    return c->opcode == FUSE_RENAME || c->opcode == FUSE_RENAME2 || c->opcode == FUSE_LINK ||
           c->opcode == FUSE_SETATTR;
}

/* Returns true, and extends the call's chains, if it has made no progress for `limit`. */
static bool call_has_stalled(struct zc_fuse *f, const struct fuse_call *c, int64_t since,
                             int64_t limit, int64_t now)
{
    struct fuse_callers *all = f->callers;
    since = chain_start(all->threads, (uint64_t)c->thread, since);
    since = chain_start(all->nodes, c->node, since);
    int64_t progress =
        call_may_await_uploads(f, c) ? zc_vfs_upload_progress_ns(f->vfs, c->node) : 0;
    if (now - ZC_MAX(since, progress) < limit)
        return false;
    chain_extend(all->threads, (uint64_t)c->thread, since, now);
    chain_extend(all->nodes, c->node, since, now);
    return true;
}

/* All calls of a dying thread share one grace period, and so do all threads of a killed job. */
static bool dying_is_due(struct fuse_callers *all, const struct fuse_call *c, int64_t now)
{
    int64_t since = chain_start(all->threads, (uint64_t)c->thread, c->since_ns);
    chain_extend(all->threads, (uint64_t)c->thread, since, now);
    if (now - since < CALLERS_GRACE_NS && now - all->death_ns >= CALLERS_CHAIN_NS)
        return false;
    all->death_ns = now;
    return true;
}

/* The parent of a process that succeeds relies on its output. So its closes wait like any others,
 * but share one timeout, because the kernel discards a SIGKILL for an exiting process. */
static bool exit_is_due(struct zc_fuse *f, const struct fuse_call *c, int64_t now)
{
    if (c->opcode != FUSE_FLUSH)
        return c->opcode != FUSE_WRITE &&
               call_has_stalled(f, c, c->since_ns, CALLERS_STALL_NS, now);
    int64_t since = chain_start(f->callers->threads, (uint64_t)c->thread, c->since_ns);
    int64_t progress = zc_vfs_upload_progress_ns(f->vfs, c->node);
    chain_extend(f->callers->threads, (uint64_t)c->thread, since, now);
    return now - ZC_MAX(since, progress) >= zc_vfs_write_timeout_ns(f->vfs, c->node);
}

/* Returns true if the close continues an exit whose previous close has timed out. The first close
 * of an exit cannot be told from close(2). But close(2) releases its handle as it returns, and an
 * exit only after its last close. RELEASE is asynchronous, so it gets some time to arrive. */
static bool close_continues_exit(struct zc_fuse *f, const struct fuse_call *c, int64_t now)
{
    struct close_timeout *t = &f->callers->timeouts[c->owner % CALLERS_SLOTS];
    int64_t gap = c->since_ns - atomic_load(&t->at_ns);
    return gap >= 0 && gap < CALLERS_CHAIN_NS && now - c->since_ns >= CALLERS_CHAIN_NS &&
           zc_file_is_open(f->files, atomic_load(&t->handle)) && atomic_load(&t->owner) == c->owner;
}

/* Any signal may have killed an invisible caller, which then closes its files. */
static bool hidden_is_due(struct zc_fuse *f, const struct fuse_call *c, int64_t now)
{
    struct fuse_callers *all = f->callers;
    int64_t since = c->since_ns;
    if (!c->interrupted && now - since >= FUSE_CHECK_NS)
        repeat_interrupt(f, c->unique);
    if (c->opcode == FUSE_FLUSH && close_continues_exit(f, c, now))
        since -= CALLERS_STALL_NS; /* the timeout counts as the stall */
    else if (c->opcode == FUSE_FLUSH)
        since = chain_start(all->owners, c->owner, chain_start(all->handles, c->handle, since));
    bool may_be_dead = c->interrupted || since < c->since_ns;
    if (!may_be_dead || !call_has_stalled(f, c, since, CALLERS_STALL_NS, now))
        return false;
    chain_extend(all->handles, c->handle, since, now);
    chain_extend(all->owners, c->owner, since, now);
    return true;
}

bool fuse_caller_is_due(struct zc_fuse *f, const void *key, const struct fuse_call *c, int64_t now,
                        bool *dying)
{
    /* Writeback names no caller, but the exit of a process with dirty mappings waits for it. */
    if (c->opcode == FUSE_WRITE && c->pages)
        return caller_state(f, zc_file_mapper(f->files, c->handle), now) == ZC_CALLER_DYING &&
               call_has_stalled(f, c, c->since_ns, CALLERS_GRACE_NS, now);
    enum zc_caller_state state = caller_state(f, c->thread, now);
    *dying = state == ZC_CALLER_DYING;
    /* Even a killed caller waits for a rename that the store is working on. Its successor would find
     * half a directory, and no precondition could keep a copy from replacing the successor's file. */
    if (state != ZC_CALLER_LIVE && call_may_copy(c) &&
        zc_vfs_is_advancing(f->vfs, key, now - CALLERS_GRACE_NS))
        return false;
    /* A failed read of pages raises SIGBUS in a page fault, which a survivor must not get. */
    switch (state) {
    case ZC_CALLER_DYING:
        return dying_is_due(f->callers, c, now);
    case ZC_CALLER_EXITING:
        return exit_is_due(f, c, now);
    case ZC_CALLER_INTERRUPTED:
        return (!c->pages || zc_file_caller_reads(c->thread)) &&
               call_has_stalled(f, c, c->since_ns, CALLERS_GRACE_NS, now);
    case ZC_CALLER_HIDDEN:
        return !c->pages && hidden_is_due(f, c, now);
    case ZC_CALLER_LIVE:
        break;
    }
    return false;
}
