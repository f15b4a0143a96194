/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffers with a reference count, which spare the receiver of a data callback its copy.
 *
 * A callback normally may use its bytes only until it returns. If the caller has offered the buffer
 * that holds them, the callback may take a reference instead of copying them. The offer belongs to
 * the thread, so the layers between the two pass on only a pointer and a length.
 *
 * Threads: any. Nothing blocks.
 */
#ifndef ZC_SHARED_BUF_H
#define ZC_SHARED_BUF_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct zc_shared_buf {
    atomic_uint refs;
    size_t size;
    uint8_t data[]; /* may change only while there is a single reference */
};

/* Makes *b a buffer of at least `size` bytes that has no other reference, and replaces it if
 * necessary. *b may be NULL. Returns false, with *b set to NULL, if memory is exhausted. */
bool zc_shared_buf_renew(struct zc_shared_buf **b, size_t size);
void zc_shared_buf_unref(struct zc_shared_buf *b); /* NULL is allowed */

/* Offers a buffer to the functions that this thread calls, until it offers NULL. */
void zc_shared_buf_offer(struct zc_shared_buf *b);
/* Returns a new reference to the offered buffer if the n bytes at p lie in it, or else NULL. */
struct zc_shared_buf *zc_shared_buf_take(const void *p, size_t n);

#endif
