/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells the kernel what it has not asked for.
 *
 * The kernel may make the teller wait: for a name it locks the directory, in which a program may be
 * looking up another one; for a page it waits for a read that is under way. So a thread that answers
 * requests leaves its notices to a worker.
 */
#include "fuse/internal.h"

#include <errno.h>
#include <string.h>
#include <sys/uio.h>

#define NOTIFY_PRUNE 9     /* FUSE_NOTIFY_PRUNE of linux/fuse.h */
#define EXPIRE_MOST 65536u /* names that wait; others expire when their time is over */

static void notice_run(struct zc_job *job, bool ending)
{
    struct fuse_notice *n = zc_container_of(job, struct fuse_notice, job);
    if (!ending)
        n->tell(n);
    atomic_fetch_sub(&n->by->waiting, 1);
    free(n);
}

void fuse_notify(const struct fuse_notice *notice, const char *name, unsigned most)
{
    struct fuse_notifier *by = notice->by;
    size_t size = strlen(name) + 1;
    struct fuse_notice *n =
        atomic_fetch_add(&by->waiting, 1) < most ? malloc(sizeof(*n) + size) : NULL;
    if (n) {
        *n = *notice;
        n->job.run = notice_run;
        memcpy(n->name, name, size);
        if (zc_worker_post(&by->worker, &n->job, 0))
            return;
    }
    atomic_fetch_sub(&by->waiting, 1);
    free(n);
}

/* ------------------------------------------------------------------ what is out of date */

/* An expired name keeps its inode if the look-up finds the same file or directory: nobody loses a
   working directory, or a mount that lies there. Whatever drops names takes such mounts away, also
   FUSE_NOTIFY_INC_EPOCH. Kernels before 6.2 can only drop a name, which they are told to for files. */
static void expire_name(const struct fuse_notice *n)
{
    size_t len = strlen(n->name);
    uint64_t dir = fuse_folder_number(n->f, n->node, NULL);
    if (fuse_lowlevel_notify_expire_entry(n->f->se, dir, n->name, len) == -ENOSYS && !n->dir_there)
        fuse_lowlevel_notify_inval_entry(n->f->se, dir, n->name, len);
}

void fuse_expire_name(void *user, uint64_t dir, const char *name, bool dir_there)
{
    struct zc_fuse *f = user;
    const struct fuse_notice n = {
        .f = f, .by = &f->expire, .tell = expire_name, .node = dir, .dir_there = dir_there};
    fuse_notify(&n, name, EXPIRE_MOST);
}

static void expire_pages(const struct fuse_notice *n)
{
    fuse_lowlevel_notify_inval_inode(n->f->se, fuse_number(n->f, n->node), (off_t)n->off, 0);
}

void fuse_expire_pages(struct zc_fuse *f, uint64_t node, uint64_t from)
{
    const struct fuse_notice n = {
        .f = f, .by = &f->expire, .tell = expire_pages, .node = node, .off = from};
    fuse_notify(&n, "", EXPIRE_MOST);
}

void zc_fuse_expired(struct zc_fuse *f, int64_t wait_ns)
{
    zc_worker_flush(&f->expire.worker, zc_now_ns() + wait_ns);
}

/* ------------------------------------------------------------------ nodes to let go of */

struct notify_prune { /* struct fuse_out_header, and struct fuse_notify_prune_out */
    uint32_t len;
    int32_t code;
    uint64_t unique; /* 0: a notification */
    uint32_t count, padding;
    uint64_t spare;
};

/* 0, or -EINVAL from a kernel that does not know this. */
static int notify_prune(struct zc_fuse *f, const struct zc_vfs_let_go *l)
{
    struct notify_prune head = {
        .len = (uint32_t)(sizeof(head) + l->n * sizeof(*l->nodes)),
        .code = NOTIFY_PRUNE,
        .count = (uint32_t)l->n,
    };
    zc_autofree uint64_t *numbers = calloc(l->n + 1, sizeof(*numbers));
    for (size_t i = 0; numbers && i < l->n; i++)
        numbers[i] = fuse_folder_number(f, l->nodes[i], NULL);
    if (!numbers)
        return -ENOMEM;
    struct iovec iov[] = {{&head, sizeof(head)}, {numbers, l->n * sizeof(*numbers)}};
    return writev(fuse_session_fd(f->se), iov, 2) < 0 ? -errno : 0;
}

/* Since Linux 6.18 the kernel takes their numbers, and keeps those that are in use (FUSE_NOTIFY_PRUNE,
   which libfuse does not have yet). Older ones are told that a name is out of date: that takes the name
   from under whoever uses it, so it is said of files only, and of none in a directory of which files
   were opened. */
void fuse_let_go(void *user, const struct zc_vfs_let_go *l)
{
    struct zc_fuse *f = user;
    uint64_t dir = fuse_folder_number(f, l->dir, NULL);
    if (!l->gone && notify_prune(f, l) != -EINVAL)
        return;
    for (size_t i = 0; i < l->n && (l->gone || !l->opened); i++) {
        char name[ZC_NAME_BYTES];
        enum zc_kind kind;
        if (zc_vfs_name(f->vfs, l->nodes[i], name, &kind) == 0 && (l->gone || kind == ZC_KIND_FILE))
            fuse_lowlevel_notify_inval_entry(f->se, dir, name, strlen(name));
    }
}
