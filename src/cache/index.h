/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of one cache: which objects and chunks are on disk, by what sums, and the listings of
 * directories. LMDB below, which only this part knows (records: cache/record.h).
 *
 * It is a cache, so a commit is not forced to the disk. What that may cost is found at the next
 * open:
 *   - After a clean shutdown index.sum holds the digest of the file. If the digest fits, the file
 * is
 *     used as it is. If not, somebody wrote into the file, and it is thrown away.
 *   - After an unclean one (killed, power lost) LMDB may crash on a damaged file. So a child
 * process
 *     reads every record, checks it, and writes a new file from what it read. If the child dies,
 *     finds a bad record, or takes too long, the index is thrown away.
 *
 * Writes are queued in memory and applied by one thread, many in one transaction, in the order in
 * which they were pushed; a push never waits. Reads go to LMDB directly and see what was committed.
 *
 * Threads: any, but for index_open, index_load and index_close.
 */
#ifndef ZC_CACHE_INDEX_H
#define ZC_CACHE_INDEX_H

#include "cache/record.h"

struct zc_index;

/* Is the chunk in this set of chunks? NULL stands for all. */
static inline bool chunk_in(const uint64_t *bits, uint32_t chunk)
{
    return !bits || bits[chunk / 64] >> chunk % 64 & 1;
}

struct index_config {
    const char *dir;      /* the cache's folder */
    struct rec_meta meta; /* an index made with others is of no use and is thrown away */
    uint64_t map_size;    /* first size of LMDB's map, 0 = 16 GiB; grows when it is full */
    uint64_t listings;    /* bytes; what is there of listings is dropped if more; 0 = 256 MiB */
};

enum index_found {
    INDEX_NEW,     /* there was none, or one for other settings: made empty */
    INDEX_DAMAGED, /* there was one that could not be trusted: made empty */
    INDEX_DOUBTED, /* readable, but the files it names must be checked before they are used */
    INDEX_TRUSTED, /* closed in order, and the machine has been up since */
};

/* Blocks. Forks a child after an unclean end, and starts the writer. -ENOSPC: there is no room on
   the disk; what was there is as good as before. So it is after -ENOMEM and other shortages. */
int index_open(const struct index_config *cfg, struct zc_index **out, enum index_found *found,
               struct zc_error *err);
/* Applies what is queued and ends the writer. seal: writes index.sum, unless the index gave up;
   trusted: all objects in it were found good, so that the next open need not doubt them. */
void index_close(struct zc_index *x, bool seal, bool trusted);
/* The same, but the struct stays: as an index that has given up. For a file that others open next.
   */
void index_leave(struct zc_index *x, bool seal, bool trusted);

/* Closed in order at this time, by the clock of the files' st_ctim: a backing file that was changed
   then or later is not as the index says. Of use after INDEX_TRUSTED. */
int64_t index_sealed_ns(const struct zc_index *x);
/* Has index_close say an earlier time than its own. */
void index_seal_as_of(struct zc_index *x, int64_t ns);
/* Was the index at `path` closed in order since this machine started? Changes nothing. */
bool index_sealed_here(const char *path);

struct index_object {
    struct zc_objid id;
    uint64_t size;
    uint32_t chunk_size, nchunks, present;
    bool complete;
    const uint64_t *bits; /* nchunks bits, valid during the call; NULL when complete */
};
/* Calls fn for each object. Stops on a non-zero return and returns it. -EBADMSG for an unreadable
 * record. */
int index_load(struct zc_index *x, int (*fn)(void *user, const struct index_object *o), void *user);

/* Waits while far too much is queued (seconds at the most). Call without locks before pushing. */
void index_throttle(struct zc_index *x);
/* Pushes. -ENOMEM, or -EIO when the index gave up on its disk: the caller must not rely on the
   record. After a delete that fails so the index gives up, too. */
/* A chunk, and with it, unless o is NULL, its object: both or neither. */
int index_put_chunk(struct zc_index *x, struct zc_objid id, uint32_t chunk, struct zc_digest sum,
                    const struct rec_obj *o);
/* An object without chunks. */
int index_put_obj(struct zc_index *x, struct zc_objid id, const struct rec_obj *o);
/* An object and those of its chunks that are in bits (NULL: all), whose sums lie at their numbers.
   Its own record comes with the last chunk, so that a reader who finds it finds all sums.
   Throttles. */
int index_put_all(struct zc_index *x, struct zc_objid id, const struct rec_obj *o,
                  const struct zc_digest *sums, const uint64_t *bits);
int index_del_obj(struct zc_index *x, struct zc_objid id);
int index_put_listing(struct zc_index *x, struct zc_digest dir, uint32_t page, const void *p,
                      size_t n);
int index_del_listing(struct zc_index *x, struct zc_digest dir);
/* Waits until everything pushed before is committed (or given up). */
void index_flush(struct zc_index *x);

/* Sum of one chunk: 1, 0 when there is no record, negative errno. */
int index_get_sum(struct zc_index *x, struct zc_objid id, uint32_t chunk, struct zc_digest *sum);
/* The same, also of a chunk whose record is still in the queue. Waits for the disk. */
int index_wait_sum(struct zc_index *x, struct zc_objid id, uint32_t chunk, struct zc_digest *sum);
/* The sums of those of n chunks that are in bits (NULL: all), for index_put_all; caller frees.
   NULL: one is missing, or memory. */
struct zc_digest *index_wait_sums(struct zc_index *x, struct zc_objid id, uint32_t n,
                                  const uint64_t *bits);
int index_get_listing(struct zc_index *x, struct zc_digest dir,
                      int (*fn)(void *user, uint32_t page, const void *p, size_t n), void *user);

/* Calls fn for each object's record, or `only` for one, in a read transaction; what the record
   points to lives as long as the call. Stops on a non-zero return and returns it. */
int index_get_objects(struct zc_index *x, const struct zc_objid *only,
                      int (*fn)(void *user, struct zc_objid id, const struct rec_obj *o),
                      void *user);

#endif
