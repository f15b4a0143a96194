/* SPDX-License-Identifier: Apache-2.0 */
/* Buffers with a reference count, and each thread's offer of one. */
#include "base/shared_buf.h"

#include <stdlib.h>

static _Thread_local struct zc_shared_buf *offered;

bool zc_shared_buf_renew(struct zc_shared_buf **b, size_t size)
{
    if (*b && (*b)->refs == 1 && (*b)->size >= size)
        return true;
    zc_shared_buf_unref(*b);
    *b = malloc(sizeof(**b) + size);
    if (!*b)
        return false;
    atomic_init(&(*b)->refs, 1);
    (*b)->size = size;
    return true;
}

void zc_shared_buf_unref(struct zc_shared_buf *b)
{
    if (b && atomic_fetch_sub(&b->refs, 1) == 1)
        free(b);
}

void zc_shared_buf_offer(struct zc_shared_buf *b)
{
    offered = b;
}

struct zc_shared_buf *zc_shared_buf_take(const void *p, size_t n)
{
    if (!offered || n > offered->size ||
        (uintptr_t)p - (uintptr_t)offered->data > offered->size - n)
        return NULL;
    atomic_fetch_add(&offered->refs, 1);
    return offered;
}
