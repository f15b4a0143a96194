/* SPDX-License-Identifier: Apache-2.0 */
/* Lifecycle, settings and statistics of the open-file module. */
#include "fs/file/internal.h"

#include "base/proc.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

int zc_files_new(const struct zc_files_config *cfg, struct zc_files **out)
{
    struct zc_files *fs = calloc(1, sizeof(*fs));
    if (!fs)
        return -ENOMEM;
    fs->cfg = *cfg;
    int r = cfg->access_log ? access_log_new(cfg->access_log, &fs->log) : 0;
    if (r < 0) {
        free(fs);
        return r;
    }
    pthread_mutex_init(&fs->handles.grow, NULL);
    inodes_init(fs);
    maps_init(fs);
    deferred_init(&fs->deferred);
    fs->dev_null = open("/dev/null", O_WRONLY | O_CLOEXEC);
    fs->proc_usable = zc_proc_is_usable();
    zc_fetch_on_recall(cfg->fetch, inode_recall, fs);
    *out = fs;
    return 0;
}

/* Replaces the `unpass` callback after the unmount, when the kernel has already dropped all backing
 * files. */
static void files_skip_unregister(void *user, int backing)
{
}

void zc_files_unmounted(struct zc_files *fs)
{
    deferred_stop(&fs->deferred);
    maps_end(fs);
}

void zc_files_end(struct zc_files *fs)
{
    zc_files_unmounted(fs);
    zc_fetch_on_recall(fs->cfg.fetch, NULL, NULL);
    inodes_drop_idle(fs);
}

void zc_files_free(struct zc_files *fs)
{
    struct handle *h;
    if (!fs)
        return;
    fs->cfg.unpass = files_skip_unregister;
    while ((h = inodes_any_handle(fs)))
        handle_unref(h);
    inodes_drop_idle(fs);
    handles_free(fs);
    access_log_free(fs->log);
    if (fs->dev_null >= 0)
        close(fs->dev_null);
    free(fs);
}

void zc_files_close_log(struct zc_files *fs)
{
    access_log_free(zc_steal_ptr(&fs->log));
}

void zc_files_allow_direct_io(struct zc_files *fs, bool can)
{
    atomic_store(&fs->can_direct, can);
}

void zc_files_set_device(struct zc_files *fs, dev_t device)
{
    fs->device = device;
}

uint64_t zc_files_lost_mappings(struct zc_files *fs)
{
    struct zc_stage *stage = zc_vfs_stage(fs->cfg.vfs);
    return stage ? zc_stage_count_losses(stage, ZC_LOSS_MAPPING) : 0;
}

uint64_t zc_files_hidden_closes(struct zc_files *fs)
{
    return atomic_load(&fs->hidden_closes);
}

unsigned zc_files_kept(struct zc_files *fs)
{
    pthread_mutex_lock(&fs->idle_lock);
    unsigned n = fs->idle_n;
    pthread_mutex_unlock(&fs->idle_lock);
    return n;
}
