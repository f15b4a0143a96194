/* SPDX-License-Identifier: Apache-2.0 */
/* What is tried again, and all wrappers (retry, limit, fault) together, around a source in memory.
 */
#include "backend/layers/move.h"
#include "net/client/net.h"

#include "faulttest.h"
#include "httptest.h"
#include "membackend.h"
#include "unit.h"
#include "wraptest.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

/* ---- retry ---- */

/* Errors for the first requests, in order; then none, or the last for ever. */
struct plan {
    struct zc_fault faults[16];
    unsigned n;
    bool for_ever;
    uint64_t storm; /* the last for so many requests */
};

static struct zc_fault plan_next(void *user, uint64_t n, enum zc_op op, const char *path)
{
    struct plan *p = user;
    if (p->n && (n < p->n || n < p->storm || p->for_ever))
        return p->faults[ZC_MIN(n, (uint64_t)p->n - 1)];
    return (struct zc_fault){0};
}

struct fixture {
    struct zc_net *net;
    struct zc_backend *mem, *be;
    struct plan plan;
};

static void fixture_init(struct fixture *f, const struct zc_retry_config *cfg)
{
    struct zc_net_config net = {.loops = 2};
    struct zc_backend *fault;
    assert_int_equal(zc_net_new(&net, &f->net), 0);
    f->mem = mem_new();
    assert_int_equal(zc_fault_new(f->mem, f->net, plan_next, &f->plan, &fault), 0);
    assert_int_equal(zc_retry_new(fault, f->net, cfg, &f->be), 0);
}

static void fixture_free(struct fixture *f)
{
    zc_backend_free(f->be);
    zc_net_free(f->net);
}

static const struct zc_retry_config quick = {.attempts = 4,
                                             .base_ns = ZC_NS_PER_MS,
                                             .cap_ns = 4 * ZC_NS_PER_MS,
                                             .deadline_ns = 10 * ZC_NS_PER_S};

static int one_get(struct fixture *f, uint64_t size, uint64_t off, uint64_t len, uint64_t *got)
{
    struct wt_get *g = wt_get_new("a", size, off, len, ZC_PRIO_DEMAND);
    zc_backend_submit(f->be, &g->req);
    int r = wt_get_wait(g);
    if (got)
        *got = g->got;
    if (r < 0 && r != -ECANCELED)
        assert_true(g->req.err.text[0]);
    wt_get_free(g);
    return r;
}

static void get_goes_on_where_it_ended(void **state)
{
    struct fixture f = {.plan = {.faults = {{.err = -ECONNRESET, .after = 1500},
                                            {.err = -EAGAIN},
                                            {.err = -ETIMEDOUT, .after = 1},
                                            {.err = -EBADMSG, .after = 3000}},
                                 .n = 4}};
    uint64_t got;
    fixture_init(&f, &quick);
    assert_int_equal(one_get(&f, 10000, 100, 9000, &got), 0);
    assert_int_equal(got, 9000);
    assert_int_equal(f.be->stats->retries, 4);
    assert_int_equal(f.be->stats->errors, 0);
    fixture_free(&f);
}

static void what_cannot_succeed_is_not_tried_again(void **state)
{
    static const int errors[] = {-EACCES, -ENOENT, -ESTALE, -EIO,
                                 -EPROTO, -EISDIR, -ENOMEM, -ECANCELED};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(errors); i++) {
        struct fixture f = {.plan = {.faults = {{.err = errors[i]}}, .n = 1}};
        fixture_init(&f, &quick);
        assert_int_equal(one_get(&f, 1000, 0, 1000, NULL), errors[i]);
        assert_int_equal(f.be->stats->retries, 0);
        fixture_free(&f);
    }
}

static void attempts_end(void **state)
{
    static const int errors[] = {-EAGAIN, -ETIMEDOUT, -ECONNRESET, -EBADMSG};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(errors); i++) {
        struct fixture f = {.plan = {.faults = {{.err = errors[i]}}, .n = 1, .for_ever = true}};
        fixture_init(&f, &quick);
        assert_int_equal(one_get(&f, 1000, 0, 1000, NULL), errors[i]);
        assert_int_equal(f.be->stats->retries, 3);
        assert_int_equal(f.be->stats->errors, 1);
        fixture_free(&f);
    }
}

/* Pauses are random: one of several requests has one that is longer than all pauses would be without
   a number. */
static void few_attempts_take_their_time(void **state)
{
    static const struct zc_retry_config few = {.attempts = 3};
    struct fixture f = {.plan = {.faults = {{.err = -EAGAIN}}, .n = 1, .for_ever = true}};
    struct wt_get *g[16];
    int64_t began = zc_now_ns();
    fixture_init(&f, &few);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(g); i++) {
        g[i] = wt_get_new("a", 1000, 0, 1000, ZC_PRIO_DEMAND);
        zc_backend_submit(f.be, &g[i]->req);
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(g); i++) {
        assert_int_equal(wt_get_wait(g[i]), -EAGAIN);
        wt_get_free(g[i]);
    }
    assert_true(zc_now_ns() - began > 300 * ZC_NS_PER_MS);
    fixture_free(&f);
}

static void progress_counts_anew(void **state)
{
    struct fixture f = {
        .plan = {.faults = {{.err = -ECONNRESET, .after = 10}}, .n = 1, .for_ever = true}};
    uint64_t got;
    fixture_init(&f, &quick);
    assert_int_equal(one_get(&f, 1000, 0, 200, &got), 0);
    assert_int_equal(got, 200);
    assert_int_equal(f.be->stats->retries, 19);
    fixture_free(&f);
}

static void nobody_there_is_waited_for(void **state)
{
    struct zc_retry_config cfg = quick;
    struct fixture f = {.plan = {.faults = {{.err = -ECONNREFUSED}}, .n = 1, .for_ever = true}};
    cfg.deadline_ns = 300 * ZC_NS_PER_MS;
    fixture_init(&f, &cfg);
    int64_t t = zc_now_ns();
    assert_int_equal(one_get(&f, 1000, 0, 1000, NULL), -ECONNREFUSED);
    t = zc_now_ns() - t;
    assert_true(t > 200 * ZC_NS_PER_MS && t < 5 * ZC_NS_PER_S);
    assert_true(f.be->stats->retries > cfg.attempts);
    fixture_free(&f);
}

/* Of what was asked for for later: his time begins when he comes. */
static void who_comes_late_has_his_own_time(void **state)
{
    struct zc_retry_config cfg = quick;
    struct fixture f = {.plan = {.faults = {{.err = -ECONNREFUSED}}, .n = 1, .for_ever = true}};
    cfg.deadline_ns = 600 * ZC_NS_PER_MS;
    fixture_init(&f, &cfg);
    struct wt_get *g = wt_get_new("a", 1000, 0, 1000, ZC_PRIO_AHEAD);
    zc_backend_submit(f.be, &g->req);
    nanosleep(&(struct timespec){.tv_nsec = 200 * ZC_NS_PER_MS}, NULL);
    int64_t t = zc_now_ns();
    zc_backend_promote(f.be, &g->req);
    assert_int_equal(wt_get_wait(g), -ECONNREFUSED);
    assert_true(zc_now_ns() - t > 500 * ZC_NS_PER_MS);
    wt_get_free(g);
    fixture_free(&f);
}

static void a_deadline_is_a_deadline(void **state)
{
    struct fixture f = {.plan = {.faults = {{.err = -EHOSTUNREACH}}, .n = 1, .for_ever = true}};
    fixture_init(&f, &quick);
    struct wt_get *g = wt_get_new("a", 1000, 0, 1000, ZC_PRIO_DEMAND);
    int64_t t = zc_now_ns();
    g->req.deadline_ns = t + ZC_NS_PER_S;
    zc_backend_submit(f.be, &g->req);
    assert_int_equal(wt_get_wait(g), -EHOSTUNREACH);
    assert_true(zc_now_ns() - t < 9 * ZC_NS_PER_S);
    wt_get_free(g);
    g = wt_get_new("a", 1000, 0, 1000, ZC_PRIO_DEMAND);
    g->req.deadline_ns = zc_now_ns() - 1;
    zc_backend_submit(f.be, &g->req);
    assert_int_equal(wt_get_wait(g), -ETIMEDOUT);
    wt_get_free(g);
    fixture_free(&f);
}

/* A store that says "later" for longer than ten attempts take is waited for, and no longer. */
static void later_is_waited_for(void **state)
{
    struct zc_retry_config cfg = {
        .base_ns = ZC_NS_PER_MS, .cap_ns = 4 * ZC_NS_PER_MS, .deadline_ns = 60 * ZC_NS_PER_S};
    struct fixture f = {.plan = {.faults = {{.err = -EAGAIN}}, .n = 1, .storm = 40}};
    fixture_init(&f, &cfg);
    assert_int_equal(one_get(&f, 1000, 0, 1000, NULL), 0);
    assert_int_equal(f.be->stats->retries, 40);
    fixture_free(&f);

    f.plan = (struct plan){.faults = {{.err = -EAGAIN}}, .n = 1, .for_ever = true};
    cfg.deadline_ns = ZC_NS_PER_S;
    fixture_init(&f, &cfg);
    int64_t t = zc_now_ns();
    assert_int_equal(one_get(&f, 1000, 0, 1000, NULL), -EAGAIN);
    t = zc_now_ns() - t;
    assert_true(t > 900 * ZC_NS_PER_MS && t < 10 * ZC_NS_PER_S);
    assert_true(f.be->stats->retries > 10);
    fixture_free(&f);
}

/* No back-off, however long it is by then, gives away what is left of the time. */
static void back_off_ends_with_the_deadline(void **state)
{
    static const struct zc_retry_config cfg = {.base_ns = 20 * ZC_NS_PER_MS,
                                               .cap_ns = 1000 * ZC_NS_PER_S,
                                               .deadline_ns = 400 * ZC_NS_PER_MS};
    for (int i = 0; i < 4; i++) {
        struct fixture f = {.plan = {.faults = {{.err = -EAGAIN}}, .n = 1, .for_ever = true}};
        fixture_init(&f, &cfg);
        int64_t t = zc_now_ns();
        assert_int_equal(one_get(&f, 1000, 0, 1000, NULL), -EAGAIN);
        t = zc_now_ns() - t;
        assert_true(t >= 380 * ZC_NS_PER_MS && t < 5 * ZC_NS_PER_S);
        fixture_free(&f);
    }
}

static void nonsense_is_not_waited_for(void **state)
{
    static const struct zc_retry_config cfg = {.base_ns = ZC_NS_PER_MS, .cap_ns = 4 * ZC_NS_PER_MS};
    struct fixture f = {.plan = {.faults = {{.err = -EBADMSG}}, .n = 1, .for_ever = true}};
    fixture_init(&f, &cfg);
    assert_int_equal(one_get(&f, 1000, 0, 1000, NULL), -EBADMSG);
    assert_int_equal(f.be->stats->retries, 9);
    fixture_free(&f);
}

/* A source that answers nothing: it ends what has stood still for as long as the request says. */
struct mute {
    struct zc_backend be;
    struct zc_backend_stats stats;
    int64_t stall_ns[4]; /* of the first attempts */
    unsigned n;
    uint64_t give; /* bytes at first */
};

static void mute_submit(struct zc_backend *be, struct zc_req *req)
{
    struct mute *m = zc_container_of(be, struct mute, be);
    unsigned char buf[64];
    if (m->n < ZC_ARRAY_SIZE(m->stall_ns))
        m->stall_ns[m->n] = req->stall_ns;
    assert_int_equal(req->deadline_ns, 0);
    if (m->n++ == 0 && m->give) {
        ht_fill(buf, req->off, m->give);
        req->data(req, buf, m->give);
    }
    usleep((useconds_t)(ZC_MIN(req->stall_ns, 50 * ZC_NS_PER_MS) / 1000) + 1);
    zc_error_set(&req->err, -ETIMEDOUT, "silence");
    req->done(req, -ETIMEDOUT);
}

static void mute_free(struct zc_backend *be)
{
}

static const struct zc_backend_ops mute_ops = {.submit = mute_submit, .free = mute_free};

/* Every attempt, the first one too, is told how long it may stand still: what is left. */
static void silence_ends_in_time(void **state)
{
    struct zc_retry_config cfg = {.base_ns = ZC_NS_PER_MS, .deadline_ns = ZC_NS_PER_S};
    for (uint64_t give = 0; give <= 10; give += 10) {
        struct mute m = {.give = give};
        struct zc_net_config net_cfg = {.loops = 1};
        struct zc_net *net;
        struct zc_backend *be;
        m.be = (struct zc_backend){.ops = &mute_ops, .url = "mute:", .stats = &m.stats};
        assert_int_equal(zc_net_new(&net_cfg, &net), 0);
        assert_int_equal(zc_retry_new(&m.be, net, &cfg, &be), 0);
        struct wt_get *g = wt_get_new("a", 1000, 0, 1000, ZC_PRIO_DEMAND);
        int64_t t = zc_now_ns();
        zc_backend_submit(be, &g->req);
        assert_int_equal(wt_get_wait(g), -ETIMEDOUT);
        t = zc_now_ns() - t;
        assert_true(t >= cfg.deadline_ns - 10 * ZC_NS_PER_MS && t < 5 * ZC_NS_PER_S);
        assert_int_equal(g->got, give);
        assert_true(m.stall_ns[0] > 0 && m.stall_ns[0] <= cfg.deadline_ns);
        assert_true(m.n > 1);
        assert_true(m.stall_ns[1] <= cfg.deadline_ns - 40 * ZC_NS_PER_MS);
        wt_get_free(g);
        zc_backend_free(be);
        zc_net_free(net);
    }
}

static void the_callers_own_error_goes_up(void **state)
{
    struct fixture f = {0};
    fixture_init(&f, &quick);
    struct wt_get *g = wt_get_new("a", 5000, 0, 5000, ZC_PRIO_DEMAND);
    g->stop_with = -EAGAIN;
    zc_backend_submit(f.be, &g->req);
    assert_int_equal(wt_get_wait(g), -EAGAIN);
    assert_int_equal(f.be->stats->retries, 0);
    wt_get_free(g);
    fixture_free(&f);
}

static void cancel_ends_the_back_off(void **state)
{
    static const struct zc_retry_config slow = {.base_ns = 100 * ZC_NS_PER_S,
                                                .cap_ns = 100 * ZC_NS_PER_S,
                                                .deadline_ns = 1000 * ZC_NS_PER_S};
    struct fixture f = {.plan = {.faults = {{.err = -EAGAIN}}, .n = 1, .for_ever = true}};
    fixture_init(&f, &slow);
    struct wt_get *g = wt_get_new("a", 1000, 0, 1000, ZC_PRIO_DEMAND),
                  *left = wt_get_new("b", 1, 0, 1, ZC_PRIO_DEMAND);
    int64_t t = zc_now_ns();
    zc_backend_submit(f.be, &g->req);
    zc_backend_submit(f.be, &left->req);
    usleep(20000);
    assert_false(wt_get_ended(g));
    zc_backend_cancel(f.be, &g->req);
    assert_int_equal(wt_get_wait(g), -ECANCELED);
    assert_true(zc_now_ns() - t < 60 * ZC_NS_PER_S);
    wt_get_free(g);
    /* The end of the network ends it too. */
    zc_net_free(f.net);
    assert_int_equal(wt_get_wait(left), -ECANCELED);
    wt_get_free(left);
    zc_backend_free(f.be);
}

static void cancel_before_submission(void **state)
{
    struct fixture f = {0};
    fixture_init(&f, &quick);
    struct wt_get *g = wt_get_new("a", 1000, 0, 1000, ZC_PRIO_DEMAND);
    zc_backend_cancel(f.be, &g->req);
    zc_backend_submit(f.be, &g->req);
    assert_int_equal(wt_get_wait(g), -ECANCELED);
    assert_int_equal(mem_requests(f.mem), 0);
    wt_get_free(g);
    fixture_free(&f);
}

struct answer {
    struct zc_req req;
    _Atomic int ended, err, n;
};

static void on_answer(struct zc_req *req, int err)
{
    struct answer *a = zc_container_of(req, struct answer, req);
    a->err = err;
    a->n = req->op == ZC_OP_LIST ? (int)req->result.n : strcmp(req->result.attr.version, "v") == 0;
    a->ended = 1;
}

static void lists_and_stats_are_tried_again(void **state)
{
    static const enum zc_op ops[] = {ZC_OP_LIST, ZC_OP_STAT};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ops); i++) {
        struct fixture f = {.plan = {.faults = {{.err = -EAGAIN}, {.err = -EAGAIN}}, .n = 2}};
        struct answer a = {.req = {.op = ops[i], .path = "d", .done = on_answer}};
        fixture_init(&f, &quick);
        zc_backend_submit(f.be, &a.req);
        while (!a.ended)
            usleep(1000);
        assert_int_equal(a.err, 0);
        assert_int_equal(a.n, 1);
        assert_int_equal(f.be->stats->retries, 2);
        fixture_free(&f);
    }
}

/* ---- all of it ---- */

static void right_bytes_by_chance(void **state)
{
    static const int errors[] = {-EAGAIN, -ECONNRESET, -ETIMEDOUT, -ECONNREFUSED, -EBADMSG};
    struct zc_fault_chance chance = {.seed = 42,
                                     .per_mille = 300,
                                     .errors = errors,
                                     .n_errors = 5,
                                     .after_max = 3000,
                                     .delay_max_ns = ZC_NS_PER_MS};
    struct zc_retry_config cfg = quick;
    struct zc_net_config net_cfg = {.loops = 2};
    struct zc_net *net;
    struct zc_backend *mem = mem_new(), *fault, *limit, *be;
    struct wt_get *g[400];
    unsigned cancelled = 0;
    cfg.attempts = 20;
    assert_int_equal(zc_net_new(&net_cfg, &net), 0);
    assert_int_equal(zc_fault_new(mem, net, zc_fault_by_chance, &chance, &fault), 0);
    assert_int_equal(zc_limit_new(fault, net, 16, &limit), 0);
    assert_int_equal(zc_retry_new(limit, net, &cfg, &be), 0);
    for (int i = 0; i < 400; i++) {
        g[i] = wt_get_new("a", 20000, (uint64_t)i * 7, 10000, (enum zc_prio)(i % ZC_PRIO_N));
        zc_backend_submit(be, &g[i]->req);
        if (i % 50 == 49) {
            pthread_mutex_lock(&g[i - 20]->lock);
            if (!g[i - 20]->ended)
                zc_backend_cancel(be, &g[i - 20]->req);
            pthread_mutex_unlock(&g[i - 20]->lock);
        }
    }
    for (int i = 0; i < 400; i++) {
        int r = wt_get_wait(g[i]);
        if (r == -ECANCELED && i % 50 == 29) {
            cancelled++;
        } else {
            assert_int_equal(r, 0);
            assert_int_equal(g[i]->got, 10000);
        }
        wt_get_free(g[i]);
    }
    print_message("%u cancelled, %llu retries\n", cancelled,
                  (unsigned long long)be->stats->retries);
    assert_true(be->stats->retries > 100);
    zc_backend_free(be);
    zc_net_free(net);
}

static void chance_is_the_seeds(void **state)
{
    static const int errors[] = {-EAGAIN, -ECONNRESET};
    struct zc_fault_chance a = {.seed = 7,
                                .per_mille = 100,
                                .errors = errors,
                                .n_errors = 2,
                                .after_max = 50},
                           b = a;
    unsigned failed = 0;
    b.seed = 8;
    unsigned differ = 0;
    for (uint64_t n = 0; n < 10000; n++) {
        struct zc_fault f = zc_fault_by_chance(&a, n, ZC_OP_GET, ""),
                        g = zc_fault_by_chance(&a, n, ZC_OP_GET, ""),
                        h = zc_fault_by_chance(&b, n, ZC_OP_GET, "");
        assert_true(f.err == g.err && f.after == g.after && f.delay_ns == g.delay_ns);
        failed += f.err != 0;
        differ += f.err != h.err;
    }
    assert_in_range(failed, 800, 1200);
    assert_true(differ > 1000);
}

/* ---- moves ---- */

#define TURNS 20000u

/* The last two answers to the requests of a step come at one moment, on two loops. */
struct step {
    struct move_layer layer;
    struct move m;
    struct move_each each;
    _Atomic unsigned turn, answered, ends;
};

static void step_one(struct move_each *e, size_t i)
{
}

static void step_all(struct move_each *e)
{
    atomic_fetch_add(&zc_container_of(e, struct step, each)->ends, 1);
}

/* Spins, so that both threads go on at one moment; but not while the other one waits for a processor. */
static void step_await(_Atomic unsigned *count, unsigned turn)
{
    for (unsigned spins = 0; atomic_load(count) < turn; spins++) {
        if (spins > 2000)
            usleep(1);
    }
}

static void *step_answer(void *arg)
{
    struct step *s = arg;
    for (unsigned turn = 1; turn <= TURNS; turn++) {
        step_await(&s->turn, turn);
        move_each_done(&s->each, 0);
        atomic_fetch_add(&s->answered, 1);
    }
    return NULL;
}

static void step_ends_once(void **state)
{
    struct step s = {.layer.layer.lock = PTHREAD_MUTEX_INITIALIZER};
    pthread_t other;
    unsigned wrong = 0;
    s.m.base.layer = &s.layer.layer;
    zc_list_init(&s.m.link);
    assert_int_equal(pthread_create(&other, NULL, step_answer, &s), 0);
    for (unsigned turn = 1; turn <= TURNS; turn++) {
        s.each = (struct move_each){.m = &s.m, .n = 2, .one = step_one, .all = step_all};
        atomic_store(&s.ends, 0);
        move_each(&s.each);
        atomic_store(&s.turn, turn);
        move_each_done(&s.each, 0);
        step_await(&s.answered, turn);
        wrong += atomic_load(&s.ends) != 1;
    }
    pthread_join(other, NULL);
    assert_int_equal(wrong, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(get_goes_on_where_it_ended),
        cmocka_unit_test(what_cannot_succeed_is_not_tried_again),
        cmocka_unit_test(attempts_end),
        cmocka_unit_test(few_attempts_take_their_time),
        cmocka_unit_test(progress_counts_anew),
        cmocka_unit_test(nobody_there_is_waited_for),
        cmocka_unit_test(who_comes_late_has_his_own_time),
        cmocka_unit_test(a_deadline_is_a_deadline),
        cmocka_unit_test(later_is_waited_for),
        cmocka_unit_test(back_off_ends_with_the_deadline),
        cmocka_unit_test(nonsense_is_not_waited_for),
        cmocka_unit_test(silence_ends_in_time),
        cmocka_unit_test(the_callers_own_error_goes_up),
        cmocka_unit_test(cancel_ends_the_back_off),
        cmocka_unit_test(cancel_before_submission),
        cmocka_unit_test(lists_and_stats_are_tried_again),
        cmocka_unit_test(right_bytes_by_chance),
        cmocka_unit_test(chance_is_the_seeds),
        cmocka_unit_test(step_ends_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
