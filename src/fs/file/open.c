/* SPDX-License-Identifier: Apache-2.0 */
/* Read-only opens, and release of handles. An open decides whether the kernel reads the backing
 * file by passthrough. */
#include "fs/file/internal.h"

#include <errno.h>
#include <fcntl.h>

/* A read-only open in progress that could not be served from a leased backing file. */
struct opener {
    struct zc_waiter waiter;
    struct zc_files *fs;
    struct inode *n; /* pinned, so that the content set by a concurrent writer stays in the inode */
    int flags;
    struct zc_object *o;
    struct zc_received fetched; /* bytes that were fetched for `o` before this open */
    zc_file_open_fn *fn;
    void *user;
    int64_t began_ns;
};

/* Calls the callback of the open and frees `c`. */
static void open_end(struct opener *c, int err, const struct zc_opened *o)
{
    inode_unpin(c->fs, c->n);
    c->fn(c->user, err, o);
    free(c);
}

/* Whether the kernel may read the backing file for an open with these flags. It opens that file
 * with the same flags, so with O_DIRECT the cache disk accepts only aligned reads. By default the
 * daemon serves such opens, because an application should not have to know whether a file is
 * cached. */
static bool open_may_pass_reads(const struct zc_files *fs, int flags)
{
    return !(flags & ZC_OPEN_INTERNAL) && (!(flags & O_DIRECT) || fs->cfg.direct_passthrough);
}

/* Chooses between the page cache and direct I/O for a handle. */
static void open_choose(struct handle *h, uint64_t node, int flags)
{
    struct zc_files *fs = h->fs;
    bool kernel_reads = h->passthrough && open_may_pass_reads(fs, flags);
    h->direct = (flags & O_DIRECT && !kernel_reads) || h->avoids_disk;
    if (h->internal) {
        h->direct = true;
        return;
    }
    if (fs->cfg.direct_io && !h->passthrough && h->size > zc_object_chunk_size(h->o)) {
        inode_use_direct_io(h);
        return;
    }
    if (!h->passthrough && !h->direct) {
        h->format = format_of(fs, node, zc_object_size(h->o));
        h->direct = format_direct(fs, h->format, !h->streams);
    }
    h->direct = h->direct && atomic_load(&fs->can_direct);
    if (h->direct && !h->passthrough)
        inode_use_direct_io(h);
}

/* Chooses the I/O mode and completes the open. The object is open, and a small one has been
 * fetched. */
static void open_answer(struct opener *c)
{
    struct zc_object *o = c->o;
    bool complete = zc_object_complete(o);
    int fd = complete ? zc_object_fd(o) : -1;
    struct handle *h = handle_new(c->fs);
    if (h)
        h->internal = c->flags & ZC_OPEN_INTERNAL;
    enum inode_mode mode = h ? inode_open(h, c->n, o, fd) : INODE_FAILED;
    if (mode == INODE_DAEMON && !complete) {
        h->streams = zc_streams_new(o);
        if (!atomic_load(&h->streams))
            mode = INODE_FAILED;
    }
    if (mode == INODE_FAILED || mode == INODE_STALE || mode == INODE_BAD_DISK) {
        if (h)
            handle_unref(h);
        zc_object_close(o);
        if (mode == INODE_STALE) /* makes the kernel repeat the lookup and get a new inode */
            zc_vfs_stale(c->fs->cfg.vfs, c->n->node);
        if (mode == INODE_BAD_DISK)
            zc_vfs_replace_inode(c->fs->cfg.vfs, c->n->node);
        open_end(c, mode == INODE_FAILED ? -ENOMEM : -ESTALE, NULL);
        return;
    }
    h->o = o;
    handle_allow_eviction(h);
    h->fetched = c->fetched;
    h->size = zc_object_size(o);
    open_choose(h, c->n->node, c->flags);
    if (h->passthrough && !h->direct && !(c->flags & O_DIRECT))
        backing_readahead(fd, zc_object_size(o));
    struct zc_opened opened = handle_open_result(h, !complete);
    if (mode == INODE_LEASED && !h->direct) {
        h->fetched = access_fetched_since(o, c->fetched);
        h->o = NULL;
        zc_object_close(o);
    }
    zc_hist_count(&c->fs->cfg.took->open, zc_now_ns() - c->began_ns);
    open_end(c, 0, &opened);
}

/* Fast path for repeated opens, without path lookup or disk access. Returns false if the backing
 * file is not leased, or if the daemon will serve reads and therefore needs the object. */
static bool open_leased(struct zc_files *fs, uint64_t node, int flags, zc_file_open_fn *fn,
                        void *user)
{
    int64_t began = zc_now_ns();
    struct handle *h = open_may_pass_reads(fs, flags) ? handle_new(fs) : NULL;
    if (!h)
        return false;
    if (!inode_open_leased(h, node)) {
        handle_unref(h);
        return false;
    }
    h->size = h->n->loan.size;
    if (!(flags & O_DIRECT)) /* such reads do not use the page cache */
        backing_readahead(h->n->fd, h->size);
    zc_vfs_opened(fs->cfg.vfs, node);
    struct zc_opened opened = handle_open_result(h, false);
    opened.kept = true;
    zc_hist_count(&fs->cfg.took->open, zc_now_ns() - began);
    fn(user, 0, &opened);
    return true;
}

static void open_fetched(struct zc_waiter *w, int err)
{
    struct opener *c = zc_container_of(w, struct opener, waiter);
    if (err == 0) {
        open_answer(c);
        return;
    }
    if (err == -ESTALE)
        zc_vfs_stale(c->fs->cfg.vfs, c->n->node);
    zc_object_close(c->o);
    open_end(c, err, NULL);
}

static void open_confirmed(void *user, int err)
{
    struct opener *c = user;
    open_fetched(&c->waiter, err);
}

/* Continues after the object was opened. An uncached object of at most one chunk is fetched first,
 * with a single request to the store. For a larger one, the open waits for any removal of the file
 * that is in progress. */
static void open_opened(struct opener *c)
{
    if (zc_object_complete(c->o)) {
        open_answer(c);
        return;
    }
    if (zc_object_size(c->o) > zc_object_chunk_size(c->o)) {
        zc_vfs_confirm_open(c->fs->cfg.vfs, c->n->node, c->o, open_confirmed, c);
        return;
    }
    c->waiter.done = open_fetched;
    int r = zc_object_request(c->o, 0, zc_object_size(c->o), false, ZC_PRIO_DEMAND, &c->waiter);
    if (r != 0)
        open_fetched(&c->waiter, r < 0 ? r : 0);
}

/* Completes a read-only open of a staged file. Consumes the caller's reference to `f`. */
static void open_staged(struct opener *c, struct zc_staged *f)
{
    int r = zc_staged_open_data(f);
    struct handle *h = r == 0 ? handle_new(c->fs) : NULL;
    if (h) {
        h->internal = c->flags & ZC_OPEN_INTERNAL;
        content_set(c->fs, c->n, f, false);
        inode_join(h, c->n);
        /* An O_DIRECT read of the staging file would have to wait for the writeback of its pages. */
        h->direct = h->internal || (h->passthrough && c->flags & O_DIRECT);
        if (!h->internal && !h->passthrough && atomic_load(&h->n->direct))
            inode_use_direct_io(h);
        h->size = zc_staged_size(f);
    }
    zc_staged_unref(f);
    struct zc_opened opened = h ? handle_open_result(h, false) : (struct zc_opened){0};
    open_end(c, h || r < 0 ? r : -ENOMEM, &opened);
}

/* Opens the inode's current content, which is a staged file or a version from the store. Takes
 * ownership of `c`. */
static void open_now(struct opener *c)
{
    struct zc_staged *f;
    int r = zc_vfs_open_any(c->fs->cfg.vfs, c->n->node, &c->o, &f);
    if (r < 0) {
        open_end(c, r, NULL);
    } else if (f) {
        open_staged(c, f);
    } else {
        c->fetched = zc_object_received(c->o);
        open_opened(c);
    }
}

void zc_file_open(struct zc_files *fs, uint64_t inode, int flags, pid_t by, zc_file_open_fn *fn,
                  void *user)
{
    if ((flags & O_ACCMODE) != O_RDONLY || flags & O_TRUNC) {
        write_open(fs, inode, flags, by, flags & O_TRUNC, fn, user);
        return;
    }
    if (open_leased(fs, inode, flags, fn, user))
        return;
    struct opener *c = malloc(sizeof(*c));
    struct inode *n = c ? inode_pin(fs, inode) : NULL;
    if (!n) {
        free(c);
        fn(user, -ENOMEM, NULL);
        return;
    }
    *c = (struct opener){
        .fs = fs, .n = n, .flags = flags, .fn = fn, .user = user, .began_ns = zc_now_ns()};
    open_now(c);
}

void zc_file_log(struct zc_files *fs, uint64_t handle, pid_t by)
{
    struct handle *h = fs->log ? handle_get(fs, handle) : NULL;
    if (!h)
        return;
    h->access = access_new(process_uid(by), zc_vfs_path(fs->cfg.vfs, h->n->node));
    handle_unref(h);
}

int zc_file_release(struct zc_files *fs, uint64_t handle)
{
    struct handle *h = handle_invalidate(fs, handle);
    if (!h)
        return -ESTALE;
    if (h->staged)
        last_close_release(h);
    maps_close(h);
    return 0;
}
