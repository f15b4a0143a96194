/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A test of whether a sequence of reads can come from workers that each go in listing order.
 *
 * Patience sorting divides a sequence into the fewest ascending subsequences. The reads of w workers
 * need at most w of them, whatever their strides, batches and timing. A random order of n reads needs
 * almost 2 * sqrt(n), so it exceeds 32 after about 350 reads.
 */
#include "fs/vfs/prefetch/read_order.h"

/* Assigns a read to the nearest worker behind it, or to a new one. Returns true if there are too many. */
static bool workers_assign(struct order_workers *w, float position)
{
    if (w->n > READ_ORDER_WORKERS)
        return true;
    unsigned i = 0;
    while (i < w->n && w->positions[i] > position)
        i++;
    w->positions[i] = position;
    w->n += i == w->n;
    return w->n > READ_ORDER_WORKERS;
}

bool read_order_note(struct read_order *order, float position)
{
    bool not_forward = workers_assign(&order->forward, position);
    bool not_backward = workers_assign(&order->backward, -position);
    return not_forward && not_backward;
}
