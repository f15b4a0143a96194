/* SPDX-License-Identifier: Apache-2.0 */
/* The simulated machine: a daemon without FUSE, and the functions that the linker substitutes for
 * its clock, its staging worker, its disk and /proc. The cache keeps its real threads. */
#include "sim.h"

#include "../../unit/support/cachetest.h"
#include "base/hex.h"
#include "base/log.h"
#include "data/staging/internal.h"
#include "data/staging/losses/format.h"
#include "fs/vfs/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#define MIN_SHM_BYTES (256 * ZC_MIB)
#define RUNS_PER_MOUNT 200 /* bounds the directory table, to which each run adds names */
#define ALIGNMENT_NS 10000
#define DAEMON_PID 2
#define MAX_STEPS 100000 /* a run that needs more has a call that never returns */

struct machine machine;
static struct scenario mounted;
static struct zc_cache *cache;
static struct zc_fetch *fetch;
static struct zc_vfs_source *source;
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
WRAP(process_is_shell);
WRAP(fallocate64);
WRAP(stagedir_write_record);
WRAP(getrandom);
WRAP(getpid);
WRAP(zc_log_write);

int __wrap_clock_gettime(clockid_t clock, struct timespec *out)
{
    if (!simulated || clock > CLOCK_BOOTTIME)
        return __real_clock_gettime(clock, out);
    elapsed_ns++;
    time_t start = clock == CLOCK_BOOTTIME ? UPTIME_S : START_S;
    *out = (struct timespec){start + elapsed_ns / ZC_NS_PER_S, elapsed_ns % ZC_NS_PER_S};
    return 0;
}

ssize_t __wrap_getrandom(void *p, size_t n, unsigned flags)
{
    static unsigned seed = 1;
    if (!simulated)
        return __real_getrandom(p, n, flags);
    for (size_t i = 0; i < n; i++)
        ((unsigned char *)p)[i] = (unsigned char)rand_r(&seed);
    return (ssize_t)n;
}

/* The IDs of staged files depend on it. */
pid_t __wrap_getpid(void)
{
    return simulated ? DAEMON_PID : __real_getpid();
}

void __wrap_zc_log_write(enum zc_log_level level, const char *format, ...)
{
    char line[1000];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    const char *dir = simulated && staging_dir ? strstr(line, staging_dir) : NULL;
    if (!simulated || !tracing)
        __real_zc_log_write(level, "%s", line);
    else if (dir) /* its name is random */
        trace("    log: %.*sSTAGING%s", (int)(dir - line), line, dir + strlen(staging_dir));
    else
        trace("    log: %s", line);
}

int __wrap_fsync(int fd)
{
    if (simulated && store_fault != FAULT_DISCONNECTED)
        disk_sync(fd);
    return 0;
}

int __wrap_fallocate64(int fd, int mode, off64_t off, off64_t len)
{
    int r = __real_fallocate64(fd, mode, off, len);
    if (simulated && mode & FALLOC_FL_PUNCH_HOLE && machine.crashes_at_hole &&
        store_fault != FAULT_DISCONNECTED)
        machine_crash(END_CRASH);
    return r;
}

int __wrap_stagedir_write_record(int dir, const char *id, const struct stage_record *r, bool sync)
{
    struct zc_buf text = {0};
    if (tracing && stage_record_encode(r, &text) == 0)
        trace("    record %s, sync %d:\n%.*s", id, sync, (int)text.len - 1, text.p);
    zc_buf_free(&text);
    int err = machine.records_fail ? -ENOSPC : __real_stagedir_write_record(dir, id, r, sync);
    if (err == 0 && !r->to)
        disk_date_record(dir, id, sync);
    return err;
}

ssize_t __wrap_pwrite64(int fd, const void *p, size_t n, off64_t off)
{
    if (simulated)
        machine_align_clock();
    if (!simulated || !machine.disk_fails)
        return __real_pwrite64(fd, p, n, off);
    errno = ENOSPC;
    return -1;
}

bool __wrap_zc_worker_post(struct zc_worker *w, struct zc_job *job, int64_t at_ns)
{
    if (strcmp(w->name, "zc-stage") != 0 && strcmp(w->name, "zc-fragments") != 0)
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
    return machine.job_state;
}

bool __wrap_process_is_shell(pid_t process)
{
    return false;
}

/* ------------------------------------------------------------------ time */

static bool run_one_job(void)
{
    zc_list_each (struct zc_job, job, &jobs, link) {
        if (!worker_stopped && job->due_ns > zc_now_ns())
            continue;
        zc_list_del(&job->link);
        job->queued = false;
        machine_align_clock();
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

void machine_align_clock(void)
{
    elapsed_ns += ALIGNMENT_NS - elapsed_ns % ALIGNMENT_NS;
}

void machine_step(void)
{
    REQUIRE(steps++ < MAX_STEPS);
    if (!run_one_job() && !store_step())
        machine_advance(ZC_NS_PER_S);
}

/* ------------------------------------------------------------------ the daemon */

/* `state` is that of a handover, or NULL. */
static void daemon_start(char *take_dir, struct zc_state *state)
{
    static struct zc_file_latencies latencies;
    staging_dir = take_dir;
    store_fault = FAULT_NONE;
    worker_stopped = false;
    runs = 0;
    const struct zc_fetch_config fetch_config = {.chunk_size = CT_CHUNK, .seed = CT_SEED};
    REQUIRE(zc_fetch_new(&fetch_config, cache, &fetch) == 0);
    if (state)
        zc_fetch_state(fetch, state);
    const struct zc_stage_config stage = {.dir = staging_dir,
                                          .cache = cache,
                                          .fetch = fetch,
                                          .upload_parts = 2,
                                          .inherits = state != NULL};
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
                                                .defer_renames = mounted.defer_renames,
                                                .write_timeout_ns = 20 * ZC_NS_PER_S};
    REQUIRE(zc_vfs_source_add(machine.vfs, &config, &source, NULL) == 0);
    const struct zc_files_config files = {
        .took = &latencies, .vfs = machine.vfs, .fetch = fetch, .writable = true};
    REQUIRE(zc_files_new(&files, &machine.files) == 0);
    zc_files_set_device(machine.files, 1);
    if (state) {
        zc_vfs_state(machine.vfs, state);
        zc_files_state(machine.files, state);
        zc_vfs_loaded(machine.vfs);
    }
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
    ct_rmdir(zc_steal_ptr(&staging_dir));
    REQUIRE(machine.space_used == 0);
}

void machine_demand_space(void)
{
    const struct zc_staged_config config = {.source = &source->stage, .path = "other"};
    struct zc_staged *f;
    uint64_t limit = machine.space_limit;
    machine.space_limit = 0;
    if (zc_staged_new(machine.stage, &config, &f) == 0) {
        zc_staged_discard(f);
        zc_staged_close(f);
        zc_staged_unref(f);
    }
    machine.space_limit = limit;
}

bool machine_delete_fragments(void)
{
    autofiles all = files_get(machine.stage);
    bool any = false;
    alarms_remember(END_HANDOVER);
    for (size_t i = 0; i < all.n; i++)
        any |= file_discard_on(all.at[i], EVENT_NO_SPACE);
    alarms_compare();
    return any;
}

void machine_retry_uploads(void)
{
    REQUIRE(zc_stage_drain_source(machine.stage, &source->stage) == 0);
}

void machine_crash(enum ending ending)
{
    alarms_remember(ending);
    crash_image = disk_image(staging_dir, ending);
    machine.crashes_at_hole = false;
    store_fault = FAULT_DISCONNECTED;
}

/* Prints the staging module's part of the handover state in hexadecimal. */
static void trace_handover_state(void)
{
    struct zc_stage_source *sources[] = {&source->stage};
    struct zc_state state;
    unsigned char bytes[BLOCK];
    char text[2 * BLOCK + 1];
    REQUIRE(zc_state_save(&state) == 0);
    zc_stage_state(machine.stage, &state, sources, 1);
    zc_autoclose int saved = zc_state_saved(&state);
    REQUIRE(saved >= 0);
    ssize_t n;
    for (off_t at = 0; (n = pread(saved, bytes, sizeof(bytes), at)) > 0; at += n) {
        zc_hex(text, bytes, (size_t)n);
        trace("    state %s", text);
    }
}

void machine_hand_over(void)
{
    struct zc_state state;
    uint32_t count;
    REQUIRE(zc_stage_quiesce(machine.stage, INT64_MAX) == 0);
    machine_advance(0);
    enum store_fault fault = store_fault;
    if (fault == FAULT_DISCONNECTED)
        return;
    alarms_remember(END_HANDOVER);
    if (tracing)
        trace_handover_state();
    REQUIRE(zc_state_save(&state) == 0);
    zc_fetch_state(fetch, &state);
    zc_vfs_state(machine.vfs, &state);
    zc_files_state(machine.files, &state);
    int *fds = zc_state_fds(&state, &count);
    for (uint32_t i = 0; i < count; i++)
        fds[i] = dup(fds[i]);
    zc_autoclose int saved = zc_state_saved(&state);
    /* A real daemon just exits. This one is torn down, so its successor needs another directory. */
    char *dir = disk_image(staging_dir, END_HANDOVER);
    daemon_stop();
    REQUIRE(zc_state_load(&state, saved) == 0);
    zc_state_bring(&state, fds, count);
    daemon_start(dir, &state);
    REQUIRE(state.err == 0);
    zc_state_end(&state);
    alarms_compare();
    store_fault = fault;
    zc_stage_unquiesce(machine.stage);
}

static int check_recovered(void *user, const char *id, const char *suffix)
{
    if (strcmp(suffix, JOURNAL_SUFFIX) == 0)
        return 0;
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
    daemon_start(crash_image, NULL);
    (void)stagedir_each(machine.stage->dirfd, check_recovered, NULL); /* it may not exist */
    alarms_compare();
}

void machine_prepare(const struct scenario *scenario)
{
    steps = 0;
    machine.job_state = PROCESS_EXITING;
    disk_clear();
    if (mounted.store == scenario->store && mounted.write_back == scenario->write_back &&
        mounted.defer_renames == scenario->defer_renames && zc_list_empty(&machine.stage->files) &&
        runs++ < RUNS_PER_MOUNT)
        return;
    daemon_stop();
    mounted = *scenario;
    daemon_start(ct_mkdir(), NULL);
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
    daemon_start(ct_mkdir(), NULL);
}

void machine_exit(void)
{
    daemon_stop();
    simulated = false;
    zc_cache_close(cache);
    ct_rmdir(cache_dir);
}
