/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of two clients that compete for one name. First they take turns, each with outdated
 * metadata, which every store must survive. Then they race, which needs atomic conditional writes. */
#include "doctor/internal.h"

#include "base/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define TURN_ROUNDS 2
#define RACE_ROUNDS 10
#define RIVALS 2
#define LOG_START "start\n"
/* Some stores evaluate a condition before they receive the body. Only uploads that take long enough
 * to overlap show that. */
#define RACE_PADDING ZC_MIB

struct rival {
    struct client *client;
    char path[32], line[32];
    struct client_file file;
    int result;
    struct zc_error err;
};

/* Prepares a round. The clients alternate in going first. */
static void rivals_init(struct thorough *t, struct rival *rivals, const char *path, unsigned round)
{
    for (unsigned i = 0; i < RIVALS; i++) {
        rivals[i] = (struct rival){.client = (i + round) % RIVALS ? &t->rival : &t->writer};
        snprintf(rivals[i].path, sizeof(rivals[i].path), "%s", path);
        snprintf(rivals[i].line, sizeof(rivals[i].line), "round %u, client %u\n", round, i);
    }
}

/* Returns the number of rivals that succeeded, or the error of one that failed with any other errno
 * than a loser's. */
static int rivals_count_winners(struct thorough *t, const struct rival *rivals, int loser_err)
{
    int winners = 0;
    for (size_t i = 0; i < RIVALS; i++) {
        if (rivals[i].result < 0 && rivals[i].result != loser_err) {
            t->text = rivals[i].err;
            return rivals[i].result;
        }
        winners += rivals[i].result == 0;
    }
    return winners;
}

static void rival_write(struct rival *r, const void *data, size_t len)
{
    if (r->result < 0)
        return;
    r->result = client_write(&r->file, data, len, &r->err);
    if (r->result < 0)
        client_close(&r->file, NULL);
}

static void rival_close(void *rivals, size_t i)
{
    struct rival *r = (struct rival *)rivals + i;
    if (r->result == 0)
        r->result = client_close(&r->file, &r->err);
}

/* Each rival that has opened its file writes its line, and closes the file. */
static void rivals_save(struct rival *rivals, bool races)
{
    static const char padding[4 * ZC_KIB];
    for (struct rival *r = rivals; r < rivals + RIVALS; r++) {
        rival_write(r, r->line, strlen(r->line));
        for (size_t n = 0; races && n < RACE_PADDING; n += sizeof(padding))
            rival_write(r, padding, sizeof(padding));
    }
    zc_thread_each(RIVALS, races ? RIVALS : 1, rival_close, rivals);
}

/* ---- one lock ---- */

static void lock_take(void *rivals, size_t i)
{
    struct rival *r = (struct rival *)rivals + i;
    r->result = client_open(r->client, r->path, O_WRONLY | O_CREAT | O_EXCL, &r->file, &r->err);
}

static int lock_round(struct thorough *t, unsigned round, bool races)
{
    struct rival rivals[RIVALS];
    struct zc_node node;
    char path[32];
    snprintf(path, sizeof(path), "%s-%u", races ? "raced-lock" : "lock", round);
    rivals_init(t, rivals, path, round);
    for (size_t i = 0; i < RIVALS; i++) /* both cache that the lock is free */
        client_stat(rivals[i].client, path, &node, NULL);
    zc_thread_each(RIVALS, races ? RIVALS : 1, lock_take, rivals);
    bool both = rivals[0].result == 0 && rivals[1].result == 0;
    rivals_save(rivals, false);
    if (both)
        return check_failed(t, "both clients created '%s' with O_EXCL", path);
    int winners = rivals_count_winners(t, rivals, -EEXIST);
    if (winners == 0)
        return check_failed(t, "neither client could create '%s' with O_EXCL", path);
    return winners < 0 ? winners : expect_text(t, path, rivals[rivals[0].result == 0 ? 0 : 1].line);
}

/* ---- one log ---- */

/* Both clients open the log before either appends to it. */
static int log_round(struct thorough *t, unsigned round, bool races)
{
    struct rival rivals[RIVALS];
    zc_autobuf struct zc_buf log = {0};
    char path[32];
    snprintf(path, sizeof(path), "%s-%u", races ? "raced-log" : "log", round);
    rivals_init(t, rivals, path, round);
    int r = client_save(&t->writer, path, O_APPEND, LOG_START, strlen(LOG_START), &t->text);
    if (r < 0)
        return r;
    for (struct rival *v = rivals; v < rivals + RIVALS; v++)
        v->result = client_open(v->client, path, O_WRONLY | O_CREAT | O_APPEND, &v->file, &v->err);
    rivals_save(rivals, races);
    for (struct rival *v = rivals; v < rivals + RIVALS && !races; v++) {
        if (v->result == -ESTALE) /* the loser's next open must see the winner's version */
            v->result = client_save(v->client, path, O_APPEND, v->line, strlen(v->line), &v->err);
    }
    r = rivals_count_winners(t, rivals, races ? -ESTALE : 0);
    if (r >= 0)
        r = client_load(&t->reader, path, 0, RACE_PADDING + ZC_KIB, &log, &t->text);
    if (r < 0)
        return r;
    bool complete = strncmp(log.p, LOG_START, strlen(LOG_START)) == 0;
    for (size_t i = 0; i < RIVALS; i++)
        complete &=
            rivals[i].result < 0 || memmem(log.p, log.len, rivals[i].line, strlen(rivals[i].line));
    return complete ? 0 : check_failed(t, "'%s' lacks a line whose close succeeded", path);
}

/* ---- the checks ---- */

static int play(struct thorough *t, int (*round)(struct thorough *, unsigned, bool), bool races,
                const char *outcome)
{
    unsigned rounds = races ? RACE_ROUNDS : TURN_ROUNDS;
    for (unsigned i = 0; i < rounds; i++) {
        if (t->d->interrupted)
            return check_untested(t, CHECK_INTERRUPTED);
        int r = round(t, i, races);
        if (r < 0)
            return r;
    }
    return check_passed(t, "%s, in %u rounds %s", outcome, rounds,
                        races ? "at the same moment" : "in turn");
}

#define ONE_WINNER "one of two clients got the lock"
#define NO_LOSS "no confirmed line of two clients was lost"

static int check_lock(struct thorough *t)
{
    return play(t, lock_round, false, ONE_WINNER);
}

static int check_log(struct thorough *t)
{
    return play(t, log_round, false, NO_LOSS);
}

/* A few rounds can miss a race, so a store that is known to leave one fails without them. */
static int check_lock_race(struct thorough *t)
{
    if (t->d->store.create_races)
        return check_failed(t, "the store cannot make a write depend on the absence of the file");
    return play(t, lock_round, true, ONE_WINNER);
}

static int check_log_race(struct thorough *t)
{
    if (t->d->store.replace_races)
        return check_failed(t, "the store cannot make a write depend on the version of the file");
    return play(t, log_round, true, NO_LOSS);
}

#define REMEDY_LOCK "do not coordinate machines through lock files or table commits on this store"
#define REMEDY_LOG "let only one machine write each file"

const struct check rival_checks[] = {
    {"lock", check_lock, "a lock file does not exclude other machines", REMEDY_LOCK},
    {"log", check_log, "a file that several machines modify loses changes", REMEDY_LOG},
    {"lock race", check_lock_race, "machines that take a lock at the same moment can both get it",
     REMEDY_LOCK},
    {"log race", check_log_race, "machines that modify a file at the same moment can lose a change",
     REMEDY_LOG},
    {0},
};
