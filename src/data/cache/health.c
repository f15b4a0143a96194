/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The health of the cache disk, which decides whether the cache is bypassed.
 *
 * The daemon does not see the reads of passthrough and of the kernel view, so a thread probes the
 * disk each second. A failed probe counts like any other I/O error. A probe of a hung disk never
 * returns, so it publishes a deadline, which the other threads compare with the clock.
 *
 * A probe reads one block and writes nothing: a healthy disk can delay a write for many seconds
 * while it absorbs a checkpoint.
 */
#include "data/cache/cache_priv.h"

#include "base/log.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define ERROR_WINDOW_NS (10 * ZC_NS_PER_S)
#define DOWN_NS (30 * ZC_NS_PER_S)
#define PROBE_INTERVAL_NS ZC_NS_PER_S
#define PROBE_TIMEOUT_S 7

static bool health_is_down(const struct disk_health *h)
{
    int64_t until = h->down_until_ns;
    return until && zc_now_ns() < until;
}

bool health_is_hung(const struct zc_cache *c)
{
    int64_t deadline = c->health.probe_deadline_ns;
    return deadline && zc_now_ns() > deadline;
}

bool zc_cache_is_bypassed(const struct zc_cache *c)
{
    return health_is_down(&c->health) || health_is_hung(c);
}

bool zc_cache_is_dead(const struct zc_cache *c)
{
    return c->health.probe_failed;
}

void zc_cache_disk_error(struct zc_cache *c, int err)
{
    struct disk_health *h = &c->health;
    int64_t now = zc_now_ns();
    if (c->handed_over) /* writes fail because the files are read-only */
        return;
    atomic_fetch_add(&c->stats.disk_errors, 1);
    err = abs(err);
    if (err == ENOMEM || err == EMFILE || err == ENFILE || err == EFBIG)
        return;                           /* a limit of the process */
    if (err == ENOSPC || err == EDQUOT) { /* a full disk can still be read */
        budget_full(c, err);
        return;
    }
    pthread_mutex_lock(&h->lock);
    bool first = !h->last_error_ns || now - h->last_error_ns > DOWN_NS;
    bool third = h->previous_error_ns && now - h->previous_error_ns <= ERROR_WINDOW_NS;
    bool was_down = health_is_down(h);
    h->previous_error_ns = h->last_error_ns;
    h->last_error_ns = now;
    if (third)
        h->down_until_ns = now + DOWN_NS;
    pthread_mutex_unlock(&h->lock);
    if (third && !was_down)
        zc_err("cache disk %s: down (%s): files are read from the store until it works again",
               c->store->path, strerror(err));
    else if (first)
        zc_warn("cache disk %s: unstable (%s)", c->store->path, strerror(err));
}

void health_log_changes(struct zc_cache *c)
{
    bool hung = health_is_hung(c), bypassed = hung || health_is_down(&c->health);
    if (atomic_exchange(&c->health.bypass_logged, bypassed) == bypassed)
        return;
    if (hung)
        zc_err("cache disk %s: no response for %d s: files are read from the store until it works "
               "again",
               c->store->path, PROBE_TIMEOUT_S);
    else if (!bypassed)
        zc_warn("cache disk %s: in use again", c->store->path);
}

/* Returns an unnamed file with one block on the device, or a negative errno. */
static int probe_create(const struct zc_cache *c)
{
    uint64_t block[CACHE_BLOCK / sizeof(uint64_t)];
    for (size_t i = 0; i < ZC_ARRAY_SIZE(block); i++) /* Btrfs may inline a compressible block */
        block[i] = zc_hash64(0, &i, sizeof(i));
    zc_autoclose int fd =
        openat(c->store->dirfd, ".", O_TMPFILE | O_RDWR | O_NOATIME | O_CLOEXEC, 0600);
    if (fd < 0 || write(fd, block, sizeof(block)) < 0 ||
        sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER) < 0)
        return -errno;
    return zc_steal_fd(&fd);
}

/* Returns false if the disk has failed. */
static bool probe_disk(struct zc_cache *c)
{
    struct disk_health *h = &c->health;
    char byte = 0;
    if (h->probe_fd < 0)
        h->probe_fd = probe_create(c);
    if (h->probe_fd == -EIO)
        return false;
    /* The disk may be full or read-only, or lack O_TMPFILE. */
    int fd = h->probe_fd < 0 ? c->store->lockfd : h->probe_fd;
    posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    /* The empty write blocks while the file system is frozen. */
    if (pread(fd, &byte, 1, 0) >= 0 && (pwrite(fd, &byte, 0, 0) == 0 || errno != EIO))
        return true;
    if (h->probe_fd >= 0) /* one bad sector must not keep the whole disk down */
        close(zc_steal_fd(&h->probe_fd));
    return false;
}

static void probe_run(struct zc_job *job, bool ending)
{
    struct zc_cache *c = zc_container_of(job, struct zc_cache, health.probe);
    if (ending)
        return;
    c->health.probe_deadline_ns = zc_now_ns() + PROBE_TIMEOUT_S * ZC_NS_PER_S;
    c->health.probe_failed = !probe_disk(c);
    if (c->health.probe_failed)
        zc_cache_disk_error(c, EIO);
    c->health.probe_deadline_ns = 0;
    health_schedule_probe(c);
}

void health_schedule_probe(struct zc_cache *c)
{
    zc_worker_post(&c->health.prober, &c->health.probe, zc_now_ns() + PROBE_INTERVAL_NS);
}

void health_init(struct disk_health *h)
{
    pthread_mutex_init(&h->lock, NULL);
    zc_worker_init(&h->prober, "zc-probe");
    h->probe.run = probe_run;
    h->probe_fd = -1;
}

void health_free(struct disk_health *h)
{
    zc_worker_end(&h->prober);
    zc_worker_free(&h->prober);
    if (h->probe_fd >= 0)
        close(h->probe_fd);
    pthread_mutex_destroy(&h->lock);
}
