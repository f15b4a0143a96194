/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache warm --follow`: streams a list of paths to the daemons for prefetching. Each mount has
 * its own job, which this command polls at least once per second, because the daemon cancels a job
 * that is not polled. While a daemon has enough paths it delays its response, which applies
 * backpressure to the process that writes the list. */
#include "cli/cli.h"
#include "cli/paths.h"
#include "control/client/client.h"
#include "control/client/pod.h"
#include <zcache/control.h>

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>

#define FOLLOW_READ (64 * ZC_KIB)
#define FOLLOW_WAIT_MS 1000

/* Moves the complete lines from `text` to the path list. At the end of the input, it also moves an
 * unterminated last line. */
static int follow_lines(struct zc_paths *p, struct zc_buf *text, bool end, struct zc_error *err)
{
    size_t at = 0;
    int r = 0;
    while (r == 0 && at < text->len) {
        char *line = text->p + at, *nl = memchr(line, '\n', text->len - at);
        if (!nl && !end)
            break;
        size_t n = nl ? (size_t)(nl + 1 - line) : text->len - at;
        r = zc_paths_add_line(p, line, n, err);
        at += n;
    }
    text->len -= at;
    memmove(text->p, text->p + at, text->len);
    return r;
}

static int follow_call(struct zc_cli *c, struct zc_path_group *g, bool last)
{
    uint64_t job = zc_json_count(g->answer, "job");
    bool holds = g->sent < g->list.len && zc_pod_is_socket(g->socket) &&
                 zc_json_count(g->answer, "waiting") >= ZC_POD_FOLLOW_WAITING;
    json_t *members = json_pack("{s:b s:I}", "last", last && !holds && zc_paths_fit(g),
                                job ? "job" : "parallel", (json_int_t)(job ? job : c->parallel));
    zc_autofree char *body = holds ? zc_json_line(members) : zc_paths_request(g, members);
    if (!body)
        return zc_error_set(&c->err, -ENOMEM, "no memory");
    if (g->sent == g->list.len)
        g->sent = g->list.len = 0;
    json_decref(g->answer);
    g->answer = zc_client_json(g->socket, ZCACHE_CONTROL_FOLLOW, body, &c->err);
    if (!g->answer)
        zc_error_prefix(&c->err, "%s", g->mnt->point);
    return g->answer ? 0 : c->err.code;
}

/* Sends the next request to each unfinished job. Returns 1 if all jobs have finished, 0 if not, or
 * a negative errno. */
static int follow_call_all(struct zc_cli *c, struct zc_paths *p, bool last)
{
    int finished = 1, r = 0;
    for (size_t i = 0; i < p->n && r == 0; i++) {
        if (!zc_json_flag(p->groups[i].answer, "finished"))
            r = follow_call(c, &p->groups[i], last);
        finished = finished && zc_json_flag(p->groups[i].answer, "finished");
    }
    return r < 0 ? r : finished;
}

static int follow_summary(const struct zc_path_group *g)
{
    char b[32];
    printf("%s: %s prefetched, %s of the list opened by the reader\n", g->mnt->point,
           ZC_COUNTED(zc_json_count(g->answer, "fetched"), "file"),
           zc_format_count(zc_json_count(g->answer, "read"), b, sizeof(b)));
    uint64_t failed = zc_json_count(g->answer, "failed");
    if (!failed)
        return ZC_EXIT_OK;
    return zc_cli_fail(ZC_EXIT_FAIL, "%s: %s failed, the first one: %s", g->mnt->point,
                       ZC_COUNTED(failed, "file"), zc_json_text(g->answer, "error"));
}

/* Returns true if the process that started this command has exited, and has asked it not to stay. That
 * process reads the standard error from a pipe. An orphan would delay the unmount of `zcache run`. */
static bool follow_is_abandoned(void)
{
    struct pollfd errors = {.fd = STDERR_FILENO};
    return getenv("ZCACHE_FOLLOW_ATTACHED") && poll(&errors, 1, 0) > 0 && errors.revents & POLLERR;
}

static int follow_run(struct zc_cli *c, struct zc_paths *p, int fd, const char *name)
{
    zc_autobuf struct zc_buf text = {0}; /* holds an incomplete line */
    const volatile sig_atomic_t *stop = zc_cli_catch();
    int r = 0;
    for (bool end = false; r >= 0 && !end && !*stop;) {
        if (zc_buf_reserve(&text, FOLLOW_READ) < 0)
            return zc_error_set(&c->err, -ENOMEM,
                                "a line of '%s' does not fit in memory: write one path per line",
                                name);
        bool ready = poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, FOLLOW_WAIT_MS) > 0;
        ssize_t n = ready ? read(fd, text.p + text.len, FOLLOW_READ) : 0;
        if (n < 0 && errno != EINTR && errno != EAGAIN)
            return zc_error_set(&c->err, -errno, "cannot read the list '%s': %s", name,
                                strerror(errno));
        end = ready && n == 0;
        text.len += (size_t)ZC_MAX(n, (ssize_t)0);
        r = follow_lines(p, &text, end, &c->err);
        if (r == 0 && !end)
            r = follow_call_all(c, p, false);
    }
    while (r == 0 && !*stop && !follow_is_abandoned())
        r = follow_call_all(c, p, true);
    if (r < 0)
        return r;
    return *stop ? ZC_EXIT_SIGINT : 0;
}

int zc_cmd_follow(struct zc_cli *c)
{
    zc_autopaths struct zc_paths p = {.lenient = true};
    bool input = !c->list || strcmp(c->list, "-") == 0;
    const char *name = input ? "standard input" : c->list;
    zc_autoclose int fd = input ? dup(STDIN_FILENO) : open(name, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return zc_error_set(&c->err, -errno, "cannot read the list '%s': %s", name,
                            strerror(errno));
    int r = zc_paths_init(&p, &c->args, &c->err), status = ZC_EXIT_OK;
    if (r == 0)
        r = follow_run(c, &p, fd, name);
    for (size_t i = 0; i < p.n && r == 0; i++)
        status = ZC_MAX(status, follow_summary(&p.groups[i]));
    return r ? r : status;
}
