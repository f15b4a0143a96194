/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The wait for earlier RELEASE requests.
 *
 * The kernel hands out requests in order, but the thread that has got a RELEASE may be preempted
 * before read(2) returns. Only the scheduler can tell that thread from one that waits for a request:
 * the latter sleeps.
 */
#include "fs/fuse/readers.h"

#include "base/proc.h"

#include <fcntl.h>
#include <string.h>

#define READERS_POLL_US 50
#define READERS_BLIND_NS (50 * ZC_NS_PER_MS) /* the wait if /proc does not show the threads */
#define READERS_MAX_NS (5 * ZC_NS_PER_S)

struct fuse_readers {
    _Atomic unsigned n;
    struct fuse_reader at[];
};

struct fuse_readers *fuse_readers_new(unsigned capacity)
{
    return calloc(1, sizeof(struct fuse_readers) + capacity * sizeof(struct fuse_reader));
}

void fuse_readers_free(struct fuse_readers *all)
{
    for (unsigned i = 0; all && i < all->n; i++)
        zc_cleanup_close(&all->at[i].stat_fd);
    free(all);
}

struct fuse_reader *fuse_readers_join(struct fuse_readers *all)
{
    struct fuse_reader *r = &all->at[atomic_fetch_add(&all->n, 1)];
    r->stat_fd = open("/proc/thread-self/stat", O_RDONLY | O_CLOEXEC);
    return r;
}

/* Returns the thread's state as in proc_pid_stat(5), or 0 if it is unknown. */
static int reader_state(const struct fuse_reader *r)
{
    struct zc_proc_stat stat;
    return zc_proc_stat_pread(r->stat_fd, &stat) ? stat.state : 0;
}

static void reader_await(const struct fuse_reader *r, int64_t since_ns)
{
    uint64_t first = r->steps;
    if (first % FUSE_READER_PHASES == FUSE_READER_SERVING)
        return;
    uint64_t served = first - first % FUSE_READER_PHASES + FUSE_READER_PHASES;
    for (int64_t limit_ns = READERS_MAX_NS; r->steps < served; usleep(READERS_POLL_US)) {
        if (r->steps % FUSE_READER_PHASES == FUSE_READER_READING) {
            int state = reader_state(r);
            if (state == 'S' && r->steps % FUSE_READER_PHASES == FUSE_READER_READING)
                return;
            if (!state)
                limit_ns = READERS_BLIND_NS;
        }
        if (zc_now_ns() - since_ns >= limit_ns)
            return;
    }
}

void fuse_readers_await_releases(struct fuse_readers *all)
{
    int64_t since_ns = zc_now_ns();
    for (unsigned i = 0; i < all->n; i++)
        reader_await(&all->at[i], since_ns);
}
