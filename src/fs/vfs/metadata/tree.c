/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One request for many directories. A page of a listing has a thousand names, and a data set has
 * thousands of folders with some tens. Where the store lists trees, a directory that is to be
 * listed after some short ones is asked for together with its neighbours: one page of the tree
 * below their parent, which fills all that it holds to their ends. Who comes for one of them
 * meanwhile waits for this page. What it does not hold to its end is listed alone, if somebody
 * waits for it.
 *
 * Neighbours are taken in blocks of the parent's table, so that readers in random order do not ask
 * for overlapping pages. Pages grow from request to request, as read-ahead does: who looks at a few
 * folders pays for a few names.
 *
 * Each page also shows about how many keys lie below the parent. If they fit in a page, other
 * directories of the parent's depth are requested with all their descendants. A walk of a deep tree
 * thus moves up level by level until its pages are full.
 *
 * The requested directories log their changes while the page is in flight (change_log.c). Their
 * descendants are unknown until it arrives, so they are filled only if the source's change times
 * show nothing since the request.
 */
#include "backend/change_times.h"
#include "backend/shared_mtimes.h"
#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/listings/contradiction.h"
#include "fs/vfs/metadata/listings/listing_age.h"
#include "fs/vfs/metadata/times/dir_mtime.h"

#include <errno.h>
#include <string.h>

#define TREE_PAGE 1000u /* names; what S3 gives at a time */
#define TREE_AFTER 3u   /* short ones in a row before trees are asked for */
#define TREE_GROWTH 4u  /* doublings until a page is full */
/* Names that are believed for a shorter time would be asked for in vain. */
#define TREE_TTL_NS (10 * ZC_NS_PER_S)

struct tree {
    struct vfs_op op;
    struct zc_req req;
    struct zc_vfs *v;
    struct vfs_dir *parent; /* pinned */
    int64_t asked_ns;       /* the page shows all changes before this time */
    uint32_t n;
    struct tree_one {
        struct vfs_dir *d; /* pinned; its `listing` is ours */
        const char *path;  /* d->path at that time */
        size_t first, n;   /* its keys in the page */
    } dirs[];              /* in the order of the store */
};

static const struct zc_attr tree_dir = {.kind = ZC_KIND_DIR,
                                        .mode = ZC_ID_UNSET,
                                        .uid = ZC_ID_UNSET,
                                        .gid = ZC_ID_UNSET,
                                        .version = ""};

static const char *tree_name(const struct tree_one *one)
{
    const char *slash = strrchr(one->path, '/');
    return slash ? slash + 1 : one->path;
}

/* Returns the source's estimate for directories as deep as `path`. */
static _Atomic uint32_t *tree_estimate(struct zc_vfs_source *s, const char *path)
{
    size_t depth = *path != '\0';
    for (; *path; path++)
        depth += *path == '/';
    return &s->subtree_keys[depth % ZC_ARRAY_SIZE(s->subtree_keys)];
}

/* Stops the requests for whole subtrees, after a page whose descendants may be outdated. */
static void tree_forget(struct tree *t)
{
    atomic_store(tree_estimate(t->op.src, t->dirs[0].path), 0);
    atomic_store(tree_estimate(t->op.src, t->req.path), 0);
}

/* ------------------------------------------------------------------ the page comes */

/* Where an entry of the tree lies: before (< 0), in (0) or behind a directory of this name. */
static int tree_side(const struct zc_entry *e, const char *name, size_t len)
{
    size_t own = strnlen(e->name, len);
    int r = memcmp(e->name, name, own);
    if (r)
        return r;
    unsigned char next = (unsigned char)e->name[own];
    if (!next && e->attr.kind == ZC_KIND_DIR)
        next = '/';
    return next - (own < len ? (unsigned char)name[own] : '/');
}

/* Is it that directory, or below it? */
static bool tree_below(const struct zc_entry *e, const char *path, size_t len)
{
    return strncmp(e->name, path, len) == 0 &&
           (e->name[len] == '/' || (!e->name[len] && e->attr.kind == ZC_KIND_DIR));
}

/* What is known of a directory that is to be listed: nothing, some names, all there were once. */
enum { TREE_NONE = 1, TREE_SOME = 2, TREE_ALL = 4 };

/* Takes it for this request, pinned, if it is one of these, and nobody else lists or renames it. */
static struct vfs_dir *tree_claim(struct zc_vfs *v, struct vfs_dir *parent, uint32_t index,
                                  unsigned which, const char **path)
{
    struct vfs_dir *d = vfs_dir_of_node(v, vfs_node(parent->id, index));
    if (!d)
        return NULL;
    *path = d->path;
    bool stays = d->parent_index == index && !vfs_dir_is_locked(v, d);
    uint64_t contradiction = vfs_contradiction_last(v, d);
    pthread_mutex_lock(&d->lock);
    unsigned known = d->state == VFS_LISTED ? TREE_ALL : d->n ? TREE_SOME : TREE_NONE;
    bool due = !vfs_dir_fresh(v, d) || vfs_dir_expires_soon(v, d) ||
               vfs_listing_is_outdated(v, d, contradiction);
    bool free = stays && !d->listing && due && d->live <= VFS_SHORT_DIR && (which & known) != 0;
    if (free) {
        vfs_bookmark_drop(d);
        d->listing = true;
        d->list_log_position = vfs_changes_now(d);
        d->contradiction.before_listing = atomic_load(&v->contradictions);
        d->wanted = d->torn = false;
    }
    pthread_mutex_unlock(&d->lock);
    if (free)
        return d;
    vfs_dir_unpin(v, d);
    return NULL;
}

/* Returns the cluster's time of the key at `path` below d, or 0. */
static int64_t tree_shared_time(const struct vfs_dir *d, const char *path, const struct zc_attr *a)
{
    struct zc_shared_mtimes *table = d->src->cfg.mtimes;
    int64_t ns = 0;
    if (zc_shared_mtimes_is_empty(table))
        return 0;
    if (a->kind == ZC_KIND_DIR)
        ns = zc_shared_mtimes_find_dir(table,
                                       zc_shared_mtimes_dir_key(d->src->identity, d->path, path));
    else
        zc_shared_mtimes_find(table, zc_shared_mtimes_key(d->src->identity, d->path, path), a, &ns);
    return ns;
}

/* Returns the time of a subdirectory of d that has these entries; see dir_mtime.c. Their names
 * begin with `skip` bytes for d's path, and `len` bytes for the subdirectory's name.
 *
 * The store's time of a marker one level down dates a mkdir, so it counts like that of a file. The
 * cluster's time of that directory does not, because it follows the changes inside. The
 * subdirectory's own marker comes last, because a rename writes a new one. */
static int64_t tree_time(const struct vfs_dir *d, const struct zc_entry *e, size_t n, size_t skip,
                         size_t len)
{
    int64_t names_ns = 0, below_ns = 0, own_ns = 0;
    for (size_t i = 0; i < n; i++) {
        const char *path = e[i].name + skip;
        int64_t shared_ns = tree_shared_time(d, path, &e[i].attr);
        int64_t ns = shared_ns ? shared_ns : e[i].attr.mtime_ns;
        if (!path[len])
            own_ns = ZC_MAX(own_ns, ns);
        else if (strchr(path + len + 1, '/') || (shared_ns && e[i].attr.kind == ZC_KIND_DIR))
            below_ns = ZC_MAX(below_ns, ns);
        else
            names_ns = ZC_MAX(names_ns, ns);
    }
    if (names_ns)
        return names_ns;
    return below_ns ? below_ns : own_ns;
}

static bool tree_leave(struct vfs_dir *d, int err);

/* Claims the subdirectory at `index` of d for a page that has arrived. Returns NULL if it needs no
 * listing, or if the page may be older than its table. A subdirectory without a complete listing
 * qualifies only if it has no entries. */
static struct vfs_dir *tree_claim_descendant(struct tree *t, struct vfs_dir *d, uint32_t index)
{
    const char *path;
    struct vfs_dir *below = tree_claim(t->v, d, index, TREE_NONE | TREE_ALL, &path);
    if (!below)
        return NULL;
    /* The check follows the claim, from which on changes are logged. It covers all of d, because a
     * rename that gives the name to another directory counts as a change of d. */
    pthread_mutex_lock(&below->lock);
    int64_t changed_ns = zc_change_times_last(d->src->cfg.changes, d->src->identity, d->path);
    bool current = ZC_MAX(changed_ns, below->looked_up_ns) < t->asked_ns;
    pthread_mutex_unlock(&below->lock);
    if (current)
        return below;
    tree_forget(t);
    if (tree_leave(below, -EAGAIN))
        vfs_list_single(t->v, below, VFS_BIG_DIR);
    vfs_dir_unpin(t->v, below);
    return NULL;
}

/* Returns true if the store may lack changes that this mount has made in the subdirectories of d.
 * Pending work keeps its directory in memory. */
static bool tree_has_pending_work(struct tree *t, const struct vfs_dir *d)
{
    bool pending = d->src->cfg.writable && atomic_load(&d->children) > 0 &&
                   vfs_has_pending_work(t->v, d->src, d->path);
    if (pending)
        tree_forget(t);
    return pending;
}

/* The entries below d, whose own paths are `skip` bytes long, are all there are. Directories first:
   they hide files of their name. With `descends`, d's subdirectories are filled too. */
static void tree_fill(struct tree *t, struct vfs_dir *d, const struct zc_entry *e, size_t n,
                      size_t skip, bool descends)
{
    struct zc_vfs *v = t->v;
    uint32_t index;
    int64_t marker_ns = 0;
    int err = 0;
    pthread_mutex_lock(&d->lock);
    d->list_asked_ns = t->asked_ns;
    vfs_list_note_page(d, t->req.result.listed_ns);
    pthread_mutex_unlock(&d->lock);
    for (size_t i = 0, next; i < n && err == 0; i = next) {
        const char *name = e[i].name + skip;
        next = i + 1;
        if (strlen(e[i].name) < skip) { /* d itself */
            marker_ns = ZC_MAX(marker_ns, e[i].attr.mtime_ns);
            continue;
        }
        size_t len = strcspn(name, "/");
        if (!name[len] && e[i].attr.kind == ZC_KIND_FILE)
            continue;
        char dir[256];
        memcpy(dir, name, len);
        dir[len] = '\0';
        while (next < n && tree_below(&e[next], e[i].name, skip + len))
            next++;
        pthread_mutex_lock(&d->lock);
        err = vfs_dir_merge_response(v, d, d->list_log_position, dir, &tree_dir, &index);
        if (err == 0)
            vfs_entry_update_dir_mtime(d, index, tree_time(d, e + i, next - i, skip, len),
                                       VFS_TIME_FILES);
        pthread_mutex_unlock(&d->lock);
        struct vfs_dir *below = err == 0 && descends ? tree_claim_descendant(t, d, index) : NULL;
        err = ZC_MIN(err, 0);
        if (below) {
            tree_fill(t, below, e + i, next - i, skip + len + 1, true);
            vfs_dir_unpin(v, below);
        }
    }
    pthread_mutex_lock(&d->lock);
    d->marker_ns = marker_ns;
    for (size_t i = 0; i < n && err == 0; i++) {
        if (e[i].attr.kind == ZC_KIND_FILE && !strchr(e[i].name + skip, '/'))
            err = ZC_MIN(vfs_dir_merge_response(v, d, d->list_log_position, e[i].name + skip,
                                                &e[i].attr, &index),
                         0);
    }
    pthread_mutex_unlock(&d->lock);
    vfs_list_end(v, d, err, "");
}

/* The page has not all of d. Is somebody waiting for that? */
static bool tree_leave(struct vfs_dir *d, int err)
{
    struct zc_list ready = ZC_LIST_INIT(ready);
    pthread_mutex_lock(&d->lock);
    zc_list_each_safe (struct vfs_wait, wait, &d->waiters, link) {
        if (err == 0 && wait->tree) {
            zc_list_del(&wait->link);
            zc_list_push_back(&ready, &wait->link);
        }
    }
    bool asked = !zc_list_empty(&d->waiters);
    vfs_dir_clear_seen(d);
    if (asked) { /* the caller lists d by itself, so the listing begins only now */
        d->list_asked_ns = zc_now_ns();
        d->list_log_position = vfs_changes_now(d);
    } else {
        vfs_list_finish(d);
    }
    pthread_mutex_unlock(&d->lock);
    if (!asked)
        vfs_list_next(d->src->v, d);
    vfs_list_wake(&ready, 0);
    return asked;
}

static void tree_end(struct tree *t)
{
    for (uint32_t i = 0; i < t->n; i++)
        vfs_dir_unpin(t->v, t->dirs[i].d);
    vfs_dir_unpin(t->v, t->parent);
    vfs_op_end(t->v, &t->op);
    free(t);
}

/* The store has answered, and each directory can still be asked for alone. */
static bool tree_refused(int err)
{
    return err == -ENOTSUP || err == -EACCES || err == -EIO || err == -ENOENT;
}

/* Finds the keys of each directory in the page. */
static void tree_locate(struct tree *t)
{
    const struct zc_entry *e = t->req.result.entries;
    size_t n = t->req.result.n, at = 0, first = 0;
    for (uint32_t i = 0; i < t->n; i++) {
        const char *name = tree_name(&t->dirs[i]);
        size_t len = strlen(name);
        /* One that was deleted, which somebody still has, and its successor. */
        if (i && strcmp(name, tree_name(&t->dirs[i - 1])) == 0)
            at = first;
        while (at < n && tree_side(&e[at], name, len) < 0)
            at++;
        for (first = at; at < n && tree_side(&e[at], name, len) == 0; at++) {
        }
        t->dirs[i].first = first;
        t->dirs[i].n = at - first;
    }
}

/* Returns true if the page has all keys of a directory. One without any key is listed by itself,
 * not taken to be empty: SeaweedFS sorts each directory separately, and so skips the one at `from`.
 */
static bool tree_is_whole(const struct tree *t, const struct tree_one *one)
{
    return one->n && (one->first + one->n < t->req.result.n || !t->req.result.next_token);
}

/* Updates the source's estimates from a page. Returns false if it has no whole directory. */
static bool tree_learn(struct tree *t)
{
    struct zc_vfs_source *s = t->op.src;
    size_t whole = 0, keys = 0;
    for (uint32_t i = 0; i < t->n; i++) {
        if (tree_is_whole(t, &t->dirs[i])) {
            whole++;
            keys += t->dirs[i].n;
        }
    }
    vfs_list_record_size(
        s, (uint32_t)(whole ? keys / whole : ZC_MAX(t->req.result.n, VFS_SHORT_DIR + 1)));
    if (whole == 0)
        return false;
    pthread_mutex_lock(&t->parent->lock);
    size_t below = t->parent->state == VFS_LISTED ? keys * t->parent->live / whole : 0;
    pthread_mutex_unlock(&t->parent->lock);
    atomic_store(tree_estimate(s, t->req.path), below < TREE_PAGE ? (uint32_t)below : 0);
    return true;
}

/* Fills one directory from the page, or gives it up. */
static void tree_end_one(struct tree *t, const struct tree_one *one, int err, bool all_in_vain)
{
    const struct zc_entry *e = one->n ? t->req.result.entries + one->first : nullptr;
    struct vfs_dir *d = one->d;
    size_t len = strlen(tree_name(one));
    /* After a rename the page has the directory's former name, or a part of its files. */
    bool in_vain = all_in_vain || vfs_response_is_obsolete(t->v, d, one->path);
    if (err == 0 && !in_vain) /* also of one that goes on behind the page */
        vfs_dir_set_mtime(t->v, d, tree_time(t->parent, e, one->n, 0, len), VFS_TIME_FILES);
    if (err == 0 && !in_vain && tree_is_whole(t, one)) {
        tree_fill(t, d, e, one->n, len + 1, !tree_has_pending_work(t, d));
    } else if (tree_leave(d, in_vain ? -EAGAIN : err)) {
        if (err == 0 || in_vain || tree_refused(err))
            vfs_list_single(t->v, d, VFS_BIG_DIR);
        else
            vfs_list_end(t->v, d, err, t->req.err.text);
    }
}

static void tree_page(struct zc_req *req, int err)
{
    struct tree *t = zc_container_of(req, struct tree, req);
    struct zc_vfs_source *s = t->op.src;
    bool all_in_vain = vfs_response_is_obsolete(t->v, t->parent, req->path);

    if (err == 0) {
        zc_stat_count(&t->v->stats.hidden, req->result.skipped);
    } else if (!all_in_vain && tree_refused(err)) {
        atomic_store(&s->no_trees, true);
        zc_info("%s: recursive listing failed (%s); listing each directory separately",
                s->cfg.be->url, req->err.text[0] ? req->err.text : strerror(-err));
    } else {
        atomic_store(&s->short_run, 0); /* the next ones are asked for alone: that may do better */
    }
    /* A walker that a whole directory wakes asks for more at once. By then, the estimates must be
     * current, and the directories beyond the page must be free for its request. */
    tree_locate(t);
    if (err != 0 || all_in_vain || !tree_learn(t))
        atomic_store(tree_estimate(s, t->dirs[0].path), 0);
    for (uint32_t i = 0; i < t->n; i++) {
        if (!tree_is_whole(t, &t->dirs[i]))
            tree_end_one(t, &t->dirs[i], err, all_in_vain);
    }
    for (uint32_t i = 0; i < t->n; i++) {
        if (tree_is_whole(t, &t->dirs[i]))
            tree_end_one(t, &t->dirs[i], err, all_in_vain);
    }
    tree_end(t);
}

/* ------------------------------------------------------------------ which ones to ask for */

static int tree_order(const void *a, const void *b)
{
    const char *x = tree_name(a), *y = tree_name(b);
    const struct zc_entry e = {.name = x, .attr.kind = ZC_KIND_DIR};
    return tree_side(&e, y, strlen(y));
}

/* Claims directories of the parent's table beside index `at`, up to one that needs no listing. */
static void tree_neighbours(struct tree *t, uint32_t at, uint32_t end, uint32_t step,
                            unsigned which)
{
    while (at != end) {
        at += step;
        pthread_mutex_lock(&t->parent->lock);
        bool there = at < t->parent->n;
        unsigned flags = there ? t->parent->entries[at].flags & (VFS_DIR | VFS_GONE) : 0;
        pthread_mutex_unlock(&t->parent->lock);
        if (there && flags != VFS_DIR)
            continue;
        const char *path = NULL;
        struct vfs_dir *d = there ? tree_claim(t->v, t->parent, at, which, &path) : NULL;
        if (!d)
            return;
        t->dirs[t->n++] = (struct tree_one){.d = d, .path = path};
    }
}

bool vfs_tree_list(struct zc_vfs *v, struct vfs_dir *d, bool wide)
{
    struct zc_vfs_source *s = d->src;
    const char *path = d->path;
    uint32_t run = atomic_load(&s->short_run), subtree = atomic_load(tree_estimate(s, path));
    bool full_page = wide || subtree;
    if (atomic_load(&s->no_trees) || !*path || s->cfg.ttl_ns < TREE_TTL_NS ||
        (run < TREE_AFTER && !full_page))
        return false;
    unsigned max =
        full_page ? TREE_PAGE : TREE_PAGE >> (TREE_GROWTH - ZC_MIN(run - TREE_AFTER, TREE_GROWTH));
    uint32_t names = (subtree ? subtree : atomic_load(&s->dir_names)) + 1, span = max / names,
             first = wide ? d->parent_index : d->parent_index / ZC_MAX(span, 1u) * span;
    if ((span < 2 && !subtree) || vfs_dir_is_locked(v, d))
        return false;
    struct tree *t = calloc(1, sizeof(*t) + span * sizeof(t->dirs[0]));
    if (!t)
        return false;
    t->v = v;
    t->parent = vfs_dir_by_id(v, d->parent);
    if (!t->parent) { /* d was moved out of it at this moment */
        free(t);
        return false;
    }
    pthread_mutex_lock(&d->lock);
    bool is_short = d->live <= VFS_SHORT_DIR, again = d->state == VFS_LISTED;
    pthread_mutex_unlock(&d->lock);
    if (is_short) { /* with those that may wait for the store as long */
        unsigned which = again ? TREE_ALL : TREE_NONE | TREE_SOME;
        tree_neighbours(t, d->parent_index, first, -1u, which);
        tree_neighbours(t, d->parent_index, first + span - 1, 1, which);
    }
    if ((t->n == 0 && !(subtree && is_short)) || vfs_op_begin(v, &t->op, s, &t->req) < 0) {
        for (uint32_t i = 0; i < t->n; i++) {
            if (tree_leave(t->dirs[i].d, -EAGAIN))
                vfs_list_single(v, t->dirs[i].d, VFS_BIG_DIR);
            vfs_dir_unpin(v, t->dirs[i].d);
        }
        vfs_dir_unpin(v, t->parent);
        free(t);
        return false;
    }
    vfs_dir_pin(d);
    t->dirs[t->n++] = (struct tree_one){.d = d, .path = path};
    qsort(t->dirs, t->n, sizeof(t->dirs[0]), tree_order);
    zc_stat_count(&v->stats.listings, 1);
    zc_stat_count(&s->stats.listings, 1);
    t->req.op = ZC_OP_LIST;
    t->req.path = t->parent->path;
    t->req.from = tree_name(&t->dirs[0]);
    t->req.max = wide ? max : ZC_MIN(max, 2 * t->n * names); /* not all are of the same length */
    t->req.max_age_ns = vfs_list_max_age_ns(s);
    t->req.done = tree_page;
    t->asked_ns = zc_now_ns();
    if (again)
        t->req.deadline_ns = vfs_revalidate_deadline(s);
    zc_backend_submit(s->cfg.be, &t->req);
    return true;
}
