/* SPDX-License-Identifier: Apache-2.0 */
/* The history of a mount's large saves, which avoids copies within the store. */
#ifndef ZC_STAGE_HISTORY_H
#define ZC_STAGE_HISTORY_H

#include "data/staging/stage.h"

#include <pthread.h>

#define HISTORY_ENTRIES 256

/* The name that a large file got when it was renamed from a nameless temporary name. */
struct history_name {
    char *name;         /* the last path component; NULL: the entry is free */
    uint64_t key;       /* hash of the source and the file's size */
    uint64_t directory; /* hash of the directory of the last such rename */
    uint64_t serial;    /* the number of that rename */
    bool repeated;      /* there was more than one */
    bool mispredicted;  /* the file's parts had been uploaded to another name */
};

struct stage_history {
    pthread_mutex_t lock; /* a leaf lock */
    struct history_name names[HISTORY_ENTRIES];
    uint64_t rename_count;
    struct {
        uint64_t key; /* hash of the source and the version */
        int64_t at_ns;
    } uploads[HISTORY_ENTRIES]; /* a ring */
    uint64_t upload_count;
};

void stage_history_init(struct stage_history *h);
void stage_history_free(struct stage_history *h);

/* These functions are called under the file's lock. */
/* Returns the path for the file's multipart upload: the expected final path of a temporary file, or
 * else its own. The caller frees it; NULL without memory. */
char *history_upload_path(const struct zc_staged *f);
/* Notes that the unsent file is being renamed. */
void history_note_rename(const struct zc_staged *f, const char *to);
/* Notes that the file has been uploaded as remote.version. */
void history_note_upload(const struct zc_staged *f);

#endif
