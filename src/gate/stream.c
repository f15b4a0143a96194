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
    struct gate_req *r; /* has the object; the server frees the stream later than it */
    uint64_t pos, end, ahead;
    struct gate_call call; /* for the next bytes */
    size_t asked;          /* how many; 0: there is no call */
};

static void stream_ahead(struct gate_stream *st)
{
    if (st->ahead == st->end || st->ahead > st->pos + STREAM_AHEAD / 2)
        return;
    uint64_t to = ZC_MIN(st->pos + STREAM_AHEAD, st->end);
    zc_object_prefetch(st->r->o, st->ahead, to - st->ahead, ZC_PRIO_AHEAD);
    st->ahead = to;
}

static ssize_t stream_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    struct gate_stream *st = arg;
    struct gate_req *r = st->r;
    ssize_t got;
    do {
        if (r->g->stopping)
            return ZC_SERVER_BREAK;
        if (!st->asked) {
            st->asked = (size_t)ZC_MIN((uint64_t)max, st->end - st->pos);
            gate_call_want(&st->call, r->o, st->pos, st->asked);
        }
        if (gate_call_suspends(&st->call, r->q))
            return 0;
        got = st->call.err < 0 ? st->call.err
                               : zc_object_read(r->o, buf, st->pos, ZC_MIN(st->asked, max));
        st->asked = 0;
    } while (got == -EAGAIN && st->call.err == 0); /* the bytes have left the memory again */
    if (got == -ESTALE)
        zc_vfs_stale(r->g->cfg.vfs, r->node);
    if (got <= 0)
        return ZC_SERVER_BREAK;
    st->pos += (uint64_t)got;
    stream_ahead(st);
    zc_stat_count(&r->g->stats.fetched_bytes, (uint64_t)got);
    return got;
}

int gate_stream(struct gate_req *r, unsigned status, uint64_t off, uint64_t len)
{
    struct gate_stream *st = malloc(sizeof(*st));
    if (!st)
        return -ENOMEM;
    *st = (struct gate_stream){.r = r, .pos = off, .end = off + len, .ahead = off};
    stream_ahead(st);
    return zc_server_stream(r->q, status, len, STREAM_BLOCK, stream_read, free, st);
}
