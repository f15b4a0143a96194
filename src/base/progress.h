/* SPDX-License-Identifier: Apache-2.0 */
/* The progress of an upload across its attempts. */
#ifndef ZC_PROGRESS_H
#define ZC_PROGRESS_H

#include "base/base.h"

#include <stdatomic.h>

struct zc_progress {
    _Atomic int64_t *source_ns; /* the last progress of any upload to the same source */
    uint64_t sent;              /* the most bytes that one attempt has sent */
    int64_t first_ns, last_ns;  /* times of the first byte and of the last progress, or 0 */
};

/* Notes that the current attempt has sent so many bytes in all; `p` may be NULL. Repeated bytes are
 * no progress. Nor is the first second, because socket buffers fill even if the store is dead. */
static inline void zc_progress_note(struct zc_progress *p, uint64_t sent, int64_t now_ns)
{
    if (!p || sent <= p->sent)
        return;
    p->sent = sent;
    if (!p->first_ns)
        p->first_ns = now_ns;
    if (now_ns - p->first_ns < ZC_NS_PER_S)
        return;
    p->last_ns = now_ns;
    atomic_store(p->source_ns, now_ns);
}

/* Returns the rest of a stall timeout, but enough for a working store to answer one more request. */
static inline int64_t zc_stall_left_ns(int64_t timeout_ns, int64_t spent_ns)
{
    int64_t least = ZC_MIN(timeout_ns, 2 * ZC_NS_PER_S);
    return ZC_MAX(timeout_ns - spent_ns, least);
}

#endif
