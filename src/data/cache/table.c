/* SPDX-License-Identifier: Apache-2.0 */
/* The table of resident objects. Object IDs are digests already, so their low half is the hash. */
#include "data/cache/table.h"

#include "base/buf.h"

#include <errno.h>

void table_init(struct table *t)
{
    *t = (struct table){.free = SLOT_NONE};
}

void table_free(struct table *t)
{
    for (uint32_t i = 0; i < t->npages; i++) {
        for (uint32_t j = 0; t->left[i] && j < TABLE_PAGE; j++)
            free(t->left[i][j]);
        free(t->left[i]);
        free(t->pages[i]);
    }
    free(t->left);
    free(t->pages);
    slot_map_clear(&t->by_id);
    *t = (struct table){0};
}

uint32_t table_find(const struct table *t, struct zc_objid id)
{
    uint32_t cursor = 0, slot;
    do
        slot = slot_map_next(&t->by_id, id.id.lo, &cursor);
    while (slot != SLOT_NONE && !zc_digest_eq(table_slot(t, slot)->id.id, id.id));
    return slot;
}

static int table_add_page(struct table *t)
{
    if (!zc_resize(t->pages, t->npages + 1) || !zc_resize(t->left, t->npages + 1))
        return -ENOMEM;
    t->left[t->npages] = NULL;
    t->pages[t->npages] = calloc(TABLE_PAGE, sizeof(struct slot));
    if (!t->pages[t->npages])
        return -ENOMEM;
    t->npages++;
    return 0;
}

int table_add(struct table *t, struct zc_objid id, uint32_t *slot)
{
    uint32_t n = t->free == SLOT_NONE ? t->top : t->free;
    if (t->count >= UINT32_MAX / 2)
        return -ENOSPC;
    if ((n == t->npages * TABLE_PAGE && table_add_page(t) < 0) ||
        slot_map_add(&t->by_id, id.id.lo, n) < 0)
        return -ENOMEM;
    if (n == t->top)
        t->top++;
    else
        t->free = table_slot(t, n)->u.next;
    *table_slot(t, n) = (struct slot){.id = id, .used = 1};
    t->count++;
    *slot = n;
    return 0;
}

struct left *table_partial_chunks(const struct table *t, uint32_t slot)
{
    struct left **page = t->left[slot / TABLE_PAGE];
    return page ? page[slot % TABLE_PAGE] : NULL;
}

int table_set_partial_chunks(struct table *t, uint32_t slot, struct left *l)
{
    struct left ***page = &t->left[slot / TABLE_PAGE];
    t->saved_blocks_stale |= (table_slot(t, slot)->flags & SLOT_BLOCKS_SAVED) != 0;
    if (!*page && l)
        *page = calloc(TABLE_PAGE, sizeof(**page));
    if (!*page)
        return l ? -ENOMEM : 0;
    struct left **at = &(*page)[slot % TABLE_PAGE];
    t->n_partial_chunks += (l ? l->n : 0) - (*at ? (*at)->n : 0);
    free(*at);
    *at = l;
    return 0;
}

void table_remove(struct table *t, uint32_t slot)
{
    table_set_partial_chunks(t, slot, NULL);
    slot_map_remove(&t->by_id, table_slot(t, slot)->id.id.lo, slot);
    *table_slot(t, slot) = (struct slot){.u.next = t->free};
    t->free = slot;
    t->count--;
}

void table_rename(struct table *t, uint32_t slot, struct zc_objid id)
{
    t->saved_blocks_stale |= (table_slot(t, slot)->flags & SLOT_BLOCKS_SAVED) != 0;
    slot_map_remove(&t->by_id, table_slot(t, slot)->id.id.lo, slot);
    table_slot(t, slot)->id = id;
    slot_map_add(&t->by_id, id.id.lo, slot);
}
