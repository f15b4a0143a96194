/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Crash recovery: takes over the mount of a daemon that was killed. Only its FUSE session survives,
 * but applications still use its node IDs, open files and open directories. The kernel knows the
 * path of each inode in use. A worker asks the kernel for that path, looks it up in the vfs, binds
 * the node ID to the resulting inode (old_inodes.c), and executes the request on it.
 *
 * Each such takeover starts a new incarnation, whose number is the top byte of all node IDs, so an
 * ID is never ambiguous. Requests with an ID from an earlier incarnation are handled as follows:
 *
 *       lookup, getattr, opendir   executed by path
 *       namespace changes          executed by path; EIO if they were in flight at the
 *                                  crash, because their outcome is unknown
 *       read of an open file       executed by path, if the version is the same
 *       open                       executed by path if the inode is still open or is bind-mounted;
 *                                  else ESTALE, which makes the kernel repeat the lookup
 *       write, close, fsync,       ESTALE, because a close must not report success for
 *       readdir in progress        data that was never uploaded
 *
 * The worker never waits for a store, so a slow source delays only its own requests. The kernel
 * resends the requests that the crashed daemon had read but not answered (FUSE_NOTIFY_RESEND, since
 * Linux 6.9).
 */
#include "fs/fuse/flock.h"
#include "fs/fuse/overlay.h"
#include "fs/fuse/recovery.h"
#include "fs/fuse/waits.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

/* FUSE_NOTIFY_RESEND and FUSE_UNIQUE_RESEND of linux/fuse.h, which older headers lack. */
#define RECOVERY_RESEND 7
#define RECOVERY_RESENT ((uint64_t)1 << 63)

#define RECOVERY_HANDLE 0x81 /* FILEID_INO64_GEN of linux/exportfs.h */
/* FOPEN_NOFLUSH and FOPEN_PASSTHROUGH of linux/fuse.h, which older headers lack. */
#define RECOVERY_NOFLUSH (1U << 5U)
#define RECOVERY_PASSTHROUGH (1U << 7U)
#define RECOVERY_REFUSALS 1021

/* A copy of a request whose node IDs are being resolved. Its steps run on the worker. */
struct recovery_job {
    struct zc_job job;
    struct zc_fuse *f;
    int err;             /* the result of the last lookup or open */
    uint64_t number;     /* the node ID that is being resolved */
    struct statx st;     /* its attributes in the kernel */
    char *path, *rest;   /* its path, and the components that remain to be looked up */
    struct zc_node node; /* the last component that was found, with a reference */
    uint64_t mem[];      /* the request */
};

struct fuse_recovery {
    struct zc_fuse *f;
    fuse_execute_fn *give;
    struct zc_worker worker;
    struct zc_job first;
    _Atomic bool knows; /* the first job has found the paths of directories and open files */
    _Atomic uint64_t refusals[RECOVERY_REFUSALS]; /* see recovery_open_is_retried */
};

/* ------------------------------------------------------------------ paths */

/* Gets the kernel's cached path (relative to the mount point) and attributes of a node ID, without
 * causing a FUSE request. Returns the inode's generation, or -ESTALE. */
static int recovery_path(struct zc_fuse *f, uint64_t number, char path[PATH_MAX], struct statx *st)
{
    struct {
        struct file_handle h;
        uint32_t at[3];
    } x = {.h = {.handle_bytes = sizeof(x.at), .handle_type = RECOVERY_HANDLE},
           .at = {(uint32_t)(number >> 32), (uint32_t)number}};
    char link[40];
    zc_autoclose int root = -1;
    bool covered = zc_fuse_is_covered(f, &root); /* paths then start at a detached mount */
    if (!covered)
        root = fuse_point_open(f);
    if (root < 0 || fchdir(root) < 0)
        return -ESTALE;
    zc_autoclose int fd = -1;
    for (; fd < 0 && x.at[2] < FUSE_GENERATIONS; x.at[2]++)
        fd = open_by_handle_at(AT_FDCWD, &x.h, O_PATH | O_CLOEXEC);
    if (chdir("/") < 0 || fd < 0)
        return -ESTALE;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t n = readlink(link, path, PATH_MAX - 1);
    path[ZC_MAX(n, (ssize_t)0)] = '\0';
    size_t above = covered ? 0 : strlen(f->mountpoint);
    if (strncmp(path, f->mountpoint, above) != 0 ||
        statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS, st) < 0)
        return -ESTALE;
    /* the kernel appends this suffix if a newer lookup replaced the entry */
    char *end = strrchr(path, ' ');
    if (end && strcmp(end, " (deleted)") == 0)
        *end = '\0';
    memmove(path, path + above, strlen(path + above) + 1);
    return (int)x.at[2] - 1;
}

static int recovery_directory_path(struct zc_fuse *f, uint64_t number, char path[PATH_MAX])
{
    struct statx st;
    return recovery_path(f, number, path, &st);
}

/* ------------------------------------------------------------------ requests */

static bool recovery_changes_names(uint32_t op)
{
    return op == FUSE_CREATE || op == FUSE_MKNOD || op == FUSE_MKDIR || op == FUSE_SYMLINK ||
           op == FUSE_LINK || op == FUSE_UNLINK || op == FUSE_RMDIR || op == FUSE_RENAME ||
           op == FUSE_RENAME2;
}

/* Returns the address of the second node ID in a rename or link request, else NULL. */
static uint64_t *recovery_second_id(struct fuse_in_header *in)
{
    bool has = in->opcode == FUSE_RENAME || in->opcode == FUSE_RENAME2 || in->opcode == FUSE_LINK;
    return has ? (uint64_t *)(in + 1) : NULL;
}

/* Whether the request uses a directory handle. Sets *now if that handle was opened in the current
 * incarnation. */
static bool recovery_uses_dir_handle(const struct zc_fuse *f, const struct fuse_in_header *in,
                                     bool *now)
{
    bool lists = in->opcode == FUSE_READDIR || in->opcode == FUSE_READDIRPLUS ||
                 in->opcode == FUSE_RELEASEDIR;
    *now = lists && *(const uint64_t *)(in + 1) >> FUSE_DIR_INCARNATION_SHIFT == f->incarnation;
    return lists;
}

/* Returns the address of the request's file handle, or NULL if it has none. */
static uint64_t *recovery_file_handle(struct fuse_in_header *in)
{
    struct fuse_setattr_in *set = (void *)(in + 1);
    switch (in->opcode) {
    case FUSE_READ:
    case FUSE_WRITE:
    case FUSE_FLUSH:
    case FUSE_FSYNC:
    case FUSE_FALLOCATE:
    case FUSE_LSEEK:
    case FUSE_RELEASE:
        return (uint64_t *)(in + 1);
    case FUSE_SETATTR:
        return set->valid & FATTR_FH ? &set->fh : NULL;
    default:
        return NULL;
    }
}

/* Whether the request uses a file handle that a crashed daemon has opened. */
static bool recovery_uses_old_file(const struct zc_fuse *f, struct fuse_in_header *in)
{
    const uint64_t *handle = recovery_file_handle(in);
    return handle && fuse_is_old_id(f, in->nodeid) &&
           fuse_handle_incarnation(in->nodeid, *handle) != f->incarnation;
}

/* Whether this thread's open of the inode has been refused before, and notes it otherwise. After
 * ESTALE the kernel looks the path up again. That leads back to the same inode only if the path is
 * a bind mount of the file, or a link in /proc. */
static bool recovery_open_is_retried(struct fuse_recovery *o, const struct fuse_in_header *in)
{
    uint64_t key = in->nodeid * 0x9E3779B97F4A7C15ULL + in->pid;
    return atomic_exchange(&o->refusals[key % RECOVERY_REFUSALS], key) == key;
}

/* Refuses the open of an old inode if a new inode can serve it, which is faster. Returns true if it
 * has done so. overlayfs cannot switch to another inode, and would pass the error on. */
static bool recovery_refuse_open(struct zc_fuse *f, const struct fuse_in_header *in)
{
    if (fuse_open_table_note_request(f, in->pid, in->unique) || !fuse_is_old_id(f, in->nodeid) ||
        f->cfg.has_overlays || fuse_old_inode_get(f, in->nodeid).shared ||
        recovery_open_is_retried(f->recovery, in))
        return false;
    fuse_open_table_refuse(f, in->pid);
    reply_raw(f, in->unique, ESTALE);
    return true;
}

/* Whether the request depends on state that was lost in the crash. */
static bool recovery_is_stale(struct zc_fuse *f, struct fuse_in_header *in)
{
    bool now;
    if (recovery_uses_old_file(f, in))
        return in->opcode != FUSE_READ || fuse_old_inode_get(f, in->nodeid).written ||
               fuse_open_table_lacks_version(f, in->nodeid, *recovery_file_handle(in));
    return recovery_uses_dir_handle(f, in, &now) && !now;
}

/* Returns a node ID of the request that is from an earlier incarnation and not bound yet, or 0. */
static uint64_t recovery_unbound_id(struct zc_fuse *f, struct fuse_in_header *in)
{
    const uint64_t *second = recovery_second_id(in), ids[] = {in->nodeid, second ? *second : 0};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ids); i++) {
        if (fuse_is_old_id(f, ids[i]) && !fuse_old_inode_get(f, ids[i]).node)
            return ids[i];
    }
    return 0;
}

/* Replaces the request's node IDs and file handle with those of the current incarnation. Returns
 * false, and changes nothing, if one of them is not known yet. */
static bool recovery_translate(struct zc_fuse *f, struct fuse_in_header *in)
{
    uint64_t *second = recovery_second_id(in), *handle = recovery_file_handle(in);
    struct fuse_old_inode first = {.node = in->nodeid}, other = {.node = second ? *second : 1};
    bool old_file = recovery_uses_old_file(f, in);
    if (fuse_is_old_id(f, first.node))
        first = fuse_old_inode_get(f, first.node);
    if (fuse_is_old_id(f, other.node))
        other = fuse_old_inode_get(f, other.node);
    if (!first.node || !other.node || (old_file && !first.handle))
        return false;
    if (in->opcode == FUSE_RELEASE)
        fuse_old_inode_close(f, in->nodeid, true);
    in->nodeid = fuse_node_id(f, first.node);
    if (second)
        *second = fuse_node_id(f, other.node);
    if (handle)
        *handle = old_file ? first.handle : *handle & ~FUSE_HANDLE_TAG;
    return true;
}

/* ------------------------------------------------------------------ resolving node IDs */

static void job_free(struct recovery_job *j)
{
    fuse_wait_end(j->f, j);
    if (j->node.id)
        zc_vfs_forget(j->f->vfs, j->node.id, 1);
    atomic_fetch_sub(&j->f->in_flight, 1);
    free(j->path);
    free(j);
}

static void job_fail(struct recovery_job *j, int err)
{
    if (fuse_wait_claim(j->f, j))
        reply_raw(j->f, ((struct fuse_in_header *)j->mem)->unique, -err);
    job_free(j);
}

/* Queues the job's next step, after a lookup or open with the result `err`. */
static void job_post(struct recovery_job *j, int err)
{
    j->err = err;
    if (!zc_worker_post(&j->f->recovery->worker, &j->job, 0))
        job_fail(j, -EIO);
}

static void job_looked_up(void *user, int err, const struct zc_node *node)
{
    struct recovery_job *j = user;
    zc_vfs_forget(j->f->vfs, j->node.id, 1);
    j->node = err ? (struct zc_node){0} : *node;
    job_post(j, err);
}

/* Starts to resolve a node ID. */
static void job_locate(struct recovery_job *j, uint64_t number)
{
    char path[PATH_MAX];
    j->number = number;
    j->node = (struct zc_node){.id = ZC_NODE_ROOT, .kind = ZC_KIND_DIR};
    /* recovery_path expires the kernel's entry. Its lookup must wait until the inode is shared. */
    atomic_store(&j->f->recovery->knows, !j->f->cfg.has_overlays);
    if (recovery_path(j->f, number, path, &j->st) >= 0)
        j->path = strdup(path + (*path == '/'));
    if (j->path && j->f->cfg.has_overlays && !S_ISDIR(j->st.stx_mode))
        fuse_old_inode_share(j->f, number, recovery_path);
    atomic_store(&j->f->recovery->knows, true);
    j->rest = j->path;
    job_post(j, j->path ? 0 : -ESTALE);
}

/* Looks up the next component of the path, or binds the node ID after the last one. */
static void job_walk(struct recovery_job *j)
{
    const char *name = strsep(&j->rest, "/");
    if (name) {
        zc_vfs_lookup(j->f->vfs, j->node.id, name, job_looked_up, j);
        return;
    }
    bool bound = fuse_old_inode_bind(j->f, j->number, &j->st, &j->node);
    zc_vfs_forget(j->f->vfs, j->node.id, 1);
    j->node.id = 0;
    free(zc_steal_ptr(&j->path));
    job_post(j, bound ? 0 : -ESTALE);
}

/* Receives the handle through which the earlier opens of an inode are read. */
static void job_reopened(void *user, int err, const struct zc_opened *o)
{
    struct recovery_job *j = user;
    if (err == 0)
        fuse_old_inode_set_handle(j->f, ((struct fuse_in_header *)j->mem)->nodeid, o->handle);
    job_post(j, err);
}

/* Answers a new open of an old inode. */
static void job_opened(void *user, int err, const struct zc_opened *o)
{
    struct recovery_job *j = user;
    struct zc_fuse *f = j->f;
    const struct fuse_in_header *in = (void *)j->mem;
    struct fuse_file_info fi;
    if (err < 0) {
        fuse_old_inode_close(f, in->nodeid, true);
        job_fail(j, -ops_errno(err));
        return;
    }
    fuse_old_inode_opened(f, in->nodeid, o, &fi);
    fuse_flock_opened(f, in->nodeid, o->inode, o->handle);
    zc_stat_count(&f->stats.opens, 1);
    zc_file_log(f->files, o->handle, (pid_t)in->pid);
    const struct {
        struct fuse_out_header header;
        uint64_t handle; /* this and the rest is struct fuse_open_out of Linux 6.9 */
        uint32_t flags;
        int32_t backing;
    } out = {.header = {.len = sizeof(out), .unique = in->unique},
             .handle = fi.fh,
             .flags = (fi.direct_io ? FOPEN_DIRECT_IO : 0U) | (fi.noflush ? RECOVERY_NOFLUSH : 0) |
                      (fi.backing_id ? RECOVERY_PASSTHROUGH : 0),
             .backing = fi.backing_id};
    if (!fuse_wait_claim(f, j) || write(fuse_session_fd(f->se), &out, sizeof(out)) < 0) {
        zc_file_abandon_open(f->files, o->handle); /* no RELEASE will follow */
        fuse_flock_abandon(f, o->handle);
        fuse_open_table_remove(f, o->handle);
        zc_file_release(f->files, o->handle);
        fuse_old_inode_close(f, in->nodeid, true);
    }
    job_free(j);
}

/* Executes the request, whose node IDs are bound. */
static void job_execute(struct recovery_job *j)
{
    struct zc_fuse *f = j->f;
    struct fuse_in_header *in = (void *)j->mem;
    uint64_t node = fuse_old_inode_get(f, in->nodeid).node;
    if (in->opcode == FUSE_OPEN) {
        int flags = (int)((struct fuse_open_in *)(in + 1))->flags;
        bool writes = (flags & O_ACCMODE) != O_RDONLY || flags & O_TRUNC;
        if (fuse_old_inode_open(f, in->nodeid, writes))
            zc_file_open(f->files, node, flags | ZC_OPEN_INTERNAL, (pid_t)in->pid, job_opened, j);
        else
            job_fail(j, -ESTALE);
    } else if (recovery_translate(f, in)) {
        if (fuse_wait_claim(f, j))
            f->recovery->give(f->loop, &(struct fuse_buf){.mem = in, .size = in->len});
        job_free(j);
    } else if (in->opcode == FUSE_READ) {
        zc_file_open(f->files, node, O_RDONLY | ZC_OPEN_INTERNAL, 0, job_reopened, j);
    } else {
        job_fail(j, -ESTALE);
    }
}

static void job_step(struct zc_job *job, bool ending)
{
    struct recovery_job *j = zc_container_of(job, struct recovery_job, job);
    uint64_t unbound = recovery_unbound_id(j->f, (void *)j->mem);
    if (ending || j->err < 0 || fuse_wait_is_orphan(j->f, j))
        job_fail(j, -ESTALE);
    else if (j->path)
        job_walk(j);
    else if (unbound)
        job_locate(j, unbound);
    else
        job_execute(j);
}

static int recovery_post(struct zc_fuse *f, const struct fuse_in_header *in)
{
    struct recovery_job *j = calloc(1, sizeof(*j) + in->len);
    if (!j)
        return -ENOMEM;
    j->job.run = job_step;
    j->f = f;
    memcpy(j->mem, in, in->len);
    atomic_fetch_add(&f->in_flight, 1);
    fuse_wait_begin(f, j, in);
    job_post(j, 0);
    return 0;
}

/* ------------------------------------------------------------------ the filter */

/* Handles the earlier-incarnation IDs of a BATCH_FORGET request, and rewrites the request so that
 * libfuse handles the rest. */
static void recovery_forget_all(struct fuse_recovery *o, struct fuse_in_header *in)
{
    struct fuse_batch_forget_in *b = (void *)(in + 1);
    struct fuse_forget_one *one = (void *)(b + 1);
    for (uint32_t i = 0; i < b->count; i++) {
        if (fuse_is_old_id(o->f, one[i].nodeid)) {
            fuse_old_inode_forget(o->f, one[i].nodeid);
            one[i] = (struct fuse_forget_one){.nodeid = FUSE_ROOT_ID};
        }
        one[i].nodeid &= ((uint64_t)1 << FUSE_INCARNATION_SHIFT) - 1;
    }
}

/* Whether the request must wait for the first job, because its reply may contain inodes whose
 * earlier node IDs are not known yet. */
static bool recovery_must_wait(const struct fuse_recovery *o, const struct fuse_in_header *in)
{
    return (in->opcode == FUSE_LOOKUP || in->opcode == FUSE_READDIRPLUS ||
            in->opcode == FUSE_CREATE) &&
           !atomic_load(&o->knows);
}

/* Handles a request that uses an earlier-incarnation ID or that the kernel has resent. Returns true
 * if the caller should execute it, and false if it was answered or queued. */
static bool recovery_handle_request(struct zc_fuse *f, struct fuse_in_header *in)
{
    bool ends = in->opcode == FUSE_RELEASE || in->opcode == FUSE_RELEASEDIR;
    int err = 0;
    if (in->opcode == FUSE_RELEASE && recovery_uses_old_file(f, in) &&
        fuse_open_table_remove_old(f, in->nodeid, *recovery_file_handle(in)))
        fuse_old_inode_close(f, in->nodeid, false);
    if (in->unique & RECOVERY_RESENT && recovery_changes_names(in->opcode))
        err = -EIO;
    else if (recovery_is_stale(f, in))
        err = ends ? 0 : -ESTALE;
    else if (in->opcode != FUSE_OPEN && !recovery_must_wait(f->recovery, in) &&
             recovery_translate(f, in))
        return true;
    else if (recovery_post(f, in) == 0)
        return false;
    else
        err = -ENOMEM;
    reply_raw(f, in->unique, -err);
    return false;
}

static bool recovery_filter(struct zc_fuse *f, struct fuse_in_header *in)
{
    const uint64_t *second = recovery_second_id(in);
    bool now;
    if (in->opcode == FUSE_FORGET && fuse_is_old_id(f, in->nodeid)) {
        fuse_old_inode_forget(f, in->nodeid);
        return false;
    }
    if (in->opcode == FUSE_OPEN && recovery_refuse_open(f, in))
        return false;
    /* The root has the same node ID in all incarnations, so the incarnation of a directory handle
     * is checked too. */
    bool is_old_id = fuse_is_old_id(f, in->nodeid) || (second && fuse_is_old_id(f, *second)) ||
                     (recovery_uses_dir_handle(f, in, &now) && !now) ||
                     recovery_must_wait(f->recovery, in) ||
                     (in->unique & RECOVERY_RESENT && recovery_changes_names(in->opcode));
    return !is_old_id || recovery_handle_request(f, in);
}

bool fuse_recovery_filter(struct zc_fuse *f, struct fuse_in_header *in)
{
    const uint64_t own = ((uint64_t)1 << FUSE_INCARNATION_SHIFT) - 1;
    if (in->opcode == FUSE_BATCH_FORGET) {
        recovery_forget_all(f->recovery, in);
        return true;
    }
    if (!recovery_filter(f, in))
        return false;
    in->nodeid &= own;
    if (recovery_second_id(in))
        *recovery_second_id(in) &= own;
    return true;
}

/* ------------------------------------------------------------------ lifecycle */

/* Unregisters the backing files that crashed daemons left registered. These have IDs below the
 * first one that this daemon obtains. */
static void recovery_close_backing(struct zc_fuse *f)
{
    zc_autoclose int fd = memfd_create("zcache", MFD_CLOEXEC);
    int first = fd < 0 ? 0 : fuse_backing_open(f, fd);
    fuse_old_inodes_close_backing(f, first);
}

static int recovery_request_resend(struct zc_fuse *f)
{
    const struct fuse_out_header again = {.len = sizeof(again), .error = RECOVERY_RESEND};
    return write(fuse_session_fd(f->se), &again, sizeof(again)) < 0 ? -errno : 0;
}

static void recovery_begin(struct zc_job *job, bool ending)
{
    struct fuse_recovery *o = zc_container_of(job, struct fuse_recovery, first);
    /* this thread changes its working directory, which must not affect the others */
    unshare(CLONE_FS);
    fuse_dir_ids_recover(o->f, recovery_directory_path);
    fuse_old_inodes_locate(o->f, recovery_path);
    atomic_store(&o->knows, true);
}

int fuse_recovery_start(struct zc_fuse *f, struct zc_state *s, fuse_execute_fn *give)
{
    struct fuse_recovery *o = calloc(1, sizeof(*o));
    if (!o || fuse_old_inodes_new(f) < 0) {
        free(o);
        return -ENOMEM;
    }
    o->f = f;
    o->give = give;
    zc_worker_init(&o->worker, "zc-recovery");
    o->first.run = recovery_begin;
    f->recovery = o;
    zc_vfs_reserve_open_retry(f->vfs);
    if (s)
        fuse_old_inodes_state(f, s);
    else
        recovery_close_backing(f);
    int r = s ? 0 : recovery_request_resend(f);
    return r < 0 || zc_worker_post(&o->worker, &o->first, 0) ? r : -EAGAIN;
}

void fuse_recovery_end(struct zc_fuse *f)
{
    struct fuse_recovery *o = f->recovery;
    if (!o)
        return;
    zc_worker_end(&o->worker);
    zc_worker_free(&o->worker);
    f->recovery = NULL;
    fuse_old_inodes_free(f);
    free(o);
}
