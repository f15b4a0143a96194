/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scoreboard of read-ahead, prefetch and eviction: the cost of each access pattern on an empty
 * and on a full cache, beside its cost with LRU and with Belady's optimum. The test fails if a cell
 * is worse than in scoreboard.txt. No policy wins on every trace, so --record accepts worse cells as
 * long as the totals of misses and bytes do not rise.
 *
 *     test_vfs_scoreboard --record     names the changed cells, and rewrites scoreboard.txt
 *     test_vfs_scoreboard NAME...      prints the rows whose names contain one of these texts
 */
#include "stories.h"
#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define K ZC_KIB
#define M ZC_MIB
#define SMALL (64 * K)
#define TINY 100U

/* The properties of a job, and the promises that hold for it whatever is recorded. */
enum {
    EPOCHS = 1,  /* a second epoch follows */
    BOUNDED = 2, /* it downloads at most twice the bytes read, plus 64 MiB */
    WARMED = 4,  /* the neighbor's data was warmed, and leaves an eighth of the cache free */
    NO_PREFETCH = 8,
};

static const struct job {
    const char *name;
    reader_fn *read;
    struct sim_layout layout;
    struct pattern pattern;
    unsigned flags;
} jobs[] = {
#include "scoreboard_jobs.h"
};

/* What the cache holds when the job starts. */
enum history { EMPTY, ABANDONED, RECENT, HISTORIES };
/* Three cells that hold a struct score. */
enum { SCORE_MISSES, SCORE_KIB, SCORE_AGAIN, SCORE_CELLS };
enum cell {
    MISSES,
    REQUESTS,
    DOWNLOADED,
    EVICTED,
    SECOND_MISSES,
    SECOND_DOWNLOADED,
    ZCACHE,
    LRU = ZCACHE + SCORE_CELLS,
    OPTIMUM = LRU + SCORE_CELLS,
    CELLS = OPTIMUM + SCORE_CELLS
};

static const char *const cell_names[CELLS] = {"misses", "requests", "KiB",    "evicted", "misses2",
                                              "KiB2",   "misses",   "KiB",    "again",   "misses",
                                              "KiB",    "again",    "misses", "KiB",     "again"};
/* The headings of the groups of cells, at the first cell of each. */
static const char *const group_names[CELLS] = {
    [MISSES] = "zcache, by epoch", [ZCACHE] = "zcache", [LRU] = "LRU", [OPTIMUM] = "optimum"};
static const char *const history_names[] = {"empty", "abandoned", "recent"};
static const char legend[] =
    "# Written by test_vfs_scoreboard --record. Each job runs on three caches of 1 GiB: an empty\n"
    "# one, one that a neighbor filled an hour ago, and one that the neighbor has just read "
    "again.\n"
    "# A story of several jobs starts with an empty cache.\n"
    "# misses: reads that waited for the store. KiB: downloaded. evicted: MiB of the neighbor's.\n"
    "# misses2, KiB2: the same in a second epoch, for the jobs that have one.\n"
    "# The last three groups cover both epochs, and the files that a recent or warmed neighbor "
    "has\n"
    "# to download again. again: KiB that had been downloaded before.\n";

/* One job on one cache. */
struct row {
    const struct job *job;
    enum history history;
    uint64_t read; /* KiB */
    uint64_t cells[CELLS];
};

struct board {
    struct row rows[ZC_ARRAY_SIZE(jobs) * HISTORIES];
    size_t n;
};

static bool is_story(const struct job *job)
{
    return job->layout.dirs != NULL;
}

/* ------------------------------------------------------------------ measuring */

static uint64_t kib(uint64_t bytes)
{
    return (bytes + K - 1) / K;
}

static void set_score(uint64_t *cells, struct score score)
{
    cells[SCORE_MISSES] = score.misses;
    cells[SCORE_KIB] = kib(score.downloaded);
    cells[SCORE_AGAIN] = kib(score.repeated);
}

static struct sim_cost take_cost(struct sim_node *n, struct score *sum)
{
    struct sim_cost cost = sim_take_cost(n);
    /* The count of `zcache status` never exceeds the truth, and its table seldom overflows here. */
    assert_in_range(cost.counted, cost.repeated - cost.repeated / 100, cost.repeated);
    sum->misses += cost.misses;
    sum->downloaded += cost.downloaded;
    sum->repeated += cost.repeated;
    return cost;
}

static struct row measure_row(const struct job *job, enum history history)
{
    struct row row = {.job = job, .history = history};
    struct sim_node *n = sim_new(&job->layout, !(job->flags & NO_PREFETCH));
    if (history != EMPTY && job->flags & WARMED) {
        sim_neighbor_warm(n);
    } else if (history != EMPTY) {
        sim_neighbor_read(n);
        sim_neighbor_read(n);
    }
    sim_wait(n, history == ABANDONED ? 3600 : 10);
    sim_take_cost(n);
    trace_start_scoring(sim_trace(n));

    struct score sum = {0};
    uint64_t neighbor = sim_neighbor_cached_bytes(n);
    job->read(n, &job->layout, &job->pattern, 1);
    struct sim_cost cost = take_cost(n, &sum);
    row.read = cost.read / K;
    row.cells[MISSES] = cost.misses;
    row.cells[REQUESTS] = cost.requests;
    row.cells[DOWNLOADED] = kib(cost.downloaded);
    row.cells[EVICTED] = (neighbor - sim_neighbor_cached_bytes(n)) / M;
    if (job->flags & EPOCHS)
        job->read(n, &job->layout, &job->pattern, 2);
    cost = take_cost(n, &sum);
    row.cells[SECOND_MISSES] = cost.misses;
    row.cells[SECOND_DOWNLOADED] = kib(cost.downloaded);
    if (history == RECENT || job->flags & WARMED)
        sim_neighbor_return(n);
    take_cost(n, &sum);

    set_score(row.cells + ZCACHE, sum);
    set_score(row.cells + LRU, trace_replay(sim_trace(n), YARDSTICK_LRU, SIM_CACHE));
    set_score(row.cells + OPTIMUM, trace_replay(sim_trace(n), YARDSTICK_OPTIMUM, SIM_CACHE));
    sim_free(n);
    return row;
}

/* Measures the jobs that match one of the names, or all jobs if `names` is NULL. */
static struct board *measure(char **names)
{
    struct board *b = calloc(1, sizeof(*b));
    assert_non_null(b);
    for (const struct job *job = jobs; job < jobs + ZC_ARRAY_SIZE(jobs); job++) {
        bool wanted = !names;
        for (char **name = names; name && *name; name++)
            wanted = wanted || strstr(job->name, *name);
        for (enum history h = 0; wanted && h < (is_story(job) ? 1 : HISTORIES); h++)
            b->rows[b->n++] = measure_row(job, h);
    }
    return b;
}

/* ------------------------------------------------------------------ the file */

static void print_cells(FILE *out, const char *name, const char *cache, const struct row *row)
{
    fprintf(out, "%-27s %-9s %9" PRIu64, name, cache, row->read);
    for (unsigned i = 0; i < CELLS; i++)
        fprintf(out, "%s %9" PRIu64, group_names[i] ? " |" : "", row->cells[i]);
    fprintf(out, "\n");
}

static void add_row(struct row *sum, const struct row *row)
{
    sum->read += row->read;
    for (unsigned i = 0; i < CELLS; i++)
        sum->cells[i] += row->cells[i];
}

static void print_totals(FILE *out, const struct board *b)
{
    struct row of_history[HISTORIES] = {0}, of_stories = {0}, of_all = {0};
    for (const struct row *row = b->rows; row < b->rows + b->n; row++) {
        add_row(is_story(row->job) ? &of_stories : &of_history[row->history], row);
        add_row(&of_all, row);
    }
    for (enum history h = 0; h < HISTORIES; h++)
        print_cells(out, "# total", history_names[h], &of_history[h]);
    print_cells(out, "# total", "stories", &of_stories);
    print_cells(out, "# total", "all", &of_all);
}

static void print_board(FILE *out, const struct board *b)
{
    fprintf(out, "%s#%46s | %-59s | %-29s | %-29s | %s\n", legend, "", group_names[MISSES],
            group_names[ZCACHE], group_names[LRU], group_names[OPTIMUM]);
    fprintf(out, "# %-25s %-9s %9s", "job", "cache", "KiB read");
    for (unsigned i = 0; i < CELLS; i++)
        fprintf(out, "%s %9s", group_names[i] ? " |" : "", cell_names[i]);
    fprintf(out, "\n");
    for (const struct row *row = b->rows; row < b->rows + b->n; row++)
        print_cells(out, row->job->name, history_names[row->history], row);
    print_totals(out, b);
}

/* Returns false for a comment, and for a job that does not exist. */
static bool parse_row(char *line, struct row *row)
{
    char *at = NULL;
    const char *name = strtok_r(line, " ", &at), *cache = strtok_r(NULL, " ", &at);
    *row = (struct row){0};
    for (const struct job *job = jobs; job < jobs + ZC_ARRAY_SIZE(jobs); job++) {
        if (strcmp(job->name, name) == 0)
            row->job = job;
    }
    if (!row->job || !cache)
        return false;
    while (row->history < HISTORIES && strcmp(history_names[row->history], cache) != 0)
        row->history++;
    row->read = strtoull(at, &at, 10);
    for (unsigned i = 0; i < CELLS; i++)
        row->cells[i] = strtoull(at + strspn(at, " |"), &at, 10);
    return row->history < HISTORIES;
}

static struct board *load_recorded(void)
{
    struct board *b = calloc(1, sizeof(*b));
    FILE *in = fopen(ZC_SCOREBOARD, "re");
    char line[512];
    assert_true(b && in);
    while (b->n < ZC_ARRAY_SIZE(b->rows) && fgets(line, sizeof(line), in))
        b->n += parse_row(line, &b->rows[b->n]);
    fclose(in);
    return b;
}

/* ------------------------------------------------------------------ comparing */

struct comparison {
    unsigned worse;           /* cells */
    unsigned unrecorded;      /* rows that are new, or whose reads have changed */
    struct row before, after; /* the totals of the other rows */
};

/* Returns the row that has the same job, cache and reads as `row`, or NULL. */
static const struct row *find_row(const struct board *b, const struct row *row)
{
    for (const struct row *r = b->rows; r < b->rows + b->n; r++) {
        if (r->job == row->job && r->history == row->history && r->read == row->read &&
            memcmp(r->cells + LRU, row->cells + LRU, (CELLS - LRU) * sizeof(*r->cells)) == 0)
            return r;
    }
    return NULL;
}

/* Also prints each difference. */
static struct comparison compare(const struct board *recorded, const struct board *measured)
{
    struct comparison c = {0};
    for (const struct row *row = measured->rows; row < measured->rows + measured->n; row++) {
        const char *name = row->job->name, *cache = history_names[row->history];
        const struct row *old = find_row(recorded, row);
        if (!old) {
            printf("%s, %s cache: not recorded with these reads\n", name, cache);
            c.unrecorded++;
            continue;
        }
        for (unsigned i = 0; i < LRU; i++) {
            uint64_t was = old->cells[i], is = row->cells[i];
            if (is != was)
                printf("%s, %s cache, %s%s: %" PRIu64 " instead of %" PRIu64 ": %s\n", name, cache,
                       i < ZCACHE ? "" : "all ", cell_names[i], is, was,
                       is > was ? "WORSE" : "better");
            c.worse += is > was;
        }
        add_row(&c.before, old);
        add_row(&c.after, row);
    }
    return c;
}

static bool is_acceptable(const struct comparison *c)
{
    const uint64_t *before = c->before.cells + ZCACHE, *after = c->after.cells + ZCACHE;
    return after[SCORE_MISSES] <= before[SCORE_MISSES] && after[SCORE_KIB] <= before[SCORE_KIB];
}

static int record(void)
{
    zc_autofree struct board *recorded = load_recorded(), *measured = measure(NULL);
    struct comparison c = compare(recorded, measured);
    const uint64_t *before = c.before.cells + ZCACHE, *after = c.after.cells + ZCACHE;
    printf("total: %" PRIu64 " misses instead of %" PRIu64 ", %" PRIu64 " KiB instead of %" PRIu64
           "\n",
           after[SCORE_MISSES], before[SCORE_MISSES], after[SCORE_KIB], before[SCORE_KIB]);
    if (!is_acceptable(&c)) {
        fprintf(stderr, "%s is unchanged, because a total has risen\n", ZC_SCOREBOARD);
        return 1;
    }
    FILE *out = fopen(ZC_SCOREBOARD, "we");
    if (!out) {
        perror(ZC_SCOREBOARD);
        return 1;
    }
    print_board(out, measured);
    return fclose(out) != 0;
}

/* ------------------------------------------------------------------ tests */

static void no_cell_is_worse_than_recorded(void **state)
{
    zc_autofree struct board *recorded = load_recorded(), *measured = measure(NULL);
    struct comparison c = compare(recorded, measured);
    if (c.worse || c.unrecorded)
        fail_msg("%u cells are worse, and %u rows are not recorded; --record %s this change",
                 c.worse, c.unrecorded, is_acceptable(&c) ? "accepts" : "refuses");
}

static void a_change_is_accepted_by_its_totals(void **state)
{
    static const struct {
        uint64_t misses, kib; /* of a second row, while the first falls from 100 to 90 in both */
        bool accepted;
    } cases[] = {{100, 100, true}, {110, 105, true}, {111, 50, false}, {50, 111, false}};
    zc_autofree struct board *before = calloc(1, sizeof(*before));
    zc_autofree struct board *after = calloc(1, sizeof(*after));
    before->n = after->n = 2;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        for (size_t r = 0; r < before->n; r++) {
            before->rows[r] = (struct row){.job = &jobs[r], .cells[ZCACHE] = 100, 100};
            after->rows[r] = (struct row){.job = &jobs[r], .cells[ZCACHE] = 90, 90};
        }
        after->rows[1].cells[ZCACHE + SCORE_MISSES] = cases[i].misses;
        after->rows[1].cells[ZCACHE + SCORE_KIB] = cases[i].kib;
        struct comparison c = compare(before, after);
        assert_int_equal(is_acceptable(&c), cases[i].accepted);
    }
}

/* Returns the promise that a row breaks, or NULL. The rows of a job are adjacent. */
static const char *broken_promise(const struct row *row)
{
    const struct job *job = row->job;
    const uint64_t *cells = row->cells;
    if (cells[OPTIMUM + SCORE_KIB] > cells[LRU + SCORE_KIB])
        return "LRU downloads less than the optimum";
    if (cells[OPTIMUM + SCORE_KIB] > cells[ZCACHE + SCORE_KIB] + SIM_MEMORY / K)
        return "it beats the optimum by more than its memory pool can explain";
    if (job->flags & BOUNDED && cells[DOWNLOADED] > 2 * row->read + 64 * M / K)
        return "it downloads more than twice the bytes read, plus 64 MiB";
    if (job->flags & WARMED && cells[EVICTED])
        return "it evicts warmed data";
    if (row->history != ABANDONED)
        return NULL;
    const uint64_t *empty = row[EMPTY - ABANDONED].cells;
    bool fits = sim_files(&job->layout) * job->layout.size <= SIM_CACHE;
    if (fits && job->flags & EPOCHS && cells[MISSES] * 10 > empty[MISSES] * 11)
        return "abandoned data costs it over a tenth more misses";
    if (fits && cells[SECOND_DOWNLOADED])
        return "beside abandoned data, its second epoch downloads something";
    if (!fits && cells[EVICTED] * M > SIM_CACHE / 4)
        return "it cannot fit, but takes the space of a job that may only have paused";
    return NULL;
}

static void the_recorded_rows_keep_the_promises(void **state)
{
    zc_autofree struct board *b = load_recorded();
    unsigned broken = 0;
    assert_true(b->n > ZC_ARRAY_SIZE(jobs));
    for (const struct row *row = b->rows; row < b->rows + b->n; row++) {
        const char *promise = broken_promise(row);
        if (promise)
            printf("%s, %s cache: %s\n", row->job->name, history_names[row->history], promise);
        broken += promise != NULL;
    }
    assert_int_equal(broken, 0);
}

static void the_yardsticks_match_known_results(void **state)
{
    static const struct {
        const char *reads; /* a digit is an extent of one page, and a letter one of two pages */
        uint64_t capacity, distinct, lru, optimum; /* in pages */
    } cases[] = {
        {"123412512345", 3, 5, 10, 7},
        {"123412341234", 3, 4, 12, 6},
        {"123412341234", 4, 4, 4, 4},
        {"ababab", 3, 4, 8, 6},
    };
    const uint32_t page = 4096;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct trace *t = trace_new();
        for (const char *extent = cases[i].reads; *extent; extent++) {
            trace_begin(t, TRACE_READ);
            trace_add_extent(t, (uint64_t)*extent, *extent >= 'a' ? 2 * page : page);
        }
        struct score lru = trace_replay(t, YARDSTICK_LRU, cases[i].capacity * page);
        struct score optimum = trace_replay(t, YARDSTICK_OPTIMUM, cases[i].capacity * page);
        assert_int_equal(lru.downloaded, cases[i].lru * page);
        assert_int_equal(lru.repeated, (cases[i].lru - cases[i].distinct) * page);
        assert_int_equal(optimum.downloaded, cases[i].optimum * page);
        trace_free(t);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_yardsticks_match_known_results),
        cmocka_unit_test(a_change_is_accepted_by_its_totals),
        cmocka_unit_test(no_cell_is_worse_than_recorded),
        cmocka_unit_test(the_recorded_rows_keep_the_promises),
    };
    if (access("/dev/shm", W_OK) == 0) /* the backing files are many, and nearly empty */
        setenv("TMPDIR", "/dev/shm", 1);
    if (argc == 1)
        return cmocka_run_group_tests(tests, NULL, NULL);
    if (strcmp(argv[1], "--record") == 0)
        return record();
    zc_autofree struct board *b = measure(argv + 1);
    print_board(stdout, b);
    return 0;
}
