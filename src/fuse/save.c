/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Another daemon goes on with this mount. It gets the open /dev/fuse, and all that the kernel knows of this
 * side: node ids, open files and folders, backing files. So the kernel notices nothing: no mount moves, and
 * locks, maps and working directories stay.
 *
 * libfuse in the new process has to believe that there was a handshake. It is given the kernel's part of it once
 * more. The kernel refuses the answer, as it waits for none, and libfuse does not mind: it takes that for an
 * interrupted request.
 */
#include "fuse/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>

#define SAVE_HAS_RESEND (1u << 7) /* FUSE_HAS_RESEND of linux/fuse.h, which older headers lack */

extern char **environ;

/* ------------------------------------------------------------------ both sides */

static void session_state(struct zc_fuse *f, struct zc_state *s)
{
    zc_state_part(s, "session");
    ZC_STATE(s, f->init_len);
    ZC_STATE(s, f->init);
    ZC_STATE_ATOMIC(s, f->want);
    ZC_STATE(s, f->major);
    ZC_STATE(s, f->minor);
    ZC_STATE(s, f->mount_id);
    ZC_STATE(s, f->life);
    ZC_STATE_ATOMIC(s, f->ahead_raised);
    zc_state_socket(s, &f->folders_file);
}

static void open_state(struct zc_fuse *f, struct zc_state *s)
{
    zc_files_state(f->files, s);
    fuse_dirs_state(f, s);
    fuse_commits_state(f, s);
}

/* ------------------------------------------------------------------ the old daemon */

int zc_fuse_hold(struct zc_fuse *f, int64_t until_ns)
{
    if (!f->init_len)
        return -EOPNOTSUPP;
    zc_worker_pause(&f->around.worker, true);
    return fuse_loop_hold(f->loop, until_ns);
}

/* Does the kernel ask again for what a daemon had read when it was killed? Since Linux 6.9. */
static bool session_resends(const struct zc_fuse *f)
{
    struct fuse_init_in in;
    if (f->init_len < sizeof(struct fuse_in_header) + sizeof(in))
        return false;
    memcpy(&in, f->init + sizeof(struct fuse_in_header), sizeof(in));
    return in.flags2 & SAVE_HAS_RESEND;
}

bool zc_fuse_session(struct zc_fuse *f, struct zc_state *s)
{
    bool may = f->want && session_resends(f);
    if (may)
        session_state(f, s);
    return may;
}

void zc_fuse_save(struct zc_fuse *f, struct zc_state *s)
{
    session_state(f, s);
    open_state(f, s);
}

int zc_fuse_device(const struct zc_fuse *f)
{
    return fuse_session_fd(f->se);
}

void zc_fuse_leave(struct zc_fuse *f)
{
    f->left = true;
    fuse_loop_leave(f->loop);
}

void zc_fuse_rest(struct zc_fuse *f, int64_t wait_ns)
{
    zc_fuse_expired(f, wait_ns);
    zc_files_left(f->files);
}

/* ------------------------------------------------------------------ the new one */

static int load_after_kill(struct zc_fuse *f, struct zc_error *err)
{
    if (++f->life == FUSE_LIVES)
        return zc_error_set(err, -EOVERFLOW, "%d daemons of this mount were killed", FUSE_LIVES);
    f->dir_numbers = f->life << FUSE_DIR_LIFE;
    int r = fuse_former_start(f, true, fuse_loop_give);
    return r < 0 ? zc_error_set(err, r, "cannot go on after a kill: %s", strerror(-r)) : 0;
}

int fuse_load(struct zc_fuse *f, struct zc_error *err)
{
    struct zc_state *s = f->cfg.state;
    char device[24];
    session_state(f, s);
    if (s->err || f->init_len > sizeof(f->init))
        return zc_error_set(err, -EBADMSG, "what the former daemon has handed on is damaged");
    if (fuse_folders_new(f) < 0)
        return zc_error_set(err, -ENOMEM, "no memory");
    fuse_point_find(f);
    uint64_t agreed = f->want;
    const struct fuse_buf init = {.mem = f->init, .size = f->init_len};
    snprintf(device, sizeof(device), "/dev/fd/%d", f->cfg.taken);
    if (fuse_session_mount(f->se, device) != 0)
        return zc_error_set(err, -EBADF, "libfuse refuses the former daemon's mount");
    fuse_session_process_buf(f->se, &init);
    if (f->want != agreed)
        return zc_error_set(err, -EPROTO,
                            "this release uses other features of the kernel than the former one: "
                            "unmount and mount again");
    f->taken = true;
    zc_vfs_on_let_go(f->vfs, fuse_let_go, f);
    zc_vfs_on_expire(f->vfs, fuse_expire_name, f);
    if (f->cfg.killed)
        return load_after_kill(f, err);
    int r = f->life ? fuse_former_start(f, false, fuse_loop_give) : 0;
    if (r < 0)
        return zc_error_set(err, r, "no memory");
    open_state(f, s);
    return s->err ? zc_error_set(err, s->err, "cannot go on with files that are open: %s",
                                 strerror(-s->err))
                  : 0;
}

void zc_fuse_go_on(struct zc_fuse *f)
{
    fuse_commits_again(f);
    fuse_loop_go_on(f->loop);
    zc_worker_pause(&f->around.worker, false);
}

/* As libfuse does for what it has mounted: without the device first, so that nothing waits for an answer. */
void fuse_unmount_taken(struct zc_fuse *f)
{
    char *argv[] = {"fusermount3", "--unmount", "--quiet", "--lazy", "--", f->mountpoint, NULL};
    zc_autoclose int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    pid_t pid;
    if (null >= 0)
        dup3(null, fuse_session_fd(f->se), O_CLOEXEC);
    if (posix_spawnp(&pid, argv[0], NULL, NULL, argv, environ) != 0)
        return;
    while (waitpid(pid, NULL, 0) < 0 && errno == EINTR)
        ;
}
