/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What nodes ask each other's daemons, and how the answers of all become one. Who may ask is
 * settled before (cluster key, certificates): here a question is as good as one on the control
 * socket, and is decoded as that.
 *
 *     status  {"kept": [{"source","prefix"}...]}  figures of the node, and for each of "kept"
 *                                                 {"bytes","copy_bytes","objects"}; for
 *                                                 "frozen", see status/frozen_listings.h
 *     free    {"paths": [...]}                    {"files","bytes","busy"}, "error" if some failed
 *     warm-start, warm-poll, warm-end             see control/fleet/warm.h
 *     hello                                       see control/fleet/connectivity.h
 *     shows                                       see control/fleet/source_match.h
 *     pins                                        see control/fleet/pins/pins.h
 *     refresh                                     see daemon/control/refresh.h
 *
 * Paths are those of the mount: nodes show their sources at the same places. "source" is the
 * identity of a source's data, "prefix" a path in it.
 */
#include "control/fleet/connectivity.h"
#include "control/fleet/addresses.h"
#include "control/fleet/pins/pins.h"
#include "control/fleet/status.h"
#include "daemon/cluster.h"
#include "control/fleet/source_match.h"
#include "daemon/status/frozen_listings.h"
#include "daemon/status/status.h"
#include "daemon/ctl_body.h"
#include "daemon/control/refresh.h"

#include "base/json.h"
#include "base/log.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define N(v) ((json_int_t)(v))
#define ANSWER_STATUS_MS 5000
#define ANSWER_FREE_MS 60000

/* ------------------------------------------------------------------ what is kept */

struct kept {
    struct zc_cluster *cluster;
    struct zc_peer *peer;
    struct zc_kept_of *of;
    size_t n;
};

/* Bytes of a resident that this node keeps as their owner. Of one that is there in part it is not
   known which part: then those that it owns are counted first. */
static uint64_t kept_own(struct zc_cluster *c, const struct zc_cache_resident *r)
{
    struct zc_cluster_node first;
    uint64_t own = 0;
    for (uint64_t at = 0; at < r->size && own < r->bytes; at += ZC_CLUSTER_GROUP) {
        if (zc_cluster_rank(c, zc_cluster_key(r->id.id, at), &first, 1) == 1 && first.is_self)
            own += ZC_MIN(ZC_CLUSTER_GROUP, r->size - at);
    }
    return ZC_MIN(own, r->bytes);
}

/* Returns the size of the pieces of an object that this node holds in place of their owners. */
static uint64_t kept_held(struct zc_peer *peer, const struct zc_cache_resident *r)
{
    uint64_t held = 0;
    for (uint64_t at = 0; at < r->size; at += ZC_CLUSTER_GROUP) {
        if (zc_peer_holds(peer, zc_cluster_key(r->id.id, at)))
            held += ZC_MIN(ZC_CLUSTER_GROUP, r->size - at);
    }
    return held;
}

static bool kept_has_source(struct zc_daemon *d, const char *identity)
{
    bool found = false;
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link)
        found = found || strcmp(s->identity, identity) == 0;
    pthread_mutex_unlock(&d->sources_lock);
    return found;
}

static int kept_resident(void *user, const struct zc_cache_resident *r)
{
    struct kept *k = user;
    for (size_t i = 0; i < k->n; i++) {
        struct zc_kept_of *o = &k->of[i];
        if (!zc_kept_has(o, r))
            continue;
        uint64_t own = kept_own(k->cluster, r);
        o->bytes += own;
        o->copy_bytes += r->bytes - own;
        o->held_bytes += ZC_MIN(kept_held(k->peer, r), r->bytes - own);
        o->objects++;
    }
    return 0;
}

static json_t *kept_answer(struct zc_daemon *d, const json_t *list, struct zc_error *err)
{
    struct kept k = {.cluster = d->cluster, .peer = d->peer};
    if (zc_kept_parse(list, &k.of, &k.n, err) < 0)
        return NULL;
    zc_autofree struct zc_kept_of *of = k.of;
    for (size_t i = 0; i < k.n; i++)
        of[i].absent = !kept_has_source(d, of[i].source);
    int r = k.n ? zc_cache_census(d->cache, kept_resident, &k) : 0;
    if (r < 0) {
        zc_error_set(err, r, "the index cannot be read: %s", strerror(-r));
        return NULL;
    }
    return zc_kept_json(of, k.n);
}

/* ------------------------------------------------------------------ figures of this node */

static json_t *answer_status(struct zc_daemon *d, const json_t *req, struct zc_error *err)
{
    struct zc_cache_stats cache = {0};
    struct zc_fetch_stats fetch = {0};
    uint64_t store = 0;
    json_t *kept = kept_answer(d, json_object_get(req, "kept"), err);
    if (!kept)
        return NULL;
    zc_cache_get_stats(d->cache, &cache);
    zc_fetch_get_stats(d->fetch, &fetch);
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (struct zc_daemon_source, src, &d->sources, link)
        store += src->be->stats->bytes;
    pthread_mutex_unlock(&d->sources_lock);
    uint64_t peer = fetch.store_bytes > store ? fetch.store_bytes - store : 0;
    json_t *v = json_pack("{s:s s:s s:f s:{s:I s:I s:I s:I s:I} s:{s:I s:I} s:{s:I s:I s:I} s:o}",
                          "version", zc_daemon_release(), "commit", zc_daemon_commit(), "uptime_s",
                          (double)(zc_now_ns() - d->started_ns) / 1e9, "cache", "capacity_bytes",
                          N(cache.capacity_bytes), "used_bytes", N(cache.used_bytes), "spare_bytes",
                          N(cache.spare_bytes), "objects", N(cache.objects), "evictions",
                          N(cache.evictions), "opens", "hits", N(fetch.hits), "misses",
                          N(fetch.misses), "bytes", "disk", N(fetch.hit_bytes), "peer", N(peer),
                          "store", N(store), "kept", kept);
    zc_daemon_add_costs(d, v);
    json_object_set_new(v, "pins", zc_pins_status(d->pins));
    return v;
}

/* With what this node sees, for the one that compares all nodes. */
static json_t *answer_other_status(struct zc_daemon *d, const json_t *req, struct zc_error *err)
{
    json_t *v = answer_status(d, req, err), *sees = zc_daemon_cluster_view(d),
           *unreached = zc_contacts_unreached(d->contacts);
    if (unreached)
        json_object_set_new(sees, "unreached", unreached);
    zc_autofree char *differs = zc_frozen_difference(d->vfs, json_object_get(req, "frozen"));
    if (differs)
        json_object_set_new(sees, "frozen_difference", zc_json_string(differs));
    json_object_set_new(v, "sees", sees);
    return v;
}

/* ------------------------------------------------------------------ free */

/* Has the others free, too, and adds what they did. The first failure stays in err. */
static void free_others(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_free_stats *s,
                        struct zc_error *err)
{
    struct zc_calls calls;
    size_t n;
    if (zc_daemon_calls(d, &calls, err->code ? NULL : err) < 0)
        return;
    struct zc_call_to *to = zc_calls_others(&calls, &n);
    if (!to || zc_shown_bodies(&calls, d->vfs, req->paths, req->n, 0, to, n) < 0)
        zc_error_set(err, -ENOMEM, "no memory");
    zc_calls_run(&calls, "free", ANSWER_FREE_MS, to, n);
    for (size_t i = 0; i < n; i++) { /* one that shows other sources has neither answer nor error */
        s->files += zc_json_count(to[i].reply, "files");
        s->bytes += zc_json_count(to[i].reply, "bytes");
        s->busy += zc_json_count(to[i].reply, "busy");
        s->pinned += zc_json_count(to[i].reply, "pinned");
        if (!err->code && !to[i].reply)
            *err = to[i].err;
        else if (!err->code && zc_call_failed(to[i].reply, err) < 0)
            zc_error_prefix(err, "node %s", to[i].node.name);
    }
    zc_calls_free(to, n);
}

json_t *zc_daemon_free(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    struct zc_free_stats s = {0};
    bool all = false;
    if (d->peer) /* pulls would bring the files back */
        zc_peer_cancel_pulls(d->peer);
    err->code = zc_vfs_evict(d->vfs, req->paths, req->n, &s, err);
    if (err->code && !err->text[0])
        zc_error_set(err, err->code, "cannot free: %s", strerror(-err->code));
    for (size_t i = 0; i < req->n; i++)
        all |= !*req->paths[i];
    if (all) /* also what has no name in the mount any more */
        zc_cache_clear(d->cache, &s.files, &s.bytes);
    else
        zc_cache_evict_retired(d->cache, true);
    if (req->cluster)
        free_others(d, req, &s, err);
    if (err->code && !s.files && !s.busy)
        return NULL;
    return json_pack("{s:I s:I s:I s:o* s:o*}", "files", N(s.files), "bytes", N(s.bytes), "busy",
                     N(s.busy), "pinned", s.pinned ? json_integer(N(s.pinned)) : NULL, "error",
                     err->code ? zc_json_string(err->text) : NULL);
}

/* ------------------------------------------------------------------ questions of other nodes */

static json_t *answer_free(struct zc_daemon *d, const char *body, size_t n, struct zc_error *err)
{
    zc_autobody struct zc_ctl_body req;
    if (zc_ctl_body_parse(ZC_CTL_FREE, body, n, &req, err) < 0)
        return NULL;
    req.cluster = false; /* the node that asks goes to all others itself */
    return zc_daemon_free(d, &req, err);
}

static json_t *answer_warm(struct zc_daemon *d, const char *body, size_t n, struct zc_error *err)
{
    zc_autobody struct zc_ctl_body req;
    if (zc_ctl_body_parse(ZC_CTL_WARM, body, n, &req, err) < 0)
        return NULL;
    struct zc_warm_request share = zc_daemon_warm_request(d, &req);
    share.owned.silence_ns = ZC_WARM_SILENCE_NS;
    share.mark = 0; /* a mark is valid only on the node that made it */
    return zc_warm_jobs_start(d->warm_jobs, d->cluster, &share, req.division, err);
}

/* With the ring by which this node does its part, as it was before it began. */
static json_t *answer_ring(json_t *v, uint64_t ring)
{
    if (v)
        json_object_set_new(v, "ring", json_integer(zc_warm_ring(ring)));
    return v;
}

static json_t *answer(struct zc_daemon *d, const char *op, const char *body, size_t n,
                      struct zc_error *err)
{
    uint64_t ring = zc_cluster_digest(d->cluster);
    if (strcmp(op, "free") == 0)
        return answer_free(d, body, n, err);
    if (strcmp(op, "warm-start") == 0)
        return answer_ring(answer_warm(d, body, n, err), ring);
    json_auto_t *req = json_loadb(body, n, JSON_REJECT_DUPLICATES, NULL);
    if (!json_is_object(req))
        zc_error_set(err, -EINVAL, "the request is not a JSON object");
    else if (strcmp(op, "hello") == 0)
        return zc_contacts_answer(d->contacts, req);
    else if (strcmp(op, "status") == 0)
        return answer_other_status(d, req, err);
    else if (strcmp(op, "warm-poll") == 0)
        return answer_ring(zc_warm_jobs_poll(d->warm_jobs, req, err), ring);
    else if (strcmp(op, "warm-end") == 0)
        return zc_warm_jobs_end(d->warm_jobs, req, err);
    else if (strcmp(op, "pins") == 0)
        return zc_pins_answer(d->pins, req, err);
    else if (strcmp(op, "refresh") == 0)
        return zc_daemon_refresh_answer(d, req);
    else if (strcmp(op, "shows") == 0)
        return zc_shown_answer(d->vfs, req);
    else
        zc_error_set(err, -ENOSYS, "'%.40s' is nothing that this version answers", op);
    return NULL;
}

int zc_daemon_answer(void *user, const char *op, const char *body, size_t n, struct zc_buf *reply)
{
    struct zc_daemon *d = user;
    struct zc_error err = {0};
    json_t *v = NULL;
    if (d->serves_peers)
        v = answer(d, op, body, n, &err);
    else
        zc_error_set(&err, -EAGAIN, "the node is starting or stopping");
    int r = v ? 0 : err.code ? err.code : -ENOMEM;
    if (!v)
        v = json_pack("{s:o}", "error", zc_json_string(err.text[0] ? err.text : strerror(-r)));
    zc_autofree char *text = zc_json_line(v);
    return text && zc_buf_adds(reply, text) == 0 ? r : -ENOMEM;
}

/* ------------------------------------------------------------------ all nodes */

/* Sources, and paths in them, of which all nodes are asked what they keep. */
struct wanted {
    struct zc_daemon *d;
    json_t *kept; /* [{"source","prefix"}...] */
    json_t *rows; /* what is shown: objects with "first" and "count" of kept */
};

static int wanted_add(struct wanted *w, const char *identity, const char *prefix)
{
    return json_array_append_new(w->kept, json_pack("{s:o s:o}", "source", zc_json_string(identity),
                                                    "prefix", zc_json_string(prefix)));
}

/* A path of the mount: in one source, or above several. */
static int wanted_path(void *user, const char *path)
{
    struct wanted *w = user;
    struct zc_daemon *d = w->d;
    size_t n = strlen(path);
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
        const char *at = s->root;
        size_t at_len = strlen(at);
        if (n <= at_len && memcmp(at, path, n) == 0 && (n == 0 || !at[n] || at[n] == '/'))
            wanted_add(w, s->identity, "");
        else if (n > at_len && memcmp(path, at, at_len) == 0 && (!at_len || path[at_len] == '/'))
            wanted_add(w, s->identity, path + at_len + (at_len ? 1 : 0));
    }
    pthread_mutex_unlock(&d->sources_lock);
    return 0;
}

static int wanted_count(struct zc_daemon *d, struct wanted *w, const char *path,
                        struct zc_error *err)
{
    struct zc_vfs_usage u;
    size_t first = json_array_size(w->kept);
    char shown[ZC_CTL_PATH_MAX + 2];
    int r = zc_vfs_count(d->vfs, path, wanted_path, w, &u, err);
    if (r < 0)
        return r;
    snprintf(shown, sizeof(shown), "/%s", path);
    json_t *row = json_pack("{s:o s:I s:I s:I s:I}", "path", zc_json_string(shown), "files",
                            N(u.files), "bytes", N(u.bytes), "first", N(first), "count",
                            N(json_array_size(w->kept) - first));
    json_array_append_new(w->rows, zc_links_json(row, &u.links));
    return 0;
}

/* The sources that lie below a path, by their own paths. */
static json_t *wanted_below(struct zc_daemon *d, const char *path)
{
    size_t n = strlen(path);
    json_t *below = json_array();
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (struct zc_daemon_source, src, &d->sources, link) {
        const char *at = src->root;
        if (strlen(at) > n && memcmp(at, path, n) == 0 && (n == 0 || at[n] == '/'))
            json_array_append_new(below, json_string(at));
    }
    pthread_mutex_unlock(&d->sources_lock);
    return below;
}

/* Each path, and where it is above sources each of these as well. */
static int wanted_paths(struct zc_daemon *d, struct wanted *w, const struct zc_ctl_body *req,
                        struct zc_error *err)
{
    int r = 0;
    for (size_t i = 0; r == 0 && i < req->n; i++) {
        size_t k;
        const json_t *at;
        json_auto_t *below = wanted_below(d, req->paths[i]);
        r = wanted_count(d, w, req->paths[i], err);
        json_array_foreach(below, k, at)
        {
            if (r == 0)
                r = wanted_count(d, w, json_string_value(at), err);
        }
    }
    return r;
}

static void wanted_sources(struct zc_daemon *d, struct wanted *w)
{
    char at[ZC_CTL_PATH_MAX + 2];
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
        snprintf(at, sizeof(at), "/%s", s->plan->at);
        json_array_append_new(w->rows, json_pack("{s:o s:o s:I s:I}", "path", zc_json_string(at),
                                                 "source", zc_json_string(s->be->url), "first",
                                                 N(json_array_size(w->kept)), "count", N(1)));
        wanted_add(w, s->identity, "");
    }
    pthread_mutex_unlock(&d->sources_lock);
}

/* Adds that --join names nobody but this machine, if that is why the node is alone. Blocks for the name
   service. */
static void all_trouble(const struct zc_daemon *d, json_t *list)
{
    const char *join = d->cfg->plan->o.join;
    char line[ZC_CLUSTER_LINE];
    if (zc_cluster_count(d->cluster) > 1 || !join || !zc_cluster_joins_itself(join))
        return;
    snprintf(
        line, sizeof(line),
        "--join names no other machine than this one: %.200s; name the addresses of other nodes",
        join);
    json_array_append_new(list, zc_json_string(line));
}

/* Returns the request for as many entries of `kept`, from `first` on, as a node accepts. */
static json_t *all_request(const json_t *kept, size_t first)
{
    json_t *part = json_array();
    for (size_t i = first; i < json_array_size(kept) && i < first + ZC_KEPT_MAX; i++)
        json_array_append(part, json_array_get(kept, i));
    return json_pack("{s:o}", "kept", part);
}

/* Appends the entries for a further request to "kept" in each node's status. The targets of a
 * tree's symbolic links may need several requests. */
static int all_continue(struct zc_daemon *d, const struct zc_calls *calls, json_t *request,
                        json_t *own, struct zc_call_to *to, size_t n, struct zc_error *err)
{
    json_auto_t *mine = kept_answer(d, json_object_get(request, "kept"), err);
    struct zc_call_to *more = mine ? calloc(n + 1, sizeof(*more)) : NULL;
    if (!more)
        return mine ? -ENOMEM : err->code;
    json_array_extend(json_object_get(own, "kept"), mine);
    for (size_t i = 0; i < n; i++) {
        more[i].node = to[i].node;
        more[i].body = to[i].reply ? zc_json_line(json_incref(request)) : NULL;
    }
    zc_calls_run(calls, "status", ANSWER_STATUS_MS, more, n);
    for (size_t i = 0; i < n; i++) {
        if (to[i].reply && json_array_extend(json_object_get(to[i].reply, "kept"),
                                             json_object_get(more[i].reply, "kept")) < 0) {
            json_decref(zc_steal_ptr(&to[i].reply));
            to[i].err = more[i].err;
        }
    }
    zc_calls_free(more, n);
    return 0;
}

json_t *zc_daemon_cluster_all(struct zc_daemon *d, const struct zc_ctl_body *req,
                              struct zc_error *err)
{
    json_auto_t *kept = json_array(), *rows = json_array(), *total = json_object();
    struct wanted w = {d, kept, rows};
    struct zc_calls calls;
    char id[ZC_DIGEST_HEX + 1];
    size_t n;
    if (zc_daemon_calls(d, &calls, err) < 0)
        return NULL;
    wanted_sources(d, &w);
    if (wanted_paths(d, &w, req, err) < 0)
        return NULL;
    json_auto_t *question = all_request(kept, 0), *own = answer_status(d, question, err);
    struct zc_call_to *to = own ? zc_calls_others(&calls, &n) : NULL;
    if (!to)
        return NULL;
    json_object_set_new(question, "frozen", zc_frozen_checksums(d->vfs));
    zc_calls_all(&calls, "status", ANSWER_STATUS_MS, json_incref(question), to, n);
    for (size_t first = ZC_KEPT_MAX; first < json_array_size(kept); first += ZC_KEPT_MAX) {
        json_auto_t *request = all_request(kept, first);
        if (all_continue(d, &calls, request, own, to, n, err) < 0) {
            zc_calls_free(to, n);
            return NULL;
        }
    }
    json_t *out = zc_daemon_cluster_json(d), *sources = json_array(), *paths = json_array();
    all_trouble(d, json_object_get(out, "trouble"));
    struct zc_cluster_sums sums = {
        .members = json_object_get(out, "members"), .total = total, .rows = rows};
    zc_cluster_sums_add(&sums, zc_json_text(out, "id"), own, NULL);
    for (size_t i = 0; i < n; i++) {
        zc_digest_hex(id, zc_digest_load(to[i].node.id));
        zc_cluster_sums_add(&sums, id, to[i].reply, &to[i].err);
    }
    json_object_set_new(out, "pins", zc_pins_total(d->pins, to, n));
    zc_calls_free(to, n);
    zc_cluster_rows_split(rows, sources, paths);
    json_object_set_new(out, "sources", sources);
    json_object_set_new(out, "paths", paths);
    json_object_set(out, "total", total);
    json_object_set_new(out, "time_s", json_real((double)zc_wall_ns() / 1e9));
    return out;
}
