/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the kernel view's layers (view.h). */
#ifndef ZC_CACHE_VIEW_PRIV_H
#define ZC_CACHE_VIEW_PRIV_H

#include "base/list.h"
#include "data/cache/view/view.h"

#include <dirent.h>
#include <pthread.h>
#include <sys/stat.h>

struct view_inodes {
    void *tree; /* for tsearch(3) */
    struct zc_list by_age;
    _Atomic size_t n;
    bool loaded; /* only for view_inodes_expire */
};

/* The slots that have, or recently had, SLOT_VIEW_OPEN. */
struct view_open {
    uint32_t *slots;
    size_t n, cap;
    size_t next; /* the index at which view_open_poll continues */
};

struct cache_view {
    /* Serializes changes of the layers, each of which restores a directory's mtime. A leaf lock. */
    pthread_mutex_t tree_lock;
    _Atomic uint64_t directories; /* that are charged to the budget */
    _Atomic dev_t guarded;        /* see zc_cache_view_guard; 0 if there is no guard */
    /* The remaining members are protected by the cache's lock. */
    struct view_link **links; /* a list per slot */
    size_t n_slots;
    uint64_t linked;     /* objects that have a link */
    int64_t aging_bytes; /* linked data that zc_cache_view_age is to unlink */
    struct {
        uint32_t *slots;
        size_t n, cap;
    } aged; /* objects whose unlinking zc_cache_view_age has postponed */
    struct view_inodes inodes;
    struct view_open open;
    zc_view_flush_fn *flush;
    void *flush_user;
};

/* view/tree.c; called without the cache's lock */
/* Links a backing file, whose attributes are `st`. */
int view_tree_link(struct zc_cache *c, struct zc_objid id, const struct stat *st,
                   const struct zc_view_entry *e);
int view_tree_unlink(struct zc_cache *c, const char *path);
/* Creates a directory, which the caller has charged to the budget. */
int view_tree_mkdir(struct zc_cache *c, enum zc_view_layer layer, const struct zc_view_entry *e);
/* Gives the open directory `dir` the attributes of `e`. */
int view_tree_update_directory(struct zc_cache *c, int dir, const struct zc_view_entry *e);
/* Calls fn for each entry below `path`, for a directory after its contents, until fn fails. */
typedef int view_visit_fn(void *user, int dir, const struct dirent *e, const char *path);
int view_tree_walk(struct zc_cache *c, enum zc_view_layer layer, const char *path,
                   view_visit_fn *fn, void *user);
/* Moves a tree out of both layers; see zc_cache_view_retire. */
int view_tree_retire(struct zc_cache *c, const char *path, int64_t id);

/* view/inodes.c: the quarantine of inode numbers; called without the cache's lock */
void view_inodes_add(struct zc_cache *c, uint64_t inode);
bool view_inodes_has(struct zc_cache *c, uint64_t inode);
/* Turns a new, empty backing file with a quarantined number into a placeholder, and returns true. */
bool view_inodes_make_placeholder(struct zc_cache *c, struct zc_objid id, int fd);
void view_inodes_expire(struct zc_cache *c, const _Atomic bool *stop);
void view_inodes_close(struct zc_cache *c, bool remove);

/* view/open.c; called with the cache's lock, which these functions drop temporarily */
/* Returns true if any process, including this one, uses the object's backing file. */
bool view_is_open(struct zc_cache *c, uint32_t slot);
/* Exempts a victim from eviction if it is open through the view, and returns true in that case. */
bool view_open_protect(struct zc_cache *c, uint32_t slot);
/* Ends the exemption of files that have been closed. Only one thread may call it. */
void view_open_poll(struct zc_cache *c);
/* Returns the slot of an exempt file to evict for a writer if such files take over half of the cache,
 * or else SLOT_NONE. Exceeding the cache's size until the file is closed is better than failing a
 * save. Keeps the lock. */
uint32_t view_open_victim(const struct zc_cache *c);

/* view/links.c */
/* Records an existing link of the object in `slot`. Called with the lock held. */
int view_record(struct zc_cache *c, uint32_t slot, const char *path);
/* Frees the records of all links at or below `path`. Called without the lock. */
void view_forget(struct zc_cache *c, const char *path);
/* Removes the links of an object whose slot is SLOT_BUSY. Called without the lock. */
void view_unlink(struct zc_cache *c, uint32_t slot);
/* The same, before its backing file is deleted. */
void view_discard(struct zc_cache *c, uint32_t slot);
/* Reports that `grows` (see zc_policy_victim) asks for space. Called with the lock held. */
void view_note_demand(struct zc_cache *c, uint32_t grows, uint64_t bytes);
/* Returns true if a complete backing file of several pieces may have been linked at some time. The
 * kernel may then still reach it, for example through a bind mount, so it must not get holes. */
bool view_may_show(struct zc_cache *c, int fd);

/* view/layers.c; called without the cache's lock */
/* Charges one directory to the budget. */
int view_charge_directory(struct zc_cache *c);
/* Frees the records. With `unlink` it removes the links too, which changes the ctime of their files:
 * after the index is sealed, that would make the next mount verify them. */
void view_close(struct zc_cache *c, bool unlink);

#endif
