/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for tests of metadata expiry: a file system with a manual clock, on an in-memory store
 * that counts its requests. */
#ifndef ZC_TESTS_NAMESTEST_H
#define ZC_TESTS_NAMESTEST_H

#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/listing_codec.h"
#include "fs/vfs/metadata/entries/version_codec.h"
#include "vfstest.h"

#define NT_PAGE 1000u /* entries per listing page */
#define NT_MANY 50000u

struct nt_shop {
    struct zc_backend be;
    struct zc_backend_stats counters;
    struct zc_entry *entries; /* the root's entries; subdirectories are empty unless `deep` */
    unsigned places;          /* allocated capacity of `entries` */
    unsigned n;
    struct zc_attr root;
    unsigned lists, pages, stats; /* request counts; `stats` excludes root_stats */
    unsigned root_stats;
    _Atomic unsigned made; /* directories created */
    int down;              /* errno with which all requests fail, or 0 */
    int denied;            /* errno with which listings fail, or 0 */
    bool circles;          /* the store returns its second page forever */
    bool deep;             /* every existing directory has the same entries as the root */
    struct zc_req *held;   /* the listing request that is being delayed */
    bool hold, hold_next;  /* delay the next listing; delay the one after the release */
    int64_t deadline_ns;   /* deadline of the last request */
    int64_t listed_ns;     /* zc_result.listed_ns of all pages */
    /* A hook that runs once, after the store has read or changed a name and before its response is
     * delivered. */
    void (*meanwhile)(struct nt_shop *s);
};

/* Looks up an entry of the store. Returns NULL if it does not exist. */
struct zc_attr *nt_find(struct nt_shop *s, const char *name);
/* Adds a file with this version to the store, or a directory if `version` is NULL. */
struct zc_attr *nt_put(struct nt_shop *s, const char *name, const char *version);
/* Adds NT_MANY files to the store, which must be empty. */
void nt_put_many(struct nt_shop *s);
void nt_drop(struct nt_shop *s, const char *name);
/* Lets the delayed listing continue, and stops delaying listings. */
void nt_release(struct nt_shop *s);

struct nt_names {
    struct vt_world w;
    struct nt_shop shop;
    struct zc_vfs_source *source;
};

/* A source configuration with a TTL of one minute for both positive and negative entries. */
extern const struct zc_vfs_source_config nt_believed;

void nt_new(struct nt_names *t, struct zc_vfs_source_config cfg);
void nt_free(struct nt_names *t);
/* Advances the clock. */
void nt_later(struct nt_names *t, unsigned seconds);
int nt_look(struct nt_names *t, const char *path, struct zc_node *out);
/* Opens the root directory. */
struct zc_dirh *nt_opened(struct nt_names *t);
void nt_listed(struct nt_names *t);

#endif
