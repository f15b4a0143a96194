/* SPDX-License-Identifier: Apache-2.0 */
/* Reads of an object's present bytes, from its backing file or from the memory pool. */
#include "data/fetch/internal.h"

#include <string.h>
#include <unistd.h>

bool zc_object_in_file(struct zc_object *via, uint64_t off, uint64_t len)
{
    struct fetch_object *o = via->shared;
    uint64_t cs = o->fetch->cfg.chunk_size;
    if (fetch_object_fd(o) < 0)
        return false;
    if (fetch_object_complete(o))
        return true;
    if (fetch_prepare_chunks(o, off, len) < 0)
        return false;
    pthread_mutex_lock(&o->lock);
    bool ok = true;
    for (uint32_t c = (uint32_t)(off / cs); ok && c < o->nchunks && (uint64_t)c * cs < off + len;
         c++)
        ok = !(fetch_mask(o, c, off, len) & ~fetch_chunk(o, c)->stored) &&
             !fetch_chunk(o, c)->unverified;
    pthread_mutex_unlock(&o->lock);
    return ok;
}

/* Returns the blocks of `mask` whose end a read up to `end` has reached. */
static uint64_t object_read_past(const struct fetch_object *o, uint64_t mask, uint64_t end)
{
    if (end % o->fetch->block == 0 || end == o->size)
        return mask;
    return mask & ~((uint64_t)1 << (63 - __builtin_clzll(mask)));
}

/* Finds the first bytes of a range within one chunk, and shortens *len to those that are in the same
 * place. *mem is the pinned memory of the chunk, or NULL for the backing file. */
static int object_locate(struct fetch_object *o, uint32_t c, uint64_t off, size_t *len,
                         uint8_t **mem)
{
    if (fetch_prepare_chunks(o, off, *len) < 0)
        return -ENOMEM;
    struct fetch_chunk *ch = fetch_chunk(o, c);
    uint64_t mask = fetch_mask(o, c, off, *len);
    pthread_mutex_lock(&o->lock);
    uint64_t on_disk = ch->stored & ~ch->copied;
    bool present = (ch->present & mask) == mask, stored = on_disk >> __builtin_ctzll(mask) & 1;
    uint64_t elsewhere = mask & (stored ? ~on_disk : on_disk);
    if (present && !stored) {
        *mem = ch->mem;
        ch->mem_pins++;
    }
    pthread_mutex_unlock(&o->lock);
    if (elsewhere)
        *len =
            (uint64_t)__builtin_ctzll(elsewhere) * o->fetch->block - off % o->fetch->cfg.chunk_size;
    return present ? 0 : -EAGAIN;
}

/* Notes that a range of a chunk's memory is being read. */
static void object_consume(struct fetch_object *o, uint32_t c, uint64_t off, size_t len)
{
    struct fetch_chunk *ch = fetch_chunk(o, c);
    pthread_mutex_lock(&o->lock);
    ch->uncollected = false;
    ch->unread &= ~object_read_past(o, fetch_mask(o, c, off, len), off + len);
    o->mem_ns = zc_now_ns();
    pthread_mutex_unlock(&o->lock);
}

void zc_object_release_memory(struct zc_object *via, uint64_t off)
{
    struct fetch_object *o = via->shared;
    struct fetch_chunk *ch = fetch_chunk(o, (uint32_t)(off / o->fetch->cfg.chunk_size));
    pthread_mutex_lock(&o->lock);
    ch->mem_pins--;
    bool consumed = !ch->unread;
    pthread_mutex_unlock(&o->lock);
    if (consumed) /* otherwise nothing can be freed, and the search covers the whole pool */
        fetch_mem_run_waiters(o->fetch);
}

const void *zc_object_hold_memory(struct zc_object *via, uint64_t off, size_t len)
{
    struct fetch_object *o = via->shared;
    uint32_t c = (uint32_t)(off / o->fetch->cfg.chunk_size);
    uint64_t in = off % o->fetch->cfg.chunk_size;
    uint8_t *mem = NULL;
    size_t found = len;
    if (!len || in + len > fetch_chunk_len(o, c) || (fetch_object_complete(o) && !o->offloaded) ||
        object_locate(o, c, off, &found, &mem) < 0 || !mem)
        return NULL;
    if (found < len) {
        zc_object_release_memory(via, off);
        return NULL;
    }
    object_consume(o, c, off, len);
    return mem + in;
}

/* Reads the first bytes of a range, at most to the end of their chunk. */
static ssize_t object_read_chunk(struct zc_object *via, uint8_t *buf, uint64_t off, size_t len)
{
    struct fetch_object *o = via->shared;
    uint32_t c = (uint32_t)(off / o->fetch->cfg.chunk_size);
    uint64_t in = off % o->fetch->cfg.chunk_size;
    uint8_t *mem = NULL;
    len = ZC_MIN(len, (size_t)(fetch_chunk_len(o, c) - in));

    unsigned hold = zc_object_hold_file(via);
    int r = fetch_object_complete(o) && !o->offloaded ? 0 : object_locate(o, c, off, &len, &mem);
    ssize_t n = r == 0 && !mem ? pread(fetch_object_fd(o), buf, len, (off_t)off) : 0;
    int err = n < 0 ? errno : ENODATA; /* or another process has truncated the file */
    zc_object_release_file(via, hold);
    if (r < 0)
        return r;
    if (!mem)
        return n > 0 ? n : fetch_chunk_lost(o, c, err);
    memcpy(buf, mem + in, len);
    object_consume(o, c, off, len);
    zc_object_release_memory(via, off);
    return (ssize_t)len;
}

ssize_t zc_object_read(struct zc_object *via, void *buf, uint64_t off, size_t len)
{
    struct fetch_object *o = via->shared;
    size_t done = 0;
    if (off >= o->size)
        return 0;
    len = (size_t)ZC_MIN((uint64_t)len, o->size - off);
    while (done < len) {
        ssize_t n = object_read_chunk(via, (uint8_t *)buf + done, off + done, len - done);
        if (n < 0)
            return n;
        done += (size_t)n;
    }
    return (ssize_t)done;
}
