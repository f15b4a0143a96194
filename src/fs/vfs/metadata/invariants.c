/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants of a directory in memory. They are checked after each listing, single-name lookup,
 * namespace change and compaction, and before a handover. */
#include "fs/vfs/metadata/invariants.h"

#include "base/invariant.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/staged/staged_table.h"

#include <string.h>

/* A larger table is sampled, or filling a directory would take quadratic time. */
#define INVARIANTS_ENTRIES_MAX 128U

static void check_table(const struct vfs_dir *d)
{
    zc_invariant(d->live <= d->n && d->n <= d->cap && d->text_len <= d->text_cap,
                 "a directory's entries and text fit their allocations");
    zc_invariant(!d->n || (d->n < d->index_cap && !(d->index_cap & (d->index_cap - 1))),
                 "a directory's hash index has a power of two of slots, and a free one");
    zc_invariant(d->unmigrated <= d->n && !d->unmigrated == !d->old_index,
                 "the old hash index exists until its last entry has migrated");
    zc_invariant(d->grouped <= d->n && d->example <= d->n,
                 "the state of prefetch refers to existing entries");
}

static void check_listing(struct zc_vfs *v, const struct vfs_dir *d)
{
    zc_invariant(d->src || (d->state == VFS_LISTED && !d->listing),
                 "a synthetic directory is complete without a listing");
    zc_invariant(d->listing || zc_list_empty(&d->waiters),
                 "a directory with waiters has a listing in progress");
    zc_invariant(d->listing || (!d->partial_order && !d->list_age_ns && !d->list_oldest_ns),
                 "a listing leaves no partial order or age behind");
    zc_invariant(!d->listing || !d->bookmark, "a listing in progress has no bookmark");
    zc_invariant(!d->changes || d->listing || !zc_list_empty(&d->queries),
                 "the change log exists only while a request is in flight");
    zc_invariant(d->contradiction.before_listed <= d->contradiction.before_listing &&
                     d->contradiction.before_listing <= atomic_load(&v->contradictions),
                 "a listing covers only the contradictions before its start");
}

static void check_orders(const struct vfs_dir *d)
{
    const struct vfs_order *whole = d->order, *partial = d->partial_order;
    zc_invariant((!partial || partial->growing) && (!whole || !whole->growing),
                 "only the readdir order of the listing in progress grows");
    zc_invariant(!whole || d->disordered || whole->n >= d->live,
                 "a current readdir order has a position for each live entry");
}

static void check_entry(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    const struct vfs_entry *e = &d->entries[index];
    const char *name = vfs_entry_text(d, e);
    zc_invariant(name + e->name_len < d->text + d->text_len && strlen(name) == e->name_len,
                 "an entry's name lies in the directory's text, and has the recorded length");
    zc_invariant(!(e->flags & VFS_ORDERED) || d->partial_order,
                 "an entry is marked as ordered only while a listing builds an order");
    if (e->flags & VFS_GONE)
        return;
    zc_invariant(vfs_dir_find(d, name) == index,
                 "a name has one live entry, which the hash index finds");
    zc_invariant(!(e->flags & VFS_STALE) && e->checked_s != VFS_UNLINKED_S &&
                     e->checked_s != VFS_VANISHED_S,
                 "a live entry is not stale, unlinked or vanished");
    zc_invariant(!vfs_entry_is_staged(e) || vfs_staged_at(v, d, index),
                 "a staged entry has a staged file");
}

static void check_totals(const struct vfs_dir *d)
{
    uint32_t live = 0, names_sum = 0;
    for (uint32_t i = 0; i < d->n; i++) {
        if (d->entries[i].flags & VFS_GONE)
            continue;
        live++;
        names_sum += vfs_entry_name_summand(d, &d->entries[i]);
    }
    zc_invariant(live == d->live && names_sum == d->names_sum,
                 "a directory's count and sum of names are those of its live entries");
}

void vfs_dir_check_invariants(struct zc_vfs *v, struct vfs_dir *d)
{
    if (!zc_checks_invariants())
        return;
    zc_assert_locked(&d->lock);
    check_table(d);
    check_listing(v, d);
    check_orders(d);
    uint32_t stride = d->n / INVARIANTS_ENTRIES_MAX + 1;
    for (uint32_t age = 0; age < d->n; age += stride) /* always includes the newest entry */
        check_entry(v, d, d->n - 1 - age);
    if (stride == 1)
        check_totals(d);
}
