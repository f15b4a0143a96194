/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loading of a previous daemon's journal, after a handover or a crash.
 *
 * The journal stays unchanged after a handover, because the previous daemon continues with it if
 * this one fails to start. The leases start out unknown, so they are renewed before any grant.
 */
#include "fs/locks/internal.h"

#include <stdio.h>
#include <string.h>

static int restore_token(void *user, uint32_t slot, const struct journal_record *record,
                         const char *text)
{
    struct zc_locks *all = user;
    snprintf(all->secret, sizeof(all->secret), "%s", text ? text : "");
    return 0;
}

/* The locks of a source that could not be restored remain as local locks. */
static int restore_lease(void *user, uint32_t slot, const struct journal_record *record,
                         const char *text)
{
    struct zc_locks *all = user;
    struct zc_locks_source *source = name_lock_source(all, text);
    if (!source)
        return 0;
    struct path_lease *p = path_lease_new(all, source, text, slot);
    if (!p)
        return -ENOMEM;
    p->lost = record->flags & JOURNAL_LOST;
    return 0;
}

static struct path_lease *restored_lease(struct zc_locks *all, uint32_t slot)
{
    if (!slot)
        return NULL;
    zc_list_each (struct zc_locks_source, source, &all->sources, link) {
        zc_list_each (struct path_lease, p, &source->leases, link) {
            if (p->slot == slot)
                return p;
        }
    }
    return NULL;
}

static int restore_file(void *user, uint32_t slot, const struct journal_record *record,
                        const char *text)
{
    struct zc_locks *all = user;
    if (record->mode > ZC_LOCK_EXCLUSIVE)
        return -EBADMSG;
    struct open_file *f = open_file_new(all, record->file, record->inode);
    if (!f)
        return -ENOMEM;
    f->slot = slot;
    f->unlinked = record->flags & JOURNAL_UNLINKED;
    open_file_set_path(all, f, text ? strdup(text) : NULL);
    open_file_set_lock(all, f, record->mode, restored_lease(all, record->lease));
    return text && !f->path ? -ENOMEM : 0;
}

static int restore_waiter(void *user, uint32_t slot, const struct journal_record *record,
                          const char *text)
{
    struct zc_locks *all = user;
    const struct waiter w = {.request = record->request,
                             .slot = slot,
                             .file = open_file_find(all, record->file),
                             .mode = record->mode,
                             .lease = restored_lease(all, record->lease),
                             .lost_source = record->lease && !restored_lease(all, record->lease),
                             .blocks = record->flags & JOURNAL_BLOCKS,
                             .interrupted = record->flags & JOURNAL_INTERRUPTED};
    return w.file && record->mode <= ZC_LOCK_EXCLUSIVE ? waiter_add(all, &w) : -EBADMSG;
}

static int drop_waiter(void *user, uint32_t slot, const struct journal_record *record,
                       const char *text)
{
    journal_erase(user, slot);
    return 0;
}

int locks_restore(struct zc_locks *all, bool crashed)
{
    struct journal *j = &all->journal;
    int r = journal_each(j, JOURNAL_TOKEN, restore_token, all);
    if (r == 0 && !all->secret[0])
        r = -EBADMSG;
    if (r == 0)
        r = journal_each(j, JOURNAL_LEASE, restore_lease, all);
    if (r == 0)
        r = journal_each(j, JOURNAL_FILE, restore_file, all);
    if (r < 0)
        return r;
    if (crashed)
        return journal_each(j, JOURNAL_WAITER, drop_waiter, j);
    return journal_each(j, JOURNAL_WAITER, restore_waiter, all);
}
