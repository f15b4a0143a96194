/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache warm`: one request to the daemon of each mount named, at the same time; a mount whose
   list is too long for one request gets the next when the one before has ended. Progress goes to
   stderr, the summary to stdout. */
#include "cli/cli.h"
#include "control/client/client.h"
#include "control/client/pod.h"
#include "control/client/successor.h"
#include "cli/paths.h"
#include "cli/progress.h"

#include "control/fleet/warm.h"
#include "daemon/ctl_body.h"
#include "base/json.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

#define WARM_LINE_NS (5 * ZC_NS_PER_S) /* between plain lines */
#define WARM_BAR_NS (ZC_NS_PER_S / 4)
#define WARM_STALL_NS (5 * ZC_NS_PER_S)
#define WARM_RETRY_US 500000
#define WARM_RESTARTS_MAX 5 /* the warm-ups of other tenants can keep expiring a mark */

static const struct zc_opt warm_rows[] = {
    {"parallel", 'p', ZC_OPT_UINT, ZC_CLI(parallel), "N",
     "Concurrent downloads. Default: the mount's prefetch limit.", 1, ZC_CTL_PARALLEL_MAX},
    {"files-from", 'f', ZC_OPT_PATH, ZC_CLI(list), "LIST",
     "Read paths from this file, one per line; - is the standard input."},
    {"cluster", 0, ZC_OPT_FLAG, ZC_CLI(cluster), NULL,
     "Run on all nodes of the cluster; each downloads the data that it owns."},
    {"follow", 0, ZC_OPT_FLAG, ZC_CLI(follow), NULL,
     "Prefetch just ahead of a reader that opens the files in the order of LIST."},
};
const struct zc_opt_table zc_warm_table = {warm_rows, ZC_ARRAY_SIZE(warm_rows)};

struct warm_view {
    struct zc_cli *c;
    const struct zc_mnts *mnts;
    struct zc_path_group *groups;
    struct warm_job *jobs; /* of each group */
    size_t n;
    const volatile sig_atomic_t *stop;
    struct zc_rate rate;
    struct zc_warm_stats sum;
    int64_t shown_ns;
    bool terminal;
    uint64_t moved; /* all that has come, when it last changed ... */
    int64_t moved_ns;
    bool stall_told;
};

/* One mount. */
struct warm_job {
    struct zc_warm_stats before, now; /* requests that have ended, and the one that runs */
    size_t from;                      /* where the paths of that one begin in the group's list */
    pid_t pid;                        /* of the daemon that it went to */
    int64_t heard_ns;                 /* its last line */
    unsigned mark;                    /* with which that request was sent */
    bool postponed;                   /* its last request must be repeated after a pause */
    unsigned restarts;
};

static void warm_line(struct zc_call *c, const char *line, size_t n)
{
    struct warm_job *j = c->user;
    json_auto_t *v = json_loadb(line, n, 0, NULL);
    j->heard_ns = zc_now_ns();
    j->postponed = false;
    if (v)
        zc_warm_unjson(v, &j->now);
}

static void warm_total(struct warm_view *w)
{
    w->sum = (struct zc_warm_stats){.listed = true};
    for (size_t i = 0; i < w->n; i++) {
        zc_warm_add(&w->sum, &w->jobs[i].before);
        zc_warm_add(&w->sum, &w->jobs[i].now);
        w->sum.listed &= w->jobs[i].now.listed && w->groups[i].sent == w->groups[i].list.len;
    }
}

static unsigned warm_columns(void)
{
    struct winsize ws;
    return ioctl(STDERR_FILENO, TIOCGWINSZ, &ws) == 0 && ws.ws_col ? ws.ws_col : 80;
}

static bool warm_has_volume(const struct zc_path_group *g, const json_t *source)
{
    for (size_t i = 0; i < g->n_mounts; i++) {
        if (zc_json_is(source, "path", g->mounts[i]->root))
            return true;
    }
    return false;
}

/* What a source of the mount says that does not answer; NULL: all answer. Caller frees. */
static char *warm_health(const struct zc_path_group *g)
{
    json_auto_t *v = zc_client_status(g->socket, NULL);
    json_t *source;
    size_t i;
    json_array_foreach(json_object_get(v, "sources"), i, source)
    {
        /* A pod's status has all its volumes, under the paths that the mount table shows. */
        if (zc_pod_is_socket(g->socket) && !warm_has_volume(g, source))
            continue;
        if (zc_json_at(source, "health.error"))
            return strdup(zc_json_text(source, "health.error"));
    }
    return NULL;
}

/* Nothing comes for some seconds: says once for what the user waits. */
static void warm_tell_stall(struct warm_view *w, int64_t now)
{
    uint64_t done = w->sum.bytes_done + w->sum.files_done + w->sum.files_found;
    if (done != w->moved) {
        w->moved = done;
        w->moved_ns = now;
    }
    if (w->stall_told || now - w->moved_ns < WARM_STALL_NS)
        return;
    w->moved_ns = now; /* looks again only after as long */
    for (size_t i = 0; i < w->n; i++) {
        /* A daemon that sends no lines would not answer this either. */
        bool speaks = now - w->jobs[i].heard_ns < WARM_STALL_NS / 2;
        zc_autofree char *health = speaks ? warm_health(&w->groups[i]) : NULL;
        if (health) {
            fprintf(stderr, "%szcache: %s: %s\n", w->terminal ? "\r\033[K" : "",
                    w->groups[i].points.p, health);
            w->stall_told = true;
        }
    }
}

static bool warm_tick(void *user)
{
    struct warm_view *w = user;
    int64_t now = zc_now_ns();
    warm_total(w);
    zc_rate_add(&w->rate, now, w->sum.bytes_done - ZC_MIN(w->sum.bytes_hit, w->sum.bytes_done));
    if (now - w->shown_ns >= (w->terminal ? WARM_BAR_NS : WARM_LINE_NS)) {
        zc_autobuf struct zc_buf b = {0};
        w->shown_ns = now;
        if (w->terminal)
            zc_progress_bar(&w->sum, &w->rate, warm_columns(), &b);
        else
            zc_progress_line(&w->sum, &w->rate, &b);
        if (b.p)
            fprintf(stderr, w->terminal ? "\r%s\033[K" : "%s\n", b.p);
        fflush(stderr);
    }
    warm_tell_stall(w, now);
    return *w->stop;
}

/* The group's next request. It has the mark by which the daemon knows the files of the one before. */
static struct zc_call warm_call(const struct zc_cli *c, struct zc_path_group *g, struct warm_job *j)
{
    json_t *more = json_pack("{s:o* s:o* s:o*}", "parallel",
                             c->parallel ? json_integer((json_int_t)c->parallel) : NULL, "cluster",
                             c->cluster ? json_true() : NULL, "mark",
                             j->now.mark ? json_integer(j->now.mark) : NULL);
    j->mark = j->now.mark;
    zc_warm_add(&j->before, &j->now);
    j->now = (struct zc_warm_stats){0};
    j->from = g->sent;
    j->pid = zc_client_pid(g->socket, NULL);
    return (struct zc_call){.socket = g->socket,
                            .path = ZCACHE_CONTROL_WARM,
                            .body = zc_paths_request(g, more),
                            .line = warm_line,
                            .user = j};
}

/* Sends the whole list again, because without their mark, nothing reports the eviction of the earlier
 * requests' files. */
static void warm_restart(struct zc_path_group *g, struct warm_job *j)
{
    *j = (struct warm_job){.heard_ns = j->heard_ns, .restarts = j->restarts + 1};
    g->sent = 0;
}

/* Has another daemon taken the mount over (zcache-upgrade(1))? It gets the list, too; what is
   cached costs it nothing. */
static bool warm_moved(const struct zc_mnts *mnts, struct zc_path_group *g, struct warm_job *j,
                       int result)
{
    zc_autosuccessor struct zc_successor next = {.pidfd = -1};
    bool cut = result == -ECONNRESET || (result == 0 && !j->now.finished);
    if (!cut || !zc_successor_find(mnts, g->mnt, j->pid, 0, &next))
        return false;
    free(g->socket);
    g->socket = zc_steal_ptr(&next.socket);
    warm_restart(g, j);
    return true;
}

/* A pod's mark lasts only as long as the driver and the daemon. */
static bool warm_lost_mark(const struct zc_path_group *g, const struct warm_job *j)
{
    return zc_pod_is_socket(g->socket) && j->from > 0 && j->now.mark && j->now.mark != j->mark &&
           j->restarts < WARM_RESTARTS_MAX;
}

/* Repeats a pod's request while the driver is being replaced, silent or at a limit. As with a read in
 * that pod, only the pod's deadline or a signal ends the wait. */
static bool warm_postponed(struct warm_view *w, size_t i, const struct zc_call *call)
{
    struct zc_path_group *g = &w->groups[i];
    struct warm_job *j = &w->jobs[i];
    bool starved = call->result == -ETIMEDOUT && zc_pod_is_socket(g->socket);
    if (call->result != -EAGAIN && !starved)
        return false;
    if (!j->postponed)
        fprintf(stderr, "%szcache: %s: waiting: %s\n", w->terminal ? "\r\033[K" : "", g->points.p,
                call->err.text);
    j->postponed = true;
    j->now = (struct zc_warm_stats){.mark = j->now.mark ? j->now.mark : j->mark};
    g->sent = j->from;
    usleep(WARM_RETRY_US);
    return true;
}

/* The next request of each group that has one. False when none has. */
static bool warm_round(struct warm_view *w, struct zc_call *calls, struct zc_error *err)
{
    bool any = false;
    for (size_t i = 0; i < w->n; i++) {
        struct zc_path_group *g = &w->groups[i];
        bool refused = w->jobs[i].now.cache_full && zc_pod_is_socket(g->socket);
        calls[i] = g->sent < g->list.len && !refused ? warm_call(w->c, g, &w->jobs[i])
                                                     : (struct zc_call){0};
        any |= calls[i].socket != NULL;
    }
    if (any)
        zc_client_run(calls, w->n, warm_tick, w);
    for (size_t i = 0; i < w->n; i++) {
        free((char *)calls[i].body);
        if (!calls[i].socket || *w->stop || warm_postponed(w, i, &calls[i]) ||
            warm_moved(w->mnts, &w->groups[i], &w->jobs[i], calls[i].result) || err->code)
            continue;
        if (calls[i].result < 0)
            *err = calls[i].err;
        else if (!w->jobs[i].now.finished)
            zc_error_set(err, -ECONNRESET, "the daemon exited before it had finished");
        else if (warm_lost_mark(&w->groups[i], &w->jobs[i]))
            warm_restart(&w->groups[i], &w->jobs[i]);
    }
    return any;
}

/* Tells what went wrong with a mount's files, and returns the exit status. */
static int warm_tell_failures(const struct zc_path_group *g, struct warm_job *j, bool cluster)
{
    char n[32], needed[24], available[24];
    zc_warm_add(&j->before, &j->now);
    const struct zc_warm_stats *s = &j->before;
    bool in_pod = zc_pod_is_socket(g->socket);
    /* A request that was refused for its size has counted the earlier ones too. */
    uint64_t needed_bytes = j->now.listed ? s->needed_bytes : j->now.needed_bytes;
    /* A file's error may be only an errno, and a source's health has the remedy. But that may be
     * about another request or source, so it never replaces the file's error. */
    zc_autofree char *health = s->error[0] ? warm_health(g) : NULL;
    if (s->cache_full)
        zc_cli_fail(
            0,
            "%s: warming stopped at a full cache: the files need %s%s, and %s is available%s; "
            "warm fewer files, or %s",
            g->points.p, j->now.listed ? "" : "at least ",
            zc_format_size(needed_bytes, needed, sizeof(needed)),
            zc_format_size(j->now.available_bytes, available, sizeof(available)),
            cluster ? " on all nodes together" : "",
            in_pod ? "ask an administrator for a larger cache" : "raise --cache-size");
    if (s->error[0])
        zc_cli_fail(0, "%s: %s", g->points.p, s->error);
    if (health)
        zc_cli_fail(0, "%s: %s", g->points.p, health);
    if (s->links.skipped)
        zc_cli_fail(0, "%s: symbolic links not followed: %s, such as %s%s", g->points.p,
                    zc_format_count(s->links.skipped, n, sizeof(n)), s->links.first_skipped,
                    in_pod ? "; in a pod, an absolute link is followed only as an argument" : "");
    if (s->evicted)
        zc_cli_fail(0,
                    "%s: %s %s evicted before the end, because the cache is too small "
                    "(--cache-size, --free-space-ratio)",
                    g->points.p, zc_format_count(s->evicted, n, sizeof(n)),
                    s->evicted == 1 ? "file was" : "files were");
    return s->error[0] || s->evicted || s->failed ? ZC_EXIT_FAIL : ZC_EXIT_OK;
}

/* Warns if the command has used a listing from before its start, which may lack a recent upload. */
static void warm_tell_old_listings(const struct warm_view *w, int64_t started_ns)
{
    char age[32];
    int64_t listed_ns = w->sum.oldest_listing_ns;
    if (!listed_ns || listed_ns >= started_ns)
        return;
    uint64_t age_s = (uint64_t)((started_ns - listed_ns) / ZC_NS_PER_S) + 1;
    zc_cli_fail(0,
                "used cached listings up to %s old; if other clients have changed files since, run "
                "'zcache refresh%s' on the same paths, and warm again",
                zc_format_time(age_s, age, sizeof(age)), w->c->cluster ? " --cluster" : "");
}

static int warm_run(struct zc_cli *c, struct zc_paths *p, int64_t started_ns)
{
    int64_t began = zc_now_ns();
    zc_autofree struct warm_job *jobs = calloc(p->n, sizeof(*jobs));
    zc_autofree struct zc_call *calls = calloc(p->n, sizeof(*calls));
    zc_autobuf struct zc_buf b = {0};
    struct warm_view w = {.c = c,
                          .mnts = &p->mnts,
                          .groups = p->groups,
                          .jobs = jobs,
                          .n = p->n,
                          .stop = zc_cli_catch(),
                          .shown_ns = began,
                          .moved_ns = began,
                          .terminal = isatty(STDERR_FILENO)};
    if (!jobs || !calls)
        return -ENOMEM;
    while (!*w.stop && !c->err.code && warm_round(&w, calls, &c->err))
        ;
    warm_total(&w);
    if (w.terminal)
        fputs("\r\033[K", stderr);
    zc_progress_summary(&w.sum, zc_now_ns() - began, *w.stop, &b);
    puts(b.p ? b.p : "");
    if (c->err.code || *w.stop)
        return c->err.code ? c->err.code : ZC_EXIT_SIGINT;
    warm_tell_old_listings(&w, started_ns);
    int status = ZC_EXIT_OK;
    for (size_t i = 0; i < p->n; i++)
        status = ZC_MAX(status, warm_tell_failures(&p->groups[i], &jobs[i], c->cluster));
    return status;
}

int zc_cmd_warm(struct zc_cli *c)
{
    zc_autopaths struct zc_paths p = {.resolves_links = true, .by_daemon = true};
    int64_t started_ns = zc_now_ns(); /* resolving the paths may list directories */
    if (c->follow && (c->args.n_pos || c->cluster))
        return zc_cli_usage(c, "--follow takes a LIST, and neither PATHs nor --cluster");
    if (c->follow)
        return zc_cmd_follow(c);
    if (c->args.n_pos == 0 && !c->list)
        return zc_cli_usage(c, "warm takes PATHs, or a LIST of them with -f");
    int r = zc_paths_init(&p, &c->args, &c->err);
    if (r == 0 && c->list)
        r = zc_paths_add_list(&p, c->list, &c->err);
    if (r == 0 && p.n == 0)
        r = zc_error_set(&c->err, -EINVAL, "the list '%s' names no paths", c->list);
    return r < 0 ? r : warm_run(c, &p, started_ns);
}
