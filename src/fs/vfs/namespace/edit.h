/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The common state machine of all operations that change names or files. An operation (struct
 * edit):
 *
 *     1. Locks its names, which excludes other operations on them.
 *     2. Looks up the files at these names (edit_lookup) and pauses those that are staged
 *        (edit_pause), so that no commit interferes and they keep their names.
 *     3. Sends its request to the store.
 *     4. Updates the directory cache and completes with edit_end.
 */
#ifndef ZC_VFS_EDIT_H
#define ZC_VFS_EDIT_H

#include "base/buf.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/staged/staged_table.h"

#define EDIT_GRACE_NS ZC_NS_PER_S /* after which an unlink may be answered early */

/* A snapshot of the file or directory at one of the operation's names. */
struct edit_file {
    uint32_t index;      /* index of its entry; UINT32_MAX if none is cached */
    bool gone;           /* there is no entry, or the entry no longer has the name */
    bool unlinked;       /* this mount has removed or replaced the entry */
    bool fresh;          /* the store has confirmed the entry within the last second */
    struct zc_attr attr; /* the store's attributes, as far as they are known */
    char version[ZC_VERSION_MAX + 1];
    struct zc_staged *f; /* a reference to the staged file, or NULL */
    struct zc_staged_status is;
    bool paused;
    bool kept; /* a deferred rename has replaced the staged file, which is still uploaded */
};

/* Steps of edit_preserve that an operation has already started. */
enum edit_preserved { EDIT_PRESERVED_NOTHING, EDIT_PRESERVED_OBJECTS, EDIT_PRESERVED_STAGED };

struct edit {
    /* ---- set by the caller of edit_start ---- */
    struct zc_vfs *v;
    /* The target: either a name in the directory `parent`, or the inode `node`. */
    uint64_t parent, node;
    uint64_t to_parent; /* directory of the second name, or 0 */
    /* If neither `parent` nor `node` is set, the target is req.path in this source. */
    struct zc_vfs_source *src;
    /* Runs once the names are locked. Returns 0 if the operation continues asynchronously or has
     * ended, or an error that ends it. */
    int (*begin)(struct edit *);
    /* reports the result through a callback of the union */
    void (*answer)(const struct edit *, int err);
    union {
        zc_vfs_done_fn *done;
        zc_vfs_lookup_fn *made;
        zc_vfs_create_fn *created;
        zc_vfs_staged_fn *opened;
        zc_vfs_sent_fn *sent;
    };
    bool (*wanted)(void *user); /* see zc_vfs_open_write and zc_vfs_create */
    void *user;
    pid_t group; /* see zc_stage_change.group */
    int flags;   /* flags of open(2); O_EXCL: the new name must not exist */

    /* ---- state of the running operation ---- */
    struct zc_list link; /* in zc_vfs.edits */
    struct vfs_op op;
    struct vfs_name_lock hold;
    int64_t since_ns;
    struct zc_requester caller;
    _Atomic bool moves_tree; /* the rename of a directory has been submitted */
    struct vfs_dir *d, *to;  /* pinned parent directories of the two names */
    char name[ZC_NAME_BYTES], to_name[ZC_NAME_BYTES];
    /* Stored name of the symbolic link that the renamed file replaces, or of the file that the
     * renamed link replaces; otherwise "". The store keeps links and files under different names
     * (symlink_names.h). */
    char other[ZC_NAME_BYTES];
    char *path, *to_path;
    char *tree_prefix; /* `path` with a final slash, while a directory rename needs it */
    uint32_t index;    /* index of the entry of `node` in d */
    bool asked; /* the operation has already queried the store once, as edit_revalidate does */
    bool marker_written; /* rename_dir.c has given the directory its marker */
    bool saves_awaited;  /* edit_await_saves has run */
    bool saves_pending;  /* it has ended early, so the deletion must still follow some saves */
    bool refused;        /* see edit_refuse_waiters */
    enum edit_preserved preserved;
    struct vfs_hidden_name hidden; /* in d->hidden after an early answer; else `name` is NULL */
    struct edit_file file, over;   /* the files at the first and at the second name */
    struct edit_file *pausing;     /* the one of these that edit_pause is waiting for */
    /* Result for `created` and `opened`: a reference to the staged file, open for writing. */
    struct zc_staged *f;
    struct zc_node shown;       /* result for `created` and `made` */
    struct zc_object *base;     /* the version whose bytes are being copied into f */
    struct zc_fetch_move *move; /* makes readers wait for this rename; may be NULL */
    struct zc_latest latest;
    struct rename_below *below; /* state of a directory rename */
    /* The old names that the store keeps after a rename: a path and a version for each. */
    struct zc_old_names old_names_hook;
    struct zc_buf old_names;
    bool creates_old_name; /* only this rename has put the temporary name into the store */

    struct zc_req req; /* the caller of edit_start sets its arguments */
};

/* Starts an operation from a copy of `what`. Calls `begin` once the names are locked. Both names
 * may be NULL. */
void edit_start(const struct edit *what, const char *name, const char *to_name);
/* Locks the names again and calls `begin` again, for example after e->hold.tree was set. */
void edit_lock_names(struct edit *e);
/* Makes the operations that wait for e's first name fail with -EIO when e ends. */
void edit_refuse_waiters(const struct edit *e);
/* Calls `begin` again, and ends the operation if it returns an error. */
void edit_restart(struct edit *e);
/* Revalidates the first name against the store, then calls `begin` again. */
void edit_revalidate(struct edit *e);
/* Resumes the paused files, calls `answer` unless it is NULL, releases the name lock and frees
 * e. */
void edit_end(struct edit *e, int err);
void edit_answer_done(const struct edit *e, int err);
void edit_answer_made(const struct edit *e, int err);

/* Fills x with the current state of `name` in d, or of e->node if name is NULL. Returns false if
 * nothing exists there. */
bool edit_lookup(struct edit *e, struct edit_file *x, struct vfs_dir *d, const char *name);
/* Pauses x if it is staged. Returns false if the caller must return: `begin` is called again once
 * the file is paused. */
bool edit_pause(struct edit *e, struct edit_file *x);
/* Waits for the earlier saves that the operation must not overtake (zc_stage_barrier). Call it
 * before pausing a file. Returns like edit_pause. For an unlink it may set e->saves_pending. */
bool edit_await_saves(struct edit *e, const char *from, const char *to);
/* A callback that calls `begin` of the operation `user` again, or ends it with the error. */
void edit_continue(void *user, int err);
/* Calls zc_staged_resume if x is paused. */
int edit_resume(struct edit_file *x, const char *path, const struct zc_attr *attr);
/* Discards x if it is staged, because it has lost its name. Open handles can still use it. */
void edit_discard(struct edit *e, struct edit_file *x);
/* Checks that the store accepts the path as a name. Returns 0, or logs the reason and returns the
 * errno for the application. Call it before anything is changed. */
int edit_name_ok(const struct edit *e, const char *path, enum zc_kind kind);

/* Notes an old name that stays. edit_end records it as an undone deletion. */
void edit_note_old_name(struct zc_old_names *hook, const char *path, const char *version);
void edit_submit(struct edit *e, void (*done)(struct zc_req *, int));
/* Removes the file x, which is at e->req.path, from the store. If x is staged, it must be
 * paused. */
void edit_remove(struct edit *e, const struct edit_file *x, void (*done)(struct zc_req *, int));
/* Removes x's name from the cached directory d, and discards x if it is staged. */
void edit_remove_entry(struct edit *e, struct edit_file *x, struct vfs_dir *d, const char *name);
/* Adds a new inode for `name` to d, with the attributes a and, if f is not NULL, as that staged
 * file. If `node` is not NULL, fills it and counts a kernel reference. */
int edit_add_entry(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                   struct zc_staged *f, struct zc_node *node);

/* caller.c: between these calls, zc_vfs_orphan can find the operation. */
void edit_caller_begin(struct edit *e);
void edit_caller_end(struct edit *e, int err);

/* preserve_open.c: prepares the deletion or replacement of the file x at `path`, by caching all of
 * it if an application has it open. x may be NULL; if it is staged, it must be paused. `path` is
 * NULL for a rename that replaces no file. Returns false if the caller must return: `begin` is
 * called again, or e has ended. */
bool edit_preserve(struct edit *e, const struct edit_file *x, const char *path);

/* early_unlink.c: like zc_fetch_preserve with edit_continue, but may answer the unlink first. */
int early_unlink_preserve(struct edit *e, const struct zc_fetch_scope *scopes, size_t n);
/* Continues an unlink with e->saves_pending, whose file is paused and preserved. */
void early_unlink_defer(struct edit *e);

/* create_remove.c: returns true if the directory at `path` has content that the store does not show
 * yet: a staged file, or an emptied subdirectory that waits for its marker. */
bool edit_has_local_content(const struct edit *e, const char *path);
/* create_remove.c: completion callback for a request that creates a name (the second name, if there
 * are two). Adds the result to the directory cache and ends e. */
void edit_created(struct zc_req *req, int err);

/* rename_dir.c: renames the directory e->path to e->to_path, including the staged files below it,
 * and ends e. */
void edit_rename_tree(struct edit *e);

#endif
