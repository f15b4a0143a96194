/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Machines that do not fit in: they have another key, or do not answer. The status names them, and
 * the log has one line a machine and hour, and one line in ten seconds in all, so that neither
 * hundreds of nodes with an old key nor an attacker can fill it.
 *
 * Pure: the time is passed in.
 */
#ifndef ZC_MEMBER_MISFIT_H
#define ZC_MEMBER_MISFIT_H

#include "member/member.h"

#define MISFITS_KEPT 32

struct misfits {
    struct misfit {
        struct zc_swim_addr addr;           /* len 0: free; the port does not count */
        int64_t first_ns, last_ns, said_ns; /* said_ns 0: it was not logged yet */
        bool sure;
        char text[ZC_MEMBER_LINE];
    } of[MISFITS_KEPT];
    int64_t line_ns; /* when the last line was written */
};

/* Takes note of one more sign. True: log it now. sure: one sign is enough. */
bool misfits_note(struct misfits *s, const struct zc_swim_addr *addr, bool sure, const char *text,
                  int64_t now_ns);

#endif
