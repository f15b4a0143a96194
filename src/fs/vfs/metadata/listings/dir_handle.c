/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory handles. A handle reads one readdir order from start to end, so an offset refers to the
 * same name from the first read until the handle is closed or rewound.
 *
 * An entry that was replaced since then is marked gone, and its successor is not in that order. The
 * successor is returned at the old entry's offset, so that each name appears once. If no successor
 * is known yet, the old entry is returned.
 */
#include "fs/vfs/metadata/current/scan.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"
#include "fs/vfs/metadata/times/dir_mtime.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/contradiction.h"

#include <errno.h>
#include <string.h>

struct zc_dirh {
    struct zc_vfs *v;
    struct vfs_dir *d;       /* pinned */
    struct vfs_order *order; /* a reference; under d->lock */
    uint32_t edits;          /* d->edits when that order was taken */
    uint64_t contradiction;  /* the last one before its opendir or rewinddir; under d->lock */
    bool current;            /* see zc_vfs_opendir_current */
    bool lacks_own;          /* the order lacks this mount's unfinished work; under d->lock */
    int64_t since_ns;        /* vfs_wait.since_ns of its opendir or rewinddir; under d->lock */
    struct vfs_scan scan;    /* under d->lock */
    _Atomic unsigned refs;
};

/* An opendir or rewinddir that waits for a valid listing. */
struct dirh_request {
    struct vfs_op op;
    struct vfs_wait wait;
    struct zc_dirh *dh; /* a reference */
    struct zc_timed_wait timed;
    bool opening, again;
    bool has_own; /* this mount has unfinished work in the directory */
    zc_vfs_opendir_fn *fn;
    void *user;
};

/* A readdir that waits for the next page of a listing in progress. */
struct dirh_more {
    struct vfs_wait wait;
    void (*fn)(void *user, int err);
    void *user;
};

static struct zc_dirh *dirh_new(struct zc_vfs *v, struct vfs_dir *d, bool current)
{
    struct zc_dirh *dh = malloc(sizeof(*dh));
    if (!dh)
        return NULL;
    *dh = (struct zc_dirh){.v = v, .d = d, .current = current, .refs = 1};
    zc_list_init(&dh->scan.link);
    return dh;
}

void zc_vfs_closedir(struct zc_dirh *dh)
{
    if (atomic_fetch_sub(&dh->refs, 1) != 1)
        return;
    pthread_mutex_lock(&dh->d->lock);
    vfs_order_unref(dh->order);
    zc_list_del(&dh->scan.link);
    pthread_mutex_unlock(&dh->d->lock);
    if (!dh->v->ending)
        vfs_watch_note(dh->v, dh->d, VFS_NAMES_CLOSED);
    vfs_dir_unpin(dh->v, dh->d);
    free(dh);
}

/* Returns true if the entry's version is out of date, and its successor is not known yet. */
static bool dirh_awaits_successor(struct vfs_dir *d, uint32_t place)
{
    const struct vfs_entry *e = &d->entries[place];
    return e->flags & VFS_STALE && vfs_dir_find(d, vfs_entry_text(d, e)) == UINT32_MAX;
}

/* The store's pages lack the names of this mount's unfinished work, so readdir then waits for the end
 * of the listing, and adds them from the table. Returns 0, -EAGAIN or -ENOMEM. */
static int dirh_add_own(struct zc_dirh *dh)
{
    zc_assert_locked(&dh->d->lock);
    if (!dh->lacks_own || dh->order->err)
        return 0;
    if (dh->order->growing)
        return -EAGAIN;
    struct vfs_order *o = vfs_order_extend(dh->d, dh->order, dirh_awaits_successor);
    if (!o)
        return -ENOMEM;
    vfs_order_unref(dh->order);
    dh->order = o;
    dh->lacks_own = false;
    return 0;
}

/* Saves or loads the handle's order for a handover. An order that a listing is still extending
 * cannot be saved (-EAGAIN). */
static void dirh_order(struct zc_dirh *dh, struct zc_state *s)
{
    struct vfs_order *o = s->loads ? vfs_order_new() : dh->order;
    if (!o || (!s->loads && o->growing)) {
        zc_state_fail(s, o ? -EAGAIN : -ENOMEM);
        return;
    }
    dh->order = o;
    uint32_t listed = o->n;
    ZC_STATE(s, "errno", o->err);
    ZC_STATE(s, "sorted", o->sorted);
    ZC_STATE(s, "length", o->n);
    o->places = zc_state_array(s, "order", o->places, sizeof(*o->places), &listed);
    if (!s->loads)
        return;
    bool valid = o->places ? listed == o->n : o->n <= dh->d->n;
    for (uint32_t i = 0; o->places && i < listed; i++)
        valid = valid && (o->places[i] < dh->d->n || o->places[i] == VFS_NO_INDEX);
    if (o->places)
        o->cap = listed + 1;
    if (!valid)
        zc_state_fail(s, -EBADMSG);
}

void zc_vfs_dirh_state(struct zc_vfs *v, struct zc_state *s, struct zc_dirh **of)
{
    struct zc_dirh *dh = s->loads ? dirh_new(v, NULL, true) : *of;
    uint32_t id = s->loads || !dh ? 0 : dh->d->id;
    ZC_STATE(s, "directory", id);
    if (s->loads && dh)
        dh->d = vfs_dir_by_id(v, id);
    if (!dh || !dh->d) {
        zc_state_fail(s, dh ? -EBADMSG : -ENOMEM);
        free(s->loads ? dh : NULL);
        return;
    }
    pthread_mutex_lock(&dh->d->lock);
    if (dirh_add_own(dh) == -ENOMEM)
        zc_state_fail(s, -ENOMEM);
    ZC_STATE(s, "edits", dh->edits);
    dirh_order(dh, s);
    pthread_mutex_unlock(&dh->d->lock);
    *of = dh;
}

/* Returns true if the table has all names, so that a reader need not wait for a background refresh.
 * Under d->lock. */
static bool dirh_is_cached(const struct zc_dirh *dh)
{
    zc_assert_locked(&dh->d->lock);
    if (dh->since_ns)
        return vfs_dir_is_complete(dh->d) && dh->d->listed_ns >= dh->since_ns;
    return vfs_dir_fresh(dh->v, dh->d) && !dh->d->torn &&
           !vfs_listing_is_outdated(dh->v, dh->d, dh->contradiction);
}

/* Points the handle at the directory's current order. Returns 0 or -ENOMEM, or, if `whole` is set,
 * -EAGAIN when the listing may lack a name. */
static int dirh_take(struct zc_dirh *dh, bool whole)
{
    zc_assert_locked(&dh->d->lock);
    struct vfs_dir *d = dh->d;
    bool complete = d->state == VFS_LISTED && !vfs_listing_is_outdated(dh->v, d, dh->contradiction);
    if (!d->partial_order && !complete && whole)
        return -EAGAIN;
    struct vfs_order *o = dirh_is_cached(dh) ? NULL : d->partial_order;
    if (o)
        o->refs++;
    else if (!(o = vfs_order_all(d)))
        return -ENOMEM;
    vfs_order_unref(dh->order);
    dh->order = o;
    dh->edits = d->edits;
    return 0;
}

static void dirh_listed(struct vfs_wait *w, int err)
{
    struct dirh_request *a = zc_container_of(w, struct dirh_request, wait);
    struct zc_dirh *dh = a->dh;
    struct zc_vfs *v = dh->v;
    if (err == 0) {
        pthread_mutex_lock(&dh->d->lock);
        err = dirh_take(dh, !a->again);
        dh->lacks_own = err == 0 && a->has_own && dh->order->growing;
        pthread_mutex_unlock(&dh->d->lock);
        if (err == -EAGAIN) {
            a->again = true;
            vfs_list(v, dh->d, w);
            return;
        }
    }
    if (err == 0)
        vfs_watch_note(v, dh->d, VFS_NAMES_READ);
    zc_wait_charge(&a->timed, NULL);
    err = vfs_dir_error(dh->d, err);
    if (a->opening)
        vfs_op_end(v, &a->op); /* before the callback, which may close the handle at once */
    a->fn(a->user, err, err == 0 ? dh : NULL);
    if (!a->opening || err < 0)
        zc_vfs_closedir(dh);
    if (!a->opening)
        vfs_op_end(v, &a->op);
    free(a);
}

static void dirh_list(void *user)
{
    struct dirh_request *a = user;
    struct zc_dirh *dh = a->dh;
    if (dh->current && vfs_is_close_to_open(dh->d)) {
        a->wait.since_ns = zc_now_ns();
        if (vfs_charges_close_to_open(dh->d))
            zc_wait_charge(&a->timed, &zc_fetch_waits(dh->v->fetch)->close_to_open);
    } else {
        a->wait.contradiction = vfs_contradiction_last(dh->v, dh->d);
        vfs_refresh_listed(dh->v, dh->d);
    }
    a->has_own = dh->d->src && dh->d->src->cfg.writable &&
                 vfs_has_pending_work(dh->v, dh->d->src, dh->d->path);
    pthread_mutex_lock(&dh->d->lock);
    dh->contradiction = a->wait.contradiction;
    dh->since_ns = a->wait.since_ns;
    bool refreshing = dh->d->listing && dirh_is_cached(dh);
    pthread_mutex_unlock(&dh->d->lock);
    if (refreshing)
        dirh_listed(&a->wait, 0);
    else
        vfs_list(dh->v, dh->d, &a->wait);
}

/* Waits for a valid listing and then calls fn. Consumes one reference to dh. */
static void dirh_request(struct zc_dirh *dh, bool opening, zc_vfs_opendir_fn *fn, void *user)
{
    struct dirh_request *a = calloc(1, sizeof(*a));
    int r = a ? vfs_op_begin(dh->v, &a->op, dh->d->src, NULL) : -ENOMEM;
    if (r < 0) {
        free(a);
        zc_vfs_closedir(dh);
        fn(user, r, NULL);
        return;
    }
    a->dh = dh;
    a->opening = opening;
    a->fn = fn;
    a->user = user;
    a->wait.first = true;
    a->wait.done = dirh_listed;
    vfs_await_promotion(dh->v, dh->d, NULL, dirh_list, a);
}

static void dirh_open(struct zc_vfs *v, uint64_t node, bool current, zc_vfs_opendir_fn *fn,
                      void *user)
{
    struct vfs_dir *d = vfs_dir_of_node(v, node);
    int dead = d ? vfs_dir_dead(d) : 0;
    struct zc_dirh *dh = d && !dead ? dirh_new(v, d, current) : NULL;
    if (!dh) {
        if (d)
            vfs_dir_unpin(v, d);
        int err = d ? -ENOMEM : vfs_not_dir(v, node);
        fn(user, dead ? dead : err, NULL);
        return;
    }
    vfs_dir_use(v, d);
    dirh_request(dh, true, fn, user);
}

void zc_vfs_opendir(struct zc_vfs *v, uint64_t node, zc_vfs_opendir_fn *fn, void *user)
{
    dirh_open(v, node, false, fn, user);
}

void zc_vfs_opendir_current(struct zc_vfs *v, uint64_t node, zc_vfs_opendir_fn *fn, void *user)
{
    dirh_open(v, node, true, fn, user);
}

void zc_vfs_dirh_set_reader(struct zc_dirh *dh, pid_t thread)
{
    if (!vfs_is_close_to_open(dh->d))
        return;
    pthread_mutex_lock(&dh->d->lock);
    dh->scan.thread = thread;
    if (zc_list_empty(&dh->scan.link))
        zc_list_push_back(&dh->d->scan.readers, &dh->scan.link);
    pthread_mutex_unlock(&dh->d->lock);
}

void zc_vfs_rewinddir(struct zc_dirh *dh, zc_vfs_opendir_fn *fn, void *user)
{
    atomic_fetch_add(&dh->refs, 1);
    dirh_request(dh, false, fn, user);
}

/* Returns the entry to report for an index in the order: the entry itself, its successor, or
 * VFS_NO_INDEX if it was deleted. */
static uint32_t dirh_shown(struct vfs_dir *d, uint32_t place)
{
    zc_assert_locked(&d->lock);
    if (place == VFS_NO_INDEX || !(d->entries[place].flags & VFS_GONE))
        return place;
    uint32_t successor = vfs_dir_find(d, vfs_entry_text(d, &d->entries[place]));
    if (successor != UINT32_MAX)
        return successor;
    return d->entries[place].flags & VFS_STALE ? place : VFS_NO_INDEX;
}

/* Refreshes the order at the first read. An application may have opened the directory long before,
 * and created names in it since. */
static void dirh_begin(struct zc_dirh *dh)
{
    zc_assert_locked(&dh->d->lock);
    struct vfs_dir *d = dh->d;
    const struct vfs_order *o = dh->order;
    if (dh->edits != d->edits && !o->growing && !o->err &&
        (!d->partial_order || dirh_is_cached(dh)) && d->state == VFS_LISTED)
        dirh_take(dh, true);
}

int zc_vfs_readdir(struct zc_dirh *dh, uint64_t at, bool ref, char name[ZC_NAME_BYTES],
                   struct zc_node *node)
{
    struct vfs_dir *d = dh->d;
    pthread_mutex_lock(&d->lock);
    int r = dirh_add_own(dh);
    if (at == 0)
        dirh_begin(dh);
    dh->scan.end = d->n;
    const struct vfs_order *o = dh->order;
    if (r == 0 && !vfs_order_is_ready(d, o, at))
        r = -EAGAIN;
    else if (r == 0)
        r = at < o->n ? 1 : vfs_dir_error(d, o->err);
    uint32_t i = r == 1 ? dirh_shown(d, vfs_order_place(o, (uint32_t)at)) : VFS_NO_INDEX;
    name[0] = '\0';
    if (i != VFS_NO_INDEX) {
        const struct vfs_entry *e = &d->entries[i];
        memcpy(name, vfs_entry_text(d, e), (size_t)e->name_len + 1);
        vfs_link_visible_name(d, e, name);
        (ref ? vfs_entry_ref_node : vfs_entry_node)(dh->v, d, i, node);
        if (e->flags & VFS_GONE || (e->flags & VFS_DIR && vfs_view_needs_lookup(dh->v, d, name)))
            node->valid_ns = 0;
    }
    pthread_mutex_unlock(&d->lock);
    if (name[0])
        vfs_root_limit(dh->v, d, node);
    return r;
}

int64_t zc_vfs_marker(struct zc_dirh *dh)
{
    pthread_mutex_lock(&dh->d->lock);
    int64_t ns = vfs_dir_is_implicit(dh->d) ? dh->d->marker_ns : -1;
    pthread_mutex_unlock(&dh->d->lock);
    return ns;
}

static void dirh_page_arrived(struct vfs_wait *w, int err)
{
    struct dirh_more *m = zc_container_of(w, struct dirh_more, wait);
    m->fn(m->user, err);
    free(m);
}

void zc_vfs_readdir_wait(struct zc_dirh *dh, uint64_t at, void (*fn)(void *user, int err),
                         void *user)
{
    struct dirh_more *m = calloc(1, sizeof(*m));
    if (!m) {
        fn(user, -ENOMEM);
        return;
    }
    m->wait.done = dirh_page_arrived;
    m->fn = fn;
    m->user = user;
    pthread_mutex_lock(&dh->d->lock);
    bool settled = dh->lacks_own ? !dh->order->growing : vfs_order_is_ready(dh->d, dh->order, at);
    if (!settled)
        zc_list_push_back(&dh->order->waiters, &m->wait.link);
    pthread_mutex_unlock(&dh->d->lock);
    if (settled)
        dirh_page_arrived(&m->wait, 0);
}
