/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inheritance of a cache from the kept caches of earlier jobs with a common source, whose data it is likely to
 * link.
 *
 * A cluster divides the data by its nodes' IDs and cache sizes. With the same ID and size as in the last
 * job, a node owns the pieces that its machine already has. It also tells their owners about the other
 * pieces there, as it does for those in its own cache.
 */
#include "data/cache/cache_priv.h"

#include "base/buf.h"
#include "data/cache/summary.h"
#include "data/cache/trash.h"

#include <stdio.h>

#define NODE_NAME_MAX (STORE_DIR_NAME_MAX + sizeof(".node.new"))

/* Each earlier job may have left a cache, so only the largest and the latest are read. */
struct succession {
    const struct zc_cache_config *cfg;
    char largest[STORE_DIR_NAME_MAX], latest[STORE_DIR_NAME_MAX]; /* of idle cluster nodes, or "" */
    uint64_t largest_used;
    time_t latest_time;
};

static const char *succession_node_file(const char *cache, const char *suffix,
                                        char out[NODE_NAME_MAX])
{
    snprintf(out, NODE_NAME_MAX, "%.*s.node%s", STORE_DIR_NAME_MAX - 1, cache, suffix);
    return out;
}

static bool succession_has_common_source(const json_t *sources, const struct zc_cache_config *cfg)
{
    for (size_t i = 0; i < cfg->n_sources; i++) {
        if (summary_has_source(sources, cfg->sources[i], strlen(cfg->sources[i])))
            return true;
    }
    return false;
}

static void succession_consider(struct zc_cache *c, const struct sibling *k, void *user)
{
    struct succession *s = user;
    char node[NODE_NAME_MAX];
    struct stat st;
    uint64_t used;
    json_auto_t *sources = summary_read(k->dir, &used);
    if (!k->marker->keep || k->marker->chunk != c->chunk_size ||
        !succession_has_common_source(sources, s->cfg))
        return;
    c->siblings.expected = ZC_MAX(c->siblings.expected, used - ZC_MIN(used, c->used));
    c->siblings.follows_shortage |= summary_lacked_space(k->dir);
    if (!s->cfg->clustered || fstat(k->lock, &st) < 0 ||
        faccessat(c->store->parent, succession_node_file(k->name, "", node), F_OK, 0) < 0 ||
        !(k->marker->ending || sibling_is_idle(k->lock)))
        return;
    if (used >= s->largest_used) {
        snprintf(s->largest, sizeof(s->largest), "%s", k->name);
        s->largest_used = used;
    }
    if (st.st_mtim.tv_sec >= s->latest_time) {
        snprintf(s->latest, sizeof(s->latest), "%s", k->name);
        s->latest_time = st.st_mtim.tv_sec;
    }
}

/* The earlier cache keeps its ID too. If both join one cluster, one of them draws a new ID. */
static void succession_take_id(struct zc_cache *c, const char *cache)
{
    char from[NODE_NAME_MAX], own[NODE_NAME_MAX], temporary[NODE_NAME_MAX];
    int dir = c->store->parent;
    succession_node_file(c->store->name, ".new", temporary);
    if (linkat(dir, succession_node_file(cache, "", from), dir, temporary, 0) == 0)
        renameat(dir, temporary, dir, succession_node_file(c->store->name, "", own));
    unlinkat(dir, temporary, 0); /* rename(2) keeps both names of one file */
}

/* ------------------------------------------------------------------ holdings */

/* Takes a unit for present if its file has no hole there. A mistake costs a reader one request. */
static void succession_add_file(struct siblings *s, int dir, const char *name, struct zc_objid id)
{
    struct stat st;
    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISREG(st.st_mode))
        return;
    zc_autoclose int fd = store_is_frozen(&st)
                              ? -1
                              : openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    off_t hole = fd < 0 ? st.st_size : 0;
    for (off_t off = 0; off < st.st_size;) {
        struct zc_holding h = {.object = id, .piece = (uint32_t)((uint64_t)off / ZC_CACHE_PIECE)};
        for (unsigned i = 0; i < ZC_HOLDING_UNITS && off < st.st_size; i++) {
            hole = hole > off ? hole : lseek(fd, off, SEEK_HOLE);
            off = ZC_MIN(off + (off_t)ZC_HOLDING_UNIT, st.st_size);
            h.units |= (uint32_t)(hole >= off) << i;
        }
        if (h.units && zc_grow(s->holdings, s->holdings_cap, s->n_holdings + 1))
            s->holdings[s->n_holdings++] = h;
    }
}

static int succession_compare(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct zc_objid));
}

static void succession_add_holdings(struct zc_cache *c, const char *cache)
{
    struct siblings *s = &c->siblings;
    size_t known = s->n_holdings;
    for (unsigned number = 0; number < STORE_OBJECT_DIRS; number++) {
        char path[STORE_DIR_NAME_MAX + STORE_NAME_MAX];
        struct zc_objid id;
        snprintf(path, sizeof(path), "%s/objects/%02x", cache, number);
        autodir DIR *d = cache_dir_list(c->store->parent, path);
        for (const char *name; (name = cache_dir_next(d));) {
            if (zc_digest_parse(name, &id.id) == 0 && table_find(&c->table, id) == SLOT_NONE &&
                !(known &&
                  bsearch(&id, s->holdings, known, sizeof(*s->holdings), succession_compare)))
                succession_add_file(s, dirfd(d), name, id);
        }
    }
    if (s->n_holdings)
        qsort(s->holdings, s->n_holdings, sizeof(*s->holdings), succession_compare);
}

void siblings_succeed(struct zc_cache *c, const struct zc_cache_config *cfg)
{
    struct succession s = {.cfg = cfg};
    if (offers_are_usable(c))
        siblings_each(c, succession_consider, &s);
    if (!*s.largest)
        return;
    if (c->store->fresh && cfg->keep)
        succession_take_id(c, s.largest);
    if (cfg->lock) /* the readers of a running mount would wait */
        return;
    succession_add_holdings(c, s.largest);
    if (strcmp(s.latest, s.largest) != 0)
        succession_add_holdings(c, s.latest);
}
