/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The renewal of a directory rename's lock object. Other mounts wait as long as its time advances, so
 * they also wait for the copy of a large file, which they cannot see until it ends.
 *
 * A rename that was suspended or cut off may find that a user has deleted its lock, perhaps together
 * with its copies. The lock is then *lost*, and the rename must not delete any key: the old ones may
 * be the only ones, and those below the target may belong to another rename. On S3 all locks have the
 * same ETag, so a LOOK compares the mark before each write.
 */
#include "backend/layers/move.h"

#include "net/client/net.h"

#include <errno.h>
#include <string.h>

/* A renewal takes at most this long per request, because the end of the rename waits for it. */
#define RENEWAL_STALL_NS (2 * ZC_RENAME_RENEW_NS)
/* Other mounts cannot have advised the deletion of a lock that was confirmed within this time. */
#define RENEWAL_TRUSTED_NS (ZC_RENAME_STALL_NS / 2)

static void renewal_timer(void *arg, bool net_ends);

/* Returns true if the LOOK shows that the lock is gone, or belongs to another rename. */
static bool renewal_found_loss(const struct move *m, const struct zc_req *look, int err)
{
    const char *mark = err == 0 && look->result.mark ? look->result.mark : "";
    return err == -ENOENT || (mark[0] && strncmp(mark, m->base.in.mark, ZC_MARK_TOKEN) != 0);
}

static void renewal_confirm(struct move *m)
{
    m->renewal.confirmed_ns = zc_now_ns();
    m->renewal.confirmed_wall_ns = zc_wall_ns();
}

static void renewal_schedule(struct move *m)
{
    struct zc_net *net = m->base.layer->net;
    zc_layer_ref(&m->base);
    if (!net || zc_net_timer(net, 0, ZC_RENAME_RENEW_NS, renewal_timer, m) < 0)
        zc_layer_unref(&m->base); /* not the last reference, because the rename has not ended */
}

/* Ends one renewal, and continues the step that waits for it. */
static void renewal_end(struct move *m, int err)
{
    struct move_renewal *n = &m->renewal;
    pthread_mutex_lock(move_lock(m));
    if (!n->lost && !n->stopped)
        renewal_schedule(m);
    move_step_fn *then = zc_steal_ptr(&n->then);
    if (n->stopped)
        err = n->then_err;
    n->running = false;
    pthread_mutex_unlock(move_lock(m));
    if (then)
        then(m, err);
}

static void renewal_written(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    m->target.lock_confirmed = err == 0; /* after a failure, its version is unknown */
    if (err == 0) {
        strcpy(m->target.lock_version, req->result.text ? req->result.text : "");
        renewal_confirm(m);
    }
    renewal_end(m, err);
}

static void renewal_looked(void *arg, struct zc_req *look, int err)
{
    struct move *m = arg;
    struct move_target *t = &m->target;
    struct zc_req put = {
        .op = ZC_OP_PUT, .path = t->lock_path, .fd = -1, .stall_ns = RENEWAL_STALL_NS};
    /* The marker has proved that the target belongs to a resumed rename, even if its lock is gone. */
    bool creates = err == -ENOENT && !m->renewal.confirmed_ns;
    if (!creates && renewal_found_loss(m, look, err)) {
        m->renewal.lost = true;
        err = -EEXIST;
    }
    if (err < 0 && !creates) {
        renewal_end(m, err);
        return;
    }
    strcpy(t->lock_version, !creates && look->result.text ? look->result.text : "");
    put.version = creates || t->lock_version[0] ? t->lock_version : NULL;
    move_lock_mark(m, put.mark);
    move_submit_aside(m, &put, renewal_written, m);
}

static void renewal_send(struct move *m)
{
    const struct zc_req look = {
        .op = ZC_OP_LOOK, .path = m->target.lock_path, .stall_ns = RENEWAL_STALL_NS};
    move_submit_aside(m, &look, renewal_looked, m);
}

static void renewal_timer(void *arg, bool net_ends)
{
    struct move *m = arg;
    pthread_mutex_lock(move_lock(m));
    bool renews = !net_ends && !m->renewal.stopped;
    m->renewal.running = renews;
    pthread_mutex_unlock(move_lock(m));
    if (renews)
        renewal_send(m);
    zc_layer_unref(&m->base);
}

void move_renewal_start(struct move *m, move_step_fn *done)
{
    m->renewal.started = true;
    if (m->base.in.resumes) {
        m->renewal.running = true;
        m->renewal.then = done;
        renewal_send(m);
        return;
    }
    renewal_confirm(m);
    renewal_schedule(m);
    done(m, 0);
}

void move_renewal_stop(struct move *m, move_step_fn *done, int err)
{
    struct move_renewal *n = &m->renewal;
    pthread_mutex_lock(move_lock(m));
    bool waits = n->running;
    n->stopped = true;
    n->then = waits ? done : NULL;
    n->then_err = err;
    pthread_mutex_unlock(move_lock(m));
    if (!waits)
        done(m, err);
}

/* The monotonic clock stands still while the machine is suspended. */
bool move_renewal_is_overdue(const struct move *m)
{
    const struct move_renewal *n = &m->renewal;
    return n->started && m->target.locked &&
           ZC_MAX(zc_now_ns() - n->confirmed_ns, zc_wall_ns() - n->confirmed_wall_ns) >=
               RENEWAL_TRUSTED_NS;
}

static void renewal_checked(void *arg, struct zc_req *look, int err)
{
    struct move *m = arg;
    if (renewal_found_loss(m, look, err))
        m->renewal.lost = true;
    else if (err == 0)
        renewal_confirm(m);
    m->target.done(m, err);
}

void move_renewal_check(struct move *m, move_step_fn *done)
{
    const struct zc_req look = {.op = ZC_OP_LOOK, .path = m->target.lock_path};
    m->target.done = done;
    move_submit(m, &look, renewal_checked, m);
}
