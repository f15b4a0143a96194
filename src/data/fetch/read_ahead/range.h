/* SPDX-License-Identifier: Apache-2.0 */
/* Read-ahead for readers that name the whole range in advance, such as the clients of a gateway.
 * The functions may wait for the cache disk. One thread at a time may use a range. */
#ifndef ZC_FETCH_RANGE_H
#define ZC_FETCH_RANGE_H

#include "data/fetch/fetch.h"

struct zc_range {
    struct zc_object *o; /* must stay open while the range is used */
    uint64_t from, to;
    uint64_t requested; /* the offset up to which downloads have been started */
    bool continues;     /* data beyond the range is being read ahead */
    uint64_t half;      /* the position at which the object counts as consumed; 0: there is none */
    unsigned reclaims;  /* the object's count of evictions when `requested` was last valid */
    bool open_ended;    /* the reader may stop anywhere */
    uint64_t pause;     /* read-ahead passes this offset only after the reader; at most `to` */
};

/* Starts to download a range, which must lie within the object. If the object is being read in
 * consecutive ranges, the download extends beyond this one. */
struct zc_range zc_range_begin(struct zc_object *o, uint64_t off, uint64_t len);
/* Starts to download for a reader that has named only an offset, which must lie within the object.
 * `piece_size` is the unit in which a cluster places data, or 0. */
struct zc_range zc_range_begin_open_ended(struct zc_object *o, uint64_t off, uint64_t piece_size);
/* Records a range of any length before it is read. Many short, scattered ranges of an object start
 * the download of all of it. */
void zc_range_note(struct zc_object *o, uint64_t off, uint64_t len);
/* Records that another node has asked this one, as the owner, for a random read of uncached data.
 * After zc_range_enable_peer_sampling, many such reads of a piece start the download of all of it. */
void zc_range_note_for_peer(struct zc_object *o, uint64_t off, uint64_t len);
void zc_range_enable_peer_sampling(struct zc_fetch *f);
/* Continues the download for a reader that has reached `position`. */
void zc_range_advance(struct zc_range *range, uint64_t position);
/* Returns true if a reader at `position` has read more than half of the object, or is expected to.
 * That happens once in each pass over the object. The range may be all zeros. */
bool zc_range_consumes_object(struct zc_range *range, uint64_t position);

#endif
