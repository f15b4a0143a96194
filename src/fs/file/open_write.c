/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens for writing, and file creation. Reads and writes of such a file go to its staging file
 * (data/staging/stage.h). The kernel's page cache is write-through, so mappings work and all
 * handles see the same content.
 */
#include "base/log.h"
#include "fs/file/internal.h"
#include "fs/vfs/writability.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

struct writer {
    struct handle *h;
    int flags;
    pid_t thread; /* the thread that opens the file */
    zc_file_open_fn *fn;
    zc_file_create_fn *created; /* called instead of `fn` when the file is being created */
    struct zc_node node;        /* the new file's attributes, for `created` */
    void *user;
};

static struct writer *writer_new(struct zc_files *fs, int flags, pid_t by, void *user)
{
    struct writer *c = calloc(1, sizeof(*c));
    struct handle *h = c ? handle_new(fs) : NULL;
    if (!h) {
        free(c);
        return NULL;
    }
    h->writes = true;
    h->internal = flags & ZC_OPEN_INTERNAL;
    h->modifies = flags & O_TRUNC;
    h->bystander = true;
    h->opener = h->mapper = process_of_thread(fs, by);
    h->redirected = h->opener && process_is_shell(h->opener);
    c->h = h;
    c->flags = flags;
    c->thread = by;
    c->user = user;
    return c;
}

static bool writer_is_wanted(void *user)
{
    const struct writer *c = user;
    const struct zc_files_config *cfg = &c->h->fs->cfg;
    return !cfg->is_wanted || cfg->is_wanted(cfg->user, c->user, false);
}

static bool writer_claim(void *user)
{
    const struct writer *c = user;
    const struct zc_files_config *cfg = &c->h->fs->cfg;
    return !cfg->is_wanted || cfg->is_wanted(cfg->user, c->user, true);
}

/* Calls the callback of the open and frees `c`. */
static void writer_end(struct writer *c, int err)
{
    struct zc_opened o = {0};
    if (err == 0)
        o = handle_open_result(c->h, false);
    else
        handle_unref(c->h);
    if (c->flags & ZC_OPEN_INTERNAL)
        o.serve = ZC_DIRECT;
    if (c->created)
        c->created(c->user, err, &c->node, &o);
    else
        c->fn(c->user, err, &o);
    free(c);
}

/* Prepares a writer on an inode that is open by passthrough, whose backing file must have become
 * the staging file. Returns 0, or -ESTALE if the backing file had already left the cache; the
 * writer then needs a new inode. */
static int write_prepare_passthrough(struct writer *c, struct zc_staged *f)
{
    struct handle *h = c->h;
    if (!h->passthrough)
        return 0;
    if (!inode_has_backing_file(h->n, zc_staged_fd(f))) {
        zc_vfs_replace_inode(h->fs->cfg.vfs, h->n->node);
        return -ESTALE;
    }
    h->direct = true;
    if ((c->flags & O_ACCMODE) == O_RDWR && !h->internal)
        maps_begin(h);
    return 0;
}

/* Switches all handles of the inode to the staged file, and completes the open. */
static void write_ready(void *user, int err)
{
    struct writer *c = user;
    struct handle *h = c->h;
    if (err < 0) {
        writer_end(c, err);
        return;
    }
    if (c->flags & O_TRUNC)
        last_close_note_change(h, &(struct zc_file_caller){.thread = c->thread});
    else
        atomic_store(&h->modifies, zc_staged_is_replacing(h->staged));
    content_set(h->fs, h->n, h->staged, true);
    writer_end(c, 0);
}

/* Whether an open that could not stage the file leaves the error to its writes, as a disk would.
 * Applications such as Python's zipfile take a failed open for update to mean that the file does not
 * exist, and then open it with O_TRUNC. */
static bool write_defers_error(const struct writer *c, int err)
{
    const struct handle *h = c->h;
    if (err == -ESTALE || err == -ECANCELED || err == -ESHUTDOWN || err == -EROFS)
        return false;
    return (c->flags & (O_ACCMODE | O_APPEND | O_TRUNC)) == O_RDWR && !c->created && !h->internal &&
           !h->passthrough && zc_vfs_is_current(h->fs->cfg.vfs, h->n->node);
}

/* Completes the open with a handle that reads the stored version, and whose writes fail with `err`.
 * Frees `c`. */
static void writer_end_as_reader(struct writer *c, int err)
{
    struct zc_files *fs = c->h->fs;
    struct inode *n = c->h->n;
    struct handle *h = handle_new(fs);
    if (!h || zc_vfs_reopen(fs->cfg.vfs, n->node, &h->o) < 0) {
        if (h)
            handle_unref(h);
        writer_end(c, err);
        return;
    }
    zc_autofree char *path = zc_vfs_path(fs->cfg.vfs, n->node);
    zc_warn("%s: cannot be copied to the cache disk for writing: %s; writes fail until the "
            "application opens it again",
            path ? path : "?", strerror(-err));
    h->write_error = err;
    h->size = zc_object_size(h->o);
    h->fetched = zc_object_received(h->o);
    inode_join(h, n);
    handle_allow_eviction(h);
    handle_unref(c->h);
    struct zc_opened opened = handle_open_result(h, false);
    opened.refuses_writes = true;
    opened.serve = ZC_DIRECT; /* the page cache could keep the bytes of a refused write */
    c->fn(c->user, 0, &opened);
    free(c);
}

static void write_opened(void *user, int err, struct zc_staged *f)
{
    struct writer *c = user;
    if (err < 0 && write_defers_error(c, err)) {
        writer_end_as_reader(c, err);
        return;
    }
    if (err == 0) {
        c->h->staged = f; /* closed when the handle is freed */
        err = write_prepare_passthrough(c, f);
        if (!(c->flags & O_TRUNC))
            zc_staged_set_modifying(f, c->flags & O_APPEND);
    }
    /* The vfs has not truncated the file if the kernel passes readers through to it, or if the
       truncation has to wait. */
    if (err == 0 && c->flags & O_TRUNC)
        staged_resize(c->h, RESIZE_SET, 0, c->user, write_ready, c);
    else
        write_ready(c, err);
}

static uint64_t write_current_size(struct zc_files *fs, uint64_t node)
{
    struct zc_staged *f = content_of_node(fs, node);
    uint64_t size = f ? zc_staged_size(f) : content_attr(fs, node).size;
    if (f)
        zc_staged_unref(f);
    return size;
}

/* Whether an open with O_TRUNC should get a new inode, so that current readers keep the old
 * content. There are three exceptions. An empty file keeps its inode, because it may be a lock
 * file. A writer that was already redirected to a new inode is not redirected again. Readers of a
 * staged file have no separate copy of the content, so they see the truncation. */
static bool write_needs_new_inode(struct zc_files *fs, uint64_t node)
{
    return !zc_vfs_is_staged(fs->cfg.vfs, node) && write_current_size(fs, node) > 0 &&
           !zc_vfs_expects_writer(fs->cfg.vfs, node);
}

/* Whether the open may bypass the page cache. An open with O_RDWR may not, even for a save: the kernel
 * hides mappings from the daemon, and a mapping's writeback would undo a direct write to its page. */
static bool write_overwrites_all(int flags)
{
    return flags & O_TRUNC && (flags & O_ACCMODE) == O_WRONLY;
}

void write_open(struct zc_files *fs, uint64_t node, int flags, pid_t by, bool spare_readers,
                zc_file_open_fn *fn, void *user)
{
    struct writer *c = writer_new(fs, flags, by, user);
    struct inode *n = c ? inode_pin(fs, node) : NULL;
    int r = n ? 0 : -ENOMEM;
    if (r == 0)
        r = zc_vfs_admit_write(fs->cfg.vfs, node);
    if (r == 0 && !inode_join_writer(c->h, n, spare_readers && write_needs_new_inode(fs, node),
                                     write_overwrites_all(flags))) {
        zc_vfs_replace_inode(fs->cfg.vfs, node);
        r = -ESTALE;
    }
    if (n)
        inode_unpin(fs, n);
    if (!c) {
        fn(user, r, NULL);
        return;
    }
    c->fn = fn;
    if (r < 0)
        writer_end(c, r);
    else
        zc_vfs_open_write(fs->cfg.vfs, node,
                          c->h->passthrough ? ZC_VFS_PASSTHROUGH : flags & O_TRUNC,
                          writer_is_wanted, write_opened, c);
}

static void write_created(void *user, int err, const struct zc_node *node, struct zc_staged *f)
{
    struct writer *c = user;
    struct zc_files *fs = c->h->fs;
    struct inode *n = err == 0 ? inode_pin(fs, node->id) : NULL;
    if (n) {
        c->node = *node;
        inode_join_writer(c->h, n, false, write_overwrites_all(c->flags | O_TRUNC));
        inode_unpin(fs, n);
    } else if (err == 0) {
        zc_staged_close(f);
        zc_staged_unref(f);
        zc_vfs_forget(fs->cfg.vfs, node->id, 1);
        err = -ENOMEM;
    }
    write_opened(c, err, f);
}

void zc_file_create(struct zc_files *fs, uint64_t dir, const char *name, uint32_t mode, int flags,
                    pid_t by, zc_file_create_fn *fn, void *user)
{
    struct writer *c = writer_new(fs, flags, by, user);
    if (!c) {
        fn(user, -ENOMEM, NULL, NULL);
        return;
    }
    c->created = fn;
    zc_vfs_create(fs->cfg.vfs, dir, name, mode, flags, writer_claim, write_created, c);
}

void zc_file_abandon_open(struct zc_files *fs, uint64_t handle)
{
    struct handle *h = handle_get(fs, handle);
    if (!h)
        return;
    if (h->staged && !atomic_load(&h->bystander))
        zc_staged_abandon(h->staged, ZC_DEATH_KILLED);
    handle_unref(h);
}
