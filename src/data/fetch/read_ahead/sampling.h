/* SPDX-License-Identifier: Apache-2.0 */
/* Detection of large files that are sampled through many handles or gateway requests. Any thread
 * may call these functions, without locks. */
#ifndef ZC_FETCH_SAMPLING_H
#define ZC_FETCH_SAMPLING_H

#include "data/fetch/fetch.h"

struct fetch_object;
struct fetch_sampling;

struct fetch_sampling *sampling_new(void); /* NULL without memory */
void sampling_free(struct fetch_sampling *t);

enum sampling_seek {
    SAMPLING_FIRST,   /* the first seek of its handle */
    SAMPLING_FURTHER, /* another seek of that handle */
    SAMPLING_RANGE,   /* a request without a handle */
};
struct sampling_download {
    uint64_t off, len;
    bool is_candidate; /* the next seeks may make a download due */
};
/* Records a seek to uncached data, and returns the range of the file that the caller must download,
 * which is usually empty. No download is due while the rest of the file exceeds `budget` bytes. */
struct sampling_download sampling_note_seek(const struct fetch_object *o, uint64_t off,
                                            uint64_t len, enum sampling_seek seek, uint64_t budget);
/* The same for another node's seek, which counts for the piece at `off` alone. It has no effect before
 * sampling_count_peers. */
struct sampling_download sampling_note_peer_seek(const struct fetch_object *o, uint64_t off,
                                                 uint64_t len, uint64_t budget);
void sampling_count_peers(struct fetch_sampling *t);
/* Records, at its last close, what this node has received of an object. */
void sampling_note_close(const struct fetch_object *o);
/* Returns, once, the speculative bytes that were unread at the object's earlier closes. */
uint64_t sampling_take_early_bytes(const struct fetch_object *o);

#endif
