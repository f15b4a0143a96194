/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Listings: one at a time for each directory, page by page, merged into the table as they come.
 * Everybody who needs the listing waits in one queue; a lookup is answered as soon as its name has
 * come by, and sent off when the directory turns out big. Readers of a directory follow the pages
 * of a store that lists in order (readdir_order.c). A listing that was for lookups only, or whose readers
 * have closed the directory, ends there; what it brought is believed as names are that were asked
 * for alone. It leaves a bookmark, at which later lookups continue it (bookmark.c).
 *
 * When the store of a read-only source cannot be reached, a listing that is too old is better than
 * none: its files are pinned to versions, so what is read of them is right or ESTALE. All that is
 * known of the source then counts as fresh for some seconds, so that not each directory waits for
 * the store by itself.
 */
#include "backend/paging.h"
#include "base/log.h"
#include "fs/vfs/metadata/current/recent.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/invariants.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/times/dir_mtime.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/listings/key_ranges.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/listing_codec.h"
#include "fs/vfs/metadata/listings/listing_age.h"
#include "fs/vfs/metadata/staged/staged_table.h"

#include <errno.h>
#include <string.h>

/* A large directory is listed by key ranges after this many pages. The first splits cost about a
 * dozen extra requests, which is too large a share of a shorter listing. */
#define LISTING_SEQUENTIAL_PAGES 24u

struct listing {
    struct vfs_op op;
    struct vfs_name_lock hold;
    struct zc_req req;
    struct zc_vfs *v;
    struct vfs_dir *d; /* pinned */
    char *token;
    bool again;            /* the directory has been listed before */
    uint32_t come;         /* entries so far */
    uint32_t most;         /* of them, when nobody wants all */
    uint32_t pages;        /* since it began or was continued */
    bool continued;        /* its first pages are from before a bookmark */
    int64_t began_ns;      /* see struct vfs_list_position */
    vfs_relist_fn *relist; /* set if `continued` */
    struct zc_paging paging;
    struct vfs_ranges *ranges; /* supplies the further pages of a large directory, or NULL */
};

void vfs_list_wake(struct zc_list *ready, int err)
{
    zc_list_drain (struct vfs_wait, w, ready, link)
        w->done(w, err);
}

void vfs_list_next(struct zc_vfs *v, struct vfs_dir *d)
{
    struct zc_list next = ZC_LIST_INIT(next);
    pthread_mutex_lock(&d->lock);
    zc_list_splice(&next, &d->next_waiters);
    pthread_mutex_unlock(&d->lock);
    zc_list_drain (struct vfs_wait, w, &next, link)
        w->relist(v, d, w);
}

static void listing_free(struct listing *l)
{
    vfs_ranges_close(l->ranges);
    free(l->token);
    vfs_dir_unpin(l->v, l->d);
    vfs_op_end(l->v, &l->op);
    free(l);
}

/* "a" may be a directory as well, which comes after "a-1" and "a.b" and hides the file: what the
   listing that ends at `last` cannot tell is asked for alone. Under d->lock. */
static void listing_expire_doubtful(struct vfs_dir *d, const char *last)
{
    char name[256];
    size_t n = strnlen(last, sizeof(name) - 1);
    for (size_t k = 1; k <= n; k++) {
        if ((unsigned char)last[k] >= '/')
            continue;
        memcpy(name, last, k);
        name[k] = '\0';
        uint32_t i = vfs_dir_find(d, name);
        if (i == UINT32_MAX || d->entries[i].flags & VFS_DIR || vfs_entry_is_staged(&d->entries[i]))
            continue;
        d->entries[i].checked_s = 0; /* it stays, because no later page returns it again */
    }
}

void vfs_list_finish(struct vfs_dir *d)
{
    d->listing = false;
    d->list_age_ns = d->list_oldest_ns = 0;
    d->lookups = d->single_lookups = d->scan.names = 0;
    if (d->torn) /* what went by may lack names, and what was there before does */
        d->state = VFS_UNLISTED;
    vfs_changes_release(d);
}

/* Does it go no further? So it is when the directory is big or a new listing is needed, and nobody
 * waits or wants all of it.
 * last: the greatest name of the page. */
static bool listing_leave(struct listing *l, const char *last)
{
    struct vfs_dir *d = l->d;
    pthread_mutex_lock(&d->lock);
    bool read = d->partial_order && d->partial_order->refs > 1;
    bool leave = (l->come > l->most || !zc_list_empty(&d->next_waiters)) && !d->wanted && !read &&
                 zc_list_empty(&d->waiters);
    if (leave) {
        struct vfs_list_position at = {l->token, l->come, l->began_ns};
        listing_expire_doubtful(d, last);
        if (!d->torn && vfs_changes_now(d) == d->list_log_position)
            vfs_bookmark_set(d, l->req.path, &at);
        vfs_order_unref(zc_steal_ptr(&d->partial_order));
        vfs_list_finish(d);
        vfs_dir_clear_seen(d);
    }
    pthread_mutex_unlock(&d->lock);
    if (leave) {
        vfs_list_next(l->v, d);
        listing_free(l);
    }
    return leave;
}

/* Prefetch is the only waiter that a continued listing may serve. */
static bool wait_is_prefetch(const struct vfs_wait *w)
{
    return w->first && w->background;
}

static bool listing_needs_restart(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    zc_list_each (const struct vfs_wait, w, &d->waiters, link) {
        if (!wait_is_prefetch(w))
            return true;
    }
    return false;
}

/* relist: NULL unless the listing was continued. */
static void list_end(struct zc_vfs *v, struct vfs_dir *d, int err, const char *why,
                     vfs_relist_fn *relist)
{
    struct zc_list ready = ZC_LIST_INIT(ready), readers = ZC_LIST_INIT(readers);
    bool whole = false, old = false, continued = relist != NULL;

    pthread_mutex_lock(&d->lock);
    bool renewed = err == 0 || err == -ENOENT || err == -ENOTDIR;
    if (renewed) {
        /* An error: the directory is gone, and all its names with it. */
        vfs_staged_listed(v, d);
        whole = vfs_dir_sweep(v, d);
        vfs_dir_shrink(d);
        d->only_continued = continued && !vfs_dir_is_complete(d);
        d->state = VFS_LISTED;
        d->tried_index = true; /* which knows nothing newer */
        atomic_store(&d->src->unreachable_until_s, 0);
        atomic_store(&d->src->unreachable_count, 0);
        d->listed_s = continued ? 0 : vfs_list_time_s(v, d);
        d->listed_ns = d->list_asked_ns;
        d->contradiction.before_listed = d->contradiction.before_listing;
        err = 0;
    } else {
        vfs_dir_clear_seen(d);
    }
    bool unreachable =
        err < 0 && err != -EACCES && err != -ESHUTDOWN && err != -ECANCELED && err != -EUCLEAN;
    if (unreachable && vfs_serves_expired(d->src) &&
        (vfs_dir_is_complete(d) || (vfs_keeps_listing(d) && vfs_restore(v, d, true)))) {
        if (vfs_mark_unreachable(v, d->src))
            zc_warn("%s/%s: the listing could not be renewed (%s); serving expired metadata",
                    d->src->cfg.be->url, d->path, why[0] ? why : strerror(-err));
        err = 0;
        old = true;
    }
    vfs_list_finish(d);
    vfs_order_end(d, err, whole && d->state == VFS_LISTED, old, &readers);
    bool keep = renewed && !continued && d->state == VFS_LISTED;
    zc_list_splice(&ready, &d->waiters);
    vfs_dir_check_invariants(v, d);
    pthread_mutex_unlock(&d->lock);
    vfs_dir_use(v, d);
    if (renewed)
        vfs_dir_derive_mtime(v, d);
    if (keep) {
        vfs_watch_note(v, d, VFS_NAMES_LISTED);
        vfs_persist(v, d);
    }
    vfs_list_next(v, d);
    vfs_list_wake(&readers, 0);
    zc_list_drain (struct vfs_wait, w, &ready, link) {
        if (continued && (err < 0 || !wait_is_prefetch(w)))
            relist(v, d, w);
        else
            w->done(w, err);
    }
    if (vfs_cached_entries(v) > v->keep)
        vfs_trim_wake(v);
}

void vfs_list_end(struct zc_vfs *v, struct vfs_dir *d, int err, const char *why)
{
    list_end(v, d, err, why, NULL);
}

void vfs_list_record_size(struct zc_vfs_source *s, uint32_t names)
{
    if (names > VFS_SHORT_DIR) {
        atomic_store(&s->short_run, 0);
        return;
    }
    uint32_t run = atomic_fetch_add(&s->short_run, 1);
    atomic_store(&s->dir_names, run ? (3 * atomic_load(&s->dir_names) + names + 3) / 4 : names);
}

static void listing_end(struct listing *l, int err)
{
    if (err == 0)
        vfs_list_record_size(l->d->src, l->come);
    list_end(l->v, l->d, err, l->req.err.text, l->relist);
    listing_free(l);
}

static int listing_compare(const void *a, const void *b)
{
    const struct zc_entry *x = *(const struct zc_entry *const *)a,
                          *y = *(const struct zc_entry *const *)b;
    return vfs_name_order(x->name, x->attr.kind == ZC_KIND_DIR, y->name,
                          y->attr.kind == ZC_KIND_DIR);
}

/* Puts a page into the table, in the order in which names are shown: a table that is in that order
   needs no other. Returns the greatest name of the page in *last. */
static int listing_merge(struct listing *l, const struct zc_entry *entries, size_t n,
                         const char **last)
{
    struct vfs_dir *d = l->d;
    zc_autofree const struct zc_entry **sorted = malloc((n + 1) * sizeof(void *));
    uint32_t index;
    int r = sorted ? 0 : -ENOMEM;
    bool in_order = true;
    for (size_t i = 0; sorted && i < n; i++) {
        sorted[i] = &entries[i];
        in_order = in_order && (i == 0 || listing_compare(&sorted[i - 1], &sorted[i]) <= 0);
        if (strcmp(entries[i].name, *last) > 0)
            *last = entries[i].name;
    }
    if (!in_order)
        qsort(sorted, n, sizeof(void *), listing_compare);
    for (size_t i = 0; i < n && r == 0; i++) {
        r = vfs_dir_merge_response(l->v, d, d->list_log_position, sorted[i]->name, &sorted[i]->attr,
                                   &index);
        if (r == 0)
            r = vfs_order_append(d, index);
        else if (r == 1)
            r = 0;
    }
    return r;
}

/* Takes out those who need not wait for the rest: for a name that came by, for the first page, for
   more names than there were. A file's lookup keeps waiting while a directory of its name may follow
   `last`, the greatest name of the page. Under d->lock. */
static void listing_waiters(struct listing *l, const char *last, struct zc_list *ready,
                            struct zc_list *alone)
{
    struct vfs_dir *d = l->d;
    zc_list_each_safe (struct vfs_wait, w, &d->waiters, link) {
        uint32_t index = w->name ? vfs_dir_find(d, w->name) : UINT32_MAX;
        bool came = w->name ? index != UINT32_MAX && (d->entries[index].flags & VFS_SEEN)
                            : w->first && d->partial_order;
        if (came && w->name && !d->src->cfg.be->traits.directories)
            came = !vfs_order_may_hide(d, index, last);
        uint32_t most = w->brief ? VFS_LOOKUP_LISTS_DIR : VFS_BIG_DIR;
        if (came || (w->name && !w->patient && l->come > most)) {
            zc_list_del(&w->link);
            zc_list_push_back(came ? ready : alone, &w->link);
        }
    }
    if (d->partial_order)
        zc_list_splice(ready, &d->partial_order->waiters);
}

/* Asks for the first page, once the directory is not being renamed. */
static void listing_ask(struct vfs_name_lock *h)
{
    struct listing *l = zc_container_of(h, struct listing, hold);
    l->req.path = l->d->path;
    l->hold = (struct vfs_name_lock){
        .src = l->d->src, .path = l->req.path, .asks = true, .go = listing_ask};
    if (vfs_name_lock_wait(l->v, &l->hold))
        zc_backend_submit(l->d->src->cfg.be, &l->req);
}

/* Starts again from the first page. Those who read the names that came so far go on behind them. */
static void listing_again(struct listing *l)
{
    struct vfs_dir *d = l->d;
    pthread_mutex_lock(&d->lock);
    for (uint32_t i = 0; i < d->n; i++)
        d->entries[i].flags &= (uint8_t)~VFS_SEEN;
    pthread_mutex_unlock(&d->lock);
    free(zc_steal_ptr(&l->token));
    l->req.token = NULL;
    l->req.deadline_ns = l->again ? vfs_revalidate_deadline(d->src) : 0;
    l->come = l->pages = 0;
    l->paging = (struct zc_paging){0};
    vfs_ranges_close(zc_steal_ptr(&l->ranges));
    listing_ask(&l->hold);
}

/* Requests the page at l->token. in_order: all names so far arrived in readdir order. */
static void listing_next(struct listing *l, bool in_order)
{
    struct zc_vfs_source *src = l->d->src;
    if (++l->pages >= LISTING_SEQUENTIAL_PAGES && l->come > VFS_BIG_DIR && !l->ranges && in_order &&
        src->cfg.be->traits.trees) {
        l->ranges = vfs_ranges_new(l->v, src, l->req.path, l->token);
        /* The ranges read ahead as far as the directory cache holds, and a stop would discard
         * that. */
        if (l->come <= l->most)
            l->most = (uint32_t)ZC_MIN(ZC_MAX((uint64_t)l->most, l->v->keep), (uint64_t)UINT32_MAX);
    }
    if (l->ranges)
        vfs_ranges_next(l->ranges, &l->req);
    else
        zc_backend_submit(src->cfg.be, &l->req);
}

static int listing_check_progress(struct listing *l)
{
    const struct zc_result *page = &l->req.result;
    const char *last = page->n ? page->entries[page->n - 1].name : "";
    int r = zc_paging_advance(&l->paging, page->next_token, page->n, last, &l->req.err);
    if (r < 0)
        zc_warn("%s/%s: %s", l->d->src->cfg.be->url, l->req.path, l->req.err.text);
    return r;
}

static void listing_page(struct zc_req *req, int err)
{
    struct listing *l = zc_container_of(req, struct listing, req);
    struct zc_vfs *v = l->v;
    struct vfs_dir *d = l->d;
    struct zc_list ready = ZC_LIST_INIT(ready), alone = ZC_LIST_INIT(alone);
    const char *last = "", *next_token = req->result.next_token;

    bool obsolete = err != -ECANCELED && vfs_response_is_obsolete(v, d, req->path);
    /* The store may refuse a bookmark's old token, so an error does not make it unreachable. */
    if (l->continued && (err < 0 || obsolete)) {
        listing_end(l, -ECANCELED);
        return;
    }
    if (obsolete || err == -ERESTART) {
        listing_again(l);
        return;
    }
    if (err < 0) {
        listing_end(l, err);
        return;
    }
    zc_stat_count(&v->stats.hidden, req->result.skipped);
    pthread_mutex_lock(&d->lock);
    if (!l->token) {
        d->marker_ns = req->result.attr.mtime_ns;
        d->first_page_ns = zc_now_ns();
        vfs_recent_note_response(d->src, d->list_asked_ns);
    }
    vfs_list_note_page(d, req->result.listed_ns);
    if (!l->come)
        d->scan.first_page_s = vfs_list_time_s(v, d);
    d->scan.last_page_s = l->continued ? 0 : vfs_now_s(v);
    if (req->result.listed_ns)
        l->began_ns = ZC_MIN(l->began_ns, req->result.listed_ns - v->start_ns);
    err = listing_merge(l, req->result.entries, req->result.n, &last);
    l->come += (uint32_t)req->result.n;
    if (l->continued && next_token && listing_needs_restart(d))
        err = -ECANCELED; /* its further pages would only delay the new listing */
    if (err == 0 && next_token)
        listing_waiters(l, last, &ready, &alone);
    bool in_order = d->partial_order && d->partial_order->sorted;
    pthread_mutex_unlock(&d->lock);
    if (req->result.n || req->result.attr.mtime_ns)
        vfs_recent_note_key(v, d);
    vfs_list_wake(&ready, 0);
    vfs_list_wake(&alone, VFS_QUERY_SINGLE);
    if (err == 0 && next_token)
        err = listing_check_progress(l);
    if (err < 0 || !next_token) {
        listing_end(l, err);
        return;
    }
    char *token = strdup(next_token);
    if (!token || atomic_load(&v->ending)) {
        int r = token ? -ESHUTDOWN : -ENOMEM;
        free(token);
        listing_end(l, r);
        return;
    }
    free(l->token);
    l->token = token;
    l->req.token = token;
    l->req.max = 0;
    if (listing_leave(l, last))
        return;
    if (l->again) /* there may be hundreds of pages */
        l->req.deadline_ns = vfs_revalidate_deadline(d->src);
    listing_next(l, in_order);
}

void vfs_list_continue(struct zc_vfs *v, struct vfs_dir *d, uint32_t most,
                       struct vfs_list_position at, vfs_relist_fn *relist)
{
    struct listing *l = malloc(sizeof(*l));
    if (l) /* before a cancel can come */
        *l = (struct listing){.req = {.op = ZC_OP_LIST,
                                      .prio = ZC_PRIO_DEMAND,
                                      .awaited = &d->awaited,
                                      .token = at.token,
                                      .done = listing_page},
                              .v = v,
                              .d = d,
                              .token = at.token,
                              .come = at.entries,
                              .most = most,
                              .continued = at.token != NULL,
                              .relist = relist,
                              .began_ns = at.began_ns};
    int r = l ? vfs_op_begin(v, &l->op, d->src, &l->req) : -ENOMEM;
    if (r < 0) {
        free(l);
        free(at.token);
        vfs_list_end(v, d, vfs_dir_removed(d) ? -ECANCELED : r, "");
        return;
    }
    vfs_dir_pin(d);
    pthread_mutex_lock(&d->lock);
    l->again = vfs_dir_is_complete(d);
    if (!l->continued && atomic_load(&d->src->in_order) && (d->partial_order = vfs_order_new()))
        d->partial_order->growing = true;
    pthread_mutex_unlock(&d->lock);
    if (most < VFS_BIG_DIR) /* one more name shows that it is larger; a marker takes a place too */
        l->req.max = most + 2;
    l->req.max_age_ns = vfs_list_max_age_ns(d->src);
    l->req.deadline_ns = l->again ? vfs_revalidate_deadline(d->src) : 0;
    zc_stat_count(&v->stats.listings, 1);
    zc_stat_count(&d->src->stats.listings, 1);
    listing_ask(&l->hold);
}

void vfs_list_single(struct zc_vfs *v, struct vfs_dir *d, uint32_t most)
{
    vfs_list_continue(v, d, most, (struct vfs_list_position){.began_ns = zc_now_ns() - v->start_ns},
                      NULL);
}
