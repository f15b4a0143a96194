/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data transfer of a draining node. The cache index yields the files of which this node owned
 * at least one piece. These files are warmed on all nodes: each node fetches the pieces that it has
 * come to own, and asks this node first (zc_cluster_previous_owners).
 *
 * A cache may hold millions of files, so they are processed in batches of tens of thousands,
 * selected by their IDs.
 */
#include "control/fleet/drain.h"

#include "base/json.h"
#include "base/log.h"
#include "base/plural.h"
#include "base/text.h"
#include "base/units.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#define LEAVE_FILES 50000 /* approximate number of files per batch */
#define LEAVE_POLL_MS 200

struct zc_leave {
    struct zc_leave_config cfg;
    pthread_t thread;
    _Atomic bool stop, done;
};

struct leave_batch {
    const struct zc_leave_config *cfg;
    uint64_t batch, batches;
    char **paths;
    size_t n, cap;
};

static void batch_free(struct leave_batch *s)
{
    for (size_t i = 0; i < s->n; i++)
        free(s->paths[i]);
    free(s->paths);
}

/* Returns true if this node owned or held at least one piece of the object. */
static bool batch_owned(const struct leave_batch *s, const struct zc_cache_resident *r)
{
    for (uint64_t at = 0; at < r->size; at += ZC_CLUSTER_GROUP) {
        if (!s->cfg->spare(s->cfg->part.user, r->id, at))
            return true;
    }
    return false;
}

static int batch_add_file(void *user, const struct zc_cache_resident *r)
{
    struct leave_batch *s = user;
    const char *at = json_string_value(json_object_getn(s->cfg->places, r->source, r->source_len));
    if (!at || r->id.id.hi % s->batches != s->batch || !batch_owned(s, r))
        return 0;
    if (!zc_grow(s->paths, s->cap, s->n + 1))
        return -ENOMEM;
    s->paths[s->n] = zc_text_format("%s%s%.*s", at, *at ? "/" : "", (int)r->path_len, r->path);
    return s->paths[s->n++] ? 0 : -ENOMEM;
}

/* Warms one batch of files on all nodes and waits until that has finished. */
static int leave_hand_over(struct zc_leave *l, const struct leave_batch *s,
                           struct zc_warm_stats *sum)
{
    const struct zc_warm_request req = {
        .vfs = l->cfg.vfs, .owned = l->cfg.part, .paths = (const char *const *)s->paths, .n = s->n};
    struct zc_warm_stats now = {0};
    struct zc_cluster_warm *w;
    int r = zc_cluster_warm_start(&l->cfg.calls, &req, &w);
    if (r < 0)
        return r;
    while (!now.finished && !l->stop)
        zc_cluster_warm_poll(w, LEAVE_POLL_MS, &now);
    zc_cluster_warm_end(w);
    zc_warm_add(sum, &now);
    return 0;
}

static void *leave_main(void *arg)
{
    struct zc_leave *l = arg;
    struct zc_cache_stats cache;
    struct zc_warm_stats sum = {0};
    char size[24];
    int r = 0;
    pthread_setname_np(pthread_self(), "zc-leave");
    zc_cache_get_stats(l->cfg.cache, &cache);
    struct leave_batch s = {.cfg = &l->cfg, .batches = cache.objects / LEAVE_FILES + 1};
    for (; s.batch < s.batches && r == 0 && !l->stop; s.batch++) {
        s.paths = NULL;
        s.n = s.cap = 0;
        r = zc_cache_census(l->cfg.cache, batch_add_file, &s);
        if (r == 0 && s.n)
            r = leave_hand_over(l, &s, &sum);
        batch_free(&s);
    }
    zc_format_size(sum.bytes_done, size, sizeof(size));
    if (r < 0)
        zc_warn("cluster: cannot hand over cached files to the other nodes: %s", strerror(-r));
    else
        zc_info("cluster: the other nodes have %llu file%s (%s) of this one%s",
                (unsigned long long)sum.files_done, zc_plural(sum.files_done), size,
                l->stop ? "; there are more" : "");
    l->done = true;
    return NULL;
}

struct zc_leave *zc_leave_start(const struct zc_leave_config *cfg)
{
    struct zc_leave *l = calloc(1, sizeof(*l));
    if (l)
        l->cfg = *cfg;
    if (l && pthread_create(&l->thread, NULL, leave_main, l) == 0)
        return l;
    json_decref(cfg->places);
    free(l);
    return NULL;
}

bool zc_leave_done(const struct zc_leave *l)
{
    return l->done;
}

void zc_leave_stop(struct zc_leave *l)
{
    l->stop = true;
}

void zc_leave_free(struct zc_leave *l)
{
    if (!l)
        return;
    l->stop = true;
    pthread_join(l->thread, NULL);
    json_decref(l->cfg.places);
    free(l);
}
