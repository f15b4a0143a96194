/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of read-ahead (data/fetch/read_ahead/read_ahead.c) that replay the read traces of applications against
 * a simulated store in virtual time.
 *
 * The store has a latency per request, and each connection delivers 50 MB/s. A trace is scored by
 * its time relative to `cat` on the same file, or by the bytes downloaded. Only the first and last
 * block of a file carry data, which is all that the format hints examine.
 */
#include "cachetest.h"
#include "data/fetch/fetch.h"
#include "read_traces.h"

#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define CHUNK (4 * ZC_MIB)
#define BLOCK (64 * ZC_KIB)
#define KERNEL_READ (448 * ZC_KIB) /* the size of the kernel's read-ahead requests */
#define READS_MAX 8192
#define READERS_MAX 16
#define CONNECTION 50e6 /* bytes per second of one connection */
#define STORE 1.5e9     /* bytes per second of all connections */
#define LATENCY 0.030   /* seconds; the default */

enum format { PLAIN, SAFETENSORS, TORCH, GGUF, PARQUET, ORC };

enum start {
    IN_TURN,       /* when the next of the application's readers is free */
    WITH_PREVIOUS, /* together with the previous read, as a piece of the same request */
    AFTER_ALL,     /* when all earlier reads have completed */
    AFTER_REOPEN,  /* likewise, and on a new handle */
};

struct read {
    uint64_t off, len;
    enum start start;
};

struct program {
    enum format format;
    uint64_t size;
    unsigned readers, n;
    struct read reads[READS_MAX];
};

/* ------------------------------------------------------------------ the store */

struct world {
    struct zc_backend be;
    struct zc_backend_stats stats;
    char *dir;
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    struct zc_fetch_src *src;
    unsigned files; /* number of files played so far */

    /* The file that is being played. */
    const struct program *program;
    double now, busy, latency; /* seconds; busy: when the queued read-ahead finishes */
    double *arrival;           /* arrival time of each block */
    struct zc_req *gets[READS_MAX * 4];
    struct zc_req *first, *last; /* the undelivered GETs of the first and the last block */
    unsigned n;
    uint64_t bytes;
};

static void world_submit(struct zc_backend *be, struct zc_req *req)
{
    struct world *w = zc_container_of(be, struct world, be);
    double begins = w->now + w->latency;
    if (req->prio != ZC_PRIO_DEMAND) {
        begins = ZC_MAX(w->busy, begins);
        w->busy = begins + (double)req->len / STORE;
    }
    for (uint64_t at = req->off; at < req->off + req->len; at += BLOCK)
        w->arrival[at / BLOCK] = begins + (double)(at + BLOCK - req->off) / CONNECTION;
    if (req->off == 0)
        w->first = req;
    else if (req->off + req->len == w->program->size && req->len <= 4 * BLOCK)
        w->last = req;
    assert_true(w->n < ZC_ARRAY_SIZE(w->gets));
    w->gets[w->n++] = req;
    w->bytes += req->len;
}

/* Delivers the magic numbers at the file's two ends once their time has come. */
static void world_deliver(struct world *w)
{
    static const char headers[][48] = {
        [SAFETENSORS] = "\x10\x20\0\0\0\0\0\0{\"",
        [TORCH] = "PK\3\4..........................model/data.pkl",
        [GGUF] = "GGUF",
        [PARQUET] = "PAR1",
        [ORC] = "ORC",
    };
    static const char trailers[][5] = {[PARQUET] = "PAR1", [ORC] = "ORC\x19"};
    static uint8_t data[4 * BLOCK];
    const struct program *p = w->program;
    if (w->first && w->arrival[0] <= w->now) {
        struct zc_req *req = zc_steal_ptr(&w->first);
        memcpy(data, headers[p->format], sizeof(headers[0]));
        assert_int_equal(req->data(req, data, BLOCK), 0);
    }
    if (w->last && w->arrival[(p->size - 1) / BLOCK] <= w->now) {
        struct zc_req *req = zc_steal_ptr(&w->last);
        memcpy(data + req->len - 4, trailers[p->format], 4);
        assert_int_equal(req->data(req, data, req->len), 0);
    }
}

static void world_cancel(struct zc_backend *be, struct zc_req *req)
{
}

static struct world *world_new(uint64_t cache_size)
{
    static const struct zc_backend_ops ops = {
        .name = "world", .submit = world_submit, .cancel = world_cancel};
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    w->be = (struct zc_backend){.ops = &ops, .stats = &w->stats};
    w->be.traits.part_size = 16 * ZC_MIB;
    w->be.traits.part_size_max = 64 * ZC_MIB;
    w->dir = ct_mkdir();
    struct zc_cache_config cfg = ct_config(w->dir);
    cfg.chunk_size = CHUNK;
    cfg.size = cache_size;
    w->cache = ct_open(&cfg);
    struct zc_fetch_config fetch = {.chunk_size = CHUNK, .seed = CT_SEED};
    assert_int_equal(zc_fetch_new(&fetch, w->cache, &w->fetch), 0);
    return w;
}

static void world_free(struct world *w)
{
    zc_fetch_free(w->fetch);
    zc_cache_close(w->cache);
    ct_rmdir(w->dir);
    free(w);
}

/* ------------------------------------------------------------------ programs */

static struct program *program_new(enum format format, uint64_t size, unsigned readers)
{
    struct program *p = calloc(1, sizeof(*p));
    assert_non_null(p);
    p->format = format;
    p->size = size;
    p->readers = readers;
    return p;
}

static void program_add(struct program *p, uint64_t off, uint64_t len, enum start start)
{
    assert_true(p->n < READS_MAX);
    p->reads[p->n++] = (struct read){off, len, start};
}

/* Adds a sequential read of a range, in the kernel's requests. */
static void program_add_range(struct program *p, uint64_t off, uint64_t len)
{
    for (uint64_t at = 0; at < len; at += KERNEL_READ)
        program_add(p, off + at, ZC_MIN(KERNEL_READ, len - at), at ? IN_TURN : AFTER_ALL);
}

/* Parses a recorded trace, and scales the file's size and the offsets of all reads by `spread`. */
static struct program *program_recorded(const char *name, enum format format, unsigned spread)
{
    const struct reads *r = trace_named(name);
    struct program *p = program_new(format, r->size * ZC_KIB * spread, r->readers);
    for (const char *text = r->groups; *text;) {
        struct read_group g = trace_next_group(&text);
        enum start start = IN_TURN;
        if (g.prefix)
            start = g.prefix == '/' ? AFTER_REOPEN : AFTER_ALL;
        for (uint64_t i = 0; i < g.times; i++, g.off += (uint64_t)g.step)
            program_add(p, g.off * spread, g.len, i == 0 ? start : IN_TURN);
    }
    return p;
}

/* Builds a sequential read of a file. The kernel's read-ahead keeps two requests in flight. */
static struct program *program_cat(uint64_t size)
{
    struct program *p = program_new(PLAIN, size, 2);
    program_add_range(p, 0, size);
    return p;
}

static uint64_t random_below(uint64_t *state, uint64_t limit)
{
    *state = *state * 6364136223846793005ULL + 1442695040888963407ULL;
    return (*state >> 24) % limit;
}

enum { GAPS = 1, HEAD_FIRST = 2, TAIL_FIRST = 4, SPLIT = 8, REORDER = 16, ALL_CHANGES = 31 };

/* Returns a copy of a program with the changes that another version of it might have. */
static struct program *program_perturbed(const struct program *from, unsigned changes,
                                         uint64_t seed)
{
    struct program *p = program_new(from->format, from->size, from->readers);
    uint64_t look = (1 + random_below(&seed, 16)) * 4 * ZC_KIB;
    if (changes & HEAD_FIRST)
        program_add(p, 0, look, IN_TURN);
    if (changes & TAIL_FIRST)
        program_add(p, p->size - look, look, IN_TURN);
    for (unsigned i = 0; i < from->n; i++) {
        struct read r = from->reads[i];
        if (i == 0)
            r.start = AFTER_ALL;
        if (changes & GAPS && random_below(&seed, 4) == 0)
            r.len -= 1 + random_below(&seed, ZC_MIN(r.len / 2, 4 * ZC_KIB));
        uint64_t piece = r.len;
        if (changes & SPLIT && random_below(&seed, 4) == 0)
            piece = 1 + random_below(&seed, r.len);
        program_add(p, r.off, piece, r.start);
        if (piece < r.len)
            program_add(p, r.off + piece, r.len - piece, WITH_PREVIOUS);
    }
    for (unsigned i = 1; changes & REORDER && i < p->n; i++) {
        struct read *a = &p->reads[i - 1], *b = &p->reads[i], first = *a;
        if (b->start > WITH_PREVIOUS || random_below(&seed, 4) != 0)
            continue;
        *a = (struct read){b->off, b->len, a->start};
        *b = (struct read){first.off, first.len, b->start};
        i++;
    }
    return p;
}

/* ------------------------------------------------------------------ replay */

struct cost {
    double time;
    unsigned gets;
    double downloaded; /* bytes */
    double read;       /* bytes in the blocks that were read */
};

static void read_done(struct zc_waiter *w, int err)
{
}

/* Issues a read at w->now, and returns the time at which it completes. */
static double play_read(struct world *w, struct zc_object *o, struct zc_streams *s,
                        const struct read *r)
{
    struct zc_waiter waiter = {.done = read_done};
    world_deliver(w);
    struct zc_access access = zc_streams_record(s, r->off, r->len);
    assert_true(zc_object_request(o, r->off, r->len, access.exact, ZC_PRIO_DEMAND, &waiter) >= 0);
    zc_object_cancel_waiter(o, &waiter);
    zc_streams_read_ahead(s, r->off + r->len);
    double complete = w->now;
    uint64_t end = ZC_MIN(r->off + r->len, zc_object_size(o));
    for (uint64_t block = r->off / BLOCK; block * BLOCK < end; block++)
        complete = ZC_MAX(complete, w->arrival[block]);
    return complete + 1e-4;
}

static struct cost play_reads(struct world *w, struct zc_object *o)
{
    const struct program *p = w->program;
    struct zc_streams *s = zc_streams_new(o);
    struct cost cost = {0};
    double free_at[READERS_MAX] = {0};
    unsigned reader = 0;
    for (unsigned i = 0; i < p->n; i++) {
        const struct read *r = &p->reads[i];
        if (r->start != WITH_PREVIOUS) {
            reader = (reader + 1) % p->readers;
            w->now = r->start == IN_TURN ? ZC_MAX(w->now, free_at[reader]) : cost.time;
        }
        if (r->start == AFTER_REOPEN) {
            zc_streams_free(s);
            s = zc_streams_new(o);
        }
        double complete = play_read(w, o, s, r);
        free_at[reader] = ZC_MAX(free_at[reader], complete);
        cost.time = ZC_MAX(cost.time, complete);
        uint64_t blocks = (r->off % BLOCK + r->len + BLOCK - 1) / BLOCK;
        cost.read += (double)(blocks * BLOCK);
    }
    zc_streams_free(s);
    return cost;
}

/* Replays a program on another uncached file of the source that was used last. */
static struct cost play_next(struct world *w, const struct program *p, double latency)
{
    struct zc_object *o = NULL;
    char name[16];
    snprintf(name, sizeof(name), "%u", w->files++);
    w->program = p;
    w->latency = latency;
    w->now = w->busy = 0;
    w->first = w->last = NULL;
    w->n = 0;
    w->bytes = 0;
    w->arrival = calloc(p->size / BLOCK + 1, sizeof(*w->arrival));
    assert_int_equal(zc_object_open(w->fetch, w->src, name, "v", p->size, &o), 0);
    struct cost cost = play_reads(w, o);
    cost.gets = w->n;
    cost.downloaded = (double)w->bytes;
    for (unsigned i = 0; i < w->n; i++)
        w->gets[i]->done(w->gets[i], -ECANCELED);
    zc_object_close(o);
    free(w->arrival);
    return cost;
}

/* Replays a program on an uncached file of a new source. */
static struct cost play(struct world *w, const struct program *p, double latency)
{
    assert_int_equal(zc_fetch_src_new(w->fetch, &w->be, "world:", &w->src), 0);
    return play_next(w, p, latency);
}

/* ------------------------------------------------------------------ tests */

#define CACHE_SIZE (2 * ZC_GIB) /* more than any recorded file, less than any spread one */

static const struct whole_reader {
    const char *name;
    enum format format;
    double time; /* maximum time relative to cat */
} whole_readers[] = {
    {"st_load", SAFETENSORS, 1.2}, {"st_open", SAFETENSORS, 1.2},
    {"st_fast", SAFETENSORS, 1.2}, {"st_random", SAFETENSORS, 1.5},
    {"pt_load", TORCH, 1.2},       {"pt_map", TORCH, 1.2},
    {"np_map", PLAIN, 1.2},        {"map32", SAFETENSORS, 1.2},
    {"gguf_all", GGUF, 1.2},       {"onnx", PLAIN, 1.2},
    {"torch_load", TORCH, 1.2},    {"onnx_data", PLAIN, 1.2},
    {"llama_cpp", GGUF, 1.2},      {"threads", PLAIN, 1.1},
    {"lmdb_epoch", PLAIN, 1.5},    {"h5_epoch", PLAIN, 1.5},
    {"parquet_all", PARQUET, 1.2},
};

static const struct sparse_reader {
    const char *name;
    enum format format;
    unsigned spread;
} sparse_readers[] = {
    {"parquet_col", PARQUET, 1},   {"parquet_map", PARQUET, 1}, {"parquet_rg", PARQUET, 1},
    {"parquet_first", PARQUET, 1}, {"parquet_first", ORC, 1},   {"lmdb_epoch", PLAIN, 100},
    {"h5_epoch", PLAIN, 100},
};

/* Returns true if a program takes more than `bound` times as long as cat. */
static bool too_slow(struct world *w, const char *name, const struct program *p, double latency,
                     double bound)
{
    struct program *cat = program_cat(p->size);
    struct cost x = play(w, p, latency), y = play(w, cat, latency);
    bool slow = x.time > bound * y.time;
    printf("%-13s %3.0f ms: %.2f s, cat %.2f s (%.2f), %u GETs, cat %u%s\n", name, latency * 1e3,
           x.time, y.time, x.time / y.time, x.gets, y.gets, slow ? "  TOO SLOW" : "");
    free(cat);
    return slow;
}

static void whole_files_take_about_as_long_as_cat(void **state)
{
    unsigned slow = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(whole_readers); i++) {
        const struct whole_reader *row = &whole_readers[i];
        struct program *p = program_recorded(row->name, row->format, 1);
        slow += too_slow(*state, row->name, p, 0.001, row->time);
        slow += too_slow(*state, row->name, p, LATENCY, row->time);
        /* A reader of all columns begins like a reader of a few, and pays some ten round trips. */
        double far = row->format == PARQUET ? 2.5 : 1.5 * row->time;
        slow += too_slow(*state, row->name, p, 0.100, far);
        free(p);
    }
    assert_int_equal(slow, 0);
}

/* A format hint is an optimization. Without it, the worst case of the rules still holds. */
static void unknown_formats_take_at_most_twice_as_long_as_cat(void **state)
{
    unsigned slow = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(whole_readers); i++) {
        if (whole_readers[i].format == PLAIN)
            continue;
        struct program *p = program_recorded(whole_readers[i].name, PLAIN, 1);
        slow += too_slow(*state, whole_readers[i].name, p, LATENCY, 2);
        free(p);
    }
    assert_int_equal(slow, 0);
}

/* The application never reads the header, so the format stays unknown. A fault in a mapping reads
 * half of the kernel's window if the other half is cached. */
static void tensors_copied_backward_take_about_as_long_as_cat(void **state)
{
    const uint64_t fault = KERNEL_READ / 2, tensor = 40 * fault, tensors = 101;
    struct program *p = program_new(PLAIN, tensors * tensor, 1);
    for (uint64_t i = 1; i <= tensors; i++) {
        for (uint64_t at = tensor; at > 0; at -= fault)
            program_add(p, i * 37 % tensors * tensor + at - fault, fault, IN_TURN);
    }
    assert_false(too_slow(*state, "backward", p, LATENCY, 1.5));
    free(p);
}

/* All threads start at once, before the header has shown the file's format. */
static void threads_that_divide_a_file_send_no_more_requests_than_cat(void **state)
{
    const uint64_t share = 64 * KERNEL_READ;
    struct program *p = program_new(PLAIN, READERS_MAX * share, READERS_MAX);
    struct program *cat = program_cat(p->size);
    for (uint64_t at = 0; at < share; at += KERNEL_READ) {
        for (uint64_t thread = 0; thread < READERS_MAX; thread++)
            program_add(p, thread * share + at, KERNEL_READ, IN_TURN);
    }
    struct cost x = play(*state, p, LATENCY), y = play(*state, cat, LATENCY);
    printf("divided: %.2f s, cat %.2f s, %u GETs, cat %u\n", x.time, y.time, x.gets, y.gets);
    assert_true(x.gets <= y.gets);
    assert_true(x.time <= 1.1 * y.time);
    free(p);
    free(cat);
}

static void sparse_readers_download_little(void **state)
{
    unsigned wasteful = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sparse_readers); i++) {
        const struct sparse_reader *row = &sparse_readers[i];
        struct program *p = program_recorded(row->name, row->format, row->spread);
        struct cost x = play(*state, p, LATENCY);
        printf("%-13s x%u: %.2f bytes for each, %u GETs for %u reads\n", row->name, row->spread,
               x.downloaded / x.read, x.gets, p->n);
        wasteful += x.downloaded > 1.2 * x.read;
        free(p);
    }
    assert_int_equal(wasteful, 0);
}

/* A data set has many tables, so only the first one has to prove that all columns are read. */
static void further_tables_take_about_as_long_as_cat(void **state)
{
    static const double latencies[] = {0.001, LATENCY, 0.050, 0.100};
    struct program *all = program_recorded("parquet_all", PARQUET, 1);
    struct program *cat = program_cat(all->size), *footer = program_new(PARQUET, all->size, 1);
    program_add(footer, all->size - BLOCK, BLOCK, IN_TURN);
    program_add(footer, all->size - 2 * BLOCK, BLOCK, IN_TURN);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(latencies); i++) {
        double latency = latencies[i], usual = play(*state, cat, latency).time, worst = 0;
        play_next(*state, all, latency);
        for (unsigned seed = 0; seed < 4; seed++) {
            struct program *other = program_perturbed(all, seed ? ALL_CHANGES : 0, seed);
            play_next(*state, footer, latency); /* Spark and Ray open the file twice */
            double look = seed ? latency : 0, time = play_next(*state, other, latency).time - look;
            worst = ZC_MAX(worst, time);
            free(other);
        }
        printf("further tables, %3.0f ms: %.2f of cat\n", latency * 1e3, worst / usual);
        assert_true(worst <= 1.2 * usual);
    }
    free(all);
    free(cat);
    free(footer);
}

/* One thread reads the footer, which takes a round trip, and then the rest in order. */
static void further_tables_of_any_size_take_one_round_trip_more_than_cat(void **state)
{
    const double latency = 0.100;
    for (uint64_t size = 2 * ZC_MIB; size <= 2 * ZC_GIB; size *= 4) {
        struct program *all = program_new(PARQUET, size, 2), *cat = program_cat(size);
        program_add(all, size - BLOCK, BLOCK, IN_TURN);
        program_add_range(all, 0, size - BLOCK);
        double usual = play(*state, cat, latency).time;
        play_next(*state, all, latency);
        double time = play_next(*state, all, latency).time;
        printf("further table of %4.0f MiB: %.2f s, cat %.2f s\n", (double)size / ZC_MIB, time,
               usual);
        assert_true(time <= 1.05 * usual + latency);
        free(all);
        free(cat);
    }
}

static void whole_tables_cost_later_queries_at_most_one_table(void **state)
{
    struct program *all = program_recorded("parquet_all", PARQUET, 1);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sparse_readers); i++) {
        const struct sparse_reader *row = &sparse_readers[i];
        struct program *query = program_recorded(row->name, row->format, row->spread);
        double usual = play(*state, query, LATENCY).downloaded, waste = 0;
        for (unsigned n = 0; n < 5; n++)
            play_next(*state, all, LATENCY);
        for (unsigned n = 0; n < 5; n++)
            waste += play_next(*state, query, LATENCY).downloaded - usual;
        printf("%-13s after whole tables: %.2f tables wasted\n", row->name,
               waste / (double)query->size);
        assert_true(waste <= (row->format == PLAIN ? 0 : (double)query->size));
        free(query);
    }
    free(all);
}

static void a_small_table_does_not_vouch_for_a_large_one(void **state)
{
    struct program *all = program_recorded("parquet_all", PARQUET, 1);
    struct program *query = program_new(PARQUET, 3 * all->size, 1);
    program_add(query, query->size - BLOCK, BLOCK, IN_TURN);
    program_add_range(query, 0, 8 * ZC_MIB);
    double usual = play(*state, query, LATENCY).downloaded;
    assert_true(usual < (double)all->size);
    play_next(*state, all, LATENCY);
    assert_true(play_next(*state, query, LATENCY).downloaded <= usual);
    free(all);
    free(query);
}

/* Returns the number of perturbations of a trace that cost over a quarter more than the trace. */
static unsigned count_fragile(struct world *w, const char *name, enum format format,
                              unsigned spread)
{
    static const unsigned changes[] = {GAPS, HEAD_FIRST, TAIL_FIRST, SPLIT, REORDER, ALL_CHANGES};
    struct program *p = program_recorded(name, format, spread);
    struct cost base = play(w, p, LATENCY), worst = base;
    unsigned fragile = 0;
    for (unsigned seed = 1; seed <= ZC_ARRAY_SIZE(changes) * unit_count(2, 50); seed++) {
        unsigned change = changes[seed % ZC_ARRAY_SIZE(changes)];
        struct program *other = program_perturbed(p, change, seed);
        struct cost x = play(w, other, LATENCY);
        /* The added look is a round trip of the application, which no read-ahead can save. */
        x.time -= change & (HEAD_FIRST | TAIL_FIRST) ? LATENCY : 0;
        worst.time = ZC_MAX(worst.time, x.time);
        worst.downloaded = ZC_MAX(worst.downloaded, x.downloaded);
        if (x.time > 1.25 * base.time || x.downloaded > 1.25 * base.downloaded) {
            printf("%-13s changes %u, seed %u: time %.2f, bytes %.2f  FRAGILE\n", name, change,
                   seed, x.time / base.time, x.downloaded / base.downloaded);
            fragile++;
        }
        free(other);
    }
    printf("%-13s perturbed: time at most %.2f, bytes at most %.2f\n", name, worst.time / base.time,
           worst.downloaded / base.downloaded);
    free(p);
    return fragile;
}

static void perturbed_traces_cost_at_most_a_quarter_more(void **state)
{
    unsigned fragile = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(whole_readers); i++)
        fragile += count_fragile(*state, whole_readers[i].name, whole_readers[i].format, 1);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sparse_readers); i++) {
        const struct sparse_reader *row = &sparse_readers[i];
        fragile += count_fragile(*state, row->name, row->format, row->spread);
    }
    assert_int_equal(fragile, 0);
}

/* A short request overtakes a long one, and a gap separates the two. */
static void a_scan_survives_a_request_that_overtakes(void **state)
{
    const uint64_t size = ZC_GIB, head = 128 * ZC_KIB, page = 4 * ZC_KIB;
    for (uint64_t gap = 1; gap <= BLOCK; gap *= 16) {
        struct program *p = program_new(PLAIN, size, 2);
        uint64_t rest = head + KERNEL_READ + page;
        program_add(p, 0, head, IN_TURN);
        program_add(p, rest - page, page, IN_TURN);
        program_add(p, head, KERNEL_READ - gap, IN_TURN);
        program_add_range(p, rest, 16 * ZC_MIB);
        assert_true(play(*state, p, LATENCY).downloaded >= 128 * ZC_MIB);
        free(p);
    }
}

/* The kernel requests the window that the application has reached, and the next one. */
static void heads_of_many_files_cost_at_most_ten_times_their_size(void **state)
{
    for (uint64_t head = 128 * ZC_KIB; head <= 16 * ZC_MIB; head += head / 2) {
        struct program *p = program_new(PLAIN, ZC_GIB, 2);
        program_add_range(p, 0, (head / KERNEL_READ + 2) * KERNEL_READ);
        struct cost first = play(*state, p, LATENCY), next = play_next(*state, p, LATENCY);
        printf("head of %5.0f KiB: %.1f times for the first file, then %.1f\n", (double)head / 1024,
               first.downloaded / (double)head, next.downloaded / (double)head);
        assert_true(next.downloaded <= 10 * (double)head);
        free(p);
    }
}

/* The netCDF library reads 4 MiB of each file to detect its format. */
static void equal_heads_of_further_files_cost_little_more_than_their_size(void **state)
{
    for (uint64_t head = ZC_MIB; head <= 16 * ZC_MIB; head *= 2) {
        for (uint64_t size = 3 * head; size <= 48 * head; size *= 4) {
            struct program *p = program_new(PLAIN, size, 2);
            program_add_range(p, 0, head);
            struct cost first = play(*state, p, LATENCY), next = play_next(*state, p, LATENCY);
            assert_true(next.downloaded <= 1.1 * (double)head);
            assert_true(next.time <= first.time + 3 * LATENCY);
            free(p);
        }
    }
}

static void a_head_delays_the_next_whole_file_by_a_few_round_trips(void **state)
{
    struct program *cat = program_cat(512 * ZC_MIB);
    struct cost usual = play(*state, cat, LATENCY);
    for (uint64_t length = ZC_MIB; length <= 128 * ZC_MIB; length *= 2) {
        struct program *head = program_new(PLAIN, ZC_GIB, 2);
        program_add_range(head, 0, length);
        play(*state, head, LATENCY);
        assert_true(play_next(*state, cat, LATENCY).time <= usual.time + 8 * LATENCY);
        free(head);
    }
    free(cat);
}

static void a_whole_file_restores_the_head_start(void **state)
{
    struct program *head = program_new(PLAIN, ZC_GIB, 2), *cat = program_cat(32 * ZC_MIB);
    program_add_range(head, 0, KERNEL_READ);
    struct cost usual = play(*state, cat, LATENCY);
    play_next(*state, head, LATENCY);
    struct cost after_head = play_next(*state, cat, LATENCY);
    struct cost after_whole = play_next(*state, cat, LATENCY);
    assert_true(after_head.time <= usual.time + 3 * LATENCY);
    assert_true(after_head.gets > usual.gets);
    assert_int_equal(after_whole.gets, usual.gets);
    free(head);
    free(cat);
}

/* Records of equal size cost little more than their size. With sizes that defeat the prediction, a
 * record wastes at most its own length and that of its predecessor. */
static void random_records_have_a_bounded_cost(void **state)
{
    for (uint64_t seed = 0; seed < 16; seed++) {
        bool equal = seed % 2;
        uint64_t random = seed, most = 256 * ZC_KIB << seed / 2;
        struct program *p = program_new(PLAIN, 8 * ZC_GIB, 2);
        for (unsigned i = 0; i < 12; i++) {
            uint64_t len = equal ? most : 1 + random_below(&random, most);
            program_add_range(p, random_below(&random, p->size - len), len);
        }
        struct program *reordered = program_perturbed(p, REORDER, seed);
        struct cost x = play(*state, reordered, LATENCY);
        assert_true(x.downloaded <= (equal ? 1.15 : 3) * x.read);
        free(reordered);
        free(p);
    }
}

static int setup(void **state)
{
    *state = world_new(CACHE_SIZE);
    return 0;
}

static int teardown(void **state)
{
    world_free(*state);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(whole_files_take_about_as_long_as_cat),
        cmocka_unit_test(unknown_formats_take_at_most_twice_as_long_as_cat),
        cmocka_unit_test(tensors_copied_backward_take_about_as_long_as_cat),
        cmocka_unit_test(threads_that_divide_a_file_send_no_more_requests_than_cat),
        cmocka_unit_test(sparse_readers_download_little),
        cmocka_unit_test(further_tables_take_about_as_long_as_cat),
        cmocka_unit_test(further_tables_of_any_size_take_one_round_trip_more_than_cat),
        cmocka_unit_test(whole_tables_cost_later_queries_at_most_one_table),
        cmocka_unit_test(a_small_table_does_not_vouch_for_a_large_one),
        cmocka_unit_test(perturbed_traces_cost_at_most_a_quarter_more),
        cmocka_unit_test(a_scan_survives_a_request_that_overtakes),
        cmocka_unit_test(heads_of_many_files_cost_at_most_ten_times_their_size),
        cmocka_unit_test(equal_heads_of_further_files_cost_little_more_than_their_size),
        cmocka_unit_test(a_head_delays_the_next_whole_file_by_a_few_round_trips),
        cmocka_unit_test(a_whole_file_restores_the_head_start),
        cmocka_unit_test(random_records_have_a_bounded_cost),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
