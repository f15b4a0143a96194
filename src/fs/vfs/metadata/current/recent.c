/* SPDX-License-Identifier: Apache-2.0 */
/* The shortest round trip of a source, and the times at which its directories were seen to exist. */
#include "fs/vfs/metadata/current/recent.h"

#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/times/dir_mtime.h"

void vfs_recent_note_response(struct zc_vfs_source *s, int64_t asked_ns)
{
    int64_t took_ns = ZC_MAX(zc_now_ns() - asked_ns, (int64_t)1);
    int64_t shortest_ns = atomic_load(&s->round_trip_ns);
    while ((!shortest_ns || took_ns < shortest_ns) &&
           !atomic_compare_exchange_weak(&s->round_trip_ns, &shortest_ns, took_ns))
        continue;
}

/* A first response may have waited for credentials or retries. */
#define RECENT_MAX_NS (100 * ZC_NS_PER_MS)

bool vfs_recent_may_reuse(const struct zc_vfs_source *s, int64_t answered_ns)
{
    int64_t round_trip_ns = atomic_load(&s->round_trip_ns);
    return zc_now_ns() - answered_ns < ZC_MIN(round_trip_ns, RECENT_MAX_NS);
}

void vfs_recent_note_key(struct zc_vfs *v, struct vfs_dir *d)
{
    if (!vfs_is_close_to_open(d))
        return;
    int64_t now_ns = zc_now_ns();
    pthread_rwlock_rdlock(&v->lock);
    for (; vfs_dir_is_implicit(d); d = v->dirs[d->parent])
        atomic_store(&d->existed_ns, now_ns);
    pthread_rwlock_unlock(&v->lock);
}

bool vfs_recent_knows_directory(struct zc_vfs *v, struct vfs_dir *d, const char *name)
{
    if (!vfs_is_close_to_open(d))
        return false;
    pthread_rwlock_rdlock(&v->lock);
    pthread_mutex_lock(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    const struct vfs_entry *e = i == UINT32_MAX ? NULL : &d->entries[i];
    bool known = e && e->flags & VFS_DIR && e->child && e->checked_s &&
                 vfs_recent_may_reuse(d->src, atomic_load(&v->dirs[e->child]->existed_ns));
    pthread_mutex_unlock(&d->lock);
    pthread_rwlock_unlock(&v->lock);
    return known;
}
