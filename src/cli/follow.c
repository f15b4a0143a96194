/* SPDX-License-Identifier: Apache-2.0 */
/* See follow.h. Each mount has a job of its own, which is called at least once a second: the daemon
   ends a job that nobody calls. While the daemon has enough paths it answers late, so that whoever
   writes the list waits. */
#include "cli/follow.h"
#include "cli/cli.h"
#include "cli/paths.h"
#include "client/client.h"
#include "client/target.h"
#include "base/json.h"
#include <zcache/control.h>

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#define FOLLOW_READ (64 * ZC_KIB)
#define FOLLOW_WAIT_MS 1000

struct follow_mount {
    const struct zc_mnt *mnt;
    char *socket;
    json_t *paths; /* that the daemon does not have yet */
    json_int_t job, fetched, read, failed;
    char error[300];
    bool finished;
};

struct follow {
    struct zc_mnts mnts;
    struct follow_mount *mounts;
    size_t n;
    unsigned parallel;
    struct zc_buf text; /* a line that is not whole yet */
};

static volatile sig_atomic_t follow_stop;

static void follow_interrupted(int sig)
{
    follow_stop = 1;
}

/* ------------------------------------------------------------------ paths */

static struct follow_mount *follow_mount(struct follow *f, const struct zc_mnt *mnt,
                                         struct zc_error *err)
{
    for (size_t i = 0; i < f->n; i++) {
        if (f->mounts[i].mnt == mnt)
            return &f->mounts[i];
    }
    struct follow_mount m = {.mnt = mnt, .socket = zc_target_socket(&f->mnts, mnt, err)};
    struct follow_mount *all =
        m.socket ? realloc(f->mounts, (f->n + 1) * sizeof(*f->mounts)) : NULL;
    m.paths = all ? json_array() : NULL;
    if (all)
        f->mounts = all;
    if (!m.paths) {
        if (m.socket)
            zc_error_set(err, -ENOMEM, "no memory");
        free(m.socket);
        return NULL;
    }
    f->mounts[f->n] = m;
    return &f->mounts[f->n++];
}

/* One that is in no mount is passed over. */
static int follow_path(struct follow *f, const char *path, struct zc_error *err)
{
    struct zc_target t;
    struct zc_error none = {0};
    if (!*path || zc_target_find(&f->mnts, path, &t, &none) < 0)
        return 0;
    zc_autofree char *rel = t.rel;
    struct follow_mount *m = follow_mount(f, t.mnt, err);
    if (!m)
        return err->code;
    json_t *v = json_string(rel);
    return v && json_array_append_new(m->paths, v) == 0
               ? 0
               : zc_error_set(err, -EILSEQ, "'%.200s' is not UTF-8", path);
}

/* Takes the whole lines of the text; at the end of the list also what is left. */
static int follow_lines(struct follow *f, bool end, struct zc_error *err)
{
    char *at = f->text.p, *stop = at + f->text.len;
    int r = 0;
    while (r == 0 && at < stop) {
        char *nl = memchr(at, '\n', (size_t)(stop - at));
        if (!nl && !end)
            break;
        size_t n = (size_t)((nl ? nl : stop) - at);
        char *line = strndup(at, n);
        r = line ? follow_path(f, zc_paths_line(line, strlen(line)), err)
                 : zc_error_set(err, -ENOMEM, "no memory");
        free(line);
        at = nl ? nl + 1 : stop;
    }
    struct zc_buf rest = {0};
    if (at < stop)
        zc_buf_add(&rest, at, (size_t)(stop - at));
    zc_buf_free(&f->text);
    f->text = rest;
    return r;
}

/* ------------------------------------------------------------------ the daemons */

static int follow_call(struct follow *f, struct follow_mount *m, bool last, struct zc_error *err)
{
    json_t *body = json_pack("{s:b}", "last", last);
    json_object_set_new(body, m->job ? "job" : "parallel",
                        json_integer(m->job ? m->job : f->parallel));
    if (json_array_size(m->paths))
        json_object_set(body, "paths", m->paths);
    zc_autofree char *text = json_dumps(body, JSON_COMPACT);
    json_decref(body);
    json_array_clear(m->paths);
    json_t *v = text ? zc_client_json(m->socket, ZCACHE_CONTROL_FOLLOW, text, err) : NULL;
    if (!v) {
        zc_error_prefix(err, "%s", m->mnt->point);
        return err->code ? err->code : -EIO;
    }
    m->job = json_integer_value(json_object_get(v, "job"));
    m->fetched = json_integer_value(json_object_get(v, "fetched"));
    m->read = json_integer_value(json_object_get(v, "read"));
    m->failed = json_integer_value(json_object_get(v, "failed"));
    m->finished = zc_json_flag(v, "finished");
    const char *error = json_string_value(json_object_get(v, "error"));
    snprintf(m->error, sizeof(m->error), "%s", error ? error : "");
    json_decref(v);
    return 0;
}

/* 1: all jobs have finished. */
static int follow_call_all(struct follow *f, bool last, struct zc_error *err)
{
    int finished = 1, r = 0;
    for (size_t i = 0; i < f->n && r == 0; i++) {
        if (!f->mounts[i].finished)
            r = follow_call(f, &f->mounts[i], last, err);
        finished = finished && f->mounts[i].finished;
    }
    return r < 0 ? r : finished;
}

static int follow_run(struct follow *f, int fd, const char *name, struct zc_error *err)
{
    zc_autofree char *buf = malloc(FOLLOW_READ);
    bool end = false;
    int r = buf ? 0 : zc_error_set(err, -ENOMEM, "no memory");
    while (r >= 0 && !end && !follow_stop) {
        struct pollfd p = {.fd = fd, .events = POLLIN};
        bool ready = poll(&p, 1, FOLLOW_WAIT_MS) > 0;
        ssize_t n = ready ? read(fd, buf, FOLLOW_READ) : 0;
        if (n < 0 && errno != EINTR && errno != EAGAIN)
            return zc_error_set(err, -errno, "cannot read the list '%s': %s", name,
                                strerror(errno));
        end = ready && n == 0;
        if (n > 0)
            zc_buf_add(&f->text, buf, (size_t)n);
        r = follow_lines(f, end, err);
        if (r == 0 && !end)
            r = follow_call_all(f, false, err);
    }
    while (r >= 0 && !follow_stop && (r = follow_call_all(f, true, err)) == 0)
        ;
    return r < 0 ? r : 0;
}

/* ------------------------------------------------------------------ */

static int follow_summary(const struct follow *f)
{
    char fetched[32], read[32], failed[32];
    int status = ZC_EXIT_OK;
    for (size_t i = 0; i < f->n; i++) {
        const struct follow_mount *m = &f->mounts[i];
        printf("%s: %s files fetched ahead, %s of the list opened by the reader\n", m->mnt->point,
               zc_format_count((uint64_t)m->fetched, fetched, sizeof(fetched)),
               zc_format_count((uint64_t)m->read, read, sizeof(read)));
        if (m->failed)
            status =
                zc_cli_fail(ZC_EXIT_FAIL, "%s: %s files failed, the first one: %s", m->mnt->point,
                            zc_format_count((uint64_t)m->failed, failed, sizeof(failed)), m->error);
    }
    return status;
}

int zc_cli_follow(const char *list, unsigned parallel)
{
    struct follow f = {.parallel = parallel};
    struct zc_error err = {0};
    struct sigaction sa = {.sa_handler = follow_interrupted, .sa_flags = SA_RESETHAND};
    bool input = strcmp(list, "-") == 0;
    int fd = input ? STDIN_FILENO : open(list, O_RDONLY | O_CLOEXEC);
    int r = fd < 0
                ? zc_error_set(&err, -errno, "cannot read the list '%s': %s", list, strerror(errno))
                : zc_mnts_read(&f.mnts, &err);
    sigaction(SIGINT, &sa, NULL);
    sigaction(SIGTERM, &sa, NULL);
    if (r == 0)
        r = follow_run(&f, fd, input ? "standard input" : list, &err);
    int status = r < 0         ? zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text)
                 : follow_stop ? ZC_EXIT_SIGINT
                               : follow_summary(&f);
    for (size_t i = 0; i < f.n; i++) {
        free(f.mounts[i].socket);
        json_decref(f.mounts[i].paths);
    }
    free(f.mounts);
    zc_buf_free(&f.text);
    zc_mnts_free(&f.mnts);
    if (fd >= 0 && !input)
        close(fd);
    return status;
}
