/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of backing files that are open through the kernel view.
 *
 * Evicting such a file would free no disk space, so the cache would exceed its size. The daemon sees
 * neither the open nor the close. It therefore probes each victim, and polls those that were open.
 */
#include "data/cache/cache_priv.h"

#include "base/buf.h"

#include <errno.h>
#include <fcntl.h>

#define POLL_MAX 1024 /* files per call of view_open_poll */

static bool open_is_idle(const struct slot *s)
{
    return !(s->flags & (SLOT_BUSY | SLOT_PINNED | SLOT_LEASE_IN_USE));
}

bool view_is_open(struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    struct slot *s = table_slot(&c->table, slot);
    if (!open_is_idle(s))
        return true;
    const struct victim v = cache_victim(c, slot);
    s->flags = (s->flags | SLOT_BUSY) & ~(uint32_t)SLOT_LEASED;
    pthread_mutex_unlock(&c->lock);
    if (v.lent) /* an unused passthrough registration keeps the file open too */
        cache_recall(c, v.borrower);
    int fd = store_file_open(c->store, v.id, O_RDONLY);
    bool is_open = fd >= 0 && cache_lock_exclusive(fd) == -EAGAIN;
    if (fd >= 0)
        close(fd);
    pthread_mutex_lock(&c->lock);
    cache_idle(c, s);
    return is_open;
}

bool view_open_protect(struct zc_cache *c, uint32_t slot)
{
    struct view_open *all = &c->view.open;
    struct slot *s = table_slot(&c->table, slot);
    if (!(s->flags & SLOT_VIEW_SHOWN) || !view_is_open(c, slot) ||
        !zc_grow(all->slots, all->cap, all->n + 1))
        return false;
    s->flags |= SLOT_VIEW_OPEN;
    all->slots[all->n++] = slot;
    return true;
}

/* Returns false for a listed slot whose object has been removed. */
static bool open_is_protected(const struct slot *s)
{
    return s->used && s->flags & SLOT_VIEW_OPEN;
}

void view_open_poll(struct zc_cache *c)
{
    struct view_open *all = &c->view.open;
    for (size_t left = ZC_MIN(all->n, (size_t)POLL_MAX); left && !c->handed_over; left--) {
        all->next %= all->n;
        uint32_t slot = all->slots[all->next];
        struct slot *s = table_slot(&c->table, slot);
        if (open_is_protected(s) && view_is_open(c, slot)) {
            all->next++;
        } else {
            s->flags &= ~(uint32_t)SLOT_VIEW_OPEN;
            all->slots[all->next] = all->slots[--all->n];
        }
    }
}

uint32_t view_open_victim(const struct zc_cache *c)
{
    const struct view_open *all = &c->view.open;
    uint64_t bytes = 0;
    uint32_t victim = SLOT_NONE;
    for (size_t i = 0; i < all->n; i++) {
        const struct slot *s = table_slot(&c->table, all->slots[i]);
        if (open_is_protected(s) && open_is_idle(s) && !s->retained) {
            bytes += s->bytes;
            victim = all->slots[i];
        }
    }
    return bytes > zc_cache_usable_bytes(c) / 2 ? victim : SLOT_NONE;
}
