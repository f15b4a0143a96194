/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Index records of objects whose backing file has several links.
 *
 * Releases without deduplication evict pieces of a large file by punching holes, which would damage
 * the other objects with that inode. They evict the whole object instead if they cannot find its
 * checksums. The checksums of such an object are therefore stored under another ID (rec_linked_id).
 */
#include "data/cache/index.h"

#include "data/cache/pieces.h"

#include <errno.h>

static int linked_put_sums(struct zc_index *x, struct zc_objid id, const struct zc_digest *sums,
                           uint32_t n)
{
    int r = 0;
    for (uint32_t i = 0; i < n && r == 0; i++) {
        index_throttle(x);
        r = index_put_chunk(x, rec_linked_id(id), i, sums[i], NULL);
    }
    return r;
}

int index_put_linked(struct zc_index *x, struct zc_objid id, const struct rec_obj *o,
                     const struct zc_digest *sums)
{
    if (o->size <= ZC_CACHE_PIECE)
        return index_put_all(x, id, o, sums, NULL);
    int r = linked_put_sums(x, id, sums, (uint32_t)rec_obj_chunks(o));
    return r < 0 ? r : index_put_obj(x, id, o);
}

int index_mark_linked(struct zc_index *x, struct zc_objid id, uint64_t size, uint32_t n)
{
    if (size <= ZC_CACHE_PIECE)
        return 0;
    zc_autofree struct zc_digest *sums = index_get_sums(x, id, n, NULL);
    int r = sums ? linked_put_sums(x, id, sums, n) : -EBADMSG;
    for (uint32_t i = 0; i < n && r == 0; i++)
        r = index_del_chunk(x, id, i);
    return r < 0 ? r : index_flush_key(x, id.id);
}
