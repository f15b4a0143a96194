/* SPDX-License-Identifier: Apache-2.0 */
/* The list of failed lookups, and the refusal of the truncations that follow them. */
#include "fs/vfs/metadata/failed_lookups.h"

#include "base/log.h"
#include "fs/vfs/metadata/current/scan.h"
#include "fs/vfs/metadata/entries/entries.h"

#include <errno.h>
#include <string.h>

#define FAILED_KEEP_NS ZC_NS_PER_S
#define FAILED_FALLBACKS 2

struct failed_lookup {
    struct zc_list link;
    int64_t until_ns;
    uint32_t dir;
    pid_t thread;
    unsigned successes;
    unsigned refusals; /* the kernel sends no lookup for a name that it has cached */
    char name[];
};

static void failed_remove(struct zc_vfs *v, struct failed_lookup *f)
{
    zc_list_del(&f->link);
    atomic_fetch_sub(&v->failed_lookups.count, 1);
    free(f);
}

/* Also removes the expired records. */
static struct failed_lookup *failed_find(struct zc_vfs *v, struct vfs_lookup_key key)
{
    zc_assert_locked(&v->failed_lookups.lock);
    int64_t now_ns = zc_now_ns();
    zc_list_each_safe (struct failed_lookup, f, &v->failed_lookups.list, link) {
        if (f->until_ns < now_ns)
            failed_remove(v, f);
        else if (f->dir == key.d->id && (f->thread == key.thread || f->thread == VFS_NO_THREAD) &&
                 strcmp(f->name, key.name) == 0)
            return f;
    }
    return NULL;
}

unsigned vfs_failed_lookup_take(struct zc_vfs *v, struct vfs_lookup_key key)
{
    if (!atomic_load(&v->failed_lookups.count))
        return 0;
    pthread_mutex_lock(&v->failed_lookups.lock);
    struct failed_lookup *f = failed_find(v, key);
    unsigned successes = f ? f->successes + 1 : 0;
    if (f)
        failed_remove(v, f);
    pthread_mutex_unlock(&v->failed_lookups.lock);
    return successes;
}

void vfs_failed_lookup_note(struct zc_vfs *v, struct vfs_lookup_key key, unsigned successes)
{
    size_t size = strlen(key.name) + 1;
    struct failed_lookup *f = successes <= FAILED_FALLBACKS ? malloc(sizeof(*f) + size) : NULL;
    if (!f)
        return;
    *f = (struct failed_lookup){.until_ns = zc_now_ns() + FAILED_KEEP_NS,
                                .dir = key.d->id,
                                .thread = key.thread,
                                .successes = successes,
                                .refusals = successes ? successes - 1 : 0};
    memcpy(f->name, key.name, size);
    pthread_mutex_lock(&v->failed_lookups.lock);
    zc_list_push_back(&v->failed_lookups.list, &f->link);
    atomic_fetch_add(&v->failed_lookups.count, 1);
    pthread_mutex_unlock(&v->failed_lookups.lock);
}

void vfs_failed_lookups_free(struct zc_vfs *v)
{
    zc_list_each_safe (struct failed_lookup, f, &v->failed_lookups.list, link)
        failed_remove(v, f);
}

int zc_vfs_check_fallback(struct zc_vfs *v, uint64_t node, pid_t thread, bool truncates)
{
    struct vfs_dir *d;
    const struct vfs_entry *e =
        atomic_load(&v->failed_lookups.count) ? vfs_entry_enter(v, node, &d) : NULL;
    if (!e)
        return 0;
    const struct vfs_lookup_key key = {d, vfs_entry_text(d, e), thread};
    pthread_mutex_lock(&v->failed_lookups.lock);
    struct failed_lookup *f = failed_find(v, key);
    bool refuses = f && truncates;
    /* Without a truncation, the program has found the file. */
    if (f && (!truncates || ++f->refusals >= FAILED_FALLBACKS))
        failed_remove(v, f);
    pthread_mutex_unlock(&v->failed_lookups.lock);
    if (refuses)
        zc_warn("%s/%s%s%s: not truncated, because the program may have taken it for missing in an "
                "outage; repeat the call to overwrite it",
                d->src->cfg.be->url, d->path, *d->path ? "/" : "", key.name);
    vfs_dir_leave(v, d);
    return refuses ? -EIO : 0;
}
