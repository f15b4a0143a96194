/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queue of index writes that are not committed yet.
 *
 * Keys are hashes, so consecutive writes fall on unrelated pages of the index, and committing them
 * in order of arrival would rewrite several pages for each. The queue therefore partitions the key
 * space into ranges, and a range is committed once it has collected writes in proportion to the size
 * of the index. A page then takes as many writes per commit in a large index as in a small one. A
 * sweep over all ranges limits how long a write waits.
 *
 * Writes to one object or listing stay in order. The queue does no I/O and is not thread-safe.
 */
#ifndef ZC_CACHE_INDEX_QUEUE_H
#define ZC_CACHE_INDEX_QUEUE_H

#include "base/digest.h"
#include "base/list.h"

#define INDEX_RANGE_BITS 12
#define INDEX_RANGES (1U << INDEX_RANGE_BITS)

enum op_kind { OP_PUT_OBJ, OP_PUT_CHUNK, OP_DEL_OBJ, OP_DEL_CHUNK, OP_PUT_LISTING, OP_DEL_LISTING };

/* One write, which is followed by an encoded object record or a listing page. */
struct index_op {
    struct zc_list link; /* in index_range.ops */
    struct zc_digest id;
    enum op_kind kind;
    uint32_t number;     /* chunk or page */
    uint32_t extra : 31; /* bytes that follow */
    uint32_t taken : 1;  /* index_queue_take has returned it, so the writer may be reading it */
    uint32_t seen;
    uint64_t sequence;
    struct zc_digest sum;
};

struct index_range {
    struct zc_list ops;  /* oldest first */
    struct zc_list link; /* in index_queue.due, or empty */
    size_t bytes;
};

struct index_queue {
    struct index_range ranges[INDEX_RANGES];
    struct zc_list due; /* the ranges to commit next */
    size_t bytes;
    uint64_t pushed;  /* sequence number of the last write */
    uint64_t objects; /* in the index; the caller updates it */
    unsigned sweep_at;
    int64_t swept_ns;
};

void index_queue_init(struct index_queue *q);
/* Returns the range of a key, which is also that of its rec_linked_id. */
struct index_range *index_queue_range(struct index_queue *q, struct zc_digest id);
/* Adds a write, which must stay allocated until index_queue_remove. */
void index_queue_push(struct index_queue *q, struct index_op *op);
void index_queue_remove(struct index_queue *q, struct index_op *op);
/* Returns by how many bytes the queue exceeds the amount that it may defer. */
size_t index_queue_backlog(const struct index_queue *q);

/* These make ranges due: those whose turn has come, all ranges, or one ahead of all others. */
void index_queue_sweep(struct index_queue *q, int64_t now);
void index_queue_expire_all(struct index_queue *q);
void index_queue_prioritize(struct index_queue *q, struct index_range *range);
/* Stores up to `max` writes of due ranges in `ops`, and returns their number. They stay visible to
 * lookups, and must be removed before the next call. */
size_t index_queue_take(struct index_queue *q, struct index_op **ops, size_t max);

/* Returns the latest write to an object or listing that precedes `before` (NULL: the latest of all),
 * or NULL. Writes under the object's rec_linked_id count too. */
const struct index_op *index_queue_previous(struct index_queue *q, struct zc_digest id,
                                            const struct index_op *before);
/* Returns true if the range has a write whose sequence number is at most `sequence`. */
bool index_range_has_older(const struct index_range *range, uint64_t sequence);

#endif
