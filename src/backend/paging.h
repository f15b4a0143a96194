/* SPDX-License-Identifier: Apache-2.0 */
/* The detection of paged listings that do not advance, for every loop that follows tokens. */
#ifndef ZC_BACKEND_PAGING_H
#define ZC_BACKEND_PAGING_H

#include "base/base.h"
#include "base/error.h"

/* Stores return long series of empty pages after mass deletions. */
#define ZC_PAGING_IDLE_MAX 100000

/* The state of one listing, which starts zeroed. */
struct zc_paging {
    uint64_t pages;
    uint64_t last_token;  /* hash of the previous page's token */
    uint64_t token, name; /* hashes of the earlier page with which new ones are compared */
    unsigned repeats;     /* pages that had its names under another token */
    unsigned idle;        /* consecutive pages without a new name */
};

/* Records a page that has `n` entries, ends with the name `last` ("" without entries), and continues
 * at `token`. Returns 0, or with a message -EBADMSG for a loop or -EIO for too many empty pages. */
int zc_paging_advance(struct zc_paging *p, const char *token, size_t n, const char *last,
                      struct zc_error *err);

#endif
