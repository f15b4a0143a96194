/* SPDX-License-Identifier: Apache-2.0 */
/* The checksum of an upload. The store verifies it, and so also refuses bytes that an application has
 * changed during the request. It is computed in steps on the operation's network loop, so that neither
 * the caller nor other uploads wait for it. */
#include "backend/cloud/write.h"

#include "base/errtext.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define CHECKSUM_READ ((size_t)64 << 10)
#define CHECKSUM_STEP ZC_MIB

static int checksum_read(struct cloud_write *w)
{
    const struct zc_req *req = w->op.req;
    uint64_t end = ZC_MIN(req->len, w->summed + CHECKSUM_STEP);
    char piece[CHECKSUM_READ];
    while (w->summed < end) {
        size_t wanted = (size_t)ZC_MIN((uint64_t)sizeof(piece), end - w->summed);
        ssize_t n = pread(req->fd, piece, wanted, (off_t)(req->off + w->summed));
        if (n == 0)
            return zc_error_set(&w->call.message, -EAGAIN, "the local file has become shorter");
        if (n < 0)
            return zc_error_set(&w->call.message, -errno,
                                "cannot read the local file to upload: %s", zc_errtext(errno));
        s3_sum_add(&w->sum, piece, (size_t)n);
        w->summed += (uint64_t)n;
    }
    return 0;
}

static void checksum_step(void *arg, bool shutting_down)
{
    struct cloud_write *w = arg;
    const struct zc_req *req = w->op.req;
    int r = shutting_down || atomic_load(&req->cancelled) ? -ECANCELED : checksum_read(w);
    if (r == 0 && w->summed == req->len) {
        s3_sum_finish(&w->sum, &w->checksum);
        w->then(w);
        return;
    }
    if (r == 0 && zc_net_timer(w->op.net, w->op.lane, 0, checksum_step, w) < 0)
        r = -ECANCELED;
    if (r < 0)
        cloud_write_end(w, r);
}

void cloud_write_checksum(struct cloud_write *w, cloud_write_fn *then)
{
    struct zc_req *req = w->op.req;
    const char *name = cloud_write_api_of(w)->checksum;
    const struct s3_sum_kind *kind = s3_sum_kind_find(name, strlen(name));
    int r = zc_req_latest(req);
    w->then = then;
    w->call.message.code = 0;
    s3_sum_start(&w->sum, kind); /* a CRC needs no memory */
    bool is_known = req->op == ZC_OP_PUT && strcmp(name, "crc32c") == 0 && req->crc32c[0];
    if (r < 0)
        cloud_write_end(w, r);
    else if (is_known && s3_checksum_decode(kind, req->crc32c, &w->checksum))
        then(w);
    else if (zc_net_timer(w->op.net, w->op.lane, 0, checksum_step, w) < 0)
        cloud_write_end(w, -ECANCELED);
}
