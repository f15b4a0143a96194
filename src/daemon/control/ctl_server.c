/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The server of the control socket. It uses one thread per connection, because any operation may
 * wait for the store.
 *
 * A warm job lives as long as its response stream. Whenever the HTTP server wants more data, the
 * stream waits for the next progress report and returns it as a line of JSON. A disconnected client
 * is noticed when the next line cannot be sent, within half a second; the server then frees the
 * stream, which cancels the job.
 */
#include "daemon/control/ctl_server.h"

#include "base/json.h"
#include "base/lock.h"
#include "base/log.h"
#include "control/client/client.h"
#include "control/client/ctl_path.h"
#include "control/client/exit_note.h"
#include "net/server/server.h"
#include <zcache/control.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>

/* Under the CSI driver, every volume of the node may have an operation that waits for its store. */
#define CTL_CONNECTIONS 1024
#define CTL_BODIES (128 * ZC_MIB)
#define CTL_POLL_MS 500

struct zc_ctl {
    const struct zc_ctl_ops *ops;
    struct zc_daemon *d;
    struct zc_server *server;
    /* The previous server, whose socket was unlinked; it still serves its clients. */
    struct zc_server *previous;
    _Atomic bool stopping, paused;

    /* Held while the socket is bound or unlinked; protects the members below. */
    pthread_mutex_t lock;
    char *path, *place; /* as in struct zc_ctl_config */
    bool shared;
    struct stat named; /* the socket file when it was last known to be this daemon's */
    bool missing;      /* the socket file was missing at the last check */
    pid_t other;       /* daemon of a later mount here that last had the socket path; 0: none */
    int failed;        /* the last error, so that it is logged only once */
};

/* The state of one warm job while its response is being streamed. */
struct ctl_job {
    struct zc_ctl *c;
    void *job;
    char *line; /* the line being sent; NULL when the next report is due */
    size_t len, sent;
    bool last;
};

/* ------------------------------------------------------------------ responses */

static void ctl_reply(struct zc_server_req *q, unsigned status, json_t *take)
{
    char *text = take ? json_dumps(take, JSON_INDENT(2)) : NULL;
    json_decref(take);
    if (text)
        zc_server_bytes(q, status, "application/json", text, strlen(text));
}

static void ctl_fail(struct zc_server_req *q, unsigned status, enum zc_cause cause,
                     const char *text)
{
    ctl_reply(q, status,
              json_pack("{s:o s:s}", "error", zc_json_string(text), "cause", zc_cause_name(cause)));
}

static const char *ctl_refusal_message(unsigned status)
{
    switch (status) {
    case 403:
        return "only the user who mounted it and root may do that";
    case 404:
        return "the daemon has no such operation";
    case 405:
        return "wrong method";
    case 413:
        return "the request is larger than 16 MiB";
    default:
        return "the daemon is shutting down";
    }
}

static void ctl_refuse(void *user, struct zc_server_req *q, unsigned status)
{
    ctl_fail(q, status, ZC_CAUSE_OTHER, ctl_refusal_message(status));
}

/* ------------------------------------------------------------------ warm */

/* Blocks while a handover has paused the server (zc_ctl_pause), then aborts the response so that
 * the client reconnects. */
static ssize_t ctl_warm_paused(const struct ctl_job *j)
{
    while (j->c->paused && !j->c->stopping)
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
        json_t *v = j->c->ops->warm_poll(j->job, CTL_POLL_MS);
        if (!v || j->c->paused) {
            json_decref(v);
            return ctl_warm_paused(j);
        }
        j->last = zc_json_flag(v, "finished");
        j->line = zc_json_line(v);
        if (!j->line)
            return ZC_SERVER_BREAK;
        j->len = strlen(j->line);
        j->line[j->len++] = '\n'; /* replaces the NUL; j->len marks the end */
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
    j->c->ops->warm_end(j->job);
    free(j->line);
    free(j);
}

static int ctl_warm(struct zc_ctl *c, struct zc_server_req *q, const struct zc_ctl_body *req,
                    struct zc_error *err)
{
    struct ctl_job *j = calloc(1, sizeof(*j));
    int r = j ? c->ops->warm_start(c->d, req, &j->job, err) : -ENOMEM;
    if (r < 0) {
        free(j);
        return r;
    }
    j->c = c;
    if (zc_server_stream(q, 200, ZC_SERVER_UNKNOWN_LENGTH, 4096, ctl_warm_read, ctl_warm_free, j) ==
        0)
        zc_server_header(q, "Content-Type", "application/x-ndjson");
    return 0;
}

/* ------------------------------------------------------------------ all operations */

static int ctl_snapshot(struct zc_ctl *c, struct zc_server_req *q, const struct zc_ctl_body *req,
                        struct zc_error *err)
{
    uint64_t len;
    int fd = c->ops->snapshot(c->d, req->path ? req->path : "", &len, err);
    if (fd >= 0 && zc_server_file(q, 200, fd, 0, len) == 0)
        zc_server_header(q, "Content-Type", "application/octet-stream");
    return ZC_MIN(fd, 0);
}

static void ctl_upgraded(void *user, void *arg)
{
    struct zc_ctl *c = user;
    c->ops->upgraded(c->d);
}

static int ctl_json(struct zc_ctl *c, struct zc_server_req *q, const struct zc_ctl_body *req,
                    struct zc_error *err)
{
    if (req->op == ZC_CTL_UPGRADE) /* the daemon may exit once the response has been sent */
        zc_server_on_end(q, ctl_upgraded, NULL);
    json_t *v = c->ops->answer[req->op](c->d, req, err);
    if (!v)
        return err->code ? err->code : -ENOMEM;
    ctl_reply(q, 200, v);
    return 0;
}

static void ctl_answer(void *user, struct zc_server_req *q);

static const struct zc_server_route ctl_routes[ZC_CTL_OPS + 1] = {
    [ZC_CTL_STATUS] = {"GET", ZCACHE_CONTROL_STATUS, ctl_answer, .shared = true},
    [ZC_CTL_FILES] = {"POST", ZCACHE_CONTROL_STATUS, ctl_answer, .shared = true},
    [ZC_CTL_CACHED] = {"POST", ZCACHE_CONTROL_CACHED, ctl_answer, .shared = true},
    [ZC_CTL_WARM] = {"POST", ZCACHE_CONTROL_WARM, ctl_answer, .shared = true},
    [ZC_CTL_FOLLOW] = {"POST", ZCACHE_CONTROL_FOLLOW, ctl_answer, .shared = true},
    [ZC_CTL_FREE] = {"POST", ZCACHE_CONTROL_FREE, ctl_answer},
    [ZC_CTL_CLUSTER] = {"GET", ZCACHE_CONTROL_CLUSTER, ctl_answer, .shared = true},
    [ZC_CTL_CLUSTER_PATHS] = {"POST", ZCACHE_CONTROL_CLUSTER, ctl_answer, .shared = true},
    [ZC_CTL_SOURCES] = {"GET", ZCACHE_CONTROL_SOURCES, ctl_answer, .shared = true},
    [ZC_CTL_SOURCE_ADD] = {"POST", ZCACHE_CONTROL_SOURCE_ADD, ctl_answer},
    [ZC_CTL_SOURCE_REMOVE] = {"POST", ZCACHE_CONTROL_SOURCE_REMOVE, ctl_answer},
    [ZC_CTL_STAGED] = {"GET", ZCACHE_CONTROL_STAGED, ctl_answer},
    [ZC_CTL_STAGED_RETRY] = {"POST", ZCACHE_CONTROL_STAGED_RETRY, ctl_answer},
    [ZC_CTL_STAGED_DROP] = {"POST", ZCACHE_CONTROL_STAGED_DROP, ctl_answer},
    [ZC_CTL_SNAPSHOT] = {"GET", ZCACHE_CONTROL_SNAPSHOT, ctl_answer},
    [ZC_CTL_SOURCE_SNAPSHOT] = {"POST", ZCACHE_CONTROL_SOURCE_SNAPSHOT, ctl_answer},
    [ZC_CTL_UPGRADE] = {"POST", ZCACHE_CONTROL_UPGRADE, ctl_answer},
    [ZC_CTL_PINS] = {"GET", ZCACHE_CONTROL_PINS, ctl_answer, .shared = true},
    [ZC_CTL_PIN] = {"POST", ZCACHE_CONTROL_PIN, ctl_answer},
    [ZC_CTL_UNPIN] = {"POST", ZCACHE_CONTROL_UNPIN, ctl_answer},
    [ZC_CTL_REFRESH] = {"POST", ZCACHE_CONTROL_REFRESH, ctl_answer, .shared = true},
    [ZC_CTL_LOCATE] = {"POST", ZCACHE_CONTROL_LOCATE, ctl_answer, .shared = true},
};

static void ctl_answer(void *user, struct zc_server_req *q)
{
    zc_autobody struct zc_ctl_body req = {.op = (enum zc_ctl_op)(q->route - ctl_routes)};
    struct zc_error err = {0};
    int r = strcmp(q->method, "POST") == 0
                ? zc_ctl_body_parse(req.op, q->body.p, q->body.len, &req, &err)
                : 0;
    /* Other clients than the CSI driver may shut down their side and still expect the response. */
    const struct zc_hangup client = {.socket = zc_server_socket(q), .half_close = req.confined};
    req.client = &client;
    if (r == 0 && req.op == ZC_CTL_WARM)
        r = ctl_warm(user, q, &req, &err);
    else if (r == 0 && (req.op == ZC_CTL_SNAPSHOT || req.op == ZC_CTL_SOURCE_SNAPSHOT))
        r = ctl_snapshot(user, q, &req, &err);
    else if (r == 0)
        r = ctl_json(user, q, &req, &err);
    if (r < 0)
        ctl_fail(q, r == -EINVAL ? 400 : 500, err.cause, err.text[0] ? err.text : strerror(-r));
}

/* ------------------------------------------------------------------ startup and shutdown */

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

int zc_ctl_new(const struct zc_ctl_config *cfg, const struct zc_ctl_ops *ops, struct zc_daemon *d,
               struct zc_ctl **out, struct zc_error *err)
{
    struct zc_ctl *c = calloc(1, sizeof(*c));
    if (!c)
        return zc_error_set(err, -ENOMEM, "no memory");
    pthread_mutex_init(&c->lock, NULL);
    c->ops = ops;
    c->d = d;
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

/* ------------------------------------------------------------------ recreating an unlinked
 * socket */

/* Returns true if the socket path needs no repair: it is this daemon's socket, or it belongs to
 * another running daemon that takes precedence. The file's ctime is compared too, because inode
 * numbers are reused. */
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

/* Listens on a new socket after the old socket was unlinked. Returns an obsolete server that the
 * caller must free, or NULL. */
static struct zc_server *ctl_relisten(struct zc_ctl *c)
{
    zc_assert_locked(&c->lock);
    struct zc_error err = {0};
    struct zc_server *s, *old = NULL;
    char *path = c->place ? zc_ctl_choose(c->place, NULL) : NULL;
    if (path) {
        free(c->path);
        c->path = path;
    }
    zc_server_unlink(c->server);
    int r = ctl_listen(c, 0, &s, &err);
    if (r == 0) {
        zc_info("the control socket was removed; it is %s now", c->path);
        old = c->previous;
        c->previous = c->server;
        c->server = s;
        c->other = 0;
    } else if (r != c->failed) {
        zc_warn("the control socket was removed, so no command reaches this mount: %s", err.text);
    }
    c->failed = r;
    return old;
}

void zc_ctl_restore_socket(struct zc_ctl *c)
{
    struct zc_server *old = NULL;
    pthread_mutex_lock(&c->lock);
    if (!c->paused && !c->stopping) {
        bool named = ctl_is_named(c);
        /* Act only at the second consecutive check, because a daemon of release 0.9.0 or earlier
         * that takes over unlinks the socket just before it creates its own. */
        if (!named && c->missing)
            old = ctl_relisten(c);
        c->missing = !named;
    }
    pthread_mutex_unlock(&c->lock);
    zc_server_free(old);
}

void zc_ctl_pause(struct zc_ctl *c, bool hold)
{
    pthread_mutex_lock(&c->lock);
    c->paused = hold;
    pthread_mutex_unlock(&c->lock);
}

void zc_ctl_leave_note(struct zc_ctl *c, const char *text)
{
    pthread_mutex_lock(&c->lock);
    int r = zc_exit_note_write(c->path, text);
    pthread_mutex_unlock(&c->lock);
    if (r < 0)
        zc_warn("cannot pass this to 'zcache umount' (%s): %s", strerror(-r), text);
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
    zc_server_free(c->previous);
    zc_server_free(c->server);
    pthread_mutex_destroy(&c->lock);
    free(c->path);
    free(c->place);
    free(c);
}
