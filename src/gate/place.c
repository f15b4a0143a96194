/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a path of the mount can have a new key. S3 takes both `a` and `a/b`, but in the mount `a` is a file or
 * a folder, and one of them would hide the other. So the gateway refuses a key below a file, and one that is
 * the path of a folder.
 *
 * Two requests that make such a pair at the same time would both find nothing in their way. So each is on a
 * list until the store has answered, and a client whose key does not fit to one of them is told to try again.
 *
 * Requests for one key wait for each other. Two objects with equal bytes have one version, and what the gateway
 * remembers of their metadata would else be that of the answer that came last, not that of the last object.
 */
#include "gate/internal.h"

#include <errno.h>
#include <string.h>

/* ------------------------------------------------------------------ what is there */

/* Looks at a name of the key: a folder, or the file itself. The mount may remember what others have removed
   since, so the store is asked before the key is refused. */
static int place_look(struct gate_req *r, uint64_t dir, const char *name, bool folder,
                      struct zc_node *next)
{
    for (int anew = 0; anew <= 1; anew++) {
        int e = gate_lookup(r, dir, name, anew, next);
        if (e < 0)
            return e;
        if ((next->kind == ZC_KIND_DIR && !next->link) == folder)
            return 0;
    }
    return folder ? -ENOTDIR : -EISDIR;
}

/* Follows the key from the source's directory on, as far as there is something. */
static int place_walk(struct gate_req *r)
{
    zc_autofree char *key = strdup(r->key);
    struct zc_node at = {.id = r->node};
    int e = key ? 0 : -ENOMEM;
    for (char *rest = key; e == 0 && rest && *rest;) {
        const char *name = strsep(&rest, "/");
        e = place_look(r, at.id, name, rest != NULL, &at);
    }
    return e;
}

/* ------------------------------------------------------------------ what is about to be there */

static bool place_is_below(const char *key, const char *file)
{
    size_t n = strlen(file);
    return strncmp(key, file, n) == 0 && key[n] == '/' && file[n - 1] != '/';
}

/* Under the lock. *same: another request has the key. */
static bool place_is_free(const struct gate_req *r, bool *same)
{
    bool free = true;
    *same = false;
    zc_list_each (const struct gate_req, o, &r->g->places, place) {
        if (strcmp(o->bucket, r->bucket) != 0)
            continue;
        free = free && !place_is_below(o->key, r->key) && !place_is_below(r->key, o->key);
        *same = *same || strcmp(o->key, r->key) == 0;
    }
    return free;
}

static bool place_enter(struct gate_req *r)
{
    struct zc_gate *g = r->g;
    bool free, same;
    pthread_mutex_lock(&g->lock);
    while ((free = place_is_free(r, &same)) && same)
        pthread_cond_wait(&g->place_left, &g->lock);
    if (free)
        zc_list_push_back(&g->places, &r->place);
    r->placed = free;
    pthread_mutex_unlock(&g->lock);
    return free;
}

void gate_place_leave(struct gate_req *r)
{
    if (!r->placed)
        return;
    pthread_mutex_lock(&r->g->lock);
    zc_list_del(&r->place);
    pthread_cond_broadcast(&r->g->place_left);
    pthread_mutex_unlock(&r->g->lock);
    r->placed = false;
}

enum gate_error gate_place(struct gate_req *r)
{
    if (!place_enter(r))
        return GATE_SLOW_DOWN;
    int e = place_walk(r);
    /* Credentials may allow writes alone. */
    return e == -ENOENT || e == -ESTALE || e == -EACCES ? GATE_OK : gate_error_of_change(e);
}
