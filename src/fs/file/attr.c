/* SPDX-License-Identifier: Apache-2.0 */
/* Attributes and truncation of files, including open files that have been unlinked or replaced. */
#include "fs/file/internal.h"

#include <errno.h>
#include <fcntl.h>

void zc_file_getattr(struct zc_files *fs, uint64_t inode, zc_vfs_lookup_fn *fn, void *user)
{
    struct zc_staged *f = fs->cfg.writable ? content_of_node(fs, inode) : NULL;
    if (!f) {
        zc_vfs_getattr(fs->cfg.vfs, inode, fn, user);
        return;
    }
    struct zc_node node = content_attr(fs, inode);
    node.valid_ns = 0;
    node.unlinked = zc_staged_status(f).discarded;
    zc_staged_attr(f, &node.size, &node.mtime_ns);
    zc_staged_unref(f);
    fn(user, node.id ? 0 : -ESTALE, &node);
}

/* A change of the mode or mtime that needs an upload. It acts like an open, the change and a close,
 * so it gets the same write precondition as any modification. The kernel holds the inode's lock
 * meanwhile, so no application writes to the file. */
struct attr_upload {
    struct zc_files *fs;
    uint64_t inode, handle;
    struct zc_set set;
    zc_vfs_lookup_fn *fn;
    void *user;
};

static void attr_upload_end(void *user, int err)
{
    zc_autofree struct attr_upload *c = user;
    if (c->handle)
        zc_file_release(c->fs, c->handle);
    if (err < 0)
        c->fn(c->user, err, NULL);
    else
        zc_file_getattr(c->fs, c->inode, c->fn, c->user);
}

static void attr_upload_set(void *user, int err, const struct zc_node *node)
{
    struct attr_upload *c = user;
    struct handle *h = handle_get(c->fs, c->handle);
    if (err == 0 && zc_staged_request_attributes(h->staged))
        zc_staged_commit(h->staged, ZC_COMMIT_CLOSE, attr_upload_end, c);
    else
        attr_upload_end(c, err);
    handle_unref(h);
}

static void attr_upload_opened(void *user, int err, const struct zc_opened *o)
{
    struct attr_upload *c = user;
    if (err < 0) {
        attr_upload_end(c, err);
        return;
    }
    c->handle = o->handle;
    zc_vfs_setattr(c->fs->cfg.vfs, c->inode, &c->set, attr_upload_set, c);
}

static void attr_upload(struct zc_files *fs, uint64_t inode, const struct zc_set *set,
                        zc_vfs_lookup_fn *fn, void *user)
{
    struct attr_upload *c = malloc(sizeof(*c));
    if (!c) {
        fn(user, -ENOMEM, NULL);
        return;
    }
    *c = (struct attr_upload){.fs = fs, .inode = inode, .set = *set, .fn = fn, .user = user};
    /* An empty file is staged like a new one, which must not change its mtime. */
    if (!set->mtime_set)
        c->set.mtime_ns = content_attr(fs, inode).mtime_ns;
    c->set.mtime_set = true;
    write_open(fs, inode, O_WRONLY | ZC_OPEN_INTERNAL, 0, false, attr_upload_opened, c);
}

/* Applies all attribute changes except the size, which the caller has already set. */
static void attr_rest(struct zc_files *fs, uint64_t inode, const struct zc_set *set,
                      zc_vfs_lookup_fn *fn, void *user)
{
    bool any = set->mode_set || set->uid_set || set->gid_set || set->mtime_set;
    struct zc_staged *file = fs->cfg.writable ? content_of_node(fs, inode) : NULL;
    if (file) {
        any = any && !zc_staged_status(file).discarded;
        zc_staged_unref(file);
    }
    if (any && zc_vfs_setattr_needs_upload(fs->cfg.vfs, inode, set))
        attr_upload(fs, inode, set, fn, user);
    else if (any)
        zc_vfs_setattr(fs->cfg.vfs, inode, set, fn, user);
    else
        zc_file_getattr(fs, inode, fn, user);
}

/* A setattr request that changes the size. */
struct truncation {
    struct zc_files *fs;
    uint64_t inode, size;
    uint64_t own_handle; /* opened for truncate(2), which brings no handle; else 0 */
    struct zc_set set;
    zc_vfs_lookup_fn *fn;
    void *user;
};

static void truncate_end(void *user, int err)
{
    struct truncation *c = user;
    if (c->own_handle)
        zc_file_release(c->fs, c->own_handle);
    if (err < 0)
        c->fn(c->user, err, NULL);
    else
        attr_rest(c->fs, c->inode, &c->set, c->fn, c->user);
    free(c);
}

static void truncate_resized(void *user, int err)
{
    struct truncation *c = user;
    const struct zc_file_caller no_descriptor = {0};
    if (err < 0)
        truncate_end(c, err);
    else
        zc_file_commit(c->fs, c->own_handle, ZC_COMMIT_CLOSE, &no_descriptor, truncate_end, c);
}

static void truncate_opened(void *user, int err, const struct zc_opened *o)
{
    struct truncation *c = user;
    struct handle *h = err == 0 ? handle_get(c->fs, o->handle) : NULL;
    if (!h) {
        truncate_end(c, err);
        return;
    }
    c->own_handle = o->handle;
    staged_resize(h, RESIZE_SET, c->size, c->user, truncate_resized, c);
    handle_unref(h);
}

void zc_file_setattr(struct zc_files *fs, uint64_t inode, uint64_t handle, const struct zc_set *set,
                     const uint64_t *size, zc_vfs_lookup_fn *fn, void *user)
{
    if (!size) {
        attr_rest(fs, inode, set, fn, user);
        return;
    }
    struct truncation *c = malloc(sizeof(*c));
    if (!c) {
        fn(user, -ENOMEM, NULL);
        return;
    }
    *c = (struct truncation){
        .fs = fs, .inode = inode, .size = *size, .set = *set, .fn = fn, .user = user};
    struct handle *h = handle ? handle_get(fs, handle) : NULL;
    if (h && h->staged && h->writes)
        staged_resize(h, RESIZE_SET, *size, user, truncate_end, c);
    else if (h && h->write_error)
        truncate_end(c, h->write_error);
    else /* truncate(2) acts like open, ftruncate and close */
        write_open(fs, inode, O_WRONLY | (*size ? 0 : O_TRUNC), 0, false, truncate_opened, c);
    if (h)
        handle_unref(h);
}
