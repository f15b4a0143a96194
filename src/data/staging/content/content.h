/* SPDX-License-Identifier: Apache-2.0 */
/* The bytes of a staged file: its staging file, and the operations on it. */
#ifndef ZC_STAGE_CONTENT_H
#define ZC_STAGE_CONTENT_H

#include "base/worker.h"
#include "data/staging/stage.h"

#include <pthread.h>

#define CONTENT_POLL_US 50 /* while readers and a fork wait for each other */

/* The staging file. */
struct staged_content {
    pthread_mutex_t lock;     /* held to modify the bytes, and to seal a file that has writers */
    bool fenced;              /* the result of zc_cache_fence_file; under `lock` */
    _Atomic int fd;           /* -1 for an inherited file until it is needed; a fork replaces it */
    _Atomic bool switching;   /* a fork is about to replace the descriptor */
    _Atomic unsigned readers; /* reads that use the descriptor */
    _Atomic unsigned pins;    /* reads and writes in progress; no span is evicted while it is > 0 */
    /* Of a promoted file with non-resident spans: keeps their version readable across renames. */
    struct zc_object *_Atomic stored_object;
    struct zc_job promote_job;

    /* The file's lock covers the remaining members. */
    uint64_t size;
    bool passthrough; /* the kernel may serve reads directly from the staging file */
    /* Operations that are in progress outside that lock. They can overlap. */
    bool truncating;   /* ftruncate is running, so no upload may start */
    bool moving_spans; /* a thread holds the span lock, to fault in or evict spans */
    bool promoting;    /* promote_job is queued or running */
};

/* The byte range of the latest sequential writes. */
struct staged_run {
    uint64_t start, end;
    uint64_t flushed_to; /* writeback to the local disk has been started up to this offset */
    struct zc_job writeback_job;
    bool writeback_queued;
};

/* content.c */
/* Takes ownership of `take_fd`, which may be -1. */
void content_init(struct zc_staged *f, int take_fd);
void content_free(struct zc_staged *f);
/* Returns true if the file has non-resident bytes that the store cannot copy, so that it can only
 * be appended to. Under the lock. */
bool file_is_append_only(const struct zc_staged *f);
/* Returns true if the store's version has the current bytes of this span. Under the lock. */
bool span_is_unmodified(const struct zc_staged *f, uint32_t span);
/* Takes the span lock (space.h) and returns true, unless it is held. Under the lock. */
bool span_try_lock(struct zc_staged *f);
/* Notes that a commit has succeeded, so that no writer waits for its parts. Under the lock. */
void space_note_stored(struct zc_staged *f);

/* state.c */
/* Sets the size of a file that an earlier mount has left, and reserves the space that it takes. */
void content_recover(struct zc_staged *f, uint64_t size);

/* fill.c */
/* Notes that the staging file equals this version, apart from non-resident spans. Under the
 * lock. */
void fill_done(struct zc_staged *f, const struct zc_attr *attr);
/* Copies [at, end) of an object to the staging file. Waits for the store. */
[[nodiscard]] int fill_now(struct zc_staged *f, struct zc_object *o, uint64_t at, uint64_t end);

/* fault_in.c */
/* Copies span i from the store into the staging file. The caller holds the span lock. */
[[nodiscard]] int fault_in_span(struct zc_staged *f, uint32_t i);
/* Faults in [off, end), and keeps it resident until range_unpin. Waits for the store, or without
 * may_block returns -EAGAIN. Returns -EFBIG if some bytes exist only in an unfinished upload. */
[[nodiscard]] int range_pin(struct zc_staged *f, uint64_t off, uint64_t end, bool may_block);
void range_unpin(struct zc_staged *f);
/* Returns -EFBIG if the file is append-only (file_is_append_only) and `off` is below its stored
 * end. */
[[nodiscard]] int range_check_writable(struct zc_staged *f, uint64_t off);

/* disk_writeback.c */
/* Returns true if enough was written sequentially to start writeback to the local disk. Under the
 * lock. After true, call disk_writeback_start without the lock. */
bool disk_writeback_is_due(struct zc_staged *f);
void disk_writeback_start(struct zc_staged *f);

/* promote.c */
/* Returns true if the file can be promoted to the cache. Under the lock. */
bool promote_is_due(const struct zc_staged *f);
/* Like promote_is_due, but only for the first caller, which must then call promote_start without
 * the lock. */
bool promote_claim(struct zc_staged *f);
void promote_start(struct zc_staged *f);
/* Opens `stored_object`, if the file is promoted and needs it. */
void promote_keep_version(struct zc_staged *f);

#endif
