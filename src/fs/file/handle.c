/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handle table: maps handle numbers to open files. Handles are allocated in chunks that are freed
 * only at shutdown, so a lookup needs no lock. The serial number within a handle number shows
 * whether the slot still holds the same open file.
 *
 * Free handles form a lock-free stack. A version counter next to its top is incremented by each
 * pop, which prevents the ABA problem.
 */
#include "fs/file/internal.h"

#include <stddef.h>
#include <string.h>

#define HANDLE_OPEN ((uint64_t)1 << 31)
#define HANDLE_REFS (HANDLE_OPEN - 1)

static struct handle *handle_at(const struct handles *t, uint32_t slot)
{
    uint32_t chunk = slot / HANDLE_CHUNK;
    struct handle *all = chunk < HANDLE_CHUNKS ? atomic_load(&t->chunks[chunk]) : NULL;
    return all ? &all[slot % HANDLE_CHUNK] : NULL;
}

static void handles_push(struct handles *t, struct handle *h)
{
    uint64_t top = atomic_load(&t->free);
    do
        atomic_store_explicit(&h->next, (uint32_t)top, memory_order_relaxed);
    while (!atomic_compare_exchange_weak(&t->free, &top, (top >> 32) << 32 | (h->slot + 1)));
}

static struct handle *handles_pop(struct handles *t)
{
    uint64_t top = atomic_load(&t->free), next;
    struct handle *h;
    do {
        if ((uint32_t)top == 0)
            return NULL;
        h = handle_at(t, (uint32_t)top - 1);
        next = atomic_load_explicit(&h->next, memory_order_relaxed);
    } while (!atomic_compare_exchange_weak(&t->free, &top, ((top >> 32) + 1) << 32 | next));
    return h;
}

/* Allocates another chunk, returns its first handle and puts the others on the free list. The
 * `grow` lock must be held. */
static struct handle *handles_add(struct handles *t)
{
    uint32_t chunk = atomic_load(&t->chunks_n);
    struct handle *all = chunk < HANDLE_CHUNKS ? calloc(HANDLE_CHUNK, sizeof(*all)) : NULL;
    if (!all)
        return NULL;
    for (uint32_t i = 0; i < HANDLE_CHUNK; i++) {
        all[i].slot = chunk * HANDLE_CHUNK + i;
        atomic_init(&all[i].state, (uint64_t)1 << 32);
        pthread_mutex_init(&all[i].lock, NULL);
    }
    atomic_store(&t->chunks[chunk], all);
    atomic_store(&t->chunks_n, chunk + 1);
    for (uint32_t i = HANDLE_CHUNK - 1; i > 0; i--)
        handles_push(t, &all[i]);
    return all;
}

static struct handle *handles_grow(struct handles *t)
{
    pthread_mutex_lock(&t->grow);
    /* another thread may have added or freed a handle meanwhile */
    struct handle *h = handles_pop(t);
    if (!h)
        h = handles_add(t);
    pthread_mutex_unlock(&t->grow);
    return h;
}

static void handle_clear(struct zc_files *fs, struct handle *h)
{
    memset((char *)h + offsetof(struct handle, fs), 0, sizeof(*h) - offsetof(struct handle, fs));
    h->fs = fs;
    h->format = -1;
    h->filler_pidfd = -1;
}

struct handle *handle_new(struct zc_files *fs)
{
    struct handle *h = handles_pop(&fs->handles);
    if (!h && !(h = handles_grow(&fs->handles)))
        return NULL;
    handle_clear(fs, h);
    atomic_fetch_add(&h->state, HANDLE_OPEN + 1);
    return h;
}

struct handle *handle_restore(struct zc_files *fs, uint64_t number)
{
    struct handles *t = &fs->handles;
    struct handle *h;
    while (!(h = handle_at(t, (uint32_t)number))) {
        if (!handles_add(t))
            return NULL;
    }
    handle_clear(fs, h);
    atomic_store(&h->state, (number >> 32 << 32) + HANDLE_OPEN + 1);
    return h;
}

void handles_rebuild_free_list(struct zc_files *fs)
{
    struct handles *t = &fs->handles;
    atomic_store(&t->free, 0);
    for (uint32_t i = atomic_load(&t->chunks_n) * HANDLE_CHUNK; i-- > 0;) {
        struct handle *h = handle_at(t, i);
        if (!(atomic_load(&h->state) & (HANDLE_OPEN | HANDLE_REFS)))
            handles_push(t, h);
    }
}

uint64_t handle_number(const struct handle *h)
{
    return atomic_load(&h->state) >> 32 << 32 | h->slot;
}

/* Atomically adds `add` to the state of the handle with this number, and returns the handle.
 * Returns NULL if the number does not refer to an open handle. */
static struct handle *handle_add_to_state(struct zc_files *fs, uint64_t number, uint64_t add)
{
    struct handle *h = handle_at(&fs->handles, (uint32_t)number);
    uint64_t state = h ? atomic_load(&h->state) : 0;
    do {
        if (state >> 32 != number >> 32 || !(state & HANDLE_OPEN))
            return NULL;
    } while (!atomic_compare_exchange_weak(&h->state, &state, state + add));
    return h;
}

struct handle *handle_get(struct zc_files *fs, uint64_t number)
{
    return handle_add_to_state(fs, number, 1);
}

struct handle *handle_invalidate(struct zc_files *fs, uint64_t number)
{
    return handle_add_to_state(fs, number, -HANDLE_OPEN);
}

static enum zc_serve handle_io_mode(const struct handle *h)
{
    if (h->passthrough)
        return h->direct ? ZC_PASS_DIRECT : ZC_PASS;
    return h->direct ? ZC_DIRECT : ZC_PAGES;
}

struct zc_opened handle_open_result(struct handle *h, bool partly)
{
    /* Publishes the handle to handle_get. The reply to the kernel does so too, but ThreadSanitizer
     * cannot see that if the device was inherited. */
    atomic_fetch_add_explicit(&h->state, 0, memory_order_release);
    return (struct zc_opened){
        .inode = h->n->node,
        .handle = handle_number(h),
        .serve = handle_io_mode(h),
        .backing = h->passthrough ? h->n->backing : 0,
        .writes = h->writes,
        .partly = partly,
        .large_window = partly && zc_object_affords_kernel_window(h->o),
    };
}

bool handle_is_open(const struct handle *h)
{
    return atomic_load(&h->state) & HANDLE_OPEN;
}

uint64_t handle_note_read(struct handle *h, uint64_t off, size_t len)
{
    if (atomic_exchange(&h->run_to, off + len) != off)
        atomic_store(&h->run_from, off);
    uint64_t from = atomic_load(&h->run_from); /* a concurrent read may have moved it */
    return off - ZC_MIN(from, off);
}

bool handle_note_direct_read(struct handle *h, uint64_t off)
{
    uint64_t number = handle_number(h);
    bool alone = atomic_exchange(&h->fs->last_direct_reader, number) == number;
    if (!alone)
        atomic_store(&h->run_from, off);
    return alone;
}

void handle_ref(struct handle *h)
{
    atomic_fetch_add(&h->state, 1);
}

/* Writes the access log line of a handle whose last reference is being dropped. */
static void handle_log(struct handle *h)
{
    struct zc_received came = h->o ? access_fetched_since(h->o, h->fetched) : h->fetched;
    access_end(h->fs->log, h->access, h->passthrough && !h->direct ? h->size : 0, came);
}

void handle_allow_eviction(struct handle *h)
{
    h->evictable = !h->passthrough;
    if (h->evictable)
        zc_object_allow_eviction(h->o, true);
}

void handle_unref(struct handle *h)
{
    uint64_t state = atomic_fetch_sub(&h->state, 1);
    if ((state & HANDLE_REFS) != 1)
        return;
    if (h->access)
        handle_log(h);
    if (h->n) {
        if (h->direct && !h->passthrough && !h->internal)
            atomic_fetch_sub(&h->n->direct, 1);
        inode_close(h);
    }
    if (h->streams)
        zc_streams_free(h->streams);
    if (h->evictable)
        zc_object_allow_eviction(h->o, false);
    if (h->o)
        zc_object_close(h->o);
    if (h->staged) {
        zc_staged_close(h->staged);
        zc_staged_unref(h->staged);
    }
    uint64_t serial = (uint32_t)(state >> 32) + 1;
    atomic_store(&h->state, (uint32_t)serial ? serial << 32 : (uint64_t)1 << 32);
    handles_push(&h->fs->handles, h);
}

void handles_free(struct zc_files *fs)
{
    for (uint32_t i = 0; i < atomic_load(&fs->handles.chunks_n); i++) {
        struct handle *all = atomic_load(&fs->handles.chunks[i]);
        for (uint32_t k = 0; k < HANDLE_CHUNK; k++)
            pthread_mutex_destroy(&all[k].lock);
        free(all);
    }
    pthread_mutex_destroy(&fs->handles.grow);
}
