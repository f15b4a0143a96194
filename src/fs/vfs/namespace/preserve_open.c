/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Protection of open files against changes through the same mount.
 *
 * On a local disk, an open file keeps its bytes when it is unlinked or replaced. A store deletes
 * them. So an operation that destroys a version first waits until the cache holds all of it, if an
 * application has it open. An open that arrives after that check waits for the operation's name
 * lock, and fails with ESTALE if its version is gone; the kernel then looks the name up again.
 */
#include "fs/vfs/namespace/edit.h"

#include "backend/layers/layers.h"
#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ operations that destroy a version */

/* Downloads the open objects at `path` (NULL: none), in this source and in its aliases. Returns as
   zc_fetch_preserve does. */
static int preserve_objects(struct edit *e, const char *path)
{
    __attribute__((cleanup(vfs_aliases_free))) struct vfs_aliases aliases = {0};
    int r = path ? vfs_aliases_find(e->src, path, &aliases) : 0;
    /* Readers follow a rename only within one identity. To an alias with another prefix, the rename
       is a deletion. */
    if (r == 0 && e->req.op == ZC_OP_RENAME)
        r = vfs_aliases_find(e->src, e->path, &aliases);
    if (r < 0)
        return r;
    zc_autofree struct zc_fetch_scope *scopes = calloc(aliases.n + 1, sizeof(*scopes));
    size_t n = 0;
    if (!scopes)
        return -ENOMEM;
    if (path)
        scopes[n++] = (struct zc_fetch_scope){e->src->fetch, path};
    for (size_t i = 0; i < aliases.n; i++) {
        if (strcmp(aliases.at[i].src->identity, e->src->identity) != 0)
            scopes[n++] = (struct zc_fetch_scope){aliases.at[i].src->fetch, aliases.at[i].path};
    }
    /* After an early answer, the next holder of a lock file would still find the file. */
    if (e->req.op == ZC_OP_REMOVE && e->parent && !e->file.f && !e->src->cfg.global_locks)
        return early_unlink_preserve(e, scopes, n);
    return zc_fetch_preserve(e->v->fetch, scopes, n, edit_continue, e);
}

/* A large file that is open for writing may have bytes that only the store's version contains. */
static void preserve_staged_done(void *user, int err)
{
    struct edit *e = user;
    bool give_up = err < 0 && err != -ESHUTDOWN && !zc_error_is_retryable(err);
    if (give_up)
        zc_warn("%s/%s is removed or replaced while it is open for writing, and cannot be cached "
                "(%s): reads of its uncached bytes will fail",
                e->src->cfg.be->url, e->to_path ? e->to_path : e->req.path, strerror(-err));
    edit_continue(e, give_up ? 0 : err);
}

bool edit_preserve(struct edit *e, const struct edit_file *x, const char *path)
{
    if (e->preserved == EDIT_PRESERVED_NOTHING) {
        e->preserved = EDIT_PRESERVED_OBJECTS;
        int r = preserve_objects(e, path);
        if (r < 0)
            edit_end(e, r);
        if (r <= 0)
            return false;
    }
    if (e->preserved == EDIT_PRESERVED_OBJECTS && x && x->f && x->is.writing) {
        e->preserved = EDIT_PRESERVED_STAGED;
        zc_staged_fault_in(x->f, preserve_staged_done, e);
        return false;
    }
    return true;
}

/* ------------------------------------------------------------------ opens that race with them */

struct open_check {
    struct vfs_name_lock hold;
    struct zc_vfs *v;
    uint64_t node;
    struct zc_object *o;
    char *path;
    zc_vfs_done_fn *fn;
    void *user;
};

static int open_verdict(struct zc_vfs *v, uint64_t node, struct zc_object *o)
{
    struct vfs_dir *d;
    const struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    bool replaced = e && vfs_entry_is_unlinked(e);
    if (e)
        vfs_dir_leave(v, d);
    return replaced && !zc_object_fully_written(o) ? -ESTALE : 0;
}

static void open_check_run(struct vfs_name_lock *h)
{
    struct open_check *c = zc_container_of(h, struct open_check, hold);
    if (!vfs_name_lock_wait(c->v, h))
        return;
    c->fn(c->user, open_verdict(c->v, c->node, c->o));
    free(c->path);
    free(c);
}

void zc_vfs_confirm_open(struct zc_vfs *v, uint64_t node, struct zc_object *o, zc_vfs_done_fn *fn,
                         void *user)
{
    struct vfs_dir *d;
    const struct vfs_entry *e =
        atomic_load(&v->name_lock_count) ? vfs_entry_enter(v, node, &d) : NULL;
    if (!e) {
        fn(user, open_verdict(v, node, o));
        return;
    }
    const struct zc_vfs_source *src = d->src;
    char *path = vfs_entry_path(d, vfs_entry_text(d, e));
    vfs_dir_leave(v, d);
    struct open_check *c = path ? malloc(sizeof(*c)) : NULL;
    if (!c) {
        free(path);
        fn(user, -ENOMEM);
        return;
    }
    *c =
        (struct open_check){.hold = {.src = src, .path = path, .opens = true, .go = open_check_run},
                            .v = v,
                            .node = node,
                            .o = o,
                            .path = path,
                            .fn = fn,
                            .user = user};
    open_check_run(&c->hold);
}
