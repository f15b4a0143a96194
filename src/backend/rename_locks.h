/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lock objects of directory renames in object stores, and a source's table of those that it has
 * found (layers/rename_wait.c).
 *
 * While a rename copies keys, its target has the empty object ZC_RENAME_LOCK, which the rename
 * rewrites periodically. An object of that name with content is not a lock.
 *
 * Threads: any. The table's mutex is a leaf lock, and is not taken while the table is empty.
 */
#ifndef ZC_BACKEND_RENAME_LOCKS_H
#define ZC_BACKEND_RENAME_LOCKS_H

#include "backend/backend.h"

#define ZC_RENAME_LOCK ".zcache-rename"
#define ZC_RENAME_RENEW_NS (10 * ZC_NS_PER_S)
/* A rename has stalled once neither its lock nor another key below its target has been written for
 * this time. All mounts must agree on both times, so they are not options. */
#define ZC_RENAME_STALL_NS (60 * ZC_NS_PER_S)

/* Returns true if the last component of the path is ZC_RENAME_LOCK. */
bool zc_rename_is_lock_name(const char *path);
/* Returns true if a listed entry or key is a lock. */
bool zc_rename_is_lock(const char *path, const struct zc_attr *attr);

enum zc_rename_state { ZC_RENAME_NONE, ZC_RENAME_ACTIVE, ZC_RENAME_STALLED };

struct zc_rename_locks;

/* Returns an empty table with one reference, or NULL without memory. */
struct zc_rename_locks *zc_rename_locks_new(void);
/* These three functions accept NULL for the table. */
void zc_rename_locks_ref(struct zc_rename_locks *t);
void zc_rename_locks_unref(struct zc_rename_locks *t);
/* Returns the last known state of the renames to `dir` and its ancestors; a stalled one counts first. */
enum zc_rename_state zc_rename_locks_state(struct zc_rename_locks *t, const char *dir);

/* ---- for layers/rename_wait.c ---- */

/* Finds the outermost locked directory among the first `len` bytes of `path` and its ancestors, that has
 * at least *at bytes. Returns true, and its length in *at, if there is one. */
bool rename_locks_find(struct zc_rename_locks *t, const char *path, size_t len, size_t *at);

/* The time of an object, and how long ago that was by the store's clock. */
struct rename_write {
    int64_t mtime_ns, age_ns;
};
enum rename_verdict {
    RENAME_PROGRESSES,
    RENAME_NEEDS_KEYS, /* the lock is old, so the newest key decides */
    RENAME_STALLS,
    RENAME_STALLS_UNREPORTED, /* the same, and no caller got this verdict recently */
};
/* Records that `dir` has a lock, and judges its rename. `newest_key` is NULL unless the last verdict was
 * RENAME_NEEDS_KEYS. Returns an enum rename_verdict, or -ENOMEM. */
int rename_locks_observe(struct zc_rename_locks *t, const char *dir, struct rename_write lock,
                         const struct rename_write *newest_key);
/* Forgets the lock of `dir`. Returns true if its rename has ever stalled. */
bool rename_locks_forget(struct zc_rename_locks *t, const char *dir);

#endif
