/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handover of open files to the next daemon: inodes with their content and passthrough
 * registrations, and handles with their numbers. Closed files that are still registered with the
 * kernel are unregistered first, and their next open registers them again.
 */
#include "fs/file/internal.h"
#include "base/lock.h"

#include <errno.h>

static void access_state(struct handle *h, struct zc_state *s)
{
    if ((!s->loads && !h->access) || !zc_state_enter(s, "access_log"))
        return;
    if (s->loads)
        h->access = access_new(ZC_ID_UNSET, NULL);
    if (h->access) {
        ZC_STATE(s, "opened_ns", h->access->opened_ns);
        ZC_STATE(s, "uid", h->access->uid);
        zc_state_text(s, "path", &h->access->path);
        ZC_STATE(s, "read", h->access->read);
        ZC_STATE(s, "written", h->access->written);
    }
    zc_state_leave(s);
}

/* Reopens the version that a restored handle reads, unless the inode's content is a staged file. */
static void handle_open(struct handle *h)
{
    struct zc_files *fs = h->fs;
    /* If the object cannot be reopened, reads through the daemon fail. Passthrough reads are not
     * affected. */
    if (atomic_load(&h->n->file) || zc_vfs_reopen(fs->cfg.vfs, h->n->node, &h->o) < 0)
        return;
    h->fetched = zc_object_received(h->o);
    if (zc_vfs_is_current(fs->cfg.vfs, h->n->node)) /* or the cache may have the only copy */
        handle_allow_eviction(h);
}

static void handle_values(struct handle *h, struct zc_state *s)
{
    ZC_STATE(s, "size", h->size);
    ZC_STATE(s, "writes", h->writes);
    ZC_STATE(s, "write_error", h->write_error);
    ZC_STATE(s, "lost_pages", h->lost_pages);
    ZC_STATE(s, "internal", h->internal);
    ZC_STATE(s, "direct", h->direct);
    ZC_STATE(s, "opener", h->opener);
    ZC_STATE(s, "flushed", h->flushed);
    ZC_STATE(s, "modifies", h->modifies);
    ZC_STATE(s, "write_owner", h->write_owner);
    ZC_STATE(s, "redirected", h->redirected);
    ZC_STATE(s, "filler", h->filler);
    zc_vfs_staged_state(h->fs->cfg.vfs, s, "staged", &h->staged);
    access_state(h, s);
}

static void handle_load(struct zc_files *fs, struct zc_state *s, struct inode *n)
{
    uint64_t number = 0;
    ZC_STATE(s, "number", number);
    if (!number)
        zc_state_fail(s, -EBADMSG);
    struct handle *h = s->err ? NULL : handle_restore(fs, number);
    if (!h) {
        zc_state_fail(s, -ENOMEM);
        return;
    }
    handle_values(h, s);
    inode_join(h, n);
    if (h->passthrough && !n->pinned_bytes) {
        n->pinned_bytes = h->size;
        fs->passthrough_bytes += h->size;
    }
    if (h->direct && !h->passthrough && !h->internal)
        atomic_fetch_add(&n->direct, 1);
    if (h->writes && !h->staged)
        zc_state_fail(s, -EBADMSG);
    if (!s->err)
        handle_open(h);
}

static void inode_values(struct zc_files *fs, struct zc_state *s, struct inode *n)
{
    struct zc_staged *f = atomic_load(&n->file);
    ZC_STATE(s, "backing", n->backing);
    ZC_STATE(s, "backing_ino", n->backing_ino);
    ZC_STATE(s, "mapped", n->mapped);
    ZC_STATE(s, "map_dirty", n->map_dirty);
    ZC_STATE(s, "expected_mtime", n->expected_mtime);
    ZC_STATE(s, "last_thread", n->last_thread);
    ZC_STATE(s, "last_writer", n->last_writer);
    bool killed = n->writer_death != ZC_DEATH_NONE;
    ZC_STATE(s, "writer_killed", killed);
    if (s->loads && killed)
        n->writer_death = ZC_DEATH_KILLED;
    zc_vfs_staged_state(fs->cfg.vfs, s, "staged", &f);
    atomic_store(&n->file, f);
}

/* Saves an inode and its handles. The bucket's lock must be held. */
static void inode_save(struct zc_files *fs, struct zc_state *s, struct inode *n)
{
    zc_assert_locked(&bucket_of(fs, n->node)->lock);
    if (!zc_state_enter(s, "inode"))
        return;
    ZC_STATE(s, "number", n->node);
    inode_values(fs, s, n);
    zc_list_each (struct handle, h, &n->handles, link) {
        uint64_t number = handle_number(h);
        /* A released handle is about to be freed by the thread that answered its last read, so the
         * save must be retried. */
        if (!handle_is_open(h))
            zc_state_fail(s, -EBUSY);
        if (!zc_state_enter(s, "handle"))
            break;
        ZC_STATE(s, "number", number);
        handle_values(h, s);
        zc_state_leave(s);
    }
    zc_state_leave(s);
}

static void inode_load(struct zc_files *fs, struct zc_state *s)
{
    uint64_t node = 0;
    ZC_STATE(s, "number", node);
    struct inode *n = node ? inode_pin(fs, node) : NULL;
    if (!n) {
        zc_state_fail(s, node ? -ENOMEM : -EBADMSG);
        return;
    }
    inode_values(fs, s, n);
    for (size_t at = 0; zc_state_next(s, "handle", &at); zc_state_leave(s))
        handle_load(fs, s, n);
    if (s->err) /* the previous daemon continues, so its backing file must stay registered */
        n->backing = 0;
    inode_unpin(fs, n);
}

static void inodes_save(struct zc_files *fs, struct zc_state *s)
{
    /* A handle whose mapping has outlived its closed file cannot be saved. */
    if (maps_pending(fs))
        zc_state_fail(s, -ETXTBSY);
    inodes_drop_idle(fs);
    for (size_t i = 0; i < FILE_BUCKETS; i++) {
        pthread_mutex_lock(&fs->buckets[i].lock);
        zc_list_each (struct inode, n, &fs->buckets[i].list, link)
            inode_save(fs, s, n);
        pthread_mutex_unlock(&fs->buckets[i].lock);
    }
}

/* Release 0.10.0 has no journal, and only counts the lost writes that belong to no mounted source. They
 * must fail the unmount after a handover in either direction. The stage has loaded the other entries. */
static void files_losses_state(struct zc_files *fs, struct zc_state *s)
{
    struct zc_stage *stage = zc_vfs_stage(fs->cfg.vfs);
    uint64_t named = zc_files_lost_mappings(fs);
    if (stage)
        named += zc_stage_count_losses(stage, ZC_LOSS_WRITE);
    uint64_t count = named;
    ZC_STATE(s, "lost_mappings", count);
    if (stage && count > named)
        zc_stage_note_unnamed_losses(stage, count - named);
}

void zc_files_state(struct zc_files *fs, struct zc_state *s)
{
    if (!zc_state_require(s, "open_files"))
        return;
    files_losses_state(fs, s);
    if (s->loads) {
        for (size_t at = 0; zc_state_next(s, "inode", &at); zc_state_leave(s))
            inode_load(fs, s);
        handles_rebuild_free_list(fs);
    } else {
        inodes_save(fs, s);
    }
    zc_state_leave(s);
}
