/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of conflicts between a new object key and the paths of the mount.
 *
 * S3 allows both the keys `a` and `a/b`, but in the mount `a` is either a file or a directory, so
 * one key would hide the other. The gateway therefore refuses a key below a file, and a key that is
 * the path of a directory.
 *
 * Two concurrent requests for such a pair would both find no conflict in the store. So each request
 * reserves its key until the store has answered, and a request that conflicts with a reservation is
 * told to retry.
 *
 * Requests for the same key are serialized. Objects with equal content have the same version, so
 * the gateway would otherwise cache the metadata of the response that arrived last, which need not
 * be that of the object written last.
 */
#include "gateway/internal.h"

#include "base/lock.h"

#include <errno.h>
#include <string.h>

/* ---- conflicts with existing paths ---- */

/* Checks that one component of the key has the expected type: a directory if `is_dir` is set, else
 * a file. The directory cache may hold an entry that was removed remotely, so a mismatch is
 * confirmed with the store. */
static int conflict_check_name(struct gateway_req *r, uint64_t dir, const char *name, bool is_dir,
                               struct zc_node *next)
{
    for (int revalidate = 0; revalidate <= 1; revalidate++) {
        int e = gateway_lookup(r, dir, name, revalidate, next);
        if (e < 0)
            return e;
        if ((next->kind == ZC_KIND_DIR && !next->link) == is_dir)
            return 0;
    }
    return is_dir ? -ENOTDIR : -EISDIR;
}

/* Checks each component of the key, from the source's root to the first one that does not exist. */
static int conflict_check_key(struct gateway_req *r)
{
    zc_autofree char *key = strdup(r->key);
    struct zc_node at = {.id = r->node};
    int e = key ? 0 : -ENOMEM;
    for (char *rest = key; e == 0 && rest && *rest;) {
        const char *name = strsep(&rest, "/");
        e = conflict_check_name(r, at.id, name, rest != NULL, &at);
    }
    return e;
}

/* ---- conflicts with concurrent requests ---- */

static bool key_is_below(const char *key, const char *file)
{
    size_t n = strlen(file);
    return strncmp(key, file, n) == 0 && key[n] == '/' && file[n - 1] != '/';
}

/* Returns false if the key conflicts with another request's reservation. Sets *same if another
 * request has reserved the same key. */
static bool reservation_is_free(const struct gateway_req *r, bool *same)
{
    zc_assert_locked(&r->g->lock);
    bool free = true;
    *same = false;
    zc_list_each (const struct gateway_req, o, &r->g->reservations, reservation) {
        if (strcmp(o->bucket, r->bucket) != 0)
            continue;
        free = free && !key_is_below(o->key, r->key) && !key_is_below(r->key, o->key);
        *same = *same || strcmp(o->key, r->key) == 0;
    }
    return free;
}

static bool reservation_add(struct gateway_req *r)
{
    struct zc_gateway *g = r->g;
    bool free, same;
    pthread_mutex_lock(&g->lock);
    while ((free = reservation_is_free(r, &same)) && same)
        pthread_cond_wait(&g->key_released, &g->lock);
    if (free)
        zc_list_push_back(&g->reservations, &r->reservation);
    r->reserved = free;
    pthread_mutex_unlock(&g->lock);
    return free;
}

void gateway_key_release(struct gateway_req *r)
{
    if (!r->reserved)
        return;
    pthread_mutex_lock(&r->g->lock);
    zc_list_del(&r->reservation);
    pthread_cond_broadcast(&r->g->key_released);
    pthread_mutex_unlock(&r->g->lock);
    r->reserved = false;
}

enum gateway_error gateway_key_reserve(struct gateway_req *r)
{
    if (!reservation_add(r))
        return GATEWAY_SLOW_DOWN;
    int e = conflict_check_key(r);
    /* EACCES is not a conflict: the store's credentials may allow writing but not reading. */
    return e == -ENOENT || e == -ESTALE || e == -EACCES ? GATEWAY_OK : gateway_error_of_write(e);
}
