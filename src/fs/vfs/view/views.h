/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations for the upkeep of kernel views (fs/vfs/view.h). */
#ifndef ZC_VFS_VIEWS_H
#define ZC_VFS_VIEWS_H

#include "base/worker.h"
#include "data/cache/view/view.h"
#include "fs/vfs/prefetch/path_set.h"
#include "fs/vfs/view.h"

struct vfs_dir;

struct view_anchors {
    struct zc_job job;
    pthread_mutex_t lock; /* held across lookups in the overlay, so no request may need it */
    int root;             /* see zc_vfs_view_anchor */
    int *fds;
    size_t n, cap;
    size_t done; /* the expanded directories that have been handled */
};

struct zc_vfs_view {
    struct zc_vfs *v;
    struct zc_vfs_view *next;  /* in vfs_views.all */
    struct zc_vfs_source *src; /* NULL if it covers the whole mount */
    const char *at;            /* its path in the mount */
    bool exclusive;
    struct view_anchors anchors;
    _Atomic bool active, was_active, removed, lost;
    pthread_mutex_t changing; /* held while entries are added to its layers */
    /* The paths in the directory layer, and those whose subdirectories are there too. Protected by
     * vfs_views.lock. */
    struct path_set skeleton, expanded;
    struct path_set directories[ZC_VIEW_LAYERS]; /* all of them; protected by vfs_views.lock */
    /* Only for check_worker: */
    size_t checked[ZC_VIEW_LAYERS]; /* the index of the last checked directory */
    bool must_inherit;              /* `directories` lacks those of earlier daemons */
};

/* The reasons for which a file may need a link. */
enum view_cause { VIEW_OPENED = 1, VIEW_FETCHED = 2, VIEW_REQUESTED = 4 };

struct view_notes {
    struct view_note {
        uint32_t dir, index;
        unsigned causes;
    } *at;
    size_t n, cap;
};

#define VIEW_CALLERS 256

struct vfs_views {
    struct zc_vfs_view *_Atomic all, *_Atomic whole; /* whole: the view without a source */
    struct zc_worker skeleton_worker, anchor_worker, link_worker, check_worker;
    _Atomic size_t anchors; /* of all views */
    struct zc_job tick, check;
    _Atomic bool stopped, must_adopt;
    _Atomic bool stale;          /* the kernel's cached lookups may bypass links */
    _Atomic int64_t unlinked_ns; /* when a link was last removed; 0: never */
    void (*flush)(void *user);
    void *flush_user;
    _Atomic pid_t callers[VIEW_CALLERS]; /* a lossy hash set; see zc_vfs_views_note_caller */

    pthread_mutex_t lock; /* a leaf lock, for the members below */
    struct view_notes notes;
    uint64_t sync_wanted, sync_done; /* see vfs_views_sync */

    /* Only for link_worker: */
    size_t notes_seen; /* the number of notes at the previous tick */
    int64_t linked_ns, flushed_ns, next_flush_ns;
    uint64_t flushed_entries; /* the smallest size of the directory cache since the last flush */
    struct view_copier {
        pid_t pid;
        int64_t seen_ns;
    } copiers[VIEW_CALLERS];
};

/* views.c */
void vfs_views_init(struct zc_vfs *v);
void vfs_views_end(struct zc_vfs *v);
void vfs_views_free(struct zc_vfs *v);
/* Has the noted files linked without delay, and returns true once that is done. *ticket is 0 in the
 * first of a series of calls. Does not block. */
bool vfs_views_sync(struct zc_vfs *v, uint64_t *ticket);

/* anchors.c: the job that anchors newly expanded directories. */
void view_anchors_run(struct zc_job *job, bool ending);

/* copiers.c: returns true while a program that compares inode numbers uses the mount. */
bool view_copier_runs(struct zc_vfs *v);

/* damage.c */
/* Creates a directory that is checked from then on, or updates its attributes. Under w->changing. */
int view_create_directory(struct zc_vfs_view *w, enum zc_view_layer layer,
                          const struct zc_view_entry *e);
/* The job that marks the views whose layers have lost a directory. */
void view_damage_check(struct zc_job *job, bool ending);

/* skeleton.c */
/* Returns the active view that shows the entries of d, or NULL. Takes no lock. */
struct zc_vfs_view *vfs_view_of(struct zc_vfs *v, const struct vfs_dir *d);
/* Returns true if the kernel must send a lookup before it enters this subdirectory of d. */
bool vfs_view_needs_lookup(struct zc_vfs *v, const struct vfs_dir *d, const char *name);
/* Creates d and its missing ancestors in a layer, or updates d's attributes. Under w->changing. */
int view_mkdir(struct zc_vfs_view *w, enum zc_view_layer layer, struct vfs_dir *d);
struct zc_view_entry view_entry(const char *path, const struct zc_node *node);

/* links.c */
/* Notes that a file is cached, or soon may be. Does not block. */
void vfs_view_note(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index, unsigned causes);
/* Returns true if the kernel opens the file without the daemon. Without locks. */
bool vfs_view_serves(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Links the noted files. Returns false if a requested file will be ready only in a moment. */
bool view_link_noted(struct zc_vfs *v);

#endif
