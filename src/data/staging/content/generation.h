/* SPDX-License-Identifier: Apache-2.0 */
/* Protection of sealed bytes against writes and truncations. */
#ifndef ZC_STAGE_GENERATION_H
#define ZC_STAGE_GENERATION_H

#include "data/staging/stage.h"

#include <pthread.h>

/* Access to the bytes of the staging file. */
struct staged_content {
    pthread_mutex_t lock;       /* held to modify the bytes, and to seal a file that has writers */
    _Atomic unsigned readers;   /* reads that use the descriptor */
    _Atomic unsigned borrowers; /* detached commits and requests of a later save that use it */
    _Atomic bool switching;     /* a fork is about to replace the descriptor */
    bool fenced;                /* the result of zc_cache_fence_file; under `lock` */
};

/* A write or a size change. */
struct modification {
    uint64_t off;   /* the bytes before this offset stay */
    bool truncates; /* `off` is the new size */
    bool may_block;
    bool compares;      /* modification_begin found that file_awaits_comparison */
    bool upload_failed; /* set by modification_wait */
};
/* Takes the content lock, and makes sure that the modification changes no sealed byte. The caller
 * has a pin. After -EAGAIN, drop the pin, call modification_wait, and retry if that returns 0. */
int modification_begin(struct zc_staged *f, struct modification *m);
void modification_end(struct zc_staged *f);
int modification_wait(struct zc_staged *f, struct modification *m);

#endif
