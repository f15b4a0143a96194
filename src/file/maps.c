/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Maps of files that the kernel passes through. A program that writes such a file beside its readers
 * maps the local file itself, so its stores come without a request, and the map outlives the close of
 * the file.
 *
 * The first store to a page that is clean on the disk moves the file's time. When that has moved by
 * something else than a write of ours, all of the file counts as written, and is synced, after which its
 * pages are clean again. After the last close the file stays open here until nobody has a writable map:
 * then the kernel grants a lease for reading.
 */
#include "base/log.h"
#include "file/internal.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define MAPS_TICK_NS (500 * ZC_NS_PER_MS)

static int64_t maps_time(int fd)
{
    struct stat st;
    return fstat(fd, &st) < 0 ? 0 : st.st_mtim.tv_sec * ZC_NS_PER_S + st.st_mtim.tv_nsec;
}

void maps_begin(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    struct statfs fs;
    int fd = zc_staged_fd(h->staged);
    bool timeless = fstatfs(fd, &fs) == 0 && fs.f_type == TMPFS_MAGIC; /* stores do not move it */
    pthread_mutex_lock(&b->lock);
    if (!h->n->mapped)
        h->n->time = timeless ? 0 : maps_time(fd);
    h->n->mapped = true;
    pthread_mutex_unlock(&b->lock);
}

void maps_before(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    struct inode *n = h->n;
    n->stored = n->stored || (n->mapped && n->time != maps_time(zc_staged_fd(h->staged)));
    pthread_mutex_unlock(&b->lock);
}

void maps_after(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    if (h->n->mapped && h->n->time)
        h->n->time = maps_time(zc_staged_fd(h->staged));
    pthread_mutex_unlock(&b->lock);
}

void maps_collect(struct handle *h)
{
    maps_before(h);
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    bool stored = h->n->stored;
    h->n->stored = false;
    pthread_mutex_unlock(&b->lock);
    if (!stored)
        return;
    maps_after(h); /* before the sync: what is stored after it moves the time once more */
    if (fdatasync(zc_staged_fd(h->staged)) < 0)
        zc_warn("a mapped file cannot be synced: %m");
    uint64_t size = zc_staged_size(h->staged);
    if (size && zc_staged_write_begin(h->staged, 0, size) == 0)
        zc_staged_wrote(h->staged, 0, size);
}

/* ------------------------------------------------------------------ after the last close */

/* Opens the same file again, in place of fd. */
static bool maps_reopen(int fd, int flags)
{
    char name[40];
    snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    zc_autoclose int again = open(name, flags | O_CLOEXEC);
    return again >= 0 && dup3(again, fd, O_CLOEXEC) >= 0;
}

/* Has nobody a writable map? Under the lock, with no writer but h. */
static bool maps_over(const struct handle *h)
{
    int fd = zc_staged_fd(h->staged);
    if (!maps_reopen(fd, O_RDONLY))
        return false;
    bool over = fcntl(fd, F_SETLEASE, F_RDLCK) == 0;
    if (over)
        fcntl(fd, F_SETLEASE, F_UNLCK);
    if (!maps_reopen(fd, O_RDWR))
        zc_warn("a mapped file cannot be opened again: %m");
    return over;
}

/* Need h not stay? Others who write the file see to its maps when they close it. Then h is no writer any
   more, or two could leave that to each other. */
static bool maps_ends(struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    bool ends = !h->n->mapped || h->n->writers > 1 || maps_over(h);
    h->n->writers -= ends && h->writes;
    h->writes = h->writes && !ends;
    pthread_mutex_unlock(&b->lock);
    return ends;
}

static void maps_committed(void *user, int err)
{
}

/* Looks at each once. */
static void maps_look(struct zc_job *job, bool ending)
{
    struct maps *m = zc_container_of(job, struct maps, job);
    struct zc_list all = ZC_LIST_INIT(all);
    pthread_mutex_lock(&m->lock);
    zc_list_splice(&all, &m->left);
    pthread_mutex_unlock(&m->lock);
    zc_list_drain (struct handle, h, &all, left) {
        bool ends = maps_ends(h) || ending;
        maps_collect(h);
        if (ends)
            handle_unref(h);
        else
            zc_staged_commit(h->staged, ZC_COMMIT_CLOSE, maps_committed, NULL);
        pthread_mutex_lock(&m->lock);
        if (!ends)
            zc_list_push_back(&m->left, &h->left);
        else
            m->n--;
        pthread_mutex_unlock(&m->lock);
    }
    pthread_mutex_lock(&m->lock);
    bool last = m->n && !zc_worker_post(&m->worker, job, zc_now_ns() + MAPS_TICK_NS);
    pthread_mutex_unlock(&m->lock);
    if (last) /* the worker has ended meanwhile, and nobody else looks at them */
        maps_look(job, true);
}

void maps_close(struct handle *h)
{
    struct maps *m = &h->fs->maps;
    bool stores = h->passed && h->staged, kept = false;
    if (stores && !maps_ends(h)) {
        pthread_mutex_lock(&m->lock);
        kept = zc_worker_post(&m->worker, &m->job, zc_now_ns() + MAPS_TICK_NS);
        if (kept) {
            m->n++;
            zc_list_push_back(&m->left, &h->left);
        }
        pthread_mutex_unlock(&m->lock);
    }
    if (kept)
        return;
    if (stores)
        maps_collect(h);
    handle_unref(h);
}

bool maps_left(struct zc_files *fs)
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
    m->job.run = maps_look;
    zc_list_init(&m->left);
}
