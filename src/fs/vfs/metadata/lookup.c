/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Name lookups. A valid listing answers at once: always for a name that it contains, and within the
 * negative TTL for a name that it lacks.
 *
 * Otherwise the first lookup in a directory queries the single name, if that is cheaper than a page
 * of a listing. The second lookup lists the directory, and so does the first one after a listing
 * has expired. In a directory that is known to be large, or that turns out to be large during its
 * listing, lookups always query single names. Once those have cost about as much as a listing, a
 * background listing is started or continued for later lookups.
 *
 * In a close-to-open source, an application's lookup needs a request that is sent after its call
 * began. A known file or directory is queried alone, and any other name is sought in a listing if the
 * directory is small. Only files that this mount is writing, scans (scan.h) and the directories of
 * recent.h are answered from the table.
 */
#include "backend/layers/layers.h"
#include "fs/vfs/metadata/current/recent.h"
#include "fs/vfs/metadata/current/scan.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/failed_lookups.h"
#include "fs/vfs/metadata/invariants.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/listings/contradiction.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"
#include "fs/vfs/metadata/remote_renames.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/listing_codec.h"
#include "fs/vfs/metadata/times/recorded_attrs.h"
#include "fs/vfs/metadata/staged/staged_table.h"
#include "fs/vfs/metadata/listings/listing_age.h"

#include <errno.h>
#include <string.h>

#define LOOKUP_MAX_QUERIES 3 /* maximum queries of a name that other nodes keep changing */

/* How long the kernel keeps a directory whose query has failed. */
#define LOOKUP_UNCONFIRMED_NS ZC_NS_PER_S

enum lookup_mode {
    LOOKUP_CACHED,    /* the table answers within the TTL */
    LOOKUP_CURRENT,   /* only a request that is sent after the call answers */
    LOOKUP_REVALIDATE /* likewise, and that request is a query of the name alone */
};

/* The directory's cached listing at the start of a lookup. */
struct lookup_baseline {
    bool listed; /* see vfs_listing_can_be_contradicted */
    bool fresh, has_name;
    uint32_t names_sum, edits;
};

struct lookup {
    struct vfs_op op;
    struct vfs_wait wait;
    struct vfs_name_lock hold;
    struct zc_req stat;
    struct zc_vfs *v;
    struct vfs_dir *d;    /* pinned */
    const char *dir_path; /* the value of d->path from which `path` was built */
    char *path;
    struct vfs_query query;
    struct lookup_baseline baseline;
    unsigned times;
    enum lookup_mode mode;
    pid_t thread;           /* see zc_vfs_lookup_current */
    bool notes_failure;     /* see failed_lookups.h */
    unsigned since_failure; /* the result of vfs_failed_lookup_take */
    int64_t began_ns;
    struct zc_timed_wait any_name, known_file; /* see zc_waits.close_to_open */
    bool listed;                               /* it has awaited a listing */
    bool listed_all;                           /* that listing was not given up for its size */
    bool link; /* the plain name is missing; now querying the name with the link suffix */
    zc_vfs_lookup_fn *fn;
    void *user;
    char version[ZC_VERSION_MAX + 1];
    char name[]; /* has space for VFS_LINK_SUFFIX */
};

enum lookup_strategy { LOOKUP_LIST, LOOKUP_SINGLE, LOOKUP_BOTH };
enum { LOOKUP_LINK = 1 }; /* result of lookup_merge, besides 0 and errors */

/* Chooses between a single-name query, a listing, or both. A single name costs two requests, and a
 * listing one per thousand names; about the cost of one listing is spent on single names before the
 * directory is listed. */
static enum lookup_strategy lookup_strategy(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    if (d->src->cfg.snapshot)
        return LOOKUP_LIST;
    if (d->src->cfg.ttl_ns == 0 || vfs_is_rename_target(d))
        return LOOKUP_SINGLE;
    bool big = d->live > VFS_BIG_DIR;
    if (d->listing)
        return big || d->torn ? LOOKUP_SINGLE : LOOKUP_LIST;
    if (d->state == VFS_UNLISTED && vfs_keeps_listing(d) && !d->tried_index)
        return LOOKUP_LIST; /* the cache index may have a persisted listing */
    if (!big && (d->state == VFS_LISTED ? !vfs_dir_fresh(v, d) : d->src->pages_cheap))
        return LOOKUP_LIST;
    if (d->single_lookups <= d->live / VFS_ENTRIES_PER_SINGLE_LOOKUP) {
        d->single_lookups++;
        return LOOKUP_SINGLE;
    }
    return big ? LOOKUP_BOTH : LOOKUP_LIST;
}

/* Returns how long the kernel may cache a negative entry. On a cluster node it must not cache any:
 * another node may create the name, and when it creates many, its notice names only the directory
 * (cluster/peer/notice/notice.h). */
static int64_t lookup_missing_ns(struct zc_vfs *v, const struct vfs_dir *d, uint32_t said_s)
{
    /* Nor in a writable source: a mkdir that loses against another machine must be able to stat the
       directory at once, and older kernels keep their negative entry after EEXIST. */
    if (v->cfg.part.mine || (d->src && d->src->cfg.writable) || vfs_is_close_to_open(d))
        return 0;
    return vfs_negative_ttl_ns(v, d, said_s);
}

/* Answers the lookup from the directory table. */
static int lookup_answer(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                         struct zc_node *node)
{
    zc_assert_locked(&d->lock);
    uint32_t i = vfs_dir_find_shown(d, name);
    if (i == UINT32_MAX) {
        *node = (struct zc_node){.valid_ns = lookup_missing_ns(v, d, d->listed_s)};
        return -ENOENT;
    }
    vfs_entry_ref_node(v, d, i, node);
    return 0;
}

/* Answers with a known directory although the store is unreachable, and returns true. After an error
 * the kernel would drop its entry, so that getcwd fails there and mounts on it are detached. A job
 * learns nothing from it, because the names inside need the store. */
static bool lookup_keeps_directory(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                                   struct zc_node *node)
{
    zc_assert_locked(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    if (i == UINT32_MAX || !(d->entries[i].flags & VFS_DIR) || vfs_serves_expired(d->src))
        return false;
    vfs_entry_ref_node(v, d, i, node);
    node->valid_ns = ZC_MIN(LOOKUP_UNCONFIRMED_NS, d->src->cfg.ttl_ns);
    return true;
}

/* Returns false for a success, a refusal, and the errors that end a request on this node. */
static bool lookup_is_outage(int err)
{
    return err < 0 && err != -ENOENT && err != -ENOTDIR && err != -EACCES && err != -ESHUTDOWN &&
           err != -ECANCELED && err != -EUCLEAN;
}

static void lookup_reply(struct lookup *l, int err, struct zc_node *node)
{
    pthread_mutex_lock(&l->d->lock);
    if (lookup_is_outage(err) && lookup_keeps_directory(l->v, l->d, l->name, node)) {
        vfs_mark_unreachable(l->v, l->d->src);
        err = 0;
    } else if (err == 0 && l->mode != LOOKUP_CACHED) {
        vfs_scan_unmark(l->d, vfs_dir_find(l->d, l->name), l->began_ns);
    }
    pthread_mutex_unlock(&l->d->lock);
    if (l->notes_failure && (lookup_is_outage(err) || (err == 0 && l->since_failure)))
        vfs_failed_lookup_note(l->v, (struct vfs_lookup_key){l->d, l->name, l->thread},
                               err ? 0 : l->since_failure);
    zc_wait_charge(&l->any_name, NULL);
    zc_wait_charge(&l->known_file, NULL);
    if (err == -ENOENT)
        err = vfs_rename_error(l->d, err);
    l->fn(l->user, vfs_dir_error(l->d, err), node);
    vfs_dir_unpin(l->v, l->d);
    vfs_op_end(l->v, &l->op);
    free(l->path);
    free(l);
}

static void lookup_single(struct lookup *l);

/* Handles a failed query. If the store is unreachable, the cached answer is used; `known` is the
 * index of the cached entry, or UINT32_MAX. */
static int lookup_failed(struct lookup *l, int err, uint32_t known, struct zc_node *node)
{
    zc_assert_locked(&l->d->lock);
    if (!lookup_is_outage(err) || !vfs_serves_expired(l->d->src) ||
        (known == UINT32_MAX && !vfs_dir_fresh(l->v, l->d)))
        return err;
    if (known != UINT32_MAX) {
        vfs_mark_unreachable(l->v, l->d->src);
        vfs_entry_ref_node(l->v, l->d, known, node);
    }
    node->valid_ns = ZC_NS_PER_S;
    return known == UINT32_MAX ? -ENOENT : 0;
}

/* Returns the result for a name that is missing under its current spelling. */
static int lookup_missing(const struct lookup *l)
{
    bool may_be_link = !l->link && strlen(l->name) + strlen(VFS_LINK_SUFFIX) < ZC_NAME_BYTES;
    return may_be_link ? LOOKUP_LINK : -ENOENT;
}

/* Merges the store's response into the table and fills *node. `old`: another node has changed the
 * name since the request was sent. Returns LOOKUP_LINK if the name is missing but may exist as a
 * symbolic link. */
static int lookup_merge(struct lookup *l, int err, bool old, struct zc_node *node)
{
    zc_assert_locked(&l->d->lock);
    struct zc_vfs *v = l->v;
    struct vfs_dir *d = l->d;
    if (err == 0 || err == -ENOENT)
        vfs_staged_revalidated(v, d, l->name, err ? "" : l->stat.result.attr.version,
                               l->query.asked_ns);
    uint32_t i = vfs_dir_find(d, l->name);
    bool retained = err == -ENOENT && i != UINT32_MAX && vfs_entry_is_retained(v, d, i);
    if (retained || vfs_changed_since(d, l->name, l->query.position) ||
        (i != UINT32_MAX && vfs_entry_is_staged(&d->entries[i]))) {
        err = lookup_answer(v, d, l->name, node);
        node->valid_ns = 0;
        return err;
    }
    if (err < 0 && err != -ENOENT && err != -ENOTDIR)
        return lookup_failed(l, err, i, node);
    if (vfs_query_is_overtaken(d, &l->query, i != UINT32_MAX && d->entries[i].flags & VFS_SEEN))
        return i == UINT32_MAX ? lookup_missing(l) : lookup_answer(v, d, l->name, node);
    if (err < 0) {
        node->valid_ns = old ? 0 : lookup_missing_ns(v, d, vfs_now_s(v));
        if (i != UINT32_MAX) {
            vfs_dir_mark_gone(v, d, i);
            vfs_list_require_new(d);
        }
        vfs_query_merged(d, &l->query, i != UINT32_MAX);
        return i == UINT32_MAX || l->mode == LOOKUP_CURRENT ? lookup_missing(l) : -ENOENT;
    }
    uint32_t entries = d->n;
    if ((err = vfs_dir_merge(v, d, l->name, &l->stat.result.attr, &i)) < 0)
        return err;
    vfs_query_merged(d, &l->query, d->n != entries);
    d->looked_up_ns = zc_now_ns();
    vfs_bookmark_confirm(d, i);
    if (!d->listing || vfs_query_precedes_listing(d, &l->query))
        d->entries[i].flags &= (uint8_t)~VFS_SEEN;
    if (old)
        d->entries[i].checked_s = 0;
    vfs_entry_ref_node(v, d, i, node);
    return 0;
}

/* Notes what a successful query proves about the directories on its path. */
static void lookup_note_key(struct lookup *l, const struct zc_node *node)
{
    struct vfs_dir *found = node->kind == ZC_KIND_DIR ? vfs_dir_of_node(l->v, node->id) : NULL;
    vfs_recent_note_response(l->d->src, l->query.asked_ns);
    vfs_recent_note_key(l->v, found ? found : l->d);
    if (found)
        vfs_dir_unpin(l->v, found);
}

/* Returns true if a listing is the cheapest request for a name that the table lacks. */
static bool lookup_prefers_listing(const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    return d->src->pages_cheap && d->live <= VFS_LOOKUP_LISTS_DIR;
}

static void lookup_stat_done(struct zc_req *req, int err)
{
    struct lookup *l = zc_container_of(req, struct lookup, stat);
    struct vfs_dir *d = l->d;
    struct zc_node node = {0};
    bool exists = err == 0;
    bool again = err != -ECANCELED && vfs_response_is_obsolete(l->v, d, l->dir_path);
    pthread_mutex_lock(&d->lock);
    bool old = vfs_changed_remotely_since(d, l->name, l->query.position);
    /* Query again after a remote change: an application that already knows of it may be waiting for
     * this lookup. */
    again = again || (old && ++l->times < LOOKUP_MAX_QUERIES);
    uint32_t names_sum = d->names_sum, entries = d->n;
    err = again ? 0 : lookup_merge(l, err, old, &node);
    bool differs = d->state == VFS_LISTED && d->names_sum != names_sum;
    bool added = d->n != entries; /* a new name or a new version */
    if ((differs || added) && vfs_listing_can_be_contradicted(d))
        vfs_contradiction_note(l->v, d);
    /* A listing finds a link of that name, and also the lock of a rename that is replacing d. It needs
     * neither the permission nor the key to read the file. */
    bool refused = err == -EACCES || (lookup_is_outage(err) && !zc_error_is_retryable(err));
    bool finds_link = !l->listed && err == LOOKUP_LINK && lookup_prefers_listing(d);
    bool lists = l->mode == LOOKUP_CURRENT && (refused ? !l->listed_all : finds_link);
    vfs_query_end(d, &l->query);
    vfs_dir_check_invariants(l->v, d);
    pthread_mutex_unlock(&d->lock);
    if (differs)
        vfs_watch_note(l->v, d, VFS_NAMES_LISTED);
    if (exists && !again && err == 0 && vfs_is_close_to_open(d))
        lookup_note_key(l, &node);
    if (lists) {
        l->wait.since_ns = zc_now_ns();
        l->wait.brief = !refused;
        l->wait.patient = refused;
        vfs_list(l->v, d, &l->wait);
        return;
    }
    if (err == LOOKUP_LINK) {
        l->link = true;
        l->stat.version = NULL;
        strcat(l->name, VFS_LINK_SUFFIX);
    }
    if (again || err == LOOKUP_LINK)
        lookup_single(l);
    else
        lookup_reply(l, err, &node);
}

static void lookup_unblocked(struct vfs_name_lock *h)
{
    lookup_single(zc_container_of(h, struct lookup, hold));
}

static void lookup_single(struct lookup *l)
{
    l->dir_path = l->d->path;
    l->hold = (struct vfs_name_lock){
        .src = l->d->src, .path = l->dir_path, .asks = true, .go = lookup_unblocked};
    if (!vfs_name_lock_wait(l->v, &l->hold))
        return;
    free(l->path);
    l->path = vfs_entry_path(l->d, l->name);
    if (!l->path) {
        lookup_reply(l, -ENOMEM, &(struct zc_node){0});
        return;
    }
    l->stat.path = l->path;
    pthread_mutex_lock(&l->d->lock);
    vfs_query_begin(l->d, &l->query, l->name);
    pthread_mutex_unlock(&l->d->lock);
    zc_backend_submit(l->d->src->cfg.be, &l->stat);
}

/* Returns true if the listing that a lookup has awaited contradicts the previous one. If that was
 * still valid, any name counts, because an application may poll several markers in turn. */
static bool lookup_contradicts_baseline(const struct lookup *l, bool has_name)
{
    zc_assert_locked(&l->d->lock);
    const struct lookup_baseline *was = &l->baseline;
    bool changed_remotely = l->d->names_sum != was->names_sum && l->d->edits == was->edits;
    return was->listed && (has_name != was->has_name || (was->fresh && changed_remotely));
}

static void lookup_listed(struct vfs_wait *w, int err)
{
    struct lookup *l = zc_container_of(w, struct lookup, wait);
    struct zc_node node = {0};
    l->listed = true;
    l->listed_all = err != VFS_QUERY_SINGLE;
    if (err == 0) {
        pthread_mutex_lock(&l->d->lock);
        bool has_name = vfs_dir_find_shown(l->d, l->name) != UINT32_MAX;
        if (lookup_contradicts_baseline(l, has_name))
            vfs_contradiction_note(l->v, l->d);
        if (vfs_dir_is_complete(l->d) || has_name)
            err = lookup_answer(l->v, l->d, l->name, &node);
        else
            err = VFS_QUERY_SINGLE; /* the listing was incomplete and lacks the name */
        pthread_mutex_unlock(&l->d->lock);
    }
    /* A user who may not list the directory may still be allowed to stat a name. */
    if (err == VFS_QUERY_SINGLE || err == -EACCES) {
        if (l->stat.deadline_ns)
            l->stat.deadline_ns = vfs_revalidate_deadline(l->d->src);
        lookup_single(l);
        return;
    }
    lookup_reply(l, err, &node);
}

/* Puts the cached version of a file into the request that revalidates it, so that the backend need
 * not also check for a directory of that name. */
static void lookup_expect(struct lookup *l)
{
    zc_assert_locked(&l->d->lock);
    uint32_t i = vfs_dir_find(l->d, l->name);
    const struct vfs_entry *e = i < l->d->n ? &l->d->entries[i] : NULL;
    if (!e || e->flags & VFS_DIR)
        return;
    if (!vfs_entry_is_staged(e))
        vfs_entry_version(l->d, e, l->version);
    else if (!zc_staged_stored_version(vfs_staged_at(l->v, l->d, i), l->version))
        return;
    l->stat.version = l->version;
}

/* Chooses the cheapest request for LOOKUP_CURRENT. `shown` is the name's entry, or UINT32_MAX. */
static enum lookup_strategy lookup_strategy_current(struct lookup *l, uint32_t shown)
{
    struct vfs_dir *d = l->d;
    zc_assert_locked(&d->lock);
    lookup_expect(l);
    if (vfs_charges_close_to_open(d)) {
        struct zc_waits *waits = zc_fetch_waits(l->v->fetch);
        zc_wait_charge(&l->any_name, &waits->close_to_open);
        if (shown != UINT32_MAX && !(d->entries[shown].flags & VFS_DIR))
            zc_wait_charge(&l->known_file, &waits->known_files);
    }
    l->wait.since_ns = l->began_ns;
    if (vfs_scan_needs_listing(d, shown, l->thread))
        return d->live > VFS_BIG_DIR ? LOOKUP_BOTH : LOOKUP_LIST;
    l->wait.brief = true;
    bool known = vfs_dir_find(d, l->name) != UINT32_MAX;
    return !known && lookup_prefers_listing(d) ? LOOKUP_LIST : LOOKUP_SINGLE;
}

/* Chooses the lookup's strategy and sends its request. */
static void lookup_start(void *user)
{
    struct lookup *l = user;
    struct zc_vfs *v = l->v;
    struct vfs_dir *d = l->d;
    pthread_mutex_lock(&d->lock);
    uint32_t i = vfs_dir_find_shown(d, l->name);
    l->baseline = (struct lookup_baseline){.listed = vfs_listing_can_be_contradicted(d),
                                           .fresh = vfs_dir_fresh(v, d),
                                           .has_name = i != UINT32_MAX,
                                           .names_sum = d->names_sum,
                                           .edits = d->edits};
    l->stat.deadline_ns = l->baseline.fresh ? vfs_revalidate_deadline(d->src) : 0;
    bool staged = l->mode != LOOKUP_REVALIDATE && i != UINT32_MAX &&
                  vfs_entry_is_staged(&d->entries[i]) && !vfs_staged_is_expired(v, d, l->name);
    /* A listing may have completed since the table was checked; vfs_list then answers at once. */
    enum lookup_strategy way = LOOKUP_SINGLE;
    struct zc_node node = {0};
    if (staged)
        vfs_entry_ref_node(v, d, i, &node);
    else if (l->mode == LOOKUP_REVALIDATE)
        lookup_expect(l);
    else if (l->mode == LOOKUP_CURRENT)
        way = lookup_strategy_current(l, i);
    else if (!d->listing && vfs_dir_can_answer(v, d, l->name))
        way = LOOKUP_LIST;
    else
        way = lookup_strategy(v, d);
    pthread_mutex_unlock(&d->lock);
    if (way == LOOKUP_BOTH)
        vfs_list_more(v, d);
    if (staged)
        lookup_reply(l, 0, &node);
    else if (way == LOOKUP_LIST)
        vfs_list(v, d, &l->wait);
    else
        lookup_single(l);
}

/* Starts a lookup that the table cannot answer. Returns 0 if fn will be called; the lookup then
 * owns the pin of d. */
static int lookup_query(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                        enum lookup_mode mode, pid_t thread, bool notes_failure,
                        zc_vfs_lookup_fn *fn, void *user)
{
    struct lookup *l = malloc(sizeof(*l) + strlen(name) + sizeof(VFS_LINK_SUFFIX));
    if (!l)
        return -ENOMEM;
    *l = (struct lookup){
        .wait = {.name = l->name, .done = lookup_listed},
        .stat = {.op = ZC_OP_STAT, .prio = ZC_PRIO_DEMAND, .done = lookup_stat_done},
        .v = v,
        .d = d,
        .mode = mode,
        .thread = thread,
        .notes_failure = notes_failure,
        .began_ns = zc_now_ns(),
        .fn = fn,
        .user = user};
    strcpy(l->name, name);
    int r = vfs_op_begin(v, &l->op, d->src, &l->stat);
    if (r < 0) {
        free(l);
        return r;
    }
    if (notes_failure)
        l->since_failure = vfs_failed_lookup_take(v, (struct vfs_lookup_key){d, name, thread});
    vfs_await_promotion(v, d, name, lookup_start, l);
    return 0;
}

/* Returns true if the next page of the directory's first listing may hide a file of this name. */
static bool lookup_may_be_hidden(struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    const struct vfs_order *o = d->partial_order;
    if (d->state == VFS_LISTED || !o || !o->n)
        return false;
    uint32_t i = vfs_dir_find(d, name), last = vfs_order_place(o, o->n - 1);
    return i != UINT32_MAX && last != VFS_NO_INDEX &&
           vfs_order_may_hide(d, i, vfs_entry_text(d, &d->entries[last]));
}

/* Returns true if the table can answer the lookup without any wait. */
static bool lookup_is_cached(struct zc_vfs *v, struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    uint32_t i = vfs_may_await_promotion(v, d) ? vfs_dir_find(d, name) : UINT32_MAX;
    if (i != UINT32_MAX && vfs_entry_is_staged(&d->entries[i]))
        return false;
    return vfs_dir_can_answer(v, d, name) && !lookup_may_be_hidden(d, name);
}

/* Returns true if the table may answer a LOOKUP_CURRENT. A scan skips symbolic links, because an open
 * does not confirm those on its way. */
static bool lookup_is_current(struct zc_vfs *v, struct vfs_dir *d, const char *name, pid_t thread)
{
    zc_assert_locked(&d->lock);
    uint32_t i = vfs_dir_find(d, name);
    if (i == UINT32_MAX)
        return false;
    if (vfs_entry_is_staged(&d->entries[i]))
        return lookup_is_cached(v, d, name) && !vfs_staged_is_expired(v, d, name);
    if (vfs_entry_is_retained(v, d, i)) /* no response would remove it */
        return true;
    return !lookup_may_be_hidden(d, name) && vfs_scan_answers(v, d, i, thread);
}

/* Returns the mode in which a lookup in d runs. */
static enum lookup_mode lookup_mode_in(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                                       enum lookup_mode mode)
{
    zc_assert_locked(&d->lock);
    if (!d->src || d->src->cfg.frozen)
        return LOOKUP_CACHED;
    if (mode == LOOKUP_REVALIDATE || (mode == LOOKUP_CURRENT && vfs_is_close_to_open(d)))
        return mode;
    return vfs_staged_is_expired(v, d, name) ? LOOKUP_REVALIDATE : LOOKUP_CACHED;
}

static bool lookup_needs_store(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                               enum lookup_mode mode, pid_t thread)
{
    switch (mode) {
    case LOOKUP_CACHED:
        return !lookup_is_cached(v, d, name);
    case LOOKUP_CURRENT:
        return !lookup_is_current(v, d, name, thread);
    case LOOKUP_REVALIDATE:
        break;
    }
    return true;
}

static void lookup_begin(struct zc_vfs *v, uint64_t parent, const char *name, enum lookup_mode mode,
                         pid_t thread, zc_vfs_lookup_fn *fn, void *user)
{
    struct zc_node node = {0};
    bool fits = strlen(name) < ZC_NAME_BYTES;
    struct vfs_dir *d = fits ? vfs_dir_of_node(v, parent) : NULL;
    zc_stat_count(&v->stats.lookups, 1);
    if (!d) {
        fn(user, fits ? vfs_not_dir(v, parent) : -ENAMETOOLONG, NULL);
        return;
    }
    vfs_dir_use(v, d);
    bool known = mode == LOOKUP_CURRENT && vfs_recent_knows_directory(v, d, name);
    bool notes_failure = mode == LOOKUP_CURRENT && d->src && d->src->cfg.writable;
    pthread_mutex_lock(&d->lock);
    d->lookups++;
    mode = lookup_mode_in(v, d, name, mode);
    int err = vfs_attrs_reserve(d->src, d->path, name) ? -ENOENT : vfs_dir_dead(d);
    bool asks = err == 0 && !known && lookup_needs_store(v, d, name, mode, thread);
    if (err == 0 && !asks)
        err = lookup_answer(v, d, name, &node);
    /* One directory of a path has waited for the store, and the others need not. */
    if (asks && mode != LOOKUP_REVALIDATE && vfs_is_unreachable(v, d->src))
        asks = !lookup_keeps_directory(v, d, name, &node);
    pthread_mutex_unlock(&d->lock);
    if (asks && (err = lookup_query(v, d, name, mode, thread, notes_failure, fn, user)) == 0)
        return;
    if (err == 0)
        vfs_root_limit(v, d, &node);
    fn(user, err, &node);
    vfs_dir_unpin(v, d);
}

void zc_vfs_lookup(struct zc_vfs *v, uint64_t parent, const char *name, zc_vfs_lookup_fn *fn,
                   void *user)
{
    lookup_begin(v, parent, name, LOOKUP_CACHED, VFS_NO_THREAD, fn, user);
}

void zc_vfs_revalidate(struct zc_vfs *v, uint64_t parent, const char *name, zc_vfs_lookup_fn *fn,
                       void *user)
{
    lookup_begin(v, parent, name, LOOKUP_REVALIDATE, VFS_NO_THREAD, fn, user);
}

void vfs_lookup_current(struct zc_vfs *v, uint64_t parent, const char *name, pid_t thread,
                        zc_vfs_lookup_fn *fn, void *user)
{
    lookup_begin(v, parent, name, LOOKUP_CURRENT, thread, fn, user);
}

void zc_vfs_forget_all(struct zc_vfs *v, uint64_t node, uint64_t n)
{
    struct vfs_dir *d;
    struct vfs_entry *e = vfs_entry_enter(v, node, &d);
    /* for a live entry, a lookup in flight may be adding a reference */
    if (e && e->flags & VFS_GONE) {
        e->flags &= (uint8_t)~VFS_KERNEL_REF;
        if (vfs_node(d->id, (uint32_t)(e - d->entries)) != node)
            vfs_moved_end(v, node);
    }
    if (e)
        vfs_dir_leave(v, d);
    zc_vfs_forget(v, node, n);
}

void zc_vfs_forget(struct zc_vfs *v, uint64_t node, uint64_t n)
{
    struct vfs_dir *d = node == ZC_NODE_ROOT ? NULL : vfs_dir_by_id(v, (uint32_t)(node >> 32));
    if (!d)
        return;
    if (atomic_fetch_sub(&d->krefs, n) == n)
        vfs_moved_forget(v, d);
    vfs_dir_unpin(v, d);
}
