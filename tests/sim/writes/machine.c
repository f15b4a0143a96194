/* SPDX-License-Identifier: Apache-2.0 */
/* The simulated machine: a daemon without FUSE, and the functions that the linker substitutes for
 * its clock, its staging worker, its disk and /proc. The cache keeps its real threads. */
#include "sim.h"

#include "../../unit/support/cachetest.h"
#include "data/staging/internal.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#define MIN_SHM_BYTES (256 * ZC_MIB)
#define RUNS_PER_MOUNT 200 /* bounds the directory table, to which each run adds names */
#define MAX_STEPS 100000   /* a run that needs more has a call that never returns */

struct machine machine;
static struct scenario mounted;
static struct zc_cache *cache;
static struct zc_fetch *fetch;
static char *cache_dir, *staging_dir, *crash_image;
static struct zc_list jobs = ZC_LIST_INIT(jobs);
static bool worker_stopped;
static unsigned runs, steps;
static int64_t elapsed_ns;
static __thread bool simulated; /* this is the simulation's thread */

/* ------------------------------------------------------------------ substitutes */

#define WRAP(name) __typeof__(name) __real_##name, __wrap_##name
WRAP(clock_gettime);
WRAP(fsync);
WRAP(pwrite64);
WRAP(zc_worker_post);
WRAP(stage_wait);
WRAP(zc_cache_reserve_external);
WRAP(zc_cache_release_external);
WRAP(zc_cache_adopt);
WRAP(deferred_post);
WRAP(process_of_thread);
WRAP(process_state_of);

int __wrap_clock_gettime(clockid_t clock, struct timespec *out)
{
    static struct timespec start[CLOCK_BOOTTIME + 1];
    if (!simulated || clock > CLOCK_BOOTTIME)
        return __real_clock_gettime(clock, out);
    if (!start[clock].tv_sec)
        __real_clock_gettime(clock, &start[clock]);
    elapsed_ns++;
    *out =
        (struct timespec){start[clock].tv_sec + elapsed_ns / ZC_NS_PER_S, elapsed_ns % ZC_NS_PER_S};
    return 0;
}

int __wrap_fsync(int fd)
{
    return 0;
}

ssize_t __wrap_pwrite64(int fd, const void *p, size_t n, off64_t off)
{
    if (!simulated || !machine.disk_fails)
        return __real_pwrite64(fd, p, n, off);
    errno = ENOSPC;
    return -1;
}

bool __wrap_zc_worker_post(struct zc_worker *w, struct zc_job *job, int64_t at_ns)
{
    if (strcmp(w->name, "zc-stage") != 0)
        return __real_zc_worker_post(w, job, at_ns);
    if (worker_stopped)
        return false;
    job->due_ns = job->queued ? ZC_MIN(job->due_ns, at_ns) : at_ns;
    if (!job->queued)
        zc_list_push_back(&jobs, &job->link);
    job->queued = true;
    return true;
}

void __wrap_stage_wait(struct zc_stage *s, int64_t ns)
{
    pthread_mutex_unlock(&s->lock);
    machine_step();
    pthread_mutex_lock(&s->lock);
}

int __wrap_zc_cache_reserve_external(struct zc_cache *c, uint64_t bytes)
{
    if (machine.space_used + bytes > machine.space_limit)
        return -ENOSPC;
    machine.space_used += bytes;
    return 0;
}

void __wrap_zc_cache_release_external(struct zc_cache *c, uint64_t bytes)
{
    REQUIRE(bytes <= machine.space_used);
    machine.space_used -= bytes;
}

/* An uploaded file is evicted at once, so that later reads show what the store has. */
int __wrap_zc_cache_adopt(struct zc_cache *c, const struct zc_cache_file *file)
{
    return -ENOSPC;
}

void __wrap_deferred_post(struct deferred *d, struct zc_job *job)
{
    job->run(job, false);
}

pid_t __wrap_process_of_thread(struct zc_files *fs, pid_t thread)
{
    return thread;
}

enum process_state __wrap_process_state_of(pid_t thread)
{
    if (!machine.signal)
        return PROCESS_EXITING;
    return machine.signal == SIGTERM ? PROCESS_TERMINATED : PROCESS_KILLED;
}

/* ------------------------------------------------------------------ time */

static bool run_one_job(void)
{
    zc_list_each (struct zc_job, job, &jobs, link) {
        if (!worker_stopped && job->due_ns > zc_now_ns())
            continue;
        zc_list_del(&job->link);
        job->queued = false;
        job->run(job, worker_stopped);
        return true;
    }
    return false;
}

void machine_advance(int64_t ns)
{
    elapsed_ns += ns;
    while (run_one_job())
        REQUIRE(steps++ < MAX_STEPS);
}

void machine_step(void)
{
    REQUIRE(steps++ < MAX_STEPS);
    if (!run_one_job() && !store_step())
        machine_advance(ZC_NS_PER_S);
}

/* ------------------------------------------------------------------ the daemon */

static void daemon_start(char *take_dir)
{
    static struct zc_file_latencies latencies;
    struct zc_vfs_source *source;
    staging_dir = take_dir;
    store_fault = FAULT_NONE;
    worker_stopped = false;
    runs = 0;
    const struct zc_fetch_config fetch_config = {.chunk_size = CT_CHUNK, .seed = CT_SEED};
    REQUIRE(zc_fetch_new(&fetch_config, cache, &fetch) == 0);
    const struct zc_stage_config stage = {
        .dir = staging_dir, .cache = cache, .fetch = fetch, .upload_parts = 2};
    REQUIRE(zc_stage_new(&stage, &machine.stage) == 0);
    const struct zc_vfs_config vfs = {.stage = machine.stage};
    REQUIRE(zc_vfs_new(&vfs, cache, fetch, &machine.vfs) == 0);
    const struct zc_vfs_source_config config = {.at = "",
                                                .be = store_backend(mounted.store),
                                                .identity = "sim:",
                                                .ttl_ns = 20 * ZC_NS_PER_S,
                                                .negative_ttl_ns = -1,
                                                .writable = true,
                                                .write_back = mounted.write_back,
                                                .write_timeout_ns = 20 * ZC_NS_PER_S};
    REQUIRE(zc_vfs_source_add(machine.vfs, &config, &source, NULL) == 0);
    const struct zc_files_config files = {
        .took = &latencies, .vfs = machine.vfs, .fetch = fetch, .writable = true};
    REQUIRE(zc_files_new(&files, &machine.files) == 0);
    zc_files_set_device(machine.files, 1);
}

static void daemon_stop(void)
{
    store_fault = FAULT_DISCONNECTED;
    while (store_step())
        continue;
    zc_vfs_shutdown(machine.vfs);
    zc_files_end(machine.files);
    zc_files_free(machine.files);
    zc_stage_stop(machine.stage);
    worker_stopped = true;
    machine_advance(0);
    zc_vfs_free(machine.vfs);
    zc_stage_free(machine.stage);
    zc_fetch_free(fetch);
    mkdir(staging_dir, 0700); /* the stage removes it if it is empty */
    ct_rmdir(staging_dir);
    REQUIRE(machine.space_used == 0);
}

static void copy_file(int from_dir, int to_dir, const char *name)
{
    struct stat st;
    zc_autoclose int from = openat(from_dir, name, O_RDONLY);
    zc_autoclose int to = openat(to_dir, name, O_WRONLY | O_CREAT, 0600);
    REQUIRE(fstat(from, &st) == 0 && sendfile(to, from, NULL, (size_t)st.st_size) == st.st_size);
    futimens(to, (struct timespec[]){st.st_atim, st.st_mtim});
}

void machine_crash(void)
{
    crash_image = ct_mkdir();
    zc_autoclose int image = open(crash_image, O_RDONLY | O_DIRECTORY);
    DIR *dir = opendir(staging_dir);
    REQUIRE(dir);
    for (const struct dirent *e; (e = readdir(dir)) != NULL;) {
        if (e->d_name[0] != '.')
            copy_file(dirfd(dir), image, e->d_name);
    }
    closedir(dir);
    store_fault = FAULT_DISCONNECTED;
}

static int check_recovered(void *user, const char *id, const char *suffix)
{
    zc_list_each (const struct zc_staged, f, &machine.stage->files, link) {
        if (strcmp(f->id, id) == 0)
            return 0;
    }
    violation(6, "recovery has neither listed nor deleted a file");
    return stagedir_remove(machine.stage->dirfd, id, suffix);
}

void machine_restart(void)
{
    daemon_stop();
    daemon_start(crash_image);
    stagedir_each(machine.stage->dirfd, check_recovered, NULL);
}

void machine_prepare(const struct scenario *scenario)
{
    steps = 0;
    if (mounted.store == scenario->store && mounted.write_back == scenario->write_back &&
        zc_list_empty(&machine.stage->files) && runs++ < RUNS_PER_MOUNT)
        return;
    daemon_stop();
    mounted = *scenario;
    daemon_start(ct_mkdir());
}

void machine_init(void)
{
    /* Memory is faster than a disk, but a small /dev/shm could fill up and fail a write. */
    struct statvfs shm;
    if (access("/dev/shm", W_OK) == 0 && statvfs("/dev/shm", &shm) == 0 &&
        shm.f_bavail > shm.f_blocks / 2 && (uint64_t)shm.f_bavail * shm.f_frsize >= MIN_SHM_BYTES)
        setenv("TMPDIR", "/dev/shm", 1);
    cache_dir = ct_mkdir();
    struct zc_cache_config config = ct_config(cache_dir);
    config.keep = false;
    config.size = 8 * ZC_MIB;
    cache = ct_open(&config);
    simulated = true;
    daemon_start(ct_mkdir());
}

void machine_exit(void)
{
    daemon_stop();
    simulated = false;
    zc_cache_close(cache);
    ct_rmdir(cache_dir);
}
