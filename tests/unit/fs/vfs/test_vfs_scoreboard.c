/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scoreboard of read-ahead, prefetch and eviction: the cost of each access pattern on an empty
 * and on a full cache. The test fails if a cell is worse than in scoreboard.txt.
 *
 *     test_vfs_scoreboard --record     rewrites scoreboard.txt, whose diff shows a change's effect
 *     test_vfs_scoreboard NAME...      prints the rows whose names contain one of these texts
 */
#include "readers.h"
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
enum cell { MISSES, REQUESTS, DOWNLOADED, EVICTED, SECOND_MISSES, SECOND_DOWNLOADED, CELLS };

static const char *const cell_names[] = {"misses", "requests", "KiB", "evicted", "misses2", "KiB2"};
static const char *const history_names[] = {"empty", "abandoned", "recent"};
static const char legend[] =
    "# Written by test_vfs_scoreboard --record. Each job runs on three caches of 1 GiB: an empty "
    "one,\n"
    "# one that a neighbor filled an hour ago, and one that the neighbor has just read again.\n"
    "# misses: reads that waited for the store. KiB: downloaded. evicted: MiB of the neighbor's "
    "data.\n"
    "# misses2, KiB2: the same in a second epoch, for the jobs that have one.\n";

struct row {
    uint64_t cells[HISTORIES][CELLS];
    uint64_t read; /* bytes */
};

static void run(const struct job *job, enum history history, struct row *row)
{
    struct sim_node *n = sim_new(&job->layout, !(job->flags & NO_PREFETCH));
    if (history != EMPTY && job->flags & WARMED) {
        sim_neighbor_warm(n);
    } else if (history != EMPTY) {
        sim_neighbor_read(n);
        sim_neighbor_read(n);
    }
    sim_wait(n, history == ABANDONED ? 3600 : 10);
    sim_take_cost(n);
    uint64_t *cells = row->cells[history], neighbor = sim_neighbor_cached_bytes(n);
    job->read(n, &job->layout, &job->pattern, 1);
    struct sim_cost cost = sim_take_cost(n);
    row->read = cost.read;
    cells[MISSES] = cost.misses;
    cells[REQUESTS] = cost.requests;
    cells[DOWNLOADED] = (cost.downloaded + K - 1) / K;
    cells[EVICTED] = (neighbor - sim_neighbor_cached_bytes(n)) / M;
    if (job->flags & EPOCHS)
        job->read(n, &job->layout, &job->pattern, 2);
    cost = sim_take_cost(n);
    cells[SECOND_MISSES] = cost.misses;
    cells[SECOND_DOWNLOADED] = (cost.downloaded + K - 1) / K;
    sim_free(n);
}

static struct row measure(const struct job *job)
{
    struct row row = {0};
    for (enum history h = 0; h < HISTORIES; h++)
        run(job, h, &row);
    return row;
}

static void print_heading(FILE *out)
{
    fprintf(out, "%s#%35s", legend, "");
    for (enum history h = 0; h < HISTORIES; h++)
        fprintf(out, " | %53s", history_names[h]);
    fprintf(out, "\n# %-25s %8s", "job", "KiB read");
    for (unsigned i = 0; i < HISTORIES * CELLS; i++)
        fprintf(out, "%s %8s", i % CELLS ? "" : " |", cell_names[i % CELLS]);
    fprintf(out, "\n");
}

static void print_row(FILE *out, const struct job *job, const struct row *row)
{
    fprintf(out, "%-27s %8" PRIu64, job->name, row->read / K);
    for (unsigned i = 0; i < HISTORIES * CELLS; i++)
        fprintf(out, "%s %8" PRIu64, i % CELLS ? "" : " |", row->cells[i / CELLS][i % CELLS]);
    fprintf(out, "\n");
}

/* Reads the next row of the file, which must be that of `job`. */
static struct row recorded_row(FILE *in, const struct job *job)
{
    struct row row = {0};
    char line[512] = "#";
    while (line[0] == '#')
        assert_non_null(fgets(line, sizeof(line), in));
    char *at = strchr(line, ' ');
    assert_non_null(at);
    *at++ = '\0';
    assert_string_equal(line, job->name);
    row.read = strtoull(at, &at, 10) * K;
    for (unsigned i = 0; i < HISTORIES * CELLS; i++)
        row.cells[i / CELLS][i % CELLS] = strtoull(at + strspn(at, " |"), &at, 10);
    return row;
}

static void no_cell_is_worse_than_recorded(void **state)
{
    FILE *in = fopen(ZC_SCOREBOARD, "re");
    assert_non_null(in);
    unsigned worse = 0;
    for (const struct job *job = jobs; job < jobs + ZC_ARRAY_SIZE(jobs); job++) {
        struct row before = recorded_row(in, job), after = measure(job);
        for (unsigned i = 0; i < HISTORIES * CELLS; i++) {
            uint64_t was = before.cells[i / CELLS][i % CELLS],
                     is = after.cells[i / CELLS][i % CELLS];
            if (is != was)
                printf("%s, %s cache, %s: %" PRIu64 " instead of %" PRIu64 ": %s\n", job->name,
                       history_names[i / CELLS], cell_names[i % CELLS], is, was,
                       is > was ? "WORSE" : "better; keep it with --record");
            worse += is > was;
        }
    }
    fclose(in);
    assert_int_equal(worse, 0);
}

/* Returns the promise that a row breaks, or NULL. */
static const char *broken_promise(const struct job *job, const struct row *row)
{
    for (enum history h = 0; h < HISTORIES; h++) {
        if (job->flags & BOUNDED && row->cells[h][DOWNLOADED] * K > 2 * row->read + 64 * M)
            return "it downloads more than twice the bytes read, plus 64 MiB";
        if (job->flags & WARMED && row->cells[h][EVICTED])
            return "it evicts warmed data";
    }
    const uint64_t *empty = row->cells[EMPTY], *full = row->cells[ABANDONED];
    bool fits = sim_files(&job->layout) * job->layout.size <= SIM_CACHE;
    if (fits && job->flags & EPOCHS && full[MISSES] * 10 > empty[MISSES] * 11)
        return "abandoned data costs it over a tenth more misses";
    if (fits && full[SECOND_DOWNLOADED])
        return "beside abandoned data, its second epoch downloads something";
    if (!fits && full[EVICTED] * M > SIM_CACHE / 4)
        return "it cannot fit, but takes the space of a job that may only have paused";
    return NULL;
}

static void the_recorded_rows_keep_the_promises(void **state)
{
    FILE *in = fopen(ZC_SCOREBOARD, "re");
    assert_non_null(in);
    unsigned broken = 0;
    for (const struct job *job = jobs; job < jobs + ZC_ARRAY_SIZE(jobs); job++) {
        struct row row = recorded_row(in, job);
        const char *promise = broken_promise(job, &row);
        if (promise)
            printf("%s: %s\n", job->name, promise);
        broken += promise != NULL;
    }
    fclose(in);
    assert_int_equal(broken, 0);
}

/* Prints the rows that match one of the names, or all rows if there is no name. */
static void print_rows(FILE *out, char **names)
{
    print_heading(out);
    for (const struct job *job = jobs; job < jobs + ZC_ARRAY_SIZE(jobs); job++) {
        bool wanted = !*names;
        for (char **name = names; *name; name++)
            wanted = wanted || strstr(job->name, *name);
        if (!wanted)
            continue;
        struct row row = measure(job);
        print_row(out, job, &row);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_cell_is_worse_than_recorded),
        cmocka_unit_test(the_recorded_rows_keep_the_promises),
    };
    if (access("/dev/shm", W_OK) == 0) /* the backing files are many, and nearly empty */
        setenv("TMPDIR", "/dev/shm", 1);
    if (argc == 1)
        return cmocka_run_group_tests(tests, NULL, NULL);
    bool records = strcmp(argv[1], "--record") == 0;
    FILE *out = records ? fopen(ZC_SCOREBOARD, "we") : stdout;
    if (!out) {
        perror(ZC_SCOREBOARD);
        return 1;
    }
    print_rows(out, argv + (records ? argc : 1));
    return fclose(out) != 0;
}
