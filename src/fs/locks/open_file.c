/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The open files of the lock table, their local conflicts, and their paths.
 *
 * Locks conflict if they share an inode, as in the kernel. Those on lock files also conflict if they
 * share a path, because a lock file gets a new inode whenever another mount writes or recreates it.
 */
#include "fs/locks/internal.h"

#include "base/digest.h"
#include "base/log.h"
#include "base/text.h"

#include <string.h>

static struct zc_list *path_bucket(struct zc_locks *all, const char *path)
{
    return &all->by_path[zc_hash64(0, path, strlen(path)) % LOCKS_BUCKETS];
}

struct open_file *open_file_find(struct zc_locks *all, uint64_t id)
{
    zc_assert_locked(&all->lock);
    zc_list_each (struct open_file, f, &all->by_id[id % LOCKS_BUCKETS], id_link) {
        if (f->id == id)
            return f;
    }
    return NULL;
}

struct open_file *open_file_new(struct zc_locks *all, uint64_t id, uint64_t inode)
{
    zc_assert_locked(&all->lock);
    struct open_file *f = malloc(sizeof(*f));
    if (!f)
        return NULL;
    *f = (struct open_file){.id = id, .inode = inode};
    zc_list_init(&f->inode_link);
    zc_list_init(&f->path_link);
    zc_list_push_back(&all->by_id[id % LOCKS_BUCKETS], &f->id_link);
    all->ids[id % LOCKS_BUCKETS]++;
    return f;
}

void open_file_set_path(struct zc_locks *all, struct open_file *f, char *path)
{
    all->paths += (unsigned)(path != NULL) - (unsigned)(f->path != NULL);
    free(f->path);
    f->path = path;
    zc_list_del(&f->path_link);
    if (path)
        zc_list_push_back(path_bucket(all, path), &f->path_link);
}

void open_file_set_lock(struct zc_locks *all, struct open_file *f, enum zc_lock_mode mode,
                        struct path_lease *lease)
{
    if (f->lease)
        f->lease->holders--;
    if (lease)
        lease->holders++;
    f->mode = mode;
    f->lease = lease;
    zc_list_del(&f->inode_link);
    if (mode != ZC_LOCK_NONE)
        zc_list_push_back(&all->by_inode[f->inode % LOCKS_BUCKETS], &f->inode_link);
}

int open_file_record(struct zc_locks *all, struct open_file *f)
{
    const struct journal_record record = {.kind = JOURNAL_FILE,
                                          .mode = (uint8_t)f->mode,
                                          .flags = (f->path ? JOURNAL_HAS_TEXT : 0) |
                                                   (f->unlinked ? JOURNAL_UNLINKED : 0),
                                          .lease = f->lease ? f->lease->slot : 0,
                                          .file = f->id,
                                          .inode = f->inode};
    int r = journal_write(&all->journal, &f->slot, &record, f->path);
    if (r < 0)
        zc_warn("cannot record a lock for the next daemon: %s", strerror(-r));
    return r;
}

void open_file_free(struct zc_locks *all, struct open_file *f)
{
    open_file_set_lock(all, f, ZC_LOCK_NONE, NULL);
    open_file_set_path(all, f, NULL);
    zc_list_del(&f->id_link);
    all->ids[f->id % LOCKS_BUCKETS]--;
    free(f);
}

/* ------------------------------------------------------------------ locks */

static bool open_file_excludes(const struct open_file *holder, const struct open_file *f,
                               enum zc_lock_mode mode)
{
    return holder != f && holder->mode != ZC_LOCK_NONE &&
           (holder->mode == ZC_LOCK_EXCLUSIVE || mode == ZC_LOCK_EXCLUSIVE);
}

bool open_file_conflicts(struct zc_locks *all, const struct open_file *f, enum zc_lock_mode mode)
{
    zc_assert_locked(&all->lock);
    zc_list_each (struct open_file, other, &all->by_inode[f->inode % LOCKS_BUCKETS], inode_link) {
        if (other->inode == f->inode && open_file_excludes(other, f, mode))
            return true;
    }
    if (!f->path)
        return false;
    const struct zc_list *bucket = path_bucket(all, f->path);
    zc_list_each (struct open_file, other, bucket, path_link) {
        if (open_file_excludes(other, f, mode) && strcmp(other->path, f->path) == 0)
            return true;
    }
    return false;
}

int open_file_lock(struct zc_locks *all, struct open_file *f, enum zc_lock_mode mode,
                   struct path_lease *lease)
{
    struct path_lease *old = f->lease;
    bool released = f->mode != ZC_LOCK_NONE;
    open_file_set_lock(all, f, mode, lease);
    bool failed = open_file_record(all, f) < 0 && mode != ZC_LOCK_NONE;
    if (failed)
        open_file_set_lock(all, f, ZC_LOCK_NONE, NULL);
    if (old && !old->holders) {
        lease_unlocked(&old->state, zc_now_ns());
        path_lease_set_lost(all, old, false);
    }
    if (old || (released && !zc_list_empty(&all->waiters)))
        locks_wake(all);
    return failed ? -ENOLCK : 0;
}

/* ------------------------------------------------------------------ changes of names */

uint64_t zc_locks_inode_at(struct zc_locks *all, const char *path)
{
    uint64_t inode = 0;
    const struct zc_list *bucket = path_bucket(all, path);
    pthread_mutex_lock(&all->lock);
    zc_list_each (struct open_file, f, bucket, path_link) {
        if (!inode && strcmp(f->path, path) == 0 &&
            all->frontend.is_named(all->frontend.user, f->inode))
            inode = f->inode;
    }
    pthread_mutex_unlock(&all->lock);
    return inode;
}

/* Takes the path away from its inode and its holders. An earlier inode of the path keeps it while
 * it has no lock: its application cannot see the unlink in st_nlink, and would trust the lock. */
static void open_files_unlink(struct zc_locks *all, const char *path, uint64_t inode)
{
    const struct zc_list *bucket = path_bucket(all, path);
    zc_list_each_safe (struct open_file, f, bucket, path_link) {
        if (strcmp(f->path, path) != 0 || (f->inode != inode && f->mode == ZC_LOCK_NONE))
            continue;
        f->unlinked = true;
        open_file_set_path(all, f, NULL);
        open_file_record(all, f);
    }
    if (!zc_list_empty(&all->waiters))
        locks_wake(all);
}

void zc_locks_unlinked(struct zc_locks *all, const char *path, uint64_t inode)
{
    pthread_mutex_lock(&all->lock);
    open_files_unlink(all, path, inode);
    pthread_mutex_unlock(&all->lock);
}

static void open_file_rename(struct zc_locks *all, struct open_file *f, const char *from,
                             const char *to)
{
    char *path = zc_text_format("%s%s", to, f->path + strlen(from));
    if (!name_lock_source(all, path))
        free(zc_steal_ptr(&path));
    open_file_set_path(all, f, path);
    open_file_record(all, f);
}

void zc_locks_renamed(struct zc_locks *all, const char *from, const char *to, uint64_t replaced)
{
    pthread_mutex_lock(&all->lock);
    open_files_unlink(all, to, replaced);
    /* A file may be visited twice, but `to` is never below `from`. */
    for (size_t i = 0; i < LOCKS_BUCKETS && all->paths; i++) {
        zc_list_each_safe (struct open_file, f, &all->by_path[i], path_link) {
            if (strcmp(f->path, from) == 0 || name_below(f->path, from))
                open_file_rename(all, f, from, to);
        }
    }
    pthread_mutex_unlock(&all->lock);
}
