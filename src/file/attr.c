/* SPDX-License-Identifier: Apache-2.0 */
/* Attributes of files that are open and written, which may have lost their names; truncation. */
#include "file/internal.h"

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
    node.unlinked = zc_staged_is(f).discarded;
    zc_staged_attr(f, &node.size, &node.mtime_ns);
    zc_staged_unref(f);
    fn(user, node.id ? 0 : -ESTALE, &node);
}

/* All but the size, which is done. */
static void attr_rest(struct zc_files *fs, uint64_t inode, const struct zc_set *set,
                      zc_vfs_lookup_fn *fn, void *user)
{
    bool any = set->mode_set || set->uid_set || set->gid_set || set->mtime_set;
    struct zc_staged *file = fs->cfg.writable ? content_of_node(fs, inode) : NULL;
    if (file) {
        any = any && !zc_staged_is(file).discarded;
        zc_staged_unref(file);
    }
    if (any)
        zc_vfs_set(fs->cfg.vfs, inode, set, fn, user);
    else
        zc_file_getattr(fs, inode, fn, user);
}

/* truncate(2): the file is opened for it, and committed. */
struct truncater {
    struct zc_files *fs;
    uint64_t inode, handle, size;
    struct zc_set set;
    zc_vfs_lookup_fn *fn;
    void *user;
};

static void truncate_end(void *user, int err)
{
    struct truncater *c = user;
    if (c->handle)
        zc_file_release(c->fs, c->handle);
    if (err < 0)
        c->fn(c->user, err, NULL);
    else
        attr_rest(c->fs, c->inode, &c->set, c->fn, c->user);
    free(c);
}

static void truncate_opened(void *user, int err, const struct zc_opened *o)
{
    struct truncater *c = user;
    struct handle *h = err == 0 ? handle_get(c->fs, o->handle) : NULL;
    if (!h) {
        truncate_end(c, err);
        return;
    }
    c->handle = o->handle;
    err = zc_staged_resize(h->staged, c->size);
    if (err < 0)
        truncate_end(c, err);
    else
        zc_staged_commit(h->staged, ZC_COMMIT_CLOSE, truncate_end, c);
    handle_unref(h);
}

static void attr_truncate(struct zc_files *fs, uint64_t inode, const struct zc_set *set,
                          uint64_t size, zc_vfs_lookup_fn *fn, void *user)
{
    struct truncater *c = malloc(sizeof(*c));
    if (!c) {
        fn(user, -ENOMEM, NULL);
        return;
    }
    *c = (struct truncater){
        .fs = fs, .inode = inode, .size = size, .set = *set, .fn = fn, .user = user};
    write_open(fs, inode, O_WRONLY | (size ? 0 : O_TRUNC), 0, false, truncate_opened, c);
}

void zc_file_setattr(struct zc_files *fs, uint64_t inode, uint64_t handle, const struct zc_set *set,
                     const uint64_t *size, zc_vfs_lookup_fn *fn, void *user)
{
    struct handle *h = size && handle ? handle_get(fs, handle) : NULL;
    bool through = h && h->staged && h->writes;
    int r = through ? zc_staged_resize(h->staged, *size) : 0;
    if (h)
        handle_unref(h);
    if (r < 0)
        fn(user, r, NULL);
    else if (size && !through)
        attr_truncate(fs, inode, set, *size, fn, user);
    else
        attr_rest(fs, inode, set, fn, user);
}
