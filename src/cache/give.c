/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Giving the cache to another daemon, which takes over the mount (daemon/upgrade.c). If it
 * fails, this one serves on with what it has.
 *
 * The folder then has another writer, and only that one may change it. So the former owner closes
 * the index, keeps no descriptor through which a file could be written, and removes none. It goes
 * on with its table in memory. That table grows old: the new owner evicts files, and may fetch them
 * again in part. All that changes a file's time, by which the former owner knows such files and
 * leaves them alone.
 *
 * Both may read one unfinished file. The index does not know blocks of chunks that are not whole; the
 * former owner tells the new one of them (blocks.c). The new owner writes nothing to such a file, and makes no
 * holes in it, until the kernel tells that nobody else has it open.
 */
#include "cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#define GIVE_TICK_NS (20 * ZC_NS_PER_MS) /* a file's time is that of the last tick: 10 ms at most */

/* ------------------------------------------------------------------ the former owner */

/* Under the lock, so that the object is not released meanwhile. */
static void give_unfinished(struct zc_cache *c, const struct zc_cobj *o)
{
    char path[40];
    snprintf(path, sizeof(path), "/proc/self/fd/%d", o->fd);
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    /* Without a free descriptor it gets one that cannot be read either: its readers go to the
       store. */
    while (dup3(fd < 0 ? c->store->dirfd : fd, o->fd, O_CLOEXEC) < 0 &&
           (errno == EINTR || errno == EBUSY))
        ;
    if (!o->present && !(table_slot(&c->table, o->slot)->flags & SLOT_HANDED))
        store_file_unlink(c->store, o->id); /* the new owner does not know the file */
}

/* Waits for all who work on a file that nobody holds. Those who come later see c->given. Under the
   lock, lets go of it. */
static void give_files(struct zc_cache *c)
{
    for (uint32_t n = 0; n < c->table.top;) {
        struct slot *s = table_slot(&c->table, n);
        if (s->used && s->flags & SLOT_BUSY) {
            s->flags |= SLOT_WANTED;
            pthread_cond_wait(&c->changed, &c->lock);
            continue;
        }
        if (s->used && (s->flags & (SLOT_HELD | SLOT_COMPLETE)) == SLOT_HELD)
            give_unfinished(c, s->u.obj);
        else if (s->used && !(s->flags & (SLOT_HELD | SLOT_HANDED)) && table_left(&c->table, n))
            blocks_drop(c, n);
        n++;
    }
    while (c->unlinking)
        pthread_cond_wait(&c->changed, &c->lock);
}

/* The daemon that got the cache has failed. Whoever has it next looks at all files, as after a crash. */
static void give_failed(struct zc_cache *c)
{
    unlinkat(c->store->dirfd, "index.sum", 0);
}

int zc_cache_hand_over(struct zc_cache *c)
{
    c->left_over = false;
    store_look(c->store); /* the new owner knows the folder by its lock */
    if (c->given == CACHE_GIVEN) {
        give_failed(c);
        return c->store->lockfd;
    }
    cache_end_threads(c);
    pthread_mutex_lock(&c->lock);
    c->given = CACHE_GIVING;
    give_files(c);
    c->given = CACHE_GIVEN;
    if (verify_has_unseen(c))
        index_seal_as_of(c->index, c->sealed_ns);
    /* Else the new owner heeds no blocks. */
    bool trusted = c->doubted == 0 && !c->untidy && !c->table.unlike;
    pthread_mutex_unlock(&c->lock);
    index_leave(c->index, true, trusted);
    c->given_ns = zc_wall_ns() - GIVE_TICK_NS;
    return c->store->lockfd;
}

void zc_cache_left_over(struct zc_cache *c)
{
    give_failed(c);
    c->left_over = true;
}

bool give_is_changed(const struct zc_cache *c, const struct stat *st)
{
    int64_t since = c->given_ns;
    return since && st->st_ctim.tv_sec * ZC_NS_PER_S + st->st_ctim.tv_nsec >= since;
}

/* ------------------------------------------------------------------ the new owner */

bool give_is_shared(struct zc_cobj *o)
{
    if (o->shared && pieces_alone(o->fd) == 0) {
        fcntl(o->fd, F_SETLEASE, F_UNLCK);
        o->shared = false;
    }
    return o->shared;
}
