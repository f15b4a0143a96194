/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The prediction of scans that end early, from the earlier scans of their source.
 *
 * A scan from a file's beginning is known to be short when its file is closed. A decoder keeps its
 * file open after a look at the first frames, so a scan also counts as short while it stays in the
 * first MiB although its read-ahead has arrived. Any scan that passes this mark refutes that, and the
 * scans that were held back then get their head start.
 *
 * Threads: any. Only short_scan_release_others may block, for the disk.
 */
#ifndef ZC_FETCH_SHORT_SCANS_H
#define ZC_FETCH_SHORT_SCANS_H

#include "base/list.h"
#include "data/fetch/fetch.h"

#define SCAN_HEAD_START                                                                            \
    (8 * ZC_MIB) /* the first window of a scan that is not expected to be short */

/* The state of one handle. */
struct short_scan {
    struct zc_object *o;
    _Atomic uint64_t end; /* the offset at which its scan is expected to end; 0: the file's end */
    struct zc_list link;  /* in zc_fetch_src.held_scans; under zc_fetch.lock */
    bool scans;           /* it has begun a scan; under zc_fetch.lock */
    _Atomic bool refutes; /* it has passed the mark, and has yet to release the other scans */
};

void short_scan_init(struct short_scan *s, struct zc_object *o);
/* Sets s->end. Call it at the handle's first read. */
void short_scan_predict(struct short_scan *s);
/* Records that the scan has advanced from the offset `from`, which is 0 for a new scan, to `to`. */
void short_scan_advance(struct short_scan *s, uint64_t from, uint64_t to);
/* Requests the head starts that were held back, if this scan has refuted their prediction. */
void short_scan_release_others(struct short_scan *s);
/* Records the close of the handle, which has read `bytes`. Its scan has ended at `end`, which is 0 if
 * it had none. */
void short_scan_close(struct short_scan *s, uint64_t end, uint64_t bytes);
/* Drops the source's record of open scans, whose handles move to another source. Under
 * zc_fetch.lock. */
void short_scans_forget(struct zc_fetch_src *src);

#endif
