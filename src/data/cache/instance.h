/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Locks on the instances of a cache, for processes that handle an instance's staging directory.
 *
 * The mounts of one identity use the instances DIR/NAME and DIR/NAME-2 to DIR/NAME-9 (store.h). An
 * instance is named by that path, which need not exist, because its staging directory outlives it.
 *
 * Threads: any. The functions block only on the local file system.
 */
#ifndef ZC_CACHE_INSTANCE_H
#define ZC_CACHE_INSTANCE_H

#include "base/base.h"

#define ZC_INSTANCES 9
/* The staging directory of a cache instance has the instance's path with this suffix. */
#define ZC_STAGING_SUFFIX ".staged"

/* Returns the path of the instance `number`, from 1 to ZC_INSTANCES, of the same identity as
 * `instance`. The caller frees it. Returns NULL without memory. */
char *zc_instance_sibling(const char *instance, int number);

/* Returns true if a daemon that may be writable uses the instance, or a keeper holds it for one. A
 * daemon of a release before 0.7, and that of another machine, counts as writable. */
bool zc_instance_has_writer(const char *instance);

struct zc_instance_lock {
    char *path; /* NULL if nothing is locked */
    int fd;
};

/* Keeps new daemons out of the instance. Returns 0, -EBUSY if it has a writer, or another negative
 * errno. If a read-only daemon holds the instance, it succeeds without locking anything. */
int zc_instance_lock(const char *instance, struct zc_instance_lock *out);
/* Releases the lock, and removes the instance if it was created only to be locked. */
void zc_instance_unlock(struct zc_instance_lock *lock);

#endif
