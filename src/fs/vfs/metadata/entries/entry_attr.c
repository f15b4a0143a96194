/* SPDX-License-Identifier: Apache-2.0 */
/* The attributes of directory entries: their owners and modes, and what the kernel is told. */
#include "fs/vfs/metadata/entries/entry_table.h"

#include "base/timestamp.h"
#include "fs/vfs/metadata/dentry_sweep.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/times/recorded_attrs.h"
#include "fs/vfs/metadata/staged/staged_table.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

/* Tolerance for mtimes of one version. An upload's response gives the time at which it ended, but
 * some stores date the file by its start. Applications have already seen the first time and would
 * mistake the second for a change, so a difference up to this size is ignored. The same applies to
 * a directory in which this node has changed a name. */
#define MTIME_TOLERANCE_NS (60 * ZC_NS_PER_S)

bool vfs_entry_time_differs(const struct vfs_dir *d, const struct vfs_entry *e, int64_t mtime_ns)
{
    /* An mtime that an application has set holds for this version of a file. In a directory, it
     * holds until the store shows a later change. */
    if (e->owner & VFS_LOCAL_MTIME && d->src && d->src->keys_only &&
        (!(e->flags & VFS_DIR) || mtime_ns <= d->local_attrs_ns + MTIME_TOLERANCE_NS))
        return false;
    if (e->flags & VFS_DIR && (!mtime_ns || !(e->owner & VFS_LOCAL_MTIME)))
        return mtime_ns != 0;
    return zc_timestamp_distance(mtime_ns, vfs_entry_mtime(d, e)) > MTIME_TOLERANCE_NS;
}

struct zc_attr vfs_entry_attr(struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e,
                              char version[ZC_VERSION_MAX + 1])
{
    const struct vfs_owner o = vfs_entry_owner(v, e);
    bool is_dir = e->flags & VFS_DIR;
    vfs_entry_version(d, e, version);
    return (struct zc_attr){.kind = is_dir ? ZC_KIND_DIR : ZC_KIND_FILE,
                            .size = is_dir ? 0 : e->size,
                            .mtime_ns = vfs_entry_mtime(d, e),
                            .mode = o.mode,
                            .uid = o.uid,
                            .gid = o.gid,
                            .version = version};
}

void vfs_entry_set_owner(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                         const struct zc_set *set)
{
    struct vfs_entry *e = &d->entries[index];
    const struct vfs_owner o = vfs_entry_owner(v, e);
    const struct zc_attr a = {.mode = set->mode_set ? set->mode : o.mode,
                              .uid = set->uid_set ? set->uid : o.uid,
                              .gid = set->gid_set ? set->gid : o.gid,
                              .archived = o.archived};
    e->owner = vfs_owner_intern(v, d, &a, e->owner);
}

void vfs_entry_set_local(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                         const struct zc_set *set)
{
    struct vfs_entry *e = &d->entries[index];
    bool is_dir = e->flags & VFS_DIR;
    /* Files never get the set-user-ID or set-group-ID bit. */
    struct zc_set mode = {.mode_set = true, .mode = set->mode & (is_dir ? 07777 : 0777)};
    if (set->mode_set && !vfs_entry_owner(v, e).archived) {
        vfs_entry_set_owner(v, d, index, &mode);
        d->own_mode_ns = zc_wall_ns();
    }
    if (set->mtime_set) {
        vfs_entry_set_mtime(d, index, set->mtime_ns);
        e->owner |= VFS_LOCAL_MTIME;
    }
    /* The usual modes are not worth keeping the directory in memory. */
    if (set->mtime_set || (set->mode_set && mode.mode != (is_dir ? 0755 : 0644)))
        d->local_attrs_ns = zc_wall_ns();
}

struct zc_set vfs_entry_local(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index)
{
    const struct vfs_entry *e = &d->entries[index];
    const struct vfs_owner o = vfs_entry_owner(v, e);
    return (struct zc_set){.mode_set = o.mode != ZC_ID_UNSET && !o.archived,
                           .mode = o.mode,
                           .mtime_set = e->owner & VFS_LOCAL_MTIME && d->local_attrs_ns,
                           .mtime_ns = vfs_entry_mtime(d, e)};
}

/* Returns true if all users may read the file, and only its owner and group may write it. */
static bool mode_is_public(uint32_t mode)
{
    return (mode & 0446) == 0444;
}

/* Returns `mode` with the write permissions that a copying tool has set for a public file, along
 * with its time. Otherwise rsync would open each such file, which downloads it, to set them again.
 * An owner other than root keeps the permission, or a repeated `cp -a` would fail. */
static uint32_t mode_with_recorded_writers(const struct zc_vfs_source *s, uint32_t mode,
                                           uint32_t uid, struct zc_attrs_value value)
{
    if (!s->cfg.persists_attrs || !s->cfg.writable || s->cfg.file_mode != ZC_ID_UNSET ||
        !mode_is_public(mode))
        return mode;
    bool recorded = value.flags & ZC_ATTRS_TIME_SET && mode_is_public(value.mode);
    return (mode & ~0220U) | (recorded ? value.mode & 0220 : 0200) | (uid ? 0200 : 0);
}

bool vfs_attrs_apply(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                     const struct zc_attr *stored)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    if (!d->src || zc_attrs_is_empty(d->src->cfg.attrs) || e->flags & VFS_DIR || !*stored->version)
        return false;
    uint64_t key = zc_attrs_key(d->path, vfs_entry_text(d, e));
    const struct zc_attrs_value value = zc_attrs_find(d->src->cfg.attrs, key, stored);
    /* A file that is deleted and saved again with equal bytes keeps its version and its entry. */
    if (!value.flags && !value.revoked)
        return false;
    const struct vfs_owner owner = vfs_entry_owner(v, e);
    bool executes = value.flags & ZC_ATTRS_EXECUTABLE;
    bool new_mode = !owner.archived && executes != vfs_mode_executes(owner.mode);
    bool new_time = value.flags & ZC_ATTRS_TIME && value.mtime_ns != vfs_entry_mtime(d, e);
    const struct vfs_owner shown = vfs_owner_shown(v, d->src, false, owner);
    uint32_t mode = shown.mode;
    if (new_mode)
        mode = executes ? vfs_mode_executable(mode) : mode & ~0111U;
    uint32_t recorded = mode_with_recorded_writers(d->src, mode, shown.uid, value);
    /* Write permissions that were set on this mount yield only to a record that is certainly newer. */
    bool foreign = value.revoked || zc_attrs_is_foreign(d->src->cfg.attrs, key);
    bool own = vfs_entry_has_own_mode(v, e) && !(foreign && value.made_ns > d->own_mode_ns);
    if (recorded != mode && !owner.archived && !own && (owner.mode == ZC_ID_UNSET || foreign)) {
        mode = recorded;
        new_mode = true;
    }
    if (!own && d->src->cfg.persists_attrs)
        mode |= OWNER_MODE_RECORDED;
    if (new_mode)
        vfs_entry_set_owner(v, d, index, &(struct zc_set){.mode_set = true, .mode = mode});
    if (new_time)
        vfs_entry_set_mtime(d, index, value.mtime_ns);
    return new_mode || new_time;
}

static uint32_t first_set(uint32_t a, uint32_t b, uint32_t c)
{
    if (a != ZC_ID_UNSET)
        return a;
    return b != ZC_ID_UNSET ? b : c;
}

struct vfs_owner vfs_owner_shown(const struct zc_vfs *v, const struct zc_vfs_source *s, bool is_dir,
                                 struct vfs_owner stored)
{
    uint32_t mode = v->cfg.dir_mode;
    if (s)
        mode = is_dir ? s->cfg.dir_mode : s->cfg.file_mode;
    /* Kubernetes volumes with fsGroup have a file mode, and must be able to hold programs too. */
    if (s && s->cfg.persists_attrs && !is_dir && vfs_mode_executes(stored.mode))
        mode = vfs_mode_executable(mode);
    /* Copies inherit these modes, so the owner's write bit is shown wherever access(2) stays
     * truthful. In a writable mount, the kernel answers that call from the mode alone. Ultralytics
     * and pip would then write their caches to a read-only source, and fail. */
    bool shows_writable = v->cfg.read_only || (s && s->cfg.writable);
    uint32_t usual = (is_dir ? 0555 : 0444) | (shows_writable ? 0200 : 0);
    uint32_t uid = s ? s->cfg.uid : v->cfg.uid;
    if (s && s->keys_only && s->cfg.writable && stored.uid != ZC_ID_UNSET) /* see creator.c */
        uid = stored.uid;
    return (struct vfs_owner){.mode = first_set(mode, stored.mode, usual) & 07777,
                              .uid = first_set(uid, stored.uid, v->uid),
                              .gid = first_set(s ? s->cfg.gid : v->cfg.gid, stored.gid, v->gid)};
}

void vfs_entry_ref_node(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_node *out)
{
    /* Count the reference first: from then on the inode number cannot change. */
    d->entries[index].flags |= VFS_KERNEL_REF;
    vfs_sweep_admit(d->sweep, index);
    if (!vfs_moved_ref(v, vfs_node(d->id, index)))
        atomic_fetch_add(&d->krefs, 1);
    vfs_entry_node(v, d, index, out);
}

void vfs_entry_node(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_node *out)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    bool is_dir = e->flags & VFS_DIR;
    uint32_t checked_s = e->flags & VFS_GONE ? 1 : e->checked_s;
    const struct vfs_owner o = vfs_entry_owner(v, e);
    const uint64_t place = vfs_node(d->id, index);
    uint64_t serial = d->serial, number = vfs_number_of(v, place, &serial);
    /* The entries of a synthetic directory already hold their final owner and mode. */
    const struct vfs_owner shown =
        d->src || o.mode == ZC_ID_UNSET ? vfs_owner_shown(v, d->src, is_dir, o) : o;
    *out = (struct zc_node){
        .id = number,
        .generation = serial,
        .ino = vfs_entry_ino(d, e),
        .kind = is_dir ? ZC_KIND_DIR : ZC_KIND_FILE,
        .size = is_dir ? 0 : e->size,
        .mtime_ns = vfs_entry_mtime(d, e),
        .uncached_name = !is_dir && vfs_is_close_to_open(d),
        .unlinked = vfs_entry_is_unlinked(e),
        .link = vfs_entry_is_link(d, e),
        .mode = shown.mode,
        .uid = shown.uid,
        .gid = shown.gid,
        .valid_ns = vfs_valid_ns(
            v, d, checked_s && d->state == VFS_LISTED ? ZC_MAX(d->listed_s, checked_s) : checked_s),
    };
    out->mtime_watched = vfs_entry_mtime_is_watched(d, e);
    if (is_dir && !out->mtime_ns && d->src && d->src->keys_only) {
        out->mtime_ns = d->src->since_ns;
        out->mtime_unknown = !(e->flags & VFS_GONE);
    }
    if (vfs_entry_is_staged(e)) {
        zc_staged_attr(vfs_staged_at(v, d, index), &out->size, &out->mtime_ns);
        /* a staged file can change without the kernel's knowledge, for example through another
         * inode */
        out->valid_ns = 0;
    }
}
