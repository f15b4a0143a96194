/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Relays, which move the callbacks of a download from a network loop to a disk thread.
 *
 * A relay's callbacks run in the order of the calls, one at a time. Calls for one relay must not
 * overlap. Until the first call on an event loop, the callbacks run on the calling thread.
 */
#ifndef ZC_FETCH_RELAY_H
#define ZC_FETCH_RELAY_H

#include "base/worker.h"

struct relay;
struct relay_pool;

struct relay_ops {
    void (*metadata)(struct relay *r, const char *lines);
    int (*data)(struct relay *r, const void *data, size_t n); /* an error discards all later data */
    void (*done)(struct relay *r, int err);                   /* may free the relay */
};

enum relay_kind { RELAY_METADATA, RELAY_DATA, RELAY_DONE };

/* An entry of a thread's queue; private to relay.c. */
struct relay_event {
    struct relay *relay;
    enum relay_kind kind;
    /* The other members change under the thread's lock. */
    struct zc_list link;
    size_t ready; /* bytes that may be delivered */
    bool queued, closed;
};

struct relay {
    const struct relay_ops *ops;
    struct relay_thread *thread;
    uint64_t len; /* of the whole download */
    size_t unit;  /* a power of two; only whole units and the end are delivered */
    /* The other members are private, and zero at first. */
    bool active;
    uint64_t received;
    struct relay_piece *filling;
    _Atomic int data_err;
    int done_err;
    struct relay_event end;
};

/* Returns NULL without memory. There is at least one thread, and each starts at its first use. */
struct relay_pool *relay_pool_new(unsigned threads);
void relay_pool_free(struct relay_pool *p);
struct relay_thread *relay_pool_thread(struct relay_pool *p, unsigned lane);
/* Returns an additional thread, which no lane uses. */
struct relay_thread *relay_pool_spare_thread(struct relay_pool *p);

void relay_metadata(struct relay *r, const char *lines);
/* Waits while the thread's queue is full. Returns 0, -ERESTART if the disk has stalled, -ENOMEM, or
 * the error of an earlier callback. */
int relay_data(struct relay *r, const void *data, size_t n);
void relay_done(struct relay *r, int err);

#endif
