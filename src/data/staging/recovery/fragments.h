/* SPDX-License-Identifier: Apache-2.0 */
/* The detection of fragments that later changes have superseded. */
#ifndef ZC_STAGE_FRAGMENTS_H
#define ZC_STAGE_FRAGMENTS_H

#include "base/worker.h"
#include "data/staging/stage.h"

/* The fragments that are not superseded yet. The stage's lock covers the list. */
struct stage_fragments {
    struct zc_list watched;  /* struct zc_staged */
    _Atomic bool any;        /* false only if the list is empty */
    struct zc_worker worker; /* waits for the store */
    struct zc_job job;
};

/* A file's part of that state, under the stage's lock. */
struct staged_fragment {
    struct zc_list link;
    int64_t due_ns, interval_ns;    /* of its next comparison with the store */
    _Atomic bool directory_changed; /* zc_stage_note_change has named one of its directories */
};

static inline void fragment_init(struct staged_fragment *fragment)
{
    zc_list_init(&fragment->link);
}
/* Stops watching a file. The caller holds the stage's lock. */
static inline void fragment_unwatch(struct staged_fragment *fragment)
{
    zc_list_del(&fragment->link);
}

void fragments_init(struct stage_fragments *all);
/* Returns true for a fragment of a mounted source that is not superseded. Under the lock. */
bool fragment_is_current(const struct zc_staged *f);

/* The remaining functions are called without locks. */
/* Starts to watch a current fragment, unless it is watched already. */
void fragments_watch(struct zc_staged *f);
/* Supersedes the fragments that this uploaded file succeeds. */
void fragments_note_upload(struct zc_staged *uploaded);
/* Compares the fragments and inherited failed saves of a source, or of all if it is NULL, with the
 * store. Blocks for at most a few seconds. */
void fragments_check_now(struct zc_stage *s, const struct zc_stage_source *src);
/* Finds the store's file that the upload of a quarantined file would replace. Blocks for at most a
 * few seconds. Returns 0, -ENOENT if there is none or the file is not quarantined, or another
 * negative errno. */
[[nodiscard]] int file_find_target(struct zc_staged *f, struct zc_attr *stored);

#endif
