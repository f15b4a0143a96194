/* SPDX-License-Identifier: Apache-2.0 */
/* The rules by which a later change supersedes a fragment. They need none of its bytes, so they apply
 * to a quarantined file and to the lost change that its deletion leaves. */
#ifndef ZC_STAGE_COMPARISON_H
#define ZC_STAGE_COMPARISON_H

#include "data/staging/stage.h"

#define SUPERSEDED_BY_SAVE "a later save"
#define COMPARISON_WAIT_NS (3 * ZC_NS_PER_S) /* for the store's answers */

/* The facts about a fragment, apart from its path and the version that it was to replace. */
struct fragment_facts {
    int64_t written_ns;       /* of its last write, since the epoch */
    char mark[ZC_MARK_BYTES]; /* of its uploads */
    bool base_known;          /* the version that it was to replace is known */
    bool inherited;           /* an earlier mount has written it */
    /* A missing directory proves a removal only if it is known to have existed since the fragment's
     * last write. In an object store, one without a marker also vanishes with its last file. */
    bool directory_seen, directory_changed;
    bool directory_renamed; /* the directory lives on, and still lacks the file */
};

/* The caller holds the file's lock. */
struct fragment_facts fragment_facts_of(const struct zc_staged *f);

/* One comparison with the store. The caller sets the members before the results. */
struct comparison {
    struct zc_backend *be;
    const char *path;
    const char *base; /* the version that the fragment was to replace; "": none */
    struct fragment_facts facts;
    int64_t deadline_ns;
    /* Results. */
    struct zc_attr stored;
    bool same, own; /* the store's file is the base version, or an earlier save of this writer */
    bool marker_found;
    bool succeeded; /* the listing has a later file that takes the fragment's place */
};

/* Returns true if a later file at `saved` takes the place of the fragment at `path`. */
bool fragment_yields_to(const char *path, bool inherited, const char *saved);
/* Returns true if `dir`, which is "" for the root, is one of the path's directories. */
bool fragment_is_below(const char *path, const char *dir);
/* Returns the interval between comparisons that follows this one. */
int64_t comparison_next_interval(int64_t interval_ns);

/* Asks the store for the file at the path, and sets `stored`. Returns 0 or negative errno. */
[[nodiscard]] int comparison_look(struct comparison *c);
/* After that, returns true if the file is another save than the base, and not an earlier one. */
bool comparison_found_later_save(const struct comparison *c);
/* Returns the change that has superseded the fragment, or NULL if the store shows none. Blocks. */
const char *comparison_run(struct comparison *c);

#endif
