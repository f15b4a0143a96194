/* SPDX-License-Identifier: Apache-2.0 */
/* The names by which other mounts on this machine know a source's files (siblings.h), and the decision
 * which of its backing files may have links in their caches. */
#include "data/fetch/internal.h"

#include "base/text.h"

#include <errno.h>
#include <string.h>

int zc_fetch_src_share(struct zc_fetch_src *s, const struct zc_sharing *how)
{
    s->sharing = *how;
    s->sharing.location = strdup(how->location);
    arc4random_buf(&s->own_principal, sizeof(s->own_principal));
    return s->sharing.location ? 0 : -ENOMEM;
}

void zc_fetch_set_passthrough(struct zc_fetch *f, bool possible)
{
    f->passthrough = possible;
}

/* A writer modifies a passthrough file in place, so a writable source must choose between passthrough
 * and links. */
bool zc_fetch_src_links(const struct zc_fetch_src *s)
{
    return s->sharing.location && !s->sharing.in_view &&
           !(s->sharing.writable && s->fetch->passthrough);
}

bool zc_object_expose(struct zc_object *via, bool writable)
{
    const struct zc_sharing *how = &via->src->sharing;
    struct fetch_object *o = via->shared;
    return o->cobj &&
           zc_cobj_expose(o->fetch->cache, o->cobj, writable && (how->writable || !how->location));
}

/* A time and a size identify a version only within one source. */
static bool sharing_name(const struct zc_fetch_src *s, const char *path, const char *version,
                         bool identifies, struct zc_shared_file *f)
{
    zc_autofree char *place =
        identifies ? zc_text_format("%s/%s", s->sharing.location, path) : NULL;
    f->name = place ? zc_objid_of(place, "", version, f->size).id : f->id.id;
    return place || !identifies;
}

bool fetch_shared_file(struct zc_fetch_src *s, const char *path, const char *version, uint64_t size,
                       struct zc_shared_file *out)
{
    *out = (struct zc_shared_file){0};
    pthread_mutex_lock(&s->fetch->lock);
    bool shared = size && s->sharing.location && !s->closed;
    bool identifies =
        shared && (s->be->commit || zc_backend_version_proof(s->be, version) != ZC_PROOF_NONE);
    uint64_t principal = shared ? zc_backend_local_principal(s->be) : 0;
    pthread_mutex_unlock(&s->fetch->lock);
    if (!shared)
        return false;
    if (!(principal & ~ZC_PRINCIPAL_TRANSIENT))
        principal = s->own_principal | 1 | ZC_PRINCIPAL_TRANSIENT;
    struct zc_shared_file f = {.id = zc_objid_of(s->identity, path, version, size),
                               .size = size,
                               .principal = principal & ~ZC_PRINCIPAL_TRANSIENT,
                               .transient = principal & ZC_PRINCIPAL_TRANSIENT,
                               .links = zc_fetch_src_links(s)};
    if (sharing_name(s, path, version, identifies, &f))
        *out = f;
    return out->size > 0;
}

void zc_fetch_offer(struct zc_fetch_src *s, const char *path, const char *version, uint64_t size)
{
    struct zc_shared_file file;
    if (fetch_shared_file(s, path, version, size, &file))
        zc_siblings_offer(s->fetch->cache, &file);
}

/* If the other cache fails, the source downloads the data, which a tenant's does only for that tenant. */
bool zc_fetch_sibling_has(struct zc_fetch_src *s, const char *path, const char *version,
                          uint64_t size, uint64_t off)
{
    struct zc_shared_file file;
    uint32_t chunk = (uint32_t)(off / s->fetch->cfg.chunk_size);
    return !s->sharing.tenant && fetch_shared_file(s, path, version, size, &file) &&
           zc_siblings_find(s->fetch->cache, &file, chunk) != ZC_OFFERED_NO;
}

bool fetch_link_sibling(struct fetch_object *o)
{
    struct zc_fetch_src *s = o->opener.src;
    if (!zc_fetch_src_links(s) || !zc_siblings_exist(o->fetch->cache) ||
        !fetch_shared_file(s, o->first.path, o->first.version, o->size, &o->offered))
        return false;
    enum zc_linked linked =
        zc_siblings_link(o->fetch->cache, &o->offered, s->identity, o->first.path);
    o->needs_merge = linked == ZC_LINKED_UNVERIFIED;
    return linked != ZC_LINKED_NO;
}
