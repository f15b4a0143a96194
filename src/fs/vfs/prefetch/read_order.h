/* SPDX-License-Identifier: Apache-2.0 */
/* A test of whether a sequence of reads can come from workers that each go in listing order. */
#ifndef ZC_VFS_READ_ORDER_H
#define ZC_VFS_READ_ORDER_H

#include <stdbool.h>

#define READ_ORDER_WORKERS 32U

/* The fewest workers that explain the reads if each one moves in the same direction. */
struct order_workers {
    unsigned n;
    float positions[READ_ORDER_WORKERS + 1]; /* in descending order */
};

/* Starts zeroed. The caller serializes access. */
struct read_order {
    struct order_workers forward, backward;
};

/* Records a read. Returns true once READ_ORDER_WORKERS workers cannot explain the reads so far. */
bool read_order_note(struct read_order *order, float position);

#endif
