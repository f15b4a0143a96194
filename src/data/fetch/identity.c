/* SPDX-License-Identifier: Apache-2.0 */
/* The identity of a source, and the IDs under which the cache knows the source's files. */
#include "data/fetch/internal.h"

#include <string.h>

const char *zc_fetch_src_identity(const struct zc_fetch_src *s)
{
    return s->identity;
}

int zc_fetch_src_set_legacy_identity(struct zc_fetch_src *s, const char *identity)
{
    s->legacy_identity = strdup(identity);
    return s->legacy_identity ? 0 : -ENOMEM;
}

struct zc_objid zc_fetch_objid(struct zc_fetch_src *s, const char *path, const char *version,
                               uint64_t size)
{
    struct zc_cache *c = s->fetch->cache;
    struct zc_objid id = zc_objid_of(s->identity, path, version, size);
    if (s->legacy_identity && !zc_cache_has_some(c, id))
        zc_cache_rename(c, zc_objid_of(s->legacy_identity, path, version, size), id, s->identity,
                        path);
    return id;
}

void zc_fetch_keep_moved(struct zc_fetch *f, zc_fetch_moved_fn *fn, void *user)
{
    f->may_have_moved = fn;
    f->moved_user = user;
}

bool zc_fetch_may_have_moved(const struct zc_fetch_src *s, const char *path, uint64_t size)
{
    const struct zc_fetch *f = s->fetch;
    return f->may_have_moved && f->may_have_moved(f->moved_user, s->identity, path, size);
}

void zc_fetch_retire(struct zc_fetch_src *s, const char *path, const char *version, uint64_t size)
{
    if (zc_fetch_may_have_moved(s, path, size))
        return;
    zc_cache_retire(s->fetch->cache, zc_objid_of(s->identity, path, version, size));
    if (s->legacy_identity)
        zc_cache_retire(s->fetch->cache, zc_objid_of(s->legacy_identity, path, version, size));
}
