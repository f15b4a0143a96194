/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handover of the FUSE session to another daemon. That daemon receives the descriptor of /dev/fuse
 * and all state that the kernel refers to: node IDs, open files and directories, and backing files.
 * The kernel notices no change, so locks, mappings and working directories stay valid.
 *
 * libfuse in the new process needs to see a handshake, so the saved INIT request is replayed to it.
 * The kernel rejects the reply, because it has no such request in flight. libfuse treats that as an
 * interrupted request and continues.
 */
#include "fs/fuse/flock.h"
#include "fs/fuse/recovery.h"

#include "fs/locks/locks.h"

#include <errno.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <string.h>

#define SAVE_HAS_RESEND (1u << 7) /* FUSE_HAS_RESEND of linux/fuse.h, which older headers lack */

/* ------------------------------------------------------------------ saving and loading */

/* Saves or loads the session's part of the crash record. */
static void session_state(struct zc_fuse *f, struct zc_state *s)
{
    if (!zc_state_require(s, "session"))
        return;
    zc_state_bytes(s, "init", f->init, sizeof(f->init), &f->init_len);
    ZC_STATE(s, "capabilities", f->capabilities);
    ZC_STATE(s, "major", f->major);
    ZC_STATE(s, "minor", f->minor);
    ZC_STATE(s, "mount_id", f->mount_id);
    ZC_STATE(s, "incarnation", f->incarnation);
    zc_state_socket(s, "directory_ids", &f->dir_ids_fd);
    zc_state_socket(s, "open_files", &f->open_table_fd);
    zc_state_socket(s, "locks", &f->locks_fd);
    zc_vfs_own_links_state(f->vfs, s);
    zc_state_leave(s);
}

static void open_state(struct zc_fuse *f, struct zc_state *s)
{
    zc_files_state(f->files, s);
    fuse_dirs_state(f, s);
    fuse_commits_state(f, s);
    fuse_notices_state(f, s);
}

static bool init_resends(const char *init, size_t len)
{
    struct fuse_init_in in;
    if (len < sizeof(struct fuse_in_header) + sizeof(in))
        return false;
    memcpy(&in, init + sizeof(struct fuse_in_header), sizeof(in));
    return in.flags2 & SAVE_HAS_RESEND;
}

/* ------------------------------------------------------------------ the previous daemon */

int zc_fuse_quiesce(struct zc_fuse *f, int64_t until_ns)
{
    if (!f->capabilities || !f->init_len) /* the atomic capabilities publish the INIT request */
        return -EOPNOTSUPP;
    int r = fuse_notifier_quiesce(&f->expire, until_ns);
    if (r == 0)
        r = fuse_loop_quiesce(f->loop, until_ns);
    if (r == 0) /* the next daemon answers the requests that still wait */
        zc_worker_pause(&f->early.worker, true);
    if (r == 0 && f->cfg.locks)
        zc_locks_pause(f->cfg.locks, true);
    return r;
}

bool zc_fuse_resends(const struct zc_fuse *f)
{
    return f->capabilities && init_resends(f->init, f->init_len);
}

void zc_fuse_save_record(struct zc_fuse *f, struct zc_state *record)
{
    pthread_mutex_lock(&f->point_lock);
    if (f->capabilities)
        session_state(f, record);
    else
        zc_state_fail(record, -EAGAIN);
    pthread_mutex_unlock(&f->point_lock);
}

void zc_fuse_save(struct zc_fuse *f, struct zc_state *s)
{
    zc_fuse_record_versions(f);
    if (!zc_state_enter(s, "fuse"))
        return;
    if (f->old_inodes)
        fuse_old_inodes_state(f, s);
    open_state(f, s);
    zc_state_leave(s);
}

int zc_fuse_device(const struct zc_fuse *f)
{
    return fuse_session_fd(f->se);
}

void zc_fuse_finish_handover(struct zc_fuse *f)
{
    f->handed_over = true;
    fuse_loop_leave(f->loop);
}

void zc_fuse_flush_after_handover(struct zc_fuse *f)
{
    zc_files_close_log(f->files);
}

/* ------------------------------------------------------------------ the next daemon */

bool zc_fuse_record_resends(struct zc_state *record)
{
    char init[FUSE_INIT_BYTES];
    size_t len = 0;
    if (zc_state_enter(record, "session")) {
        zc_state_bytes(record, "init", init, sizeof(init), &len);
        zc_state_leave(record);
    }
    return init_resends(init, len);
}

static int load_after_crash(struct zc_fuse *f, struct zc_error *err)
{
    if (++f->incarnation >= FUSE_MAX_INCARNATIONS)
        return zc_error_set(err, -EOVERFLOW,
                            "the daemon of this mount has crashed %d times, which is the limit: "
                            "unmount and mount again",
                            FUSE_MAX_INCARNATIONS);
    f->dir_numbers = f->incarnation << FUSE_DIR_INCARNATION_SHIFT;
    fuse_open_table_new(f);
    fuse_open_table_inherit_retries(f);
    int r = fuse_recovery_start(f, NULL, fuse_loop_execute_external);
    return r < 0 ? zc_error_set(err, r, "cannot take over the mount of the crashed daemon: %s",
                                strerror(-r))
                 : 0;
}

static int load_state(struct zc_fuse *f, struct zc_state *s, struct zc_error *err)
{
    fuse_open_table_new(f);
    if (zc_state_require(s, "fuse")) {
        if (f->incarnation)
            zc_state_fail(s, fuse_recovery_start(f, s, fuse_loop_execute_external));
        open_state(f, s);
        zc_state_leave(s);
    }
    return s->err
               ? zc_error_set(err, s->err, "cannot take over the open files: %s", strerror(-s->err))
               : 0;
}

/* Replays the handshake. The features of the first daemon stay in force, so this one may want more
 * of them. It may also want fewer of those that need nothing from the daemon. */
static int load_handshake(struct zc_fuse *f, struct zc_error *err)
{
    uint64_t agreed = f->capabilities, optional = FUSE_CAP_PASSTHROUGH;
#ifdef FUSE_CAP_ALLOW_IDMAP
    optional |= FUSE_CAP_ALLOW_IDMAP;
#endif
    uint64_t aligned[FUSE_INIT_BYTES / sizeof(uint64_t)];
    memcpy(aligned, f->init, sizeof(aligned));
    fuse_session_process_buf(f->se, &(struct fuse_buf){.mem = aligned, .size = f->init_len});
    if (agreed & ~f->capabilities & ~optional)
        return zc_error_set(err, -EPROTO,
                            "this release lacks FUSE features that the mount uses: unmount and "
                            "mount again");
    f->capabilities = agreed;
    if (!(agreed & FUSE_CAP_PASSTHROUGH))
        fuse_disable_passthrough(f, "the mount was created without it");
    return 0;
}

int fuse_load(struct zc_fuse *f, struct zc_error *err)
{
    char device[24];
    session_state(f, f->cfg.record);
    if (f->cfg.record->err || f->init_len < sizeof(struct fuse_in_header))
        return zc_error_set(
            err, -EBADMSG,
            "the crash record of the previous daemon is corrupt: unmount and mount again");
    if (fuse_dir_ids_new(f) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    fuse_point_find(f);
    snprintf(device, sizeof(device), "/dev/fd/%d", f->cfg.inherited_device);
    if (fuse_session_mount(f->se, device) != 0)
        return zc_error_set(err, -EBADF,
                            "libfuse cannot use the previous daemon's /dev/fuse descriptor");
    int r = fuse_flock_start(f, err);
    if (r == 0)
        r = load_handshake(f, err);
    if (r < 0)
        return r;
    f->taken_over = true;
    zc_vfs_on_prune(f->vfs, fuse_evict_inodes, f);
    zc_vfs_on_invalidate_dentry(f->vfs, fuse_expire_name, f);
    return f->cfg.state ? load_state(f, f->cfg.state, err) : load_after_crash(f, err);
}

void zc_fuse_resume(struct zc_fuse *f)
{
    zc_worker_pause(&f->early.worker, false);
    if (f->cfg.locks)
        zc_locks_pause(f->cfg.locks, false);
    fuse_commits_replay(f);
    fuse_loop_resume(f->loop);
    fuse_notifier_resume(&f->expire);
}
