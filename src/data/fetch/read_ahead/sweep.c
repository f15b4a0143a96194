/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lingering objects. An object lingers after its last close if its reader reopens it for each record
 * of a scan. A periodic sweep releases it when the reader has stopped.
 */
#include "data/fetch/internal.h"

#define SWEEP_NS ZC_NS_PER_S
#define LINGER_NS (2 * ZC_NS_PER_S)

void fetch_linger(struct fetch_object *o)
{
    struct zc_fetch *f = o->fetch;
    pthread_mutex_lock(&f->lock);
    if (!f->shutdown && zc_worker_post(&f->sweeper, &f->sweep, zc_now_ns() + SWEEP_NS)) {
        o->refs += !o->linger_until_ns;
        o->linger_until_ns = zc_now_ns() + LINGER_NS;
        zc_list_del(&o->linger_link);
        zc_list_push_back(&f->lingering, &o->linger_link);
    }
    pthread_mutex_unlock(&f->lock);
}

/* Releases the objects that linger until `until_ns` at most. Returns true if others remain. */
static bool sweep_lingering(struct zc_fetch *f, int64_t until_ns)
{
    pthread_mutex_lock(&f->lock);
    while (!zc_list_empty(&f->lingering)) {
        struct fetch_object *o = zc_list_entry(f->lingering.next, struct fetch_object, linger_link);
        if (o->linger_until_ns > until_ns)
            break;
        zc_list_del(&o->linger_link);
        o->linger_until_ns = 0;
        if (o->opens == 0)
            fetch_cancel(o, NULL);
        pthread_mutex_unlock(&f->lock);
        fetch_object_unref(o);
        pthread_mutex_lock(&f->lock);
    }
    bool remain = !zc_list_empty(&f->lingering);
    pthread_mutex_unlock(&f->lock);
    return remain;
}

void fetch_sweep(struct zc_job *job, bool ending)
{
    struct zc_fetch *f = zc_container_of(job, struct zc_fetch, sweep);
    if (!ending && sweep_lingering(f, zc_now_ns()))
        zc_worker_post(&f->sweeper, job, zc_now_ns() + SWEEP_NS);
}

void fetch_sweep_end(struct zc_fetch *f)
{
    zc_worker_end(&f->sweeper);
    sweep_lingering(f, INT64_MAX);
}
