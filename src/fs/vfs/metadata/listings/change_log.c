/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The change log of a directory: names that changed while a lookup or listing was in flight.
 *
 * The response may predate such a change, and would then bring back a removed file or lose a new
 * one. So changes are numbered, and each request remembers the last number at its start. For a name
 * that this node has changed since, the cached entry takes precedence. A name that another node has
 * changed since is invalidated as soon as the response is merged.
 *
 * Nothing is logged while no request is in flight.
 */
#include "fs/vfs/metadata/listings/change_log.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/listing_age.h"

#include <string.h>

struct vfs_changes {
    uint32_t last, n, cap;
    struct vfs_change {
        /* Hash of the name, or CHANGE_ALL for all names. A collision only causes one more query. */
        uint64_t hash;
        uint32_t number;
        bool elsewhere; /* made by another node, so the table does not reflect it */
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

static void change_add(struct vfs_dir *d, uint64_t hash, bool elsewhere)
{
    zc_assert_locked(&d->lock);
    vfs_bookmark_drop(d);
    if (!d->listing && !d->lookups_in_flight)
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
    c->of[c->n++] = (struct vfs_change){.hash = hash, .number = ++c->last, .elsewhere = elsewhere};
}

void vfs_changed(struct vfs_dir *d, const char *name)
{
    vfs_list_require_new(d);
    change_add(d, change_hash(name), false);
}

void vfs_changed_remotely(struct vfs_dir *d, const char *name)
{
    change_add(d, name ? change_hash(name) : CHANGE_ALL, true);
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

static bool change_since(const struct vfs_dir *d, const char *name, uint32_t asked, bool elsewhere)
{
    zc_assert_locked(&d->lock);
    const struct vfs_changes *c = d->changes;
    if (!c || c->last == asked)
        return false;
    uint64_t hash = change_hash(name);
    for (uint32_t i = c->n; i > 0 && c->of[i - 1].number > asked; i--) {
        const struct vfs_change *one = &c->of[i - 1];
        if (one->elsewhere == elsewhere && (one->hash == hash || one->hash == CHANGE_ALL))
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
    return change_since(d, name, asked, false);
}

bool vfs_changed_remotely_since(const struct vfs_dir *d, const char *name, uint32_t asked)
{
    return change_since(d, name, asked, true);
}

void vfs_changes_release(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    if (!d->listing && !d->lookups_in_flight)
        free(zc_steal_ptr(&d->changes));
}
