/* SPDX-License-Identifier: Apache-2.0 */
/* The queue of index writes, and the rules for when a range of keys is committed. */
#include "data/cache/index_queue.h"

#include "data/cache/record.h"

/* A write takes about 150 bytes, so a range is due when a tenth of its objects have changed. Below
 * about 40,000 objects, that is at every write. */
#define DEFERRED_BYTES_PER_OBJECT 16
#define DEFERRED_BYTES_MAX (128 * ZC_MIB)
/* The duration of one sweep: 20 seconds per million objects. */
#define SWEEP_NS_PER_OBJECT 20000
#define SWEEP_MAX_NS (200 * ZC_NS_PER_S)

void index_queue_init(struct index_queue *q)
{
    memset(q, 0, sizeof(*q));
    zc_list_init(&q->due);
    for (unsigned i = 0; i < INDEX_RANGES; i++) {
        zc_list_init(&q->ranges[i].ops);
        zc_list_init(&q->ranges[i].link);
    }
}

struct index_range *index_queue_range(struct index_queue *q, struct zc_digest id)
{
    return &q->ranges[id.hi >> (64 - INDEX_RANGE_BITS)];
}

static size_t queue_deferrable_bytes(const struct index_queue *q)
{
    return ZC_MIN(q->objects * DEFERRED_BYTES_PER_OBJECT, DEFERRED_BYTES_MAX);
}

static void queue_expire(struct index_queue *q, struct index_range *range)
{
    if (range->bytes && zc_list_empty(&range->link))
        zc_list_push_back(&q->due, &range->link);
}

void index_queue_push(struct index_queue *q, struct index_op *op)
{
    struct index_range *range = index_queue_range(q, op->id);
    op->sequence = ++q->pushed;
    zc_list_push_back(&range->ops, &op->link);
    range->bytes += sizeof(*op) + op->extra;
    q->bytes += sizeof(*op) + op->extra;
    /* Listings are not deferred, because nothing verifies them after a crash. */
    if (range->bytes > queue_deferrable_bytes(q) / INDEX_RANGES || op->kind == OP_PUT_LISTING ||
        op->kind == OP_DEL_LISTING)
        queue_expire(q, range);
}

void index_queue_remove(struct index_queue *q, struct index_op *op)
{
    zc_list_del(&op->link);
    index_queue_range(q, op->id)->bytes -= sizeof(*op) + op->extra;
    q->bytes -= sizeof(*op) + op->extra;
}

size_t index_queue_backlog(const struct index_queue *q)
{
    return q->bytes - ZC_MIN(q->bytes, queue_deferrable_bytes(q));
}

void index_queue_sweep(struct index_queue *q, int64_t now)
{
    int64_t period = ZC_MIN((int64_t)q->objects * SWEEP_NS_PER_OBJECT, SWEEP_MAX_NS);
    int64_t step = period / INDEX_RANGES + 1;
    q->swept_ns = ZC_MAX(q->swept_ns, now - step * INDEX_RANGES);
    for (; q->swept_ns + step <= now; q->swept_ns += step)
        queue_expire(q, &q->ranges[q->sweep_at++ % INDEX_RANGES]);
}

void index_queue_expire_all(struct index_queue *q)
{
    for (unsigned i = 0; i < INDEX_RANGES; i++)
        queue_expire(q, &q->ranges[i]);
}

void index_queue_prioritize(struct index_queue *q, struct index_range *range)
{
    zc_list_del(&range->link);
    zc_list_push_front(&q->due, &range->link);
}

size_t index_queue_take(struct index_queue *q, struct index_op **ops, size_t max)
{
    size_t n = 0;
    zc_list_each_safe (struct index_range, range, &q->due, link) {
        zc_list_each (struct index_op, op, &range->ops, link) {
            if (n == max)
                return n;
            op->taken = true;
            ops[n++] = op;
        }
        zc_list_del(&range->link);
    }
    return n;
}

const struct index_op *index_queue_previous(struct index_queue *q, struct zc_digest id,
                                            const struct index_op *before)
{
    const struct zc_digest linked = rec_linked_id((struct zc_objid){id}).id;
    struct zc_list *ops = &index_queue_range(q, id)->ops;
    for (struct zc_list *at = before ? before->link.prev : ops->prev; at != ops; at = at->prev) {
        const struct index_op *op = zc_list_entry(at, struct index_op, link);
        if (zc_digest_eq(op->id, id) || zc_digest_eq(op->id, linked))
            return op;
    }
    return NULL;
}

bool index_range_has_older(const struct index_range *range, uint64_t sequence)
{
    return range->bytes &&
           zc_list_entry(range->ops.next, struct index_op, link)->sequence <= sequence;
}
