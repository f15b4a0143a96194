/* SPDX-License-Identifier: Apache-2.0 */
/* The content index: a hash table of complete objects by content, their groups, and the charges of
 * the groups' members. content.h describes the design. */
#include "data/cache/dedup/internal.h"

#include "base/buf.h"

#include <string.h>

/* The pause between rounds. */
#define ROUND_NS (250 * ZC_NS_PER_MS)
#define LOAD_GROUPS_MAX 32 /* groups with one key that are told apart when a cache is opened */

/* ------------------------------------------------------------------ the hash table */

/* If memory is short, the head stays unlisted, and no further file joins its group. */
static void content_list(struct content_index *x, uint32_t slot)
{
    struct content_file *f = content_at(x, slot);
    f->listed = slot_map_add(&x->heads, f->key, slot) == 0;
}

static void content_unlist(struct content_index *x, uint32_t slot)
{
    struct content_file *f = content_at(x, slot);
    slot_map_remove(&x->heads, f->key, slot);
    f->listed = false;
}

/* Returns the next listed head with this key and size; see slot_map_next. */
static uint32_t content_next(const struct zc_cache *c, uint64_t key, uint64_t size,
                             uint32_t *cursor)
{
    uint32_t slot;
    do
        slot = slot_map_next(&c->content.heads, key, cursor);
    while (slot != SLOT_NONE && (content_at(&c->content, slot)->key != key ||
                                 table_slot(&c->table, slot)->size != size));
    return slot;
}

uint32_t content_find(const struct zc_cache *c, uint64_t key, uint64_t size)
{
    uint32_t cursor = 0;
    return content_next(c, key, size, &cursor);
}

/* ------------------------------------------------------------------ groups */

/* Returns how much less a member is charged than the head of its group. */
static uint64_t content_saving(const struct zc_cache *c, uint32_t slot)
{
    return cache_blocks(table_slot(&c->table, slot)->size) - CACHE_BLOCK;
}

static void content_charge(struct zc_cache *c, uint32_t slot, int64_t change)
{
    struct slot *s = table_slot(&c->table, slot);
    s->bytes += (uint64_t)change;
    if (s->flags & SLOT_PINNED)
        s->u.obj->committed += (uint64_t)change;
    zc_policy_resize(c->policy, slot, s->bytes);
}

static void content_start_group(struct content_index *x, uint32_t slot)
{
    content_at(x, slot)->state = CONTENT_HEAD;
    x->pending--;
    content_list(x, slot);
}

void content_make_head(struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    struct content_index *x = &c->content;
    uint32_t previous =
        content_find(c, content_at(x, slot)->key, table_slot(&c->table, slot)->size);
    if (previous != SLOT_NONE)
        content_unlist(x, previous);
    content_start_group(x, slot);
}

void content_join(struct zc_cache *c, uint32_t slot, uint32_t head)
{
    struct content_index *x = &c->content;
    struct content_file *f = content_at(x, slot);
    uint64_t saving = content_saving(c, slot);
    f->state = CONTENT_MEMBER;
    f->serial = content_at(x, head)->serial;
    f->prev = head;
    f->next = content_at(x, head)->next;
    content_at(x, f->next)->prev = slot;
    content_at(x, head)->next = slot;
    x->pending--;
    x->saved_bytes += saving;
    content_charge(c, slot, -(int64_t)saving);
    budget_give(c, saving);
}

bool content_is_shared(const struct zc_cache *c, uint32_t slot)
{
    const struct content_index *x = &c->content;
    return content_has_page(x, slot) && content_at(x, slot)->state != CONTENT_NONE &&
           content_at(x, slot)->next != slot;
}

static void content_leave_group(struct zc_cache *c, uint32_t slot)
{
    struct content_index *x = &c->content;
    const struct content_file *f = content_at(x, slot);
    uint64_t saving = content_saving(c, slot);
    content_at(x, f->prev)->next = f->next;
    content_at(x, f->next)->prev = f->prev;
    x->saved_bytes -= saving;
    if (f->state != CONTENT_HEAD)
        return;
    content_charge(c, slot, -(int64_t)saving);
    content_charge(c, f->next, (int64_t)saving);
    content_at(x, f->next)->state = CONTENT_HEAD;
    if (f->listed)
        content_list(x, f->next);
}

void content_remove(struct zc_cache *c, uint32_t slot)
{
    struct content_index *x = &c->content;
    if (!content_has_page(x, slot))
        return;
    struct content_file *f = content_at(x, slot);
    if (content_is_shared(c, slot))
        content_leave_group(c, slot);
    if (f->listed)
        content_unlist(x, slot);
    x->pending -= f->state == CONTENT_NEW || f->state == CONTENT_CANDIDATE;
    *f = (struct content_file){.queued = f->queued};
}

void content_distrust_group(struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    if (!content_is_shared(c, slot))
        return;
    for (uint32_t other = content_at(&c->content, slot)->next; other != slot;
         other = content_at(&c->content, other)->next) {
        struct slot *s = table_slot(&c->table, other);
        if (s->flags & (SLOT_PINNED | SLOT_BUSY | SLOT_UNVERIFIED))
            continue;
        s->flags = (s->flags & ~(uint32_t)SLOT_UNSEEN) | SLOT_UNVERIFIED;
        c->unverified++;
    }
}

/* ------------------------------------------------------------------ new objects */

void content_enqueue(struct zc_cache *c, uint32_t slot)
{
    struct content_index *x = &c->content;
    if (content_at(x, slot)->queued)
        return;
    if (!x->enabled || !zc_grow(x->queue.slots, x->queue.cap, x->queue.n + 1)) {
        content_remove(c, slot);
        return;
    }
    x->queue.slots[x->queue.n++] = slot;
    content_at(x, slot)->queued = true;
}

void content_schedule(struct zc_cache *c)
{
    zc_assert_locked(&c->lock);
    if (c->content.queue.n > 0 && !c->stop)
        zc_worker_post(&c->content.worker, &c->content.job, zc_now_ns() + ROUND_NS);
}

/* Allocates the page of `slot`. Returns false if memory is short. */
static bool content_add_page(struct content_index *x, uint32_t slot)
{
    for (; x->n_pages <= slot / TABLE_PAGE; x->n_pages++) {
        if (!zc_resize(x->pages, x->n_pages + 1))
            return false;
        x->pages[x->n_pages] = NULL;
    }
    struct content_file **page = &x->pages[slot / TABLE_PAGE];
    if (!*page)
        *page = calloc(TABLE_PAGE, sizeof(**page));
    return *page != NULL;
}

/* Returns false if the object is too small to save space, or if memory is short. */
static bool content_track(struct zc_cache *c, uint32_t slot, enum content_state state, uint64_t key)
{
    struct content_index *x = &c->content;
    if (table_slot(&c->table, slot)->size <= CACHE_BLOCK || !content_add_page(x, slot))
        return false;
    if (++x->serial == 0)
        x->serial = 1;
    *content_at(x, slot) = (struct content_file){.key = key,
                                                 .serial = x->serial,
                                                 .prev = slot,
                                                 .next = slot,
                                                 .state = state,
                                                 .queued = content_at(x, slot)->queued};
    x->pending++;
    return true;
}

void content_add(struct zc_cache *c, uint32_t slot, const char *source)
{
    zc_assert_locked(&c->lock);
    if (!c->content.enabled ||
        !content_track(c, slot, CONTENT_NEW, content_scope(source, strlen(source))))
        return;
    content_enqueue(c, slot);
    if (c->content.queue.n == 1)
        content_schedule(c);
}

/* Puts a kept object that has further links into the group of its inode, or starts that group.
 * Returns false if it has done neither. */
static bool content_restore_group(struct zc_cache *c, uint32_t slot)
{
    uint32_t cursor = 0;
    const struct slot *s = table_slot(&c->table, slot);
    struct stat own, other;
    if (store_file_stat(c->store, s->id, &own) < 0 || own.st_nlink == 1)
        return false;
    for (unsigned i = 0; i < LOAD_GROUPS_MAX; i++) {
        uint32_t head = content_next(c, content_at(&c->content, slot)->key, s->size, &cursor);
        if (head == SLOT_NONE) {
            content_start_group(&c->content, slot);
            return true;
        }
        if (store_file_stat(c->store, table_slot(&c->table, head)->id, &other) == 0 &&
            other.st_ino == own.st_ino) {
            content_join(c, slot, head);
            return true;
        }
    }
    return false;
}

void content_load(struct zc_cache *c, uint32_t slot, const struct index_object *o)
{
    if (!o->complete || !o->sums)
        return;
    uint64_t key =
        content_scope(o->source, o->source_len) ^ content_hash(o->size, o->sums, o->nchunks);
    if (!content_track(c, slot, CONTENT_CANDIDATE, key))
        return;
    const struct content_ref file = content_ref_of(c, slot);
    extents_add(c, &file, key, o->sums);
    uint32_t head = content_find(c, key, o->size);
    if (head == SLOT_NONE)
        content_start_group(&c->content, slot);
    else if (!content_restore_group(c, slot))
        content_enqueue(c, slot);
}

void content_clear(struct zc_cache *c)
{
    struct content_index *x = &c->content;
    while (x->n_pages)
        free(x->pages[--x->n_pages]);
    free(zc_steal_ptr(&x->pages));
    slot_map_clear(&x->heads);
    free(zc_steal_ptr(&x->extents));
    free(x->queue.slots);
    x->queue = (struct content_queue){0};
    x->saved_bytes = x->pending = 0;
}
