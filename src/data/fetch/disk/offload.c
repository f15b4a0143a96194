/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Offloading of reads from a slow cache disk to the store.
 *
 * While reads saturate a disk that is known to be slower than the store, the cached chunks in a
 * stream's window are also downloaded into the memory pool. A reader takes the copies that have
 * arrived, and all other blocks from the disk. It never waits for a copy, and a failed one has no
 * effect, so cached data stays readable if the store is down or has replaced the file.
 */
#include "data/fetch/internal.h"

#include <sys/mman.h>
#include <unistd.h>

static bool page_is_cached(int fd, uint64_t off)
{
    unsigned char state = 1;
    off -= off % (uint64_t)sysconf(_SC_PAGESIZE);
    void *page = mmap(NULL, 1, PROT_READ, MAP_SHARED, fd, (off_t)off);
    if (page != MAP_FAILED) {
        mincore(page, 1, &state);
        munmap(page, 1);
    }
    return state & 1;
}

bool zc_disk_needs_metering(const struct zc_fetch *f, int fd, uint64_t size)
{
    return size && fetch_disk_was_slow(f) && (fd < 0 || !page_is_cached(fd, size / 2));
}

bool zc_disk_is_offloaded(const struct zc_fetch *f)
{
    return fetch_disk_is_slow(f) && fetch_disk_is_saturated(f, ZC_DISK_READ);
}

uint64_t fetch_offload(struct zc_object *via, uint64_t from, uint64_t to)
{
    struct fetch_object *o = via->shared;
    uint64_t size = o->fetch->cfg.chunk_size;
    if (!o->cobj || o->offload_failed || o->stale || o->bad || o->preserved ||
        (!o->pages && fetch_prepare_stored_chunks(o) < 0))
        return from;
    for (from = (from + size - 1) / size * size; from < o->size && from + size <= to;
         from += size) {
        uint64_t len = ZC_MIN(size, o->size - from);
        if (!zc_object_in_file(via, from, len) ||
            page_is_cached(fetch_object_fd(o), from + len / 2))
            continue;
        o->offloaded = true;
        if (fetch_prepare_chunks(o, from, len) < 0 ||
            fetch_start(via, from, len, ZC_PRIO_AHEAD, FETCH_COPY | FETCH_SPECULATIVE) < 0)
            break;
    }
    return from;
}

bool zc_object_use_copy(struct zc_object *via, uint64_t off, uint64_t len)
{
    struct fetch_object *o = via->shared;
    uint64_t size = o->fetch->cfg.chunk_size;
    bool copied = true;
    if (!o->offloaded || fetch_prepare_chunks(o, off, len) < 0)
        return false;
    pthread_mutex_lock(&o->lock);
    for (uint32_t c = (uint32_t)(off / size); c * size < off + len; c++) {
        struct fetch_chunk *ch = fetch_chunk(o, c);
        uint64_t mask = fetch_mask(o, c, off, len);
        copied = copied && !(mask & ~ch->copied);
        ch->unread &=
            ~(mask & ch->stored); /* a copy that arrives too late must not stay in memory */
    }
    pthread_mutex_unlock(&o->lock);
    return copied;
}
