/* SPDX-License-Identifier: Apache-2.0 */
/* Anonymous mappings for chunks, and a stack of spare ones. */
#include "data/fetch/buffers.h"

#include <sys/mman.h>

#define SPARE_NS ZC_NS_PER_S
#define HUGE_PAGE (2 * ZC_MIB)

/* The first bytes of a spare. */
struct spare_buffer {
    struct spare_buffer *next;
};

/* Returns a spare if they take more than `bytes`, or else NULL. */
static void *spare_pop(struct fetch_buffers *b, uint64_t bytes)
{
    pthread_mutex_lock(&b->lock);
    struct spare_buffer *spare = b->spare_bytes > bytes ? b->spares : NULL;
    if (spare) {
        b->spares = spare->next;
        b->spare_bytes -= b->chunk_size;
    }
    pthread_mutex_unlock(&b->lock);
    return spare;
}

void fetch_buffers_trim(struct fetch_buffers *b, uint64_t bytes)
{
    for (void *spare = spare_pop(b, bytes); spare; spare = spare_pop(b, bytes))
        munmap(spare, b->chunk_size);
}

static void spares_expire(struct zc_job *job, [[maybe_unused]] bool ending)
{
    fetch_buffers_trim(zc_container_of(job, struct fetch_buffers, expiry), 0);
}

void fetch_buffers_init(struct fetch_buffers *b, size_t chunk_size, struct zc_worker *worker)
{
    *b = (struct fetch_buffers){
        .chunk_size = chunk_size, .worker = worker, .expiry.run = spares_expire};
    pthread_mutex_init(&b->lock, NULL);
}

void fetch_buffers_free(struct fetch_buffers *b)
{
    pthread_mutex_destroy(&b->lock);
}

uint8_t *fetch_buffer_get(struct fetch_buffers *b, size_t len, bool whole)
{
    void *buffer = whole && len == b->chunk_size ? spare_pop(b, 0) : NULL;
    if (buffer)
        return buffer;
    buffer = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (buffer == MAP_FAILED)
        return NULL;
    /* A single block must not cost a huge page, and small buffers must not share one. */
    madvise(buffer, len, whole && len >= HUGE_PAGE ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
    return buffer;
}

void fetch_buffer_put(struct fetch_buffers *b, uint8_t *buffer, size_t len, bool whole)
{
    if (!whole || len != b->chunk_size) {
        munmap(buffer, len);
        return;
    }
    struct spare_buffer *spare = (void *)buffer;
    pthread_mutex_lock(&b->lock);
    spare->next = b->spares;
    b->spares = spare;
    b->spare_bytes += len;
    pthread_mutex_unlock(&b->lock);
    if (!zc_worker_post(b->worker, &b->expiry, zc_now_ns() + SPARE_NS))
        fetch_buffers_trim(b, 0);
}
