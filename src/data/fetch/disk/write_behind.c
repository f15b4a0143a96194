/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Caching on a disk that is slower than the store.
 *
 * While downloads saturate the disk, readers are served from the memory pool. A worker copies blocks
 * from there to the disk, and skips those for which its queue has no space. Nothing is
 * cached while reads saturate the disk, because that would only slow them down.
 */
#include "data/fetch/internal.h"

#include <semaphore.h>
#include <unistd.h>

#define QUEUE_SHARE 8 /* of the memory pool */
#define QUEUE_MAX (64 * ZC_MIB)

/* Consecutive blocks of one chunk. The job references the object and pins the chunk's memory. */
struct write_behind {
    struct zc_job job;
    struct fetch_chunk *chunk;
    uint64_t off, len;
};

bool fetch_bypasses_disk(const struct fetch_object *o)
{
    return fetch_disk_is_slow(o->fetch) && o->cobj && !o->needs_disk && !o->preserved;
}

static bool behind_write(struct fetch_object *o, const struct write_behind *w)
{
    struct zc_disk_op op;
    const uint8_t *data = w->chunk->mem + w->off % o->fetch->cfg.chunk_size;
    zc_disk_begin(o->fetch, ZC_DISK_DOWNLOAD, false, &op);
    ssize_t n = pwrite(fetch_object_fd(o), data, w->len, (off_t)w->off);
    int err = n < 0 ? errno : ENOSPC;
    zc_disk_end(o->fetch, &op, w->len);
    if (n != (ssize_t)w->len)
        zc_cache_disk_error(o->fetch->cache, err);
    return n == (ssize_t)w->len;
}

static void behind_store(struct fetch_object *o, const struct write_behind *w)
{
    struct fetch_chunk *ch = w->chunk;
    uint64_t mask = fetch_mask(o, ch->number, w->off, w->len);
    pthread_mutex_lock(&o->lock);
    o->recording++;
    pthread_mutex_unlock(&o->lock);
    pthread_mutex_lock(&o->setup);
    bool reserved = fetch_reserve(o, ch->number, mask, true);
    pthread_mutex_unlock(&o->setup);
    bool written = reserved && behind_write(o, w);
    pthread_mutex_lock(&o->lock);
    ch->torn |= reserved && !written;
    if (written) {
        ch->unread &= ~mask;
        ch->uncollected &= (ch->mem_blocks & ~mask & ~ch->stored) != 0;
        fetch_mark_stored(ch, mask, NULL);
    }
    o->recording--;
    pthread_mutex_unlock(&o->lock);
}

void fetch_store_from_memory(struct fetch_chunk *ch)
{
    struct fetch_object *o = ch->owner;
    pthread_mutex_lock(&o->lock);
    uint64_t blocks = ch->present & ~ch->stored;
    ch->mem_pins++;
    pthread_mutex_unlock(&o->lock);
    for (; blocks; blocks &= blocks - 1) {
        uint64_t off = ch->number * o->fetch->cfg.chunk_size +
                       (uint64_t)__builtin_ctzll(blocks) * o->fetch->block;
        uint64_t len = ZC_MIN(o->fetch->block, o->size - off);
        behind_store(o, &(struct write_behind){.chunk = ch, .off = off, .len = len});
    }
    pthread_mutex_lock(&o->lock);
    ch->mem_pins--;
    pthread_mutex_unlock(&o->lock);
    fetch_mem_run_waiters(o->fetch);
}

struct object_store {
    struct zc_job job;
    struct fetch_object *o;
    sem_t done;
};

static void object_store_run(struct zc_job *job, bool ending)
{
    struct object_store *s = zc_container_of(job, struct object_store, job);
    struct fetch_object *o = s->o;
    for (uint32_t c = 0; c < o->nchunks && !ending; c++) {
        pthread_mutex_lock(&o->lock);
        struct fetch_chunk *ch = o->pages && o->pages[c / FETCH_PAGE] ? fetch_chunk(o, c) : NULL;
        bool in_memory = ch && ch->present & ~ch->stored;
        pthread_mutex_unlock(&o->lock);
        if (in_memory)
            fetch_store_from_memory(ch);
    }
    sem_post(&s->done);
}

void zc_object_store_from_memory(struct zc_object *opened)
{
    struct fetch_object *o = opened->shared;
    if (!o->cobj || !o->uses_memory || atomic_load(&o->complete))
        return;
    struct object_store s = {.job.run = object_store_run, .o = o};
    sem_init(&s.done, 0, 0);
    if (zc_worker_post(&o->fetch->writer, &s.job, 0))
        TEMP_FAILURE_RETRY(sem_wait(&s.done));
    sem_destroy(&s.done);
}

static void behind_run(struct zc_job *job, bool ending)
{
    zc_autofree struct write_behind *w = zc_container_of(job, struct write_behind, job);
    struct fetch_object *o = w->chunk->owner;
    if (!ending)
        behind_store(o, w);
    pthread_mutex_lock(&o->lock);
    w->chunk->mem_pins--;
    pthread_mutex_unlock(&o->lock);
    o->fetch->behind_bytes -= w->len;
    fetch_mem_run_waiters(o->fetch);
    fetch_object_unref(o);
}

struct zc_job *fetch_write_behind_new(struct fetch_chunk *ch, uint64_t off, uint64_t len)
{
    zc_assert_locked(&ch->owner->lock);
    struct zc_fetch *f = ch->owner->fetch;
    bool skips = f->behind_bytes >= ZC_MIN(f->cfg.memory / QUEUE_SHARE, QUEUE_MAX) ||
                 fetch_disk_is_saturated(f, ZC_DISK_READ);
    struct write_behind *w = skips ? NULL : malloc(sizeof(*w));
    if (!w) {
        zc_stat_count(&f->stats.slow_disk_bytes, len);
        return NULL;
    }
    *w = (struct write_behind){.job.run = behind_run, .chunk = ch, .off = off, .len = len};
    ch->mem_pins++;
    f->behind_bytes += len;
    return &w->job;
}

void fetch_write_behind_start(struct fetch_object *o, struct zc_job *job)
{
    fetch_object_ref(o);
    if (!zc_worker_post(&o->fetch->writer, job, 0))
        behind_run(job, true);
}
