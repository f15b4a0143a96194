/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Relays from the network loops to the threads that write downloads to the cache disk.
 *
 * A write cannot be interrupted, so a loop that wrote to a hung disk would stop its listings and all
 * other transfers. A loop instead copies the data into a bounded queue. A full queue makes the loop
 * wait, which slows the sender down to the disk's speed. If the queue stops moving, its downloads
 * are aborted, which frees their connections. Their `done` is queued too, so they are not restarted
 * before the disk has recovered.
 *
 * A wake-up and a write for each block would cost more than the copy. While a download is in
 * progress, the thread therefore polls its queue, and writes a piece's new blocks with one call.
 * Loops wake it only for the first data, for a half-full queue, and for the end of a download.
 */
#include "data/fetch/disk/relay.h"

#include "base/shared_buf.h"
#include "base/thread.h"

#include <errno.h>
#include <string.h>

#define QUEUE_BYTES ZC_MIB
#define PIECE_BYTES (256 * ZC_KIB)
#define POLL_NS ZC_NS_PER_MS
/* A stall is counted in timeouts and not in elapsed time, which also passes while the process is
 * stopped or gets no CPU. */
#define STALL_TIMEOUTS 30U
#define TIMEOUT_NS (100 * ZC_NS_PER_MS)

struct relay_thread {
    struct zc_worker worker;
    struct zc_job drain;
    pthread_mutex_t lock; /* a leaf lock */
    pthread_cond_t moved;
    struct zc_list events;
    bool polling; /* the thread will look at `events` without a wake-up */
    bool draining;
    _Atomic size_t queued; /* bytes; changes under the lock */
    unsigned timeouts;     /* the most that one waiter has had since the queue last moved */
    bool batch;            /* the thread has set its scheduling class */
};

struct relay_pool {
    unsigned n; /* the last thread is the spare one */
    struct relay_thread threads[];
};

/* A buffer that a loop fills while the disk thread consumes its beginning. */
struct relay_piece {
    struct relay_event event;
    size_t len, size;
    size_t delivered;  /* used only by the disk thread */
    const char *bytes; /* `data`, or a part of `shared` */
    struct zc_shared_buf *shared;
    char data[];
};

/* Runs an event's callback, and returns the number of bytes that leave the queue. */
static size_t event_deliver(struct relay_event *e, size_t ready, bool last)
{
    struct relay *r = e->relay;
    int data_err = r->data_err;
    if (e->kind == RELAY_DONE) {
        r->ops->done(r, data_err ? data_err : r->done_err);
        return 0;
    }
    struct relay_piece *piece = zc_container_of(e, struct relay_piece, event);
    size_t n = ready - piece->delivered;
    if (e->kind == RELAY_METADATA)
        r->ops->metadata(r, piece->data);
    else if (n && data_err == 0)
        r->data_err = r->ops->data(r, piece->bytes + piece->delivered, n);
    piece->delivered = ready;
    if (last) {
        zc_shared_buf_unref(piece->shared);
        free(piece);
    }
    return n;
}

static void queue_drain(struct zc_job *job, bool ending)
{
    struct relay_thread *t = zc_container_of(job, struct relay_thread, drain);
    size_t delivered = 0;
    if (!ending && !t->batch) { /* otherwise each wake-up would preempt the loop that causes it */
        zc_thread_batch(true);
        t->batch = true;
    }
    pthread_mutex_lock(&t->lock);
    if (t->draining) { /* loops take the place of a thread that cannot start, one at a time */
        pthread_mutex_unlock(&t->lock);
        return;
    }
    t->draining = true;
    zc_list_drain (struct relay_event, e, &t->events, link) {
        size_t ready = e->ready;
        bool last = e->closed;
        e->queued = false;
        pthread_mutex_unlock(&t->lock);
        delivered = event_deliver(e, ready, last);
        pthread_mutex_lock(&t->lock);
        t->queued -= delivered;
        t->timeouts = 0;
        if (t->queued <= QUEUE_BYTES / 2)
            pthread_cond_broadcast(&t->moved);
    }
    bool expects_more = delivered && !ending;
    t->polling = expects_more;
    t->draining = false;
    pthread_mutex_unlock(&t->lock);
    if (expects_more && !zc_worker_post(&t->worker, job, zc_now_ns() + POLL_NS))
        queue_drain(job, true);
}

struct relay_pool *relay_pool_new(unsigned threads)
{
    threads = ZC_MAX(threads, 1U) + 1;
    struct relay_pool *p = calloc(1, sizeof(*p) + threads * sizeof(*p->threads));
    for (; p && p->n < threads; p->n++) {
        struct relay_thread *t = &p->threads[p->n];
        zc_worker_init(&t->worker, "zc-disk");
        t->drain.run = queue_drain;
        zc_list_init(&t->events);
        pthread_mutex_init(&t->lock, NULL);
        zc_cond_init(&t->moved);
    }
    return p;
}

void relay_pool_free(struct relay_pool *p)
{
    for (struct relay_thread *t = p->threads; t < p->threads + p->n; t++) {
        zc_worker_end(&t->worker);
        zc_worker_free(&t->worker);
        pthread_mutex_destroy(&t->lock);
        pthread_cond_destroy(&t->moved);
    }
    free(p);
}

struct relay_thread *relay_pool_thread(struct relay_pool *p, unsigned lane)
{
    return &p->threads[lane % (p->n - 1)];
}

struct relay_thread *relay_pool_spare_thread(struct relay_pool *p)
{
    return &p->threads[p->n - 1];
}

/* Waits until the queue has space. Returns false if it has stalled. */
static bool queue_wait(struct relay_thread *t)
{
    if (t->queued < QUEUE_BYTES)
        return true;
    pthread_mutex_lock(&t->lock);
    while (t->queued >= QUEUE_BYTES && t->timeouts < STALL_TIMEOUTS) {
        unsigned before = t->timeouts;
        if (!zc_cond_wait_until(&t->moved, &t->lock, zc_now_ns() + TIMEOUT_NS))
            t->timeouts += t->timeouts == before;
    }
    bool stalled = t->queued >= QUEUE_BYTES && t->timeouts == STALL_TIMEOUTS;
    pthread_mutex_unlock(&t->lock);
    return !stalled;
}

/* Delivers the first `ready` bytes of an event. The last call for an event gives up its ownership. */
static void queue_post(struct relay_event *e, size_t ready, bool last)
{
    struct relay_thread *t = e->relay->thread;
    pthread_mutex_lock(&t->lock);
    t->queued += ready - e->ready;
    e->ready = ready;
    e->closed = last;
    if (!e->queued)
        zc_list_push_back(&t->events, &e->link);
    e->queued = true;
    bool wakes = !t->polling || e->kind == RELAY_DONE || t->queued >= QUEUE_BYTES / 2;
    t->polling = true;
    pthread_mutex_unlock(&t->lock);
    if (wakes && !zc_worker_post(&t->worker, &t->drain, 0))
        queue_drain(&t->drain, true); /* the thread cannot start */
}

static struct relay_piece *piece_new(struct relay *r, enum relay_kind kind, size_t size)
{
    struct relay_piece *piece = malloc(sizeof(*piece) + size);
    if (piece)
        *piece = (struct relay_piece){
            .event = {.relay = r, .kind = kind}, .size = size, .bytes = piece->data};
    return piece;
}

static bool relay_is_active(struct relay *r)
{
    r->active = r->active || zc_thread_is_event_loop();
    return r->active;
}

void relay_metadata(struct relay *r, const char *lines)
{
    if (!relay_is_active(r)) {
        r->ops->metadata(r, lines);
        return;
    }
    struct relay_piece *piece = piece_new(r, RELAY_METADATA, strlen(lines) + 1);
    if (!piece) /* readers request missing metadata from the store */
        return;
    memcpy(piece->data, lines, piece->size);
    queue_post(&piece->event, 0, true);
}

/* Returns the size of the next piece, for which `n` bytes are available. */
static size_t relay_piece_size(const struct relay *r, size_t n)
{
    if (r->received + n >= r->len)
        return n;
    uint64_t step = ZC_MAX((uint64_t)PIECE_BYTES, (uint64_t)r->unit);
    return (size_t)ZC_MIN(step - r->received % step, r->len - r->received);
}

/* Returns the next piece of data, which begins with the n bytes at p. If they fill it and lie in a
 * shared buffer, as a peer's verified chunk does, the piece refers to them and needs no copy. */
static struct relay_piece *relay_next_piece(struct relay *r, const char *p, size_t n)
{
    size_t size = relay_piece_size(r, n);
    struct zc_shared_buf *shared = size <= n ? zc_shared_buf_take(p, size) : NULL;
    struct relay_piece *piece = piece_new(r, RELAY_DATA, shared ? 0 : size);
    if (!piece) {
        zc_shared_buf_unref(shared);
    } else if (shared) {
        piece->shared = shared;
        piece->bytes = p;
        piece->size = size;
    }
    return piece;
}

int relay_data(struct relay *r, const void *data, size_t n)
{
    if (!relay_is_active(r)) {
        r->received += n;
        return r->ops->data(r, data, n);
    }
    if (!queue_wait(r->thread))
        return -ERESTART;
    for (const char *p = data; n;) {
        if (!r->filling)
            r->filling = relay_next_piece(r, p, n);
        struct relay_piece *piece = r->filling;
        if (!piece)
            return -ENOMEM;
        size_t take = ZC_MIN(n, piece->size - piece->len);
        if (!piece->shared)
            memcpy(piece->data + piece->len, p, take);
        piece->len += take;
        r->received += take;
        p += take;
        n -= take;
        size_t partial = r->received % r->unit;
        if (piece->len == piece->size) {
            r->filling = NULL;
            queue_post(&piece->event, piece->len, true);
        } else if (partial < take) {
            queue_post(&piece->event, piece->len - partial, false);
        }
    }
    return r->data_err;
}

void relay_done(struct relay *r, int err)
{
    struct relay_piece *piece = zc_steal_ptr(&r->filling);
    if (piece)
        queue_post(&piece->event, piece->event.ready, true);
    r->done_err = err;
    r->end = (struct relay_event){.relay = r, .kind = RELAY_DONE};
    if (relay_is_active(r))
        queue_post(&r->end, 0, true);
    else
        event_deliver(&r->end, 0, true);
}
