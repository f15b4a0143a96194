/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Last-close detection: decides whether a close(2) uploads a file, leaves the upload to a later
 * close, or quarantines the file because its writer was killed.
 *
 * The kernel sends FLUSH for every descriptor that is closed, including duplicates, descriptors
 * that a child inherited, and those of a dying process. RELEASE marks the real last close, but it
 * is asynchronous and cannot return an error. So the upload happens in a FLUSH, and a FLUSH skips
 * it only on evidence that another one will follow and report the result:
 *
 *   - The closing process, or the process that opened the handle, has another writable descriptor.
 *     /proc shows this, and device and inode number identify the file.
 *   - The file is replacing an earlier version, and another handle that takes part in this is still
 *     open. That is certain if the handle has had no FLUSH, or none from the descriptor table (the
 *     FUSE lock owner) that wrote through it last.
 *     The same applies to any file if the closing handle has never changed it.
 *   - /proc does not show the caller, and the last write came from another descriptor table, which
 *     has not closed the handle since.
 *
 * There are two exceptions. A shell closes a duplicate right after it has truncated the target of
 * `command > file`. If /proc does not show the caller, that close cannot be told from a last close,
 * so a file that was only truncated is uploaded at RELEASE. So is a save whose writer has set the
 * length and mapped the file, but has not begun to fill the mapping.
 *
 * FUSE does not say why a descriptor is closed. Only /proc shows that a writer was killed.
 */
#include "fs/file/internal.h"

#include "base/pidfd.h"

#include <errno.h>

/* A snapshot of the other handles that are open for writing on the closing handle's inode. */
struct siblings {
    unsigned opens;        /* inode.write_opens at the time of the snapshot */
    unsigned open;         /* handles that are not known to be closed */
    unsigned same_process; /* of these, handles that the closing process opened */
    bool modifier_open;    /* a handle with `modifies` is certainly open */
    unsigned n_modifiers;
    pid_t modifiers[16]; /* the openers of other handles with `modifies` */
};

/* One FLUSH request. */
struct flush {
    struct handle *h;
    struct process_file file; /* ino is 0 if descriptors cannot be matched to the file */
    pid_t process;            /* the closing process, or 0 if it is not visible */
    enum zc_death death;      /* of that process, or of one that has the file open */
    bool unchecked;           /* the result of this close may be ignored */
    bool replacing;           /* see zc_staged_is_replacing */
    struct siblings siblings;
};

/* ------------------------------------------------------------------ tracking of writers */

/* Returns what the state of a process means for the handle's file. A failure status counts as a
   death only for a file that the process has opened itself: users want a failed command's output.
   For the same reason, a script that passes on its killed child's status keeps its log. */
static enum zc_death death_of(const struct handle *h, pid_t process, enum process_state state)
{
    bool own = process == atomic_load(&h->opener) || process == atomic_load(&h->filler);
    own = own && !atomic_load(&h->redirected);
    switch (state) {
    case PROCESS_KILLED:
        return ZC_DEATH_KILLED;
    case PROCESS_TERMINATED:
        return ZC_DEATH_TERMINATED;
    case PROCESS_EXITED_KILLED:
        return own ? ZC_DEATH_KILLED : ZC_DEATH_FAILED;
    case PROCESS_EXITED_TERMINATED:
        return own ? ZC_DEATH_TERMINATED : ZC_DEATH_FAILED;
    case PROCESS_FAILED:
        return own ? ZC_DEATH_FAILED : ZC_DEATH_NONE;
    default:
        return ZC_DEATH_NONE;
    }
}

/* The end of a mapping causes no FLUSH, and by RELEASE its process may have been reaped. But the
   kernel writes the dirty pages back while the process exits. */
static void filler_check(struct handle *h)
{
    pid_t filler = atomic_load(&h->filler);
    if (!filler || atomic_load(&h->filler_death))
        return;
    enum zc_death death = death_of(h, filler, process_state_of(filler));
    if (death)
        atomic_store(&h->filler_death, death);
}

static void filler_set(struct handle *h, pid_t process)
{
    atomic_store(&h->filler, process);
    int previous = atomic_exchange(&h->filler_pidfd, zc_pidfd_open(process));
    if (previous >= 0)
        close(previous);
}

/* The final check, which also finds a reaped process that had no dirty pages left. */
static void filler_release(struct handle *h)
{
    filler_check(h);
    zc_autoclose int pidfd = atomic_exchange(&h->filler_pidfd, -1);
    int status = pidfd < 0 ? -1 : zc_pidfd_exit_status(pidfd);
    if (status > 0)
        atomic_store(&h->filler_death, death_of(h, h->filler, process_state_after(status)));
}

void last_close_note_change(struct handle *h, const struct zc_file_caller *by)
{
    struct inode *n = h->n;
    pid_t thread = by ? by->thread : 0;
    atomic_store_explicit(&h->modifies, true, memory_order_relaxed);
    atomic_store_explicit(&h->write_owner, by ? by->owner : 0, memory_order_relaxed);
    atomic_store_explicit(&h->bystander, false, memory_order_relaxed);
    atomic_store_explicit(&n->writer_death, ZC_DEATH_NONE, memory_order_relaxed);
    if (atomic_load_explicit(&n->last_thread, memory_order_relaxed) != thread) {
        atomic_store(&n->last_thread, thread);
        atomic_store(&n->last_writer, process_of_thread(h->fs, thread));
    }
    if (!thread) {
        atomic_store(&h->paged_out, true);
        filler_check(h);
    }
}

void last_close_note_commit(const struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    zc_list_each (struct handle, other, &h->n->handles, link)
        atomic_store(&other->modifies, false);
    atomic_store(&h->n->writer_death, ZC_DEATH_NONE);
    pthread_mutex_unlock(&b->lock);
}

/* ------------------------------------------------------------------ other descriptors */

static struct siblings siblings_of(const struct handle *h, pid_t process)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    struct siblings s = {.opens = h->n->write_opens};
    zc_list_each (struct handle, other, &h->n->handles, link) {
        pid_t opener = atomic_load(&other->opener);
        bool surely_open = !atomic_load(&other->flushed) || atomic_load(&other->write_owner);
        if (other == h || !other->writes || other->internal || (!surely_open && !opener))
            continue;
        s.open++;
        s.same_process += opener == process;
        if (!atomic_load(&other->modifies))
            continue;
        if (surely_open)
            s.modifier_open = true;
        else if (s.n_modifiers < ZC_ARRAY_SIZE(s.modifiers))
            s.modifiers[s.n_modifiers++] = opener;
    }
    pthread_mutex_unlock(&b->lock);
    return s;
}

/* The number of writable descriptors that a thread has of the file, or negative errno. */
static int flush_count_fds(const struct flush *c, pid_t thread)
{
    return c->file.ino ? process_count_writable_fds(thread, &c->file) : -ENOENT;
}

/* Whether a process that has opened the file still has a writable descriptor of it. A process
   loses its descriptors in /proc before their FLUSH requests are sent, so a child can exit in
   between. The process is therefore also checked for a kill. */
static bool flush_is_held_by(struct flush *c, pid_t opener)
{
    if (flush_count_fds(c, opener) > 0)
        return true;
    if (!c->death)
        c->death = death_of(c->h, opener, process_state_of(opener));
    return false;
}

/* Whether the closing process, which has `fds` writable descriptors of the file left, has one for
   this handle. /proc does not tell to which handle a descriptor belongs, so each other handle of
   the process accounts for one, including those opened while the descriptors were counted. */
static bool flush_has_duplicate(const struct flush *c, int fds)
{
    if (fds <= 0)
        return false;
    unsigned opened_since = siblings_of(c->h, c->process).opens - c->siblings.opens;
    return (unsigned)fds > c->siblings.same_process + opened_since;
}

/* Whether another handle that takes part in replacing the file is still open. */
static bool flush_has_modifier(struct flush *c)
{
    const struct siblings *s = &c->siblings;
    bool open = s->modifier_open;
    for (unsigned i = 0; !open && i < s->n_modifiers; i++)
        open = flush_is_held_by(c, s->modifiers[i]);
    return open;
}

/* Whether this handle stays open after the close of a caller that /proc shows. */
static bool flush_visible_continues(struct flush *c, int fds)
{
    struct handle *h = c->h;
    pid_t opener = atomic_load(&h->opener);
    bool continues = flush_has_duplicate(c, fds);
    if (!continues && opener == c->process)
        atomic_store(&h->opener, 0);
    /* With independent handles, each close confirms its own writes, unless it would publish an
       incomplete replacement. */
    if (c->siblings.open > 0 && !c->replacing)
        return false;
    return continues || (opener && opener != c->process && flush_is_held_by(c, opener));
}

/* The same for a caller whose descriptors /proc does not show. */
static bool flush_hidden_continues(const struct flush *c)
{
    struct handle *h = c->h;
    if (c->death)
        return false;
    return atomic_load(&h->write_owner) || (c->replacing && zc_staged_size(h->staged) == 0);
}

/* ------------------------------------------------------------------ the decision */

static void flush_init(struct flush *c, struct handle *h, const struct zc_file_caller *by)
{
    struct zc_files *fs = h->fs;
    uint64_t owner = by->owner;
    enum zc_kind kind;
    *c = (struct flush){.h = h,
                        .file.device = fs->device,
                        .process = process_of_thread(fs, by->thread),
                        .replacing = zc_staged_is_replacing(h->staged)};
    if (fs->device && zc_vfs_name(fs->cfg.vfs, h->n->node, c->file.name, &kind) == 0)
        c->file.ino = content_attr(fs, h->n->node).ino;
    /* Set before the snapshot: of two concurrent closes, at least one sees the other as done. */
    atomic_store(&h->flushed, true);
    atomic_compare_exchange_strong(&h->write_owner, &owner, 0);
    c->siblings = siblings_of(h, c->process);
}

/* Whether the closing process has only redirected a command's output, as a shell or Python's
   subprocess does. It then goes by the command's exit status, not by the result of this close. */
static bool flush_ends_redirection(const struct flush *c)
{
    pid_t writer = atomic_load(&c->h->n->last_writer);
    return atomic_load(&c->h->redirected) &&
           ((writer && writer != c->process) || process_is_shell(c->process));
}

/* Whether the handle stays open after this close. Sets c->death. */
static bool flush_continues(struct flush *c, const struct zc_file_caller *by)
{
    struct handle *h = c->h;
    enum process_state state = c->process ? process_state_of(by->thread) : PROCESS_HIDDEN;
    int fds = state == PROCESS_RUNNING ? flush_count_fds(c, by->thread) : 0;
    /* A redirection closes the original descriptor after dup2. At exit, /proc shows none. */
    if (fds > 0 && process_outputs_to(by->thread, &c->file))
        atomic_store(&h->redirected, true);
    c->unchecked = state != PROCESS_RUNNING || flush_ends_redirection(c);
    c->death = death_of(h, c->process, state);
    if (c->death && atomic_load(&h->n->last_writer) == c->process)
        atomic_store(&h->n->writer_death, c->death);
    bool hidden = state == PROCESS_HIDDEN || fds == -EACCES;
    if (hidden)
        atomic_fetch_add(&h->fs->hidden_closes, 1);
    if (hidden || fds < 0 || !c->file.ino)
        return flush_hidden_continues(c);
    return flush_visible_continues(c, fds);
}

/* Whether the file may have a writer that survives the death, whose close then decides. */
static bool flush_has_survivor(struct flush *c)
{
    pid_t writer = atomic_load(&c->h->n->last_writer);
    if (writer && writer != c->process && flush_count_fds(c, writer) > 0)
        return true;
    /* A child that has inherited a new file may not have written to it yet. */
    return !c->replacing && (c->siblings.open > 0 || zc_staged_size(c->h->staged) == 0);
}

/* Whether the closing process is going to fill the file through a mapping. The kernel writes dirty
   pages back before it sends FLUSH. */
static bool flush_precedes_mapped_save(const struct flush *c)
{
    return c->process && c->file.ino && !atomic_load(&c->h->paged_out) &&
           zc_staged_is_unfilled(c->h->staged) && process_maps(c->process, &c->file);
}

bool last_close_should_commit(struct handle *h, const struct zc_file_caller *by)
{
    struct flush c;
    flush_init(&c, h, by);
    if (by->owner && flush_continues(&c, by))
        return false;
    if ((c.replacing || atomic_load(&h->bystander)) && flush_has_modifier(&c))
        return false;
    if (c.death && flush_has_survivor(&c))
        return false;
    enum zc_death death = atomic_load(&h->n->writer_death);
    if (death && !c.replacing && c.siblings.open > 0 && !atomic_load(&h->modifies))
        return false; /* other processes still share the file, as they do a database */
    if (death || c.death) {
        zc_staged_abandon(h->staged, ZC_MAX(death, c.death));
    } else if (flush_precedes_mapped_save(&c)) {
        filler_set(h, c.process);
        return false;
    }
    if (c.unchecked)
        zc_staged_set_unchecked(h->staged);
    return true;
}

void last_close_release(struct handle *h)
{
    enum zc_death death = atomic_load(&h->n->writer_death);
    filler_release(h);
    /* RELEASE is asynchronous, so the death may have followed the munmap of a complete file. */
    if (!death && atomic_load(&h->filler_death) && zc_staged_is_unfilled(h->staged))
        death = atomic_load(&h->filler_death);
    if (death && siblings_of(h, 0).open == 0)
        zc_staged_abandon(h->staged, death);
}
