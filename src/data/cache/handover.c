/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handover of the cache to the daemon that takes over the mount (daemon/handover/upgrade.c). If
 * that daemon fails, the old daemon continues to serve the data that is already cached.
 *
 * After the handover only the new owner may modify the directory. So the old owner closes the
 * index, keeps no writable descriptor and unlinks no file. It continues with its in-memory table,
 * which becomes stale as the new owner evicts files and perhaps downloads parts of them again.
 * Every such change updates the file's ctime, by which the old owner recognizes these files and
 * ignores them.
 *
 * Both daemons may read the same partial file. The index does not record the blocks of incomplete
 * chunks, so the old owner passes them on separately (blocks.c). The new owner neither writes to
 * such a file nor punches holes in it until the kernel confirms that no other process has it open.
 */
#include "data/cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#define CTIME_TICK_NS (20 * ZC_NS_PER_MS) /* margin for ctime, which lags by up to one 10 ms tick */

/* Replaces the descriptor of a pinned partial object with a read-only descriptor. Called with the
 * lock held, so that the object cannot be released meanwhile. */
static void handover_make_read_only(struct zc_cache *c, const struct zc_cobj *o)
{
    zc_assert_locked(&c->lock);
    char path[40];
    snprintf(path, sizeof(path), "/proc/self/fd/%d", o->fd);
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    /* If the file cannot be reopened, substitute the directory's descriptor. Reads on it fail, so
     * readers fall back to the store. */
    while (dup3(fd < 0 ? c->store->dirfd : fd, o->fd, O_CLOEXEC) < 0 &&
           (errno == EINTR || errno == EBUSY))
        ;
    if (!o->present && !(table_slot(&c->table, o->slot)->flags & SLOT_BLOCKS_SAVED))
        store_file_unlink(c->store, o->id); /* the new owner has no record of this file */
}

/* Prepares all backing files for the handover, and waits for file operations in progress. Threads
 * that start later see c->handed_over and modify nothing. Drops the lock
 * temporarily. */
static void handover_prepare_files(struct zc_cache *c)
{
    zc_assert_locked(&c->lock);
    for (uint32_t n = 0; n < c->table.top;) {
        struct slot *s = table_slot(&c->table, n);
        if (s->used && s->flags & SLOT_BUSY) {
            s->flags |= SLOT_WANTED;
            pthread_cond_wait(&c->changed, &c->lock);
            continue;
        }
        if (s->used && (s->flags & (SLOT_PINNED | SLOT_COMPLETE)) == SLOT_PINNED)
            handover_make_read_only(c, s->u.obj);
        else if (s->used && !(s->flags & (SLOT_PINNED | SLOT_BLOCKS_SAVED)) &&
                 table_partial_chunks(&c->table, n))
            blocks_drop(c, n);
        n++;
    }
    while (c->unlinking)
        pthread_cond_wait(&c->changed, &c->lock);
}

int zc_cache_hand_over(struct zc_cache *c)
{
    c->handover_failed = false;
    store_restore_lock(c->store); /* the new owner finds the directory through its lock file */
    if (c->handed_over == CACHE_HANDED_OVER) {
        store_remove_seal(c->store);
        return c->store->lockfd;
    }
    cache_stop_threads(c);
    pthread_mutex_lock(&c->lock);
    c->handed_over = CACHE_HANDING_OVER;
    handover_prepare_files(c);
    c->handed_over = CACHE_HANDED_OVER;
    if (verify_has_unseen(c))
        index_seal_as_of(c->index, c->sealed_ns);
    /* The new owner restores the saved blocks only if the index is sealed as trusted. */
    bool trusted = c->unverified == 0 && !c->untidy && !c->table.saved_blocks_stale;
    pthread_mutex_unlock(&c->lock);
    index_detach(c->index, true, trusted);
    c->handover_ns = zc_wall_ns() - CTIME_TICK_NS;
    return c->store->lockfd;
}

void zc_cache_handover_failed(struct zc_cache *c)
{
    store_remove_seal(c->store);
    c->handover_failed = true;
}
