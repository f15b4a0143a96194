/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The records of the kernel view's links, and the decision which objects have one.
 *
 * The daemon sees no use of a linked object, so the eviction policy takes such an object last. While
 * new data enters a full cache, the oldest links are removed at a proportional rate. An object that
 * is opened again gets its link back, and the others grow old in the policy.
 */
#include "data/cache/cache_priv.h"

#include "base/buf.h"
#include "base/path.h"
#include "data/cache/pins/retain.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define AGING_RATE 2 /* bytes that lose their link for each byte of new data */

struct view_link {
    struct view_link *next; /* several sources may show one object */
    char path[];
};

/* ------------------------------------------------------------------ records */

static struct view_link *links_of(const struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    return slot < c->view.n_slots ? c->view.links[slot] : NULL;
}

static void links_set(struct zc_cache *c, uint32_t slot, struct view_link *first)
{
    c->view.linked -= links_of(c, slot) != NULL;
    c->view.linked += first != NULL;
    c->view.links[slot] = first;
    if (zc_policy_knows(c->policy, slot))
        zc_policy_set_observed(c->policy, slot, !first);
}

static bool links_have(const struct zc_cache *c, uint32_t slot, const char *path)
{
    const struct view_link *l = links_of(c, slot);
    while (l && strcmp(l->path, path) != 0)
        l = l->next;
    return l != NULL;
}

int view_record(struct zc_cache *c, uint32_t slot, const char *path)
{
    struct cache_view *w = &c->view;
    size_t known = w->n_slots, size = strlen(path) + 1;
    if (links_have(c, slot, path))
        return 0;
    if (!zc_grow(w->links, w->n_slots, (size_t)slot + 1))
        return -ENOMEM;
    while (known < w->n_slots)
        w->links[known++] = NULL;
    struct view_link *l = malloc(sizeof(*l) + size);
    if (!l)
        return -ENOMEM;
    l->next = w->links[slot];
    memcpy(l->path, path, size);
    links_set(c, slot, l);
    table_slot(&c->table, slot)->flags |= SLOT_VIEW_SHOWN;
    return 0;
}

void view_forget(struct zc_cache *c, const char *path)
{
    struct cache_scan scan = {0};
    pthread_mutex_lock(&c->lock);
    for (uint32_t slot = 0; slot < c->view.n_slots && c->view.linked; slot++) {
        struct view_link *kept = NULL;
        for (struct view_link *l = links_of(c, slot), *next; l; l = next) {
            next = l->next;
            l->next = kept;
            if (!*path || zc_path_below(l->path, path))
                free(l);
            else
                kept = l;
        }
        links_set(c, slot, kept);
        cache_scan_step(c, &scan);
    }
    pthread_mutex_unlock(&c->lock);
}

void zc_cache_view_on_flush(struct zc_cache *c, zc_view_flush_fn *fn, void *user)
{
    pthread_mutex_lock(&c->lock);
    c->view.flush = fn;
    c->view.flush_user = user;
    pthread_mutex_unlock(&c->lock);
}

bool zc_cache_view_has(struct zc_cache *c, struct zc_objid id)
{
    pthread_mutex_lock(&c->lock);
    bool has = links_of(c, table_find(&c->table, id)) != NULL;
    pthread_mutex_unlock(&c->lock);
    return has;
}

/* ------------------------------------------------------------------ linking */

bool view_may_show(struct zc_cache *c, int fd)
{
    struct stat st;
    return (fstat(fd, &st) < 0 || !(store_is_thawed(&st) || store_is_frozen(&st))) &&
           faccessat(c->store->dirfd, ZC_VIEW_DIR, F_OK, 0) == 0;
}

/* Returns true if a complete object is likely to stay, so that a link pays off. */
static bool link_is_worthwhile(struct zc_cache *c, uint32_t slot, bool requested)
{
    bool full = zc_cache_under_pressure(c);
    if (!zc_policy_is_copy(c->policy, slot))
        return requested || !full || zc_policy_is_admitted(c->policy, slot);
    if (full)
        return false;
    /* A linked file is evicted whole, so this node would lose its own pieces with the others. A
     * second pass without eviction suggests that the data set fits. */
    struct slot *s = table_slot(&c->table, slot);
    bool second = s->flags & SLOT_VIEW_DEFERRED;
    s->flags |= SLOT_VIEW_DEFERRED;
    return requested || second || s->size <= zc_cache_piece_size(c);
}

/* Returns 0 if the object can be linked, or else the result of zc_cache_view_link. */
static int link_check(struct zc_cache *c, uint32_t slot, const struct zc_view_entry *e,
                      bool requested)
{
    if (slot == SLOT_NONE || c->handed_over)
        return -EPERM;
    if (links_have(c, slot, e->path))
        return -EEXIST;
    const struct slot *s = table_slot(&c->table, slot);
    if (s->flags & (SLOT_PINNED | SLOT_BUSY))
        return -EBUSY;
    if ((s->flags & (SLOT_COMPLETE | SLOT_UNVERIFIED | SLOT_RETIRED)) != SLOT_COMPLETE ||
        s->retained == RETAIN_SOME || !link_is_worthwhile(c, slot, requested))
        return -EPERM;
    /* The inode of deduplicated files cannot have the attributes of each name. A later mount
     * without privileges must be able to read the file, and view_may_show to recognize it. */
    if (content_is_shared(c, slot) || !(e->mode & S_IRUSR) ||
        ((e->mode | S_ISVTX) == STORE_FROZEN && c->has_peers && s->size > zc_cache_piece_size(c)))
        return -EPERM;
    if (!content_has_page(&c->content, slot))
        return 0;
    if (content_at(&c->content, slot)->state == CONTENT_NEW)
        return -EINPROGRESS;
    return content_at(&c->content, slot)->state == CONTENT_CANDIDATE ? -EBUSY : 0;
}

/* Links the file of an idle object. Drops the lock temporarily. */
static int link_file(struct zc_cache *c, uint32_t slot, const struct zc_view_entry *e)
{
    struct slot *s = table_slot(&c->table, slot);
    const struct slot before = *s;
    struct stat st;
    s->flags |= SLOT_BUSY;
    pthread_mutex_unlock(&c->lock);
    bool intact = store_file_stat(c->store, before.id, &st) == 0 && S_ISREG(st.st_mode) &&
                  (uint64_t)st.st_size == before.size &&
                  !(before.flags & SLOT_UNSEEN && cache_is_changed(c, &st));
    int r =
        intact && !view_inodes_has(c, st.st_ino) ? view_tree_link(c, before.id, &st, e) : -EPERM;
    pthread_mutex_lock(&c->lock);
    if (intact) /* the new ctime is no reason to verify the file */
        s->flags &= ~(uint32_t)SLOT_UNSEEN;
    if (r == 0 && (r = view_record(c, slot, e->path)) < 0) {
        pthread_mutex_unlock(&c->lock);
        view_tree_unlink(c, e->path);
        pthread_mutex_lock(&c->lock);
    }
    cache_idle(c, s);
    return r;
}

int zc_cache_view_link(struct zc_cache *c, struct zc_objid id, const struct zc_view_entry *e,
                       bool requested)
{
    pthread_mutex_lock(&c->lock);
    uint32_t slot = table_find(&c->table, id);
    int r = link_check(c, slot, e, requested);
    if (r == 0)
        r = link_file(c, slot, e);
    pthread_mutex_unlock(&c->lock);
    return r;
}

/* ------------------------------------------------------------------ unlinking */

static void links_remove(struct zc_cache *c, uint32_t slot, bool flush)
{
    pthread_mutex_lock(&c->lock);
    struct view_link *l = links_of(c, slot);
    if (l)
        links_set(c, slot, NULL);
    pthread_mutex_unlock(&c->lock);
    for (struct view_link *next; l; l = next) {
        int r = view_tree_unlink(c, l->path);
        if (r < 0)
            zc_cache_disk_error(c, r);
        else if (flush)
            c->view.flush(c->view.flush_user, l->path);
        next = l->next;
        free(l);
    }
}

void view_unlink(struct zc_cache *c, uint32_t slot)
{
    links_remove(c, slot, true);
}

void view_discard(struct zc_cache *c, uint32_t slot)
{
    struct stat st;
    pthread_mutex_lock(&c->lock);
    const struct slot s = *table_slot(&c->table, slot);
    pthread_mutex_unlock(&c->lock);
    if (!(s.flags & SLOT_VIEW_SHOWN))
        return;
    if (store_file_stat(c->store, s.id, &st) == 0)
        view_inodes_add(c, st.st_ino);
    view_unlink(c, slot);
}

void view_note_demand(struct zc_cache *c, uint32_t grows, uint64_t bytes)
{
    zc_assert_locked(&c->lock);
    if (c->view.linked && zc_cache_under_pressure(c) && !zc_policy_has_priority(c->policy, grows))
        c->view.aging_bytes += AGING_RATE * (int64_t)bytes;
}

/* Unlinks an object unless it is open, in which case evicting it would free no space. Returns true
 * if it has done so. Drops the lock temporarily. */
static bool links_age(struct zc_cache *c, uint32_t slot)
{
    struct slot *s = table_slot(&c->table, slot);
    if (view_is_open(c, slot))
        return false;
    s->flags |= SLOT_BUSY;
    pthread_mutex_unlock(&c->lock);
    links_remove(c, slot, false);
    pthread_mutex_lock(&c->lock);
    cache_idle(c, s);
    return true;
}

/* Lets the policy take a linked object for idle. If that is wrong, it costs one more download. */
static void links_postpone_aging(struct zc_cache *c, uint32_t slot)
{
    struct cache_view *w = &c->view;
    if (!zc_grow(w->aged.slots, w->aged.cap, w->aged.n + 1))
        return;
    w->aged.slots[w->aged.n++] = slot;
    zc_policy_set_observed(c->policy, slot, true);
}

/* Catches up on postponed aging. Returns the same as links_age. */
static bool links_age_postponed(struct zc_cache *c, const _Atomic bool *stop)
{
    bool unlinked = false;
    while (c->view.aged.n && !*stop && !c->handed_over) {
        uint32_t slot = c->view.aged.slots[--c->view.aged.n];
        if (links_of(c, slot) && links_age(c, slot))
            unlinked = true;
        else if (links_of(c, slot) && zc_policy_knows(c->policy, slot))
            zc_policy_set_observed(c->policy, slot, false);
    }
    return unlinked;
}

void zc_cache_view_age(struct zc_cache *c, bool may_unlink, const _Atomic bool *stop)
{
    pthread_mutex_lock(&c->lock);
    bool unlinked = may_unlink && links_age_postponed(c, stop);
    for (uint64_t n = c->view.linked; n && c->view.aging_bytes > 0 && !*stop; n--) {
        uint32_t slot = zc_policy_next_unobserved(c->policy);
        if (slot == SLOT_NONE || c->handed_over)
            break;
        c->view.aging_bytes -= (int64_t)table_slot(&c->table, slot)->bytes;
        if (may_unlink)
            unlinked = links_age(c, slot) || unlinked;
        else
            links_postpone_aging(c, slot);
    }
    c->view.aging_bytes = ZC_MIN(c->view.aging_bytes, (int64_t)0);
    pthread_mutex_unlock(&c->lock);
    if (unlinked)
        c->view.flush(c->view.flush_user, NULL);
}
