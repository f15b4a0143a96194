/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of one cache. It records which objects and chunks are on disk, the chunks' checksums,
 * and directory listings. It is stored in LMDB, which no other part of the program uses directly;
 * data/cache/record.h defines the records.
 *
 * Because this is a cache, commits are not synced to disk. The next open detects any damage:
 * - After a clean shutdown, index.sum (the seal) holds the index file's checksum. If the checksum
 *   matches, the file is used unchanged. Otherwise the file was modified externally and is
 *   discarded.
 * - After an unclean shutdown (kill, power loss), LMDB could crash on a damaged file. So a child
 *   process reads and validates every record and writes them to a new file. If the child dies,
 *   finds an invalid record or times out, the index is discarded.
 *
 * Writes are queued in memory without blocking. One thread applies them, many per transaction, and
 * in order for each key. In a large index that can take minutes (index_queue.h), but reads see
 * queued writes too.
 *
 * Threads: any, except that index_open and index_close must not run concurrently with
 * other calls.
 */
#ifndef ZC_CACHE_INDEX_H
#define ZC_CACHE_INDEX_H

#include "data/cache/record.h"

struct zc_index;

/* Returns true if the chunk is in the bitmap. A NULL bitmap contains all chunks. */
static inline bool chunk_in(const uint64_t *bits, uint32_t chunk)
{
    return !bits || bits[chunk / 64] >> chunk % 64 & 1;
}

struct index_config {
    const char *dir;      /* the cache's directory */
    struct rec_meta meta; /* settings; an index with different settings is discarded */
    uint64_t map_size;    /* initial size of LMDB's map, which grows when full; 0 = 16 GiB */
    /* All listings are dropped at open if they exceed this many bytes; 0 = 256 MiB. */
    uint64_t listings;
    bool drop_listings; /* drop them whatever their size, and sync that to disk */
};

enum index_found {
    INDEX_NEW,        /* missing or had other settings; created empty */
    INDEX_DAMAGED,    /* failed validation; recreated empty */
    INDEX_UNVERIFIED, /* readable, but the backing files must be verified before use */
    INDEX_TRUSTED,    /* closed cleanly, with no reboot since */
};

/* Opens the index and starts its writer thread. It blocks, and forks a child process after an
 * unclean shutdown. After -ENOSPC, -ENOMEM or another resource shortage, the existing index is left
 * intact. */
int index_open(const struct index_config *cfg, struct zc_index **out, enum index_found *found,
               struct zc_error *err);
/* Applies the queued writes and stops the writer thread. If `seal` is set, writes index.sum, unless
 * the index has failed. `trusted` means that all objects are verified, so the next open need not
 * verify them again. */
void index_close(struct zc_index *x, bool seal, bool trusted);
/* Like index_close, but the struct stays allocated and behaves like a failed index. It is used when
 * another daemon is about to open the file. */
void index_detach(struct zc_index *x, bool seal, bool trusted);

/* Returns the time of the last clean shutdown, on the clock of st_ctim. A backing file changed at
 * or after that time may not match the index. Meaningful only after INDEX_TRUSTED. */
int64_t index_sealed_ns(const struct zc_index *x);
/* Makes index_close record the earlier time `ns` as the time of the shutdown. */
void index_seal_as_of(struct zc_index *x, int64_t ns);
/* Returns true if the index at `path` was closed cleanly since this machine booted. It modifies
 * nothing. */
bool index_sealed_here(const char *path);

struct index_object {
    struct zc_objid id;
    uint64_t size;
    uint32_t chunk_size, nchunks, present;
    bool complete;
    const uint64_t *bits; /* bitmap of nchunks bits, valid during the callback; NULL if complete */
    const struct zc_digest *sums; /* likewise: the checksums by chunk, or NULL if one is missing */
    const char *source;           /* likewise; not NUL-terminated */
    size_t source_len;
};
/* Calls fn for each object. If fn returns non-zero, the iteration stops and that value is returned.
 * Returns -EBADMSG for an invalid record. */
int index_load(struct zc_index *x, int (*fn)(void *user, const struct index_object *o), void *user);

/* Applies backpressure: waits, for a few seconds at most, while the write queue is too long. Call
 * it without locks before queuing writes. */
void index_throttle(struct zc_index *x);
/* Returns true if index_throttle would wait. */
bool index_is_backlogged(struct zc_index *x);
/* The following functions queue writes. They return 0, -ENOMEM, or -EIO if the index has failed
 * because of disk errors; after an error the caller must not rely on the record. If a delete cannot
 * be queued, the whole index fails. */
/* Records a chunk and, unless `o` is NULL, its object, atomically. */
int index_put_chunk(struct zc_index *x, struct zc_objid id, uint32_t chunk, struct zc_digest sum,
                    const struct rec_obj *o);
/* Records an object that has no chunks. */
int index_put_obj(struct zc_index *x, struct zc_objid id, const struct rec_obj *o);
/* Records an object and its chunks in the bitmap `bits` (NULL: all). `sums` is indexed by chunk
 * number. The object's record is written with the last chunk, so a reader that finds the object
 * also finds all checksums. Calls index_throttle. */
int index_put_all(struct zc_index *x, struct zc_objid id, const struct rec_obj *o,
                  const struct zc_digest *sums, const uint64_t *bits);
/* Like index_put_all, for a complete object whose backing file has several links. */
int index_put_linked(struct zc_index *x, struct zc_objid id, const struct rec_obj *o,
                     const struct zc_digest *sums);
/* Converts the records of a complete object with n chunks to that form, and waits for the commit. */
int index_mark_linked(struct zc_index *x, struct zc_objid id, uint64_t size, uint32_t n);
/* Deletes the record of one chunk of a partial object. */
int index_del_chunk(struct zc_index *x, struct zc_objid id, uint32_t chunk);
int index_del_obj(struct zc_index *x, struct zc_objid id);
int index_put_listing(struct zc_index *x, struct zc_digest dir, uint32_t page, const void *p,
                      size_t n);
int index_del_listing(struct zc_index *x, struct zc_digest dir);
/* Waits until all previously queued writes are committed. Returns -EIO if the index has failed. */
int index_flush(struct zc_index *x);
/* The same for one object or listing, which waits for at most a few transactions. */
int index_flush_key(struct zc_index *x, struct zc_digest id);

/* Looks up a chunk's checksum. Returns 1 if found, 0 if there is no record, or a negative errno.
 * After index_del_chunk, it may find the checksum until the commit. */
int index_get_sum(struct zc_index *x, struct zc_objid id, uint32_t chunk, struct zc_digest *sum);
/* Returns the checksums of the chunks in `bits` (NULL: all n chunks), in the form that
 * index_put_all takes. The caller frees the array. Returns NULL if a checksum is missing or memory
 * is exhausted. */
struct zc_digest *index_get_sums(struct zc_index *x, struct zc_objid id, uint32_t n,
                                 const uint64_t *bits);
int index_get_listing(struct zc_index *x, struct zc_digest dir,
                      int (*fn)(void *user, uint32_t page, const void *p, size_t n), void *user);
/* Like index_get_listing, for the committed pages of all listings. */
int index_each_listing(struct zc_index *x,
                       int (*fn)(void *user, uint32_t page, const void *p, size_t n), void *user);

/* Calls fn for each object record, or only for the object `only` if it is not NULL, inside a read
 * transaction. The record's strings are valid only during the callback. If fn returns non-zero, the
 * iteration stops and that value is returned. */
int index_get_objects(struct zc_index *x, const struct zc_objid *only,
                      int (*fn)(void *user, struct zc_objid id, const struct rec_obj *o),
                      void *user);

#endif
