/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Offers for the caches that releases up to 0.10.0 have kept. Their index names neither versions nor
 * credentials, so their data is offered by object ID and needs the store's confirmation. The file
 * `source.sizes` of 0.10.0 is deleted when that is done.
 */
#include "data/cache/cache_priv.h"

#include "base/log.h"
#include "data/cache/lock_file.h"
#include "data/cache/store_priv.h"
#include "data/cache/summary.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#define LEGACY_WAIT_NS (60 * ZC_NS_PER_S)

/* The file in which 0.10.0 estimates how much data a cache has of each source. */
#define SIZES_FILE "source.sizes"
#define SIZES_MAGIC 0x7a6373697a653032
struct sizes_file {
    uint64_t magic, used, configured;
    struct {
        uint64_t hash, bytes; /* hash: of the source's identity */
    } at[1024];
};

struct legacy {
    struct zc_cache *c;
    uint64_t used;
    json_t *sources;
    uint64_t last_source; /* its hash */
};

static int legacy_offer(void *user, const struct index_object *o)
{
    struct legacy *l = user;
    for (uint32_t chunk = 0; o->sums && chunk < o->nchunks; chunk++) {
        const struct offer offer = {.principal = PRINCIPAL_LEGACY,
                                    .file = chunk == 0 && o->complete ? OFFER_COMPLETE : 0,
                                    .id = o->id,
                                    .sum = o->sums[chunk]};
        if (chunk_in(o->bits, chunk))
            offers_put(l->c, o->id.id, chunk, offer);
    }
    l->used += cache_charge(o->size, l->c->shift, o->bits);
    uint64_t source = o->source && l->sources ? zc_hash64(0, o->source, o->source_len) : 0;
    if (source && source != l->last_source)
        summary_add_source(l->sources, o->source, o->source_len);
    l->last_source = source;
    return l->c->stop ? -ECANCELED : 0;
}

static bool legacy_offer_index(struct legacy *l, int dir, struct zc_index *index)
{
    return offers_set_flag(l->c, OFFERS_HAVE_LEGACY) && index_load(index, legacy_offer, l) == 0 &&
           unlinkat(dir, SIZES_FILE, 0) == 0;
}

static void legacy_run(struct zc_job *job, bool ending)
{
    struct zc_cache *c = zc_container_of(job, struct zc_cache, siblings.legacy);
    if (!ending)
        legacy_offer_index(&(struct legacy){c}, c->store->dirfd, c->index);
}

/* The file is created if necessary, so that the next daemon finishes what this one begins. */
void legacy_offer_own(struct zc_cache *c)
{
    if (!c->store->shared_before && c->table.count)
        mknodat(c->store->dirfd, SIZES_FILE, S_IFREG | 0600, 0);
    c->siblings.legacy.run = legacy_run;
    if (offers_are_usable(c) && faccessat(c->store->dirfd, SIZES_FILE, F_OK, 0) == 0)
        zc_worker_post(&c->content.worker, &c->siblings.legacy, 0);
}

/* Reading an index takes seconds per million files, so a mount reads only those that it can use. */
static bool legacy_is_wanted(int dir, const struct zc_cache_config *cfg)
{
    struct sizes_file file;
    zc_autoclose int fd = openat(dir, SIZES_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    ssize_t len = fd < 0 ? -1 : read(fd, &file, sizeof(file));
    if (len < (ssize_t)offsetof(struct sizes_file, at) || file.magic != SIZES_MAGIC)
        return false;
    size_t n = ((size_t)len - offsetof(struct sizes_file, at)) / sizeof(*file.at);
    for (size_t s = 0; s < cfg->n_sources; s++) {
        uint64_t hash = zc_hash64(0, cfg->sources[s], strnlen(cfg->sources[s], REC_STRING_MAX));
        for (size_t i = 0; i < n; i++) {
            if (file.at[i].hash == hash && file.at[i].bytes)
                return true;
        }
    }
    return false;
}

/* Opens the index as the cache's own daemon would, and seals it as it was. */
static void legacy_offer_locked(struct zc_cache *c, const struct sibling *k, const char *path)
{
    struct zc_index *index;
    enum index_found found;
    struct zc_error err = {0};
    const struct index_config cfg = {.dir = path,
                                     .meta = {.seed = c->seed, .chunk_size = c->chunk_size}};
    json_auto_t *sources = json_array();
    struct legacy l = {c, .sources = sources};
    if (index_open(&cfg, &index, &found, &err) < 0) {
        zc_warn("cannot use the data of the kept cache %s: %s", k->name, err.text);
        return;
    }
    if (legacy_offer_index(&l, k->dir, index))
        summary_write(k->dir, sources, l.used, false);
    index_seal_as_of(index, index_sealed_ns(index));
    index_close(index, true, found == INDEX_TRUSTED);
}

static void legacy_offer_sibling(struct zc_cache *c, const struct sibling *k, void *user)
{
    const struct zc_cache_config *cfg = user;
    char path[PATH_MAX];
    struct marker m;
    struct stat st;
    if (!k->marker->keep || k->marker->chunk != c->chunk_size || !legacy_is_wanted(k->dir, cfg) ||
        snprintf(path, sizeof(path), "%s/%s", cfg->dir, k->name) >= PATH_MAX ||
        store_lock_wait(c->store->parent, k->name, k->dir, k->lock, zc_now_ns() + LEGACY_WAIT_NS) !=
            1 ||
        !marker_read(k->lock, &m) || m.chunk != c->chunk_size || !legacy_is_wanted(k->dir, cfg) ||
        fstat(k->lock, &st) < 0)
        return;
    /* Other mounts wait for a cache whose daemon is ending. */
    if (marker_ending(k->lock) == 0)
        legacy_offer_locked(c, k, path);
    futimens(k->lock, (const struct timespec[2]){st.st_atim, st.st_mtim}); /* its last use */
}

void legacy_offer_siblings(struct zc_cache *c, const struct zc_cache_config *cfg)
{
    if (!offers_are_usable(c))
        return;
    siblings_each(c, legacy_offer_sibling, (void *)cfg);
    offers_open(c); /* another mount may have done the work meanwhile */
}
