/* SPDX-License-Identifier: Apache-2.0 */
/* The table of recent writers, as a direct-mapped hash table of files and directories. */
#include "cluster/peer/client/writers.h"

#include <string.h>

#define WRITERS_SLOTS 8192

struct peer_writer {
    uint64_t hash; /* 0: the slot is free */
    uint8_t node[ZC_NODE_ID];
};

void peer_writers_init(struct peer_writers *w)
{
    pthread_mutex_init(&w->lock, NULL);
}

void peer_writers_free(struct peer_writers *w)
{
    free(atomic_load(&w->of));
    pthread_mutex_destroy(&w->lock);
}

/* Hashes a file or directory whose path is the first n bytes of `path`. */
static uint64_t writers_hash(const char *source, const char *path, size_t n, bool is_dir)
{
    return zc_hash64(zc_hash64(is_dir, source, strlen(source)), path, n);
}

static uint64_t writers_file(const char *source, const char *path)
{
    return writers_hash(source, path, strlen(path), false);
}

/* Hashes the parent directory of `path`. */
static uint64_t writers_parent(const char *source, const char *path)
{
    const char *slash = strrchr(path, '/');
    return writers_hash(source, path, slash ? (size_t)(slash - path) : 0, true);
}

static void writers_put(struct peer_writer *of, uint64_t hash, const uint8_t node[ZC_NODE_ID])
{
    struct peer_writer *at = &of[hash % WRITERS_SLOTS];
    at->hash = hash;
    memcpy(at->node, node, ZC_NODE_ID);
}

void peer_writers_note(struct peer_writers *w, const struct zc_peer_change *c,
                       const uint8_t node[ZC_NODE_ID])
{
    if (c->what == ZC_CHANGED_TREE)
        return;
    pthread_mutex_lock(&w->lock);
    struct peer_writer *of = atomic_load(&w->of);
    if (!of) {
        of = calloc(WRITERS_SLOTS, sizeof(*of));
        atomic_store(&w->of, of);
    }
    if (of && c->what == ZC_CHANGED_DIRECTORY) {
        writers_put(of, writers_hash(c->source, c->path, strlen(c->path), true), node);
    } else if (of) {
        writers_put(of, writers_parent(c->source, c->path), node);
        writers_put(of, writers_file(c->source, c->path), node);
    }
    pthread_mutex_unlock(&w->lock);
}

bool peer_writers_find(struct peer_writers *w, const char *source, const char *path,
                       uint8_t node[ZC_NODE_ID])
{
    if (!atomic_load(&w->of)) /* fast path: most clusters never write */
        return false;
    const uint64_t hashes[] = {writers_file(source, path), writers_parent(source, path)};
    bool found = false;
    pthread_mutex_lock(&w->lock);
    const struct peer_writer *of = atomic_load(&w->of);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(hashes) && !found; i++) {
        const struct peer_writer *at = &of[hashes[i] % WRITERS_SLOTS];
        found = at->hash == hashes[i];
        if (found)
            memcpy(node, at->node, ZC_NODE_ID);
    }
    pthread_mutex_unlock(&w->lock);
    return found;
}
