/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The journal's file. It is a sequence of groups: one page of records, then one page for the text of
 * each. The file is sparse, so a lock without a text costs only its record. The kernel interrupts
 * a write only between pages.
 */
#include "fs/locks/journal.h"

#include "base/buf.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#define GROUP_SLOTS (JOURNAL_TEXT_BYTES / sizeof(struct journal_record))
#define GROUP_BYTES ((1 + GROUP_SLOTS) * JOURNAL_TEXT_BYTES)

_Static_assert(sizeof(struct journal_record) == 32, "shared between releases");

static off_t record_offset(uint32_t slot)
{
    return (off_t)(slot / GROUP_SLOTS * GROUP_BYTES +
                   slot % GROUP_SLOTS * sizeof(struct journal_record));
}

static off_t text_offset(uint32_t slot)
{
    return (off_t)(slot / GROUP_SLOTS * GROUP_BYTES +
                   (1 + slot % GROUP_SLOTS) * JOURNAL_TEXT_BYTES);
}

static int journal_put(const struct journal *j, const void *p, size_t n, off_t offset)
{
    ssize_t written = pwrite(j->fd, p, n, offset);
    if (written < 0)
        return -errno;
    return (size_t)written == n ? 0 : -ENOSPC;
}

/* Without memory, the slot is merely not used again. */
static void journal_recycle(struct journal *j, uint32_t slot)
{
    if (zc_grow(j->free, j->free_cap, j->n_free + 1))
        j->free[j->n_free++] = slot;
}

int journal_write(struct journal *j, uint32_t *slot, const struct journal_record *record,
                  const char *text)
{
    if (text && strlen(text) >= JOURNAL_TEXT_BYTES)
        return -ENAMETOOLONG;
    uint32_t at = *slot;
    if (!at)
        at = j->n_free ? j->free[--j->n_free] : ++j->used;
    int r = text ? journal_put(j, text, strlen(text) + 1, text_offset(at)) : 0;
    if (r == 0)
        r = journal_put(j, record, sizeof(*record), record_offset(at));
    if (r == 0)
        *slot = at;
    else if (!*slot)
        journal_recycle(j, at);
    return r;
}

void journal_erase(struct journal *j, uint32_t slot)
{
    const struct journal_record none = {0};
    if (!slot)
        return;
    int r = journal_put(j, &none, sizeof(none), record_offset(slot));
    if (r < 0)
        zc_warn("cannot record an unlock, so a restart may bring the lock back: %s", strerror(-r));
    journal_recycle(j, slot);
}

static int journal_visit(struct journal *j, uint32_t slot, const struct journal_record *record,
                         journal_fn *fn, void *user)
{
    char text[JOURNAL_TEXT_BYTES] = "";
    if (!(record->flags & JOURNAL_HAS_TEXT))
        return fn(user, slot, record, NULL);
    if (pread(j->fd, text, sizeof(text) - 1, text_offset(slot)) < 0)
        return -errno;
    return fn(user, slot, record, text);
}

int journal_each(struct journal *j, enum journal_kind kind, journal_fn *fn, void *user)
{
    struct journal_record group[GROUP_SLOTS];
    for (uint32_t first = 0;; first += GROUP_SLOTS) {
        ssize_t n = pread(j->fd, group, sizeof(group), record_offset(first));
        if (n <= 0)
            return n < 0 ? -errno : 0;
        for (uint32_t i = first == 0; i < (size_t)n / sizeof(*group); i++) {
            j->used = ZC_MAX(j->used, first + i);
            int r = group[i].kind == kind ? journal_visit(j, first + i, &group[i], fn, user) : 0;
            if (r < 0)
                return r;
        }
    }
}

static int journal_note_free(void *user, uint32_t slot, const struct journal_record *record,
                             const char *text)
{
    journal_recycle(user, slot);
    return 0;
}

int journal_open(struct journal *j, int fd)
{
    *j = (struct journal){.fd = fd >= 0 ? fd : memfd_create("zcache-locks", MFD_CLOEXEC)};
    return j->fd < 0 ? -errno : journal_each(j, JOURNAL_FREE, journal_note_free, j);
}

void journal_close(struct journal *j)
{
    if (j->fd >= 0)
        close(j->fd);
    free(j->free);
}
