/* SPDX-License-Identifier: Apache-2.0 */
/* The cache space of a staged file. */
#ifndef ZC_STAGE_SPACE_H
#define ZC_STAGE_SPACE_H

#include "data/staging/hole.h"
#include "data/staging/stage.h"

/* A file's share of the cache disk. */
struct staged_space {
    /* A range that has never been written, and for which no space is reserved. */
    struct stage_hole hole;
    uint64_t reserved;            /* bytes taken from the cache's budget */
    bool pressure;                /* a writer needs free space, so parts should be uploaded early */
    _Atomic int64_t timed_out_ns; /* when a wait for space last timed out */
    bool refusal_logged;          /* a refused read or write has been logged for this file */
    _Atomic uint64_t requested;   /* reservations in progress */
    _Atomic bool over_share;      /* the last reservation exceeded the share of its tenant */
};

/* Acquires the span lock, which a thread needs to fault in or evict spans. If another thread holds
 * it, waits; but returns -EAGAIN without may_block, and -EBUSY on the module's worker. */
[[nodiscard]] int span_lock(struct zc_staged *f, bool may_block);
void span_unlock(struct zc_staged *f);
/* Takes `bytes` from the cache's budget. May wait for uploads, including this file's own parts, to
 * free space. Returns 0 or -ENOSPC. */
[[nodiscard]] int space_take(struct zc_staged *f, uint64_t bytes);
/* zc_staged_reserve, or without may_block zc_staged_try_reserve. */
[[nodiscard]] int space_reserve(struct zc_staged *f, uint64_t end, bool may_block);
/* Reserves the space that a write of [off, end) needs, or with off == end, an extension of the file
 * to that size. Returns like space_reserve. */
[[nodiscard]] int space_reserve_range(struct zc_staged *f, uint64_t off, uint64_t end,
                                      bool may_block);
/* Returns the hole that the file has after such a write or extension. Under the lock. */
struct stage_hole space_hole_after(const struct zc_staged *f, uint64_t off, uint64_t end);
/* How long a writer of the file waits for free space. */
int64_t space_timeout_ns(const struct zc_staged *f);
/* Logs, once per file, why the file cannot grow to `end`. Returns -ENOSPC, -EFBIG, or the error of
 * the upload that should have freed space. */
[[nodiscard]] int space_refused(struct zc_staged *f, uint64_t end);
/* Returns space that was reserved beyond the end of the file to the cache. */
void space_release_surplus(struct zc_staged *f);

/* share.c */
/* Reserves cache space for the file, within its tenant's share. 0, -ENOSPC or a disk error. Without
 * locks. */
[[nodiscard]] int share_reserve(struct zc_staged *f, uint64_t bytes);
/* Returns true if space that `other` frees would help f, whose reservation was refused. */
bool share_competes(const struct zc_staged *f, const struct zc_staged *other);

#endif
