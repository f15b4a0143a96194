/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the FUSE module. */
#ifndef ZC_FUSE_INTERNAL_H
#define ZC_FUSE_INTERNAL_H

#define FUSE_USE_VERSION 317
#include <fuse_lowlevel.h>

#include "base/state.h"
#include "base/worker.h"
#include "fs/file/file.h"
#include "fs/fuse/fuse.h"

#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>

/* Maximum size of a read or write request. A reply of 512 KiB plus its header fits into a pipe of
 * the size that unprivileged users may have (fs.pipe-max-size), so it can be spliced without a
 * copy. */
#define FUSE_REQUEST_MAX (512 * ZC_KIB)

/* The st_blksize that stat(2) reports, from which Python and others choose their buffer size. It
 * equals that of a local disk. Files that use direct I/O report ZC_FILE_DIRECT_BLOCK instead. */
#define FUSE_BLOCK (4 * ZC_KIB)

#define FUSE_DIR_BUCKETS 64
#define FUSE_COMMIT_BYTES 96 /* maximum size of a FLUSH or FSYNC request */
#define FUSE_INIT_BYTES 256

/* A pool of empty pipes for splicing replies. */
#define FUSE_PIPES 16
struct fuse_pipes {
    pthread_mutex_t lock;
    int fd[FUSE_PIPES][2];
    unsigned n;
};

/* A worker that sends notifications to the kernel (notify.c). A notification can block until other
 * requests are answered, so the worker must be stopped either while requests are still served or
 * after the unmount. */
struct fuse_notifier {
    struct zc_worker worker;
    struct zc_worker sweeper; /* runs `sweep`, so that single names do not wait behind millions */
    struct zc_job sweep;
    pthread_mutex_t lock; /* a leaf lock; protects the members below */
    pthread_cond_t idle;  /* `sending` has become 0 */
    struct zc_list unsent;
    struct zc_list held; /* the unsent notifications that wait until `closed` is cleared */
    unsigned sending;    /* threads that are notifying the kernel */
    bool closed;         /* no further thread may do so */
};

/* A bucket of the hash table of unanswered requests (waits.c). */
#define FUSE_PENDING_BUCKETS 1021
struct fuse_pending_bucket {
    pthread_mutex_t lock; /* precedes only fuse_orphans.lock */
    struct zc_list requests;
};

/* The names that orphaned requests are changing (orphans.c). */
struct fuse_orphans {
    pthread_mutex_t lock; /* a leaf lock */
    struct zc_list names;
    atomic_uint n; /* length of the list; changed under the lock */
};

/* The worker that sends early replies (early_reply.c). */
struct fuse_early {
    struct zc_worker worker;
    struct zc_job check, refuse;
    atomic_bool scheduled;   /* `check` has been posted */
    int64_t replied_ns;      /* time of the last early reply; only for the worker */
    _Atomic int64_t stop_ns; /* from then on no request may wait, because the daemon stops */
};

struct zc_fuse {
    struct zc_fuse_config cfg;
    struct zc_vfs *vfs;
    struct zc_files *files;
    struct fuse_session *se;
    char *mountpoint;
    /* protects the next members, up to `unmounting`, once threads are running; see point.c */
    pthread_mutex_t point_lock;
    unsigned major, minor; /* the mount's device number */
    dev_t bdi;             /* that number at startup; it stays when an overlay replaces the mount */
    uint64_t mount_id;     /* the unique mount ID, or 0 if the kernel has none */
    bool covered;          /* an overlay has replaced the mount */
    int covered_root;      /* then a detached clone of the FUSE mount, or -1 */
    bool unmounting;       /* the daemon itself has started or finished the unmount */
    _Atomic bool can_pass; /* passthrough is usable; cleared by fuse_disable_passthrough */
    _Atomic(const char *) passthrough; /* the text for `zcache status` */
    char passthrough_off_text[160];    /* written once, before `passthrough` points to it */

    pthread_mutex_t dirs_lock;
    struct zc_list dirs[FUSE_DIR_BUCKETS]; /* open directories (struct dir_handle) */
    uint64_t dir_numbers;

    struct fuse_loop *loop;
    bool started_early;           /* by zc_fuse_start, and zc_fuse_loop has not been called */
    _Atomic unsigned in_flight;   /* number of in-flight requests */
    _Atomic unsigned commits;     /* of these, the closes and fsyncs that wait for an upload */
    pthread_mutex_t waiting_lock; /* protects `waiting`; precedes the locks of `pending` */
    struct zc_list waiting;       /* those closes and fsyncs (struct commit) */
    struct zc_list inherited;     /* those that the previous daemon left unanswered */
    _Atomic bool replaying;       /* one of `inherited` is being started again */
    bool taken_over;              /* the mount was taken over from a previous daemon */
    bool handed_over;             /* the mount was handed over to the next daemon */
    char init[FUSE_INIT_BYTES];   /* the kernel's INIT request, which the next daemon replays */
    size_t init_len;
    _Atomic uint64_t capabilities; /* the negotiated FUSE capabilities; 0 before the handshake */
    /* the incarnation: the number of takeovers after a crash; see crash_recovery.c */
    uint64_t incarnation;
    struct fuse_recovery *recovery; /* crash recovery state; NULL in incarnation 0 */
    int dir_ids_fd;                 /* memory file with the IDs of directories; see dir_ids.c */
    struct fuse_dir_ids *dir_ids;
    int open_table_fd; /* memory file with the open files; see open_table.c */
    struct fuse_open_table *open_table;
    struct fuse_old_inodes *old_inodes; /* NULL in incarnation 0 */
    /* With cfg.locks; see flock.c: */
    int locks_fd; /* the table's journal, which it owns; else -1 */
    struct fuse_readers *readers;
    pthread_mutex_t name_changes_lock; /* a leaf lock */
    struct zc_list name_changes;

    struct fuse_notifier expire;
    struct fuse_pipes pipes;
    _Atomic int read_ahead_kib; /* the window that fuse_read_ahead has set last, or 0 */
    const struct fuse_lowlevel_ops *handlers; /* the handlers that waits.c wraps */
    struct fuse_pending_bucket pending[FUSE_PENDING_BUCKETS];
    struct fuse_orphans orphans;
    struct fuse_early early;
    struct fuse_caller_mounts *caller_mounts;
    struct fuse_callers *callers;
    struct zc_file_latencies took;
    struct zc_fuse_stats stats; /* counters; zc_fuse_get_stats adds the other members */
};

/* Node IDs and directory handles carry the incarnation in their upper bits, so that they stay
 * unique across crashes (crash_recovery.c). */
#define FUSE_INCARNATION_SHIFT 56     /* lowest bit of the incarnation in a node ID */
#define FUSE_DIR_INCARNATION_SHIFT 40 /* lowest bit of the incarnation in a directory handle */
#define FUSE_MAX_INCARNATIONS 256
/* Converts a vfs inode number to the node ID that the kernel uses. */
static inline uint64_t fuse_node_id(const struct zc_fuse *f, uint64_t node)
{
    return node > FUSE_ROOT_ID ? node | f->incarnation << FUSE_INCARNATION_SHIFT : node;
}

/* crash_recovery.c */
struct fuse_in_header;
typedef void fuse_execute_fn(struct fuse_loop *l, const struct fuse_buf *buf);
/* Starts crash recovery, before any other thread runs. `s` is the state of the previous daemon, or
 * NULL if it crashed. `give` executes a request after its node IDs have been translated. */
int fuse_recovery_start(struct zc_fuse *f, struct zc_state *s, fuse_execute_fn *give);
void fuse_recovery_end(struct zc_fuse *f); /* may be called again */
/* Filters a request in any incarnation but the first. Returns true if the caller should execute it,
 * and then its node IDs have been replaced by vfs inode numbers. Returns false if the request was
 * answered or queued. */
bool fuse_recovery_filter(struct zc_fuse *f, struct fuse_in_header *in);

/* dir_ids.c */
/* Sets up the table of directory IDs, with the previous daemon's memory file if f->dir_ids_fd is
 * set. Returns 0 or -ENOMEM. */
int fuse_dir_ids_new(struct zc_fuse *f);
void fuse_dir_ids_free(struct zc_fuse *f);
/* Asks the kernel for the path of a directory with this node ID. Returns the inode's generation, or
 * negative errno. */
typedef int fuse_path_fn(struct zc_fuse *f, uint64_t number, char path[PATH_MAX]);
/* Finds the directories from earlier incarnations that the kernel still has cached. Must run before
 * any directory is returned to the kernel. */
void fuse_dir_ids_recover(struct zc_fuse *f, fuse_path_fn *ask);
/* Returns the node ID under which the kernel knows the inode. For a directory from an earlier
 * incarnation, also sets *generation unless that is NULL. */
uint64_t fuse_dir_node_id(struct zc_fuse *f, uint64_t node, uint64_t *generation);
/* Sets the node ID and generation in a directory's entry reply. Returns true if the ID is from an
 * earlier incarnation, in which case the reply holds no reference to the vfs inode. */
bool fuse_dir_set_entry_id(struct zc_fuse *f, const struct zc_node *n, struct fuse_entry_param *e);
/* Drops the earlier-incarnation IDs of a directory and of all below it. Called before the name is
 * removed, renamed or replaced. */
void fuse_dir_ids_invalidate(struct zc_fuse *f, uint64_t parent, const char *name);

/* point.c */
/* Records the mount's device number and mount ID right after mounting. Returns 0 or negative
 * errno. */
int fuse_point_note(struct zc_fuse *f);
/* Looks up the mount ID again after a takeover, because it differs between mount namespaces. */
void fuse_point_find(struct zc_fuse *f);
/* Detaches the mount if it is the one visible at the mount point. Returns false if it is visible
 * but this process may not unmount it. Call it from any thread before the session is destroyed; it
 * does not block. */
bool fuse_point_detach(struct zc_fuse *f);
/* Opens the mount's root directory. Returns -1 if another file system is visible at the mount
 * point. */
int fuse_point_open(struct zc_fuse *f);
/* zc_overlay_attach and zc_overlay_detach for an overlay of the whole mount. */
int fuse_point_cover(struct zc_fuse *f, int overlay, bool in_use);
int fuse_point_uncover(struct zc_fuse *f);
/* Returns the device number of the FUSE mount, even if it is covered. Only during startup. */
dev_t fuse_point_own_device(const struct zc_fuse *f);
/* Sets the kernel's read-ahead window for files that are opened next; without the privilege for
 * that, its 128 KiB remain. Called before the reply to the open of an uncached file. A concurrent
 * open may get the other size. */
void fuse_read_ahead(struct zc_fuse *f, bool large);

/* ops.c */
extern const struct fuse_lowlevel_ops fuse_ops;

/* loop.c: the threads that read requests */
int fuse_loop_new(struct zc_fuse *f, struct fuse_loop **out);
/* Serves requests until the unmount or a handover. Returns 0 or negative errno. */
int fuse_loop_run(struct fuse_loop *l);
/* Starts the first thread ahead of fuse_loop_run. */
int fuse_loop_start(struct fuse_loop *l);
void fuse_loop_end(struct fuse_loop *l);
void fuse_loop_free(struct fuse_loop *l); /* accepts NULL */
/* Quiesces the loop for a handover. See zc_fuse_quiesce for the conditions and errors. */
int fuse_loop_quiesce(struct fuse_loop *l, int64_t until_ns);
void fuse_loop_resume(struct fuse_loop *l);
void fuse_loop_leave(struct fuse_loop *l); /* makes fuse_loop_run return after a handover */
/* Executes a request on one of the loop's threads. */
void fuse_loop_execute(struct fuse_loop *l, const struct fuse_buf *buf);
/* Executes a request on a thread that does not belong to the loop. */
void fuse_loop_execute_external(struct fuse_loop *l, const struct fuse_buf *buf);

/* handover.c: handover */
/* Restores the session and all open files and directories from f->cfg.state. */
int fuse_load(struct zc_fuse *f, struct zc_error *err);

/* reply.c: wrappers of libfuse's reply functions that also decrement the count of in-flight
 * requests. They return -ENOENT if the kernel does not get the reply. */
int reply_err(fuse_req_t req, int err);
int reply_entry(fuse_req_t req, const struct fuse_entry_param *e);
int reply_create(fuse_req_t req, const struct fuse_entry_param *e, const struct fuse_file_info *fi);
int reply_attr(fuse_req_t req, const struct stat *st, double timeout);
int reply_readlink(fuse_req_t req, const char *target);
int reply_open(fuse_req_t req, const struct fuse_file_info *fi);
int reply_write(fuse_req_t req, size_t n);
int reply_buf(fuse_req_t req, const char *p, size_t n);
int reply_statfs(fuse_req_t req, const struct statvfs *st);
int reply_data(fuse_req_t req, struct fuse_bufvec *bv, enum fuse_buf_copy_flags flags);
/* Replies with 0 or a positive errno to the request with this ID, bypassing libfuse and the count. */
void reply_raw(struct zc_fuse *f, uint64_t unique, int err);
struct zc_fuse *ops_self(fuse_req_t req);
/* Generations are reported modulo this value. Crash recovery tries each of them when it opens a
 * node ID by file handle. */
#define FUSE_GENERATIONS 64
/* Fills an entry reply. Returns true if the reply holds no reference to the vfs inode; see
 * fuse_dir_set_entry_id. */
bool ops_entry(struct zc_fuse *f, const struct zc_node *n, struct fuse_entry_param *e);
/* Callbacks of type zc_vfs_lookup_fn that reply with an entry or with attributes. `user` is the
 * FUSE request. */
void ops_looked_up(void *user, int err, const struct zc_node *node);
void ops_got_attr(void *user, int err, const struct zc_node *node);
/* Maps an internal negative errno to the positive errno that the application receives. */
int ops_errno(int err);

/* ops_dir.c */
void ops_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void ops_releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void ops_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi);
void ops_readdirplus(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                     struct fuse_file_info *fi);
/* Saves or loads the open directories for a handover. */
void fuse_dirs_state(struct zc_fuse *f, struct zc_state *s);
/* Closes the directories that are still open after a forced unmount, for which the kernel sends no
 * RELEASEDIR. */
void fuse_drop_dirs(struct zc_fuse *f);

/* notify.c */
void fuse_notifier_init(struct fuse_notifier *by);
void fuse_notifier_free(struct fuse_notifier *by); /* its worker must have ended */
/* Holds back all notifications that can block, until fuse_notifier_resume, and waits for those in
 * progress. Requests must be served meanwhile. Returns 0 or -ETIMEDOUT. */
int fuse_notifier_quiesce(struct fuse_notifier *by, int64_t until_ns);
void fuse_notifier_resume(struct fuse_notifier *by);
/* Saves or loads the unsent invalidations. Loaded ones wait for fuse_notifier_resume. */
void fuse_notices_state(struct zc_fuse *f, struct zc_state *s);
/* Callbacks for the vfs. Their `user` argument is the struct zc_fuse. */
zc_vfs_prune_fn fuse_evict_inodes;
zc_vfs_invalidate_dentry_fn fuse_expire_name;
/* Invalidates the kernel's cached pages of a file from offset `from` on, in the background. */
void fuse_expire_pages(struct zc_fuse *f, uint64_t node, uint64_t from);

/* ops_open.c */
void ops_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void ops_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void ops_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
                struct fuse_file_info *fi);

/* ops_write.c */
void ops_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *attr, int what,
                 struct fuse_file_info *fi);
void ops_write_buf(fuse_req_t req, fuse_ino_t ino, struct fuse_bufvec *in, off_t off,
                   struct fuse_file_info *fi);
void ops_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void ops_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void ops_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
                   struct fuse_file_info *fi);
/* Saves or loads the closes and fsyncs that wait for an upload. */
void fuse_commits_state(struct zc_fuse *f, struct zc_state *s);
/* Executes the closes and fsyncs that fuse_commits_state has loaded. */
void fuse_commits_replay(struct zc_fuse *f);

/* ops_read.c */
void ops_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi);

/* pipes.c: replies with [off, off + len) of a local file by splice. Returns false without replying
 * if no pipe is available or the range cannot be read completely. */
bool fuse_reply_file(struct zc_fuse *f, fuse_req_t req, int fd, uint64_t off, size_t len);
void fuse_pipes_close(struct fuse_pipes *ps);

/* passthrough.c */
/* Disables passthrough for good and records the reason. Returns false if it was already disabled,
 * and then keeps the first reason. May be called from any thread. */
bool fuse_disable_passthrough(struct zc_fuse *f, const char *why, ...) ZC_PRINTF(2, 3);
/* The `pass` and `unpass` callbacks of struct zc_files_config. `user` is the struct zc_fuse. */
int fuse_backing_open(void *user, int fd);
void fuse_backing_close(void *user, int backing);

#endif
