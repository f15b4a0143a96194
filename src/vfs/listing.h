/* SPDX-License-Identifier: Apache-2.0 */
/* Listings: how they are asked for and waited for, and the order in which their names are shown. */
#ifndef ZC_VFS_LISTING_H
#define ZC_VFS_LISTING_H

#include "vfs/internal.h"

/* For a listing of more entries than this no lookup waits: the name is asked for alone. Nor does a
 * listing that is for lookups only go on beyond it, or beyond twice what is known. */
#define VFS_BIG_DIR 4000u
/* A listing of no more names than this is called short: several such fit into one page. */
#define VFS_SHORT_DIR 250u
/* Names asked for alone since the last listing, one for each so many entries, after which it is
 * made again. */
#define VFS_NAMES_A_SINGLE 500u

/* What waits for a listing. done is called without locks. */
enum { VFS_ASK_ALONE = 1 }; /* its err for who waits for a name: the directory is big */
struct vfs_wait {
    struct zc_list link;
    const char *name; /* NULL: wants the whole listing ... */
    bool first;       /* ... or its first page, where d->coming then has the rest */
    bool tree;        /* ... or as much of all that is below as one request brings */
    void (*done)(struct vfs_wait *w, int err);
};

/* list_start.c */
/* Queues w (NULL: nobody waits) for the listing and starts one if none is under way. Takes d->lock
   itself. */
void vfs_list(struct zc_vfs *v, struct vfs_dir *d, struct vfs_wait *w);

/* listing.c: a listing of a directory whose `listing` is set. */
/* Asks the store for it alone. */
void vfs_list_go(struct zc_vfs *v, struct vfs_dir *d, uint32_t most);
/* Ends it, with all of its names merged, or with an error and its message ("": none). */
void vfs_list_end(struct zc_vfs *v, struct vfs_dir *d, int err, const char *why);
void vfs_list_over(struct vfs_dir *d);              /* what both come to; under d->lock */
void vfs_list_wake(struct zc_list *ready, int err); /* calls all done() of struct vfs_wait */
/* So many names a directory had. */
void vfs_list_note(struct zc_vfs_source *s, uint32_t names);

/* tree.c: the listings of several directories at a time. */
/* Asks for d, whose `listing` is set, together with its neighbours. False: it is to be asked for
 * alone. wide: a whole page, from d on, whatever the last listings were like. */
bool vfs_tree_list(struct zc_vfs *v, struct vfs_dir *d, bool wide);

/*
 * order.c: the order in which names are shown. It is that of S3's keys, where a directory's name
 * ends with a '/': "a-b", "a.txt", "a/", "a0". All under d->lock.
 */
#define VFS_NO_PLACE UINT32_MAX
struct vfs_order {
    uint32_t refs, n, cap;
    uint32_t *places;       /* in the table; NULL: 0, 1, 2 ...; VFS_NO_PLACE: it is taken out */
    bool growing;           /* a listing still adds to it */
    bool sorted;            /* so far */
    int err;                /* what the listing ended with */
    struct zc_list waiters; /* struct vfs_wait: for more of it */
};
int vfs_name_order(const char *a, bool a_dir, const char *b, bool b_dir);
struct vfs_order *vfs_order_new(void);
void vfs_order_unref(struct vfs_order *o); /* may be NULL */
/* All that is there now, a reference; NULL without memory. */
struct vfs_order *vfs_order_all(struct vfs_dir *d);
/* The listing under way has come to this entry. 0 or -ENOMEM. */
int vfs_order_come(struct vfs_dir *d, uint32_t place);
/* ... and found that it is not to be shown: a directory of its name is. */
void vfs_order_strike(struct vfs_dir *d, uint32_t place);
/* The listing ends, with err for readers of d->coming. whole: that has all there is. old: what is
   missing in it is as it was before. Moves those who wait for more to `ready`. */
void vfs_order_end(struct vfs_dir *d, int err, bool whole, bool old, struct zc_list *ready);
static inline uint32_t vfs_order_place(const struct vfs_order *o, uint32_t at)
{
    return o->places ? o->places[at] : at;
}
/* Can the name at `at` be shown, or the end or an error be told? */
bool vfs_order_settled(const struct vfs_dir *d, const struct vfs_order *o, uint64_t at);

#endif
