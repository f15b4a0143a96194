/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mappings that hold the memory pool's chunks. Faulting a new one in costs more than
 * downloading its bytes, so the mapping of a whole chunk is kept for a second, as a *spare*.
 *
 * Threads: any. No function waits for I/O.
 */
#ifndef ZC_FETCH_BUFFERS_H
#define ZC_FETCH_BUFFERS_H

#include "base/worker.h"

/* All members are private. */
struct fetch_buffers {
    size_t chunk_size;
    struct zc_worker *worker;
    struct zc_job expiry;
    pthread_mutex_t lock; /* a leaf lock */
    struct spare_buffer *spares;
    uint64_t spare_bytes;
};

/* `worker` frees the spares, and must end before fetch_buffers_free. */
void fetch_buffers_init(struct fetch_buffers *b, size_t chunk_size, struct zc_worker *worker);
void fetch_buffers_free(struct fetch_buffers *b);
/* Returns `len` bytes with undefined contents, or NULL. Unless the caller is to fill the `whole`
 * buffer, only the pages that it writes take memory. */
uint8_t *fetch_buffer_get(struct fetch_buffers *b, size_t len, bool whole);
void fetch_buffer_put(struct fetch_buffers *b, uint8_t *buffer, size_t len, bool whole);
/* Frees spares until they take at most `bytes`. */
void fetch_buffers_trim(struct fetch_buffers *b, uint64_t bytes);

#endif
