/* SPDX-License-Identifier: Apache-2.0 */
/* The samples of a meter, and the choice of the best one. */
#include "cluster/peer/client/meter.h"

#include "base/lock.h"

void peer_meter_init(struct peer_meter *m)
{
    *m = (struct peer_meter){0};
    pthread_mutex_init(&m->lock, NULL);
}

void peer_meter_free(struct peer_meter *m)
{
    pthread_mutex_destroy(&m->lock);
}

static void meter_end_sample(struct peer_meter *m)
{
    zc_assert_locked(&m->lock);
    uint64_t rate = (uint64_t)((double)m->sample_bytes * ZC_NS_PER_S / (double)m->sample_ns);
    uint64_t lasting = ZC_MIN(rate, m->previous);
    if (lasting >= m->best || m->noted_ns - m->best_ns > PEER_METER_RECENT_NS) {
        m->best = lasting;
        m->best_ns = m->noted_ns;
    }
    m->peak = ZC_MAX(m->peak, lasting);
    m->previous = rate;
    m->samples++;
    m->sample_bytes = 0;
    m->sample_ns = 0;
}

void peer_meter_note(struct peer_meter *m, size_t n, bool active, bool *was_active, int64_t now_ns)
{
    if (!active && !m->active)
        return;
    pthread_mutex_lock(&m->lock);
    now_ns = ZC_MAX(now_ns, m->noted_ns); /* another thread may have overtaken this one */
    if (m->active) {
        m->sample_ns += now_ns - m->noted_ns;
        m->sample_bytes += n;
    } else if (now_ns - m->noted_ns > PEER_METER_RECENT_NS) {
        m->samples = 0;
    }
    m->noted_ns = now_ns;
    m->active = m->active + active - *was_active;
    *was_active = active;
    if (m->sample_ns >= PEER_METER_SAMPLE_NS)
        meter_end_sample(m);
    pthread_mutex_unlock(&m->lock);
}

uint64_t peer_meter_recent(const struct peer_meter *m, int64_t now_ns)
{
    /* A running meter replaces its result just after PEER_METER_RECENT_NS. */
    return now_ns - m->best_ns <= 2 * PEER_METER_RECENT_NS ? m->best : 0;
}
