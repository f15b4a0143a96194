/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The readdir order. It is the same for every source, node and mount, because applications that
 * shard a data set by an unsorted listing must all see one order. It is S3's key order, so that
 * S3's pages can be returned as they arrive.
 *
 * An order is a list of indexes into the directory's table. It never changes for its readers: each
 * directory handle keeps a reference to the order that it was opened with, and a directory offset
 * is a position in that order. A table that was filled by one listing is already sorted, and its
 * order takes no memory.
 *
 * While a store that lists in order is sending pages, readers follow the order under construction
 * (d->partial_order). A file's name is withheld until no directory of the same name can follow,
 * since that would hide the file: "a/" comes after "a-b" and "a.txt".
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"

#include <errno.h>
#include <string.h>

int vfs_name_order(const char *a, bool a_dir, const char *b, bool b_dir)
{
    const unsigned char *x = (const unsigned char *)a, *y = (const unsigned char *)b;
    while (*x && *x == *y) {
        x++;
        y++;
    }
    int left = !*x && a_dir ? '/' : *x;
    int right = !*y && b_dir ? '/' : *y;
    return left - right;
}

static int order_compare(const struct vfs_dir *d, uint32_t a, uint32_t b)
{
    const struct vfs_entry *x = &d->entries[a], *y = &d->entries[b];
    return vfs_name_order(vfs_entry_text(d, x), x->flags & VFS_DIR, vfs_entry_text(d, y),
                          y->flags & VFS_DIR);
}

static int order_qsort(const void *a, const void *b, void *dir)
{
    return order_compare(dir, *(const uint32_t *)a, *(const uint32_t *)b);
}

struct vfs_order *vfs_order_new(void)
{
    struct vfs_order *o = calloc(1, sizeof(*o));
    if (!o)
        return NULL;
    o->refs = 1;
    o->sorted = true;
    zc_list_init(&o->waiters);
    return o;
}

void vfs_order_unref(struct vfs_order *o)
{
    if (!o || --o->refs)
        return;
    free(o->places);
    free(o);
}

/* Resizes the order's index array, and fills it with 0, 1, 2 and so on if the order was
 * implicit. */
static int order_make_explicit(struct vfs_order *o, uint32_t cap)
{
    uint32_t *places = realloc(o->places, cap * sizeof(*places));
    if (!places)
        return -ENOMEM;
    for (uint32_t i = 0; !o->places && i < o->n; i++)
        places[i] = i;
    o->places = places;
    o->cap = cap;
    return 0;
}

static int order_push(struct vfs_order *o, uint32_t place)
{
    if (!o->places && place == o->n) {
        o->n++;
        return 0;
    }
    if ((!o->places || o->n == o->cap) && order_make_explicit(o, o->n + o->n / 2 + 16) < 0)
        return -ENOMEM;
    o->places[o->n++] = place;
    return 0;
}

/* ------------------------------------------------------------------ the order of a whole table */

/* Returns the sorted indexes of the live entries that are not in o, and their number in *n. NULL
 * without memory. */
static uint32_t *order_missing(struct vfs_dir *d, const struct vfs_order *o, uint32_t *n)
{
    zc_autofree uint8_t *has = calloc(d->n / 8 + 1, 1);
    /* Sized for the worst case; most of it is usually never touched. */
    uint32_t *rest = has ? malloc(((size_t)d->n + 1) * sizeof(*rest)) : NULL;
    bool sorted = true;
    *n = 0;
    if (!rest)
        return NULL;
    for (uint32_t at = 0; o && at < o->n; at++) {
        uint32_t i = vfs_order_place(o, at);
        if (i != VFS_NO_INDEX)
            has[i / 8] |= (uint8_t)(1 << i % 8);
    }
    for (uint32_t i = 0; i < d->n; i++) {
        if (d->entries[i].flags & VFS_GONE || has[i / 8] & 1 << i % 8)
            continue;
        sorted = sorted && (*n == 0 || order_compare(d, rest[*n - 1], i) < 0);
        rest[(*n)++] = i;
    }
    if (!sorted)
        qsort_r(rest, *n, sizeof(*rest), order_qsort, d);
    return rest;
}

/* Builds a new order from the live entries of `old` and the entries that it lacks. */
static struct vfs_order *order_merge(struct vfs_dir *d, const struct vfs_order *old,
                                     vfs_order_keeps_fn *keeps)
{
    struct vfs_order *o = vfs_order_new();
    uint32_t n, k = 0;
    zc_autofree uint32_t *rest = o ? order_missing(d, old, &n) : NULL;
    int r = rest ? 0 : -ENOMEM;
    for (uint32_t at = 0; old && at < old->n && r == 0; at++) {
        uint32_t i = vfs_order_place(old, at);
        if (i == VFS_NO_INDEX || (d->entries[i].flags & VFS_GONE && !(keeps && keeps(d, i))))
            continue;
        while (k < n && r == 0 && order_compare(d, rest[k], i) < 0)
            r = order_push(o, rest[k++]);
        if (r == 0)
            r = order_push(o, i);
    }
    while (r == 0 && k < n)
        r = order_push(o, rest[k++]);
    if (r < 0) {
        vfs_order_unref(o);
        return NULL;
    }
    return o;
}

struct vfs_order *vfs_order_all(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    if (!d->order || d->disordered) {
        struct vfs_order *o = order_merge(d, d->order, NULL);
        if (!o)
            return NULL;
        vfs_order_unref(d->order);
        d->order = o;
        d->disordered = false;
    }
    d->order->refs++;
    return d->order;
}

struct vfs_order *vfs_order_extend(struct vfs_dir *d, const struct vfs_order *listed,
                                   vfs_order_keeps_fn *keeps)
{
    zc_assert_locked(&d->lock);
    return order_merge(d, listed, keeps);
}

/* ------------------------------------------------------------------ the order of a listing in
 * progress */

int vfs_order_append(struct vfs_dir *d, uint32_t place)
{
    zc_assert_locked(&d->lock);
    struct vfs_order *o = d->partial_order;
    if (!o || d->entries[place].flags & VFS_ORDERED)
        return 0;
    if (o->n && order_compare(d, vfs_order_place(o, o->n - 1), place) >= 0)
        o->sorted = false;
    int r = order_push(o, place);
    if (r == 0)
        d->entries[place].flags |= VFS_ORDERED;
    return r;
}

void vfs_order_remove(struct vfs_dir *d, uint32_t place)
{
    zc_assert_locked(&d->lock);
    struct vfs_order *o = d->partial_order;
    if (!o || !(d->entries[place].flags & VFS_ORDERED))
        return;
    uint32_t at = o->n - 1;
    while (vfs_order_place(o, at) != place)
        at--;
    if (at == o->n - 1)
        o->n--;
    else if (o->places || order_make_explicit(o, o->n + 16) == 0)
        o->places[at] = VFS_NO_INDEX;
}

/* Completes the order of a failed listing with the cached names that follow the last name
 * received. */
static int order_append_cached(struct vfs_dir *d, struct vfs_order *o)
{
    uint32_t n, last = o->n ? vfs_order_place(o, o->n - 1) : VFS_NO_INDEX;
    zc_autofree uint32_t *rest = order_missing(d, o, &n);
    int r = rest ? 0 : -ENOMEM;
    for (uint32_t k = 0; r == 0 && k < n; k++) {
        if (!o->sorted || last == VFS_NO_INDEX || order_compare(d, last, rest[k]) < 0)
            r = order_push(o, rest[k]);
    }
    return r;
}

void vfs_order_end(struct vfs_dir *d, int err, bool whole, bool old, struct zc_list *ready)
{
    zc_assert_locked(&d->lock);
    struct vfs_order *o = zc_steal_ptr(&d->partial_order);
    if (!o)
        return;
    if (!o->sorted) /* the store does not list in order, so later readers wait for whole listings */
        atomic_store(&d->src->in_order, false);
    if (old && o->refs > 1)
        err = order_append_cached(d, o);
    o->err = err;
    o->growing = false;
    zc_list_splice(ready, &o->waiters);
    if (whole && o->sorted && err == 0) {
        vfs_order_unref(d->order);
        d->order = o;
        d->disordered = false;
    } else {
        vfs_order_unref(o);
    }
}

bool vfs_order_may_hide(const struct vfs_dir *d, uint32_t place, const char *last)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[place];
    return !(e->flags & VFS_DIR) && strncmp(last, vfs_entry_text(d, e), e->name_len) == 0 &&
           (unsigned char)last[e->name_len] < '/';
}

bool vfs_order_is_ready(const struct vfs_dir *d, const struct vfs_order *o, uint64_t at)
{
    zc_assert_locked(&d->lock);
    if (!o->growing)
        return true;
    if (at >= o->n)
        return false;
    uint32_t i = vfs_order_place(o, (uint32_t)at);
    if (i == VFS_NO_INDEX || d->entries[i].flags & VFS_DIR || !o->sorted)
        return true;
    const struct vfs_entry *last = &d->entries[vfs_order_place(o, o->n - 1)];
    return !vfs_order_may_hide(d, i, vfs_entry_text(d, last));
}
