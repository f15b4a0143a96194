/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Early replies, which fail a request before its operation has ended. Once the daemon has read a
 * request, the kernel keeps its caller until the reply, even after SIGKILL. A worker checks the
 * waiting requests (waits.c), and answers those that callers.c selects.
 *
 * A stopping daemon may upload for minutes. Closing /dev/fuse would not free its callers, because a
 * keeper, a mount helper or a blocked notification keeps the device open. So it fails each request.
 */
#include "fs/fuse/waits.h"

#include <errno.h>
#include <linux/fuse.h>
#include <poll.h>

#define EARLY_STOP_NS (5 * ZC_NS_PER_S) /* for calls in progress to get their real result */
/* For a while after an early reply, the worker looks for the request that queued behind it. */
#define EARLY_FOLLOW_NS (200 * ZC_NS_PER_MS)
#define EARLY_FOLLOW_STEP_NS ZC_NS_PER_MS
#define EARLY_REFUSE_NS (5 * ZC_NS_PER_MS)
#define EARLY_REQUEST_BYTES (FUSE_REQUEST_MAX + 4 * ZC_KIB) /* the kernel rejects shorter reads */

/* Turns the request's operation into a background operation. The request may have ended since `now`,
 * and that time excludes a later one with the same key. */
static void early_disown(struct zc_fuse *f, const void *key, const struct fuse_call *c, int64_t now)
{
    if (c->opcode == FUSE_FLUSH || c->opcode == FUSE_FSYNC || c->opcode == FUSE_SETATTR)
        zc_file_orphan(f->files, c->node, now);
    else
        zc_vfs_orphan(f->vfs, key, now);
}

static void early_check_call(struct zc_fuse *f, const void *key, const struct fuse_call *c,
                             int64_t now)
{
    bool stopped = now >= atomic_load(&f->early.stop_ns), dying = false;
    bool due = stopped || fuse_caller_is_due(f, key, c, now, &dying);
    if (due || dying) /* a successor on another node need not wait for the grace period */
        early_disown(f, key, c, now);
    if (!due || !fuse_wait_orphan(f, key, c->unique))
        return;
    /* A survivor may close the file with a gap. A dying writer has merely died before this write. */
    if (c->opcode == FUSE_WRITE && !dying)
        zc_file_write_refused(f->files, c->handle, c->off, c->len);
    zc_stat_count(&f->stats.interrupted, 1);
    /* Applications take EINTR from close(2) for success. */
    int err = c->opcode == FUSE_FLUSH ? EIO : EINTR;
    reply_raw(f, c->unique, stopped ? ENOTCONN : err);
    f->early.replied_ns = now;
}

static void early_check(struct zc_job *job, bool ending)
{
    struct zc_fuse *f = zc_container_of(job, struct zc_fuse, early.check);
    int64_t now = zc_now_ns();
    if (ending)
        return;
    fuse_waits_check(f, now, early_check_call);
    if (now - f->early.replied_ns < EARLY_FOLLOW_NS)
        zc_worker_post(&f->early.worker, job, zc_now_ns() + EARLY_FOLLOW_STEP_NS);
}

/* Fails one new request, and reschedules itself until the kernel ends the connection. */
static void early_refuse(struct zc_job *job, bool ending)
{
    struct zc_fuse *f = zc_container_of(job, struct zc_fuse, early.refuse);
    struct pollfd device = {.fd = fuse_session_fd(f->se), .events = POLLIN};
    bool ready = poll(&device, 1, 0) > 0;
    if (ending || device.revents & ~POLLIN)
        return;
    zc_autofree struct fuse_in_header *in = ready ? malloc(EARLY_REQUEST_BYTES) : NULL;
    bool got = in && read(device.fd, in, EARLY_REQUEST_BYTES) > 0;
    if (got && in->opcode != FUSE_FORGET && in->opcode != FUSE_BATCH_FORGET &&
        in->opcode != FUSE_INTERRUPT)
        reply_raw(f, in->unique, ENOTCONN);
    zc_worker_post(&f->early.worker, job, got ? 0 : zc_now_ns() + EARLY_REFUSE_NS);
}

void fuse_early_init(struct zc_fuse *f)
{
    zc_worker_init(&f->early.worker, "zc-early-reply");
    f->early.check.run = early_check;
    f->early.refuse.run = early_refuse;
    atomic_init(&f->early.stop_ns, INT64_MAX);
}

void fuse_early_stop(struct zc_fuse *f)
{
    int64_t never = INT64_MAX;
    atomic_compare_exchange_strong(&f->early.stop_ns, &never, zc_now_ns() + EARLY_STOP_NS);
}

void fuse_early_refuse(struct zc_fuse *f)
{
    zc_worker_post(&f->early.worker, &f->early.refuse, 0);
}
