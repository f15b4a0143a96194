/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The journal: a memory file with the current locks, waiting requests and leases, which outlives
 * the daemon. It consists of numbered slots, each with a record and an optional text. A write of
 * either is atomic even if the daemon is killed. The caller provides the locking.
 */
#ifndef ZC_LOCKS_JOURNAL_H
#define ZC_LOCKS_JOURNAL_H

#include "base/base.h"

#define JOURNAL_TEXT_BYTES 4096 /* including the terminating NUL */

/* These values and the layout of a record are shared between releases, and never change. */
enum journal_kind {
    JOURNAL_FREE,
    JOURNAL_TOKEN,  /* text: the secret from which the sources' tokens are derived */
    JOURNAL_LEASE,  /* text: the path of the lock file */
    JOURNAL_FILE,   /* text: the current path, if it is a lock file */
    JOURNAL_WAITER, /* no text */
};
#define JOURNAL_HAS_TEXT 1U
#define JOURNAL_LOST 2U         /* of a lease */
#define JOURNAL_UNLINKED 4U     /* of a file */
#define JOURNAL_BLOCKS 8U       /* of a waiter */
#define JOURNAL_INTERRUPTED 16U /* of a waiter */

struct journal_record {
    uint8_t kind, mode;
    uint16_t flags;
    uint32_t lease; /* the slot of the lease that a lock has or needs, or 0 */
    uint64_t file, inode, request;
};

struct journal {
    int fd;
    uint32_t used; /* the highest slot that has been allocated; slots start at 1 */
    uint32_t *free;
    size_t n_free, free_cap;
};

/* Takes a previous daemon's file, or creates one if `fd` is -1. Returns 0 or a negative errno. */
int journal_open(struct journal *j, int fd);
void journal_close(struct journal *j);

/* Writes a record, and its text unless that is NULL. Allocates a slot if *slot is 0. Returns 0 or a
 * negative errno. */
int journal_write(struct journal *j, uint32_t *slot, const struct journal_record *record,
                  const char *text);
/* Frees a slot; accepts 0. */
void journal_erase(struct journal *j, uint32_t slot);

/* Calls fn for each record of a kind. `text` is NULL if the record has none. fn may erase its slot.
 * Stops at a negative result, and returns it. */
typedef int journal_fn(void *user, uint32_t slot, const struct journal_record *record,
                       const char *text);
int journal_each(struct journal *j, enum journal_kind kind, journal_fn *fn, void *user);

#endif
