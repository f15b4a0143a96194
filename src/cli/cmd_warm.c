/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache warm`: one request to the daemon of each mount named, at the same time; a mount whose
   list is too long for one request gets the next when the one before has ended. Progress goes to
   stderr, the summary to stdout. */
#include "cli/cli.h"
#include "client/client.h"
#include "cli/follow.h"
#include "cli/paths.h"
#include "cli/progress.h"

#include "daemon/ctl_body.h"
#include "base/json.h"
#include <zcache/control.h>

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

#define WARM_LINE_NS (5 * ZC_NS_PER_S) /* between plain lines */
#define WARM_BAR_NS (ZC_NS_PER_S / 4)
#define WARM_STALL_NS (5 * ZC_NS_PER_S)

struct warm_opts {
    uint64_t parallel;
    const char *list;
    bool cluster, follow;
};

static const struct zc_opt warm_rows[] = {
    {"parallel", 'p', ZC_OPT_UINT, offsetof(struct warm_opts, parallel), "N",
     "Files fetched at the same time. Default: 64.", 1, ZC_CTL_PARALLEL_MAX},
    {"files-from", 'f', ZC_OPT_PATH, offsetof(struct warm_opts, list), "LIST",
     "Read paths from this file, one a line; - is the standard input."},
    {"cluster", 0, ZC_OPT_FLAG, offsetof(struct warm_opts, cluster), NULL,
     "On all nodes of the cluster: each fetches what it owns."},
    {"follow", 0, ZC_OPT_FLAG, offsetof(struct warm_opts, follow), NULL,
     "The LIST is in the order in which a reader opens the files: stay ahead of it."},
};
const struct zc_opt_table zc_warm_table = {warm_rows, ZC_ARRAY_SIZE(warm_rows)};

struct warm_view {
    struct warm_job *jobs;
    size_t n;
    struct zc_rate rate;
    struct zc_progress sum;
    int64_t started_ns, shown_ns;
    bool terminal, finished_all;
    const struct zc_path_group *groups;
    uint64_t moved; /* all that has come, when it last changed ... */
    int64_t moved_ns;
    bool stall_told;
};

/* One mount. */
struct warm_job {
    size_t round;                   /* of its requests, the one that runs or comes next */
    pid_t pid;                      /* of the daemon that it went to */
    struct zc_progress before, now; /* requests that have ended, and the one that runs */
    bool finished;                  /* the daemon said so for the one that runs */
    uint64_t mark;                  /* by which the daemon knows the files of the one before */
    char *body;                     /* of the one that runs */
    char error[400];                /* first failure */
    bool failed_before;             /* it is of an earlier request */
    bool more;                      /* requests follow this one */
};

static volatile sig_atomic_t warm_stop;

static void warm_interrupted(int sig)
{
    warm_stop = 1;
}

static void warm_line(struct zc_call *c, const char *line, size_t n)
{
    struct warm_job *j = c->user;
    json_t *v = json_loadb(line, n, 0, NULL);
    if (!v)
        return;
    j->now = (struct zc_progress){
        .files_found = zc_json_count(v, "files_found"),
        .bytes_found = zc_json_count(v, "bytes_found"),
        .files_done = zc_json_count(v, "files_done"),
        .bytes_done = zc_json_count(v, "bytes_done"),
        .files_hit = zc_json_count(v, "files_hit"),
        .bytes_hit = zc_json_count(v, "bytes_hit"),
        .failed = zc_json_count(v, "failed"),
        .gone = zc_json_count(v, "gone"),
        .listed = zc_json_flag(v, "listed"),
    };
    j->mark = zc_json_count(v, "mark");
    j->finished = zc_json_flag(v, "finished");
    const char *words = json_string_value(json_object_get(v, "error"));
    if (words && *words && !j->error[0])
        snprintf(j->error, sizeof(j->error), "%s", words);
    json_decref(v);
}

static void warm_sum(struct zc_progress *to, const struct zc_progress *p)
{
    to->files_found += p->files_found;
    to->bytes_found += p->bytes_found;
    to->files_done += p->files_done;
    to->bytes_done += p->bytes_done;
    to->files_hit += p->files_hit;
    to->bytes_hit += p->bytes_hit;
    to->failed += p->failed;
    to->gone += p->gone;
}

static void warm_total(struct warm_view *w)
{
    struct zc_progress sum = {.listed = true};
    for (size_t i = 0; i < w->n; i++) {
        warm_sum(&sum, &w->jobs[i].before);
        warm_sum(&sum, &w->jobs[i].now);
        sum.listed &= w->jobs[i].now.listed && !w->jobs[i].more;
    }
    w->sum = sum;
}

static unsigned warm_columns(void)
{
    struct winsize ws;
    return ioctl(STDERR_FILENO, TIOCGWINSZ, &ws) == 0 && ws.ws_col ? ws.ws_col : 80;
}

/* What a source of the mount says that does not answer; NULL: all answer. Caller frees. */
static char *warm_health(const struct zc_path_group *g)
{
    struct zc_client_status s = {.socket = g->socket};
    json_t *source;
    size_t i;
    char *found = NULL;
    zc_client_statuses(&s, 1);
    json_array_foreach(json_object_get(s.v, "sources"), i, source)
    {
        const json_t *health = json_object_get(source, "health");
        const char *words = json_string_value(json_object_get(health, "error"));
        if (words && !found)
            found = strdup(words);
    }
    json_decref(s.v);
    return found;
}

/* A file's failure is one word of the kernel's; the source says what to do about it. */
static int warm_tell_failure(const struct zc_path_group *g, const char *error)
{
    zc_autofree char *health = warm_health(g);
    return zc_cli_fail(ZC_EXIT_FAIL, "%s: %s", g->mnt->point, health ? health : error);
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
        zc_autofree char *health = warm_health(&w->groups[i]);
        if (health) {
            fprintf(stderr, "%szcache: %s: %s\n", w->terminal ? "\r\033[K" : "",
                    w->groups[i].mnt->point, health);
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
    return warm_stop;
}

/* The request, with what tells the daemon that it goes on with another one's work. */
static char *warm_body(const char *body, uint64_t mark)
{
    char *s;
    if (!mark)
        return strdup(body);
    return asprintf(&s, "{\"mark\":%llu,%s", (unsigned long long)mark, body + 1) < 0 ? NULL : s;
}

/* Has another daemon taken the mount over (zcache-upgrade(1))? It gets the request, too; what is
   cached costs it nothing. */
static bool warm_moved(struct zc_call *c)
{
    struct warm_job *j = c->user;
    bool cut = c->result == -ECONNRESET || (c->result == 0 && !j->finished);
    pid_t pid = cut && !warm_stop ? zc_client_pid(c->socket, NULL) : 0;
    if (pid == 0 || pid == j->pid)
        return false;
    j->now = (struct zc_progress){0};
    j->mark = 0;
    j->round--;
    if (!j->failed_before)
        j->error[0] = 0;
    return true;
}

/* The next request of each group that has one. False when none has. */
static bool warm_round(struct zc_paths *p, struct warm_view *w, struct zc_error *err)
{
    size_t n = 0;
    struct zc_call *calls = calloc(p->n, sizeof(*calls));
    if (!calls)
        return false;
    for (size_t i = 0; i < p->n; i++) {
        struct zc_path_group *g = &p->groups[i];
        struct warm_job *j = &w->jobs[i];
        if (j->round >= g->n_bodies)
            continue;
        warm_sum(&j->before, &j->now);
        j->now = (struct zc_progress){0};
        j->finished = false;
        j->failed_before = j->error[0];
        j->body = warm_body(g->bodies[j->round++], j->mark);
        j->more = j->round < g->n_bodies;
        j->pid = zc_client_pid(g->socket, NULL);
        if (!j->body) {
            zc_error_set(err, -ENOMEM, "no memory");
            continue;
        }
        calls[n++] = (struct zc_call){.socket = g->socket,
                                      .path = ZCACHE_CONTROL_WARM,
                                      .body = j->body,
                                      .line = warm_line,
                                      .user = j};
    }
    if (n)
        zc_client_run(calls, n, warm_tick, w);
    for (size_t i = 0; i < n; i++) {
        struct warm_job *j = calls[i].user;
        free(zc_steal_ptr(&j->body));
        if (warm_moved(&calls[i]))
            continue;
        if (calls[i].result < 0 && calls[i].result != -ECANCELED && !err->code)
            *err = calls[i].err;
        else if (calls[i].result == 0 && !j->finished && !err->code)
            zc_error_set(err, -ECONNRESET, "the daemon ended before it had finished");
    }
    free(calls);
    return n > 0;
}

static int warm_run(struct zc_paths *p)
{
    struct zc_error err = {0};
    struct warm_view w = {.n = p->n, .started_ns = zc_now_ns(), .terminal = isatty(STDERR_FILENO)};
    struct sigaction sa = {.sa_handler = warm_interrupted, .sa_flags = SA_RESETHAND};
    w.shown_ns = w.moved_ns = w.started_ns;
    w.groups = p->groups;
    w.jobs = calloc(p->n, sizeof(*w.jobs));
    if (!w.jobs)
        return zc_cli_fail(ZC_EXIT_FAIL, "no memory");
    sigaction(SIGINT, &sa, NULL);
    sigaction(SIGTERM, &sa, NULL);
    while (!warm_stop && !err.code && warm_round(p, &w, &err))
        ;
    warm_total(&w);
    if (w.terminal)
        fputs("\r\033[K", stderr);

    zc_autobuf struct zc_buf b = {0};
    zc_progress_summary(&w.sum, zc_now_ns() - w.started_ns, warm_stop, &b);
    puts(b.p ? b.p : "");
    int status = warm_stop ? ZC_EXIT_SIGINT : ZC_EXIT_OK;
    for (size_t i = 0; i < p->n; i++) {
        if (w.jobs[i].error[0] && !warm_stop && !err.code) {
            status = warm_tell_failure(&p->groups[i], w.jobs[i].error);
        }
        uint64_t gone = w.jobs[i].before.gone + w.jobs[i].now.gone;
        char n[32];
        if (gone && !warm_stop && !err.code)
            status =
                zc_cli_fail(ZC_EXIT_FAIL,
                            "%s: %s files left the cache again before the end: it is too small "
                            "for all (--cache-size, --free-space-ratio)",
                            p->groups[i].mnt->point, zc_format_count(gone, n, sizeof(n)));
    }
    if (w.sum.failed && status == ZC_EXIT_OK)
        status = ZC_EXIT_FAIL;
    if (err.code)
        status = zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    free(w.jobs);
    return status;
}

static int warm_read_list(struct zc_paths *p, const char *name, struct zc_error *err)
{
    if (strcmp(name, "-") == 0)
        return zc_paths_add_list(p, stdin, "standard input", err);
    FILE *f = fopen(name, "re");
    if (!f)
        return zc_error_set(err, -errno, "cannot read the list '%s': %s", name, strerror(errno));
    int r = zc_paths_add_list(p, f, name, err);
    fclose(f);
    return r;
}

static int warm_collect(const struct warm_opts *o, const struct zc_opt_args *args,
                        struct zc_paths *p, struct zc_error *err)
{
    int r = zc_paths_init(p, (unsigned)o->parallel, o->cluster, err);
    for (size_t i = 0; i < args->n_pos && r == 0; i++)
        r = zc_paths_add(p, args->pos[i], err);
    if (r == 0 && o->list)
        r = warm_read_list(p, o->list, err);
    if (r == 0)
        r = zc_paths_finish(p, err);
    if (r == 0 && p->n == 0)
        r = zc_error_set(err, -EINVAL, "the list '%s' names no paths", o->list);
    return r;
}

int zc_cmd_warm(int argc, char **argv)
{
    struct warm_opts o = {0};
    struct zc_opt_args args = {0};
    struct zc_error err = {0};
    int status;
    if (zc_opt_parse(zc_warm_table, false, argc, argv, &o, &args, &err) < 0) {
        status = zc_cli_usage("warm", &err);
    } else if (args.help) {
        status = ZC_EXIT_HELP;
    } else if (o.follow && (args.n_pos || o.cluster)) {
        zc_error_set(&err, -EINVAL, "--follow takes a LIST, and neither PATHs nor --cluster");
        status = zc_cli_usage("warm", &err);
    } else if (o.follow) {
        status = zc_cli_follow(o.list ? o.list : "-", (unsigned)o.parallel);
    } else if (args.n_pos == 0 && !o.list) {
        zc_error_set(&err, -EINVAL, "warm takes PATHs, or a LIST of them with -f");
        status = zc_cli_usage("warm", &err);
    } else {
        struct zc_paths p = {0};
        status = warm_collect(&o, &args, &p, &err) < 0 ? zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text)
                                                       : warm_run(&p);
        zc_paths_free(&p);
    }
    zc_opt_args_free(&args);
    return status;
}
