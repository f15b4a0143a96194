/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the prefetch throttle on a simulated path. Each download waits for the store, and then shares
 * the link equally with the others. Readers and prefetch always have a further file. */
#include "data/fetch/throttle.h"
#include "unit.h"

#define STEP_NS INT64_C(250000) /* a download wastes the rest of its last step */
#define SLOTS 128
#define PREFETCH_MAX 32U
#define FILE_BYTES 100000

struct path {
    unsigned readers;
    double latency_ms, mbit;
    double setup_ms; /* added to the first downloads, as for TLS handshakes */
    bool large;      /* the readers' files are a hundred times as large */
};

struct download {
    bool active, prefetch;
    int64_t first_byte_ns;
    uint64_t left;
    struct throttle_download counted;
};

struct model {
    struct fetch_throttle throttle;
    struct download slots[SLOTS];
    unsigned in_flight[2], started;
    uint64_t bytes[2], random[2]; /* the readers draw the same files with and without prefetch */
    int64_t now_ns;
};

/* Returns a factor between 0.25 and 2.5, with a mean of 1. */
static double model_scatter(uint64_t *random)
{
    *random = *random * 6364136223846793005ULL + 1442695040888963407ULL;
    double uniform = (double)(*random >> 40) / (double)(1 << 24);
    return 0.25 + 2.25 * uniform * uniform;
}

static int64_t idle_wait_ns(const struct path *path)
{
    return (int64_t)(path->latency_ms * 0.25e6);
}

static void model_start(struct model *m, const struct path *path, bool prefetch)
{
    struct download *d = m->slots;
    while (d->active)
        d++;
    double ms = path->latency_ms * model_scatter(&m->random[prefetch]);
    ms += m->started++ < path->readers ? path->setup_ms : 0;
    *d = (struct download){.active = true,
                           .prefetch = prefetch,
                           .first_byte_ns = m->now_ns + (int64_t)(ms * 1e6),
                           .left = (uint64_t)(FILE_BYTES * model_scatter(&m->random[prefetch]))};
    if (!prefetch && path->large)
        d->left *= 100;
    m->in_flight[prefetch]++;
    fetch_throttle_begin(&m->throttle, &d->counted, prefetch, d->left, m->now_ns);
}

static void model_transfer(struct model *m, const struct path *path)
{
    unsigned receiving = 0;
    for (const struct download *d = m->slots; d < m->slots + SLOTS; d++)
        receiving += d->active && d->first_byte_ns < m->now_ns;
    for (struct download *d = m->slots; receiving && d < m->slots + SLOTS; d++) {
        if (!d->active || d->first_byte_ns >= m->now_ns)
            continue;
        uint64_t bytes = ZC_MIN(d->left, (uint64_t)(path->mbit / 8000 * STEP_NS / receiving));
        d->left -= bytes;
        m->bytes[d->prefetch] += bytes;
        fetch_throttle_arrived(&m->throttle, &d->counted, bytes, m->now_ns);
        d->active = d->left > 0;
        m->in_flight[d->prefetch] -= !d->active;
    }
}

/* Runs for so many seconds, and counts only their bytes. Prefetch begins after the first files. */
static void model_run(struct model *m, const struct path *path, unsigned seconds, bool prefetches)
{
    m->bytes[0] = m->bytes[1] = 0;
    for (int64_t end_ns = m->now_ns + seconds * ZC_NS_PER_S; m->now_ns < end_ns;) {
        while (m->in_flight[0] < path->readers)
            model_start(m, path, false);
        while (prefetches && m->started >= 2 * path->readers && m->in_flight[1] < PREFETCH_MAX &&
               fetch_throttle_admits(&m->throttle, idle_wait_ns(path)))
            model_start(m, path, true);
        m->now_ns += STEP_NS;
        model_transfer(m, path);
    }
}

/* Returns true if the throttle admits as many prefetches as the engine has slots. */
static bool fills_its_slots(struct model *m, const struct path *path)
{
    while (m->in_flight[1] < PREFETCH_MAX &&
           fetch_throttle_admits(&m->throttle, idle_wait_ns(path)))
        model_start(m, path, true);
    return m->in_flight[1] == PREFETCH_MAX;
}

static void model_init(struct model *m, uint64_t seed)
{
    *m = (struct model){.random = {seed, ~seed}, .now_ns = ZC_NS_PER_S};
    fetch_throttle_init(&m->throttle);
}

static const struct path full = {4, 1, 20}, distant = {4, 30, 10000},
                         model = {4, 30, 10000, .large = true};

static const struct scenario {
    const char *name;
    const struct path *before; /* the path of an earlier phase, if any */
    struct path path;
    /* The least bytes for the readers, and in all, relative to those without prefetch. */
    double readers, total;
    double prefetched; /* likewise for prefetch */
} scenarios[] = {
    {"a full link", NULL, {4, 1, 20}, 0.85, 0.95},
    {"a full link to a distant store", NULL, {4, 60, 20}, 0.85, 0.95},
    {"a full link after slow handshakes", NULL, {4, 1, 20, 1000}, 0.8, 0.95},
    {"a link that one reader fills", NULL, {1, 1, 20}, 0.75, 0.95},
    {"a link that many readers fill", NULL, {64, 30, 400}, 0.85, 0.95},
    {"a link that has become full", &distant, {4, 30, 20}, 0.6, 0.95},
    {"the last reader of a full link", &full, {1, 1, 20}, 0.75, 0.95},
    {"a link that is a third full", NULL, {4, 60, 160}, 0.35, 2.4},
    {"latency", NULL, {4, 30, 10000}, 0.9, 8},
    {"latency with one reader", NULL, {1, 30, 10000}, 0.9, 25},
    {"latency with many readers", NULL, {64, 30, 100000}, 0.9, 1.35},
    {"latency after a full link", &full, {4, 30, 10000}, 0.9, 7},
    {"latency with fewer readers", &distant, {1, 30, 10000}, 0.85, 25},
    {"small files after a model", &model, {4, 300, 10000}, 0.75, 3.5},
    {"small files beside a scan", NULL, {4, 30, 10000, .large = true}, 0.85, 0.85, 0.025},
    {"latency that has grown", &distant, {4, 150, 10000}, 0.85, 3},
    {"no readers", NULL, {0, 30, 10000}},
};

static void run_scenario(const struct scenario *sc, uint64_t seed)
{
    struct model with, without;
    model_init(&with, seed);
    model_init(&without, seed);
    if (sc->before)
        model_run(&with, sc->before, 5, true);
    without.random[0] = with.random[0];
    model_run(&with, &sc->path, 20, true);
    model_run(&without, &sc->path, 20, false);
    double alone = (double)without.bytes[0], readers = (double)with.bytes[0];
    double total = readers + (double)with.bytes[1];
    if (readers < sc->readers * alone || total < sc->total * alone ||
        total - readers < sc->prefetched * alone)
        fail_msg("%s, seed %u: readers %.2f, total %.2f", sc->name, (unsigned)seed, readers / alone,
                 total / alone);
    if (sc->path.readers == 0)
        assert_true(fills_its_slots(&with, &sc->path));
    fetch_throttle_free(&with.throttle);
    fetch_throttle_free(&without.throttle);
}

static void prefetch_gets_the_spare_bandwidth(void **state)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(scenarios); i++) {
        for (uint64_t seed = 1; seed <= 3; seed++)
            run_scenario(&scenarios[i], seed);
    }
}

static void a_pause_ends_when_the_readers_stop(void **state)
{
    struct model m;
    model_init(&m, 1);
    model_run(&m, &full, 10, true);
    assert_true(m.bytes[1] < m.bytes[0] / 4);
    model_run(&m, &(struct path){0, 30, 10000}, 2, true);
    assert_true(fills_its_slots(&m, &distant));
    fetch_throttle_free(&m.throttle);
}

/* Completes downloads of one reader. */
static void reads(struct fetch_throttle *t, int64_t *now_ns, enum throttle_origin origin,
                  double wait_ms, double body_ms, uint64_t bytes)
{
    for (unsigned i = 0; i < 64; i++) {
        struct throttle_download d;
        fetch_throttle_begin(t, &d, false, bytes, *now_ns);
        d.origin = origin;
        fetch_throttle_arrived(t, &d, 1, *now_ns += (int64_t)(wait_ms * 1e6));
        fetch_throttle_arrived(t, &d, bytes - 1, *now_ns += (int64_t)(body_ms * 1e6));
    }
}

/* Returns how many prefetches the throttle lets start, and leaves them in flight. */
static unsigned starts(struct fetch_throttle *t, int64_t now_ns, double idle_ms)
{
    struct throttle_download d;
    unsigned n = 0;
    for (; n < PREFETCH_MAX && fetch_throttle_admits(t, (int64_t)(idle_ms * 1e6)); n++)
        fetch_throttle_begin(t, &d, true, FILE_BYTES, now_ns);
    return n;
}

static void a_link_that_others_fill_gets_little_prefetch(void **state)
{
    static const struct {
        const char *name;
        double idle_ms, wait_ms, body_ms;
        uint64_t kib;
        bool saturated;
    } cases[] = {
        {"photographs on a shared link", 1, 90, 300, 100, true},
        {"shards behind a deep queue", 1, 250, 1200, 4096, true},
        {"photographs behind a queue of seconds", 1, 2000, 1000, 100, true},
        {"slow start to another continent", 150, 160, 600, 1024, false},
        {"a cloud store's slow first bytes", 8, 100, 50, 4096, false},
        {"long requests to that store", 8, 100, 800, 65536, false},
        {"a store on hard disks", 2, 20, 60, 4096, false},
        {"busy processors", 0.2, 10, 20, 32, false},
        {"no response of an idle store", 0, 90, 300, 100, false},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct fetch_throttle t;
        int64_t now_ns = ZC_NS_PER_S;
        fetch_throttle_init(&t);
        reads(&t, &now_ns, THROTTLE_STORE, cases[i].wait_ms, cases[i].body_ms, cases[i].kib * 1024);
        if ((starts(&t, now_ns, cases[i].idle_ms) == 1) != cases[i].saturated)
            fail_msg("%s", cases[i].name);
        fetch_throttle_free(&t);
    }
}

static void hits_on_peers_do_not_make_the_store_look_slow(void **state)
{
    struct fetch_throttle t;
    int64_t now_ns = ZC_NS_PER_S;
    fetch_throttle_init(&t);
    reads(&t, &now_ns, THROTTLE_STORE, 100, 1, FILE_BYTES);
    for (unsigned i = 0; i < 4; i++)
        reads(&t, &now_ns, THROTTLE_PEER, 1, 1, FILE_BYTES);
    assert_int_equal(starts(&t, now_ns, 100), PREFETCH_MAX);
    fetch_throttle_free(&t);
}

static void prefetch_for_peers_pays_unless_they_are_as_slow_as_the_store(void **state)
{
    static const struct {
        const char *name;
        double store_ms, peer_ms;
        bool helps;
    } cases[] = {
        {"a distant store", 100, 1, true},
        {"busy processors and a near store", 30, 25, true},
        {"busy processors and a distant store", 300, 90, true},
        {"full links of the nodes", 230, 170, false},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct fetch_throttle t;
        int64_t now_ns = ZC_NS_PER_S;
        fetch_throttle_init(&t);
        reads(&t, &now_ns, THROTTLE_STORE, cases[i].store_ms, 1, FILE_BYTES);
        reads(&t, &now_ns, THROTTLE_PEER, cases[i].peer_ms, 1, FILE_BYTES);
        if (fetch_throttle_helps_peers(&t, 20 * ZC_NS_PER_MS) != cases[i].helps)
            fail_msg("%s", cases[i].name);
        /* Without prefetch, no further read from a peer may come to refute the evidence. */
        for (unsigned round = 0; round < 2; round++)
            reads(&t, &now_ns, THROTTLE_STORE, cases[i].store_ms, 1, FILE_BYTES);
        assert_true(fetch_throttle_helps_peers(&t, 20 * ZC_NS_PER_MS));
        fetch_throttle_free(&t);
    }
}

static void waiting_for_the_download_of_a_peer_pauses_nothing(void **state)
{
    struct fetch_throttle t;
    int64_t now_ns = ZC_NS_PER_S;
    fetch_throttle_init(&t);
    reads(&t, &now_ns, THROTTLE_STORE, 100, 1, FILE_BYTES);
    double samples = t.alone.downloads;
    reads(&t, &now_ns, THROTTLE_JOINED, 150, 1, FILE_BYTES);
    assert_true(fetch_throttle_helps_peers(&t, 20 * ZC_NS_PER_MS) && t.alone.downloads == samples);
    fetch_throttle_free(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(prefetch_gets_the_spare_bandwidth),
        cmocka_unit_test(a_link_that_others_fill_gets_little_prefetch),
        cmocka_unit_test(hits_on_peers_do_not_make_the_store_look_slow),
        cmocka_unit_test(prefetch_for_peers_pays_unless_they_are_as_slow_as_the_store),
        cmocka_unit_test(waiting_for_the_download_of_a_peer_pauses_nothing),
        cmocka_unit_test(a_pause_ends_when_the_readers_stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
