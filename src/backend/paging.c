/* SPDX-License-Identifier: Apache-2.0 */
/* The detection of paged listings that do not advance. Each page is compared with the last one whose
 * number is a power of two, which finds a loop of any length in constant space (Brent's algorithm). */
#include "backend/paging.h"

#include "base/digest.h"

#include <errno.h>

#define PAGING_REPEATS_MAX 8

int zc_paging_advance(struct zc_paging *p, const char *token, size_t n, const char *last,
                      struct zc_error *err)
{
    uint64_t token_hash = zc_hash64(0, token, strlen(token));
    uint64_t name_hash = zc_hash64(0, last, strlen(last));
    bool same_name = p->pages > 0 && name_hash == p->name;
    /* A store may fill many pages with one subdirectory, while it skips the keys below it. */
    p->repeats += same_name && n > 1;
    p->idle = same_name || n == 0 ? p->idle + 1 : 0;
    bool loops = token_hash == p->last_token || (same_name && token_hash == p->token);
    p->last_token = token_hash;
    if (loops || p->repeats > PAGING_REPEATS_MAX)
        return zc_error_set(err, -EBADMSG,
                            "the store keeps returning the same pages of a listing: check the "
                            "endpoint and its proxies");
    if (p->idle > ZC_PAGING_IDLE_MAX)
        return zc_error_set(err, -EIO,
                            "the store has returned %d pages of a listing without a new name: "
                            "check the endpoint and its proxies",
                            ZC_PAGING_IDLE_MAX);
    p->pages++;
    if ((p->pages & (p->pages - 1)) == 0) {
        p->token = token_hash;
        p->name = name_hash;
    }
    return 0;
}
