/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Invalidation of staged files whose path another node has changed.
 *
 * An uploaded file keeps its name in the mount until it is promoted to the cache, which happens
 * after close has returned. A remote change in that time would stay hidden behind the staged file.
 * Lookups of its path therefore wait, and the first of them asks the store. Most invalidations cover
 * a whole tree, as that of a global lock does, so the store usually still has the file's version, and
 * the wait ends. Otherwise the file is promoted at once, without being hashed or cached.
 *
 * A change that precedes the start of a commit does not matter: the commit either replaces it, or
 * fails and removes the file's name before close returns.
 */
#include "data/staging/commit/internal.h"

#include <string.h>

#define CHECK_NS (5 * ZC_NS_PER_S) /* short, because an unmount waits for the request */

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
    bool matters = !zc_list_empty(&f->link) && (file_is_committing(f) || !file_is_unsent(f));
    if (matters) {
        if (f->invalidation.state == INVALIDATION_NONE)
            f->invalidation.state = INVALIDATION_SUSPECTED;
        f->invalidation.at_ns = zc_now_ns();
    }
    pthread_mutex_unlock(&f->lock);
    if (matters && zc_list_empty(&f->invalidation.link)) {
        zc_list_push_back(&s->invalid_files, &f->invalidation.link);
        atomic_store(&s->has_invalid_files, true);
    }
    pthread_mutex_unlock(&s->lock);
    return matters;
}

static bool file_is_idle(const struct zc_staged *f, int64_t before_ns)
{
    return (f->state == STAGED_LIVE || f->state == STAGED_CACHED) && !file_is_unsent(f) &&
           !f->commit.pause && !(f->writers && f->content.passthrough) && f->remote.idle_ns &&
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
    if (expires && f->writers) /* the periodic scan discards it, since it has nothing unsent */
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

/* The request that compares the store's version with that of an invalidated file. */
struct version_check {
    struct zc_req req;
    struct zc_list link;
    struct zc_staged *f; /* with a reference */
    struct zc_stage_source *source;
    int64_t asked_ns;
    char version[ZC_VERSION_MAX + 1];
    char path[];
};

static void check_done(struct zc_req *req, int err)
{
    struct version_check *c = zc_container_of(req, struct version_check, req);
    struct zc_staged *f = c->f;
    struct zc_stage *s = f->stage;
    bool same = err == 0 && c->version[0] && strcmp(req->result.attr.version, c->version) == 0;
    pthread_mutex_lock(&f->lock);
    /* After a rename or another commit, a difference may be this mount's own doing. */
    bool applies = !f->commit.pause && !file_is_committing(f) && strcmp(f->path, c->path) == 0 &&
                   strcmp(f->remote.version, c->version) == 0;
    if (applies && !same && f->invalidation.state != INVALIDATION_NONE)
        f->invalidation.state = INVALIDATION_CONFIRMED;
    else if (applies && same && f->invalidation.at_ns < c->asked_ns)
        f->invalidation.state = INVALIDATION_NONE;
    f->invalidation.checking = false;
    pthread_mutex_unlock(&f->lock);
    zc_staged_unref(f);
    pthread_mutex_lock(&s->lock);
    atomic_fetch_sub(&s->requests, 1);
    atomic_fetch_sub(&c->source->requests, 1);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    free(c);
}

/* Adds a check of the file to the list, unless one is running or has failed. */
static void check_prepare(struct zc_staged *f, struct zc_list *checks)
{
    zc_assert_locked(&f->stage->lock);
    zc_assert_locked(&f->lock);
    if (f->invalidation.checking || f->invalidation.state == INVALIDATION_CONFIRMED ||
        atomic_load(&f->stage->stopping))
        return;
    struct version_check *c = calloc(1, sizeof(*c) + strlen(f->path) + 1);
    if (!c) {
        f->invalidation.state = INVALIDATION_CONFIRMED;
        return;
    }
    c->f = f;
    c->source = f->source;
    c->asked_ns = zc_now_ns();
    c->req = (struct zc_req){.op = ZC_OP_STAT,
                             .prio = ZC_PRIO_DEMAND,
                             .deadline_ns = c->asked_ns + CHECK_NS,
                             .path = strcpy(c->path, f->path),
                             .version = strcpy(c->version, f->remote.version),
                             .done = check_done};
    f->invalidation.checking = true;
    zc_staged_ref(f);
    atomic_fetch_add(&f->stage->requests, 1);
    atomic_fetch_add(&f->source->requests, 1);
    zc_list_push_back(checks, &c->link);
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
    struct zc_list checks = ZC_LIST_INIT(checks);
    pthread_mutex_lock(&s->lock);
    zc_list_each_safe (struct zc_staged, f, &s->invalid_files, invalidation.link) {
        pthread_mutex_lock(&f->lock);
        if (f->invalidation.state == INVALIDATION_NONE) {
            zc_list_del(&f->invalidation.link);
        } else if (f->source == src && f->state != STAGED_QUARANTINED && !f->commit.pause &&
                   file_is_closing(f) && file_is_at_or_below(f, path)) {
            hides = true;
            check_prepare(f, &checks);
        }
        pthread_mutex_unlock(&f->lock);
    }
    atomic_store(&s->has_invalid_files, !zc_list_empty(&s->invalid_files));
    pthread_mutex_unlock(&s->lock);
    zc_list_drain (struct version_check, c, &checks, link)
        zc_backend_submit(c->source->be, &c->req);
    return hides;
}
