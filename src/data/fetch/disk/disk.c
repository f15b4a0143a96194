/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Meters of the cache disk's saturation, one for each use.
 *
 * Buffered writes block only once the kernel's limit on dirty pages is reached. If downloads are
 * blocked for most of a period, the store is therefore clearly faster than the disk. An operation
 * counts as blocked only if its thread has slept, and not for the time in which it waited for a CPU.
 */
#include "data/fetch/internal.h"

#include "base/thread.h"

#include <fcntl.h>
#include <sys/resource.h>

#define BLOCKED_NS (4 * ZC_NS_PER_MS) /* shorter operations are not blocked */
#define PERIOD_NS (400 * ZC_NS_PER_MS)
#define SATURATED_NS (10 * ZC_NS_PER_S)   /* how long a verdict lasts */
#define REMEMBERED_NS (600 * ZC_NS_PER_S) /* how long after its end reads can renew a verdict */
/* A disk that takes more is not bypassed, because write_behind.c could not keep it busy. */
#define FAST_BYTES_PER_NS 1

static long thread_sleeps(void)
{
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? usage.ru_nvcsw : -1;
}

/* Returns how long this thread has waited for a CPU since its previous call. That is an upper bound
 * for its latest operation, and costs short operations no system call. */
static int64_t thread_starved_since_last_call(void)
{
    static _Thread_local int64_t total_ns;
    zc_autoclose int fd = open(ZC_THREAD_SCHEDSTAT, O_RDONLY | O_CLOEXEC);
    int64_t before = total_ns, now = zc_thread_starved_ns(fd);
    total_ns = ZC_MAX(before, now);
    return total_ns - before;
}

bool zc_disk_is_bypassed(const struct zc_fetch *f)
{
    return zc_cache_is_bypassed(f->cache);
}

bool zc_disk_is_dead(const struct zc_fetch *f)
{
    return zc_cache_is_dead(f->cache);
}

bool fetch_disk_is_saturated(const struct zc_fetch *f, enum zc_disk_use use)
{
    int64_t until = f->disk[use].saturated_until_ns;
    return until && zc_now_ns() < until;
}

bool fetch_disk_is_slow(const struct zc_fetch *f)
{
    return f->cfg.bypass_slow_disk && fetch_disk_is_saturated(f, ZC_DISK_DOWNLOAD);
}

bool fetch_disk_was_slow(const struct zc_fetch *f)
{
    int64_t until = f->disk[ZC_DISK_DOWNLOAD].saturated_until_ns;
    return f->cfg.bypass_slow_disk && until && zc_now_ns() - REMEMBERED_NS < until;
}

bool disk_meter_add(struct disk_meter *m, int64_t began, int64_t ended)
{
    if (began - m->blocked_until_ns > PERIOD_NS) {
        m->period_ns = began;
        m->blocked_ns = 0;
        m->bytes = 0;
    }
    m->blocked_ns += ZC_MAX(ended - ZC_MAX(began, m->blocked_until_ns), 0);
    m->blocked_until_ns = ZC_MAX(ended, m->blocked_until_ns);
    int64_t period = ended - m->period_ns;
    if (period < PERIOD_NS)
        return false;
    bool saturated =
        m->blocked_ns > period / 3 * 2 && m->bytes < (uint64_t)period * FAST_BYTES_PER_NS;
    m->period_ns = ended;
    m->blocked_ns = 0;
    m->bytes = 0;
    return saturated;
}

void zc_disk_begin(struct zc_fetch *f, enum zc_disk_use use, bool awaited, struct zc_disk_op *op)
{
    *op = (struct zc_disk_op){.use = use, .began_ns = zc_now_ns(), .sleeps = -1};
    if (op->began_ns < f->disk[use].suspect_until_ns) /* spares a fast disk the system call */
        op->sleeps = thread_sleeps();
    if (awaited && op->began_ns < f->disk[use].saturated_until_ns)
        zc_wait_charge(&op->wait, &f->waits.cache_disk);
}

void zc_disk_end(struct zc_fetch *f, struct zc_disk_op *op, uint64_t bytes)
{
    struct disk_meter *m = &f->disk[op->use];
    int64_t now = zc_now_ns();
    zc_wait_charge(&op->wait, NULL);
    if (op->sleeps >= 0)
        m->bytes += bytes;
    if (now - op->began_ns < BLOCKED_NS)
        return;
    m->suspect_until_ns = now + ZC_NS_PER_S;
    int64_t began = op->began_ns + thread_starved_since_last_call();
    if (now - began < BLOCKED_NS || op->sleeps < 0 || thread_sleeps() == op->sleeps)
        return;
    pthread_mutex_lock(&f->disk_lock);
    bool saturated = disk_meter_add(m, began, now);
    pthread_mutex_unlock(&f->disk_lock);
    if (!saturated)
        return;
    m->saturated_until_ns = now + SATURATED_NS;
    /* Downloads are not written while reads saturate the disk, so they cannot renew their verdict. */
    if (op->use == ZC_DISK_READ && fetch_disk_was_slow(f))
        f->disk[ZC_DISK_DOWNLOAD].saturated_until_ns = now + SATURATED_NS;
}
