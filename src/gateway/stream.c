/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streaming responses for objects that are still being fetched.
 *
 * The requested range is read ahead of the client. While the next bytes are missing, the connection
 * is suspended, and the in-flight request that delivers them resumes it.
 */
#include "gateway/internal.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>

#define STREAM_BLOCK (256 * ZC_KIB)

struct gateway_stream {
    struct gateway_req *r; /* Owns the object. The server frees the stream after the request. */
    uint64_t pos, end;
    struct gateway_call call; /* Waits for the next bytes. */
    size_t requested; /* The number of bytes that `call` waits for; 0 if no call is pending. */
};

static ssize_t stream_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    struct gateway_stream *st = arg;
    struct gateway_req *r = st->r;
    ssize_t got;
    do {
        if (r->g->stopping)
            return ZC_SERVER_BREAK;
        if (!st->requested) {
            st->requested = (size_t)ZC_MIN((uint64_t)max, st->end - st->pos);
            gateway_call_fetch(&st->call, r->o, st->pos, st->requested);
        }
        if (gateway_call_suspend(&st->call, r->q))
            return 0;
        got = st->call.err < 0 ? st->call.err
                               : zc_object_read(r->o, buf, st->pos, ZC_MIN(st->requested, max));
        st->requested = 0;
    } while (got == -EAGAIN && st->call.err == 0); /* The bytes were evicted again. */
    if (got == -ESTALE)
        zc_vfs_stale(r->g->cfg.vfs, r->node);
    if (got <= 0)
        return ZC_SERVER_BREAK;
    st->pos += (uint64_t)got;
    if (r->range.o)
        zc_range_advance(&r->range, st->pos);
    if (zc_range_consumes_object(&r->range, st->pos))
        zc_vfs_consumed(r->g->cfg.vfs, r->node);
    zc_stat_count(&r->g->stats.fetched_bytes, (uint64_t)got);
    return got;
}

/* Keeps the stream's position close to the client's. The kernel would otherwise accept megabytes
 * for a client that has stopped reading. A failure only costs their download. */
static void stream_limit_unsent(struct gateway_req *r)
{
    const int bytes = STREAM_BLOCK / 2;
    setsockopt(zc_server_socket(r->q), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof(bytes));
}

int gateway_stream(struct gateway_req *r, unsigned status, uint64_t off, uint64_t len)
{
    struct gateway_stream *st = malloc(sizeof(*st));
    if (!st)
        return -ENOMEM;
    *st = (struct gateway_stream){.r = r, .pos = off, .end = off + len};
    if (r->range.open_ended)
        stream_limit_unsent(r);
    zc_object_allow_eviction(r->o, true);
    r->evictable = true;
    return zc_server_stream(r->q, status, len, STREAM_BLOCK, stream_read, free, st);
}
