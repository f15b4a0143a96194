/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache status`: what the daemon tells, as it is or laid out for a person. */
#include "cli/cli.h"
#include "control/client/client.h"
#include "cli/cluster_check.h"
#include "cli/mounts.h"
#include "cli/progress.h"
#include "cli/status.h"
#include "cli/unsent.h"
#include "control/client/ctl_path.h"
#include "control/client/target.h"
#include "daemon/status/status.h"

#include "base/json.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define STATUS_WAIT_MS 5000

static const struct zc_opt status_rows[] = {
    {"json", 0, ZC_OPT_FLAG, ZC_CLI(json), NULL,
     "Print one JSON object (without MOUNTPOINT: a list of them)."},
    {"cluster", 0, ZC_OPT_FLAG, ZC_CLI(cluster), NULL, "Query all nodes of the mount's cluster."},
    {"cached", 0, ZC_OPT_FLAG, ZC_CLI(cached), NULL,
     "Show how much of each PATH is cached, which lists all directories below it. This is the "
     "default for several PATHs."},
    {"files-from", 'f', ZC_OPT_PATH, ZC_CLI(list), "LIST",
     "Like --cached, for the paths in the file LIST, one per line; - is the standard input."},
    {"since", 0, ZC_OPT_PATH, ZC_CLI(since), "FILE",
     "Show the requests, bytes and waits since the output of --json was saved in FILE."},
};
const struct zc_opt_table zc_status_table = {status_rows, ZC_ARRAY_SIZE(status_rows)};

/* ------------------------------------------------------------------ for a person */

#define STATUS_FROZEN_S 86400 /* without a change */
#define ROW STATUS_ROW
#define COUNT STATUS_COUNT
#define SIZE STATUS_SIZE
#define TIME(v, path) zc_format_time((uint64_t)zc_json_real(v, path), (char[32]){0}, 32)

static void status_cache_rows(const json_t *v)
{
    printf(ROW "%s%s\n", "cache", zc_json_text(v, "cache.dir"),
           zc_json_flag(v, "cache.keep") ? ", kept when unmounted" : "");
    if (zc_json_count(v, "cache.evictions"))
        printf(ROW "%s objects, %s\n", "evicted", COUNT(v, "cache.evictions"),
               SIZE(v, "cache.evicted_bytes"));
}

/* What programs wrote and the store does not have yet. */
static void status_stage_row(const json_t *v)
{
    if (zc_json_count(v, "stage.unsent"))
        printf(ROW
               "%s files, %s, not uploaded yet, the oldest for %s; see 'zcache staged list %s'\n",
               "unsent", COUNT(v, "stage.unsent"), SIZE(v, "stage.unsent_bytes"),
               TIME(v, "stage.oldest_unsent_s"), zc_json_text(v, "mountpoint"));
    if (zc_json_count(v, "stage.quarantined"))
        printf(ROW "%s of these files, %s, wait for 'zcache staged retry' or 'drop'\n",
               "quarantine", COUNT(v, "stage.quarantined"), SIZE(v, "stage.quarantined_bytes"));
    if (zc_json_count(v, "stage.superseded"))
        printf(ROW
               "%s incomplete files, %s, are obsolete; 'zcache staged drop' frees their space\n",
               "superseded", COUNT(v, "stage.superseded"), SIZE(v, "stage.superseded_bytes"));
    if (*zc_json_text(v, "stage.hidden_writers"))
        printf(ROW "%s\n", "writers", zc_json_text(v, "stage.hidden_writers"));
}

static void status_gate_row(const json_t *v)
{
    if (json_object_get(v, "gate"))
        printf(ROW "%s requests; %s sent from the cache, %s while downloading\n", "gateways",
               COUNT(v, "gate.requests"), SIZE(v, "gate.cached_bytes"),
               SIZE(v, "gate.fetched_bytes"));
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
    printf(ROW "%s received; requests: %s get, %s list, %s head, %s other\n", label,
           SIZE(v, "backend.bytes"), COUNT(v, "backend.gets"), COUNT(v, "backend.lists"),
           COUNT(v, "backend.heads"), COUNT(v, "backend.others"));
    printf(ROW "%s retries, %s errors, %s in flight", "", COUNT(v, "backend.retries"),
           COUNT(v, "backend.errors"), COUNT(v, "backend.in_flight"));
}

/* Requests and data for which the store may charge: only object stores do. */
static void status_cost_row(const json_t *s, bool named)
{
    bool charges =
        zc_json_is(s, "kind", "s3") || zc_json_is(s, "kind", "gs") || zc_json_is(s, "kind", "az");
    if (!charges || !json_object_get(s, "cost"))
        return;
    printf(ROW "%s", named ? "" : "cost", named ? "cost: " : "");
    status_cost_print(s);
}

void zc_status_source_rows(const json_t *s, bool named)
{
    const json_t *health = json_object_get(s, "health");
    if (!named) {
        status_cost_row(s, false);
        return;
    }
    printf(ROW "%s\n", zc_json_text(s, "path"), zc_json_text(s, "source"));
    if (zc_json_flag(health, "ok"))
        printf(ROW "healthy\n", "");
    else
        printf(ROW "not answering for %s, %s failures: %s\n", "", TIME(health, "since_s"),
               COUNT(s, "health.failures"), zc_json_text(health, "error"));
    status_requests("", s);
    printf("; %s hits, %s misses, %s files open\n", COUNT(s, "fetch.hits"),
           COUNT(s, "fetch.misses"), COUNT(s, "fetch.open"));
    status_cost_row(s, true);
}

/* Most data sets never change, but only the user can know: after a day without a change it is worth a
   line. */
static void status_suggest_frozen(const json_t *v)
{
    uint64_t unchanged = zc_json_count(v, "vfs.unchanged_s");
    bool may = strstr(zc_json_text(v, "kernel_view"), "names may change") ||
               strstr(zc_json_text(v, "kernel_view"), "(--kernel-view on)");
    if (may && unchanged >= STATUS_FROZEN_S && zc_json_flag(v, "read_only"))
        printf(ROW "nothing has changed for %s: if it never does, --frozen makes reading faster\n",
               "suggestion", TIME(v, "vfs.unchanged_s"));
}

/* How much of a file is there, and how fast the rest comes, if it does. */
static void status_file_row(const json_t *x)
{
    char a[32];
    const json_t *per_s = json_object_get(x, "bytes_per_s");
    zc_autobuf struct zc_buf more = {0};
    if (per_s)
        zc_buf_addf(&more, ", %s/s",
                    zc_format_size((uint64_t)json_number_value(per_s), a, sizeof(a)));
    if (json_object_get(x, "left_s"))
        zc_buf_addf(&more, ", left: %s", TIME(x, "left_s"));
    status_row(per_s ? "loading" : "cached", "%s: %s of %s%s", zc_json_text(x, "path"),
               SIZE(x, "cached_bytes"), SIZE(x, "bytes"), more.p ? more.p : "");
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

static void status_daemon_rows(const json_t *v)
{
    const char *commit = zc_json_text(v, "commit");
    printf(ROW "zcache %s%s%s%s, process %d, up %s", "daemon", zc_json_text(v, "version"),
           *commit ? " (" : "", commit, *commit ? ")" : "", (int)zc_json_count(v, "pid"),
           TIME(v, "uptime_s"));
    if (zc_json_count(v, "taken_over"))
        printf(", taken over %s times", COUNT(v, "taken_over"));
    putchar('\n');
    if (zc_is_server_name(zc_json_text(v, "mountpoint")))
        return;
    if (zc_json_flag(v, "keeper"))
        printf(ROW "holds the mount when the daemon exits\n", "keeper");
    const char *recovery = zc_json_text(v, "crash_recovery");
    if (*recovery && strcmp(recovery, "on") != 0)
        printf(ROW "recovery from a daemon crash is %s\n", "keeper", recovery);
    printf(ROW "%s\n", "passthrough", zc_json_text(v, "passthrough"));
    printf(ROW "%s\n", "kernel view", zc_json_text(v, "kernel_view"));
}

static void status_print(const json_t *v)
{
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
    if (json_object_get(v, "paths")) {
        status_cached_row(json_array_get(json_object_get(v, "paths"), 0));
        return;
    }
    size_t i;
    json_t *s;
    status_summary_print(v);
    status_pins_print(v, json_object_get(v, "cluster") != NULL);
    status_stage_row(v);
    status_locks_print(v);
    status_renames_print(v);
    putchar('\n');
    status_daemon_rows(v);
    status_suggest_frozen(v);
    status_cache_rows(v);
    zc_status_loading_print(v);
    status_gate_row(v);
    const json_t *cluster = json_object_get(v, "cluster");
    if (cluster && zc_json_count(v, "cluster.nodes") == 1 && *zc_json_text(v, "options.join"))
        printf(ROW "this node, %s, alone: no other node is reachable\n", "cluster",
               zc_json_text(cluster, "node"));
    else if (cluster)
        printf(ROW "%d nodes; this one, %s, owns %.1f%%\n", "cluster",
               (int)json_integer_value(json_object_get(cluster, "nodes")),
               zc_json_text(cluster, "node"), zc_json_real(cluster, "share_percent"));
    if (zc_json_count(v, "fuse.opens"))
        printf(ROW "%s, %s passed through; daemon answered %s reads, %s\n", "opens",
               COUNT(v, "fuse.opens"), COUNT(v, "fuse.opens_passthrough"), COUNT(v, "fuse.reads"),
               SIZE(v, "fuse.read_bytes"));
    status_requests("from source", v);
    printf("\n");
    if (zc_json_count(v, "fetch.early_bytes"))
        printf(ROW "%s downloaded early, %s of them read\n", "read-ahead",
               SIZE(v, "fetch.early_bytes"), SIZE(v, "fetch.early_read_bytes"));
    if (zc_json_count(v, "vfs.prefetched"))
        printf(ROW "%s files, after reads in their directories\n", "prefetched",
               COUNT(v, "vfs.prefetched"));
    printf(ROW "%s directories and %s names in memory, %s listings\n", "metadata",
           COUNT(v, "vfs.dirs"), COUNT(v, "vfs.entries"), COUNT(v, "vfs.listings"));
    printf(ROW "%s, at most %s\n", "memory", SIZE(v, "memory.rss_bytes"),
           SIZE(v, "memory.peak_rss_bytes"));
    printf(ROW "%.2f s user, %.2f s system\n", "cpu", zc_json_real(v, "cpu.user_s"),
           zc_json_real(v, "cpu.system_s"));
    status_limits_print(v);
    status_waits_print(v);
    json_array_foreach(sources, i, s) zc_status_source_rows(s, several);
}

/* ------------------------------------------------------------------ asking */

static int status_cluster(struct zc_cli *c, const struct zc_mnts *mnts)
{
    struct zc_target t = {0};
    int r = zc_target_find(mnts, c->args.pos[0], &t, &c->err);
    if (r < 0)
        return r;
    free(t.rel);
    zc_autofree char *sock = zc_target_socket(mnts, t.mnt, &c->err);
    json_auto_t *v = sock ? zc_client_json(sock, ZCACHE_CONTROL_CLUSTER, NULL, &c->err) : NULL;
    if (!v)
        return c->err.code;
    if (c->since)
        return status_since(c, v);
    json_auto_t *wrong = zc_cluster_check(v);
    return status_cluster_report(c, v, wrong);
}

/* Adds to the mount's status how much of a file or directory is cached. If that cannot be found
 * out, the path only selects the mount, which is no failure. */
static void status_add_path(const struct zc_mounted *m, const char *rel)
{
    struct zc_error err = {0};
    json_auto_t *body = json_pack("{s:[s]}", "paths", rel);
    json_auto_t *v = zc_client_post(m->socket, ZCACHE_CONTROL_STATUS, json_incref(body), NULL);
    json_t *file = json_array_get(json_object_get(v, "files"), 0);
    if (file) {
        json_object_set(m->v, "file", file);
        return;
    }
    json_auto_t *dir = zc_client_post(m->socket, ZCACHE_CONTROL_CACHED, json_incref(body), &err);
    json_t *rows = json_object_get(dir, "paths");
    const char *failure = dir ? zc_json_text(json_array_get(rows, 0), "error") : err.text;
    if (!dir && err.code == -ENOSYS)
        failure = "its daemon is too old to report on a directory: run 'zcache upgrade'";
    if (*failure)
        zc_cli_fail(ZC_EXIT_OK, "showing the whole mount %s: %s", m->at, failure);
    else
        json_object_set(m->v, "paths", rows);
}

/* Adds to a mount's status the unmounted instances in its cache directory that have staged files. */
static void status_add_unmounted(json_t *v, struct zc_unsent *unmounted)
{
    zc_autofree char *cache_dir = unsent_cache_dir_of(v);
    if (cache_dir && access(cache_dir, R_OK) == 0) /* else the mount is another user's */
        unsent_find(cache_dir, geteuid(), unmounted);
    unsent_add_json(unmounted, v);
}

static int status_one(struct zc_cli *c, const struct zc_mnts *mnts)
{
    /* A mount point is looked for by its name first: a dead one cannot be looked at, and the look
       at one whose daemon stalls does not end. */
    struct zc_target t = {.mnt = zc_target_mount(mnts, c->args.pos[0], NULL)};
    int r = t.mnt ? 0 : zc_target_find(mnts, c->args.pos[0], &t, &c->err);
    if (r < 0)
        return r;
    zc_autofree char *rel = t.rel;
    zc_automounted struct zc_mounted one;
    r = zc_mounted_query_one(mnts, t.mnt, STATUS_WAIT_MS, &one);
    c->err = one.err;
    if (c->since)
        return r < 0 ? r : status_since(c, one.v);
    if (r == 0 && rel && *rel)
        status_add_path(&one, rel);
    zc_autounsent struct zc_unsent unmounted = {0};
    if (r == 0 && !(rel && *rel))
        status_add_unmounted(one.v, &unmounted);
    if (c->json) {
        zc_cli_json(one.v);
    } else if (r == 0) {
        status_print(one.v);
        unsent_warn(&unmounted);
    }
    return r;
}

/* Prints the staged files that the status of no mount covers. */
static void status_unsent(const struct zc_mounted_list *all)
{
    zc_autounsent struct zc_unsent unsent = {0};
    size_t n = 0;
    unsent_find_unserved(NULL, all, &unsent, NULL);
    for (size_t i = 0; i < unsent.n; i++)
        n += json_array_size(unsent.dirs[i].files) + unsent_count(&unsent.dirs[i]);
    if (all->n && n)
        putchar('\n');
    unsent_print_all(&unsent);
}

static int status_all(struct zc_cli *c)
{
    zc_autolist struct zc_mounted_list all = {0};
    int status = zc_mounted_query(STATUS_WAIT_MS, &all, &c->err);
    if (status < 0)
        return status;
    for (size_t i = 0, shown = 0; i < all.n; i++) {
        const struct zc_mounted *m = &all.m[i];
        if (m->state != ZC_MOUNT_SERVING) {
            status = zc_cli_fail(ZC_EXIT_FAIL, "%s: %s", m->at, m->err.text);
        } else if (!c->json) {
            fputs(shown++ ? "\n" : "", stdout);
            status_print(m->v);
        } else {
            zc_autounsent struct zc_unsent unmounted = {0};
            status_add_unmounted(m->v, &unmounted);
        }
    }
    if (c->json)
        zc_mounted_json(&all);
    else if (!all.n)
        zc_mounted_none(all.others);
    if (!c->json)
        status_unsent(&all);
    return status;
}

int zc_cmd_status(struct zc_cli *c)
{
    zc_automnts struct zc_mnts mnts = {0};
    bool cached = c->cached || c->list || c->args.n_pos > 1;
    if (c->since && (cached || c->args.n_pos == 0))
        return zc_cli_usage(c, "status --since takes one MOUNTPOINT, and excludes --cached");
    if (cached && c->args.n_pos == 0 && !c->list)
        return zc_cli_usage(c, "status --cached takes PATHs or --files-from LIST");
    if (cached)
        return status_cached(c);
    if (c->cluster && c->args.n_pos == 0)
        return zc_cli_usage(c, "status --cluster takes a MOUNTPOINT");
    if (c->args.n_pos == 0)
        return status_all(c);
    int r = zc_mnts_read_with_servers(&mnts, &c->err);
    return r < 0 ? r : c->cluster ? status_cluster(c, &mnts) : status_one(c, &mnts);
}
