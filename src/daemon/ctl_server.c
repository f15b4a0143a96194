/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The control socket: one thread for each connection, since every operation may wait for the store,
 * and there are never more than a few clients.
 *
 * A warm job is the stream of its answer: the server asks for more, the stream waits for the next
 * step and gives a line of JSON. A client that hangs up is noticed when its next line cannot be
 * sent, half a second later at most; the server then frees the stream, and with it the job.
 */
#include "daemon/ctl_server.h"

#include "base/json.h"
#include "base/log.h"
#include "client/client.h"
#include "client/ctl_path.h"
#include "http/server.h"
#include <zcache/control.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>

#define CTL_CONNECTIONS 32
#define CTL_BODIES (128 * ZC_MIB)
#define CTL_POLL_MS 500

struct zc_ctl {
    const struct zc_ctl_ops *ops;
    void *user;
    struct zc_server *server;
    struct zc_server *former; /* where the name was lost: goes on with its clients; or NULL */
    _Atomic bool stopping, held;

    pthread_mutex_t lock; /* held while the socket gets a name, or loses it; guards what follows */
    char *path, *place;   /* as in struct zc_ctl_config */
    bool shared;
    struct stat named; /* what had the name when this daemon last knew it as its own */
    bool missing;      /* the name was gone at the last look */
    pid_t other; /* the daemon of a later mount at this place, which had the name last; 0: none */
    int failed;  /* the last error, which is logged once */
};

/* One warm job while its answer is sent. */
struct ctl_job {
    struct zc_ctl *c;
    void *job;
    char *line; /* what is being sent; NULL when the next step is due */
    size_t len, sent;
    bool last;
};

/* ------------------------------------------------------------------ answers */

static void ctl_reply(struct zc_server_req *q, unsigned status, json_t *take)
{
    char *text = take ? json_dumps(take, JSON_INDENT(2)) : NULL;
    json_decref(take);
    if (text)
        zc_server_bytes(q, status, "application/json", text, strlen(text));
}

static void ctl_fail(struct zc_server_req *q, unsigned status, const char *text)
{
    ctl_reply(q, status, json_pack("{s:o}", "error", zc_json_string(text)));
}

static void ctl_fail_err(struct zc_server_req *q, const struct zc_error *err)
{
    ctl_fail(q, err->code == -EINVAL ? 400 : 500, err->text[0] ? err->text : strerror(-err->code));
}

/* v: NULL when it failed. */
static void ctl_result(struct zc_server_req *q, json_t *v, const struct zc_error *err)
{
    if (v)
        ctl_reply(q, 200, v);
    else
        ctl_fail_err(q, err);
}

static void ctl_refuse(void *user, struct zc_server_req *q, unsigned status)
{
    ctl_fail(q, status,
             status == 403   ? "only the user who mounted it and root may do that"
             : status == 404 ? "the daemon has no such operation"
             : status == 405 ? "wrong method"
             : status == 413 ? "the request is larger than 16 MiB"
                             : "the daemon is shutting down");
}

/* Decodes the body of a request that names paths. False: it was refused. */
static bool ctl_body(struct zc_server_req *q, struct zc_ctl_body *body)
{
    struct zc_error err = {0};
    if (zc_ctl_body_parse(q->body.p ? q->body.p : "", q->body.len, body, &err) == 0)
        return true;
    ctl_fail_err(q, &err);
    return false;
}

/* ------------------------------------------------------------------ status, free, cluster */

static void ctl_status(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    ctl_result(q, c->ops->status(c->user), &(struct zc_error){.code = -ENOMEM});
}

static void ctl_files(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    struct zc_ctl_body body = {0};
    if (!ctl_body(q, &body))
        return;
    ctl_result(q, c->ops->files(c->user, &body), &(struct zc_error){.code = -ENOMEM});
    zc_ctl_body_free(&body);
}

static void ctl_free_paths(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    struct zc_ctl_body body = {0};
    struct zc_error err = {.code = -ENOMEM};
    if (!ctl_body(q, &body))
        return;
    ctl_result(q, c->ops->free_paths(c->user, &body, &err), &err);
    zc_ctl_body_free(&body);
}

static void ctl_cluster(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    struct zc_error err = {.code = -ENOMEM};
    ctl_result(q, c->ops->cluster(c->user, NULL, &err), &err);
}

static void ctl_cluster_paths(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    struct zc_ctl_body body = {0};
    struct zc_error err = {.code = -ENOMEM};
    if (!ctl_body(q, &body))
        return;
    ctl_result(q, c->ops->cluster(c->user, &body, &err), &err);
    zc_ctl_body_free(&body);
}

/* ------------------------------------------------------------------ warm */

/* See zc_ctl_hold. */
static ssize_t ctl_warm_held(const struct ctl_job *j)
{
    while (j->c->held && !j->c->stopping)
        usleep(10 * 1000);
    return ZC_SERVER_BREAK;
}

static ssize_t ctl_warm_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    struct ctl_job *j = arg;
    if (!j->line) {
        if (j->last)
            return ZC_SERVER_END;
        if (j->c->stopping)
            return ZC_SERVER_BREAK;
        json_t *v = j->c->ops->warm_poll(j->c->user, j->job, CTL_POLL_MS);
        if (!v || j->c->held) {
            json_decref(v);
            return ctl_warm_held(j);
        }
        j->last = zc_json_flag(v, "finished");
        j->line = json_dumps(v, JSON_COMPACT);
        json_decref(v);
        if (!j->line)
            return ZC_SERVER_BREAK;
        j->len = strlen(j->line);
        j->line[j->len++] = '\n'; /* in place of the NUL: the length says where it ends */
        j->sent = 0;
    }
    size_t n = ZC_MIN(max, j->len - j->sent);
    memcpy(buf, j->line + j->sent, n);
    j->sent += n;
    if (j->sent == j->len) {
        free(j->line);
        j->line = NULL;
    }
    return (ssize_t)n;
}

static void ctl_warm_free(void *arg)
{
    struct ctl_job *j = arg;
    j->c->ops->warm_end(j->c->user, j->job);
    free(j->line);
    free(j);
}

static void ctl_warm(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    struct zc_ctl_body body = {0};
    struct zc_error err = {0};
    if (!ctl_body(q, &body))
        return;
    struct ctl_job *j = calloc(1, sizeof(*j));
    int r = j ? c->ops->warm_start(c->user, &body, &j->job, &err) : -ENOMEM;
    zc_ctl_body_free(&body);
    if (r < 0) {
        free(j);
        err.code = r;
        ctl_fail_err(q, &err);
        return;
    }
    j->c = c;
    if (zc_server_stream(q, 200, ZC_SERVER_OPEN, 4096, ctl_warm_read, ctl_warm_free, j) == 0)
        zc_server_header(q, "Content-Type", "application/x-ndjson");
}

static void ctl_follow(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    struct zc_ctl_body body = {0};
    struct zc_error err = {.code = -ENOMEM};
    if (zc_ctl_follow_parse(q->body.p ? q->body.p : "", q->body.len, &body, &err) == 0)
        ctl_result(q, c->ops->follow(c->user, &body, CTL_POLL_MS, &err), &err);
    else
        ctl_fail_err(q, &err);
    zc_ctl_body_free(&body);
}

/* ------------------------------------------------------------------ sources */

/* note: "", or a message that goes along. */
static void ctl_source_list(struct zc_ctl *c, struct zc_server_req *q, const char *note)
{
    json_t *v = c->ops->source_list(c->user);
    if (v && *note)
        json_object_set_new(v, "note", zc_json_string(note));
    ctl_result(q, v, &(struct zc_error){.code = -ENOMEM});
}

static void ctl_sources(void *user, struct zc_server_req *q)
{
    ctl_source_list(user, q, "");
}

static void ctl_source_change(struct zc_ctl *c, struct zc_server_req *q, bool add)
{
    struct zc_ctl_source s = {0};
    struct zc_error err = {0};
    int r = zc_ctl_source_parse(q->body.p ? q->body.p : "", q->body.len, add, &s, &err);
    if (r == 0) {
        r = (add ? c->ops->source_add : c->ops->source_remove)(c->user, &s, &err);
        if (r < 0)
            err.code = r;
        zc_ctl_source_free(&s);
    }
    if (r < 0)
        ctl_fail_err(q, &err);
    else
        ctl_source_list(c, q, err.text);
}

static void ctl_source_add(void *user, struct zc_server_req *q)
{
    ctl_source_change(user, q, true);
}

static void ctl_source_remove(void *user, struct zc_server_req *q)
{
    ctl_source_change(user, q, false);
}

/* ------------------------------------------------------------------ staged files */

static void ctl_staged(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    ctl_result(q, c->ops->staged_list(c->user), &(struct zc_error){.code = -ENOMEM});
}

static void ctl_staged_act(struct zc_ctl *c, struct zc_server_req *q, bool retry)
{
    struct zc_error err = {0};
    const char *id = NULL;
    json_t *v = json_loadb(q->body.p ? q->body.p : "", q->body.len, JSON_REJECT_DUPLICATES, NULL);
    int r = json_unpack(v, "{s:s!}", "id", &id) < 0
                ? zc_error_set(&err, -EINVAL, "the request must be a JSON object with an \"id\"")
                : c->ops->staged_act(c->user, id, retry, &err);
    json_decref(v);
    if (r < 0)
        ctl_fail_err(q, &err);
    else
        ctl_staged(c, q);
}

static void ctl_staged_retry(void *user, struct zc_server_req *q)
{
    ctl_staged_act(user, q, true);
}

static void ctl_staged_drop(void *user, struct zc_server_req *q)
{
    ctl_staged_act(user, q, false);
}

/* ------------------------------------------------------------------ snapshots */

static void ctl_snapshot(void *user, struct zc_server_req *q)
{
    struct zc_ctl *c = user;
    struct zc_error err = {0};
    uint64_t len;
    int fd = c->ops->snapshot(c->user, &len, &err);
    if (fd < 0)
        ctl_fail_err(q, &err);
    else if (zc_server_file(q, 200, fd, 0, len) == 0)
        zc_server_header(q, "Content-Type", "application/octet-stream");
}

/* ------------------------------------------------------------------ upgrade */

/* The daemon may end once it has answered, so it is told when the answer is out. */
struct ctl_last_words {
    struct zc_ctl *c;
    char *text;
    size_t len;
};

static ssize_t ctl_last_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    const struct ctl_last_words *w = arg;
    size_t n = ZC_MIN(max, w->len - pos);
    memcpy(buf, w->text + pos, n);
    return (ssize_t)n;
}

static void ctl_last_free(void *arg)
{
    struct ctl_last_words *w = arg;
    w->c->ops->upgraded(w->c->user);
    free(w->text);
    free(w);
}

static void ctl_upgrade_run(struct zc_ctl *c, struct zc_server_req *q, const char *program,
                            int64_t timeout_ns)
{
    struct zc_error err = {0};
    json_t *v = c->ops->upgrade(c->user, program, timeout_ns, &err);
    unsigned status = v ? 200 : 500;
    if (!v)
        v = json_pack("{s:o}", "error", zc_json_string(err.text));
    struct ctl_last_words *w = calloc(1, sizeof(*w));
    char *text = v ? json_dumps(v, JSON_COMPACT) : NULL;
    json_decref(v);
    if (!w || !text) {
        free(w);
        free(text);
        c->ops->upgraded(c->user);
        return;
    }
    *w = (struct ctl_last_words){.c = c, .text = text, .len = strlen(text)};
    if (zc_server_stream(q, status, w->len, 4096, ctl_last_read, ctl_last_free, w) == 0)
        zc_server_header(q, "Content-Type", "application/json");
}

static void ctl_upgrade(void *user, struct zc_server_req *q)
{
    const char *program = NULL;
    int timeout_s = 0;
    json_t *v = json_loadb(q->body.p ? q->body.p : "", q->body.len, JSON_REJECT_DUPLICATES, NULL);
    if (json_unpack(v, "{s?s,s:i!}", "program", &program, "timeout_s", &timeout_s) < 0 ||
        timeout_s < 1 || (program && *program != '/'))
        ctl_fail(q, 400,
                 "the request must be a JSON object with \"timeout_s\", and the whole path of a "
                 "\"program\" if there is one");
    else
        ctl_upgrade_run(user, q, program, timeout_s * ZC_NS_PER_S);
    json_decref(v);
}

/* ------------------------------------------------------------------ beginning and end */

static const struct zc_server_route ctl_routes[] = {
    {"GET", ZCACHE_CONTROL_STATUS, ctl_status, .shared = true},
    {"POST", ZCACHE_CONTROL_STATUS, ctl_files, .shared = true},
    {"POST", ZCACHE_CONTROL_WARM, ctl_warm, .shared = true},
    {"POST", ZCACHE_CONTROL_FOLLOW, ctl_follow, .shared = true},
    {"POST", ZCACHE_CONTROL_FREE, ctl_free_paths},
    {"GET", ZCACHE_CONTROL_CLUSTER, ctl_cluster, .shared = true},
    {"POST", ZCACHE_CONTROL_CLUSTER, ctl_cluster_paths, .shared = true},
    {"GET", ZCACHE_CONTROL_SOURCES, ctl_sources, .shared = true},
    {"POST", ZCACHE_CONTROL_SOURCE_ADD, ctl_source_add},
    {"POST", ZCACHE_CONTROL_SOURCE_REMOVE, ctl_source_remove},
    {"GET", ZCACHE_CONTROL_STAGED, ctl_staged},
    {"POST", ZCACHE_CONTROL_STAGED_RETRY, ctl_staged_retry},
    {"POST", ZCACHE_CONTROL_STAGED_DROP, ctl_staged_drop},
    {"GET", ZCACHE_CONTROL_SNAPSHOT, ctl_snapshot},
    {"POST", ZCACHE_CONTROL_UPGRADE, ctl_upgrade},
    {0},
};

static int ctl_listen(struct zc_ctl *c, pid_t replaces, struct zc_server **out,
                      struct zc_error *err)
{
    struct zc_server_config server = {
        .name = "the control socket",
        .path = c->path,
        .shared = c->shared,
        .replaces = replaces,
        .routes = ctl_routes,
        .refuse = ctl_refuse,
        .user = c,
        .connections = CTL_CONNECTIONS,
        .bodies = CTL_BODIES,
    };
    int r = zc_server_new(&server, out, err);
    if (r == 0 && lstat(c->path, &c->named) < 0)
        c->named = (struct stat){0};
    return r;
}

int zc_ctl_new(const struct zc_ctl_config *cfg, const struct zc_ctl_ops *ops, void *user,
               struct zc_ctl **out, struct zc_error *err)
{
    struct zc_ctl *c = calloc(1, sizeof(*c));
    if (!c)
        return zc_error_set(err, -ENOMEM, "no memory");
    pthread_mutex_init(&c->lock, NULL);
    c->ops = ops;
    c->user = user;
    c->shared = cfg->shared;
    c->path = strdup(cfg->path);
    c->place = cfg->place ? strdup(cfg->place) : NULL;
    int r = !c->path || (cfg->place && !c->place) ? zc_error_set(err, -ENOMEM, "no memory")
                                                  : ctl_listen(c, cfg->replaces, &c->server, err);
    if (r < 0)
        zc_ctl_free(c);
    else
        *out = c;
    return r;
}

/* ------------------------------------------------------------------ a socket that loses its name */

/* Has this daemon the name, or one that it gives way to? An inode's number may be used again, so its times
   count, too. */
static bool ctl_is_named(struct zc_ctl *c)
{
    struct stat st = {0};
    const struct stat *was = &c->named;
    if (lstat(c->path, &st) == 0 && st.st_ino == was->st_ino && st.st_dev == was->st_dev &&
        st.st_ctim.tv_sec == was->st_ctim.tv_sec && st.st_ctim.tv_nsec == was->st_ctim.tv_nsec)
        return true;
    pid_t pid = zc_client_pid(c->path, NULL);
    if (pid == getpid())
        c->named = st;
    else if (pid > 0)
        c->other = pid;
    return pid != 0 || (c->other && (kill(c->other, 0) == 0 || errno == EPERM));
}

/* Under the lock. Returns the server that the new one makes superfluous. */
static struct zc_server *ctl_again(struct zc_ctl *c)
{
    struct zc_error err = {0};
    struct zc_server *s, *old = NULL;
    char *path = c->place ? zc_ctl_path(c->place) : NULL;
    if (path) {
        free(c->path);
        c->path = path;
    }
    zc_server_unlink(c->server);
    int r = ctl_listen(c, 0, &s, &err);
    if (r == 0) {
        zc_info("the control socket was removed; it is %s now", c->path);
        old = c->former;
        c->former = c->server;
        c->server = s;
        c->other = 0;
    } else if (r != c->failed) {
        zc_warn("the control socket was removed, so no command reaches this mount: %s", err.text);
    }
    c->failed = r;
    return old;
}

void zc_ctl_look(struct zc_ctl *c)
{
    struct zc_server *old = NULL;
    pthread_mutex_lock(&c->lock);
    if (!c->held && !c->stopping) {
        bool named = ctl_is_named(c);
        /* A daemon that takes the place over removes the name right before it makes its own. */
        if (!named && c->missing)
            old = ctl_again(c);
        c->missing = !named;
    }
    pthread_mutex_unlock(&c->lock);
    zc_server_free(old);
}

void zc_ctl_hold(struct zc_ctl *c, bool hold)
{
    pthread_mutex_lock(&c->lock);
    c->held = hold;
    pthread_mutex_unlock(&c->lock);
}

void zc_ctl_stop(struct zc_ctl *c)
{
    pthread_mutex_lock(&c->lock);
    c->stopping = true;
    if (c->server)
        zc_server_unlink(c->server);
    pthread_mutex_unlock(&c->lock);
}

void zc_ctl_free(struct zc_ctl *c)
{
    if (!c)
        return;
    zc_ctl_stop(c);
    zc_server_free(c->former);
    zc_server_free(c->server);
    pthread_mutex_destroy(&c->lock);
    free(c->path);
    free(c->place);
    free(c);
}
