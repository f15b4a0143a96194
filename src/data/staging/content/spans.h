/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The span map records where the bytes of a large staged file are. A span has the size of an upload
 * part. The map does no I/O, and the file's lock covers it.
 *
 * Spans can be non-resident for two reasons. A file that is opened for modification starts without
 * the spans that the store can copy by itself. A file that is larger than the free space has spans
 * evicted once they are uploaded.
 */
#ifndef ZC_STAGE_SPANS_H
#define ZC_STAGE_SPANS_H

#include "base/base.h"

enum span_where {
    SPAN_RESIDENT = '-', /* in the staging file */
    SPAN_STORE = 's',    /* only in the store's version of the file */
    SPAN_UPLOAD = 'u'    /* only in the unfinished multipart upload */
};

struct span {
    uint64_t changed; /* number of the last change within the span */
    enum span_where where;
};

/* Spans beyond the n tracked ones count as resident and modified. */
struct stage_spans {
    uint64_t size; /* bytes per span; 0: the file has no span map yet */
    struct span *at;
    uint32_t n;
    uint32_t nonresident; /* number of non-resident spans; each of them has the full size */
};

void spans_free(struct stage_spans *sp);
/* Extends the map to cover the first `bytes` of the file. New spans get the change number
 * `changed`. A different span size, which requires all spans to be resident, resets the map.
 * Returns false without memory. */
[[nodiscard]] bool spans_track(struct stage_spans *sp, uint64_t size, uint64_t bytes,
                               uint64_t changed);
void spans_wrote(struct stage_spans *sp, uint64_t off, uint64_t end, uint64_t changed);
/* Removes the spans beyond the file's new end. */
void spans_truncate(struct stage_spans *sp, uint64_t end);
void spans_move(struct stage_spans *sp, uint32_t i, enum span_where where);
/* Returns the index of the first non-resident span that overlaps [off, end), or -1. */
int64_t spans_find_nonresident(const struct stage_spans *sp, uint64_t off, uint64_t end);
/* Returns the index of the first span with this location, or -1. */
int64_t spans_find(const struct stage_spans *sp, enum span_where where);
static inline uint64_t spans_nonresident_bytes(const struct stage_spans *sp)
{
    return sp->nonresident * sp->size;
}

/* Encodes the map for the recovery record, one character per span. Returns NULL without memory. */
char *spans_text(const struct stage_spans *sp);
/* Decodes spans_text for a file of `bytes` bytes. All resident spans count as modified. Returns 0,
 * -ENOMEM or -EBADMSG. */
[[nodiscard]] int spans_parse(struct stage_spans *sp, uint64_t size, uint64_t bytes,
                              const char *text);

#endif
