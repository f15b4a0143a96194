/* SPDX-License-Identifier: Apache-2.0 */
/* Status document of a running daemon: collects statistics, options and the state of each source
 * into JSON. */
#include "daemon/status/status.h"
#include "daemon/sources/identity.h"

#include "control/fleet/pins/pins.h"
#include "daemon/cluster.h"
#include "daemon/frontend.h"
#include "daemon/view/kernel_view.h"
#include "daemon/locks.h"
#include "daemon/status/close_to_open_hint.h"
#include "daemon/status/meter.h"
#include "config/options/clusteropts.h"
#include "config/options/limits.h"

#include "backend/layers/layers.h"
#include "base/at.h"
#include "base/json.h"
#include "base/proc.h"
#include "base/release.h"
#include "base/text.h"

#include <inttypes.h>
#include <limits.h>
#include <linux/capability.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>

/* Casts to the type that json_pack expects for "I". */
#define N(v) ((json_int_t)(v))

/* The inode number of the host's PID namespace: PROC_PID_INIT_INO in the kernel. */
#define STATUS_HOST_PID_NAMESPACE 0xEFFFFFFCu

/* ------------------------------------------------------------------ statistics */

const struct zc_status_group zc_status_groups[] = {
    {"cache", &zc_cache_stat_table},
    {"fetch", &zc_fetch_stat_table},
    {"vfs", &zc_vfs_stat_table},
    {"fuse", &zc_fuse_stat_table},
    {"stage", &zc_stage_stat_table},
    {"locks", &zc_locks_stat_table},
    {"backend", &zc_backend_stat_table},
    {"backend", &zc_meter_stat_table},
    {"cost", &zc_cost_stat_table},
    {"sources", &zc_fetch_src_stat_table},
    {"sources", &zc_vfs_source_stat_table},
    {"peer", &zc_peer_stat_table},
    {"gate", &zc_gateway_stat_table},
    {0},
};

json_t *zc_status_add_stats(json_t *to, const struct zc_stat_table *t, const void *stats)
{
    for (size_t i = 0; i < t->n; i++) {
        uint64_t v = stats ? zc_stat_get(stats, i) : 0;
        json_object_set_new(to, t->rows[i].name,
                            t->rows[i].kind == ZC_STAT_ALARM ? json_boolean(v)
                                                             : json_integer(N(v)));
    }
    return to;
}

json_t *zc_status_hist(const struct zc_hist *h)
{
    json_t *counts = json_array();
    for (size_t i = 0; i < ZC_HIST_BUCKETS; i++)
        json_array_append_new(counts, json_integer(N(atomic_load(&h->n[i]))));
    return json_pack("{s:o s:f}", "counts", counts, "sum_s", (double)atomic_load(&h->sum_ns) / 1e9);
}

json_t *zc_status_waits(struct zc_waits *waits)
{
    json_t *out = json_object();
    for (const struct zc_wait_cause *c = zc_wait_causes; c->name; c++) {
        struct zc_wait_reading r = {0};
        if (waits)
            r = zc_wait_read((struct zc_wait_clock *)((char *)waits + c->offset));
        json_object_set_new(out, c->name,
                            json_pack("{s:f s:f s:I s:I}", "elapsed_s", r.elapsed_s, "total_s",
                                      r.total_s, "count", N(r.count), "waiting", N(r.waiting)));
    }
    return out;
}

/* Returns a string that identifies the counters that started at `since_ns`. */
static json_t *status_instance(int64_t since_ns)
{
    return json_sprintf("%x-%" PRIx64, (unsigned)getpid(), (uint64_t)since_ns);
}

/* ------------------------------------------------------------------ the process */

/* Returns the limits. Of a limit that each source has, the largest value is shown. */
static json_t *status_limits(struct zc_daemon *d)
{
    const struct zc_mount_opts *o = &d->cfg->plan->o;
    json_t *out = json_pack("{s:I s:I}", "processors", N(o->machine.processors),
                            "machine_memory_bytes", N(o->machine.memory));
    pthread_mutex_lock(&d->sources_lock);
    for (const struct zc_limit *l = zc_limits; l < zc_limits + zc_limits_n; l++) {
        uint64_t value = l->per_source ? 0 : zc_limit_value(l, o);
        zc_list_each (struct zc_daemon_source, src, &d->sources, link) {
            if (l->per_source)
                value = ZC_MAX(value, zc_limit_value(l, &src->plan->o));
        }
        json_object_set_new(out, l->name, json_integer(N(value)));
    }
    pthread_mutex_unlock(&d->sources_lock);
    return out;
}

/* Returns the evidence from which bottleneck.c tells which of the mount's limits binds. */
static json_t *status_at_limit(const struct zc_mount_opts *o, struct zc_waits *waits)
{
    /* --network-threads sets the size of both pools. */
    double receiving_s = zc_proc_busiest_threads_s("zc-net", o->network_threads);
    double writing_s = zc_proc_busiest_threads_s("zc-disk", o->network_threads);
    return json_pack("{s:f s:f s:f s:f s:I s:f s:f s:f}", "read_ahead_s",
                     zc_wait_read(&waits->read_ahead).elapsed_s, "buffer_memory_s",
                     zc_wait_read(&waits->buffer_memory).elapsed_s, "upload_parts_s",
                     zc_wait_read(&waits->upload_parts).elapsed_s, "prefetch_files_s",
                     zc_wait_read(&waits->prefetch_files).elapsed_s, "dropped_directories",
                     N(atomic_load(&waits->dropped_directories)), "fuse_threads_s",
                     zc_proc_busiest_threads_s("zc-fuse", o->max_threads), "network_threads_s",
                     ZC_MAX(receiving_s, writing_s), "peer_threads_s",
                     zc_proc_busiest_threads_s("zc-peer", o->peer_threads));
}

/* Adds what applications waited for, and why, to the otherwise complete status. */
static void status_add_waits(struct zc_daemon *d, json_t *to)
{
    struct zc_waits *waits = zc_fetch_waits(d->fetch);
    json_object_set_new(to, "waits", zc_status_waits(waits));
    json_object_set_new(to, "limits", status_limits(d));
    json_t *at_limit = status_at_limit(&d->cfg->plan->o, waits);
    json_object_update_new(at_limit, zc_close_to_open_waits(waits));
    json_object_set_new(to, "at_limit", at_limit);
    json_object_set_new(to, "bottleneck", zc_status_bottleneck(to, zc_json_real(to, "uptime_s")));
}

static json_t *status_memory(const struct zc_mount_opts *o)
{
    return json_pack("{s:I s:I s:I}", "rss_bytes",
                     N(zc_proc_number("/proc/self/status", "VmRSS") * ZC_KIB), "peak_rss_bytes",
                     N(zc_proc_number("/proc/self/status", "VmHWM") * ZC_KIB), "target_bytes",
                     N(o->memory_target));
}

static json_t *status_cpu(void)
{
    struct rusage u;
    getrusage(RUSAGE_SELF, &u);
    return json_pack("{s:f s:f}", "user_s",
                     (double)u.ru_utime.tv_sec + (double)u.ru_utime.tv_usec / 1e6, "system_s",
                     (double)u.ru_stime.tv_sec + (double)u.ru_stime.tv_usec / 1e6);
}

static json_t *status_cache(struct zc_daemon *d)
{
    struct zc_cache_stats s;
    zc_cache_get_stats(d->cache, &s);
    json_t *out = json_pack("{s:o?}", "dir", s.dir ? zc_json_string(s.dir) : NULL);
    zc_status_add_stats(out, &zc_cache_stat_table, &s);
    json_object_set_new(out, "keep", json_boolean(d->cfg->plan->o.keep_cache));
    return out;
}

/* Sums one group of statistics over all current sources, stores the sums in `to` and returns `to`.
 * Sources that were removed do not count. */
static json_t *status_sum(json_t *to, const json_t *sources, const char *group,
                          const struct zc_stat_table *t)
{
    for (const struct zc_stat *row = t->rows; row < t->rows + t->n; row++) {
        uint64_t sum = 0;
        for (size_t i = 0; i < json_array_size(sources); i++)
            sum += zc_json_count(json_object_get(json_array_get(sources, i), group), row->name);
        json_object_set_new(to, row->name, json_integer(N(sum)));
    }
    return to;
}

static json_t *status_backend(const struct zc_plan *p, const json_t *sources)
{
    json_t *out =
        json_pack("{s:s}", "kind", zc_plan_is_single(p) ? p->s[0]->src.kind->scheme : "several");
    status_sum(out, sources, "backend", &zc_backend_stat_table);
    return status_sum(out, sources, "backend", &zc_meter_stat_table);
}

/* Returns an option's value as JSON, or NULL if the option is not set. */
static json_t *status_option(const struct zc_opt *t, const struct zc_mount_opts *o)
{
    zc_autobuf struct zc_buf text = {0};
    const void *at = (const char *)o + t->offset;
    if (!zc_opt_text(t, o, &text) || !text.p)
        return NULL;
    switch (t->type) {
    case ZC_OPT_FLAG:
        return json_boolean(*(const bool *)at);
    case ZC_OPT_SIZE:
    case ZC_OPT_UINT:
        /* If the option's minimum is above 0, then 0 means that it is not set. */
        return *(const uint64_t *)at || t->min == 0 ? json_integer(N(*(const uint64_t *)at)) : NULL;
    case ZC_OPT_DURATION:
    case ZC_OPT_TTL:
        if (*(const int64_t *)at == ZC_TTL_CLOSE_TO_OPEN) /* the field is a number */
            return json_real(0);
        return *(const int64_t *)at == ZC_TTL_INDEFINITE
                   ? json_string(text.p)
                   : json_real((double)*(const int64_t *)at / 1e9);
    case ZC_OPT_RATIO:
        return json_real(*(const double *)at);
    case ZC_OPT_USER:
    case ZC_OPT_GROUP:
        return json_integer(N(*(const uint32_t *)at));
    default:
        return zc_json_string(text.p);
    }
}

/* Returns an object with every option of the table that is set, keyed by its name. Sizes are in
 * bytes and durations in seconds. */
static json_t *status_table(struct zc_opt_table t, const struct zc_mount_opts *o)
{
    json_t *all = json_object();
    for (size_t i = 0; i < t.n; i++) {
        json_t *v = status_option(&t.opts[i], o);
        if (v)
            json_object_set_new(all, t.opts[i].name, v);
    }
    return all;
}

/* Returns the default of --max-connections. It depends on the type of source, so this is the
 * largest one among the sources. */
static uint64_t status_connections(const struct zc_plan *p)
{
    bool scales = p->n == 0;
    for (size_t i = 0; i < p->n; i++)
        scales = scales || p->s[i]->src.kind->scales;
    return zc_limits_connections(&p->o, scales);
}

static json_t *status_options(struct zc_daemon *d, const json_t *sources)
{
    const struct zc_plan *p = d->cfg->plan;
    json_t *all = status_table(zc_mount_table, &p->o);
    if (zc_plan_is_single(p))
        json_object_update_new(all, status_table(zc_source_table, &p->s[0]->o));
    else if (!p->o.max_connections)
        json_object_set_new(all, "max-connections", json_integer(N(status_connections(p))));
    if (zc_plan_is_single(p) && json_array_size(sources))
        json_object_set(all, "metadata-ttl",
                        zc_json_at(json_array_get(sources, 0), "options.metadata-ttl"));
    if (!zc_cluster_wanted(&p->o))
        json_object_del(all, "replicate");
    json_object_set_new(all, "cache-dir", zc_json_string(d->cfg->cache_dir));
    json_object_set_new(all, "read-only", json_boolean(!d->stage));
    return all;
}

/* ------------------------------------------------------------------ sources */

struct status_loading {
    json_t *list;
    const char *root; /* zc_daemon_source.root */
};

static void status_loads(void *user, const struct zc_loading *x)
{
    const struct status_loading *to = user;
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "/%s%s%s", to->root, *to->root ? "/" : "", x->path);
    json_t *v = json_pack("{s:o s:I s:I}", "path", zc_json_string(path), "bytes", N(x->size),
                          "cached_bytes", N(x->cached));
    if (x->downloading)
        json_object_set_new(v, "bytes_per_s", json_real(x->per_s));
    if (x->downloading && x->per_s > 0)
        json_object_set_new(v, "left_s", json_real((double)(x->size - x->cached) / x->per_s));
    json_array_append_new(to->list, v);
}

json_t *zc_daemon_files_json(struct zc_daemon *d, const struct zc_ctl_body *req,
                             struct zc_error *err)
{
    struct status_loading to = {json_array(), ""};
    for (size_t i = 0; i < req->n; i++) {
        struct zc_loading x;
        if (zc_vfs_progress(d->vfs, req->paths[i], &x) == 0)
            status_loads(&to, &x);
    }
    return json_pack("{s:o}", "files", to.list);
}

static json_t *status_cached(struct zc_daemon *d, const char *path, const struct zc_hangup *client)
{
    struct zc_vfs_usage u;
    struct zc_error err = {0};
    if (zc_vfs_usage(d->vfs, path, client, &u, &err) < 0)
        return json_pack("{s:o s:o}", "path", json_sprintf("/%s", path), "error",
                         zc_json_string(err.text));
    double share = u.bytes ? (double)u.cached_bytes / (double)u.bytes : 1;
    json_t *row = json_pack("{s:o s:I s:I s:I s:I s:f}", "path", json_sprintf("/%s", path), "files",
                            N(u.files), "bytes", N(u.bytes), "cached_files", N(u.cached_files),
                            "cached_bytes", N(u.cached_bytes), "cached_percent", 100 * share);
    return zc_links_json(row, &u.links);
}

json_t *zc_daemon_cached_json(struct zc_daemon *d, const struct zc_ctl_body *req,
                              struct zc_error *err)
{
    json_auto_t *rows = json_array();
    for (size_t i = 0; i < req->n; i++) {
        if (zc_ctl_check_client(req, err) < 0 ||
            json_array_append_new(rows, status_cached(d, req->paths[i], req->client)) < 0)
            return NULL;
    }
    return json_pack("{s:O}", "paths", rows);
}

static void status_add_rename(void *user, const struct zc_move_progress *p)
{
    json_array_append_new(user, json_pack("{s:o s:o s:s s:I s:I s:f}", "from",
                                          zc_json_string(p->from), "to", zc_json_string(p->to),
                                          "phase", p->phase, "keys", N(p->keys), "done", N(p->done),
                                          "elapsed_s", (double)(zc_now_ns() - p->since_ns) / 1e9));
}

static json_t *status_renames(const struct zc_daemon_source *s)
{
    json_t *renames = json_array();
    if (s->plan->o.writable)
        zc_move_each_rename(s->be, status_add_rename, renames);
    return renames;
}

/* Returns the options that would make a source writable, or NULL if it is or can never be. */
static json_t *status_writable_with(const struct zc_plan_source *s)
{
    const struct {
        bool given;
        const char *name;
    } obstacles[] = {{s->o.frozen, "frozen"},
                     {s->o.snapshot, "snapshot"},
                     {s->o.version_at, "version-at"},
                     {s->o.read_only, "read-only"}};
    zc_autobuf struct zc_buf text = {0}, option = {0};
    if (s->o.writable || s->src.kind->read_only)
        return NULL;
    zc_buf_addf(&option, "--writable%s%s", *s->at ? "=/" : "", s->at);
    zc_text_add_shell_word(&text, option.failed ? "--writable" : option.p);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(obstacles); i++) {
        if (obstacles[i].given)
            zc_buf_addf(&text, " and without --%s", obstacles[i].name);
    }
    return text.failed ? NULL : zc_json_string(text.p);
}

/* The options alone do not tell, because the default depends on the mount and its handovers. */
static void status_add_consistency(const struct zc_daemon_source *s, json_t *to)
{
    const char *consistency = "ttl";
    if (zc_vfs_source_is_close_to_open(s->vfs)) {
        consistency = s->plan->o.metadata_ttl ? ZC_TTL_CLOSE_TO_OPEN_NAME : "minimal";
        json_object_set_new(json_object_get(to, "options"), "metadata-ttl", json_real(0));
    }
    json_object_set_new(to, "consistency", json_string(consistency));
}

static json_t *status_source(const struct zc_daemon_source *s)
{
    struct zc_vfs_source_stats v;
    struct zc_backend_stats requests = {0};
    struct zc_cost_stats cost = {0};
    struct zc_retry_health h;
    char at[ZC_AT_MAX + 2];
    zc_vfs_source_get_stats(s->vfs, &v);
    zc_stats_add(&zc_backend_stat_table, s->be->stats, &requests);
    zc_lease_store_add_stats(s, &requests);
    zc_cost_add(&requests, &v.fetch, &cost);
    zc_retry_get_health(s->be, &h);
    snprintf(at, sizeof(at), "/%s", s->plan->at);
    json_t *health = json_pack("{s:b s:I s:b}", "ok", h.failures == 0, "failures", N(h.failures),
                               "refusing", zc_meter_is_refusing(s->meter));
    if (health && h.failures) {
        json_object_set_new(health, "since_s", json_real((double)(zc_now_ns() - h.since_ns) / 1e9));
        json_object_set_new(health, "error", zc_json_string(h.text));
    }
    int64_t paused_ns = zc_backend_paused_until(s->be) - zc_now_ns();
    if (health && paused_ns > 0)
        json_object_set_new(health, "paused_s", json_real((double)paused_ns / 1e9));
    if (health && h.foreign_ns)
        json_object_set_new(health, "last_foreign_response",
                            json_pack("{s:f s:o}", "age_s",
                                      (double)(zc_now_ns() - h.foreign_ns) / 1e9, "error",
                                      zc_json_string(h.foreign_text)));
    struct status_loading loading = {json_array(), s->root};
    zc_vfs_source_progress(s->vfs, status_loads, &loading);
    json_t *fetch = zc_status_add_stats(json_object(), &zc_fetch_src_stat_table, &v.fetch);
    json_t *backend = zc_status_add_stats(json_object(), &zc_backend_stat_table, &requests);
    zc_status_add_stats(fetch, &zc_vfs_source_stat_table, &v);
    zc_status_add_stats(backend, &zc_meter_stat_table, zc_meter_stats(s->meter));
    json_t *out = json_pack(
        "{s:o s:o s:s s:f s:o s:o s:o s:o s:o s:o s:o}", "path", zc_json_string(at), "source",
        zc_json_string(s->be->url), "kind", s->plan->src.kind->scheme, "uptime_s",
        (double)(zc_now_ns() - s->since_ns) / 1e9, "health", health, "backend", backend, "cost",
        zc_status_add_stats(json_object(), &zc_cost_stat_table, &cost), "latency",
        zc_meter_latency(s->meter), "fetch", fetch, "loading", loading.list, "options",
        status_table(zc_source_table, &s->plan->o));
    struct zc_limit_clocks *queued = zc_limit_get_clocks(s->be);
    json_object_set_new(
        out, "endpoint",
        zc_json_string(zc_identity_endpoint(s->identity, s->be->url, s->plan->o.cache_scope)));
    if (s->be->commit)
        json_object_set_new(out, "commit", zc_json_string(s->be->commit));
    status_add_consistency(s, out);
    json_object_set_new(out, "writable_with", status_writable_with(s->plan));
    json_object_set_new(out, "renames", status_renames(s));
    json_object_set_new(out, "instance", status_instance(s->since_ns));
    json_object_set_new(out, "at_limit",
                        json_pack("{s:f s:f}", "connections_s",
                                  zc_wait_read(&queued->connections).elapsed_s, "download_rate_s",
                                  zc_wait_read(&queued->rate).elapsed_s));
    return out;
}

/* Callback for zc_stage_each that counts the files whose upload has failed. `failures` maps a
 * source's identity, and then its credentials, to the "count" and the first "error". */
static int status_count_failure(void *failures, const struct zc_staged_info *file)
{
    const char *credentials = file->credentials ? file->credentials : "";
    if (!*file->error || file->fragment || file->superseded)
        return 0;
    if (!json_object_get(failures, file->source))
        json_object_set_new_nocheck(failures, file->source, json_object());
    json_t *of_source = json_object_get(failures, file->source);
    json_t *count = json_object_get(json_object_get(of_source, credentials), "count");
    if (count)
        return json_integer_set(count, json_integer_value(count) + 1);
    return json_object_set_new_nocheck(
        of_source, credentials,
        json_pack("{s:i s:o}", "count", 1, "error", zc_json_string(file->error)));
}

static void status_add_failures(json_t *health, const struct zc_daemon_source *s,
                                const json_t *failures)
{
    const char *credentials;
    const json_t *failure;
    uint64_t n = 0;
    json_object_foreach(json_object_get(failures, s->identity), credentials, failure)
    {
        if (*credentials && strcmp(credentials, s->credentials) != 0)
            continue;
        n += zc_json_count(failure, "count");
        json_object_set(health, "upload_error", json_object_get(failure, "error"));
    }
    json_object_set_new(health, "failed_uploads", json_integer(N(n)));
}

static json_t *status_sources(struct zc_daemon *d, const json_t *failures)
{
    json_t *list = json_array();
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (struct zc_daemon_source, src, &d->sources, link) {
        json_t *source = status_source(src);
        json_object_set_new(source, "kernel_view", zc_views_source_status(d, src));
        if (src->plan->o.writable)
            status_add_failures(json_object_get(source, "health"), src, failures);
        json_array_append_new(list, source);
    }
    pthread_mutex_unlock(&d->sources_lock);
    return list;
}

json_t *zc_daemon_sources_json(struct zc_daemon *d)
{
    json_auto_t *failures = json_object();
    if (d->stage)
        zc_stage_each(d->stage, status_count_failure, failures);
    return status_sources(d, failures);
}

void zc_daemon_add_costs(struct zc_daemon *d, json_t *to)
{
    json_t *sources = status_sources(d, NULL), *s;
    size_t i;
    json_array_foreach(sources, i, s)
    {
        json_object_del(s, "latency");
        json_object_del(s, "loading");
        json_object_del(s, "options");
        json_object_del(s, "health");
    }
    json_object_set_new(to, "instance", status_instance(d->started_ns));
    json_object_set_new(to, "backend", status_backend(d->cfg->plan, sources));
    json_object_set_new(to, "cost",
                        status_sum(json_object(), sources, "cost", &zc_cost_stat_table));
    json_object_set_new(to, "waits", zc_status_waits(zc_fetch_waits(d->fetch)));
    json_object_set_new(to, "sources", sources);
}

static bool status_may_trace(void)
{
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct has[2] = {0};
    return syscall(SYS_capget, &head, has) == 0 && (has[0].effective >> CAP_SYS_PTRACE & 1);
}

struct zc_hidden_writers zc_daemon_hidden_writers(const struct zc_mount_opts *o)
{
    struct stat ns;
    if (stat("/proc/self/ns/pid", &ns) < 0 || ns.st_ino != STATUS_HOST_PID_NAMESPACE)
        return (struct zc_hidden_writers){
            "the daemon cannot see processes outside its PID namespace",
            "if such processes write to the mount, use hostPID: true in Kubernetes, or --pid host "
            "--cap-add SYS_PTRACE with podman and docker"};
    if (!status_may_trace() && (o->allow_other || geteuid() == 0))
        return (struct zc_hidden_writers){
            "the daemon cannot inspect processes of other users or with more privileges",
            "mount as root with CAP_SYS_PTRACE (in a container: --cap-add SYS_PTRACE)"};
    return (struct zc_hidden_writers){0};
}

/* Adds a message if the daemon cannot inspect all writers. A mount keeps the PID namespace of the
   daemon that made it, so after a handover only the closes themselves may show this. */
static void status_hidden_writers(struct zc_daemon *d, uint64_t hidden_closes, json_t *stage)
{
    struct zc_hidden_writers hidden = zc_daemon_hidden_writers(&d->cfg->plan->o);
    if (!hidden.cause && hidden_closes)
        hidden = (struct zc_hidden_writers){
            "processes that the daemon cannot inspect have written files",
            "unmount, and mount again as root in the host's PID namespace"};
    if (hidden.cause)
        json_object_set_new(
            stage, "hidden_writers",
            json_sprintf("%s: " ZC_HIDDEN_WRITERS_COST "; %s", hidden.cause, hidden.remedy));
}

/* Callback for zc_stage_each that finds the time of the oldest write that has not been uploaded. */
static int stage_oldest(void *user, const struct zc_staged_info *i)
{
    int64_t *since = user;
    if (i->since_ns && !i->superseded && (!*since || i->since_ns < *since))
        *since = i->since_ns;
    return 0;
}

/* Returns the status of staged files, or NULL if the mount is read-only. */
static json_t *status_stage(struct zc_daemon *d, uint64_t hidden_closes)
{
    struct zc_stage_stats s;
    if (!d->stage)
        return NULL;
    zc_stage_get_stats(d->stage, &s);
    int64_t since = 0;
    zc_stage_each(d->stage, stage_oldest, &since);
    json_t *out = zc_status_add_stats(json_object(), &zc_stage_stat_table, &s);
    double age = since ? (double)(zc_wall_ns() - since) / 1e9 : 0;
    json_object_set_new(out, "oldest_unsent_s", json_real(ZC_MAX(age, 0.0)));
    if (!d->cfg->server)
        status_hidden_writers(d, hidden_closes, out);
    return out;
}

static void status_add_lock(void *files, const struct zc_lock_status *lock)
{
    zc_autofree char *path = zc_text_format("/%s", lock->path);
    json_t *row = json_pack("{s:o s:s s:I}", "path", zc_json_string(path ? path : ""), "state",
                            lock->state, "waiters", N(lock->waiters));
    if (*lock->holder)
        json_object_set_new(row, "holder", zc_json_string(lock->holder));
    if (*lock->error)
        json_object_set_new(row, "error", zc_json_string(lock->error));
    json_array_append_new(files, row);
}

static json_t *status_locks(struct zc_locks *locks)
{
    struct zc_locks_stats s;
    json_t *files = json_array();
    zc_locks_status(locks, &s, status_add_lock, files);
    return zc_status_add_stats(json_pack("{s:o}", "files", files), &zc_locks_stat_table, &s);
}

/* Returns the combined statistics of the gateways, or NULL if none is running. */
static json_t *status_gate(struct zc_daemon *d)
{
    struct zc_gateway_stats s = {0}, more = {0};
    pthread_mutex_lock(&d->sources_lock); /* keeps the gateways from being freed */
    bool any = d->gate || d->hdfs_gate;
    if (d->gate)
        zc_gateway_get_stats(d->gate, &s);
    if (d->hdfs_gate)
        zc_gateway_get_stats(d->hdfs_gate, &more);
    pthread_mutex_unlock(&d->sources_lock);
    zc_stats_add(&zc_gateway_stat_table, &more, &s);
    return any ? zc_status_add_stats(json_object(), &zc_gateway_stat_table, &s) : NULL;
}

const char *zc_daemon_commit(void)
{
    return zc_commit ? zc_commit : "";
}

const char *zc_daemon_release(void)
{
    return zc_release_number();
}

json_t *zc_daemon_status_json(struct zc_daemon *d)
{
    struct zc_fuse_stats s;
    struct zc_fetch_stats fetch;
    struct zc_vfs_stats vfs;
    zc_frontend_get_stats(d, &s);
    zc_fetch_get_stats(d->fetch, &fetch);
    zc_vfs_get_stats(d->vfs, &vfs);
    json_auto_t *view = zc_views_status(d);
    json_t *sources = zc_daemon_sources_json(d);
    json_t *latency = json_pack("{s:o s:o}", "open", zc_status_hist(s.open_took), "read",
                                zc_status_hist(s.read_took));
    json_t *out = json_pack(
        "{s:s s:s s:i s:o s:o s:f s:i s:b s:s s:b s:s s:s s:o s:o s:o s:o s:o s:o s:o s:o "
        "s:o s:o s:o s:o* s:o* s:o*}", //
        "version", zc_daemon_release(), "commit", zc_daemon_commit(), "pid", (int)getpid(),
        "source", zc_json_string(d->name), "mountpoint", zc_json_string(d->cfg->mountpoint),
        "uptime_s", (double)(zc_now_ns() - d->started_ns) / 1e9, "taken_over", (int)d->takeovers,
        "keeper", zc_keeper_holds(d), "crash_recovery", zc_daemon_crash_recovery(d), "read_only",
        !d->stage, "passthrough", s.passthrough ? s.passthrough : "unknown", "kernel_view",
        json_string_value(view), "cache", status_cache(d), "fetch",
        zc_status_add_stats(json_object(), &zc_fetch_stat_table, &fetch), "vfs",
        zc_status_add_stats(json_object(), &zc_vfs_stat_table, &vfs), "fuse",
        zc_status_add_stats(json_object(), &zc_fuse_stat_table, &s), "backend",
        status_backend(d->cfg->plan, sources), "cost",
        status_sum(json_object(), sources, "cost", &zc_cost_stat_table), "memory",
        status_memory(&d->cfg->plan->o), "cpu", status_cpu(), "options", status_options(d, sources),
        "sources", sources, "latency", latency, "cluster", zc_daemon_cluster_json(d), "stage",
        status_stage(d, s.hidden_closes), "gate", status_gate(d));
    json_object_set_new(out, "instance", status_instance(d->started_ns));
    json_object_set_new(out, "pins", zc_pins_status(d->pins));
    if (d->locks)
        json_object_set_new(out, "locks", status_locks(d->locks));
    status_add_waits(d, out);
    return out;
}
