/* SPDX-License-Identifier: Apache-2.0 */
/* The metering layer, which records the latency, throttling and denials of a store's requests, and
 * the estimate of billable requests. */
#include "daemon/status/meter.h"
#include "daemon/status/status.h"

#include "backend/layers/layer.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>

#define METER_LOG_NS (600 * ZC_NS_PER_S)

enum meter_kind { METER_GET, METER_LIST, METER_STAT, METER_WRITE, METER_N };

struct meter {
    struct zc_layer layer;
    struct zc_meter_stats stats;
    struct zc_hist took[METER_N];
    _Atomic int64_t logged_ns;     /* when a denied request was last logged */
    atomic_bool refusing[ZC_OP_N]; /* no request of this operation has succeeded since a denial */
};

struct meter_req {
    struct zc_layer_req base;
    int64_t began_ns;
};

const struct zc_stat_table zc_meter_stat_table = ZC_STAT_TABLE(ZC_METER_STATS);
const struct zc_stat_table zc_cost_stat_table = ZC_STAT_TABLE(ZC_COST_STATS);

static struct meter *meter_of(struct zc_layer *l)
{
    return zc_container_of(l, struct meter, layer);
}

static void meter_begin(struct zc_layer_req *base)
{
    zc_container_of(base, struct meter_req, base)->began_ns = zc_now_ns();
    zc_backend_submit(base->layer->inner, &base->in);
}

/* Counts a request that the store denied, and logs it at most every ten minutes. Without the log
 * the denial could go unnoticed, because other nodes may supply the data. */
static void meter_refused(struct meter *m, const struct zc_req *in)
{
    int64_t now = zc_now_ns(), logged = atomic_load(&m->logged_ns);
    zc_stat_count(&m->stats.refused, 1);
    if ((logged && now - logged < METER_LOG_NS) ||
        !atomic_compare_exchange_strong(&m->logged_ns, &logged, now))
        return;
    zc_warn("%s/%s: the store denies access: %s", m->layer.be.url, in->path,
            in->err.text[0] ? in->err.text : strerror(EACCES));
}

static enum meter_kind meter_kind_of(enum zc_op op)
{
    switch (op) {
    case ZC_OP_GET:
        return METER_GET;
    case ZC_OP_LIST:
        return METER_LIST;
    case ZC_OP_STAT:
    case ZC_OP_CHECKSUM:
    case ZC_OP_LOCATE:
        return METER_STAT;
    default:
        return METER_WRITE;
    }
}

static void meter_done(struct zc_layer_req *base, int err)
{
    struct meter *m = meter_of(base->layer);
    const struct meter_req *req = zc_container_of(base, struct meter_req, base);
    enum meter_kind kind = meter_kind_of(base->in.op);
    if (err != -ECANCELED)
        zc_hist_count(&m->took[kind], zc_now_ns() - req->began_ns);
    if (err == -EAGAIN)
        zc_stat_count(&m->stats.throttled, 1);
    if (err == -EACCES || (err == 0 && m->refusing[base->in.op]))
        m->refusing[base->in.op] = err == -EACCES;
    if (err == -EACCES)
        meter_refused(m, &base->in);
    zc_layer_end(base, err);
}

static const struct zc_layer_ops meter_ops = {
    .name = "meter",
    .size = sizeof(struct meter),
    .req_size = sizeof(struct meter_req),
    .begin = meter_begin,
    .done = meter_done,
};

int zc_meter_new(struct zc_backend *inner, struct zc_backend **out)
{
    struct meter *m = zc_layer_new(&meter_ops, inner, NULL);
    if (!m)
        return -ENOMEM;
    *out = &m->layer.be;
    return 0;
}

static struct meter *meter_of_backend(struct zc_backend *be)
{
    return zc_container_of(zc_container_of(be, struct zc_layer, be), struct meter, layer);
}

const struct zc_meter_stats *zc_meter_stats(struct zc_backend *be)
{
    return &meter_of_backend(be)->stats;
}

bool zc_meter_is_refusing(struct zc_backend *be)
{
    for (size_t op = 0; op < ZC_OP_N; op++) {
        if (meter_of_backend(be)->refusing[op])
            return true;
    }
    return false;
}

json_t *zc_meter_latency(struct zc_backend *be)
{
    static const char *const names[] = {"get", "list", "stat", "write"};
    struct meter *m = meter_of_backend(be);
    json_t *out = json_object();
    for (size_t i = 0; i < METER_N; i++)
        json_object_set_new(out, names[i], zc_status_hist(&m->took[i]));
    return out;
}

/* Uses the pricing classes of Amazon, Google and others: writes and listings are expensive, reads
 * are cheap, and deletes are free. */
void zc_cost_add(const struct zc_backend_stats *store, const struct zc_fetch_src_stats *cache,
                 struct zc_cost_stats *out)
{
    /* Read `removes` first, because each removal also counts as a put. */
    uint64_t removes = store->removes, puts = store->puts;
    zc_stat_count(&out->writes, store->lists + (puts > removes ? puts - removes : 0));
    zc_stat_count(&out->reads, store->gets + store->heads + store->others);
    zc_stat_count(&out->out_bytes, store->bytes);
    zc_stat_count(&out->saved_reads, cache->repeat_hits);
    zc_stat_count(&out->saved_bytes, cache->repeat_hit_bytes);
}
