/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of rename locks that a source has found, and the judgment of their progress.
 *
 * Progress is a write below the target. It is dated by the store's clock, so that a mount need not
 * wait to learn that a lock is a day old. Each write counts only once, and never as later than the
 * moment at which it is seen, so a time in the future cannot prolong a wait.
 */
#include "backend/rename_locks.h"

#include <pthread.h>
#include <search.h>
#include <stdatomic.h>
#include <string.h>

struct rename_lock {
    const char *dir; /* not terminated in a search key */
    size_t len;
    int64_t lock_mtime_ns, key_mtime_ns; /* the writes that have been counted */
    int64_t progress_ns, reported_ns;    /* by zc_now_ns() */
    bool stalled, has_stalled;
    char text[];
};

struct zc_rename_locks {
    atomic_uint refs;
    _Atomic size_t n;
    pthread_mutex_t mutex;
    void *tree; /* tsearch(3), of struct rename_lock */
};

bool zc_rename_is_lock_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    return strcmp(slash ? slash + 1 : path, ZC_RENAME_LOCK) == 0;
}

bool zc_rename_is_lock(const char *path, const struct zc_attr *attr)
{
    return attr->kind == ZC_KIND_FILE && attr->size == 0 && zc_rename_is_lock_name(path);
}

struct zc_rename_locks *zc_rename_locks_new(void)
{
    struct zc_rename_locks *t = calloc(1, sizeof(*t));
    if (!t)
        return NULL;
    t->refs = 1;
    pthread_mutex_init(&t->mutex, NULL);
    return t;
}

void zc_rename_locks_ref(struct zc_rename_locks *t)
{
    if (t)
        atomic_fetch_add(&t->refs, 1);
}

void zc_rename_locks_unref(struct zc_rename_locks *t)
{
    if (!t || atomic_fetch_sub(&t->refs, 1) > 1)
        return;
    tdestroy(t->tree, free);
    pthread_mutex_destroy(&t->mutex);
    free(t);
}

static int lock_compare(const void *a, const void *b)
{
    const struct rename_lock *x = a, *y = b;
    if (x->len != y->len)
        return x->len < y->len ? -1 : 1;
    return memcmp(x->dir, y->dir, x->len);
}

static struct rename_lock *lock_at(struct zc_rename_locks *t, const char *dir, size_t len)
{
    const struct rename_lock key = {.dir = dir, .len = len};
    struct rename_lock *const *found = tfind(&key, &t->tree, lock_compare);
    return found ? *found : NULL;
}

/* See rename_locks_find. Under the mutex. */
static struct rename_lock *lock_above(struct zc_rename_locks *t, const char *path, size_t len,
                                      size_t from)
{
    for (size_t n = from; n <= len; n++) {
        struct rename_lock *l = n == 0 || n == len || path[n] == '/' ? lock_at(t, path, n) : NULL;
        if (l)
            return l;
    }
    return NULL;
}

enum zc_rename_state zc_rename_locks_state(struct zc_rename_locks *t, const char *dir)
{
    enum zc_rename_state state = ZC_RENAME_NONE;
    if (!t || atomic_load(&t->n) == 0)
        return state;
    size_t len = strlen(dir);
    pthread_mutex_lock(&t->mutex);
    for (const struct rename_lock *l = lock_above(t, dir, len, 0); l && state != ZC_RENAME_STALLED;
         l = lock_above(t, dir, len, l->len + 1))
        state = l->stalled ? ZC_RENAME_STALLED : ZC_RENAME_ACTIVE;
    pthread_mutex_unlock(&t->mutex);
    return state;
}

bool rename_locks_find(struct zc_rename_locks *t, const char *path, size_t len, size_t *at)
{
    if (atomic_load(&t->n) == 0)
        return false;
    pthread_mutex_lock(&t->mutex);
    const struct rename_lock *l = lock_above(t, path, len, *at);
    if (l)
        *at = l->len;
    pthread_mutex_unlock(&t->mutex);
    return l != NULL;
}

static struct rename_lock *lock_add(struct zc_rename_locks *t, const char *dir)
{
    size_t len = strlen(dir);
    struct rename_lock *l = malloc(sizeof(*l) + len + 1);
    if (!l)
        return NULL;
    *l = (struct rename_lock){.len = len, .lock_mtime_ns = INT64_MIN, .progress_ns = INT64_MIN};
    l->dir = memcpy(l->text, dir, len + 1);
    if (!tsearch(l, &t->tree, lock_compare)) {
        free(l);
        return NULL;
    }
    atomic_fetch_add(&t->n, 1);
    return l;
}

/* Counts the write as progress, unless *counted_ns shows that it is known. */
static void lock_count_write(struct rename_lock *l, struct rename_write write, int64_t *counted_ns,
                             int64_t now)
{
    if (write.mtime_ns == *counted_ns)
        return;
    *counted_ns = write.mtime_ns;
    int64_t age_ns = ZC_MIN(ZC_MAX(write.age_ns, (int64_t)0), ZC_RENAME_STALL_NS);
    l->progress_ns = ZC_MAX(l->progress_ns, now - age_ns);
    l->stalled = false;
}

static enum rename_verdict lock_judge(struct rename_lock *l, bool has_keys, int64_t now)
{
    if (now - l->progress_ns < ZC_RENAME_STALL_NS)
        return RENAME_PROGRESSES;
    if (!l->stalled && !has_keys)
        return RENAME_NEEDS_KEYS;
    bool reported = l->has_stalled && now - l->reported_ns < ZC_RENAME_STALL_NS;
    l->stalled = l->has_stalled = true;
    if (reported)
        return RENAME_STALLS;
    l->reported_ns = now;
    return RENAME_STALLS_UNREPORTED;
}

int rename_locks_observe(struct zc_rename_locks *t, const char *dir, struct rename_write lock,
                         const struct rename_write *newest_key)
{
    int verdict = -ENOMEM;
    pthread_mutex_lock(&t->mutex);
    int64_t now = zc_now_ns();
    struct rename_lock *l = lock_at(t, dir, strlen(dir));
    if (!l)
        l = lock_add(t, dir);
    if (l) {
        lock_count_write(l, lock, &l->lock_mtime_ns, now);
        if (newest_key)
            lock_count_write(l, *newest_key, &l->key_mtime_ns, now);
        verdict = (int)lock_judge(l, newest_key != NULL, now);
    }
    pthread_mutex_unlock(&t->mutex);
    return verdict;
}

bool rename_locks_forget(struct zc_rename_locks *t, const char *dir)
{
    pthread_mutex_lock(&t->mutex);
    zc_autofree struct rename_lock *l = lock_at(t, dir, strlen(dir));
    if (l) {
        tdelete(l, &t->tree, lock_compare);
        atomic_fetch_sub(&t->n, 1);
    }
    pthread_mutex_unlock(&t->mutex);
    return l && l->has_stalled;
}
