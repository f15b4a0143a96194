/* SPDX-License-Identifier: Apache-2.0 */
/* A record of how long a server has kept a request waiting, which is the measure of its load. */
#ifndef ZC_SILENCE_H
#define ZC_SILENCE_H

#include "base/base.h"

/* Must be zeroed before use. It may cover several consecutive transfers. */
struct zc_silence {
    /* Of the silences that the server has ended, the one that came closest to its stall timeout,
     * and that timeout. timeout_ns is 0 if there was none. */
    int64_t ns, timeout_ns;
    int64_t excused_ns; /* time that did not count as a stall, because the server's queue moved */
    bool timed_out;     /* a transfer was given up */
};

/* Records a silence that has ended. */
static inline void zc_silence_note(struct zc_silence *s, int64_t ns, int64_t timeout_ns)
{
    if ((double)ns * (double)s->timeout_ns < (double)s->ns * (double)timeout_ns)
        return;
    s->ns = ns;
    s->timeout_ns = timeout_ns;
}

#endif
