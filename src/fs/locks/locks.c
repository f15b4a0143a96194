/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of the lock table and of its sources, and its status. */
#include "fs/locks/internal.h"

#include "base/log.h"
#include "base/thread.h"

#include <string.h>

/* The removal of a source waits this long for its releases, which is enough for one retry. */
#define LOCKS_RELEASE_NS (2 * LEASE_REQUEST_NS)

struct zc_locks *zc_locks_new(void)
{
    struct zc_locks *all = calloc(1, sizeof(*all));
    if (!all)
        return NULL;
    pthread_mutex_init(&all->lock, NULL);
    zc_cond_init(&all->changed);
    all->journal.fd = -1;
    zc_list_init(&all->sources);
    zc_list_init(&all->waiters);
    for (size_t i = 0; i < LOCKS_BUCKETS; i++) {
        zc_list_init(&all->by_id[i]);
        zc_list_init(&all->by_inode[i]);
        zc_list_init(&all->by_path[i]);
    }
    zc_worker_init(&all->worker, "zc-locks");
    zc_worker_init(&all->expirer, "zc-lock-expiry");
    all->pass.run = locks_run_pass;
    all->expire.run = locks_run_expiry;
    zc_locks_pause(all, true);
    return all;
}

static int locks_create_secret(struct zc_locks *all)
{
    const struct journal_record record = {.kind = JOURNAL_TOKEN, .flags = JOURNAL_HAS_TEXT};
    uint32_t slot = 0;
    zc_mark_new("", all->secret);
    return journal_write(&all->journal, &slot, &record, all->secret);
}

int zc_locks_open(struct zc_locks *all, const struct zc_locks_frontend *frontend, int journal,
                  bool crashed)
{
    pthread_mutex_lock(&all->lock);
    all->frontend = *frontend;
    int r = journal_open(&all->journal, journal);
    if (r == 0)
        r = journal < 0 ? locks_create_secret(all) : locks_restore(all, crashed);
    pthread_mutex_unlock(&all->lock);
    locks_wake(all);
    return r;
}

int zc_locks_journal(const struct zc_locks *all)
{
    return all->journal.fd;
}

void zc_locks_pause(struct zc_locks *all, bool pause)
{
    zc_worker_pause(&all->worker, pause);
    zc_worker_pause(&all->expirer, pause);
}

/* ------------------------------------------------------------------ sources */

int zc_locks_add_source(struct zc_locks *all, const struct zc_locks_source_config *cfg,
                        struct zc_locks_source **out)
{
    struct zc_locks_source *source = malloc(sizeof(*source));
    if (!source)
        return -ENOMEM;
    *source = (struct zc_locks_source){.cfg = *cfg, .throttled_ns = LEASE_NEVER};
    zc_list_init(&source->leases);
    pthread_mutex_lock(&all->lock);
    /* A source that is still being removed from this path has the same token. */
    zc_list_each (struct zc_locks_source, old, &all->sources, link) {
        if (old->leaving && strcmp(old->cfg.at, cfg->at) == 0)
            old->abandoned = true;
    }
    zc_list_push_back(&all->sources, &source->link);
    pthread_mutex_unlock(&all->lock);
    *out = source;
    return 0;
}

/* Takes the leases away from the source's waiters and locks, so that the worker releases them. */
static void source_leave(struct zc_locks *all, struct zc_locks_source *source,
                         struct zc_list *replies)
{
    source->leaving = true;
    zc_list_each_safe (struct waiter, w, &all->waiters, link) {
        if (w->lease && w->lease->source == source)
            waiter_end(all, w, -ENOLCK, replies);
    }
    for (size_t i = 0; i < LOCKS_BUCKETS; i++) {
        zc_list_each (struct open_file, f, &all->by_id[i], id_link) {
            if (f->lease && f->lease->source == source)
                open_file_lock(all, f, f->mode, NULL);
        }
    }
    locks_wake(all);
}

static bool source_holds_leases(const struct zc_locks_source *source)
{
    zc_list_each (const struct path_lease, p, &source->leases, link) {
        if (!lease_is_released(&p->state))
            return true;
    }
    return false;
}

/* Cancels the source's requests. Returns true if a thread still uses the source. */
static bool source_cancel(const struct zc_locks_source *source)
{
    bool busy = source->expiring;
    zc_list_each (const struct path_lease, p, &source->leases, link) {
        struct zc_req *requests[] = {p->request, p->holder.request};
        for (size_t i = 0; i < ZC_ARRAY_SIZE(requests); i++) {
            if (requests[i])
                zc_backend_cancel(source->cfg.be, requests[i]);
            busy = busy || requests[i];
        }
    }
    return busy;
}

static bool locks_are_releasing(const struct zc_locks *all, const struct zc_locks_source *only)
{
    zc_list_each (const struct zc_locks_source, source, &all->sources, link) {
        if ((!only || source == only) && !source->abandoned && source_holds_leases(source))
            return true;
    }
    return false;
}

static void source_abandon(struct zc_locks_source *source)
{
    if (!source->abandoned && source_holds_leases(source))
        zc_warn("%s: cannot release all lock files, so other mounts may have to wait 70 s for them",
                source->cfg.be->url);
    source->abandoned = true;
}

/* Releases the leases of one source, or of all if `only` is NULL. */
static void locks_release(struct zc_locks *all, struct zc_locks_source *only)
{
    struct zc_list replies = ZC_LIST_INIT(replies);
    int64_t until_ns = zc_now_ns() + LOCKS_RELEASE_NS;
    pthread_mutex_lock(&all->lock);
    zc_list_each (struct zc_locks_source, source, &all->sources, link) {
        if (!only || source == only)
            source_leave(all, source, &replies);
    }
    pthread_mutex_unlock(&all->lock);
    waiters_reply(all, &replies);
    pthread_mutex_lock(&all->lock);
    while (locks_are_releasing(all, only) &&
           zc_cond_wait_until(&all->changed, &all->lock, until_ns))
        continue;
    zc_list_each (struct zc_locks_source, source, &all->sources, link) {
        if (!only || source == only)
            source_abandon(source);
    }
    pthread_mutex_unlock(&all->lock);
}

void zc_locks_remove_source(struct zc_locks *all, struct zc_locks_source *source)
{
    locks_release(all, source);
    pthread_mutex_lock(&all->lock);
    while (source_cancel(source))
        pthread_cond_wait(&all->changed, &all->lock);
    zc_list_each_safe (struct path_lease, p, &source->leases, link)
        path_lease_free(all, p);
    zc_list_del(&source->link);
    pthread_mutex_unlock(&all->lock);
    free(source);
    /* The call that submitted the last request may not have returned from the backend yet. */
    zc_worker_flush(&all->worker, zc_now_ns() + ZC_NS_PER_S);
}

void zc_locks_stop(struct zc_locks *all)
{
    if (!all)
        return;
    locks_release(all, NULL);
    zc_worker_end(&all->expirer);
    zc_worker_end(&all->worker);
    zc_locks_fail_waiters(all, -ENOLCK);
}

void zc_locks_free(struct zc_locks *all)
{
    if (!all)
        return;
    for (size_t i = 0; i < LOCKS_BUCKETS; i++) {
        zc_list_each_safe (struct open_file, f, &all->by_id[i], id_link)
            open_file_free(all, f);
    }
    zc_worker_free(&all->worker);
    zc_worker_free(&all->expirer);
    journal_close(&all->journal);
    pthread_cond_destroy(&all->changed);
    pthread_mutex_destroy(&all->lock);
    free(all);
}

/* ------------------------------------------------------------------ status */

const struct zc_stat_table zc_locks_stat_table = ZC_STAT_TABLE(ZC_LOCKS_STATS);

static const char *status_state(const struct path_lease *p, struct zc_locks_stats *stats)
{
    if (!p->holders) {
        stats->awaited++;
        return "awaited";
    }
    if (p->lost)
        return "lost";
    stats->held++;
    return "held";
}

void zc_locks_status(struct zc_locks *all, struct zc_locks_stats *out, zc_lock_status_fn *fn,
                     void *user)
{
    *out = (struct zc_locks_stats){0};
    zc_stats_add(&zc_locks_stat_table, &all->stats, out);
    pthread_mutex_lock(&all->lock);
    zc_list_each (const struct zc_locks_source, source, &all->sources, link) {
        zc_list_each (const struct path_lease, p, &source->leases, link) {
            bool theirs = p->state.owner == LEASE_THEIRS;
            /* An application that polls with LOCK_NB is between two calls for part of the time. */
            if (!p->holders && !p->waiters && !theirs)
                continue;
            fn(user, &(struct zc_lock_status){.path = p->path,
                                              .state = status_state(p, out),
                                              .waiters = p->waiters,
                                              .holder = theirs ? p->holder.host : "",
                                              .error = p->error ? p->error : ""});
        }
    }
    pthread_mutex_unlock(&all->lock);
}
