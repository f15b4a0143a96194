/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For the daemon after this one: which parts of files the cache has beside whole chunks, so that nothing is fetched
 * twice. Requests ahead of readers may be under way, and mostly end soon. Of those that are cancelled the bytes stay
 * that have come.
 */
#include "fetch/internal.h"

#include "base/state.h"
#include "base/thread.h"

#define SAVE_LAND_NS (150 * ZC_NS_PER_MS)

/* False: requests are still under way at that time. */
static bool save_landed(struct zc_fetch *f, int64_t until_ns)
{
    pthread_mutex_lock(&f->lock);
    while (f->flying && zc_cond_wait_until(&f->idle, &f->lock, until_ns)) {
    }
    bool landed = f->flying == 0;
    pthread_mutex_unlock(&f->lock);
    return landed;
}

/* All that are open, with references. */
static struct zc_object **save_objects(struct zc_fetch *f, size_t *n)
{
    *n = 0;
    pthread_mutex_lock(&f->lock);
    struct zc_object **all = calloc(f->live + 1, sizeof(struct zc_object *));
    for (size_t i = 0; i < FETCH_BUCKETS && all; i++) {
        zc_list_each (struct zc_object, o, &f->buckets[i], hash_link) {
            if (o->leaves) /* who closes it frees it */
                continue;
            o->refs++;
            all[(*n)++] = o;
        }
    }
    pthread_mutex_unlock(&f->lock);
    return all;
}

static void save_parts(struct zc_fetch *f, struct zc_state *s)
{
    int64_t now = zc_now_ns();
    size_t n;
    bool landed = save_landed(f, now + SAVE_LAND_NS);
    zc_autofree struct zc_object **all = save_objects(f, &n);
    for (size_t i = 0; i < n && !landed; i++)
        fetch_cancel(all[i], NULL);
    if (!landed)
        save_landed(f, now + 2 * SAVE_LAND_NS);
    zc_cache_blocks_state(f->cache, s);
    for (size_t i = 0; i < n; i++) {
        if (!atomic_load(&all[i]->stale) && !zc_object_complete(all[i]))
            fetch_chunks_save(all[i], s);
        fetch_object_unref(all[i]);
    }
    zc_cache_blocks_saved(s);
}

void zc_fetch_state(struct zc_fetch *f, struct zc_state *s)
{
    zc_state_part(s, "parts");
    if (s->loads)
        zc_cache_blocks_state(f->cache, s);
    else
        save_parts(f, s);
}
