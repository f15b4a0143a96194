/* SPDX-License-Identifier: Apache-2.0 */
/* The digests of watched directories, and the mtimes that follow from changes of names. */
#include "fs/vfs/metadata/times/dir_watch.h"

#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/listing.h"

#define WATCH_STEP_NS ZC_NS_PER_MS /* the smallest change of a time that Java can see */
/* The step for a notified change that is not the latest. Python's importer must see a late name,
 * but thousands of them must not reorder directories. */
#define WATCH_NOTIFIED_STEP_NS 1000
#define WATCH_PAGE 1000U /* with more names, opendir returns before the listing ends */

struct watch_update {
    enum vfs_watch_event event;
    uint32_t watch;     /* the bits for the table's names; 0 if it is incomplete */
    int64_t changed_ns; /* the time of the change, if there is one */
    bool holds;         /* the change must not show yet */
    bool replaces;      /* changed_ns holds even if it is earlier than the known time */
};

/* Returns true if an application may have opened d before its listing ended. It has the new names
 * but the old time, and tar fails if that moves before it closes the directory. */
static bool watch_has_early_reader(struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    bool has = d->live > WATCH_PAGE && d->order && d->order->refs > 1;
    pthread_mutex_unlock(&d->lock);
    return has;
}

static struct watch_update watch_prepare(struct zc_vfs *v, struct vfs_dir *d,
                                         enum vfs_watch_event event, int64_t at_ns)
{
    struct watch_update u = {.event = event,
                             .changed_ns = at_ns,
                             .holds = event == VFS_NAMES_LISTED && d->src->keys_only &&
                                      watch_has_early_reader(d)};
    pthread_mutex_lock(&d->lock);
    if (event == VFS_NAMES_READ)
        d->check.read_ns = zc_now_ns();
    if (d->state == VFS_LISTED && d->listed_s) {
        uint32_t digest = d->names_sum & VFS_WATCH_DIGEST;
        u.watch = (digest ? digest : VFS_WATCH_DIGEST) | VFS_WATCHED |
                  (d->live > VFS_BIG_DIR ? VFS_WATCH_BIG : 0);
    }
    /* A listing dates a change as early as possible, which is the previous listing. The time of its
     * discovery could make an old checkpoint look like the newest. */
    if (event == VFS_NAMES_LISTED && u.watch) {
        int64_t age_ns = ((int64_t)vfs_now_s(v) - d->check.compared_s + 1) * ZC_NS_PER_S;
        u.changed_ns = d->check.compared_s ? u.changed_ns - age_ns : 0;
        d->check.compared_s = d->check.begun_s = d->listed_s;
    }
    pthread_mutex_unlock(&d->lock);
    return u;
}

/* Updates the watch bits, and returns true if the mtime must move. */
static bool watch_apply(uint32_t *watch, const struct watch_update *u)
{
    uint32_t was = *watch;
    switch (u->event) {
    case VFS_NAMES_READ:
        if (!(was & VFS_WATCH_DIGEST))
            *watch = u->watch ? u->watch : was | VFS_WATCHED;
        return false;
    case VFS_NAMES_CLOSED:
        *watch &= ~VFS_WATCH_HELD;
        return was & VFS_WATCH_HELD;
    case VFS_NAMES_LISTED:
        if (was && u->watch)
            *watch = u->watch | (was & VFS_WATCH_HELD);
        if (!(was & VFS_WATCH_DIGEST) || *watch == was)
            return false;
        *watch = u->watch | (u->holds ? VFS_WATCH_HELD : 0);
        return !u->holds;
    case VFS_NAMES_EDITED:
    case VFS_NAMES_NOTIFIED:
        *watch = was && u->watch ? u->watch : was & ~VFS_WATCH_DIGEST;
    }
    return true;
}

static int64_t watch_next_mtime(int64_t known_ns, const struct watch_update *u)
{
    if (u->replaces && u->changed_ns != known_ns)
        return u->changed_ns;
    /* An application can set the greatest time, from which there is no step forward. */
    if (known_ns > INT64_MAX - WATCH_STEP_NS)
        return zc_wall_ns();
    if (u->event == VFS_NAMES_NOTIFIED)
        return ZC_MAX(u->changed_ns, known_ns + WATCH_NOTIFIED_STEP_NS);
    return u->changed_ns > known_ns ? u->changed_ns : known_ns + WATCH_STEP_NS;
}

/* These two functions return true if the mtime has moved. Under the lock of `parent` or the root. */
static bool watch_update_entry(const struct zc_vfs_source *s, struct vfs_dir *parent,
                               uint32_t index, const struct watch_update *u)
{
    struct vfs_entry *e = &parent->entries[index];
    int64_t known_ns = vfs_entry_mtime(parent, e);
    if (!watch_apply(&e->watch, u) || (!known_ns && u->event != VFS_NAMES_EDITED))
        return false;
    /* A store with directories reports the change itself, unless a local time hides the store's. */
    if (u->event == VFS_NAMES_LISTED && !s->keys_only && !(e->owner & VFS_LOCAL_MTIME))
        return false;
    bool local = u->event == VFS_NAMES_EDITED ||
                 (u->event == VFS_NAMES_NOTIFIED && u->changed_ns) || e->owner & VFS_LOCAL_MTIME;
    vfs_entry_set_mtime(parent, index, watch_next_mtime(known_ns, u));
    if (local)
        e->owner |= VFS_LOCAL_MTIME;
    return true;
}

static bool watch_update_root(struct zc_vfs_source *s, const struct watch_update *u)
{
    if (!watch_apply(&s->root_watch, u) || (u->event == VFS_NAMES_LISTED && !s->keys_only))
        return false;
    s->root_attr.mtime_ns =
        watch_next_mtime(s->root_attr.mtime_ns ? s->root_attr.mtime_ns : s->since_ns, u);
    return true;
}

static void watch_note(struct zc_vfs *v, struct vfs_dir *d, enum vfs_watch_event event,
                       int64_t at_ns)
{
    zc_assert_locked(&v->lock);
    if (!d->src || (d->src->cfg.frozen && event != VFS_NAMES_EDITED))
        return;
    const struct watch_update u = watch_prepare(v, d, event, at_ns);
    struct vfs_dir *parent = d == v->root ? d : v->dirs[d->parent];
    pthread_mutex_lock(&parent->lock);
    bool moved = d == v->root ? watch_update_root(d->src, &u)
                              : watch_update_entry(d->src, parent, d->parent_index, &u);
    pthread_mutex_unlock(&parent->lock);
    if (moved && event != VFS_NAMES_EDITED) /* the kernel knows of its own changes */
        vfs_invalidate_dir_attrs(v, vfs_dir_node(v, d));
}

void vfs_watch_note(struct zc_vfs *v, struct vfs_dir *d, enum vfs_watch_event event)
{
    pthread_rwlock_rdlock(&v->lock);
    bool was_read = event == VFS_NAMES_LISTED && watch_has_early_reader(d);
    watch_note(v, d, event, event == VFS_NAMES_CLOSED ? 0 : zc_wall_ns());
    if (was_read && !watch_has_early_reader(d)) /* its close may have come before the hold */
        watch_note(v, d, VFS_NAMES_CLOSED, 0);
    pthread_rwlock_unlock(&v->lock);
}

void vfs_watch_note_notified(struct zc_vfs *v, struct vfs_dir *d, int64_t at_ns)
{
    watch_note(v, d, VFS_NAMES_NOTIFIED, at_ns);
}

void vfs_watch_note_unlisted(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                             struct zc_dir_change change)
{
    const struct watch_update u = {.event = VFS_NAMES_NOTIFIED,
                                   .changed_ns = change.mtime_ns,
                                   .replaces = change.effect == ZC_DIR_REPLACED};
    pthread_mutex_lock(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    if (i != UINT32_MAX && d->entries[i].flags & VFS_DIR && watch_update_entry(d->src, d, i, &u))
        vfs_invalidate_dir_attrs(v, vfs_number_of(v, vfs_node(d->id, i), NULL));
    pthread_mutex_unlock(&d->lock);
}

uint32_t vfs_watch_of(struct zc_vfs *v, struct vfs_dir *d)
{
    pthread_rwlock_rdlock(&v->lock);
    struct vfs_dir *parent = d == v->root ? d : v->dirs[d->parent];
    pthread_mutex_lock(&parent->lock);
    uint32_t watch = d == v->root ? d->src->root_watch : parent->entries[d->parent_index].watch;
    pthread_mutex_unlock(&parent->lock);
    pthread_rwlock_unlock(&v->lock);
    return watch;
}
