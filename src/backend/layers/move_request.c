/* SPDX-License-Identifier: Apache-2.0 */
/* Sub-requests of the move layer, parallel loops over them, and the completion of the original
 * request. */
#include "backend/layers/move.h"
#include "base/lock.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>

static void sub_done(struct zc_req *req, int err)
{
    struct move_sub *s = zc_container_of(req, struct move_sub, req);
    pthread_mutex_lock(move_lock(s->m));
    zc_list_del(&s->link);
    s->m->n_subs--;
    if (err < 0 && !s->aside)
        s->m->why = req->err;
    pthread_mutex_unlock(move_lock(s->m));
    s->done(s->arg, req, err);
    free(s);
}

static void sub_submit(struct move *m, const struct zc_req *req, bool aside, move_fn *done,
                       void *arg)
{
    const struct zc_req *in = &m->base.in;
    struct move_sub *s = calloc(1, sizeof(*s));
    if (!s) {
        done(arg, &(struct zc_req){0}, -ENOMEM);
        return;
    }
    *s = (struct move_sub){.m = m, .done = done, .arg = arg, .aside = aside, .req = *req};
    s->req.prio = in->prio;
    if (!aside) {
        s->req.stall_ns = in->stall_ns;
        s->req.deadline_ns = in->deadline_ns;
        s->req.caller = in->caller;
    }
    s->req.done = sub_done;
    pthread_mutex_lock(move_lock(m));
    zc_list_push_back(&m->subs, &s->link);
    m->n_subs++;
    atomic_store(&s->req.cancelled, atomic_load(&in->cancelled));
    pthread_mutex_unlock(move_lock(m));
    zc_backend_submit(m->base.layer->inner, &s->req);
}

void move_submit(struct move *m, const struct zc_req *req, move_fn *done, void *arg)
{
    sub_submit(m, req, false, done, arg);
}

void move_submit_aside(struct move *m, const struct zc_req *req, move_fn *done, void *arg)
{
    sub_submit(m, req, true, done, arg);
}

/* Returns how many sub-requests all directory renames together may have in flight. They have the
 * priority of reads, because read-ahead and --max-download-rate would delay a lower one. So they
 * leave a quarter of the requests that the limit layer admits, or background uploads would starve. */
static unsigned layer_width(const struct move_layer *layer)
{
    unsigned window = layer->window ? atomic_load(layer->window) : 0;
    unsigned admitted = window ? ZC_MIN(window, layer->connections) : layer->connections;
    return admitted - ZC_MAX(admitted / 4, 1U);
}

/* Returns true if the loop may start another item. An idle loop always may, so only the end of its
 * own items has to wake a loop. */
static bool each_has_slot(const struct move_each *e)
{
    const struct move *m = e->m;
    const struct move_layer *layer = move_layer_of(m);
    if (e->running >= MOVE_WIDTH && !e->wide)
        return false;
    if (e->running == 0 || zc_list_empty(&m->link))
        return true;
    return ZC_MAX(e->running, m->n_subs) < layer_width(layer) / layer->n_renames;
}

/* Starts further items, or finishes the loop. Called with the lock held, and releases it. The
 * thread that completes the last item sees under that lock that none is left, so `all` is called
 * exactly once. */
static void each_go(struct move_each *e)
{
    zc_assert_locked(move_lock(e->m));
    pthread_mutex_t *lock = move_lock(e->m);
    if (e->filling) {
        pthread_mutex_unlock(lock);
        return;
    }
    e->filling = true;
    while (e->next < e->n && e->err == 0 && each_has_slot(e)) {
        size_t i = e->next++;
        e->running++;
        pthread_mutex_unlock(lock);
        e->one(e, i);
        pthread_mutex_lock(lock);
    }
    e->filling = false;
    bool over = e->running == 0;
    pthread_mutex_unlock(lock);
    if (over)
        e->all(e);
}

void move_each(struct move_each *e)
{
    pthread_mutex_lock(move_lock(e->m));
    each_go(e);
}

void move_each_done(struct move_each *e, int err)
{
    pthread_mutex_lock(move_lock(e->m));
    e->running--;
    if (e->err == 0)
        e->err = err;
    each_go(e);
}

void move_end(struct move *m, int err)
{
    struct zc_req *in = &m->base.in;
    in->err = m->why;
    if (err < 0 && (!m->why.text[0] || m->why.code != err))
        zc_error_set(&in->err, err, "%s/%.300s: cannot be %s: %s", m->base.layer->be.url, in->path,
                     in->op == ZC_OP_RENAME ? "renamed" : "created", strerror(-err));
    if (err == -EIO) /* the application learns nothing from this errno */
        zc_warn("%s", in->err.text);
    in->result = (struct zc_result){.attr = m->copy.attr, .same = m->same};
    zc_layer_end(&m->base, err);
}
