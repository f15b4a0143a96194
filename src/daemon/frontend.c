/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's front end, with or without a mount. A server needs only two things that a FUSE
 * session would provide: the table of open files, through which the HDFS gateway writes, and a loop
 * that runs until the daemon is told to stop. */
#include "daemon/frontend.h"

#include "base/host.h"
#include "fs/file/file.h"
#include "fs/vfs/view.h"

#include <errno.h>
#include <semaphore.h>

struct zc_frontend_server {
    struct zc_files *files;
    struct zc_file_latencies latencies;
    sem_t exit_requested;
};

static int frontend_start_mount(struct zc_daemon *d, struct zc_state *state, struct zc_error *err)
{
    const struct zc_mount_opts *o = &d->cfg->plan->o;
    struct zc_fs fs;
    struct zc_fuse_config fuse = {
        .mountpoint = d->cfg->mountpoint,
        .device = d->cfg->device,
        /* The source as the user wrote it, because mount(8) compares this name with the first
           field of fstab to see whether a line is mounted. */
        .fsname = zc_plan_is_single(d->cfg->plan) && !d->cfg->plan->file ? d->cfg->plan->s[0]->text
                                                                         : "zcache",
        .writable = d->stage != NULL,
        .noexec = d->cfg->plan->args.noexec,
        .context = d->cfg->plan->args.context,
        .stacked = zc_fs_at(d->cfg->cache_dir, &fs) == 0 && fs.kind == ZC_FS_OVERLAY,
        .allow_other = o->allow_other,
        .cache_refuses_o_direct = zc_fs_refuses_o_direct(d->cfg->cache_dir),
        .passthrough = (enum zc_toggle)o->passthrough,
        .direct_io = o->direct_io,
        .direct_passthrough = o->direct_passthrough,
        .locks = d->locks,
        .max_threads = (unsigned)o->max_threads,
        .fetch = d->fetch,
        .kept_files = (unsigned)o->open_cache_limit,
        .access_log = o->access_log,
        .record = d->handover_fd ? &d->inherited.record : NULL,
        .state = state,
        .inherited_device = d->inherited.device,
        .covered = d->inherited.view,
        .covered_root = d->inherited.root,
        .has_overlays = zc_vfs_has_views(d->vfs),
    };
    return zc_fuse_new(&fuse, d->vfs, &d->fuse, err);
}

static int frontend_start_server(struct zc_daemon *d, struct zc_error *err)
{
    struct zc_frontend_server *s = calloc(1, sizeof(*s));
    if (!s)
        return zc_error_set(err, -ENOMEM, "out of memory");
    const struct zc_files_config files = {
        .vfs = d->vfs, .fetch = d->fetch, .writable = d->stage != NULL, .took = &s->latencies};
    if (zc_files_new(&files, &s->files) < 0) {
        free(s);
        return zc_error_set(err, -ENOMEM, "out of memory");
    }
    sem_init(&s->exit_requested, 0, 0);
    d->server = s;
    return 0;
}

int zc_frontend_start(struct zc_daemon *d, struct zc_state *state, struct zc_error *err)
{
    return d->cfg->server ? frontend_start_server(d, err) : frontend_start_mount(d, state, err);
}

int zc_frontend_loop(struct zc_daemon *d)
{
    if (d->fuse)
        return zc_fuse_loop(d->fuse);
    TEMP_FAILURE_RETRY(sem_wait(&d->server->exit_requested));
    zc_files_unmounted(d->server->files);
    return 0;
}

void zc_frontend_exit(struct zc_daemon *d)
{
    if (d->fuse)
        zc_fuse_exit(d->fuse);
    else
        sem_post(&d->server->exit_requested);
}

struct zc_files *zc_frontend_files(struct zc_daemon *d)
{
    return d->fuse ? zc_fuse_files(d->fuse) : d->server->files;
}

void zc_frontend_get_stats(struct zc_daemon *d, struct zc_fuse_stats *out)
{
    if (d->fuse)
        zc_fuse_get_stats(d->fuse, out);
    else
        *out = (struct zc_fuse_stats){.passthrough = ZC_FRONTEND_NO_MOUNT,
                                      .open_took = &d->server->latencies.open,
                                      .read_took = &d->server->latencies.read};
}

bool zc_frontend_wait_for_invalidations(struct zc_daemon *d, int64_t wait_ns)
{
    return !d->fuse || zc_fuse_wait_for_invalidations(d->fuse, wait_ns);
}

void zc_frontend_stop(struct zc_daemon *d)
{
    if (d->fuse)
        zc_fuse_stop(d->fuse);
    if (d->server) {
        zc_files_end(d->server->files);
        zc_files_free(d->server->files);
    }
}

void zc_frontend_free(struct zc_daemon *d)
{
    zc_fuse_free(d->fuse);
    if (d->server)
        sem_destroy(&d->server->exit_requested);
    free(d->server);
}
