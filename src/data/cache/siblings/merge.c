/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replacement of a complete backing file with a link to a twin, in the background. Mounts that read a
 * file at the same time each complete a copy. All choose the oldest one, so they need not agree on it.
 */
#include "data/cache/cache_priv.h"

#include "base/thread.h"

#include <errno.h>
#include <fcntl.h>

#define MERGE_PAUSE_NS (50 * ZC_NS_PER_MS) /* before the first attempt; it doubles for each */
#define MERGE_PAUSE_MAX_NS (60 * ZC_NS_PER_S)

struct merge {
    struct zc_job job;
    struct zc_cache *c;
    struct zc_shared_file file;
    int64_t pause_ns;
};

/* Finds the slot of a complete object that has its own backing file. Returns 0, -EBUSY if that file
 * cannot be replaced at the moment, or -ENOENT. */
static int merge_find_slot(struct zc_cache *c, struct zc_objid id, uint32_t *slot)
{
    zc_assert_locked(&c->lock);
    *slot = c->stop || c->handed_over ? SLOT_NONE : table_find(&c->table, id);
    if (*slot == SLOT_NONE)
        return -ENOENT;
    const struct slot *s = table_slot(&c->table, *slot);
    if (!(s->flags & SLOT_COMPLETE) || content_is_shared(c, *slot))
        return -ENOENT;
    bool in_kernel = s->flags & SLOT_LEASE_IN_USE ||
                     (s->flags & SLOT_PINNED && (s->u.obj->exposed || s->flags & SLOT_LEASED));
    return in_kernel || s->flags & SLOT_BUSY ? -EBUSY : 0;
}

/* Returns as merge_find_slot does, and -EBUSY while the object is unverified. */
static int merge_verify_own(struct zc_cache *c, struct zc_objid id)
{
    uint32_t slot;
    pthread_mutex_lock(&c->lock);
    int r = merge_find_slot(c, id, &slot);
    if (r == 0 &&
        (table_slot(&c->table, slot)->flags & (SLOT_UNVERIFIED | SLOT_PINNED)) == SLOT_UNVERIFIED) {
        verify_slot(c, slot);
        r = merge_find_slot(c, id, &slot);
    }
    if (r != -ENOENT && !(table_slot(&c->table, slot)->flags & SLOT_UNVERIFIED))
        r = 0;
    else if (r == 0)
        r = -EBUSY;
    pthread_mutex_unlock(&c->lock);
    return r;
}

static bool merge_is_stopped(struct zc_cache *c, void *user)
{
    return c->stop;
}

/* Replaces the backing file with the twin, which is open as `fd`. The daemon's readers continue in the
 * twin. Returns as merge_find_slot does. */
static int merge_replace(struct zc_cache *c, struct zc_objid id, const struct twin *t, int fd)
{
    uint32_t slot;
    pthread_mutex_lock(&c->lock);
    int r = merge_find_slot(c, id, &slot);
    if (r < 0) {
        pthread_mutex_unlock(&c->lock);
        return r;
    }
    struct slot *s = table_slot(&c->table, slot);
    struct victim v = cache_victim(c, slot);
    struct zc_cobj *o = s->flags & SLOT_PINNED ? s->u.obj : NULL;
    s->flags = (s->flags | SLOT_BUSY) & ~(uint32_t)SLOT_LEASED;
    content_remove(c, slot);
    if (o) {
        o->refs++;
        o->reclaim = ZC_RECLAIM_FILE;
    }
    pthread_mutex_unlock(&c->lock);
    if (v.lent)
        cache_recall(c, v.borrower);
    r = twin_link(c, t, id);
    if (r == 0 && o)
        dup3(fd, o->fd, O_CLOEXEC);
    pthread_mutex_lock(&c->lock);
    if (o)
        o->reclaim = ZC_RECLAIM_NOTHING;
    cache_idle(c, s);
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->lock);
    if (o)
        zc_cobj_release(c, o);
    return r < 0 ? -ENOENT : 0;
}

/* Returns 0 if the object's file is now the one that siblings should link, -EBUSY or -ENOENT. */
static int merge_try(struct zc_cache *c, const struct zc_shared_file *f)
{
    struct twin t;
    struct stat own, st;
    int r = merge_verify_own(c, f->id);
    if (r < 0 || store_file_stat(c->store, f->id, &own) < 0)
        return r < 0 ? r : -ENOENT;
    if (!twin_find(c, f, true, &t) || !twin_is_older(&t.file.st, &own))
        return 0;
    zc_autoclose int fd =
        openat(c->store->parent, t.file.path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0 ||
        offer_fingerprint(c, &st) != offer_fingerprint(c, &t.file.st))
        return -EBUSY;
    if (!t.verified && verify_file(c, f->id, fd, f->size, NULL, merge_is_stopped, NULL) != 1)
        return 0;
    t.offer.file = offer_fingerprint(c, &st);
    offers_put(c, f->name, 0, t.offer); /* a later attempt need not verify it again */
    return merge_replace(c, f->id, &t, fd);
}

static void merge_run(struct zc_job *job, bool ending)
{
    struct merge *m = zc_container_of(job, struct merge, job);
    int r = ending || !offers_are_usable(m->c) ? -ENOENT : merge_try(m->c, &m->file);
    if (r == 0)
        zc_siblings_offer(m->c, &m->file);
    m->pause_ns = ZC_MIN(2 * m->pause_ns, MERGE_PAUSE_MAX_NS);
    if (r != -EBUSY || !zc_worker_post(&m->c->content.worker, job, zc_now_ns() + m->pause_ns))
        free(m);
}

void zc_siblings_merge(struct zc_cache *c, const struct zc_shared_file *f)
{
    if (!f->links)
        siblings_note_copy(c, f->id);
    struct merge *m = f->links ? malloc(sizeof(*m)) : NULL;
    if (!m)
        return;
    *m = (struct merge){{.run = merge_run}, c, *f, MERGE_PAUSE_NS};
    if (!zc_worker_post(&c->content.worker, &m->job, zc_now_ns() + m->pause_ns))
        free(m);
}
