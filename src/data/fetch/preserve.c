/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preservation of open files: downloads the rest of every open object whose version the mount is
 * about to delete or replace in the store.
 *
 * The download stops as soon as the object's last reader closes it. Read-ahead starts small and
 * grows, because the kernel reports a close asynchronously: an application that closes a large file
 * and then unlinks it may still count as a reader for a moment.
 */
#include "data/fetch/internal.h"

#include "backend/layers/layers.h"
#include "base/buf.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>

struct preserve {
    struct zc_waiter waiter;
    struct fetch_object **objects; /* referenced; the last element is being downloaded */
    size_t n, cap;
    uint64_t pos;        /* start of the chunk that is being waited for */
    uint64_t engine_end; /* end of the range that was requested as read-ahead */
    struct zc_job store; /* copies the chunk at `pos` from memory to the cache */
    bool store_tried;
    zc_fetch_preserve_fn *fn;
    void *user;
};

/* Returns true if anything but a peer or the prefetcher has the object open. */
static bool has_readers(const struct fetch_object *o)
{
    zc_assert_locked(&o->fetch->lock);
    return o->opens > o->background_opens;
}

static bool in_scope(const struct fetch_object *o, const char *path,
                     const struct zc_fetch_scope *scope)
{
    size_t n = strlen(scope->path);
    if (strcmp(o->identity, scope->src->identity) != 0)
        return false;
    return n == 0 || (strncmp(path, scope->path, n) == 0 && (!path[n] || path[n] == '/'));
}

static bool is_endangered(struct fetch_object *o, const struct zc_fetch_scope *scopes, size_t n)
{
    if (!has_readers(o) || atomic_load(&o->stale))
        return false;
    zc_autofree char *moved = fetch_path_after_moves(o);
    for (size_t i = 0; i < n; i++) {
        if (in_scope(o, fetch_object_path(o), &scopes[i]) ||
            (moved && in_scope(o, moved, &scopes[i])))
            return true;
    }
    return false;
}

static int preserve_collect(struct zc_fetch *f, struct preserve *p,
                            const struct zc_fetch_scope *scopes, size_t n)
{
    int r = 0;
    pthread_mutex_lock(&f->lock);
    for (size_t i = 0; i < FETCH_BUCKETS && f->live; i++) {
        zc_list_each (struct fetch_object, o, &f->buckets[i], hash_link) {
            if (!is_endangered(o, scopes, n))
                continue;
            o->preserved = true;
            if (fetch_object_complete(o))
                continue;
            if (zc_grow(p->objects, p->cap, p->n + 1)) {
                o->refs++;
                p->objects[p->n++] = o;
            } else {
                r = -ENOMEM;
            }
        }
    }
    pthread_mutex_unlock(&f->lock);
    return r;
}

static void preserve_next_object(struct preserve *p)
{
    fetch_object_unref(p->objects[--p->n]);
    p->pos = p->engine_end = 0;
}

static void preserve_free(struct preserve *p)
{
    while (p->n)
        preserve_next_object(p);
    free(p->objects);
    free(p);
}

/* Asks the cache to evict other files for this object. -ENOSPC: the object can never fit. */
static int preserve_admit(struct fetch_object *o)
{
    struct zc_cache_stats cache;
    zc_cache_get_stats(o->fetch->cache, &cache);
    if (!o->cobj || o->size > cache.capacity_bytes)
        return -ENOSPC;
    zc_cobj_preserve(o->fetch->cache, o->cobj);
    return 0;
}

/* Returns the opener whose source downloads the object: a reader's, because the download is for the
 * readers, and the source that deletes the file may lack the permission to read it. */
static struct zc_object *preserve_opener(struct fetch_object *o)
{
    pthread_mutex_lock(&o->fetch->lock);
    struct zc_object *via = &o->opener;
    while (via && (!via->readers || via->src->closed))
        via = via->next;
    pthread_mutex_unlock(&o->fetch->lock);
    return via;
}

/* Requests the chunk at p->pos, and read-ahead of up to twice the bytes that precede it. Returns as
   zc_object_request does. After a return of 0 another thread may already have freed p. */
static int preserve_request(struct preserve *p, struct fetch_object *o)
{
    uint64_t window = ZC_MIN(2 * p->pos, o->fetch->cfg.ahead);
    struct zc_object *via = preserve_opener(o);
    if (!via)
        return -ESTALE;
    int r = p->pos == 0 ? preserve_admit(o) : 0;
    if (r < 0)
        return r;
    if (p->engine_end < p->pos + window / 2) {
        p->engine_end = p->pos + window;
        zc_object_prefetch(via, p->pos, window, ZC_PRIO_AHEAD);
    }
    return zc_object_request(via, p->pos, o->fetch->cfg.chunk_size, false, ZC_PRIO_DEMAND,
                             &p->waiter);
}

/* Handles the result for the chunk at p->pos and advances to the next chunk or object. Returns an
   error only if a later attempt could still save the object. */
static int preserve_advance(struct preserve *p, int err)
{
    struct fetch_object *o = p->objects[p->n - 1];
    uint64_t len = ZC_MIN(o->fetch->cfg.chunk_size, o->size - p->pos);
    if (err == 0 && !zc_object_in_file(&o->opener, p->pos, len))
        err = -ENOSPC; /* the chunk went to memory, which does not keep it */
    pthread_mutex_lock(&o->fetch->lock);
    bool needed = has_readers(o);
    pthread_mutex_unlock(&o->fetch->lock);
    if (needed && (zc_error_is_retryable(err) || err == -ENOMEM || err == -ESHUTDOWN))
        return err;
    if (needed && err < 0 && err != -ESTALE)
        zc_warn(
            "%s/%s is removed or replaced while it is open, and cannot be cached (%s): reads of "
            "its uncached bytes will fail with ESTALE%s",
            o->identity, fetch_object_path(o), strerror(-err),
            err == -ENOSPC ? "; a larger --cache-size prevents that" : "");
    p->pos += len;
    p->store_tried = false;
    if (!needed || err < 0 || p->pos == o->size)
        preserve_next_object(p);
    return 0;
}

/* Starts to copy the present chunk at p->pos to the cache, if an earlier read found the cache full
   and left it in memory. After a return of true another thread may already have freed p. */
static bool preserve_start_store(struct preserve *p)
{
    struct fetch_object *o = p->objects[p->n - 1];
    uint64_t len = ZC_MIN(o->fetch->cfg.chunk_size, o->size - p->pos);
    if (p->store_tried || zc_object_in_file(&o->opener, p->pos, len))
        return false;
    p->store_tried = true;
    return zc_worker_post(&o->fetch->writer, &p->store, 0);
}

/* Works through the chunks until it has to wait for one (0), all objects are done (1), or an error
   ends the preservation. */
static int preserve_run(struct preserve *p)
{
    while (p->n) {
        int r = preserve_request(p, p->objects[p->n - 1]);
        if (r == 0 || (r == 1 && preserve_start_store(p)))
            return 0;
        r = preserve_advance(p, ZC_MIN(r, 0));
        if (r < 0)
            return r;
    }
    return 1;
}

/* Continues after a wait, or ends the preservation if `r` is an error. */
static void preserve_resume(struct preserve *p, int r)
{
    zc_fetch_preserve_fn *fn = p->fn;
    void *user = p->user;
    if (r == 0)
        r = preserve_run(p);
    if (r == 0)
        return;
    preserve_free(p);
    fn(user, ZC_MIN(r, 0));
}

static void preserve_chunk_done(struct zc_waiter *w, int err)
{
    struct preserve *p = zc_container_of(w, struct preserve, waiter);
    if (err < 0 || !preserve_start_store(p))
        preserve_resume(p, preserve_advance(p, err));
}

/* The chunk is requested again afterwards, because its memory may have been freed meanwhile. */
static void preserve_store(struct zc_job *job, bool ending)
{
    struct preserve *p = zc_container_of(job, struct preserve, store);
    struct fetch_object *o = p->objects[p->n - 1];
    if (!ending)
        fetch_store_from_memory(fetch_chunk(o, (uint32_t)(p->pos / o->fetch->cfg.chunk_size)));
    preserve_resume(p, ending ? -ESHUTDOWN : 0);
}

int zc_fetch_preserve(struct zc_fetch *f, const struct zc_fetch_scope *scopes, size_t n,
                      zc_fetch_preserve_fn *fn, void *user)
{
    struct preserve *p = malloc(sizeof(*p));
    if (!p)
        return -ENOMEM;
    *p = (struct preserve){
        .waiter.done = preserve_chunk_done, .store.run = preserve_store, .fn = fn, .user = user};
    int r = preserve_collect(f, p, scopes, n);
    if (r == 0)
        r = preserve_run(p);
    if (r != 0)
        preserve_free(p);
    return r;
}
