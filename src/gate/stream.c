/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An answer whose bytes are still coming. The client's range is fetched ahead of it; while the next bytes
 * are not here the connection is suspended, and the flight that brings them resumes it.
 */
#include "gate/internal.h"

#include <errno.h>
#include <string.h>

#define STREAM_BLOCK (256 * ZC_KIB)
#define STREAM_AHEAD (128 * ZC_MIB)

struct gate_stream {
    struct zc_list link; /* gate->streams */
    struct zc_gate *g;
    struct zc_server_req *q;
    struct zc_object *o;
    uint64_t node;    /* a reference */
    atomic_uint refs; /* the answer's, the waiter's */
    uint64_t pos, end, ahead;
    struct zc_waiter waiter;

    pthread_mutex_t lock;
    bool waiting, suspended, over;
    int err;
};

static void stream_unref(struct gate_stream *st)
{
    if (atomic_fetch_sub(&st->refs, 1) != 1)
        return;
    pthread_mutex_destroy(&st->lock);
    free(st);
}

/* Under st->lock, as the suspension is. So gate_streams_end finds each request either suspended or
   resumed. */
static void stream_resume(struct gate_stream *st)
{
    if (st->suspended)
        zc_server_resume(st->q);
    st->suspended = false;
}

static void stream_came(struct zc_waiter *w, int err)
{
    struct gate_stream *st = zc_container_of(w, struct gate_stream, waiter);
    pthread_mutex_lock(&st->lock);
    st->waiting = false;
    st->err = err;
    stream_resume(st);
    pthread_mutex_unlock(&st->lock);
    stream_unref(st);
}

/* 1: the next bytes are here; 0: they will be; negative: they will not. */
static int stream_want(struct gate_stream *st, uint64_t len)
{
    st->waiting = true;
    atomic_fetch_add(&st->refs, 1);
    int r = zc_object_want(st->o, st->pos, len, true, ZC_PRIO_DEMAND, &st->waiter);
    if (r == 0)
        return 0;
    st->waiting = false;
    stream_unref(st);
    return r;
}

static void stream_ahead(struct gate_stream *st)
{
    if (st->ahead == st->end || st->ahead > st->pos + STREAM_AHEAD / 2)
        return;
    uint64_t to = ZC_MIN(st->pos + STREAM_AHEAD, st->end);
    zc_object_prefetch(st->o, st->ahead, to - st->ahead, ZC_PRIO_AHEAD);
    st->ahead = to;
}

/* Is there nothing to send now? Then the connection is suspended. *err: the stream has failed. */
static bool stream_waits(struct gate_stream *st, int *err)
{
    pthread_mutex_lock(&st->g->lock);
    pthread_mutex_lock(&st->lock);
    *err = st->g->stopping ? -ESHUTDOWN : st->err;
    st->suspended = *err == 0 && st->waiting;
    if (st->suspended)
        zc_server_suspend(st->q);
    bool waits = st->suspended;
    pthread_mutex_unlock(&st->lock);
    pthread_mutex_unlock(&st->g->lock);
    return waits;
}

static ssize_t stream_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    struct gate_stream *st = arg;
    size_t n = (size_t)ZC_MIN((uint64_t)max, st->end - st->pos);
    int err;
    for (;;) {
        if (stream_waits(st, &err))
            return 0;
        int r = err < 0 ? err : stream_want(st, n);
        if (r == 0)
            continue;
        ssize_t got = r < 0 ? r : zc_object_read(st->o, buf, st->pos, n);
        if (got == -EAGAIN)
            continue;
        if (got == -ESTALE)
            zc_vfs_stale(st->g->cfg.vfs, st->node);
        if (got <= 0)
            return ZC_SERVER_BREAK;
        st->pos += (uint64_t)got;
        stream_ahead(st);
        zc_stat_count(&st->g->stats.fetched_bytes, (uint64_t)got);
        return got;
    }
}

static void stream_free(void *arg)
{
    struct gate_stream *st = arg;
    struct zc_gate *g = st->g;
    pthread_mutex_lock(&g->lock);
    zc_list_del(&st->link);
    pthread_mutex_unlock(&g->lock);
    if (zc_object_forget(st->o, &st->waiter))
        stream_unref(st);
    zc_object_let(st->o);
    zc_object_close(st->o);
    zc_vfs_forget(g->cfg.vfs, st->node, 1);
    stream_unref(st);
}

int gate_stream(struct gate_req *r, unsigned status, uint64_t off, uint64_t len)
{
    struct gate_stream *st = calloc(1, sizeof(*st));
    if (!st)
        return -ENOMEM;
    st->g = r->g;
    st->q = r->q;
    st->o = zc_steal_ptr(&r->o);
    st->node = r->node;
    gate_node_take(r, r->node);
    r->held = false;
    st->refs = 1;
    st->pos = st->ahead = off;
    st->end = off + len;
    zc_list_init(&st->waiter.link);
    st->waiter.done = stream_came;
    pthread_mutex_init(&st->lock, NULL);
    pthread_mutex_lock(&r->g->lock);
    zc_list_push_back(&r->g->streams, &st->link);
    pthread_mutex_unlock(&r->g->lock);
    stream_ahead(st);
    return zc_server_stream(r->q, status, len, STREAM_BLOCK, stream_read, stream_free, st);
}

void gate_streams_end(struct zc_gate *g)
{
    pthread_mutex_lock(&g->lock);
    g->stopping = true;
    zc_list_for_each (it, &g->streams) {
        struct gate_stream *st = zc_list_entry(it, struct gate_stream, link);
        pthread_mutex_lock(&st->lock);
        stream_resume(st);
        pthread_mutex_unlock(&st->lock);
    }
    pthread_mutex_unlock(&g->lock);
}
