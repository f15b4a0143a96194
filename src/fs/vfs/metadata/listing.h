/* SPDX-License-Identifier: Apache-2.0 */
/* Directory listings: requests, waiters and the readdir order. */
#ifndef ZC_VFS_LISTING_H
#define ZC_VFS_LISTING_H

#include "fs/vfs/internal.h"
#include "fs/vfs/metadata/listings/bookmark.h"

/* A directory with more entries than this is large. A lookup does not wait for its listing, but
 * queries the single name. A listing that only lookups need stops at this size, or at twice the
 * number of cached entries. */
#define VFS_BIG_DIR 4000u
/* A listing with at most this many names is short: several of them fit into one page. */
#define VFS_SHORT_DIR 250u
/* In a close-to-open source, a directory of up to this size is listed in place of the two round
 * trips and four requests that prove a name and its symbolic link missing. */
#define VFS_LOOKUP_LISTS_DIR 256u
/* A directory is listed again after one single-name lookup per this many entries. */
#define VFS_ENTRIES_PER_SINGLE_LOOKUP 500u

/* A waiter for a listing. `done` is called without locks. */
/* Passed to `done` instead of an error: the directory is large, so the waiter should query its name
 * alone. */
enum { VFS_QUERY_SINGLE = 1 };
struct vfs_wait {
    struct zc_list link;
    const char *name; /* the name to wait for; NULL: wait for the whole listing */
    bool first;       /* wait only for the first page; d->partial_order then receives the rest */
    bool tree;        /* wait only for one page of a recursive listing */
    bool for_mtime;   /* the waiter needs only the directory's time; see remote_renames.c */
    bool background;  /* the waiter is warming or prefetch, and not an application */
    bool brief;       /* query the name alone if the directory exceeds VFS_LOOKUP_LISTS_DIR */
    bool patient;     /* never query the name alone, because the store has refused that */
    int64_t since_ns; /* only a listing that was requested after this time serves; 0: any does */
    /* A cached listing must have begun after this contradiction (contradiction.h). One that is in
     * progress may be older, so the waiter checks that afterwards. */
    uint64_t contradiction;
    void (*done)(struct vfs_wait *w, int err);
    /* Set while the waiter is in d->next_waiters. It is vfs_list, which listing.c cannot call without
     * a dependency cycle. */
    void (*relist)(struct zc_vfs *v, struct vfs_dir *d, struct vfs_wait *w);
};

/* listing_start.c */
/* Queues w for the directory's listing, and starts a listing if none is in progress. w may be NULL.
 * Takes d->lock. */
void vfs_list(struct zc_vfs *v, struct vfs_dir *d, struct vfs_wait *w);
/* Like vfs_list without a waiter, but continues at the directory's bookmark if possible. */
void vfs_list_more(struct zc_vfs *v, struct vfs_dir *d);

/* listing.c: these functions require that d->listing is set. */
/* Lists this one directory. If only lookups need the listing, it stops after `most` entries. */
void vfs_list_single(struct zc_vfs *v, struct vfs_dir *d, uint32_t most);
typedef void vfs_relist_fn(struct zc_vfs *v, struct vfs_dir *d, struct vfs_wait *w);
/* Likewise, from a position that vfs_bookmark_take has returned. Takes over at.token. Waiters that
 * a continued listing cannot serve are passed to `relist` after its end. */
void vfs_list_continue(struct zc_vfs *v, struct vfs_dir *d, uint32_t most,
                       struct vfs_list_position at, vfs_relist_fn *relist);
/* Ends the listing, either after all its names are merged, or with an error and its message ("" if
 * there is none). */
void vfs_list_end(struct zc_vfs *v, struct vfs_dir *d, int err, const char *why);
/* common end of complete and abandoned listings; under d->lock */
void vfs_list_finish(struct vfs_dir *d);
/* Starts the listing for d->next_waiters. Call it after vfs_list_finish, without locks. */
void vfs_list_next(struct zc_vfs *v, struct vfs_dir *d);
void vfs_list_wake(struct zc_list *ready, int err); /* calls `done` of each struct vfs_wait */
/* Records the size of a listed directory, which decides when recursive listings pay off. */
void vfs_list_record_size(struct zc_vfs_source *s, uint32_t names);

/* tree.c: recursive listings, which fill several directories with one request. */
/* Lists d, whose `listing` flag is set, together with its siblings. Returns false if d must be
 * listed alone. With `wide`, requests a full page that starts at d, regardless of the size of
 * recent listings. */
bool vfs_tree_list(struct zc_vfs *v, struct vfs_dir *d, bool wide);

/*
 * readdir_order.c: the readdir order. It is S3's key order, in which a directory's name ends with
 * '/': "a-b", "a.txt", "a/", "a0". All functions require d->lock.
 */
#define VFS_NO_INDEX UINT32_MAX
struct vfs_order {
    uint32_t refs, n, cap;
    /* Entry indexes in readdir order; VFS_NO_INDEX marks a removed slot. NULL stands for 0, 1, 2
     * and so on. */
    uint32_t *places;
    bool growing;           /* a listing is still appending to it */
    bool sorted;            /* all entries so far arrived in order */
    int err;                /* error that ended the listing, or 0 */
    struct zc_list waiters; /* struct vfs_wait: readers that wait for more entries */
};
int vfs_name_order(const char *a, bool a_dir, const char *b, bool b_dir);
struct vfs_order *vfs_order_new(void);
void vfs_order_unref(struct vfs_order *o); /* o may be NULL */
/* Returns a reference to the order of all current entries, or NULL without memory. */
struct vfs_order *vfs_order_all(struct vfs_dir *d);
/* Returns a new order with the live entries, and with those gone entries of a finished listing that
 * `keeps` selects. NULL without memory. */
typedef bool vfs_order_keeps_fn(struct vfs_dir *d, uint32_t place);
struct vfs_order *vfs_order_extend(struct vfs_dir *d, const struct vfs_order *listed,
                                   vfs_order_keeps_fn *keeps);
/* Appends an entry that the current listing has returned to d->partial_order. 0 or -ENOMEM. */
int vfs_order_append(struct vfs_dir *d, uint32_t place);
/* Removes a file from d->partial_order again, because a directory of the same name hides it. */
void vfs_order_remove(struct vfs_dir *d, uint32_t place);
/* Completes d->partial_order when the listing ends; its readers get err at the end. `whole`: it
 * contains all entries. `old`: the store was unreachable, so the missing entries are taken from the
 * previous listing. Moves the waiting readers to `ready`. */
void vfs_order_end(struct vfs_dir *d, int err, bool whole, bool old, struct zc_list *ready);
static inline uint32_t vfs_order_place(const struct vfs_order *o, uint32_t at)
{
    return o->places ? o->places[at] : at;
}
/* Returns true if the entry is a file, and a directory of its name may follow the name `last`. */
bool vfs_order_may_hide(const struct vfs_dir *d, uint32_t place, const char *last);
/* Returns true if readdir can answer for position `at`, with a name, the end or an error. */
bool vfs_order_is_ready(const struct vfs_dir *d, const struct vfs_order *o, uint64_t at);

#endif
