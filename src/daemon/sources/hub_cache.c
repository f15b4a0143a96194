/* SPDX-License-Identifier: Apache-2.0 */
/* The places of a source's files and refs in the mount, with and without --hub-cache. */
#include "daemon/sources/hub_cache.h"

#include "backend/hub/hub.h"
#include "base/text.h"

#include <errno.h>
#include <string.h>

char *zc_hub_cache_root(const struct zc_daemon_source *s)
{
    if (!s->plan->o.hub_cache)
        return strdup(s->plan->at);
    return zc_text_format("%s/snapshots/%s", s->plan->at, s->be->commit);
}

static int hub_cache_add_refs(struct zc_daemon *d, struct zc_daemon_source *s,
                              const struct zc_vfs_source_config *files, struct zc_error *err)
{
    const char *revision = s->plan->src.revision, *extra = zc_hub_extra_ref(revision);
    zc_autofree char *at = zc_text_format("%s/refs", s->plan->at);
    /* The cache stores listings by identity, so different sets of refs need different ones. */
    zc_autofree char *identity = zc_text_format("%s refs/%s", s->identity, extra ? extra : "main");
    if (!at || !identity || zc_hub_refs_new(s->net, s->be, revision, &s->refs_be) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    const struct zc_vfs_source_config refs = {.at = at,
                                              .be = s->refs_be,
                                              .identity = identity,
                                              .tenant_len = files->tenant_len,
                                              .ttl_ns = ZC_TTL_INDEFINITE,
                                              .negative_ttl_ns = -1,
                                              .uid = files->uid,
                                              .gid = files->gid,
                                              .file_mode = files->file_mode,
                                              .dir_mode = files->dir_mode,
                                              .frozen = files->frozen || files->snapshot};
    return zc_vfs_source_add(d->vfs, &refs, &s->refs, err);
}

int zc_hub_cache_add(struct zc_daemon *d, struct zc_daemon_source *s,
                     const struct zc_vfs_source_config *files, struct zc_error *err)
{
    int r = s->plan->o.hub_cache ? hub_cache_add_refs(d, s, files, err) : 0;
    if (r == 0)
        r = zc_vfs_source_add(d->vfs, files, &s->vfs, err);
    if (r < 0)
        zc_hub_cache_remove_refs(d, s);
    return r;
}

void zc_hub_cache_remove_refs(struct zc_daemon *d, struct zc_daemon_source *s)
{
    if (s->refs)
        zc_vfs_source_remove(d->vfs, zc_steal_ptr(&s->refs), true, &(struct zc_error){0});
}
