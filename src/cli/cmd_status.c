/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache status`: what the daemon tells, as it is or laid out for a person. */
#include "cli/cli.h"
#include "client/client.h"
#include "cli/cluster_check.h"
#include "cli/cmd_status.h"
#include "cli/mounts.h"
#include "cli/progress.h"
#include "client/place.h"
#include "client/target.h"
#include "daemon/status.h"

#include "base/json.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define STATUS_WAIT_MS 5000
#define STATUS_UNFIT 3 /* of --cluster: the mount answers, and something does not fit */

struct status_opts {
    bool json, cluster, cached;
};

static const struct zc_opt status_rows[] = {
    {"json", 0, ZC_OPT_FLAG, offsetof(struct status_opts, json), NULL,
     "Print one JSON object (without MOUNTPOINT: a list of them)."},
    {"cluster", 0, ZC_OPT_FLAG, offsetof(struct status_opts, cluster), NULL,
     "Ask all nodes of the cluster that the mount belongs to."},
    {"cached", 0, ZC_OPT_FLAG, offsetof(struct status_opts, cached), NULL,
     "With --cluster: tell how much of what is below MOUNTPOINT, or a path in it, is cached. Lists "
     "all of it."},
};
const struct zc_opt_table zc_status_table = {status_rows, ZC_ARRAY_SIZE(status_rows)};

/* ------------------------------------------------------------------ for a person */

#define STATUS_FROZEN_S 86400 /* without a change */
#define ROW "  %-14s"
#define COUNT(v, path, buf) zc_format_count(zc_json_count(v, path), buf, sizeof(buf))
#define SIZE(v, path, buf) zc_format_size(zc_json_count(v, path), buf, sizeof(buf))

static void status_cache_rows(const json_t *v)
{
    char a[32], b[32];
    uint64_t capacity = zc_json_count(v, "cache.capacity_bytes"),
             used = zc_json_count(v, "cache.used_bytes");
    uint64_t hits = zc_json_count(v, "fetch.hits"), misses = zc_json_count(v, "fetch.misses");

    printf(ROW "%s%s\n", "cache", zc_json_text(v, "cache.dir"),
           zc_json_flag(v, "cache.keep") ? ", kept when unmounted" : "");
    printf(ROW "%s of %s (%.1f%%)", "", SIZE(v, "cache.used_bytes", a),
           SIZE(v, "cache.capacity_bytes", b),
           capacity ? 100.0 * (double)used / (double)capacity : 0.0);
    if (zc_json_count(v, "cache.objects"))
        printf(", %s objects, %s of them complete", COUNT(v, "cache.objects", a),
               COUNT(v, "cache.complete", b));
    putchar('\n');
    if (zc_json_count(v, "cache.evictions"))
        printf(ROW "%s objects, %s\n", "evicted", COUNT(v, "cache.evictions", a),
               SIZE(v, "cache.evicted_bytes", b));
    if (hits + misses)
        printf(ROW "%.1f%% of opens (%s hits, %s misses)\n", "hit ratio",
               100.0 * (double)hits / (double)(hits + misses), zc_format_count(hits, a, sizeof(a)),
               zc_format_count(misses, b, sizeof(b)));
}

/* What programs wrote and the store does not have yet. */
static void status_stage_row(const json_t *v)
{
    char a[32], b[32], c[32];
    double age = zc_json_real(v, "stage.oldest_unsent_s");
    if (zc_json_count(v, "stage.unsent"))
        printf(ROW "%s files, %s, on the local disk alone, the oldest for %s; see 'zcache staged "
                   "list %s'\n",
               "unsent", COUNT(v, "stage.unsent", a), SIZE(v, "stage.unsent_bytes", b),
               zc_format_time((uint64_t)age, c, sizeof(c)), zc_json_text(v, "mountpoint"));
}

static void status_gate_row(const json_t *v)
{
    char a[32], b[32], c[32];
    if (json_object_get(v, "gate"))
        printf(ROW "%s requests; %s sent from the cache, %s while it came from elsewhere\n",
               "gateways", COUNT(v, "gate.requests", a), SIZE(v, "gate.cached_bytes", b),
               SIZE(v, "gate.fetched_bytes", c));
}

/* Each number of an object that should be 0 and is not. */
static void status_trouble(const json_t *v)
{
    char a[32];
    for (const struct zc_status_group *g = zc_status_groups; g->name; g++) {
        for (size_t i = 0; i < g->table->n; i++) {
            const struct zc_stat *s = &g->table->rows[i];
            uint64_t n = zc_json_count(json_object_get(v, g->name), s->name);
            if (s->kind == ZC_STAT_ERRORS && n)
                printf(ROW "%s %s\n", "trouble",
                       s->unit == ZC_STAT_BYTES ? zc_format_size(n, a, sizeof(a))
                                                : zc_format_count(n, a, sizeof(a)),
                       s->help);
            if (s->kind == ZC_STAT_ALARM && zc_json_flag(json_object_get(v, g->name), s->name))
                printf(ROW "%s\n", "trouble", s->help);
        }
    }
}

/* One source that takes all of the mount. */
static bool status_is_single(const json_t *sources)
{
    return json_array_size(sources) == 1 &&
           strcmp(zc_json_text(json_array_get(sources, 0), "path"), "/") == 0;
}

/* What was asked of a store; the caller ends the second line. */
static void status_requests(const char *label, const json_t *v)
{
    char a[32], b[32], c[32], d[32];
    printf(ROW "%s received; requests: %s get, %s list, %s head, %s other\n", label,
           SIZE(v, "backend.bytes", a), COUNT(v, "backend.gets", b), COUNT(v, "backend.lists", c),
           COUNT(v, "backend.heads", d),
           zc_format_count(zc_json_count(v, "backend.others"), (char[32]){0}, 32));
    printf(ROW "%s retries, %s errors, %s in flight", "", COUNT(v, "backend.retries", a),
           COUNT(v, "backend.errors", b), COUNT(v, "backend.in_flight", c));
}

/* Requests and data for which the store may charge: only stores of S3 do. */
static void status_cost_row(const json_t *s, bool named)
{
    char a[32], b[32], c[32];
    if (strcmp(zc_json_text(s, "kind"), "s3") != 0 || !json_object_get(s, "cost"))
        return;
    printf(ROW "%s%s writes and listings, %s reads, %s out", named ? "" : "cost",
           named ? "cost: " : "", COUNT(s, "cost.writes", a), COUNT(s, "cost.reads", b),
           SIZE(s, "cost.out_bytes", c));
    if (zc_json_count(s, "cost.saved_reads"))
        printf("; the cache saved at least %s reads, %s", COUNT(s, "cost.saved_reads", a),
               SIZE(s, "cost.saved_bytes", b));
    putchar('\n');
}

void zc_status_source_rows(const json_t *s, bool named)
{
    char a[32], b[32], c[32];
    const json_t *health = json_object_get(s, "health");
    uint64_t hits = zc_json_count(s, "fetch.hits"), misses = zc_json_count(s, "fetch.misses");
    if (named)
        printf(ROW "%s\n", zc_json_text(s, "path"), zc_json_text(s, "source"));
    if (named && zc_json_flag(health, "ok"))
        printf(ROW "healthy\n", "");
    else if (!zc_json_flag(health, "ok"))
        printf(ROW "not answering for %s, %s failures: %s\n", named ? "" : "health",
               zc_format_time((uint64_t)zc_json_real(health, "since_s"), a, sizeof(a)),
               COUNT(s, "health.failures", b), zc_json_text(health, "error"));
    if (!named) {
        status_cost_row(s, false);
        return;
    }
    status_requests("", s);
    printf("; %s hits, %s misses, %s files open\n", zc_format_count(hits, a, sizeof(a)),
           zc_format_count(misses, b, sizeof(b)), COUNT(s, "fetch.open", c));
    status_cost_row(s, true);
}

/* Most data sets never change, but only the user can know: after a day without a change it is worth a
   line. */
static void status_suggest_frozen(const json_t *v)
{
    char a[32];
    uint64_t unchanged = zc_json_count(v, "vfs.unchanged_s");
    bool may = strstr(zc_json_text(v, "kernel_view"), "names may change") ||
               strstr(zc_json_text(v, "kernel_view"), "(--kernel-view on)");
    if (may && unchanged >= STATUS_FROZEN_S && zc_json_flag(v, "read_only"))
        printf(ROW "nothing has changed for %s: if it never does, --frozen makes reading faster\n",
               "suggestion", zc_format_time(unchanged, a, sizeof(a)));
}

/* How much of a file is there, and how fast the rest comes, if it does. */
static void status_file_row(const json_t *x)
{
    char a[32], b[32];
    const json_t *per_s = json_object_get(x, "bytes_per_s"), *left_s = json_object_get(x, "left_s");
    printf(ROW "%s: %s of %s", per_s ? "loading" : "cached", zc_json_text(x, "path"),
           zc_format_size(zc_json_count(x, "cached_bytes"), a, sizeof(a)),
           zc_format_size(zc_json_count(x, "bytes"), b, sizeof(b)));
    if (per_s)
        printf(", %s/s", zc_format_size((uint64_t)json_number_value(per_s), a, sizeof(a)));
    if (left_s)
        printf(", left: %s", zc_format_time((uint64_t)json_number_value(left_s), a, sizeof(a)));
    putchar('\n');
}

void zc_status_loading_print(const json_t *v)
{
    size_t i, k;
    json_t *s, *x;
    json_array_foreach(json_object_get(v, "sources"), i, s)
    {
        json_array_foreach(json_object_get(s, "loading"), k, x) status_file_row(x);
    }
}

static void status_print(const json_t *v)
{
    char a[32], b[32], c[32], d[32];
    double up = zc_json_real(v, "uptime_s");
    const json_t *cpu = json_object_get(v, "cpu");

    const json_t *sources = json_object_get(v, "sources"), *file = json_object_get(v, "file");
    bool several = json_is_array(sources) && !status_is_single(sources);
    if (several)
        printf("%zu sources at %s\n", json_array_size(sources), zc_json_text(v, "mountpoint"));
    else
        printf("%s at %s\n", zc_json_text(v, "source"), zc_json_text(v, "mountpoint"));
    if (file) {
        status_file_row(file);
        return;
    }
    const char *commit = zc_json_text(v, "commit");
    json_int_t taken = json_integer_value(json_object_get(v, "taken_over"));
    if (taken)
        snprintf(b, sizeof(b), ", taken over %lld times", (long long)taken);
    printf(ROW "zcache %s%s%s%s, process %d, up %s%s\n", "daemon", zc_json_text(v, "version"),
           *commit ? " (" : "", commit, *commit ? ")" : "",
           (int)json_integer_value(json_object_get(v, "pid")),
           zc_format_time((uint64_t)up, a, sizeof(a)), taken ? b : "");
    size_t i;
    json_t *s;
    if (zc_json_flag(v, "keeper"))
        printf(ROW "holds the mount when the daemon ends\n", "keeper");
    printf(ROW "%s\n", "passthrough", zc_json_text(v, "passthrough"));
    printf(ROW "%s\n", "kernel view", zc_json_text(v, "kernel_view"));
    status_suggest_frozen(v);
    status_cache_rows(v);
    zc_status_loading_print(v);
    status_stage_row(v);
    status_gate_row(v);
    const json_t *cluster = json_object_get(v, "cluster");
    if (cluster && zc_json_count(v, "cluster.nodes") == 1 && *zc_json_text(v, "options.join"))
        printf(ROW "this node, %s, alone: no other one is in sight\n", "cluster",
               zc_json_text(cluster, "node"));
    else if (cluster)
        printf(ROW "%d nodes; this one, %s, owns %.1f%%\n", "cluster",
               (int)json_integer_value(json_object_get(cluster, "nodes")),
               zc_json_text(cluster, "node"), zc_json_real(cluster, "share_percent"));
    if (zc_json_count(v, "fuse.opens"))
        printf(ROW "%s, %s passed through; daemon answered %s reads, %s\n", "opens",
               COUNT(v, "fuse.opens", a), COUNT(v, "fuse.opens_passthrough", b),
               COUNT(v, "fuse.reads", c), SIZE(v, "fuse.read_bytes", d));
    status_requests("from source", v);
    printf("\n");
    if (zc_json_count(v, "vfs.prefetched"))
        printf(ROW "%s files, after others of their folders\n", "prefetched",
               COUNT(v, "vfs.prefetched", a));
    printf(ROW "%s folders and %s names in memory, %s listings\n", "metadata",
           COUNT(v, "vfs.dirs", a), COUNT(v, "vfs.entries", b), COUNT(v, "vfs.listings", c));
    printf(ROW "%s, at most %s\n", "memory", SIZE(v, "memory.rss_bytes", a),
           SIZE(v, "memory.peak_rss_bytes", b));
    printf(ROW "%.2f s user, %.2f s system\n", "cpu", zc_json_real(cpu, "user_s"),
           zc_json_real(cpu, "system_s"));
    status_trouble(v);
    status_trouble(cluster); /* which has "peer" */
    json_array_foreach(sources, i, s) zc_status_source_rows(s, several);
}

/* ------------------------------------------------------------------ asking */

static void status_json(const json_t *v)
{
    zc_autofree char *s = json_dumps(v, JSON_INDENT(2));
    puts(s ? s : "");
}

/* A path in the mount, as a request. Caller frees. */
static char *status_path_body(const char *rel, struct zc_error *err)
{
    json_t *v = json_pack("{s:[s]}", "paths", rel);
    char *body = v ? json_dumps(v, JSON_COMPACT) : NULL;
    json_decref(v);
    if (!body)
        zc_error_set(err, -EILSEQ, "'%.200s' is not UTF-8", rel);
    return body;
}

static int status_cluster(const struct zc_mnts *mnts, const char *path, const struct status_opts *o)
{
    struct zc_error err = {0};
    struct zc_target t = {0};
    if (zc_target_find(mnts, path, &t, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    zc_autofree char *rel = t.rel;
    zc_autofree char *sock = zc_target_socket(mnts, t.mnt, &err);
    zc_autofree char *body = o->cached && sock ? status_path_body(rel, &err) : NULL;
    json_t *v = sock && !o->cached == !body
                    ? zc_client_json(sock, ZCACHE_CONTROL_CLUSTER, body, &err)
                    : NULL;
    if (!v)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    json_t *wrong = zc_cluster_check(v);
    /* Scripts that read the JSON have `state`, and may end at any other status. */
    int status = json_array_size(wrong) && !o->json ? STATUS_UNFIT : ZC_EXIT_OK;
    json_object_set_new(v, "state", json_string(zc_cluster_state(v, wrong)));
    json_object_set(v, "wrong", wrong);
    if (o->json)
        status_json(v);
    else
        zc_status_cluster_print(v, wrong);
    json_decref(wrong);
    json_decref(v);
    return status;
}

/* Adds what is cached of a file. Of a folder there is nothing to add, nor by a daemon of an earlier release. */
static void status_add_file(const struct zc_mounted *m, const char *rel)
{
    struct zc_error err = {0};
    zc_autofree char *body = status_path_body(rel, &err);
    json_t *v = body ? zc_client_json(m->socket, ZCACHE_CONTROL_STATUS, body, &err) : NULL;
    json_t *file = json_array_get(json_object_get(v, "files"), 0);
    if (file)
        json_object_set(m->v, "file", file);
    json_decref(v);
}

static int status_one(const struct zc_mnts *mnts, const char *path, bool json)
{
    struct zc_error err = {0};
    struct zc_target t = {0};
    /* A mount point is looked for by its name first: a dead one cannot be looked at, and the look
       at one whose daemon stands still does not end. */
    zc_autofree char *clean = zc_path_clean(path), *point = NULL, *rel = NULL;
    const struct zc_mnt *m = clean ? zc_mnts_at(mnts, clean) : NULL;
    if ((!m || !zc_mnt_is_ours(m)) && zc_target_point(path, &point, NULL) == 0)
        m = zc_mnts_at(mnts, point);
    if (!m || !zc_mnt_is_ours(m)) {
        if (zc_target_find(mnts, path, &t, &err) < 0)
            return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
        m = t.mnt;
        rel = t.rel;
    }
    struct zc_mounted one;
    int r = zc_mounted_ask_one(mnts, m, STATUS_WAIT_MS, &one);
    int status = ZC_EXIT_OK;
    if (r == 0 && one.state == ZC_MOUNT_SERVING && rel && *rel)
        status_add_file(&one, rel);
    if (r < 0)
        status = zc_cli_fail(ZC_EXIT_FAIL, "%s", strerror(-r));
    else if (one.state != ZC_MOUNT_SERVING)
        status = zc_cli_fail(ZC_EXIT_FAIL, "%s", one.err.text);
    if (r == 0 && json)
        status_json(one.v);
    else if (status == ZC_EXIT_OK)
        status_print(one.v);
    zc_mounted_clear(&one);
    return status;
}

/* Does one of the mounts have the file? It is in that one's lines. */
static bool status_has(const struct zc_mounted_list *all, const char *file)
{
    for (size_t i = 0; i < all->n; i++) {
        const char *dir = zc_json_text(all->m[i].v, "cache.dir");
        if (*dir && strncmp(file, dir, strlen(dir)) == 0 && file[strlen(dir)] == '.')
            return true;
    }
    return false;
}

/* What earlier mounts with the default cache directory could not send. */
static void status_unsent(const struct zc_mounted_list *all)
{
    struct zc_error err;
    zc_autofree char *dir = NULL;
    json_t *files = json_array();
    if (zc_place_cache_default(&dir, &err) == 0)
        zc_left_add_all(dir, files);
    for (size_t i = json_array_size(files); i-- > 0;)
        if (status_has(all, zc_json_text(json_array_get(files, i), "file")))
            json_array_remove(files, i);
    if (all->n && json_array_size(files))
        putchar('\n');
    zc_unsent_print(files);
    json_decref(files);
}

static int status_all(const struct zc_mnts *mnts, bool json)
{
    struct zc_mounted_list all;
    struct zc_error err = {0};
    int status = ZC_EXIT_OK;
    size_t shown = 0;
    if (zc_mounted_ask(mnts, STATUS_WAIT_MS, &all, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    json_t *list = json_array();
    for (size_t i = 0; i < all.n; i++) {
        const struct zc_mounted *m = &all.m[i];
        if (m->state != ZC_MOUNT_SERVING)
            status = zc_cli_fail(ZC_EXIT_FAIL, "%s: %s", m->at, m->err.text);
        if (m->state == ZC_MOUNT_SERVING && !json && shown++)
            putchar('\n');
        if (m->state == ZC_MOUNT_SERVING && !json)
            status_print(m->v);
        json_array_append(list, m->v);
    }
    if (json)
        status_json(list);
    else if (!all.n && all.others)
        puts("all mounts of zcache here belong to other users");
    else if (!all.n)
        puts("nothing is mounted by zcache");
    if (!json)
        status_unsent(&all);
    json_decref(list);
    zc_mounted_free(&all);
    return status;
}

int zc_cmd_status(int argc, char **argv)
{
    struct status_opts o = {0};
    struct zc_opt_args args = {0};
    struct zc_error err = {0};
    int status;
    if (zc_opt_parse(zc_status_table, false, argc, argv, &o, &args, &err) < 0) {
        status = zc_cli_usage("status", &err);
    } else if (args.help) {
        status = ZC_EXIT_HELP;
    } else if (args.n_pos > 1) {
        zc_error_set(&err, -EINVAL, "status takes one MOUNTPOINT");
        status = zc_cli_usage("status", &err);
    } else if (o.cluster && args.n_pos == 0) {
        zc_error_set(&err, -EINVAL, "status --cluster takes a MOUNTPOINT");
        status = zc_cli_usage("status", &err);
    } else if (o.cached && !o.cluster) {
        zc_error_set(&err, -EINVAL, "--cached has no effect without --cluster");
        status = zc_cli_usage("status", &err);
    } else {
        struct zc_mnts mnts = {0};
        if (zc_mnts_read(&mnts, &err) < 0)
            status = zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
        else if (o.cluster)
            status = status_cluster(&mnts, args.pos[0], &o);
        else
            status =
                args.n_pos ? status_one(&mnts, args.pos[0], o.json) : status_all(&mnts, o.json);
        zc_mnts_free(&mnts);
    }
    zc_opt_args_free(&args);
    return status;
}
