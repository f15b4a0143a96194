/* SPDX-License-Identifier: Apache-2.0 */
/* The dentry sweep's state in each directory, and the check of opens that overtake the sweep. */
#include "fs/vfs/metadata/dentry_sweep.h"

#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/staged/staged_table.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include <stdio.h>
#include <string.h>

/* An open that resolved its path before the sweep may reach the daemon this much later. The check
 * must end, because the kernel cannot repeat the lookup for an open of /proc/self/fd/N. */
#define SWEEP_GRACE_NS ZC_NS_PER_S
#define SWEEP_PENDING INT64_MAX
#define SWEEP_STEP 1024 /* entries that are examined without releasing the locks */

static bool sweep_admits(const struct vfs_sweep *s, uint32_t index)
{
    return index >= s->end || s->looked_up[index / 8] & 1U << index % 8;
}

/* Continues from a sweep whose check of opens is still active. A restart would never reach the end
 * of a directory that keeps changing, and could refuse the retry of an open. */
static void sweep_continue(struct vfs_sweep *s, const struct vfs_sweep *old, bool check_opens,
                           uint32_t now_s)
{
    s->next = old->next;
    s->again = s->next > 0;
    memcpy(s->retry_until_s, old->retry_until_s, sizeof(s->retry_until_s));
    for (uint32_t i = 0; i < s->end; i++) {
        /* The retry of a replaced file opens a new entry. */
        bool retried = i >= old->end || now_s <= s->retry_until_s[i % SWEEP_REFUSAL_SLOTS];
        if (sweep_admits(old, i) && (retried || !check_opens))
            vfs_sweep_admit(s, i);
    }
}

bool vfs_sweep_schedule(struct zc_vfs *v, struct vfs_dir *d, bool check_opens)
{
    zc_assert_locked(&d->lock);
    struct vfs_sweep *s = v->expire ? calloc(1, sizeof(*s) + d->n / 8 + 1) : NULL;
    if (!s)
        return false;
    s->end = d->n;
    if (zc_now_ns() <= d->check_opens_until_ns)
        sweep_continue(s, d->sweep, check_opens, vfs_now_s(v));
    else if (!check_opens)
        memset(s->looked_up, 0xff, d->n / 8 + 1);
    free(d->sweep);
    d->sweep = s;
    d->check_opens_until_ns = SWEEP_PENDING;
    atomic_fetch_add(&v->epoch, 1); /* opens of leased files otherwise bypass the vfs */
    return true;
}

/* Fills in `out` and returns true if the kernel may have cached the entry. That includes an entry
 * that a listing has replaced since the invalidation. */
static bool sweep_entry(struct zc_vfs *v, struct vfs_dir *d, const struct vfs_entry *e,
                        struct zc_vfs_dentry *out)
{
    if (!(e->flags & VFS_KERNEL_REF) || !e->name_len || vfs_entry_is_staged(e) ||
        vfs_entry_is_unlinked(e) || !vfs_kernel_caches(d, e->flags & VFS_DIR))
        return false;
    const char *name = vfs_entry_text(d, e);
    size_t len = e->name_len;
    if (vfs_entry_is_link(d, e))
        vfs_link_is(name, e->name_len, &len);
    snprintf(out->name, sizeof(out->name), "%.*s", (int)len, name);
    uint32_t successor = e->flags & VFS_GONE ? vfs_dir_find(d, name) : UINT32_MAX;
    if (successor != UINT32_MAX)
        e = &d->entries[successor];
    out->dir = vfs_dir_node(v, d);
    out->dir_there = (e->flags & (VFS_DIR | VFS_GONE)) == VFS_DIR;
    return true;
}

/* Advances the directory's sweep, and returns true if it has filled in `out`. A lap ends only in the
 * call after its last name, when that name has reached the kernel. The cursor then moves on, so
 * that other directories come before a further lap. */
static bool sweep_step(struct zc_vfs *v, struct vfs_dir *d, uint32_t *cursor,
                       struct zc_vfs_dentry *out)
{
    bool found = false;
    pthread_mutex_lock(&d->lock);
    struct vfs_sweep *s = d->sweep;
    uint32_t end = ZC_MIN(s->end, d->n);
    if (s->next < end) {
        for (unsigned i = 0; i < SWEEP_STEP && s->next < end && !found; i++)
            found = sweep_entry(v, d, &d->entries[s->next++], out);
    } else {
        if (s->again)
            atomic_load (&v->expire)(v->expire_user, 0, NULL, false);
        else
            d->check_opens_until_ns = zc_now_ns() + SWEEP_GRACE_NS;
        s->next = 0;
        s->again = false;
        ++*cursor;
    }
    pthread_mutex_unlock(&d->lock);
    return found;
}

bool zc_vfs_sweep_next(struct zc_vfs *v, uint32_t *cursor, struct zc_vfs_dentry *out)
{
    bool found = false, more = true;
    while (more && !found) {
        pthread_rwlock_rdlock(&v->lock);
        more = *cursor < v->dirs_n;
        struct vfs_dir *d = more ? v->dirs[*cursor] : NULL;
        if (d && d->check_opens_until_ns == SWEEP_PENDING)
            found = sweep_step(v, d, cursor, out);
        else
            ++*cursor;
        pthread_rwlock_unlock(&v->lock);
    }
    return found;
}

bool vfs_open_needs_lookup(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    int64_t until_ns = d->check_opens_until_ns;
    if (!until_ns || zc_now_ns() > until_ns || v->open_retry_reserved)
        return false;
    pthread_mutex_lock(&d->lock);
    bool outdated = index < d->n && !d->entries[index].checked_s &&
                    !sweep_admits(d->sweep, index) && !vfs_fresh(v, d, 0);
    if (outdated)
        d->sweep->retry_until_s[index % SWEEP_REFUSAL_SLOTS] = vfs_now_s(v) + 1;
    pthread_mutex_unlock(&d->lock);
    return outdated;
}

void zc_vfs_reserve_open_retry(struct zc_vfs *v)
{
    v->open_retry_reserved = true;
}

void zc_vfs_invalidate_dentry(struct zc_vfs *v, uint64_t parent, const char *name, bool dir_there)
{
    zc_vfs_invalidate_dentry_fn *fn = atomic_load(&v->expire);
    if (fn)
        fn(atomic_load(&v->expire_user), parent, name, dir_there);
}
