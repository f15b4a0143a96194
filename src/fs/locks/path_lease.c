/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of a path's lease. It is in the journal before its first request, so the next
 * daemon can release whatever this one may have acquired. */
#include "fs/locks/internal.h"

#include "base/digest.h"

#include <stdio.h>
#include <string.h>

static int path_lease_record(struct zc_locks *all, struct path_lease *p)
{
    const struct journal_record record = {.kind = JOURNAL_LEASE,
                                          .flags = JOURNAL_HAS_TEXT | (p->lost ? JOURNAL_LOST : 0)};
    return journal_write(&all->journal, &p->slot, &record, p->path);
}

/* Each source has a token of its own, because two sources of a mount may show the same files. */
static void path_lease_first_mark(const struct zc_locks *all, struct path_lease *p)
{
    char token[ZC_DIGEST_HEX + 1];
    const char *at = p->source->cfg.at;
    _Static_assert(ZC_DIGEST_HEX == ZC_MARK_TOKEN, "a digest is a token");
    zc_digest_hex(token,
                  zc_digest_of(zc_hash64(0, at, strlen(at)), all->secret, strlen(all->secret)));
    zc_mark_new(token, p->mark);
}

struct path_lease *path_lease_new(struct zc_locks *all, struct zc_locks_source *source,
                                  const char *path, uint32_t slot)
{
    zc_assert_locked(&all->lock);
    struct path_lease *p = malloc(sizeof(*p));
    if (!p)
        return NULL;
    *p = (struct path_lease){
        .source = source,
        .path = strdup(path),
        .object = lease_object_path(source->cfg.directory, name_below(path, source->cfg.at)),
        .slot = slot,
        .denied_ns = LEASE_NEVER,
        .holder.read_ns = INT64_MAX};
    path_lease_first_mark(all, p);
    lease_init(&p->state, slot != 0, zc_hash64(0, p->mark, strlen(p->mark)), zc_now_ns());
    zc_list_push_back(&source->leases, &p->link);
    if (p->path && p->object && (slot || path_lease_record(all, p) == 0))
        return p;
    p->slot = 0; /* a previous daemon may continue with its journal */
    path_lease_free(all, p);
    return NULL;
}

struct path_lease *path_lease_get(struct zc_locks *all, struct zc_locks_source *source,
                                  const char *path)
{
    zc_list_each (struct path_lease, p, &source->leases, link) {
        if (strcmp(p->path, path) == 0)
            return p;
    }
    return path_lease_new(all, source, path, 0);
}

void path_lease_set_lost(struct zc_locks *all, struct path_lease *p, bool lost)
{
    if (p->lost == lost)
        return;
    p->lost = lost;
    path_lease_record(all, p); /* a failure affects only the next daemon's status */
}

void path_lease_free(struct zc_locks *all, struct path_lease *p)
{
    zc_assert_locked(&all->lock);
    journal_erase(&all->journal, p->slot);
    zc_list_del(&p->link);
    free(p->path);
    free(p->object);
    free(p->error);
    free(p);
}
