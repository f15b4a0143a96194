/* SPDX-License-Identifier: Apache-2.0 */
/* The creation times of the files that this mount has created last. */
#ifndef ZC_STAGE_CREATIONS_H
#define ZC_STAGE_CREATIONS_H

#include "data/staging/stage.h"

#include <pthread.h>

#define CREATIONS_MAX ((size_t)1024)

struct creation {
    char *path;      /* NULL: the entry is free */
    uint64_t source; /* hash of its identity */
    int64_t at_ns;   /* by zc_now_ns() */
};

struct stage_creations {
    pthread_mutex_t lock; /* a leaf lock */
    struct creation ring[CREATIONS_MAX];
    size_t next; /* the oldest entry, which the next creation replaces */
};

void creations_init(struct stage_creations *c);
void creations_free(struct stage_creations *c);
/* Returns when this mount created the file at `path`, or 0 if that is unknown. */
int64_t creations_find(struct stage_creations *c, const struct zc_stage_source *src,
                       const char *path);
/* Saves or loads the times of a quiesced stage. */
void creations_state(struct stage_creations *c, struct zc_state *s);

#endif
