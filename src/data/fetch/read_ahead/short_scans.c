/* SPDX-License-Identifier: Apache-2.0 */
/* The source's record of short scans: the last one that was closed, and one that is still open. */
#include "data/fetch/read_ahead/short_scans.h"

#include "base/lock.h"
#include "data/fetch/internal.h"

/* A longer scan predicts nothing, because a wrong prediction would drain too large a window. */
#define SCAN_SHORT_LENGTH (24 * ZC_MIB)
#define SCAN_LOOK_LENGTH ZC_MIB /* covers an application's buffer and the kernel's read-ahead */

void short_scan_init(struct short_scan *s, struct zc_object *o)
{
    *s = (struct short_scan){.o = o, .link = ZC_LIST_INIT(s->link)};
}

static bool object_is_idle(struct fetch_object *o)
{
    pthread_mutex_lock(&o->lock);
    bool idle = zc_list_empty(&o->flights);
    pthread_mutex_unlock(&o->lock);
    return idle;
}

void short_scan_predict(struct short_scan *s)
{
    struct zc_fetch_src *src = s->o->src;
    uint64_t closed_end = src->short_scan_end;
    if (closed_end)
        s->end = closed_end;
    if (closed_end || !src->open_scan)
        return;
    pthread_mutex_lock(&src->fetch->lock);
    src = s->o->src; /* it changes under the lock */
    struct fetch_object *earlier = src->open_scan;
    if (earlier && earlier != s->o->shared && zc_list_empty(&s->link) && object_is_idle(earlier)) {
        s->end = src->open_scan_end;
        zc_list_push_back(&src->held_scans, &s->link);
    }
    pthread_mutex_unlock(&src->fetch->lock);
}

static void scan_release(struct short_scan *s)
{
    zc_assert_locked(&s->o->shared->fetch->lock);
    if (!zc_list_empty(&s->link))
        s->end = 0;
    zc_list_del(&s->link);
}

void short_scan_advance(struct short_scan *s, uint64_t from, uint64_t to)
{
    if (from > SCAN_LOOK_LENGTH || s->o->shared->size <= SCAN_LOOK_LENGTH)
        return;
    pthread_mutex_lock(&s->o->shared->fetch->lock);
    struct zc_fetch_src *src = s->o->src;
    s->scans = true;
    if (to > SCAN_LOOK_LENGTH) {
        src->open_scan = NULL;
        scan_release(s);
        s->refutes = !zc_list_empty(&src->held_scans);
    } else if (!src->open_scan || src->open_scan == s->o->shared) {
        src->open_scan = s->o->shared;
        src->open_scan_end = to;
    }
    pthread_mutex_unlock(&src->fetch->lock);
}

/* Releases the oldest scan that was held back, and returns its object with a background open.
 * Returns NULL if there is none. */
static struct zc_object *scans_release_next(struct zc_fetch_src *src)
{
    struct zc_object *o = NULL;
    pthread_mutex_lock(&src->fetch->lock);
    while (!o && !zc_list_empty(&src->held_scans)) {
        struct short_scan *s = zc_list_entry(src->held_scans.next, struct short_scan, link);
        scan_release(s);
        o = s->scans ? s->o : NULL;
    }
    if (o) {
        o->shared->refs++;
        o->shared->opens++;
        o->shared->background_opens++;
    }
    pthread_mutex_unlock(&src->fetch->lock);
    return o;
}

void short_scan_release_others(struct short_scan *s)
{
    if (!s->refutes || !atomic_exchange(&s->refutes, false))
        return;
    struct zc_fetch_src *src = s->o->src;
    for (struct zc_object *o; (o = scans_release_next(src));) {
        uint64_t len = ZC_MIN(ZC_MIN(SCAN_HEAD_START, src->fetch->cfg.ahead), o->shared->size);
        if (len && len <= fetch_budget(src, false))
            fetch_prefetch(o, 0, len, ZC_PRIO_AHEAD, FETCH_SPECULATIVE | FETCH_DISK_ONLY);
        zc_object_close_background(o);
    }
}

void short_scan_close(struct short_scan *s, uint64_t end, uint64_t bytes)
{
    struct zc_fetch_src *src = s->o->src;
    struct fetch_object *o = s->o->shared;
    if (end)
        src->short_scan_end = bytes < ZC_MIN(SCAN_SHORT_LENGTH, o->size / 2) ? end : 0;
    pthread_mutex_lock(&o->fetch->lock);
    src = s->o->src; /* it changes under the lock */
    scan_release(s);
    if (src->open_scan == o)
        src->open_scan = NULL;
    pthread_mutex_unlock(&o->fetch->lock);
}

void short_scans_forget(struct zc_fetch_src *src)
{
    zc_assert_locked(&src->fetch->lock);
    src->open_scan = NULL;
    zc_list_each_safe (struct short_scan, s, &src->held_scans, link)
        scan_release(s);
}
