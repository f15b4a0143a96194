/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the limit layer above a store with separate rate limits for reads and writes, in virtual
 * time. */
#include "backend/layers/layers.h"
#include "unit.h"

#include <errno.h>
#include <stdlib.h>

#define CONNECTIONS 256U
#define TICK_NS (20 * ZC_NS_PER_MS) /* the store's round trip */
#define TICKS 300U
#define ANY_RATE CONNECTIONS

static int64_t now_ns = ZC_NS_PER_S;

/* Replaces the clock of the layer. No two calls return the same time. */
int clock_gettime(clockid_t id, struct timespec *now)
{
    now_ns++;
    *now = (struct timespec){now_ns / ZC_NS_PER_S, now_ns % ZC_NS_PER_S};
    return 0;
}

/* Clients that each send their next request as soon as the last one has ended. */
struct job {
    enum zc_op op;
    enum zc_prio prio;
    unsigned clients;
    unsigned answered, refused;
    struct zc_backend *be; /* NULL once the job stops */
    struct zc_req *requests;
};

struct store {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct bucket {
        unsigned rate, tokens; /* requests per tick, with bursts of a dozen ticks */
    } reads, writes;
    unsigned seed, n;
    struct zc_req *held[CONNECTIONS];
};

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    struct store *s = zc_container_of(be, struct store, be);
    s->held[s->n++] = req;
}

static void store_free(struct zc_backend *be)
{
}

static void bucket_fill(struct bucket *b)
{
    b->tokens = ZC_MIN(b->tokens + b->rate, 12 * b->rate);
}

/* Responds to the requests of the last tick, in random order. */
static void store_tick(struct store *s)
{
    struct zc_req *due[CONNECTIONS];
    unsigned n = s->n;
    for (unsigned i = 0; i < n; i++)
        due[i] = s->held[i];
    s->n = 0;
    now_ns += TICK_NS;
    bucket_fill(&s->reads);
    bucket_fill(&s->writes);
    while (n) {
        unsigned i = (unsigned)rand_r(&s->seed) % n;
        struct zc_req *req = due[i];
        due[i] = due[--n];
        struct bucket *b = req->op < ZC_OP_WRITES ? &s->reads : &s->writes;
        bool admitted = b->tokens > 0;
        b->tokens -= admitted;
        zc_silence_note(&req->silence, TICK_NS, 15 * ZC_NS_PER_S);
        req->done(req, admitted ? 0 : -EAGAIN);
    }
}

static void job_done(struct zc_req *req, int err);

static int job_data(struct zc_req *req, const void *p, size_t n)
{
    return 0;
}

static void job_send(struct job *job, struct zc_req *req)
{
    *req = (struct zc_req){.op = job->op,
                           .prio = job->prio,
                           .path = "f",
                           .version = "v",
                           .len = 1,
                           .size = 1,
                           .upload = "u",
                           .source = job->op == ZC_OP_COPY ? "s" : NULL,
                           .data = job_data,
                           .done = job_done,
                           .user = job};
    zc_backend_submit(job->be, req);
}

static void job_done(struct zc_req *req, int err)
{
    struct job *job = req->user;
    if (!job->be)
        return;
    assert_true(err == 0 || err == -EAGAIN);
    job->answered += err == 0;
    job->refused += err == -EAGAIN;
    job_send(job, req);
}

/* Runs two jobs together for TICKS. */
static void run(struct job jobs[2], unsigned read_rate, unsigned write_rate)
{
    static const struct zc_backend_ops ops = {.submit = store_submit, .free = store_free};
    struct store s = {.be = {.ops = &ops, .url = "store:", .stats = &s.stats},
                      .reads.rate = read_rate,
                      .writes.rate = write_rate};
    struct zc_backend *be;
    assert_int_equal(zc_limit_new(&s.be, NULL, CONNECTIONS, &be), 0);
    for (struct job *job = jobs; job < jobs + 2; job++) {
        job->be = be;
        job->requests = calloc(job->clients, sizeof(*job->requests));
        for (unsigned i = 0; i < job->clients; i++)
            job_send(job, &job->requests[i]);
    }
    for (unsigned i = 0; i < TICKS; i++)
        store_tick(&s);
    jobs[0].be = jobs[1].be = NULL;
    while (s.n)
        store_tick(&s);
    free(jobs[0].requests);
    free(jobs[1].requests);
    zc_backend_free(be);
}

static const enum zc_op reads[] = {ZC_OP_GET, ZC_OP_STAT, ZC_OP_LIST},
                        writes[] = {ZC_OP_PUT, ZC_OP_PART, ZC_OP_COPY, ZC_OP_REMOVE};
static const enum zc_prio prios[] = {ZC_PRIO_DEMAND, ZC_PRIO_WARM};

static void check_independent(enum zc_op throttled, enum zc_op other)
{
    const unsigned rate = 5, clients = 16;
    for (size_t i = 0; i < 4; i++) {
        struct job jobs[] = {{throttled, prios[i / 2], 64}, {other, prios[i % 2], clients}};
        bool writes_throttled = throttled >= ZC_OP_WRITES;
        run(jobs, writes_throttled ? ANY_RATE : rate, writes_throttled ? rate : ANY_RATE);
        if (jobs[1].answered < TICKS * clients / 10 * 9)
            fail_msg("case %zu: operation %d had %u of %u answers beside the throttled %d", i,
                     other, jobs[1].answered, TICKS * clients, throttled);
        assert_in_range(jobs[0].refused, 1, jobs[0].answered / 8);
        assert_true(jobs[0].answered >= TICKS * rate / 10 * 8);
    }
}

static void throttled_writes_leave_reads_their_rate_and_the_reverse(void **state)
{
    for (size_t r = 0; r < ZC_ARRAY_SIZE(reads); r++) {
        for (size_t w = 0; w < ZC_ARRAY_SIZE(writes); w++) {
            check_independent(writes[w], reads[r]);
            check_independent(reads[r], writes[w]);
        }
    }
}

static void warming_leaves_a_shared_rate_limit_to_applications(void **state)
{
    static const unsigned rates[] = {5, 20, 100};
    const unsigned clients = 8;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(reads) * ZC_ARRAY_SIZE(rates); i++) {
        unsigned rate = rates[i % ZC_ARRAY_SIZE(rates)];
        struct job jobs[] = {{ZC_OP_GET, ZC_PRIO_WARM, CONNECTIONS},
                             {reads[i / ZC_ARRAY_SIZE(rates)], ZC_PRIO_DEMAND, clients}};
        run(jobs, rate, ANY_RATE);
        unsigned answered = jobs[0].answered + jobs[1].answered;
        if (jobs[1].answered < TICKS * ZC_MIN(rate, clients) / 4 * 3 ||
            answered < TICKS * rate / 10 * 8)
            fail_msg("case %zu: %u answers, %u for the application", i, answered, jobs[1].answered);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(throttled_writes_leave_reads_their_rate_and_the_reverse),
        cmocka_unit_test(warming_leaves_a_shared_rate_limit_to_applications),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
