/* SPDX-License-Identifier: Apache-2.0 */
/* The progress of the threads that read requests, by which a lock request can wait for the RELEASE
 * requests that the kernel has sent before it. */
#ifndef ZC_FUSE_READERS_H
#define ZC_FUSE_READERS_H

#include "base/base.h"

#include <stdatomic.h>

/* A thread passes through these phases in order, once for each request. */
enum fuse_reader_phase {
    FUSE_READER_SERVING,
    FUSE_READER_READING,
    FUSE_READER_RELEASING, /* it unlocks the file if its request is a RELEASE */
    FUSE_READER_PHASES
};

struct fuse_reader {
    _Atomic uint64_t steps; /* the number of phases that it has entered */
    int stat_fd;            /* its file "stat" in /proc, or -1 */
    char padding[52];       /* each thread writes to a cache line of its own */
};

/* Returns a table for up to `capacity` threads, or NULL. */
struct fuse_readers *fuse_readers_new(unsigned capacity);
void fuse_readers_free(struct fuse_readers *all); /* after the threads have ended; accepts NULL */
/* Adds the calling thread, in the phase FUSE_READER_SERVING. */
struct fuse_reader *fuse_readers_join(struct fuse_readers *all);
/* Enters the next phase. */
static inline void fuse_reader_advance(struct fuse_reader *r)
{
    atomic_fetch_add(&r->steps, 1);
}
/* Blocks until all RELEASE requests that have been read so far have unlocked their files. The caller
 * must be serving a request. */
void fuse_readers_await_releases(struct fuse_readers *all);

#endif
