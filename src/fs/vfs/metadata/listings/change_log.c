/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The change log of a directory: names that changed while a lookup or listing was in flight.
 *
 * The response may predate such a change, and would then bring back a removed file or lose a new
 * one. So changes are numbered, and each request remembers the last number at its start. For a name
 * that this node has changed since, the cached entry takes precedence. A name that another node has
 * changed since is invalidated as soon as the response is merged.
 *
 * Responses also overtake each other. In a close-to-open source, the table takes each name from the
 * request that was sent last. A caller may then read the table at any time after its own response,
 * and finds what the store had when its call began, or later.
 *
 * Nothing is logged while no request is in flight.
 */
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/listing_age.h"

#include <string.h>

enum change_origin {
    CHANGE_LOCAL,
    CHANGE_REMOTE, /* made by another node, so the table does not reflect it */
    CHANGE_QUERIED /* found by a query that was sent after the listing in progress */
};

struct vfs_changes {
    uint32_t last, n, cap;
    struct vfs_change {
        /* Hash of the name, or CHANGE_ALL for all names. A collision only causes one more query. */
        uint64_t hash;
        uint32_t number;
        enum change_origin origin;
    } of[];
};
#define CHANGE_ALL 0

static uint64_t change_hash(const char *name)
{
    return zc_hash64(0, name, strlen(name));
}

static struct vfs_changes *changes_grow(struct vfs_changes *c)
{
    uint32_t cap = c ? c->cap * 2 : 4;
    struct vfs_changes *more = realloc(c, sizeof(*more) + cap * sizeof(more->of[0]));
    if (!more)
        return NULL;
    if (!c)
        more->last = more->n = 0;
    more->cap = cap;
    return more;
}

static void change_add(struct vfs_dir *d, uint64_t hash, enum change_origin origin)
{
    zc_assert_locked(&d->lock);
    vfs_bookmark_drop(d);
    if (!d->listing && zc_list_empty(&d->queries))
        return;
    if (!d->changes || d->changes->n == d->changes->cap) {
        struct vfs_changes *more = changes_grow(d->changes);
        if (!more) { /* without a log entry, the current listing must not count as complete */
            d->torn = true;
            return;
        }
        d->changes = more;
    }
    struct vfs_changes *c = d->changes;
    c->of[c->n++] = (struct vfs_change){.hash = hash, .number = ++c->last, .origin = origin};
}

void vfs_changed(struct vfs_dir *d, const char *name)
{
    vfs_list_require_new(d);
    change_add(d, change_hash(name), CHANGE_LOCAL);
}

void vfs_changed_remotely(struct vfs_dir *d, const char *name)
{
    change_add(d, name ? change_hash(name) : CHANGE_ALL, CHANGE_REMOTE);
}

void vfs_dir_mark_incomplete(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    d->state = VFS_UNLISTED;
    d->torn = d->torn || d->listing;
    vfs_bookmark_drop(d);
}

uint32_t vfs_changes_now(const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    return d->changes ? d->changes->last : 0;
}

static bool change_since(const struct vfs_dir *d, const char *name, uint32_t asked,
                         enum change_origin origin)
{
    zc_assert_locked(&d->lock);
    const struct vfs_changes *c = d->changes;
    if (!c || c->last == asked)
        return false;
    uint64_t hash = change_hash(name);
    for (uint32_t i = c->n; i > 0 && c->of[i - 1].number > asked; i--) {
        const struct vfs_change *one = &c->of[i - 1];
        if (one->origin == origin && (one->hash == hash || one->hash == CHANGE_ALL))
            return true;
    }
    return false;
}

bool vfs_changed_since(const struct vfs_dir *d, const char *name, uint32_t asked)
{
    for (const struct vfs_hidden_name *h = d->hidden; h; h = h->next) {
        if (strcmp(h->name, name) == 0)
            return true;
    }
    return change_since(d, name, asked, CHANGE_LOCAL);
}

bool vfs_changed_remotely_since(const struct vfs_dir *d, const char *name, uint32_t asked)
{
    return change_since(d, name, asked, CHANGE_REMOTE);
}

void vfs_query_begin(struct vfs_dir *d, struct vfs_query *q, const char *name)
{
    *q = (struct vfs_query){.name = name, .position = vfs_changes_now(d), .asked_ns = zc_now_ns()};
    zc_list_push_back(&d->queries, &q->link);
}

bool vfs_query_precedes_listing(const struct vfs_dir *d, const struct vfs_query *q)
{
    zc_assert_locked(&d->lock);
    return vfs_is_close_to_open(d) && d->listing && q->asked_ns < d->list_asked_ns;
}

bool vfs_query_is_overtaken(const struct vfs_dir *d, const struct vfs_query *q, bool seen)
{
    return q->overtaken || (vfs_is_close_to_open(d) && q->asked_ns < d->listed_ns) ||
           (seen && vfs_query_precedes_listing(d, q));
}

void vfs_query_merged(struct vfs_dir *d, const struct vfs_query *q, bool changed)
{
    zc_assert_locked(&d->lock);
    if (!vfs_is_close_to_open(d))
        return;
    zc_list_each (struct vfs_query, earlier, &d->queries, link) {
        if (earlier == q)
            break;
        earlier->overtaken = earlier->overtaken || strcmp(earlier->name, q->name) == 0;
    }
    if (changed && d->listing && !vfs_query_precedes_listing(d, q))
        change_add(d, change_hash(q->name), CHANGE_QUERIED);
}

void vfs_query_end(struct vfs_dir *d, struct vfs_query *q)
{
    zc_list_del(&q->link);
    vfs_changes_release(d);
}

bool vfs_queried_since(const struct vfs_dir *d, const char *name, uint32_t asked)
{
    return change_since(d, name, asked, CHANGE_QUERIED);
}

void vfs_changes_release(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    if (!d->listing && zc_list_empty(&d->queries))
        free(zc_steal_ptr(&d->changes));
}
