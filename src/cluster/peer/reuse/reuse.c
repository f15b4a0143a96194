/* SPDX-License-Identifier: Apache-2.0 */
/* A daemon's local knowledge of equivalent names: the keys of records, and renamed paths. */
#include "cluster/peer/reuse/reuse_priv.h"

#include "base/text.h"

#include <string.h>

#define REUSE_RECORDS (1U << 19)

struct zc_digest reuse_key(enum reuse_kind kind, const char *identity,
                           const struct zc_fetch_file *file)
{
    struct zc_digest key = zc_objid_of(identity, file->path, file->version, file->size).id;
    key.hi ^= kind;
    return key;
}

struct zc_digest reuse_path_key(enum reuse_kind kind, const char *identity, const char *path)
{
    return reuse_key(kind, identity, &(struct zc_fetch_file){.path = path, .version = ""});
}

bool reuse_post(struct zc_reuse *reuse, struct zc_job *job)
{
    return zc_worker_post(&reuse->workers[reuse->next_worker++ % REUSE_WORKERS], job, 0);
}

bool reuse_expects_checksum(struct zc_reuse *reuse, const char *identity, uint64_t size)
{
    return size >= REUSE_LARGE &&
           reuse_table_has(&reuse->table, reuse_path_key(REUSE_HAS_CHECKSUMS, identity, ""));
}

/* ------------------------------------------------------------------ renames */

void reuse_note_rename(struct zc_reuse *reuse, const char *identity, const char *from,
                       const char *to)
{
    if (!reuse)
        return;
    reuse_table_put(&reuse->table,
                    &(struct reuse_record){reuse_path_key(REUSE_OLD_PATH, identity, to), {from}});
    reuse_table_put(&reuse->table,
                    &(struct reuse_record){reuse_path_key(REUSE_NEW_PATH, identity, from), {to}});
}

char *reuse_translate(struct zc_reuse *reuse, enum reuse_kind kind, const char *identity,
                      const char *path)
{
    zc_autobuf struct zc_buf storage = {0};
    zc_autofree char *prefix = reuse_table_is_empty(&reuse->table) ? NULL : strdup(path);
    struct reuse_record r;
    if (!prefix)
        return NULL;
    for (char *end = prefix + strlen(prefix); end; end = strrchr(prefix, '/')) {
        *end = '\0';
        if (reuse_table_get(&reuse->table, reuse_path_key(kind, identity, prefix), &storage, &r))
            return zc_text_format("%s%s", r.texts[0], path + (end - prefix));
    }
    return NULL;
}

static bool request_rename(struct peer_request *r, const char *path, const char *version)
{
    if (strlen(path) >= sizeof(r->path) || strlen(version) >= sizeof(r->version))
        return false;
    memmove(r->path, path, strlen(path) + 1);
    memmove(r->version, version, strlen(version) + 1);
    return true;
}

/* Advances a request by one rename. Returns false if none is known. */
static bool request_follow(struct zc_reuse *reuse, struct peer_request *r)
{
    const struct zc_fetch_file name = {r->path, r->version, r->size};
    zc_autobuf struct zc_buf storage = {0};
    struct reuse_record next;
    if (reuse_table_get(&reuse->table, reuse_key(REUSE_SUCCESSOR, r->source, &name), &storage,
                        &next))
        return request_rename(r, next.texts[0], next.texts[1]);
    zc_autofree char *path = reuse_translate(reuse, REUSE_NEW_PATH, r->source, r->path);
    return path &&
           zc_fetch_version_proof(reuse->fetch, r->source, r->version) == ZC_PROOF_ANY_PATH &&
           request_rename(r, path, r->version);
}

void reuse_follow_renames(struct zc_reuse *reuse, struct peer_request *r)
{
    if (!reuse || reuse_table_is_empty(&reuse->table))
        return;
    struct peer_request renamed = *r;
    for (unsigned i = 0; i <= REUSE_RENAMES; i++) {
        struct zc_objid id = zc_objid_of(r->source, renamed.path, renamed.version, r->size);
        if (zc_cache_resident_bytes(reuse->table.cache, id) > 0) {
            *r = renamed;
            return;
        }
        if (!request_follow(reuse, &renamed))
            return;
    }
}

/* ------------------------------------------------------------------ lifecycle */

static bool reuse_may_have_moved(void *user, const char *identity, const char *path, uint64_t size)
{
    zc_autofree char *new_path = reuse_translate(user, REUSE_NEW_PATH, identity, path);
    return new_path || reuse_expects_checksum(user, identity, size);
}

struct zc_reuse *zc_reuse_new(struct zc_cache *cache, struct zc_fetch *fetch, uint64_t seed)
{
    struct zc_reuse *reuse = calloc(1, sizeof(*reuse));
    if (!reuse)
        return NULL;
    reuse->fetch = fetch;
    reuse->seed = seed;
    reuse_table_init(&reuse->table, cache, REUSE_RECORDS);
    for (unsigned i = 0; i < REUSE_WORKERS; i++)
        zc_worker_init(&reuse->workers[i], "zc-reuse");
    zc_fetch_keep_moved(fetch, reuse_may_have_moved, reuse);
    return reuse;
}

void zc_reuse_stop(struct zc_reuse *reuse)
{
    for (unsigned i = 0; reuse && i < REUSE_WORKERS; i++)
        zc_worker_end(&reuse->workers[i]);
}

void zc_reuse_free(struct zc_reuse *reuse)
{
    if (!reuse)
        return;
    for (unsigned i = 0; i < REUSE_WORKERS; i++)
        zc_worker_free(&reuse->workers[i]);
    reuse_table_free(&reuse->table);
    free(reuse);
}
