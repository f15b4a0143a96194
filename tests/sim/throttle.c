/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulation of the prefetch throttle: a shuffled first epoch of one mount on one link.
 *
 * Each job runs with the throttle, without prefetch, and with unlimited prefetch. The throttle is
 * judged against the better of the other two. A response waits for the store, and then crosses the
 * link in segments, which queue in the link's buffer. A shaped link is a token bucket that passes
 * small bodies at once, and drops segments when its buffer is full. Prefetch takes a group of files
 * after a few opens, and asks the throttle at the same moments as the engine does.
 *
 *     sim_throttle [FIRST_SEED [SEEDS]]    runs the named jobs and a drawn grid with each seed
 */
#include "data/fetch/throttle.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#define KIB 1024.0
#define GROUP 32U
#define GROUP_OPENS 4U
#define PARALLEL 32U /* prefetches of a mount */
#define POLL_MS 100.0
#define BATCH 32U /* files in a step of the job */
#define PACKET 1448.0
#define TLS_RECORD (16 * KIB)
#define SLICE_MS 2.0 /* for which a busy processor runs the daemon */
#define FILES_MAX 16384U
#define EVENTS_MAX 131072U
#define GRID_CELLS 40U
#define GRID_IDLE_MEAN 1.02 /* limits like job.most */
#define GRID_FULL_MEAN 1.15
#define RUNS 3U /* of each job, whose times are added */
#define PEER_MS 0.5
#define STRAGGLER 30
#define HICCUP_READS 500U
#define RETRANSMIT_MS 200.0

struct job {
    const char *name;
    unsigned readers;
    double kib, latency_ms; /* medians */
    double load;            /* the share of the link that direct reads would need */
    double most;            /* the limit on the time, relative to the better alternative */
    unsigned files;         /* to read; 0: 2,000 */
    unsigned ranks;         /* the mount reads one file in so many; 0: all */
    double sizes, scatter;  /* the sigmas of the log-normal sizes and latencies */
    double buffer_ms;       /* of the link */
    double stream_mb;       /* per second and connection; 0: unlimited */
    double stall_ms;        /* the mean wait for a processor */
    double connect_ms;      /* for which each new connection occupies the daemon */
    double hiccup_ms;       /* for which the store begins no response, once in HICCUP_READS */
    double stragglers;      /* the share of responses that take STRAGGLER times as long to begin */
    double step_ms;         /* computation after each batch */
    double on_peers; /* the share of files that peers have; their prefetch ends without data */
    double later_latency, later_link; /* factors that apply after a quarter of the epoch */
    bool tls;                         /* whole records, and handshakes on new connections */
    bool shaped;                      /* the link is a token bucket that holds half its buffer */
};

enum policy { DIRECT, UNLIMITED, THROTTLED };
enum event_kind { OPEN, SEND, ARRIVE, YIELD, POLL };

struct event {
    double ms;
    uint64_t serial;
    enum event_kind kind;
    struct file *file;
};

struct file {
    double size, sent, arrived, latency_ms;
    bool requested, prefetch, awaited, on_peer;
    struct throttle_download download;
};

struct world {
    struct job job;
    enum policy policy;
    struct fetch_throttle throttle;
    struct file files[FILES_MAX];
    unsigned order[FILES_MAX], queue[FILES_MAX], opens[FILES_MAX / GROUP];
    unsigned opened, read, queued, taken, idle_readers, prefetches, idle_connections;
    double store_from_ms;            /* the end of the store's last hiccup */
    double runs_from_ms;             /* the start of the daemon's current or next time slice */
    struct event events[EVENTS_MAX]; /* a binary heap */
    unsigned events_n;
    uint64_t random, serial;
    double now_ms, link_free_ms, link_rate; /* bytes per millisecond */
};

static double uniform(uint64_t *state)
{
    *state = *state * 6364136223846793005ULL + 1442695040888963407ULL;
    return ((double)(*state >> 32) + 0.5) / 4294967296.0;
}

static double log_normal(uint64_t *state, double sigma)
{
    double radius = sqrt(-2 * log(uniform(state)));
    return exp(sigma * radius * cos(2 * M_PI * uniform(state)));
}

static bool precedes(const struct event *a, const struct event *b)
{
    return a->ms < b->ms || (a->ms == b->ms && a->serial < b->serial);
}

static void schedule(struct world *w, double ms, enum event_kind kind, struct file *f)
{
    struct event e = {ms, w->serial++, kind, f};
    unsigned at = w->events_n++;
    if (at == EVENTS_MAX)
        abort();
    for (; at && precedes(&e, &w->events[(at - 1) / 2]); at = (at - 1) / 2)
        w->events[at] = w->events[(at - 1) / 2];
    w->events[at] = e;
}

static struct event next_event(struct world *w)
{
    struct event first = w->events[0], last = w->events[--w->events_n];
    unsigned at = 0;
    for (unsigned child = 1; child < w->events_n; at = child, child = 2 * at + 1) {
        child += child + 1 < w->events_n && precedes(&w->events[child + 1], &w->events[child]);
        if (precedes(&last, &w->events[child]))
            break;
        w->events[at] = w->events[child];
    }
    w->events[at] = last;
    return first;
}

static int64_t now_ns(const struct world *w)
{
    return ZC_NS_PER_S + (int64_t)(w->now_ms * ZC_NS_PER_MS);
}

/* Returns the earliest time at which the daemon has a processor. */
static double runs_at(struct world *w)
{
    while (w->job.stall_ms > 0 && w->runs_from_ms + SLICE_MS < w->now_ms)
        w->runs_from_ms += SLICE_MS - w->job.stall_ms * log(uniform(&w->random));
    return fmax(w->now_ms, w->runs_from_ms);
}

static double later(const struct world *w, double factor)
{
    return factor > 0 && w->read > w->job.files / 4 ? factor : 1;
}

static void request(struct world *w, struct file *f, bool prefetch)
{
    double wait_ms = f->latency_ms * later(w, w->job.later_latency);
    if (w->idle_connections) {
        w->idle_connections--;
    } else {
        wait_ms += w->job.tls ? 2 * w->job.latency_ms : 0;
        w->runs_from_ms = fmax(w->runs_from_ms, w->now_ms) + w->job.connect_ms;
    }
    f->requested = true;
    f->prefetch = prefetch;
    w->prefetches += prefetch;
    fetch_throttle_begin(&w->throttle, &f->download, prefetch, (uint64_t)f->size, now_ns(w));
    f->download.origin = f->on_peer ? THROTTLE_PEER : THROTTLE_STORE;
    if (f->on_peer)
        schedule(w, w->now_ms + PEER_MS, prefetch ? YIELD : SEND, f);
    else
        schedule(w, w->now_ms + wait_ms, SEND, f);
}

static void prefetch(struct world *w)
{
    int64_t idle_wait_ns = (int64_t)(w->job.latency_ms / 4 * ZC_NS_PER_MS); /* of a lucky HEAD */
    while (w->policy != DIRECT && w->taken < w->queued && w->prefetches < PARALLEL &&
           w->read < w->job.files &&
           (w->policy == UNLIMITED || fetch_throttle_admits(&w->throttle, idle_wait_ns))) {
        struct file *f = &w->files[w->queue[w->taken++]];
        if (!f->requested)
            request(w, f, true);
    }
}

/* Ends a read. A job with steps computes once the whole batch is read. */
static void finish_read(struct world *w)
{
    const double turnaround_ms = 0.1;
    if (++w->read % HICCUP_READS == HICCUP_READS / 10)
        w->store_from_ms = w->now_ms + w->job.hiccup_ms;
    if (w->job.step_ms == 0 || w->read % BATCH) {
        schedule(w, w->now_ms + turnaround_ms, OPEN, NULL);
        return;
    }
    for (w->idle_readers++; w->idle_readers; w->idle_readers--)
        schedule(w, w->now_ms + w->job.step_ms, OPEN, NULL);
}

static void open_next(struct world *w)
{
    if (w->opened == w->job.files || (w->job.step_ms > 0 && w->opened / BATCH > w->read / BATCH)) {
        w->idle_readers++;
        return;
    }
    unsigned number = w->order[w->opened++], group = number / GROUP;
    struct file *f = &w->files[number];
    f->awaited = true;
    if (!f->requested)
        request(w, f, false);
    else if (f->arrived == f->size)
        finish_read(w);
    if (++w->opens[group] != GROUP_OPENS)
        return;
    bool was_idle = w->taken == w->queued;
    for (unsigned i = 0; i < GROUP; i++)
        w->queue[w->queued++] = group * GROUP + i;
    if (was_idle)
        prefetch(w);
}

/* Returns the length of the file's segment at an offset. Large files have long ones, for speed. */
static double segment(const struct world *w, const struct file *f, double offset)
{
    double least = w->job.tls || w->job.shaped ? TLS_RECORD : PACKET;
    double length = fmax(least, floor(w->job.kib * KIB / 16));
    return fmin(length, f->size - offset);
}

/* Queues a segment on the link. The connection sends the next one when the buffer has space. */
static void send_segment(struct world *w, struct file *f)
{
    double bytes = segment(w, f, f->sent), rate = w->link_rate * later(w, w->job.later_link);
    double paced_ms = w->now_ms + (w->job.stream_mb > 0 ? bytes / w->job.stream_mb / 1000 : 0);
    if (w->job.shaped &&
        w->link_free_ms - w->now_ms > w->job.buffer_ms * (0.5 + uniform(&w->random))) {
        schedule(w, w->now_ms + RETRANSMIT_MS, SEND, f);
        return;
    }
    double tokens_ms = w->job.shaped ? w->job.buffer_ms / 2 : 0;
    w->link_free_ms = fmax(w->link_free_ms, w->now_ms - tokens_ms) + bytes / rate;
    schedule(w, fmax(w->link_free_ms, paced_ms), ARRIVE, f);
    f->sent += bytes;
    double ahead_ms = fmin(w->job.buffer_ms, 32 * bytes / rate); /* bounds the events */
    if (f->sent < f->size)
        schedule(w, fmax(paced_ms, w->link_free_ms - ahead_ms), SEND, f);
}

static void receive_segment(struct world *w, struct file *f)
{
    double bytes = segment(w, f, f->arrived);
    f->arrived += bytes;
    fetch_throttle_arrived(&w->throttle, &f->download, (uint64_t)bytes, now_ns(w));
    if (f->arrived < f->size)
        return;
    w->idle_connections++;
    w->prefetches -= f->prefetch;
    if (f->awaited)
        finish_read(w);
    if (f->prefetch)
        prefetch(w);
}

/* Ends the prefetch of a file that a peer has. */
static void yield(struct world *w, struct file *f)
{
    fetch_throttle_end(&w->throttle, &f->download, now_ns(w));
    w->idle_connections++;
    w->prefetches--;
    f->requested = false;
    if (f->awaited)
        request(w, f, false);
    prefetch(w);
}

static void start_mount(struct world *w)
{
    const struct job *job = &w->job;
    unsigned files = (job->files * job->ranks + GROUP - 1) / GROUP * GROUP;
    fetch_throttle_init(&w->throttle);
    for (unsigned i = 0; i < files; i++) {
        double size = fmin(job->kib * KIB * log_normal(&w->random, job->sizes), 8 * KIB * KIB);
        w->files[i].size = ceil(size);
        w->files[i].latency_ms = job->latency_ms * log_normal(&w->random, job->scatter);
        if (job->stragglers > 0 && uniform(&w->random) < job->stragglers)
            w->files[i].latency_ms *= STRAGGLER;
        w->files[i].on_peer = uniform(&w->random) < job->on_peers;
        unsigned other = (unsigned)(uniform(&w->random) * (i + 1));
        w->order[i] = w->order[other];
        w->order[other] = i;
    }
    for (unsigned i = 0; i < job->readers; i++)
        schedule(w, uniform(&w->random) * job->latency_ms, OPEN, NULL);
    schedule(w, uniform(&w->random) * POLL_MS, POLL, NULL);
}

/* Returns the milliseconds in which the job finishes its epoch. */
static double run(const struct job *job, enum policy policy, uint64_t seed)
{
    struct world *w = calloc(1, sizeof(*w));
    if (!w)
        abort();
    w->job = *job;
    w->job.files = job->files ? job->files : 2000;
    w->job.ranks = ZC_MAX(job->ranks, 1U);
    w->policy = policy;
    w->random = seed;
    double size = job->kib * KIB * exp(job->sizes * job->sizes / 2);
    double alone_ms = job->latency_ms + (job->stream_mb > 0 ? size / job->stream_mb / 1000 : 0);
    w->link_rate = job->readers * size / alone_ms / job->load;
    start_mount(w);
    while (w->read < w->job.files) {
        struct event e = next_event(w);
        w->now_ms = e.ms;
        if (e.kind == SEND && e.file->sent == 0 && w->now_ms < w->store_from_ms) {
            schedule(w, w->store_from_ms, SEND, e.file);
        } else if (e.kind == SEND) {
            send_segment(w, e.file);
        } else if (runs_at(w) > w->now_ms) {
            schedule(w, runs_at(w), e.kind, e.file);
        } else if (e.kind == ARRIVE) {
            receive_segment(w, e.file);
        } else if (e.kind == YIELD) {
            yield(w, e.file);
        } else if (e.kind == OPEN) {
            open_next(w);
        } else {
            prefetch(w);
            schedule(w, w->now_ms + POLL_MS, POLL, NULL);
        }
    }
    double ms = w->now_ms;
    fetch_throttle_free(&w->throttle);
    free(w);
    return ms;
}

#define IDLE 0.002 /* a load at which unlimited prefetch is far from filling the link */
static const struct job jobs[] = {
    {"latency", 4, 100, 100, IDLE, 1.1, .scatter = 0.1},
    {"a short epoch", 4, 100, 200, IDLE, 1.03, .files = 400},
    {"a short epoch with TLS", 4, 100, 200, IDLE, 1.03, .files = 400, .tls = true},
    {"one reader", 1, 100, 30, IDLE, 1.1, .scatter = 0.3},
    {"many readers", 64, 100, 30, 0.05, 1.1, .scatter = 0.3},
    {"scattered latencies", 4, 100, 30, IDLE, 1.1, .scatter = 0.7, .tls = true},
    {"mixed sizes", 4, 12, 150, IDLE, 1.1, .sizes = 2.2, .stream_mb = 80},
    {"mixed sizes, near", 4, 100, 20, IDLE, 1.1, .sizes = 1.5, .scatter = 0.3, .stream_mb = 80},
    {"busy processors", 8, 100, 30, IDLE, 1.1, .stall_ms = 20},
    {"slow setup of connections", 8, 100, 30, IDLE, 1.1, .stall_ms = 2, .connect_ms = 10},
    {"very busy processors", 8, 100, 20, IDLE, 1.15, .sizes = 1, .scatter = 0.3, .stall_ms = 60},
    {"short hiccups", 4, 100, 40, IDLE, 1.1, .scatter = 0.1, .hiccup_ms = 150},
    {"long hiccups", 4, 100, 40, IDLE, 1.1, .scatter = 0.3, .hiccup_ms = 2000},
    {"hiccups, many readers", 16, 100, 40, IDLE, 1.1, .scatter = 0.3, .hiccup_ms = 500},
    {"hiccups, slow connections", 4, 1000, 20, IDLE, 1.1, .stream_mb = 80, .hiccup_ms = 500},
    {"stragglers", 4, 100, 40, IDLE, 1.1, .scatter = 0.3, .stragglers = 0.02},
    {"stragglers, slow connections", 8, 1000, 20, IDLE, 1.1, .stream_mb = 80, .stragglers = 0.02},
    {"chunks on slow connections", 4, 6000, 20, 0.05, 1.15, .files = 500, .sizes = 0.3,
     .scatter = 0.3, .stream_mb = 80},
    {"half the files on peers", 4, 100, 100, IDLE, 1.1, .scatter = 0.3, .on_peers = 0.5},
    {"most files on peers", 4, 100, 100, IDLE, 1.25, .stall_ms = 2, .on_peers = 0.9},
    {"latency that grows", 4, 100, 30, IDLE, 1.1, .scatter = 0.3, .later_latency = 5},
    {"a link that becomes free", 4, 100, 30, 4, 0.8, .scatter = 0.3, .later_link = 1000},
    {"steps on a full link", 8, 8, 100, 1.6, 1.15, .files = 1280, .step_ms = 600, .tls = true},
    {"a third of a link", 4, 100, 60, 0.33, 1.1, .sizes = 0.5, .scatter = 0.3, .buffer_ms = 10},
    {"a third of a link, 4 ranks", 2, 100, 60, 0.28, 1.25, .ranks = 4, .sizes = 0.5,
     .buffer_ms = 10},
    {"a full link", 4, 94, 1, 170, 1.25, .ranks = 4, .sizes = 0.5, .buffer_ms = 30},
    {"a full link, briefly", 4, 94, 1, 170, 1.25, 160, .ranks = 4, .sizes = 0.5, .buffer_ms = 30},
    {"a full link, far", 4, 94, 60, 2.8, 1.25, .ranks = 4, .sizes = 0.5, .buffer_ms = 30},
    {"a full link, far, briefly", 4, 94, 60, 2.8, 1.25, 160, .ranks = 4, .sizes = 0.5,
     .buffer_ms = 30},
    {"a link that is just full", 8, 100, 30, 1.2, 1.25, .ranks = 4, .scatter = 0.3, .tls = true},
    {"a link that one reader fills", 1, 100, 1, 40, 1.25, .ranks = 4, .sizes = 0.5},
    {"a link that many readers fill", 64, 100, 30, 4, 1.25, .ranks = 4, .scatter = 0.3},
    {"a link that becomes full", 4, 100, 30, IDLE, 1.25, .ranks = 4, .later_link = IDLE / 4},
    {"a full link, 8 KiB", 4, 8, 1, 13, 1.25, .ranks = 4, .buffer_ms = 30},
    {"a full link, 8 KiB with TLS", 4, 8, 5, 3, 1.25, .ranks = 4, .buffer_ms = 30, .tls = true},
    {"a shaped link, 8 KiB", 4, 8, 1, 34, 1.25, 1000, .ranks = 4, .scatter = 0.3, .buffer_ms = 100,
     .shaped = true},
    /* Retransmissions scatter the downloads' times so widely that the evidence comes and goes. */
    {"a shaped link, short queue", 4, 8, 1, 34, 1.6, 1000, .ranks = 4, .scatter = 0.3,
     .buffer_ms = 30, .shaped = true},
    {"a shaped link, 2 KiB", 8, 2, 2, 8, 1.6, 1000, .ranks = 4, .sizes = 0.5, .scatter = 0.3,
     .buffer_ms = 30, .shaped = true},
    {"a shaped link, far", 4, 8, 20, 3, 1.25, 1000, .ranks = 4, .scatter = 0.3, .buffer_ms = 100,
     .shaped = true},
    {"a shaped link that is idle", 4, 8, 40, IDLE, 1.1, .scatter = 0.3, .buffer_ms = 30,
     .shaped = true},
    {"a full link, chunks", 4, 6000, 20, 4, 1.25, 500, .ranks = 4, .sizes = 0.3, .stream_mb = 80},
    {"a full link, mixed sizes", 4, 30, 20, 4, 1.25, .ranks = 4, .sizes = 1.5, .buffer_ms = 10},
    {"a full link, deep buffers", 4, 100, 20, 8, 1.25, .ranks = 4, .sizes = 0.5, .buffer_ms = 4000},
    {"a full link, busy processors", 4, 100, 30, 6, 1.25, .ranks = 4, .stall_ms = 20},
    {"a full link, hiccups", 4, 100, 30, 6, 1.25, .ranks = 4, .hiccup_ms = 2000},
    {"a full link, stragglers", 4, 100, 30, 6, 1.25, .ranks = 4, .stragglers = 0.02},
    {"a saturated link, long steps", 8, 100, 30, 11, 1.15, .files = 1280, .buffer_ms = 100,
     .step_ms = 1500},
    {"a full link, short steps", 4, 100, 10, 16, 1.25, .ranks = 4, .step_ms = 100},
};

static double pick(uint64_t *random, double a, double b, double c)
{
    return (double[]){a, b, c}[(int)(3 * uniform(random))];
}

/* Draws a job on a link that is either idle or full. */
static struct job draw_job(uint64_t *random, bool full)
{
    struct job job = {.name = full ? "grid, full" : "grid, idle", .most = full ? 1.25 : 1.2};
    job.readers = (unsigned)pick(random, 2, 4, 16);
    job.kib = pick(random, 8, 100, 2000);
    job.latency_ms = pick(random, 20, 60, 200);
    job.load = full ? pick(random, 2, 4, 16) : IDLE;
    job.ranks = full ? 4 : 1;
    job.sizes = pick(random, 0, 0.5, job.kib < 1000 ? 1.5 : 0.5);
    job.scatter = pick(random, 0.05, 0.3, 0.5);
    job.buffer_ms = pick(random, 1, 30, 1000);
    job.stream_mb = pick(random, 0, 80, 80);
    job.stall_ms = pick(random, 0, 0, 20);
    job.step_ms = pick(random, 0, 0, 2) * job.latency_ms;
    job.tls = uniform(random) < 0.5;
    /* A few large files take most of such a link, and a sample may contain none of them. */
    if (full && job.sizes > 1)
        job.most = 1.75;
    return job;
}

/* Adds the time, relative to the better alternative, to *sum. */
static bool passes(const struct job *job, uint64_t seed, double *sum)
{
    double direct = 0, unlimited = 0, throttled = 0;
    for (uint64_t i = seed * RUNS; i < (seed + 1) * RUNS; i++) {
        direct += run(job, DIRECT, i);
        unlimited += run(job, UNLIMITED, i);
        throttled += run(job, THROTTLED, i);
    }
    *sum += throttled / fmin(direct, unlimited);
    bool passed = throttled <= job->most * fmin(direct, unlimited);
    printf("%-32s %.2f of the better; %.2f of direct reads, unlimited %.2f\n", job->name,
           throttled / fmin(direct, unlimited), throttled / direct, unlimited / direct);
    if (!passed)
        printf("  FAILED with seed %llu: %u readers, %g KiB (sigma %g), %g ms (sigma %g), "
               "load %g, buffer %g ms, %g MB/s, stalls %g ms, steps %g ms, TLS %d\n",
               (unsigned long long)seed, job->readers, job->kib, job->sizes, job->latency_ms,
               job->scatter, job->load, job->buffer_ms, job->stream_mb, job->stall_ms, job->step_ms,
               job->tls);
    return passed;
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t seeds = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    unsigned failed = 0;
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        uint64_t random = seed;
        double named = 0, idle = 0, full = 0;
        for (size_t i = 0; i < ZC_ARRAY_SIZE(jobs); i++)
            failed += !passes(&jobs[i], seed, &named);
        for (unsigned i = 0; i < GRID_CELLS; i++) {
            struct job job = draw_job(&random, i % 2);
            failed += !passes(&job, seed, i % 2 ? &full : &idle);
        }
        idle /= GRID_CELLS / 2.0;
        full /= GRID_CELLS / 2.0;
        bool passed = idle <= GRID_IDLE_MEAN && full <= GRID_FULL_MEAN;
        printf("%-32s %.2f on idle links, %.2f on full ones%s\n", "mean of the grid", idle, full,
               passed ? "" : ": FAILED");
        failed += !passed;
    }
    return failed > 0;
}
