/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracking of writable mappings of passthrough files. If an application writes to a file that
 * others read by passthrough, it maps the staging file itself. The daemon gets no request for
 * writes through such a mapping, and the mapping can outlive the close of the file.
 *
 * The first write to a clean page updates the file's mtime. If the mtime has changed for any reason
 * other than the daemon's own writes, the whole file is treated as written. It is then synced,
 * which makes its pages clean again.
 *
 * After the last close, the daemon keeps the file open until no writable mapping remains. It
 * detects this by trying to take a read lease (F_SETLEASE), which the kernel grants only then.
 */
#include "base/lock.h"
#include "base/log.h"
#include "fs/file/internal.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define MAPS_TICK_NS (500 * ZC_NS_PER_MS)

static int64_t maps_mtime(int fd)
{
    struct stat st;
    return fstat(fd, &st) < 0 ? 0 : st.st_mtim.tv_sec * ZC_NS_PER_S + st.st_mtim.tv_nsec;
}

void maps_begin(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    struct statfs fs;
    int fd = zc_staged_fd(h->staged);
    /* on tmpfs, mapped writes do not update the mtime */
    bool mtime_unreliable = fstatfs(fd, &fs) == 0 && fs.f_type == TMPFS_MAGIC;
    pthread_mutex_lock(&b->lock);
    if (!h->n->mapped)
        h->n->expected_mtime = mtime_unreliable ? 0 : maps_mtime(fd);
    h->n->mapped = true;
    pthread_mutex_unlock(&b->lock);
}

void maps_before_write(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    struct inode *n = h->n;
    n->map_dirty =
        n->map_dirty || (n->mapped && n->expected_mtime != maps_mtime(zc_staged_fd(h->staged)));
    pthread_mutex_unlock(&b->lock);
}

void maps_after_write(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    if (h->n->mapped && h->n->expected_mtime)
        h->n->expected_mtime = maps_mtime(zc_staged_fd(h->staged));
    pthread_mutex_unlock(&b->lock);
}

void maps_collect(struct handle *h)
{
    maps_before_write(h);
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    bool stored = h->n->map_dirty;
    h->n->map_dirty = false;
    pthread_mutex_unlock(&b->lock);
    if (!stored)
        return;
    maps_after_write(
        h); /* before the sync, so that any later mapped write changes the mtime again */
    if (fdatasync(zc_staged_fd(h->staged)) < 0)
        zc_warn("cannot sync the staging file of a memory-mapped file: %m");
    zc_staged_mapped_write(h->staged);
}

/* ------------------------------------------------------------------ after the last close */

/* Reopens the file with other flags, under the same descriptor number. */
static bool maps_reopen(int fd, int flags)
{
    char name[40];
    snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    zc_autoclose int again = open(name, flags | O_CLOEXEC);
    return again >= 0 && dup3(again, fd, O_CLOEXEC) >= 0;
}

/* Whether no writable mapping of the file remains. The bucket's lock must be held, and `h` must be
 * the only writer. */
static bool maps_are_gone(const struct handle *h)
{
    zc_assert_locked(&bucket_of(h->fs, h->n->node)->lock);
    int fd = zc_staged_fd(h->staged);
    if (!maps_reopen(fd, O_RDONLY))
        return false;
    bool over = fcntl(fd, F_SETLEASE, F_RDLCK) == 0;
    if (over)
        fcntl(fd, F_SETLEASE, F_UNLCK);
    if (!maps_reopen(fd, O_RDWR))
        zc_warn("cannot reopen the staging file of a memory-mapped file: %m");
    return over;
}

/* Whether the handle can be dropped, because no mapping remains or because another writer will
 * check for mappings when it closes. In that case the handle stops counting as a writer at once.
 * Otherwise two writers that close at the same time could each rely on the other. */
static bool maps_can_drop(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    bool ends = !h->n->mapped || h->n->writers > 1 || maps_are_gone(h);
    h->n->writers -= ends && h->writes;
    h->writes = h->writes && !ends;
    pthread_mutex_unlock(&b->lock);
    return ends;
}

static void maps_committed(void *user, int err)
{
}

/* Periodic job that checks each closed handle once. It commits the modifications made through
 * mappings, and drops the handles that have no mapping left. */
static void maps_check(struct zc_job *job, bool ending)
{
    struct maps *m = zc_container_of(job, struct maps, job);
    struct zc_list all = ZC_LIST_INIT(all);
    pthread_mutex_lock(&m->lock);
    zc_list_splice(&all, &m->handles);
    pthread_mutex_unlock(&m->lock);
    zc_list_drain (struct handle, h, &all, maps_link) {
        bool ends = maps_can_drop(h) || ending;
        maps_collect(h);
        if (ends)
            handle_unref(h);
        else
            zc_staged_commit(h->staged, ZC_COMMIT_CLOSE, maps_committed, NULL);
        pthread_mutex_lock(&m->lock);
        if (!ends)
            zc_list_push_back(&m->handles, &h->maps_link);
        else
            m->n--;
        pthread_mutex_unlock(&m->lock);
    }
    pthread_mutex_lock(&m->lock);
    bool last = m->n && !zc_worker_post(&m->worker, job, zc_now_ns() + MAPS_TICK_NS);
    pthread_mutex_unlock(&m->lock);
    if (last) /* the worker is stopping and will not run this job again */
        maps_check(job, true);
}

void maps_close(struct handle *h)
{
    struct maps *m = &h->fs->maps;
    bool stores = h->passthrough && h->staged, kept = false;
    if (stores && !maps_can_drop(h)) {
        pthread_mutex_lock(&m->lock);
        kept = zc_worker_post(&m->worker, &m->job, zc_now_ns() + MAPS_TICK_NS);
        if (kept) {
            m->n++;
            zc_list_push_back(&m->handles, &h->maps_link);
        }
        pthread_mutex_unlock(&m->lock);
    }
    if (kept)
        return;
    if (stores)
        maps_collect(h);
    handle_unref(h);
}

bool maps_pending(struct zc_files *fs)
{
    pthread_mutex_lock(&fs->maps.lock);
    bool left = fs->maps.n > 0;
    pthread_mutex_unlock(&fs->maps.lock);
    return left;
}

void maps_end(struct zc_files *fs)
{
    zc_worker_end(&fs->maps.worker);
}

void maps_init(struct zc_files *fs)
{
    struct maps *m = &fs->maps;
    pthread_mutex_init(&m->lock, NULL);
    zc_worker_init(&m->worker, "zc-maps");
    m->job.run = maps_check;
    zc_list_init(&m->handles);
}
