/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handover of the directory cache to the next daemon. A directory is saved with its whole table, so
 * that each inode keeps the number that the kernel knows. Directories that nothing refers to are
 * left out, because they can be listed again. Entries from a listing in progress are included; the
 * rest of that listing is requested when it is needed.
 */
#include "fs/vfs/metadata/staged/staged_table.h"

#include "base/buf.h"
#include "base/digest.h"
#include "fs/vfs/metadata/current/scan.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/invariants.h"
#include "fs/vfs/metadata/listings/contradiction.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ sources */

/* The active sources, followed by the removed ones, which directories may still refer to. */
struct all_sources {
    struct zc_vfs_source **at;
    struct zc_stage_source **stage; /* staging state of each source; NULL if it is read-only */
    uint32_t n;
};

static void sources_free(struct all_sources *all)
{
    free(all->at);
    free(all->stage);
}

static struct all_sources sources_get(struct zc_vfs *v)
{
    struct all_sources all = {0};
    size_t n = zc_list_count(&v->sources) + zc_list_count(&v->removed);
    all.at = calloc(n + 1, sizeof(struct zc_vfs_source *));
    if (!all.at)
        return all;
    zc_list_each (struct zc_vfs_source, one, &v->sources, link)
        all.at[all.n++] = one;
    zc_list_each (struct zc_vfs_source, src, &v->removed, link)
        all.at[all.n++] = src;
    return all;
}

static struct zc_vfs_source *source_at(struct zc_vfs *v, const char *at)
{
    zc_list_each (struct zc_vfs_source, s, &v->sources, link) {
        if (strcmp(s->at, at) == 0)
            return s;
    }
    return NULL;
}

/* Creates a placeholder for a source that was removed before the handover, or that this daemon
 * lacks. */
static struct zc_vfs_source *source_removed(struct zc_vfs *v, const char *at)
{
    struct zc_vfs_source *s = calloc(1, sizeof(*s));
    if (!s)
        return NULL;
    s->v = v;
    s->at = strdup(at);
    s->cfg = (struct zc_vfs_source_config){.at = s->at,
                                           .uid = ZC_ID_UNSET,
                                           .gid = ZC_ID_UNSET,
                                           .file_mode = ZC_ID_UNSET,
                                           .dir_mode = ZC_ID_UNSET};
    atomic_init(&s->removed, true);
    zc_list_push_back(&v->removed, &s->link);
    return s->at ? s : NULL;
}

static void source_values(struct zc_state *s, struct zc_vfs_source *src)
{
    ZC_STATE(s, "path_hash", src->at_hash);
    ZC_STATE(s, "since_ns", src->since_ns);
    ZC_STATE(s, "root_checked_s", src->root_checked_s);
    ZC_STATE(s, "mtime_ns", src->root_attr.mtime_ns);
    ZC_STATE(s, "mode", src->root_attr.mode);
    ZC_STATE(s, "uid", src->root_attr.uid);
    ZC_STATE(s, "gid", src->root_attr.gid);
    ZC_STATE(s, "watch", src->root_watch);
    ZC_STATE(s, "unreachable_until_s", src->unreachable_until_s);
    bool close_to_open = !s->loads && src->cfg.close_to_open;
    ZC_STATE(s, "close_to_open", close_to_open);
    /* A running job keeps its speed, and the kernel may still cache its names. */
    if (s->loads && src->cfg.close_to_open_is_default)
        src->cfg.close_to_open = close_to_open;
    if (s->loads) {
        src->root_attr.kind = ZC_KIND_DIR;
        src->root_attr.version = "";
    }
}

static void sources_save(struct zc_state *s, const struct all_sources *all)
{
    for (uint32_t i = 0; i < all->n && zc_state_enter(s, "source"); i++) {
        zc_state_text(s, "path", &all->at[i]->at);
        ZC_STATE(s, "removed", all->at[i]->removed);
        pthread_mutex_lock(&all->at[i]->v->root->lock); /* a notice may move the root's mtime */
        source_values(s, all->at[i]);
        pthread_mutex_unlock(&all->at[i]->v->root->lock);
        zc_state_leave(s);
    }
}

static struct zc_vfs_source *source_load(struct zc_vfs *v, struct zc_state *s)
{
    zc_autofree char *at = NULL;
    bool removed = false;
    zc_state_text(s, "path", &at);
    ZC_STATE(s, "removed", removed);
    struct zc_vfs_source *src = at && !removed ? source_at(v, at) : NULL;
    if (at && !src)
        src = source_removed(v, at);
    if (src)
        source_values(s, src);
    else
        zc_state_fail(s, at ? -ENOMEM : -EBADMSG);
    return src;
}

/* Directories and staged files refer to a source by its position in the saved list. */
static void sources_state(struct zc_vfs *v, struct zc_state *s, struct all_sources *all)
{
    if (s->loads) {
        free(all->at);
        all->at = calloc(zc_state_count(s, "source") + 1, sizeof(struct zc_vfs_source *));
        all->n = 0;
    } else {
        sources_save(s, all);
    }
    for (size_t at = 0; all->at && zc_state_next(s, "source", &at); zc_state_leave(s)) {
        all->at[all->n] = source_load(v, s);
        all->n += all->at[all->n] != NULL;
    }
    all->stage = calloc(all->n + 1, sizeof(struct zc_stage_source *));
    if (!all->at || !all->stage) {
        zc_state_fail(s, -ENOMEM);
        return;
    }
    for (uint32_t i = 0; i < all->n; i++)
        all->stage[i] = all->at[i]->cfg.writable ? &all->at[i]->stage : NULL;
}

/* ------------------------------------------------------------------ directories */

static void dir_values(struct zc_vfs *v, struct zc_state *s, struct vfs_dir *d)
{
    bool listed = vfs_dir_is_complete(d);
    /* A contradicted listing is saved as an invalidated one, which every release understands. */
    bool outdated =
        !s->loads && d->contradiction.before_listed < vfs_contradiction_last_locked(v, d);
    uint32_t listed_s = outdated ? 0 : d->listed_s;
    ZC_STATE(s, "serial", d->serial);
    ZC_STATE(s, "parent", d->parent);
    ZC_STATE(s, "parent_index", d->parent_index);
    ZC_STATE(s, "path_hash", d->path_hash);
    ZC_STATE(s, "references", d->krefs);
    ZC_STATE(s, "opened", d->opened);
    ZC_STATE(s, "unlinked", d->unlinked);
    ZC_STATE(s, "edits", d->edits);
    ZC_STATE(s, "listed", listed);
    ZC_STATE(s, "listed_s", listed_s);
    ZC_STATE(s, "tried_index", d->tried_index);
    ZC_STATE(s, "local_attrs_ns", d->local_attrs_ns);
    ZC_STATE(s, "own_mode_ns", d->own_mode_ns);
    if (s->loads) {
        d->state = listed ? VFS_LISTED : VFS_UNLISTED;
        d->listed_s = listed_s;
    }
    vfs_table_state(v, s, d);
}

/* Saves one directory. Under v->lock, so that it cannot be dropped. */
static void dir_save(struct zc_vfs *v, struct zc_state *s, const struct all_sources *all,
                     struct vfs_dir *d)
{
    zc_assert_locked(&v->lock);
    char *path = d->path;
    if (!zc_state_enter(s, "directory"))
        return;
    ZC_STATE(s, "id", d->id);
    zc_state_text(s, "path", &path);
    for (uint32_t source = 0; source < all->n; source++) {
        if (all->at[source] == d->src)
            ZC_STATE(s, "source", source);
    }
    pthread_mutex_lock(&d->lock);
    dir_values(v, s, d);
    vfs_dir_check_invariants(v, d);
    pthread_mutex_unlock(&d->lock);
    zc_state_leave(s);
}

/* Returns true if a new listing could not replace the directory: it is in use, it has attributes
 * that the store lacks, or its source promises that listings never change. Under v->lock. */
static bool dir_is_needed(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&v->lock);
    pthread_mutex_lock(&v->moves.lock);
    bool renamed = d->renamed_in || !zc_list_empty(&d->renamed_out);
    pthread_mutex_unlock(&v->moves.lock);
    pthread_mutex_lock(&d->lock);
    bool has_local_attrs = d->local_attrs_ns != 0;
    pthread_mutex_unlock(&d->lock);
    return d == v->root || d->pins || d->krefs || renamed || has_local_attrs ||
           (d->src && d->src->cfg.ttl_ns == ZC_TTL_INDEFINITE);
}

/* Saves the directories that are needed, and their ancestors. */
static void dirs_save(struct zc_vfs *v, struct zc_state *s, const struct all_sources *all)
{
    zc_autofree bool *needed = calloc(v->dirs_n, sizeof(bool));
    if (!needed) {
        zc_state_fail(s, -ENOMEM);
        return;
    }
    for (uint32_t i = 0; i < v->dirs_n; i++) {
        if (!v->dirs[i] || !dir_is_needed(v, v->dirs[i]))
            continue;
        for (uint32_t id = i; id && !needed[id]; id = v->dirs[id]->parent)
            needed[id] = true;
    }
    ZC_STATE(s, "directory_ids", v->dirs_n);
    for (uint32_t i = 0; i < v->dirs_n; i++) {
        if (needed[i])
            dir_save(v, s, all, v->dirs[i]);
    }
}

static void dir_load(struct zc_vfs *v, struct zc_state *s, const struct all_sources *all)
{
    uint32_t id = 0, source = UINT32_MAX;
    char *path = NULL;
    ZC_STATE(s, "id", id);
    ZC_STATE(s, "source", source);
    zc_state_text(s, "path", &path);
    if (!path || !id || id >= v->dirs_n || v->dirs[id]) {
        zc_state_fail(s, -EBADMSG);
        free(path);
        return;
    }
    struct vfs_dir *d = vfs_dir_new(v, id, path, source < all->n ? all->at[source] : NULL);
    if (!d) {
        zc_state_fail(s, -ENOMEM);
        return;
    }
    dir_values(v, s, d);
    if (vfs_is_close_to_open(d) && vfs_scan_mark_all(d) < 0)
        zc_state_fail(s, -ENOMEM);
    d->disordered = true;
    atomic_fetch_add(&v->entries, d->n);
}

/* Returns true for a synthetic directory or a source's root that is still shown. These stay pinned
 * until their source is removed. */
static bool dir_stays(struct zc_vfs *v, const struct vfs_dir *d)
{
    const struct vfs_dir *above = v->dirs[d->parent];
    bool root = d->src && !*d->path && *d->src->at;
    return (!d->src || root) && !(above->entries[d->parent_index].flags & VFS_GONE);
}

/* Links a loaded directory to its entry in the parent. Returns false if there is no such entry. */
static bool dir_link(struct zc_vfs *v, struct vfs_dir *d)
{
    struct vfs_dir *above = d->parent < v->dirs_n ? v->dirs[d->parent] : NULL;
    struct vfs_entry *e =
        above && d->parent_index < above->n ? &above->entries[d->parent_index] : NULL;
    if (!e || !(e->flags & VFS_DIR) || e->child)
        return false;
    e->child = d->id;
    atomic_fetch_add(&above->children, 1);
    bool is_source_root = d->src && !*d->path && *d->src->at;
    if (is_source_root && vfs_dir_removed(d))
        vfs_dir_forget(v, above, d->parent_index);
    else if (is_source_root)
        d->src->root = d;
    if (dir_stays(v, d))
        vfs_dir_pin(d);
    return true;
}

/* After loading, rebuilds everything that follows from the parent ids: links to children, pins,
 * source roots and the list of free ids. Returns false if the directories are inconsistent, or if a
 * source has none. */
static bool dirs_link(struct zc_vfs *v)
{
    v->root = v->dirs[VFS_ROOT_DIR];
    bool valid = v->root && !v->root->parent;
    for (uint32_t id = v->dirs_n; valid && --id > VFS_ROOT_DIR;) {
        if (v->dirs[id])
            valid = dir_link(v, v->dirs[id]);
        else
            v->free_ids[v->free_n++] = id;
    }
    zc_list_each (const struct zc_vfs_source, src, &v->sources, link)
        valid = valid && (*src->at ? src->root != NULL : v->root->src == src);
    return valid;
}

static void dirs_load(struct zc_vfs *v, struct zc_state *s, const struct all_sources *all)
{
    uint32_t n = 0;
    ZC_STATE(s, "directory_ids", n);
    if (n <= VFS_ROOT_DIR || n > VFS_DIRS_MAX)
        zc_state_fail(s, -EBADMSG);
    if (s->err)
        return;
    vfs_dirs_free(v); /* discard the directories that adding the sources has created */
    zc_list_each (struct zc_vfs_source, src, &v->sources, link)
        src->root = NULL;
    if (vfs_dirs_grow(v, ZC_MAX(n, 64U)) < 0)
        zc_state_fail(s, -ENOMEM);
    v->dirs_n = s->err ? 0 : n;
    for (size_t at = 0; zc_state_next(s, "directory", &at); zc_state_leave(s))
        dir_load(v, s, all);
    if (!s->err && !dirs_link(v))
        zc_state_fail(s, -EBADMSG);
}

/* ------------------------------------------------------------------ entry points */

static void owner_state(struct zc_state *s, struct vfs_owner *o)
{
    ZC_STATE(s, "mode", o->mode);
    ZC_STATE(s, "uid", o->uid);
    ZC_STATE(s, "gid", o->gid);
    ZC_STATE(s, "archived", o->archived);
}

static void owners_save(struct zc_vfs *v, struct zc_state *s)
{
    pthread_mutex_lock(&v->owners_lock);
    for (uint32_t i = 0; i < v->owners_n && zc_state_enter(s, "owner"); i++) {
        owner_state(s, &v->owners[i]);
        zc_state_leave(s);
    }
    pthread_mutex_unlock(&v->owners_lock);
}

static void owners_load(struct zc_vfs *v, struct zc_state *s)
{
    size_t n = zc_state_count(s, "owner");
    if (!n || !zc_resize(v->owners, n)) {
        zc_state_fail(s, n ? -ENOMEM : -EBADMSG);
        return;
    }
    v->owners_n = 0;
    for (size_t at = 0; zc_state_next(s, "owner", &at); zc_state_leave(s)) {
        v->owners[v->owners_n] = (struct vfs_owner){ZC_ID_UNSET, ZC_ID_UNSET, ZC_ID_UNSET, 0};
        owner_state(s, &v->owners[v->owners_n++]);
    }
}

/* Fails the handover with -EBUSY while a write request is in flight. Such a request may outlive the
 * reply to its application, as in create_failed. Deferred deletions must end for a later attempt. */
static void ops_require_idle(struct zc_vfs *v, struct zc_state *s)
{
    pthread_mutex_lock(&v->ops_lock);
    if (v->early_unlinks) /* such an operation may be reading at the moment */
        zc_state_fail(s, -EBUSY);
    zc_list_each (const struct vfs_op, op, &v->ops, link) {
        if (!op->req || op->req->op < ZC_OP_WRITES)
            continue;
        zc_state_fail(s, -EBUSY);
        if (atomic_load(&op->src->unlinks_due_ns) != INT64_MAX)
            atomic_store(&op->src->unlinks_due_ns, zc_now_ns());
    }
    pthread_mutex_unlock(&v->ops_lock);
}

void zc_vfs_state(struct zc_vfs *v, struct zc_state *s)
{
    __attribute__((cleanup(sources_free))) struct all_sources all = sources_get(v);
    if (!s->loads)
        ops_require_idle(v, s);
    if (!zc_state_require(s, "vfs"))
        return;
    sources_state(v, s, &all);
    if (v->cfg.stage && !s->err)
        zc_stage_state(v->cfg.stage, s, all.stage, all.n);
    (s->loads ? pthread_rwlock_wrlock : pthread_rwlock_rdlock)(&v->lock);
    ZC_STATE(s, "start_ns", v->start_ns);
    ZC_STATE(s, "serials", v->serials);
    ZC_STATE(s, "epoch", v->epoch);
    ZC_STATE(s, "changed_ns", v->changed_ns);
    if (s->loads) {
        owners_load(v, s);
        dirs_load(v, s, &all);
    } else {
        /* the owners come last, because a listing in progress may still add one */
        dirs_save(v, s, &all);
        owners_save(v, s);
    }
    vfs_moves_state(v, s);
    vfs_staged_table_state(v, s);
    pthread_rwlock_unlock(&v->lock);
    vfs_markers_state(v, s);
    zc_state_leave(s);
}

void zc_vfs_staged_state(struct zc_vfs *v, struct zc_state *s, const char *name,
                         struct zc_staged **f)
{
    zc_staged_state(v->cfg.stage, s, name, f);
}

void zc_vfs_loaded(struct zc_vfs *v)
{
    if (v->cfg.stage)
        zc_stage_loaded(v->cfg.stage);
}

/* Opens the entry's own version, even if its name refers to another file by now. */
int zc_vfs_reopen(struct zc_vfs *v, uint64_t node, struct zc_object **out)
{
    char version[ZC_VERSION_MAX + 1];
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    if (!e)
        return -ESTALE;
    struct zc_vfs_source *src = e->flags & VFS_DIR || vfs_dir_removed(d) ? NULL : d->src;
    zc_autofree char *path = src ? vfs_entry_path(d, vfs_entry_text(d, e)) : NULL;
    uint64_t size = e->size;
    vfs_entry_version(d, e, version);
    vfs_dir_leave(v, d);
    return path ? zc_object_open(v->fetch, src->fetch, path, version, size, out) : -ESTALE;
}

/* ------------------------------------------------------------------ crash recovery */

uint64_t zc_vfs_version_hash(struct zc_vfs *v, uint64_t node)
{
    char version[ZC_VERSION_MAX + 1] = "";
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    if (!e)
        return 0;
    uint64_t size = e->size;
    if (vfs_entry_is_staged(e)) {
        struct zc_staged *f = vfs_staged_at(v, d, (uint32_t)(e - d->entries));
        int64_t mtime_ns;
        zc_staged_attr(f, &size, &mtime_ns);
        zc_staged_stored_version(f, version);
    } else {
        vfs_entry_version(d, e, version);
    }
    vfs_dir_leave(v, d);
    return *version ? zc_hash64(size, version, strlen(version)) | 1U : 0;
}

int zc_vfs_ref(struct zc_vfs *v, uint64_t node)
{
    struct zc_node ignored;
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    if (!e)
        return -ESTALE;
    vfs_entry_ref_node(v, d, (uint32_t)(e - d->entries), &ignored);
    vfs_dir_leave(v, d);
    return 0;
}
