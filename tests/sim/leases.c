/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim_leases [SEEDS [FIRST]]: a seeded simulation of mounts that compete for one lease.
 *
 * Each mount runs the real state machine against a model store, on a virtual clock, and is stepped
 * only after an event or at the time that it has asked for. Its application locks, increments a
 * counter and unlocks. Faults occur during the first part of a run. These must hold:
 *
 *   - No two applications hold the lock, unless the lease of one had not been written for 70 s
 *     while its daemon was stopped.
 *   - A holder's cached counter is current.
 *   - After the faults every application gets the lock again, and in the end the lease is released.
 *   - A waiting mount looks at most five times per second, and a lone lock costs three requests.
 */
#include "fs/locks/lease.h"

#include <stdio.h>
#include <string.h>

#define MS ZC_NS_PER_MS
#define S ZC_NS_PER_S
#define TICK (10 * MS)
#define FAULTS_END (400 * S)
#define WORK_END (FAULTS_END + 400 * S)
#define RUN_END (WORK_END + 100 * S)
#define MOUNTS 5
#define DELIVERIES 256
#define NEVER INT64_MAX

struct scenario {
    const char *name;
    bool alone;           /* one mount, whose locks are far apart */
    bool greedy;          /* the applications lock again at once */
    unsigned loss;        /* percentage of requests that fail, or are lost, late or repeated */
    int64_t outage_ns;    /* the longest outage of the store */
    int64_t pause_ns;     /* the longest stop of a daemon */
    bool restarts;        /* a stopped daemon is replaced by one that has only the journal */
    bool throttles;       /* the store accepts one write per second */
    bool ageless;         /* the store reports no times */
    bool mixes;           /* a look that overlaps a write has only the version of that write */
    bool needs_takeovers; /* the scenario is pointless without any */
};

static const struct scenario scenarios[] = {
    {"alone", .alone = true},
    {"calm"},
    {"greedy", .greedy = true},
    {"lossy", .loss = 20},
    {"mixed looks", .mixes = true, .greedy = true},
    {"mixed and lossy", .mixes = true, .loss = 20},
    {"throttled", .throttles = true},
    {"outages", .outage_ns = 150 * S},
    {"short pauses", .pause_ns = 40 * S, .loss = 5},
    {"restarts", .pause_ns = 30 * S, .restarts = true, .loss = 10},
    {"long pauses", .pause_ns = 200 * S, .loss = 5, .needs_takeovers = true},
    {"long restarts", .pause_ns = 200 * S, .restarts = true, .needs_takeovers = true},
    {"both", .pause_ns = 100 * S, .outage_ns = 20 * S, .needs_takeovers = true},
    {"no clock", .pause_ns = 200 * S, .ageless = true, .needs_takeovers = true},
};

struct object {
    unsigned version; /* 0: it does not exist */
    bool held;
    const struct mount *writer;
    unsigned mark;
    int64_t written_ns;
};

/* A copy of a request on its way to the store. */
struct delivery {
    struct mount *mount; /* NULL: unused */
    enum lease_action action;
    unsigned id, version;
    int64_t at_ns;
    bool answered;
    struct object found; /* the object when the request was sent */
};

struct mount {
    struct lease lease;
    bool has_lease;
    int64_t wake_ns, stopped_until_ns, cut_until_ns;
    unsigned request, mark; /* the IDs of the request in flight, and of the last write */
    struct response {
        int64_t at_ns;
        bool ok;
        enum lease_failure failure;
        struct object object;
        int64_t age_ns;
    } response;
    int64_t expired_ns; /* when the running expiry ends */
    unsigned cached, expiring;
    int64_t polls_ns[6];

    enum { APP_IDLE, APP_WAITS, APP_HOLDS } app;
    int64_t app_until_ns;
    bool overtaken; /* its lease was taken over while it held the lock */
    int64_t granted_ns;
};

struct world {
    const struct scenario *scenario;
    unsigned seed;
    uint64_t random;
    int64_t now;
    struct object object;
    unsigned counter, last_id, n_mounts;
    struct mount mounts[MOUNTS];
    struct delivery deliveries[DELIVERIES];
    unsigned n_deliveries;
    unsigned grants, requests, takeovers;
};

static void check(const struct world *w, bool holds, const char *otherwise)
{
    if (holds)
        return;
    fprintf(stderr, "%s, seed %u, at %.2f s: %s\n", w->scenario->name, w->seed,
            (double)w->now / 1e9, otherwise);
    exit(1);
}

static int64_t below(struct world *w, int64_t n)
{
    w->random ^= w->random << 13U;
    w->random ^= w->random >> 7U;
    w->random ^= w->random << 17U;
    return (int64_t)(w->random % (uint64_t)n);
}

/* ------------------------------------------------------------------ the store */

static void store_note_takeover(struct world *w)
{
    struct mount *victim = &w->mounts[w->object.writer - w->mounts];
    check(w, w->now - w->object.written_ns >= LEASE_EXPIRY_NS + LEASE_CONFIRM_NS,
          "a young lease was taken over");
    /* A daemon that has just continued may not have got its renewal through yet. */
    check(w, victim->app != APP_HOLDS || w->scenario->pause_ns,
          "an outage cost a holder its lease");
    check(w,
          victim->app != APP_HOLDS ||
              w->now < ZC_MAX(victim->stopped_until_ns, victim->cut_until_ns) + 15 * S,
          "a running holder lost its lease");
    victim->overtaken = victim->app == APP_HOLDS;
    w->takeovers++;
}

static struct response store_execute(struct world *w, const struct delivery *d)
{
    struct object *o = &w->object;
    if (d->action == LEASE_LOOK) {
        struct object seen = w->scenario->mixes && d->found.version ? d->found : *o;
        seen.version = o->version;
        return (struct response){.ok = true,
                                 .object = seen,
                                 .age_ns = w->scenario->ageless ? 0 : w->now - seen.written_ns};
    }
    if (w->scenario->throttles && o->version && w->now - o->written_ns < S)
        return (struct response){.failure = LEASE_FAILED};
    if (d->version != o->version)
        return (struct response){.failure = LEASE_REFUSED};
    if (o->held && o->writer != d->mount)
        store_note_takeover(w);
    *o = (struct object){o->version + 1, d->action == LEASE_HOLD, d->mount, d->id, w->now};
    return (struct response){.ok = true, .object = *o};
}

static void store_run(struct world *w)
{
    for (unsigned i = 0; i < w->n_deliveries;) {
        const struct delivery d = w->deliveries[i];
        if (d.at_ns > w->now) {
            i++;
            continue;
        }
        w->deliveries[i] = w->deliveries[--w->n_deliveries];
        struct response response = store_execute(w, &d);
        response.at_ns = w->now + below(w, 40 * MS);
        if (d.answered && d.mount->request == d.id)
            d.mount->response = response;
    }
}

static void deliver(struct world *w, struct delivery d, int64_t delay_ns, bool answered)
{
    check(w, w->n_deliveries < DELIVERIES, "too many requests are on their way");
    d.at_ns = w->now + delay_ns;
    d.answered = answered;
    w->deliveries[w->n_deliveries++] = d;
}

static void send_request(struct world *w, struct mount *m, enum lease_action action)
{
    const struct delivery d = {m, action, ++w->last_id,
                               (unsigned)strtoul(m->lease.version, NULL, 10), .found = w->object};
    const int64_t latency_ns = below(w, 40 * MS);
    enum { REJECTED, DROPPED, UNANSWERED, LATE, REPEATED, NORMAL } fate = NORMAL;
    if (w->now < m->cut_until_ns)
        fate = below(w, 2) ? REJECTED : DROPPED;
    else if (w->now < FAULTS_END && below(w, 100) < w->scenario->loss)
        fate = (unsigned)below(w, NORMAL);
    w->requests++;
    m->request = d.id;
    if (action != LEASE_LOOK)
        m->mark = d.id;
    m->response = (struct response){.at_ns = w->now + LEASE_REQUEST_NS, .failure = LEASE_LOST};
    if (fate == REJECTED)
        m->response = (struct response){.at_ns = w->now + latency_ns, .failure = LEASE_FAILED};
    if (fate == UNANSWERED || fate == REPEATED)
        deliver(w, d, latency_ns, false);
    if (fate == LATE)
        deliver(w, d, LEASE_REQUEST_NS + below(w, 20 * S), false);
    if (fate == NORMAL || fate == REPEATED)
        deliver(w, d, latency_ns + (fate == REPEATED ? 2 * TICK : 0), true);
}

/* ------------------------------------------------------------------ the mounts */

static void mount_receive(struct world *w, struct mount *m)
{
    const struct response *r = &m->response;
    char version[16] = "";
    if (r->object.version)
        snprintf(version, sizeof(version), "%u", r->object.version);
    bool ours = r->object.writer == m;
    const struct lease_object seen = {version,   r->object.held,
                                      ours,      ours && r->object.mark == m->mark,
                                      r->age_ns, w->scenario->mixes};
    m->request = 0;
    if (!r->ok)
        lease_failed(&m->lease, r->failure, 0, w->now);
    else if (m->lease.request == LEASE_LOOK)
        lease_looked(&m->lease, &seen, w->now);
    else
        lease_written(&m->lease, version, w->now);
}

static void mount_note_poll(struct world *w, struct mount *m)
{
    const size_t n = ZC_ARRAY_SIZE(m->polls_ns);
    memmove(m->polls_ns, m->polls_ns + 1, (n - 1) * sizeof(*m->polls_ns));
    m->polls_ns[n - 1] = w->now;
    check(w, !m->polls_ns[0] || w->now - m->polls_ns[0] > S, "a mount polls too often");
}

static void app_grant(struct world *w, struct mount *m)
{
    for (const struct mount *other = w->mounts; other < w->mounts + w->n_mounts; other++)
        check(w, other->app != APP_HOLDS || other->overtaken, "two applications hold the lock");
    /* A grant on the lease of a stopped daemon is safe only while nobody can take it over. */
    check(w, w->object.held && w->object.writer == m, "a lock was granted without the lease");
    check(w, m->cached == w->counter, "a holder sees an old counter");
    m->cached = ++w->counter;
    m->app = APP_HOLDS;
    if (w->now < WORK_END)
        m->granted_ns = w->now;
    bool is_long = !w->scenario->alone && w->now < FAULTS_END && below(w, 25) == 0;
    m->app_until_ns = w->now + below(w, is_long ? 120 * S : 400 * MS);
    w->grants++;
}

/* A mount may forget its lease only if no write of its own can leave the lease held. The exceptions
 * are a takeover, and a store that has been unreachable for longer than a lease lasts. */
static void mount_end_lease(struct world *w, struct mount *m)
{
    bool held = w->object.held && w->object.writer == m;
    for (const struct delivery *d = w->deliveries; d < w->deliveries + w->n_deliveries; d++) {
        held = held || (d->mount == m && d->action == LEASE_HOLD && !w->object.held &&
                        d->version == w->object.version);
    }
    check(w, !held || w->scenario->outage_ns || w->scenario->needs_takeovers,
          "a mount has forgotten a lease that it may hold");
    m->has_lease = false;
}

static void mount_step(struct world *w, struct mount *m)
{
    if (m->app == APP_WAITS && lease_may_grant(&m->lease, w->now))
        app_grant(w, m);
    m->wake_ns = NEVER;
    for (;;) {
        enum lease_action action = lease_step(&m->lease, m->app != APP_IDLE, w->now, &m->wake_ns);
        if (action == LEASE_END)
            mount_end_lease(w, m);
        if (action == LEASE_HOLD && m->lease.owner == LEASE_THEIRS && w->now >= m->cut_until_ns)
            check(w, w->now - m->cut_until_ns >= LEASE_CONFIRM_NS, "a takeover follows an outage");
        if (action == LEASE_WAIT || action == LEASE_END)
            return;
        /* The second look at a released lease is no poll. */
        if (action == LEASE_LOOK && m->lease.owner == LEASE_THEIRS && !w->scenario->mixes)
            mount_note_poll(w, m);
        if (action == LEASE_EXPIRE) {
            m->expiring = w->counter;
            m->expired_ns = w->now + below(w, below(w, 8) ? 100 * MS : 3 * S);
        } else {
            send_request(w, m, action);
        }
    }
}

static void mount_init_lease(struct world *w, struct mount *m, bool inherited)
{
    lease_init(&m->lease, inherited, (uint64_t)below(w, NEVER), w->now);
    m->has_lease = true;
    m->request = m->mark = 0;
    m->wake_ns = w->now;
    m->expired_ns = NEVER;
}

/* Returns true if the application has called the daemon. */
static bool app_run(struct world *w, struct mount *m)
{
    if (w->now < m->app_until_ns || (m->app == APP_IDLE && w->now >= WORK_END))
        return false;
    if (m->app == APP_IDLE) {
        if (!m->has_lease)
            mount_init_lease(w, m, false);
        m->app = APP_WAITS;
        bool gives_up = !w->scenario->alone && w->now < FAULTS_END && below(w, 4) == 0;
        m->app_until_ns = gives_up ? w->now + below(w, 300 * MS) : NEVER;
        return true;
    }
    if (m->app == APP_HOLDS)
        lease_unlocked(&m->lease, w->now);
    m->app = APP_IDLE;
    m->overtaken = false;
    m->app_until_ns = w->now + (w->scenario->alone ? 2 * S : 0);
    if (!w->scenario->greedy)
        m->app_until_ns += below(w, 8 * S);
    return true;
}

static void mount_run(struct world *w, struct mount *m)
{
    if (w->now < m->stopped_until_ns)
        return;
    bool event = app_run(w, m);
    if (w->scenario->greedy && m->app == APP_IDLE) /* before the daemon can release the lease */
        event = app_run(w, m) || event;
    if (!m->has_lease)
        return;
    if (m->request && w->now >= m->response.at_ns) {
        mount_receive(w, m);
        event = true;
    }
    if (w->now >= m->expired_ns) {
        m->cached = ZC_MAX(m->cached, m->expiring);
        m->expired_ns = NEVER;
        lease_names_expired(&m->lease);
        event = true;
    }
    if (event || w->now >= m->wake_ns)
        mount_step(w, m);
}

/* ------------------------------------------------------------------ runs */

static void inject_faults(struct world *w)
{
    const struct scenario *s = w->scenario;
    struct mount *m = &w->mounts[below(w, w->n_mounts)];
    /* All mounts lose the store, and get it back within three seconds of each other. */
    if (s->outage_ns && w->now > m->cut_until_ns + 30 * S && below(w, 30 * S / TICK) == 0) {
        int64_t end_ns = w->now + S + below(w, s->outage_ns);
        for (unsigned i = 0; i < w->n_mounts; i++)
            w->mounts[i].cut_until_ns = end_ns + below(w, 3 * S);
    }
    /* Stops are more likely while a mount has something to lose. */
    bool exposed = m->app == APP_HOLDS || m->request || (m->has_lease && m->expired_ns != NEVER);
    int64_t interval_ns = exposed ? 4 * S : 100 * S;
    if (s->pause_ns && w->now > m->stopped_until_ns + 30 * S && below(w, interval_ns / TICK) == 0) {
        m->stopped_until_ns = w->now + below(w, s->pause_ns);
        if (s->restarts && m->has_lease)
            mount_init_lease(w, m, true);
    }
}

static void run(struct world *w)
{
    w->random = 0x9E3779B97F4A7C15ULL * (w->seed + 1);
    w->n_mounts = w->scenario->alone ? 1 : 2 + (unsigned)below(w, MOUNTS - 1);
    for (w->now = S; w->now < RUN_END; w->now += TICK) {
        if (w->now < FAULTS_END)
            inject_faults(w);
        store_run(w);
        for (unsigned i = 0; i < w->n_mounts; i++)
            mount_run(w, &w->mounts[i]);
    }
    for (const struct mount *m = w->mounts; m < w->mounts + w->n_mounts; m++) {
        check(w, m->granted_ns > WORK_END - 200 * S, "an application has starved");
        check(w, !m->has_lease && m->app == APP_IDLE, "a mount has not come to an end");
    }
    check(w, !w->object.held, "the lease was not released");
    check(w, !w->scenario->alone || w->requests == 3 * w->grants, "a lone lock costs too much");
    check(w, w->scenario->needs_takeovers || w->scenario->outage_ns || w->takeovers == 0,
          "a lease was left behind");
}

int main(int argc, char **argv)
{
    unsigned seeds = argc > 1 ? (unsigned)strtoul(argv[1], NULL, 10) : 20;
    unsigned first = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : 1;
    static struct world w;
    for (const struct scenario *s = scenarios; s < scenarios + ZC_ARRAY_SIZE(scenarios); s++) {
        unsigned grants = 0, takeovers = 0;
        for (unsigned seed = first; seed < first + seeds; seed++) {
            w = (struct world){.scenario = s, .seed = seed};
            run(&w);
            grants += w.grants;
            takeovers += w.takeovers;
        }
        check(&w, !s->needs_takeovers || takeovers > 0 || seeds < 10, "no lease was taken over");
        printf("%-15s %u grants, %u takeovers\n", s->name, grants, takeovers);
    }
    return 0;
}
