/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Open files and their numbers. Handles lie in chunks that stay until the end, so a number leads to
 * one without a lock. The serial in it says whether the handle is still the same open file. Free
 * handles are a stack; the count beside its top changes with each pop, so that a thread that was
 * held up does not put back a top that has been taken and returned meanwhile.
 */
#include "file/internal.h"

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

/* One more chunk; its first handle is the caller's. Under the lock. */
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
    struct handle *h = handles_pop(t); /* another thread has added some, or a file was closed */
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

struct handle *handle_numbered(struct zc_files *fs, uint64_t number)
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

void handles_sort(struct zc_files *fs)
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

/* Changes the state of the open file with this number by `add`. */
static struct handle *handle_change(struct zc_files *fs, uint64_t number, uint64_t add)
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
    return handle_change(fs, number, 1);
}

struct handle *handle_end(struct zc_files *fs, uint64_t number)
{
    return handle_change(fs, number, -HANDLE_OPEN);
}

struct zc_opened handle_served(const struct handle *h, bool partly)
{
    return (struct zc_opened){
        .inode = h->n->node,
        .handle = handle_number(h),
        .serve =
            h->passed ? (h->direct ? ZC_PASS_DIRECT : ZC_PASS) : (h->direct ? ZC_DIRECT : ZC_PAGES),
        .backing = h->passed ? h->n->backing : 0,
        .writes = h->writes,
        .partly = partly,
    };
}

bool handle_is_open(const struct handle *h)
{
    return atomic_load(&h->state) & HANDLE_OPEN;
}

void handle_ref(struct handle *h)
{
    atomic_fetch_add(&h->state, 1);
}

/* The last one has closed the file. */
static void handle_log(struct handle *h)
{
    struct zc_came came = h->o ? access_came(h->o, h->came) : h->came;
    access_end(h->fs->log, h->access, h->passed && !h->direct ? h->size : 0, came);
}

void handle_unref(struct handle *h)
{
    uint64_t state = atomic_fetch_sub(&h->state, 1);
    if ((state & HANDLE_REFS) != 1)
        return;
    if (h->access)
        handle_log(h);
    if (h->n) {
        if (h->direct && !h->passed && !h->own)
            atomic_fetch_sub(&h->n->direct, 1);
        inode_close(h);
    }
    if (h->streams)
        zc_streams_free(h->streams);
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
