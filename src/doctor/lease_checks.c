/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The check of --global-locks. Two lock tables with connections of their own stand for two mounts,
 * and ask for the same lock files at the same moment. The first round creates the leases, and the
 * later ones replace them, so both kinds of precondition race.
 */
#include "doctor/internal.h"

#include "base/thread.h"
#include "fs/locks/locks.h"
#include "net/client/net.h"

#include <errno.h>
#include <semaphore.h>

#define LEASE_MOUNTS 2
#define LEASE_FILES 8
#define LEASE_ROUNDS 4
/* Between the rounds: the releases arrive, and Google accepts the next write of each name. */
#define LEASE_REST_US 1200000

struct contender {
    struct zc_net *net;
    struct zc_backend *be;
    struct zc_locks *locks;
    struct zc_locks_source *source;
    int results[LEASE_FILES];
    sem_t replies;
};

static void contender_reply(void *user, uint64_t request, int err)
{
    struct contender *c = user;
    c->results[request] = err;
    sem_post(&c->replies);
}

static int contender_start(struct thorough *t, struct contender *c, const char *directory)
{
    const struct zc_source *src = t->d->src;
    const struct zc_net_config net = {.loops = 1, .connections = LEASE_FILES};
    const struct zc_locks_frontend frontend = {.reply = contender_reply, .user = c};
    struct zc_source_store store;
    if (zc_net_new(&net, &c->net) < 0 || !(c->locks = zc_locks_new()))
        return zc_error_set(&t->text, -ENOMEM, "out of memory");
    int r = src->kind->open(c->net, src, &t->reader.source.o, &store, &t->text);
    if (r < 0)
        return r;
    c->be = store.be;
    r = zc_doc_probe(c->be, &t->text);
    if (r == 0)
        r = zc_locks_probe(c->be, directory, &t->text);
    if (r < 0)
        return r;
    const struct zc_locks_source_config cfg = {.at = "",
                                               .directory = directory,
                                               .be = c->be,
                                               .timeout_ns = t->reader.source.o.write_timeout};
    if (zc_locks_add_source(c->locks, &cfg, &c->source) < 0 ||
        zc_locks_open(c->locks, &frontend, -1, false) < 0)
        return zc_error_set(&t->text, -ENOMEM, "out of memory");
    zc_locks_pause(c->locks, false);
    return 0;
}

static void contender_stop(struct contender *c)
{
    zc_locks_stop(c->locks);
    if (c->source)
        zc_locks_remove_source(c->locks, c->source);
    zc_backend_free(c->be);
    if (c->net)
        zc_net_free(c->net);
    zc_locks_free(c->locks);
}

/* Tries to lock all files, and waits for the results. */
static void contender_race(void *contenders, size_t which)
{
    struct contender *c = (struct contender *)contenders + which;
    for (uint64_t i = 0; i < LEASE_FILES; i++) {
        char path[32];
        snprintf(path, sizeof(path), "%u.lock", (unsigned)i);
        const struct zc_lock_file file = {.id = i, .inode = i, .path = path};
        int r = zc_locks_lock(c->locks, &file, ZC_LOCK_EXCLUSIVE, false, i);
        if (r != -EINPROGRESS)
            contender_reply(c, i, r);
    }
    for (size_t i = 0; i < LEASE_FILES; i++)
        TEMP_FAILURE_RETRY(sem_wait(&c->replies));
}

static int lease_judge(struct thorough *t, const struct contender *all, size_t file)
{
    unsigned holders = 0;
    for (const struct contender *c = all; c < all + LEASE_MOUNTS; c++) {
        if (c->results[file] < 0 && c->results[file] != -EWOULDBLOCK)
            return check_failed(t, "a client could not acquire a lease");
        holders += c->results[file] == 0;
    }
    if (holders == 1)
        return 0;
    return check_failed(t, "%s got a lock file", holders ? "both clients" : "neither client");
}

static int lease_race(struct thorough *t, struct contender *all)
{
    for (unsigned round = 0; round < LEASE_ROUNDS; round++) {
        if (t->d->interrupted)
            return check_untested(t, CHECK_INTERRUPTED);
        if (round > 0)
            usleep(LEASE_REST_US);
        zc_thread_each(LEASE_MOUNTS, LEASE_MOUNTS, contender_race, all);
        for (size_t i = 0; i < LEASE_FILES; i++) {
            int r = lease_judge(t, all, i);
            if (r < 0)
                return r;
            for (struct contender *c = all; c < all + LEASE_MOUNTS; c++)
                zc_locks_closed(c->locks, i);
        }
    }
    return check_passed(t, "one of two clients got the lock file, in %u races",
                        LEASE_ROUNDS * LEASE_FILES);
}

static int check_leases(struct thorough *t)
{
    struct contender all[LEASE_MOUNTS] = {0};
    char directory[sizeof(t->d->scratch) + sizeof("/leases")];
    int r = zc_locks_check_traits(t->reader.daemon.be, &t->text);
    if (r < 0)
        return r;
    /* A few rounds can miss a race, so a store that is known to leave one fails without them. */
    if (t->d->store.create_races || t->d->store.replace_races)
        return check_failed(t, "the store cannot make a write depend on the version of the file");
    snprintf(directory, sizeof(directory), "%s/leases", t->d->scratch);
    for (size_t i = 0; i < LEASE_MOUNTS; i++)
        sem_init(&all[i].replies, 0, 0);
    for (size_t i = 0; i < LEASE_MOUNTS && r == 0; i++)
        r = contender_start(t, &all[i], directory);
    if (r == 0)
        r = lease_race(t, all);
    for (size_t i = 0; i < LEASE_MOUNTS; i++) {
        contender_stop(&all[i]);
        sem_destroy(&all[i].replies);
    }
    return r;
}

const struct check lease_checks[] = {
    {"exclusion", check_leases, "a lock file does not exclude other mounts",
     "keep the lock files in a store with atomic conditional writes"},
    {0},
};
