/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The driver of the write path simulation.
 *
 *     sim_writes all LENGTH             every sequence of up to LENGTH events, in every scenario
 *     sim_writes random COUNT SEED      that many longer sequences
 *         [FIRST LAST]                  only those in these scenarios, to divide a long run
 *     sim_writes replay SCENARIO EVENTS one sequence, with a trace
 *     sim_writes trace COUNT SEED       traces of that many sequences, with and without handovers
 *
 * A trace has each call's result, request, log message, recovery record and handover state. A change
 * that alters no behavior leaves the output of `trace` as it is. The cache's threads can shift a time
 * by a nanosecond, so replay a sequence that differs only in times.
 *
 * A failing sequence is shortened, and printed as the arguments that replay it. If
 * SIM_FIRST_FAILURE is set, no further sequence runs after that.
 */
#include "sim.h"

#include "base/invariant.h"
#include "base/log.h"

#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* Each store without and with write-back, and then S3 with deferred renames. */
#define MOUNTS (STORE_KINDS * 2 + 1)
#define SCENARIOS (MOUNTS * BASE_KINDS * SAVE_SIZES * 2)
#define MAX_EVENTS 14
#define MAX_REPORTS 200

/* Longer sequences that `all` includes, because a short random run is unlikely to contain them. */
static const char *const rare_sequences[] = {
    /* A save loses its last response while the previous save is still unsent. */
    "wcCLsc", "OwcAOLsc", "OwcAOLscOTO", "OwcAOLscu", "OwcAOLscC", "OwcAOLscd", "OwcAOLscsc",
    "OwcAOLscr",
    /* The daemon crashes after the truncation of a partly evicted file. */
    "wesC", "eftC", "sfettC",
    /* A write fails on top of a dead writer's tail. */
    "aUfewct", "sfekoxce", "sfeCoxkw", "RToxcw",
    /* A quarantined file has the same content as the version in the store. */
    "etxcw", "etxiw", "etxkw", "OecetxcwO",
    /* The daemon ends after a rename, which may be deferred. */
    "scrC", "srwZ", "srY", "scrHC",
    /* A file forks twice after a lost response. */
    "wLfwecwp", "wiaLPwfws", "wLfseiwk",
    /* An unconfirmed save follows a confirmed one that has a conflict. */
    "wcRsOcC", "wcRsTAOcC",
    /* Spans of a confirmed file are evicted or faulted in before the daemon ends. */
    "sfAwfVE", "sfAwfFC", "sfAwfEtZ", "OwftZ", "OwcTAY",
    /* The daemon crashes in an append that extends a confirmed save. */
    "eUcefe", "ecUef", "ecUecT", "acUaf", "ecLefC", "OecAOUei",
    /* An extended file is uploaded while its next save is being written. */
    "ecsdcZ", "ecsTcC", "OecAsOTcC", "ecsLTcC", "ecsETcC", "ecsPT",
    /* A power loss leaves a staging file that is shorter than its span map. */
    "tcYZ", "OwfYZ", "LecYZ",
    /* Calls that the model must not take for the confirmation of a newer save. */
    "wceRcfC", "siNsfsLc", "tiskep", "ReperC",
    /* The operation of a released caller meets a successor, a deletion or the next daemon. */
    "siS", "sgS", "scmS", "mS", "mR", "nS", "scnS", "OsiASO", "siSC", "siSH", "sid", "scm1C",
    /* A confirmed save meets a power loss, a rejection or a handover. */
    "scZ", "scY", "Nscd", "sHk", "sfwHk", "sxHc",
    /* A lost write or a deleted fragment meets the next daemon, before or after its end. */
    "spD", "spDC", "spDH", "spDZ", "spDHC", "spDscC", "spC", "oxcC", "oxcTZ", "oxcHC", "oxcscC",
    "oxcTscTZ", "oxcCscC", "oxcrC"};

bool tracing;
static unsigned scenario_number;
static const char *running;
static char failure[100]; /* the first violation of the current run, or "" */
static unsigned long sequences, failures;

void trace(const char *format, ...)
{
    va_list args;
    if (!tracing)
        return;
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
}

void violation(unsigned invariant, const char *what)
{
    trace("    VIOLATION: %s", what);
    if (!failure[0])
        snprintf(failure, sizeof(failure), "invariant %u: %s", invariant, what);
}

void fatal(const char *condition)
{
    printf("replay %u %s: expected %s\n", scenario_number, running ? running : "", condition);
    fflush(stdout);
    abort();
}

void zc_invariant_broken(const char *invariant)
{
    fatal(invariant);
}

/* Removes the lowest digit in this radix from *number, and returns it. */
static unsigned take_digit(unsigned *number, unsigned radix)
{
    unsigned digit = *number % radix;
    *number /= radix;
    return digit;
}

static bool run(const char *letters)
{
    struct scenario s;
    unsigned number = scenario_number;
    s.temporary = take_digit(&number, 2);
    s.size = take_digit(&number, SAVE_SIZES);
    s.base = take_digit(&number, BASE_KINDS);
    s.defer_renames = number == MOUNTS - 1;
    s.write_back = take_digit(&number, 2) || s.defer_renames;
    s.store = take_digit(&number, STORE_KINDS);
    trace("replay %u %s: store %d, write-back %d, deferred renames %d, base %d, size %d",
          scenario_number, letters, s.store, s.write_back, s.defer_renames, s.base, s.size);
    failure[0] = '\0';
    running = letters;
    bool happened = job_run(&s, letters);
    running = NULL;
    return happened;
}

/* Prints the failure of the last run, without the events that it does not need. */
static void report(const char *letters)
{
    char shortest[MAX_EVENTS + 1], candidate[MAX_EVENTS + 1], wanted[sizeof(failure)];
    strcpy(shortest, letters);
    strcpy(wanted, failure);
    for (size_t i = strlen(shortest); i-- > 0 && !tracing;) {
        memcpy(candidate, shortest, i);
        strcpy(candidate + i, shortest + i + 1);
        run(candidate);
        if (strcmp(failure, wanted) == 0) {
            strcpy(shortest, candidate);
            i = strlen(shortest);
        }
    }
    printf("replay %u %s: %s\n", scenario_number, shortest, wanted);
}

/* Returns true if longer sequences with this start are worth running. */
static bool check(const char *letters)
{
    if (failures && getenv("SIM_FIRST_FAILURE"))
        return false;
    bool happened = run(letters);
    sequences++;
    if (!failure[0])
        return happened;
    if (failures++ < MAX_REPORTS)
        report(letters);
    return false;
}

static void enumerate(char *letters, size_t length, size_t limit)
{
    for (size_t i = 0; length < limit && i < event_count; i++) {
        if (events[i].long_runs && limit <= 2)
            continue;
        letters[length] = events[i].letter;
        letters[length + 1] = '\0';
        if (check(letters))
            enumerate(letters, length + 1, limit);
    }
}

static void sample(unsigned *seed, char letters[MAX_EVENTS + 1])
{
    static const char saving[] = "ssewwffcc"; /* half of the events make data to lose */
    memset(letters, 0, MAX_EVENTS + 1);
    for (int i = 4 + rand_r(seed) % (MAX_EVENTS - 3); i-- > 0;) {
        size_t pick = (size_t)rand_r(seed);
        if (rand_r(seed) % 2)
            letters[i] = saving[pick % strlen(saving)];
        else
            letters[i] = events[pick % event_count].letter;
    }
}

/* Traces a sequence, and then the same sequence with a handover after each event. */
static void trace_twice(const char *letters)
{
    char interrupted[2 * MAX_EVENTS + 1] = "";
    for (size_t i = 0; letters[i]; i++) {
        interrupted[2 * i] = letters[i];
        interrupted[2 * i + 1] = 'H';
    }
    run(letters);
    run(interrupted);
    sequences += 2;
}

static void trace_scenario(unsigned long count, unsigned *seed)
{
    char letters[MAX_EVENTS + 1];
    for (unsigned long i = scenario_number; i < count; i += (unsigned long)SCENARIOS) {
        sample(seed, letters);
        size_t rare = (size_t)rand_r(seed) % (3 * ZC_ARRAY_SIZE(rare_sequences));
        trace_twice(rare < ZC_ARRAY_SIZE(rare_sequences) ? rare_sequences[rare] : letters);
    }
}

int main(int argc, char **argv)
{
    char letters[MAX_EVENTS + 1];
    unsigned long number = argc > 2 ? strtoul(argv[2], NULL, 10) : 0;
    bool all = argc == 3 && strcmp(argv[1], "all") == 0 && number <= MAX_EVENTS;
    bool samples = (argc == 4 || argc == 6) && strcmp(argv[1], "random") == 0;
    bool replays = argc == 4 && strcmp(argv[1], "replay") == 0 && strlen(argv[3]) <= MAX_EVENTS;
    bool traces = argc == 4 && strcmp(argv[1], "trace") == 0;
    if (!all && !samples && !replays && !traces) {
        fprintf(stderr, "usage: sim_writes all LENGTH | random COUNT SEED [FIRST LAST] | "
                        "replay SCENARIO EVENTS | trace COUNT SEED\n");
        return 2;
    }
    unsigned seed = samples || traces ? (unsigned)strtoul(argv[3], NULL, 10) : 0;
    unsigned long first = argc == 6 ? strtoul(argv[4], NULL, 10) : 0;
    unsigned long last = argc == 6 ? strtoul(argv[5], NULL, 10) : ULONG_MAX;
    tracing = replays || traces;
    if (!traces)
        setlinebuf(stdout);
    if (!tracing)
        zc_log_set_level(ZC_LOG_ERR);
    events_init();
    machine_init();
    for (scenario_number = 0; scenario_number < SCENARIOS; scenario_number++) {
        if (all)
            enumerate(letters, 0, number);
        for (size_t i = 0; all && i < ZC_ARRAY_SIZE(rare_sequences); i++)
            check(rare_sequences[i]);
        for (unsigned long i = scenario_number; samples && i < number;
             i += (unsigned long)SCENARIOS) {
            sample(&seed, letters);
            if (first <= scenario_number && scenario_number <= last)
                check(letters);
        }
        if (replays && scenario_number == number)
            check(argv[3]);
        if (traces)
            trace_scenario(number, &seed);
    }
    machine_exit();
    printf("%lu sequences, %lu failed\n", sequences, failures);
    return failures > 0 || sequences == 0;
}
