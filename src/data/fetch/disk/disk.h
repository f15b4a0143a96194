/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of a saturated cache disk, from the time for which reads and writes of it block.
 *
 * Threads: any. No function blocks.
 */
#ifndef ZC_FETCH_DISK_H
#define ZC_FETCH_DISK_H

#include "data/fetch/fetch.h"

enum zc_disk_use { ZC_DISK_DOWNLOAD, ZC_DISK_READ, ZC_DISK_STAGING, ZC_DISK_USES };

/* One read or write in progress. All members are private. */
struct zc_disk_op {
    enum zc_disk_use use;
    int64_t began_ns;
    long sleeps; /* the thread's voluntary context switches so far; -1 if not measured */
    struct zc_timed_wait wait;
};

/* Brackets I/O on the cache disk, on one thread. While the disk is saturated, I/O that is `awaited`
 * by an application counts as a wait for the disk. */
void zc_disk_begin(struct zc_fetch *f, enum zc_disk_use use, bool awaited, struct zc_disk_op *op);
void zc_disk_end(struct zc_fetch *f, struct zc_disk_op *op, uint64_t bytes);

/* Returns true while the disk has failed or hangs, so that new opens get no backing file. */
bool zc_disk_is_bypassed(const struct zc_fetch *f);
bool zc_disk_is_dead(const struct zc_fetch *f); /* see zc_cache_is_dead */
/* Returns true if a backing file should not use passthrough, which would hide its reads of a slow
 * disk. `fd` is -1 if the file is not open. */
bool zc_disk_needs_metering(const struct zc_fetch *f, int fd, uint64_t size);
/* Returns true if cached files need read-ahead too, from the store; see offload.c. */
bool zc_disk_is_offloaded(const struct zc_fetch *f);
/* Announces a read within the object. Returns true if zc_object_read would spare the disk. */
bool zc_object_use_copy(struct zc_object *via, uint64_t off, uint64_t len);

#endif
