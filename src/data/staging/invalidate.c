/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Invalidation of staged files whose path another node has changed.
 *
 * An uploaded file keeps its name in the mount until it is promoted to the cache, which happens
 * after close has returned. A remote change in that time would stay hidden behind the staged file.
 * Such a file is therefore promoted without being hashed or cached, and lookups of its path wait
 * for the promotion.
 *
 * A change that precedes the start of a commit does not matter: the commit either replaces it, or
 * fails and removes the file's name before close returns.
 */
#include "data/staging/internal.h"

#include <string.h>

bool file_is_closing(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    int64_t since_ns = ZC_MAX(f->remote.committed_ns, f->remote.closed_ns);
    return f->change.stored == f->change.last && !file_is_discarded(f) &&
           (f->writers == 0 || zc_now_ns() - since_ns < STAGE_CLOSING_NS);
}

bool zc_staged_invalidate(struct zc_staged *f)
{
    struct zc_stage *s = f->stage;
    pthread_mutex_lock(&s->lock);
    pthread_mutex_lock(&f->lock);
    bool matters = !zc_list_empty(&f->link) && (f->commit.kind || !file_is_unsent(f));
    f->remote.invalid = f->remote.invalid || matters;
    pthread_mutex_unlock(&f->lock);
    if (matters && zc_list_empty(&f->invalid_link)) {
        zc_list_push_back(&s->invalid_files, &f->invalid_link);
        atomic_store(&s->has_invalid_files, true);
    }
    pthread_mutex_unlock(&s->lock);
    return matters;
}

static bool file_is_idle(const struct zc_staged *f, int64_t before_ns)
{
    return f->state == STAGED_LIVE && f->writers && !file_is_unsent(f) && !f->pause &&
           !f->passthrough && f->remote.idle_ns &&
           ZC_MAX(f->remote.idle_ns, f->remote.committed_ns) < before_ns;
}

bool zc_staged_is_idle(struct zc_staged *f, int64_t before_ns)
{
    pthread_mutex_lock(&f->lock);
    bool idle = file_is_idle(f, before_ns);
    pthread_mutex_unlock(&f->lock);
    return idle;
}

bool zc_staged_expire(struct zc_staged *f, const char *version, int64_t asked_ns)
{
    pthread_mutex_lock(&f->lock);
    bool idle = file_is_idle(f, asked_ns) && !f->checksums.writing;
    bool expires = idle && strcmp(version, f->remote.version) != 0;
    if (idle)
        f->remote.idle_ns = asked_ns;
    if (expires) /* the periodic scan discards it, since it has nothing unsent */
        file_quarantine(f);
    pthread_mutex_unlock(&f->lock);
    return expires;
}

/* Returns true if `path` is the file's path or one of its ancestors. */
static bool file_is_at_or_below(const struct zc_staged *f, const char *path)
{
    zc_assert_locked(&f->lock);
    size_t n = strlen(path);
    return strncmp(f->path, path, n) == 0 && (n == 0 || !f->path[n] || f->path[n] == '/');
}

bool zc_stage_has_invalid_files(struct zc_stage *s)
{
    return atomic_load(&s->has_invalid_files);
}

bool zc_stage_hides_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path)
{
    if (atomic_load(&s->frozen) || atomic_load(&s->stopping)) /* no promotion would follow */
        return false;
    bool hides = false;
    pthread_mutex_lock(&s->lock);
    zc_list_each_safe (struct zc_staged, f, &s->invalid_files, invalid_link) {
        pthread_mutex_lock(&f->lock);
        if (!f->remote.invalid)
            zc_list_del(&f->invalid_link);
        else if (f->source == src && f->state != STAGED_QUARANTINED && !f->pause &&
                 file_is_closing(f) && file_is_at_or_below(f, path))
            hides = true;
        pthread_mutex_unlock(&f->lock);
    }
    atomic_store(&s->has_invalid_files, !zc_list_empty(&s->invalid_files));
    pthread_mutex_unlock(&s->lock);
    return hides;
}
