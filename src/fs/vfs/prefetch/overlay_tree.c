/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The overlay tree: a copy of the mount's tree made of hard links to backing files. Each fully
 * cached file appears under its own name, with the attributes that the mount shows. An object is
 * linked only while it is complete and pinned, so no link refers to a file with holes, and a
 * complete backing file never changes.
 */
#include "fs/vfs/metadata/symlink_names.h"
#include "fs/vfs/prefetch/walk.h"

#include "base/timestamp.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

struct links {
    struct zc_vfs *v;
    /* descriptors of the tree's root and of the current directory, or -1 */
    int root, dir;
    struct timespec times[2]; /* the current directory's times before its files were linked */
    const _Atomic bool *stop;
    struct zc_vfs_overlay_stats *out;
    int err;
};

static struct zc_node links_node(struct links *l, struct vfs_dir *d, uint32_t index, char *name)
{
    struct zc_node node;
    pthread_mutex_lock(&d->lock);
    vfs_entry_node(l->v, d, index, &node);
    memcpy(name, vfs_entry_text(d, &d->entries[index]), (size_t)d->entries[index].name_len + 1);
    vfs_link_visible_name(d, &d->entries[index], name);
    pthread_mutex_unlock(&d->lock);
    return node;
}

/* Gives a file or directory the owner, mode and mtime that the mount shows. */
static int links_set_attributes(int fd, const struct zc_node *node)
{
    struct stat st;
    const struct timespec at = zc_timestamp_to_timespec(node->mtime_ns);
    if (fstat(fd, &st) < 0)
        return -errno;
    if (st.st_uid == node->uid && st.st_gid == node->gid && (st.st_mode & 07777) == node->mode &&
        st.st_mtim.tv_sec == at.tv_sec && st.st_mtim.tv_nsec == at.tv_nsec)
        return 0;
    if (fchown(fd, node->uid, node->gid) < 0 || fchmod(fd, node->mode) < 0 ||
        futimens(fd, (const struct timespec[2]){at, at}) < 0)
        return -errno;
    return 0;
}

/* Closes the current directory and restores its times, which linking its files has changed. */
static void links_leave(struct links *l)
{
    if (l->dir < 0)
        return;
    futimens(l->dir, l->times);
    close(l->dir);
    l->dir = -1;
}

static int links_mkdir(struct links *l, struct vfs_dir *d, uint32_t index)
{
    char name[ZC_NAME_BYTES];
    struct zc_node node = links_node(l, d, index, name);
    if (mkdirat(l->dir, name, 0700) < 0 && errno != EEXIST)
        return -errno;
    zc_autoclose int fd = openat(l->dir, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return fd < 0 ? -errno : links_set_attributes(fd, &node);
}

/* Enters a directory and creates its subdirectories first, so that only the linking of its files
 * can still change its mtime. */
static int links_dir(void *user, struct vfs_dir *d)
{
    struct links *l = user;
    struct stat st;
    if (l->root < 0)
        return 0;
    links_leave(l);
    zc_autofree char *path = vfs_mount_path(d, NULL);
    if (!path)
        return l->err = -ENOMEM;
    l->dir = openat(l->root, *path ? path : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (l->dir < 0 || fstat(l->dir, &st) < 0)
        return l->err = -errno;
    l->times[0] = st.st_atim;
    l->times[1] = st.st_mtim;
    pthread_mutex_lock(&d->lock);
    uint32_t n = d->n;
    pthread_mutex_unlock(&d->lock);
    for (uint32_t i = 0; i < n && l->err == 0; i++) {
        pthread_mutex_lock(&d->lock);
        uint8_t flags = d->entries[i].flags;
        pthread_mutex_unlock(&d->lock);
        if ((flags & (VFS_DIR | VFS_GONE)) == VFS_DIR)
            l->err = links_mkdir(l, d, i);
    }
    return l->err;
}

/* Creates an empty file, which has no backing file to link to. */
static int links_empty(struct links *l, const char *name, const struct zc_node *node)
{
    zc_autoclose int fd = openat(l->dir, name, O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0400);
    return fd < 0 ? -errno : links_set_attributes(fd, node);
}

static int links_link(struct links *l, int fd, const char *name, const struct zc_node *node)
{
    char path[40];
    int r = links_set_attributes(fd, node);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    if (r < 0 || linkat(AT_FDCWD, path, l->dir, name, AT_SYMLINK_FOLLOW) == 0)
        return r;
    struct stat own, there;
    if (errno != EEXIST || fstat(fd, &own) < 0 || fstatat(l->dir, name, &there, 0) < 0)
        return -errno;
    if (own.st_ino == there.st_ino)
        return 0;
    /* The object was evicted and fetched again, so replace the link to its old backing file. */
    return unlinkat(l->dir, name, 0) < 0 ||
                   linkat(AT_FDCWD, path, l->dir, name, AT_SYMLINK_FOLLOW) < 0
               ? -errno
               : 0;
}

/* Copies a symbolic link from its backing file. The FUSE mount underneath serves any link for which
 * that fails. */
static void links_symlink(struct links *l, struct zc_cobj *o, const char *name,
                          const struct zc_node *node)
{
    char target[VFS_LINK_TARGET_MAX + 1] = "";
    const struct timespec at = zc_timestamp_to_timespec(node->mtime_ns);
    if (!o || zc_cobj_unverified(o) || pread(zc_cobj_fd(o), target, VFS_LINK_TARGET_MAX, 0) < 0 ||
        strlen(target) != node->size || symlinkat(target, l->dir, name) < 0)
        return;
    if (fchownat(l->dir, name, node->uid, node->gid, AT_SYMLINK_NOFOLLOW) < 0 ||
        utimensat(l->dir, name, (const struct timespec[2]){at, at}, AT_SYMLINK_NOFOLLOW) < 0)
        unlinkat(l->dir, name, 0);
}

static int links_file(void *user, struct vfs_dir *d, uint32_t index, uint64_t size)
{
    struct links *l = user;
    char name[ZC_NAME_BYTES];
    struct zc_objid id;
    struct zc_cobj *o = NULL;
    int r = 0;
    if (atomic_load(l->stop))
        return l->err = -ECANCELED;
    l->out->files++;
    if (size) {
        r = vfs_entry_objid(l->v, d, index, &id);
        if (r == 0 && zc_cache_pin_complete(l->v->cache, id, &o) != 1)
            return 0;
    }
    struct zc_node node = {0};
    if (r == 0 && l->root >= 0)
        node = links_node(l, d, index, name);
    if (node.link)
        links_symlink(l, o, name, &node);
    /* The FUSE mount underneath serves deduplicated files, whose common inode cannot have the
     * attributes of each name. */
    if (r == 0 && l->root >= 0 && !node.link && !(o && zc_cobj_is_deduplicated(l->v->cache, o))) {
        r = size ? links_link(l, zc_cobj_fd(o), name, &node) : links_empty(l, name, &node);
    }
    if (o)
        zc_cobj_release(l->v->cache, o);
    l->out->linked += r == 0;
    return l->err = r;
}

/* Lists a directory only if that needs no request to the store: it is synthetic, or comes from a
 * snapshot. */
static bool links_should_list(void *user, struct vfs_dir *d)
{
    return !d->src || d->src->cfg.snapshot;
}

static void links_failed(void *user, const char *path, int err)
{
    struct links *l = user;
    l->err = err;
}

int zc_vfs_build_overlay(struct zc_vfs *v, int dir, const _Atomic bool *stop,
                         struct zc_vfs_overlay_stats *out)
{
    static const struct vfs_walk_ops ops = {
        .dir = links_dir, .file = links_file, .failed = links_failed, .lists = links_should_list};
    struct links l = {.v = v, .root = dir, .dir = -1, .stop = stop, .out = out};
    *out = (struct zc_vfs_overlay_stats){0};
    int r = vfs_walk(v, "", &ops, &l);
    links_leave(&l);
    vfs_root_node(v, &out->root);
    return r < 0 ? r : l.err;
}
