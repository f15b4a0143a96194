/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of records about equivalent names (reuse.h). It has a bounded size, in which a new
 * record replaces the oldest. Losing a record costs a download. The table is written through to the
 * cache's index, so it lasts as long as the cached data.
 *
 * An encoded record is its key (16 bytes), followed by REUSE_TEXTS NUL-terminated strings. The index
 * stores it behind a serial number (8 bytes, little endian), as a page of a reserved listing.
 *
 * Threads: any.
 */
#ifndef ZC_PEER_REUSE_TABLE_H
#define ZC_PEER_REUSE_TABLE_H

#include "base/buf.h"
#include "data/cache/cache.h"

#include <pthread.h>

#define REUSE_TEXTS 4
#define REUSE_RECORD_MAX 4096 /* encoded bytes */

struct reuse_record {
    struct zc_digest key;
    const char *texts[REUSE_TEXTS]; /* NULL is encoded as "" */
};

/* Appends the encoded record to `out`. Returns false if it is too long or memory is exhausted. */
bool reuse_record_encode(const struct reuse_record *r, struct zc_buf *out);
/* Returns false if the bytes are not exactly one record. The texts point into them. */
bool reuse_record_decode(const char *p, size_t n, struct reuse_record *out);

struct reuse_table {
    struct zc_cache *cache;
    uint32_t capacity;            /* records */
    pthread_mutex_t lock;         /* a leaf lock; protects the members below */
    struct reuse_entry **ring;    /* by serial number modulo the capacity */
    struct reuse_entry **buckets; /* by key modulo the capacity */
    uint64_t serial, bytes;
};

/* Loads the table from the cache's index. */
void reuse_table_init(struct reuse_table *t, struct zc_cache *cache, uint32_t capacity);
void reuse_table_free(struct reuse_table *t);
/* Adds or replaces a record. It is dropped if it is too long or memory is short. */
void reuse_table_put(struct reuse_table *t, const struct reuse_record *r);
/* Copies the encoded record into `storage`, and decodes it. Returns false if there is none. */
bool reuse_table_get(struct reuse_table *t, struct zc_digest key, struct zc_buf *storage,
                     struct reuse_record *out);
bool reuse_table_has(struct reuse_table *t, struct zc_digest key);
bool reuse_table_is_empty(struct reuse_table *t);

#endif
