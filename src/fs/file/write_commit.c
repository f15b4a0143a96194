/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes, size changes and commits of staged files.
 *
 * A write or a size change can need free space that only an upload will provide, or bytes that only
 * the store has. The asynchronous functions therefore try the operation without blocking, and pass
 * it to the thread pool in deferred.c if it would block. There it is cancelled if its application
 * stops waiting, because it could otherwise overwrite later changes.
 */
#include "fs/file/internal.h"

#include "base/proc.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

/* ------------------------------------------------------------------ cancellation */

/* The application's request for which a deferred job works. */
struct deferred_request {
    struct zc_stage_cancel cancel;
    const struct zc_files_config *cfg;
    const void *request;
};

/* Accepts NULL, for a call that was not deferred. */
static bool request_is_wanted(const struct deferred_request *r, bool claim)
{
    return !r || !r->cfg->is_wanted || r->cfg->is_wanted(r->cfg->user, r->request, claim);
}

static bool request_is_cancelled(struct zc_stage_cancel *cancel)
{
    return !request_is_wanted(zc_container_of(cancel, struct deferred_request, cancel), false);
}

/* ------------------------------------------------------------------ writes */

/* Returns the handle with a reference if it is open for writing, else NULL. */
static struct handle *staged_writer(struct zc_files *fs, uint64_t handle)
{
    struct handle *h = handle_get(fs, handle);
    if (!h || (h->staged && h->writes))
        return h;
    handle_unref(h);
    return NULL;
}

/* Returns the error for a change through a handle that staged_writer has refused. */
static int staged_refusal(struct zc_files *fs, uint64_t handle, int otherwise)
{
    struct handle *h = handle_get(fs, handle);
    if (!h)
        return otherwise;
    int err = h->write_error;
    handle_unref(h);
    return err ? err : otherwise;
}

uint64_t zc_file_append_offset(struct zc_files *fs, uint64_t handle, uint64_t off)
{
    struct handle *h = staged_writer(fs, handle);
    if (h) {
        off = zc_staged_size(h->staged);
        handle_unref(h);
    }
    return off;
}

void zc_file_write_refused(struct zc_files *fs, uint64_t handle, uint64_t off, uint64_t len)
{
    struct handle *h = staged_writer(fs, handle);
    if (h) {
        zc_staged_write_refused(h->staged, off, len);
        handle_unref(h);
    }
}

/* Writes to the staging file. Returns the number of bytes, or negative errno if none were
   written. */
static ssize_t staged_pwrite(int fd, uint64_t off, const char *p, size_t len)
{
    size_t done = 0;
    while (done < len) {
        ssize_t n = pwrite(fd, p + done, len - done, (off_t)(off + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0 && done)
            break;
        if (n <= 0)
            return n < 0 ? -errno : -EIO;
        done += (size_t)n;
    }
    return (ssize_t)done;
}

/* Without may_block, the result is -EAGAIN if the write would have to wait. Sets *refused if the write
 * could not begin, which the caller must note. */
static struct zc_file_written staged_write(struct handle *h, const struct zc_file_write_args *w,
                                           bool may_block, const struct deferred_request *request,
                                           bool *refused)
{
    struct zc_staged *f = h->staged;
    uint64_t off = w->append ? zc_staged_size(f) : w->off;
    struct zc_file_written out = {.inode = h->n->node, .stale_from = ZC_MIN(off, w->off)};
    out.result = may_block ? zc_staged_write_begin(f, off, w->len)
                           : zc_staged_try_write_begin(f, off, w->len);
    if (!request_is_wanted(request, true)) {
        if (out.result == 0)
            zc_staged_write_end(f, off, 0);
        return (struct zc_file_written){.result = -ECANCELED};
    }
    /* The kernel has copied such a write into its cached pages, and keeps them if it fails. */
    bool buffered = !h->direct && !w->mapped;
    if (out.result < 0 && out.result != -EAGAIN) {
        *refused = true;
        out.stale = buffered;
    }
    if (out.result < 0)
        return out;
    last_close_note_change(h, &w->by);
    if (h->passthrough)
        maps_before_write(h);
    struct zc_disk_op op;
    zc_disk_begin(h->fs->cfg.fetch, ZC_DISK_STAGING, true, &op);
    out.result = staged_pwrite(zc_staged_fd(f), off, w->data, w->len);
    zc_disk_end(h->fs->cfg.fetch, &op, w->len);
    if (h->passthrough)
        maps_after_write(h);
    size_t n = out.result < 0 ? 0 : (size_t)out.result;
    if (n > 0)
        zc_staged_checksum(f, off, w->data, n);
    if (n < w->len)
        zc_staged_write_refused(f, off + n, w->len - n);
    zc_staged_write_end_with(f, off, w->data, n, w->append);
    if (h->access)
        zc_stat_count(&h->access->written, n);
    out.stale = off != w->off || (h->direct && !h->passthrough && inode_is_shared(h));
    out.stale |= buffered && n < w->len;
    return out;
}

ssize_t zc_file_write(struct zc_files *fs, uint64_t handle, uint64_t off, const void *p, size_t len,
                      const struct zc_file_caller *by)
{
    struct zc_file_write_args w = {.off = off, .data = p, .len = len};
    struct handle *h = staged_writer(fs, handle);
    if (!h)
        return staged_refusal(fs, handle, -EBADF);
    if (by)
        w.by = *by;
    bool refused = false;
    ssize_t n = staged_write(h, &w, true, NULL, &refused).result;
    if (refused)
        zc_staged_write_refused(h->staged, off, len);
    handle_unref(h);
    return n;
}

/* The kernel writes the pages of a mapping back with many concurrent requests. Once one of them has
   to wait, those at higher offsets follow it one at a time. A file that is larger than the cache is
   then still written sequentially. */
struct deferred_write {
    struct zc_job job;
    struct zc_list link; /* in inode.deferred_writes */
    struct handle *h;    /* referenced */
    struct zc_file_write_args args;
    zc_file_written_fn *fn;
    void *user;
    char data[]; /* a copy, because the caller reuses its buffer */
};

static struct deferred_write *deferred_write_of(struct zc_list *link)
{
    return zc_container_of(link, struct deferred_write, link);
}

/* Whether a write at a lower offset of the same file is waiting. */
static bool deferred_write_precedes(const struct handle *h, uint64_t off)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    struct zc_list *all = &h->n->deferred_writes;
    pthread_mutex_lock(&b->lock);
    bool precedes = !zc_list_empty(all) && deferred_write_of(all->next)->args.off < off;
    pthread_mutex_unlock(&b->lock);
    return precedes;
}

static void deferred_write_run(struct zc_job *job, bool cancelled)
{
    zc_autofree struct deferred_write *d = zc_container_of(job, struct deferred_write, job);
    struct zc_files *fs = d->h->fs;
    struct bucket *b = bucket_of(fs, d->h->n->node);
    struct zc_list *all = &d->h->n->deferred_writes;
    struct zc_file_written out = {.result = -ECANCELED};
    struct deferred_request request = {{request_is_cancelled}, &fs->cfg, d->user};
    bool wanted = request_is_wanted(&request, false), refused = false;
    zc_stage_set_cancel(&request.cancel);
    if (wanted && !cancelled)
        out = staged_write(d->h, &d->args, true, &request, &refused);
    else if (wanted)
        zc_staged_write_refused(d->h->staged, d->args.off, d->args.len);
    zc_stage_set_cancel(NULL);
    pthread_mutex_lock(&b->lock);
    zc_list_del(&d->link);
    struct deferred_write *next = zc_list_empty(all) ? NULL : deferred_write_of(all->next);
    pthread_mutex_unlock(&b->lock);
    if (refused)
        write_refuse(d->h, &d->args, out, d->fn, d->user);
    handle_unref(d->h);
    if (!refused)
        d->fn(d->user, &out);
    if (next)
        deferred_post(&fs->deferred, &next->job);
}

static void deferred_write_add(struct deferred_write *d)
{
    struct zc_files *fs = d->h->fs;
    struct bucket *b = bucket_of(fs, d->h->n->node);
    struct zc_list *all = &d->h->n->deferred_writes;
    pthread_mutex_lock(&b->lock);
    bool first = zc_list_empty(all);
    struct zc_list *after = all->prev;
    while (after != all->next && deferred_write_of(after)->args.off > d->args.off)
        after = after->prev;
    zc_list_push_front(after, &d->link);
    pthread_mutex_unlock(&b->lock);
    if (first)
        deferred_post(&fs->deferred, &d->job);
}

/* Refuses a write through a handle that can only read. The kernel considers the pages of a failed
 * writeback clean, so they must be invalidated. */
static void reader_write(struct zc_files *fs, uint64_t handle, const struct zc_file_write_args *w,
                         zc_file_written_fn *fn, void *user)
{
    struct handle *h = handle_get(fs, handle);
    struct zc_file_written out = {.result = -EBADF};
    if (!h) {
        fn(user, &out);
        return;
    }
    out.inode = h->n->node;
    out.stale = w->mapped;
    out.stale_from = w->off;
    if (h->write_error) {
        out.result = h->write_error;
        write_refuse(h, w, out, fn, user);
    } else {
        fn(user, &out);
    }
    handle_unref(h);
}

void zc_file_write_async(struct zc_files *fs, uint64_t handle, const struct zc_file_write_args *w,
                         zc_file_written_fn *fn, void *user)
{
    struct handle *h = staged_writer(fs, handle);
    if (!h) {
        reader_write(fs, handle, w, fn, user);
        return;
    }
    struct zc_file_written out = {.result = -EAGAIN};
    bool refused = false;
    if (!deferred_write_precedes(h, w->off))
        out = staged_write(h, w, false, NULL, &refused);
    if (out.result == -EAGAIN) {
        struct deferred_write *d = malloc(sizeof(*d) + w->len);
        if (d) {
            *d = (struct deferred_write){
                .job.run = deferred_write_run, .h = h, .args = *w, .fn = fn, .user = user};
            d->args.data = memcpy(d->data, w->data, w->len);
            deferred_write_add(d);
            return;
        }
        out.result = -ENOMEM;
        zc_staged_write_refused(h->staged, w->off, w->len);
    }
    if (refused)
        write_refuse(h, w, out, fn, user);
    handle_unref(h);
    if (!refused)
        fn(user, &out);
}

/* ------------------------------------------------------------------ size changes */

/* Without may_block, returns -EAGAIN if the change would have to wait. */
static int staged_resize_now(struct handle *h, enum resize_mode mode, uint64_t size, bool may_block)
{
    struct zc_staged *f = h->staged;
    if (mode == RESIZE_RESERVE)
        return may_block ? zc_staged_reserve(f, size) : zc_staged_try_reserve(f, size);
    if (mode == RESIZE_GROW && size <= zc_staged_size(f))
        return 0;
    atomic_store(&h->modifies, true);
    atomic_store(&h->bystander, false);
    return may_block ? zc_staged_resize(f, size) : zc_staged_try_resize(f, size);
}

struct deferred_resize {
    struct zc_job job;
    struct handle *h; /* referenced */
    enum resize_mode mode;
    uint64_t size;
    struct deferred_request request;
    zc_vfs_done_fn *fn;
    void *user;
};

static void deferred_resize_run(struct zc_job *job, bool cancelled)
{
    zc_autofree struct deferred_resize *d = zc_container_of(job, struct deferred_resize, job);
    zc_stage_set_cancel(&d->request.cancel);
    int r = cancelled ? -ECANCELED : staged_resize_now(d->h, d->mode, d->size, true);
    zc_stage_set_cancel(NULL);
    handle_unref(d->h);
    d->fn(d->user, r);
}

void staged_resize(struct handle *h, enum resize_mode mode, uint64_t size, const void *request,
                   zc_vfs_done_fn *fn, void *user)
{
    int r = staged_resize_now(h, mode, size, false);
    if (r != -EAGAIN) {
        fn(user, r);
        return;
    }
    struct deferred_resize *d = malloc(sizeof(*d));
    if (!d) {
        fn(user, -ENOMEM);
        return;
    }
    *d = (struct deferred_resize){
        .job.run = deferred_resize_run, .h = h, .mode = mode, .size = size, .fn = fn, .user = user};
    d->request = (struct deferred_request){{request_is_cancelled}, &h->fs->cfg, request};
    handle_ref(h);
    deferred_post(&h->fs->deferred, &d->job);
}

void zc_file_reserve(struct zc_files *fs, uint64_t handle, uint64_t end, bool grows,
                     zc_vfs_done_fn *fn, void *user)
{
    struct handle *h = staged_writer(fs, handle);
    if (!h) {
        fn(user, staged_refusal(fs, handle, -EOPNOTSUPP));
        return;
    }
    staged_resize(h, grows ? RESIZE_GROW : RESIZE_RESERVE, end, user, fn, user);
    handle_unref(h);
}

/* ------------------------------------------------------------------ commits */

/* Handles close and fsync on a handle that can only read. Its fsync commits the file as that of any
 * other descriptor would. */
static void reader_commit(struct zc_files *fs, uint64_t handle, enum zc_commit how,
                          zc_vfs_done_fn *fn, void *user)
{
    struct handle *h = handle_get(fs, handle);
    int err = h && atomic_load(&h->lost_pages) ? h->write_error : 0;
    struct zc_staged *f = h && !err && how == ZC_COMMIT_SYNC ? content_of(h) : NULL;
    if (h)
        handle_unref(h);
    if (!f) {
        fn(user, err);
        return;
    }
    zc_staged_commit(f, ZC_COMMIT_SYNC, fn, user);
    zc_staged_unref(f);
}

void zc_file_orphan(struct zc_files *fs, uint64_t inode, int64_t before_ns)
{
    struct zc_staged *f = content_of_node(fs, inode);
    if (f) {
        zc_staged_orphan(f, before_ns);
        zc_staged_unref(f);
    }
}

void zc_file_commit(struct zc_files *fs, uint64_t handle, enum zc_commit how,
                    const struct zc_file_caller *by, zc_vfs_done_fn *fn, void *user)
{
    struct handle *h = staged_writer(fs, handle);
    if (!h) {
        reader_commit(fs, handle, how, fn, user);
        return;
    }
    if (h->passthrough)
        maps_collect(h);
    zc_staged_set_group(h->staged, by ? zc_proc_group(by->thread) : 0);
    if (how != ZC_COMMIT_CLOSE || !by || by->replayed || last_close_should_commit(h, by)) {
        last_close_note_commit(h);
        zc_staged_commit(h->staged, how, fn, user);
    } else {
        fn(user, 0);
    }
    handle_unref(h);
}
