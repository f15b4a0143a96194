/* SPDX-License-Identifier: Apache-2.0 */
/* The identity of an object's content: the hashes that form its key, and references by which work
 * without the cache's lock notices that the content of a slot has changed. */
#include "data/cache/dedup/internal.h"

#include <string.h>

uint64_t content_hash(uint64_t size, const struct zc_digest *sums, uint32_t n)
{
    return zc_hash64(size, sums, n * sizeof(*sums));
}

uint64_t content_scope(const char *source, size_t len)
{
    char scope[REC_STRING_MAX + 1];
    if (len == 0 || !zc_identity_has_scope(source))
        return 0;
    len = ZC_MIN(len, (size_t)REC_STRING_MAX);
    const char *end = memrchr(source, ']', len);
    if (end)
        len = (size_t)(end - source);
    memcpy(scope, source, len);
    scope[len] = '\0';
    return zc_objid_of(scope, "", "", 0).id.lo;
}

struct content_ref content_ref_of(const struct zc_cache *c, uint32_t slot)
{
    const struct slot *s = table_slot(&c->table, slot);
    return (struct content_ref){.id = s->id,
                                .size = s->size,
                                .slot = slot,
                                .serial = content_at(&c->content, slot)->serial};
}

bool content_is_current(const struct zc_cache *c, const struct content_ref *ref)
{
    zc_assert_locked(&c->lock);
    return !c->stop && content_at(&c->content, ref->slot)->serial == ref->serial &&
           zc_digest_eq(table_slot(&c->table, ref->slot)->id.id, ref->id.id);
}
