/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A meter for the rate at which a link can deliver bulk data.
 *
 * It runs only while some response is *active*, which means that its sender has the next bytes. A
 * node sends a frame once it has all of it, so the nodes behind a slow link in a chain still
 * measure their own links. The result is the best recent rate that lasted for two samples: a single
 * one is inflated if the data has waited in a socket for a processor.
 *
 * Threads: any; nothing blocks.
 */
#ifndef ZC_PEER_METER_H
#define ZC_PEER_METER_H

#include "base/base.h"

#include <pthread.h>
#include <stdatomic.h>

#define PEER_METER_SAMPLE_NS (100 * ZC_NS_PER_MS)
#define PEER_METER_REPORT_SAMPLES                                                                  \
    10 /* fewer can show that a link is fast, but not that it is slow */
#define PEER_METER_RECENT_NS (10 * ZC_NS_PER_S)

struct peer_meter {
    pthread_mutex_t lock;
    atomic_uint active;       /* responses; changed under the lock */
    int64_t noted_ns;         /* the time of the last update */
    int64_t sample_ns;        /* the running time of the current sample */
    uint64_t sample_bytes;    /* its bytes */
    uint64_t previous;        /* the rate of the sample before it */
    _Atomic uint64_t samples; /* since the meter last stood still for PEER_METER_RECENT_NS */
    _Atomic uint64_t best;    /* bytes per second; 0 until two samples are complete */
    _Atomic uint64_t peak;    /* the highest value that `best` has ever had */
    _Atomic int64_t best_ns;  /* when that was measured */
};

void peer_meter_init(struct peer_meter *m);
void peer_meter_free(struct peer_meter *m);
/* Records n bytes of a response, and whether that is active afterwards. *was_active belongs to the
 * response: it starts as false, and the response's last call must leave it so. */
void peer_meter_note(struct peer_meter *m, size_t n, bool active, bool *was_active, int64_t now_ns);
/* Returns m->best if the meter has run recently, and otherwise 0. */
uint64_t peer_meter_recent(const struct peer_meter *m, int64_t now_ns);

#endif
