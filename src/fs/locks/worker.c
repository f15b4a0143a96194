/* SPDX-License-Identifier: Apache-2.0 */
/* The background work. One job steps all waiters and leases after each event. The expiry of names
 * has a thread of its own, because it waits for the kernel and must not delay renewals. */
#include "fs/locks/internal.h"

#include "base/log.h"

#define EXPIRY_RETRY_NS (10 * ZC_NS_PER_MS)

static void pass_note_loss(struct zc_locks *all, struct path_lease *p)
{
    enum lease_owner owner = p->state.owner;
    if (!p->holders || p->lost || owner == LEASE_OURS || owner == LEASE_UNKNOWN)
        return;
    path_lease_set_lost(all, p, true);
    zc_stat_count(&all->stats.lost, 1);
    zc_err("lost the lease of the lock file /%.300s, so other mounts may have taken the lock while "
           "an application here holds it; check the files that it protects",
           p->path);
}

static void pass_step_lease(struct zc_locks *all, struct path_lease *p, int64_t now,
                            struct zc_list *unsent, int64_t *wake_ns)
{
    struct zc_locks_source *source = p->source;
    bool wanted = p->holders || p->awaited;
    p->awaited = false;
    pass_note_loss(all, p);
    if (wanted)
        request_prepare_host(all, p, unsent);
    for (;;) {
        switch (lease_step(&p->state, wanted, now, wake_ns)) {
        case LEASE_WAIT:
            return;
        case LEASE_END:
            if (!p->waiters && !p->holder.request)
                path_lease_free(all, p);
            return;
        case LEASE_EXPIRE:
            p->expiry = source->expiry_wanted = source->expiry_begun + 1;
            zc_worker_post(&all->expirer, &all->expire, 0);
            break;
        case LEASE_LOOK:
        case LEASE_HOLD:
        case LEASE_RELEASE:
            request_prepare(all, p, unsent);
            break;
        }
    }
}

void locks_run_pass(struct zc_job *job, bool ending)
{
    struct zc_locks *all = zc_container_of(job, struct zc_locks, pass);
    struct zc_list replies = ZC_LIST_INIT(replies), unsent = ZC_LIST_INIT(unsent);
    int64_t wake_ns = INT64_MAX;
    if (ending)
        return;
    pthread_mutex_lock(&all->lock);
    int64_t now = zc_now_ns();
    waiters_examine(all, now, &replies, &wake_ns);
    zc_list_each (struct zc_locks_source, source, &all->sources, link) {
        if (source->abandoned)
            continue;
        zc_list_each_safe (struct path_lease, p, &source->leases, link)
            pass_step_lease(all, p, now, &unsent, &wake_ns);
    }
    pthread_cond_broadcast(&all->changed);
    pthread_mutex_unlock(&all->lock);
    waiters_reply(all, &replies);
    requests_submit(&unsent);
    if (wake_ns != INT64_MAX)
        zc_worker_post(&all->worker, job, wake_ns);
}

/* ------------------------------------------------------------------ expiry of names */

static void expiry_begin(struct zc_locks *all)
{
    pthread_mutex_lock(&all->lock);
    zc_list_each (struct zc_locks_source, source, &all->sources, link) {
        if (source->expiry_begun == source->expiry_wanted)
            continue;
        source->expiry_begun = source->expiry_wanted;
        if (source->leaving || !source->cfg.expire)
            continue;
        source->expiring = true; /* keeps the source in the list */
        pthread_mutex_unlock(&all->lock);
        source->cfg.expire(source->cfg.user);
        pthread_mutex_lock(&all->lock);
        source->expiring = false;
        pthread_cond_broadcast(&all->changed);
    }
    pthread_mutex_unlock(&all->lock);
}

static void expiry_end(struct zc_locks *all)
{
    pthread_mutex_lock(&all->lock);
    zc_list_each (struct zc_locks_source, source, &all->sources, link) {
        zc_list_each (struct path_lease, p, &source->leases, link) {
            if (p->expiry && p->expiry <= source->expiry_begun) {
                p->expiry = 0;
                lease_names_expired(&p->state);
            }
        }
    }
    pthread_mutex_unlock(&all->lock);
    locks_wake(all);
}

void locks_run_expiry(struct zc_job *job, bool ending)
{
    struct zc_locks *all = zc_container_of(job, struct zc_locks, expire);
    if (ending)
        return;
    expiry_begin(all);
    if (!all->frontend.await_expiry || all->frontend.await_expiry(all->frontend.user))
        expiry_end(all);
    else
        zc_worker_post(&all->expirer, job, zc_now_ns() + EXPIRY_RETRY_NS);
}
