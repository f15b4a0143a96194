/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the sharing between caches (siblings.h). The functions are called without
 * the cache's lock unless stated otherwise. */
#ifndef ZC_CACHE_SIBLINGS_INTERNAL_H
#define ZC_CACHE_SIBLINGS_INTERNAL_H

#include "base/worker.h"
#include "data/cache/blocks.h"
#include "data/cache/holdings.h"
#include "data/cache/lock_file.h"
#include "data/cache/siblings/siblings.h"
#include "data/cache/store.h"

#include <pthread.h>

#define OFFERS_FILE "offers"
#define OFFER_LOCKS 64
#define RUNNING_LOCK_OFFSET 0 /* each daemon has a read lock on this byte of the table */

struct sibling_name {
    char text[STORE_DIR_NAME_MAX];
};

/* A list of cache directories, protected by siblings.lock. */
struct sibling_list {
    struct sibling_name *at;
    size_t n, cap;
};

/* The reasons to take space from idle caches. Downloads take it only from caches that are abandoned, or that have
 * had their source and so might have been this cache. */
enum space_need {
    NEED_WRITTEN,   /* or the disk's reserve */
    NEED_REQUESTED, /* by `zcache warm` or a pin; or an inode */
    NEED_REPEATED,  /* any other download, as far as this cache has had to repeat downloads */
    SPACE_NEEDS
};

struct siblings {
    int table; /* of offers; -1 if this cache shares nothing */
    unsigned levels;
    uint64_t boot;          /* identifies this boot of the machine */
    _Atomic unsigned flags; /* enum offers_flag, as last read from the table */
    bool (*has_pins)(int dir);
    /* The pieces in the earlier caches of this cluster node, sorted. Constant after siblings_succeed. */
    struct zc_holding *holdings;
    size_t n_holdings, holdings_cap;
    struct zc_job legacy;                   /* see legacy_offer_own */
    pthread_mutex_t put_locks[OFFER_LOCKS]; /* leaf locks, held during a change of the table */

    pthread_mutex_t lock;    /* a leaf lock */
    struct sibling_list all; /* including this cache */
    int64_t listed_mtime_ns; /* of the cache directory; 0 if a change might not alter it */
    _Atomic size_t last_hit;
    bool named;
    struct zc_objid *copies; /* see siblings_note_copy */
    size_t n_copies, copies_cap;
    struct sibling_list yielding;     /* the idle caches that give way */
    _Atomic int64_t yielding_ns;      /* when that list was made */
    _Atomic int64_t release_until_ns; /* see siblings_release */

    /* Protected by the cache's lock: */
    /* The size of the largest kept sibling with a common source, less what this cache has or has shed. */
    uint64_t expected;
    bool lacked_space;     /* the disk has had no space for a download */
    bool follows_shortage; /* the same holds for a kept sibling with a common source */
    bool shedding;         /* a thread is deleting files, and owns next_directory */
    unsigned next_directory;
    uint64_t shed_bytes;                /* that idle caches have given up for downloads */
    int64_t shed_after_ns[SPACE_NEEDS]; /* the next attempt */
};

/* ------------------------------------------------------------------ offers.c: the table */

#define PRINCIPAL_TRANSIENT ((uint64_t)1 << 63)
#define PRINCIPAL_LEGACY 0 /* an earlier release has cached the data, and recorded no credentials */
#define OFFER_COMPLETE 2   /* an earlier release has completed the file, and left it thawed */

/* An entry of the table, in this machine's byte order. */
struct offer {
    uint64_t check; /* a hash of the key and the other members; 0 if the entry is free */
    uint64_t principal;
    uint64_t file; /* in chunk 0: the offer_fingerprint of a verified file, OFFER_COMPLETE or 0 */
    struct zc_objid id;
    struct zc_digest sum;
};

#define OFFERS_MAX 16 /* per chunk; each prefix of a bucket and each principal has its own */
struct offers {
    unsigned n;
    struct offer at[OFFERS_MAX];
};

/* Facts about the whole cache directory. They are never cleared. */
enum offers_flag { OFFERS_HAVE_LEGACY, OFFERS_HAVE_LINKS, OFFERS_FLAGS };

/* Opens the table, or opens it again if it has been deleted, and reads its flags. */
void offers_open(struct zc_cache *c);
bool offers_are_usable(const struct zc_cache *c);
/* Returns false if the flag could not be written. */
bool offers_set_flag(struct zc_cache *c, enum offers_flag flag);
bool offers_read_flag(const struct zc_cache *c, enum offers_flag flag);
/* Appends the offers of a chunk to `out`. */
void offers_find(struct zc_cache *c, struct zc_digest name, uint32_t chunk, struct offers *out);
/* Adds an offer. It replaces one of the same ID and credentials, whose `file` remains if it has none. */
void offers_put(struct zc_cache *c, struct zc_digest name, uint32_t chunk, struct offer offer);
/* Reads the offers of a chunk's blocks. Those that are missing have a `check` of 0. */
void offers_find_blocks(struct zc_cache *c, struct zc_digest name, uint32_t chunk,
                        struct offer out[ZC_BLOCKS]);
void offers_put_block(struct zc_cache *c, struct zc_digest name, uint32_t chunk, unsigned block,
                      struct offer offer);
/* Identifies a backing file until it is modified or the machine restarts. Links do not change it. */
uint64_t offer_fingerprint(const struct zc_cache *c, const struct stat *st);

/* ------------------------------------------------------------------ list.c: the other caches */

void siblings_init(struct siblings *s, const struct zc_cache_config *cfg);
void siblings_free(struct siblings *s);
static inline bool sibling_is_named(const char *identity)
{
    return strncmp(identity, ZC_CACHE_NAMED, strlen(ZC_CACHE_NAMED)) == 0;
}
bool sibling_list_add(struct sibling_list *l, const char *name);
/* Copies the name with this index. Returns false after the last one. */
bool sibling_list_get(struct siblings *s, const struct sibling_list *l, size_t i,
                      struct sibling_name *out);

/* A backing file in any of the caches. */
struct sibling_file {
    struct sibling_name cache;
    char path[STORE_DIR_NAME_MAX + STORE_NAME_MAX]; /* relative to store.parent */
    struct stat st;
    size_t step, first; /* of the search; zero at its start */
};
/* Opens the file if it has data at `off`. Returns the descriptor, or -1. */
int sibling_file_open(struct zc_cache *c, const struct sibling_file *file, off_t off);
/* Finds the next backing file of the object `id` that could serve `f`, other than that of `f`. */
bool siblings_next_file(struct zc_cache *c, const struct zc_shared_file *f, struct zc_objid id,
                        struct sibling_file *file);

/* Another cache of this user and machine, idle or in use. */
struct sibling {
    const char *name;
    int dir, lock;
    const struct marker *marker;
};
/* Calls fn for each such cache. */
void siblings_each(struct zc_cache *c,
                   void (*fn)(struct zc_cache *c, const struct sibling *k, void *user), void *user);
/* Returns true if no daemon or command holds this lock file of a cache. */
bool sibling_is_idle(int lock);

/* ------------------------------------------------------------------ lookup.c */

static inline uint64_t offer_principal(const struct zc_shared_file *f)
{
    return f->principal | (f->transient ? PRINCIPAL_TRANSIENT : 0);
}
/* Finds the offers of a chunk that the file's credentials may use. */
void siblings_offers(struct zc_cache *c, const struct zc_shared_file *f, uint32_t chunk,
                     struct offers *out);

/* ------------------------------------------------------------------ twin.c */

/* A sibling's copy of a complete file. */
struct twin {
    struct sibling_file file;
    struct offer offer;
    bool verified; /* it is the file that a daemon has offered since the machine started */
};
/* Finds a twin: a verified one if possible, or else the `oldest`. */
bool twin_find(struct zc_cache *c, const struct zc_shared_file *f, bool oldest, struct twin *out);
/* Makes the twin the backing file of `id`, whose slot is SLOT_BUSY. Returns 0 or a negative errno. */
int twin_link(struct zc_cache *c, const struct twin *t, struct zc_objid id);
bool twin_is_older(const struct stat *a, const struct stat *b);

/* ------------------------------------------------------------------ space.c */

/* Deletes some files of idle kept caches, if they have to give way. `source` is the identity of the
 * download's source, or NULL. Returns false if it has deleted nothing. Called with the lock held; drops it
 * temporarily. */
bool siblings_make_space(struct zc_cache *c, enum space_need need, const char *source);
/* Notes that the object may be a separate copy of a sibling's file. */
void siblings_note_copy(struct zc_cache *c, struct zc_objid id);
/* Deletes the idle caches' files of which this closing cache keeps a copy, so that successive jobs leave
 * one. A named cache replaces none, because its user may remove it by itself. */
void siblings_replace_copies(struct zc_cache *c);
/* While written or requested data lacks space, deletes the idle caches' links to a file that is being evicted.
 * Returns their number. */
nlink_t siblings_release(struct zc_cache *c, struct zc_objid id);

/* ------------------------------------------------------------------ legacy.c */

/* Offers the data of the idle caches that an earlier release has kept for the mount's sources. */
void legacy_offer_siblings(struct zc_cache *c, const struct zc_cache_config *cfg);
/* Offers this cache's data in the background, if an earlier release has left it. */
void legacy_offer_own(struct zc_cache *c);

/* ------------------------------------------------------------------ succession.c */

/* Sets siblings.expected and siblings.holdings, and may give a new kept cache an earlier one's node ID. */
void siblings_succeed(struct zc_cache *c, const struct zc_cache_config *cfg);

#endif
