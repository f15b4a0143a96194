/* SPDX-License-Identifier: Apache-2.0 */
/* Stamps in the index. A stamp is stored like a listing with one page, which holds a wall-clock
 * time (i64, ns, little-endian). Every release therefore accepts the record, and when the index
 * drops all listings, the stamps go with them. */
#include "data/cache/index_priv.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

int index_put_stamp(struct zc_index *x, struct zc_digest key)
{
    pthread_mutex_lock(&x->lock);
    uint64_t le = htole64((uint64_t)zc_wall_ns());
    /* Updating a queued stamp keeps a burst of changes in one directory from growing the queue. */
    struct index_op *op = (struct index_op *)index_queue_previous(&x->queue, key, NULL);
    bool updates = op && !op->taken && op->kind == OP_PUT_LISTING && op->extra == sizeof(le);
    if (updates)
        memcpy(op + 1, &le, sizeof(le));
    pthread_mutex_unlock(&x->lock);
    return updates ? 0 : index_put_listing(x, key, 0, &le, sizeof(le));
}

static int stamp_decode(void *user, uint32_t page, const void *p, size_t n)
{
    uint64_t le;
    if (page != 0 || n != sizeof(le))
        return -EBADMSG;
    memcpy(&le, p, sizeof(le));
    *(int64_t *)user = (int64_t)le64toh(le);
    return 0;
}

int64_t index_get_stamp(struct zc_index *x, struct zc_digest key)
{
    int64_t wall_ns = 0;
    /* A failed index is still readable, but lacks the later stamps. */
    if (index_flush_key(x, key) < 0 || index_get_listing(x, key, stamp_decode, &wall_ns) < 0)
        return INT64_MAX;
    return wall_ns;
}

struct zc_digest index_crash_key(void)
{
    return zc_digest_of(0, "crash", strlen("crash"));
}
