/* SPDX-License-Identifier: Apache-2.0 */
/* Renames in the simulation: the production reuse layer (cluster/peer/reuse/reuse.h), with models of its
 * messages, its workers and its access to the local cache. */
#include "sim.h"

#include "cluster/peer/reuse/reuse_priv.h"

#define RECORDS 32768 /* per node; fewer than a daemon keeps */

static struct zc_reuse_source source_of(struct sim_node *n)
{
    return (struct zc_reuse_source){n->peer.cfg.reuse, &n->peer, SIM_SOURCE};
}

struct zc_backend *sim_reuse_start(struct sim_node *n)
{
    struct zc_backend *be = &n->store;
    struct zc_reuse *reuse = n->peer.cfg.reuse = sim_checked(calloc(1, sizeof(*reuse)));
    const struct zc_reuse_source source = source_of(n);
    reuse->fetch = n->peer.cfg.fetch;
    reuse_table_init(&reuse->table, &n->cache, RECORDS);
    if (zc_reuse_wrap(&source, &be) < 0)
        abort();
    return be;
}

void sim_reuse_stop(struct sim_node *n)
{
    reuse_table_free(&n->peer.cfg.reuse->table);
    free(n->peer.cfg.reuse);
}

void sim_rename_directory(const char *from, const char *to)
{
    for (unsigned i = 0; i < sim.n; i++)
        reuse_note_rename(sim.nodes[i].peer.cfg.reuse, SIM_SOURCE, from, to);
    sim.counts.messages += sim.n - 1;
}

void sim_rename_file(const char *from, const char *to)
{
    const struct zc_reuse_source source = source_of(sim.nodes);
    const struct zc_fetch_file file = {to, SIM_VERSION, SIM_FILE_SIZE};
    const struct reuse_record origin = {reuse_key(REUSE_ORIGIN, SIM_SOURCE, &file),
                                        {from, SIM_VERSION}};
    reuse_publish(&source, &origin);
}

/* ------------------------------------------------------------------ messages */

/* Counts a message to the owner of a record, and returns that node's table. */
static struct reuse_table *table_of_owner(const struct zc_reuse_source *s, struct zc_digest key)
{
    struct zc_cluster_node owner;
    zc_cluster_rank(s->peer->cfg.cluster, zc_cluster_key(key, 0), &owner, 1);
    sim.counts.messages += !owner.is_self;
    return &sim.nodes[owner.index].peer.cfg.reuse->table;
}

bool reuse_may_ask(struct zc_peer *p, const struct zc_cluster_node *node)
{
    return !node->is_self;
}

void reuse_publish(const struct zc_reuse_source *s, const struct reuse_record *record)
{
    zc_autobuf struct zc_buf body = {0};
    reuse_record_encode(record, &body);
    sim.counts.message_bytes += body.len;
    reuse_table_put(table_of_owner(s, record->key), record);
}

void reuse_broadcast(const struct zc_reuse_source *s, const struct reuse_record *record)
{
    abort(); /* the simulated store has no checksums to announce */
}

void reuse_query(const struct zc_reuse_source *s, struct zc_digest key, reuse_record_fn *fn,
                 void *user)
{
    zc_autobuf struct zc_buf response = {0};
    struct reuse_record record;
    bool found = reuse_table_get(table_of_owner(s, key), key, &response, &record);
    sim.counts.message_bytes += ZC_DIGEST_BYTES + response.len;
    fn(user, found ? &record : NULL);
}

/* ------------------------------------------------------------------ workers and the local cache */

bool zc_worker_post(struct zc_worker *w, struct zc_job *job, int64_t at_ns)
{
    job->run(job, false);
    return true;
}

int zc_cache_put_listing(struct zc_cache *c, struct zc_digest dir, uint32_t page, const void *p,
                         size_t n)
{
    return 0;
}

int zc_cache_get_listing(struct zc_cache *c, struct zc_digest dir,
                         int (*fn)(void *user, uint32_t page, const void *p, size_t n), void *user)
{
    return 0;
}

uint64_t zc_cache_resident_bytes(struct zc_cache *c, struct zc_objid id)
{
    struct zc_holding h = {.object = id};
    zc_cache_holding(c, &h);
    return h.units * SIM_FILE_SIZE;
}

/* The caller opens a known object next, which is a use. */
bool zc_object_is_known(struct zc_fetch *f, struct zc_fetch_src *src, const char *path,
                        const char *version, uint64_t size)
{
    return sim_cache_use(&((struct sim_node *)f)->cache,
                         zc_objid_of(SIM_SOURCE, path, version, size));
}

/* Each simulated machine has one mount. */
bool zc_fetch_sibling_has(struct zc_fetch_src *s, const char *path, const char *version,
                          uint64_t size, uint64_t off)
{
    return false;
}

uint64_t zc_object_chunk_size(const struct zc_object *o)
{
    return SIM_FILE_SIZE;
}

uint64_t zc_object_recorded_bytes(struct zc_object *o, uint64_t off, uint64_t len)
{
    return len;
}

bool zc_object_pin(struct zc_object *o)
{
    return true;
}

void zc_object_unpin(struct zc_object *o)
{
}

int peer_checked_read(struct zc_object *o, uint64_t seed, void *buf, uint64_t off, size_t len)
{
    return 0;
}
