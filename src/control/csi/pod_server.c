/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP server on a pod's socket, which forwards the allowed requests to the daemon. Each pod has
 * its own server with a thread per connection, so that no pod can take the connections of another. */
#include "control/csi/pods.h"

#include "base/hangup.h"
#include "base/release.h"
#include "base/thread.h"
#include "control/client/client.h"
#include "control/client/pod.h"
#include "control/csi/pod_request.h"
#include "control/csi/sources.h"
#include "net/server/server.h"

#include <errno.h>
#include <string.h>
#include <zcache/control.h>

#define POD_CONNECTIONS 48 /* further ones are closed at once */
#define POD_STATUS_MS 4000 /* less than the timeout of the commands */
#define POD_REPORT_BLOCK 4096

/* One forwarded request. */
struct pod_call {
    struct csi_pod *pod;
    enum pod_op op;
    json_t *scope, *request;
    char *socket; /* the daemon's */
    uint64_t daemon;
    _Atomic bool abandoned;
    struct zc_hangup client; /* the pod's connection */
    int connection;          /* to the daemon; -1 except during pod_forward */
};

static void pod_call_free(struct pod_call *c)
{
    json_decref(c->scope);
    json_decref(c->request);
    free(c->socket);
}

/* ------------------------------------------------------------------ responses */

static void pod_reply(struct zc_server_req *q, unsigned status, json_t *take)
{
    char *text = zc_json_line(take);
    if (text)
        zc_server_bytes(q, status, "application/json", text, strlen(text));
}

static void pod_fail(struct zc_server_req *q, unsigned status, json_t *message)
{
    pod_reply(q, status, json_pack("{s:o s:s}", "error", message, "cause", "other"));
}

static unsigned pod_status_of(int error)
{
    switch (-error) {
    case EINVAL:
        return 400;
    case EACCES:
        return 403;
    case EAGAIN:
        return 429;
    case ENOTCONN:
        return 503;
    default:
        return 500;
    }
}

static void pod_refuse(void *user, struct zc_server_req *q, unsigned status)
{
    if (status == 404 || status == 405)
        pod_fail(q, 403,
                 json_string("a pod may run only warm, status, locate and refresh; an "
                             "administrator can run other commands in the daemon's pod"));
    else if (status == 413)
        pod_fail(q, status,
                 json_string("a pod's request needs a Content-Length of at most 512 KiB"));
    else
        pod_fail(q, status, json_string("the control volume is being removed"));
}

static void pod_refuse_cluster(void *user, struct zc_server_req *q)
{
    pod_fail(q, 403, json_string(POD_CLUSTER_REFUSAL));
}

/* ------------------------------------------------------------------ requests to the daemon */

static int pod_daemon_is_down(struct zc_error *err)
{
    return zc_error_set(err, -ENOTCONN,
                        "the zcache daemon of this node is not available; if this persists, ask an "
                        "administrator for the log of the zcache pod");
}

/* Passes a pod's hangup on as a half-close. The call then lasts until the daemon has stopped working,
 * so that a pod cannot exceed its limits by abandoning requests for a silent store. */
static bool pod_call_tick(void *user)
{
    const struct pod_call *c = user;
    if (c->connection >= 0 && zc_has_hung_up(&c->client))
        shutdown(c->connection, SHUT_WR);
    return c->abandoned || c->pod->closing;
}

/* Runs `call` with the request's body. Only the daemon's own refusals keep their messages, because
 * the others name its socket and process. */
static int pod_call_run(struct pod_call *c, struct zc_call *call)
{
    zc_autofree char *body = zc_json_line(json_incref(c->request));
    if (c->request && !body)
        return zc_error_set(&call->err, -ENOMEM, "out of memory");
    call->socket = c->socket;
    call->body = body;
    zc_client_run(call, 1, pod_call_tick, c);
    call->body = NULL;
    return call->result == 0 || call->result == -EIO ? call->result
                                                     : pod_daemon_is_down(&call->err);
}

static int pod_forward(struct pod_call *c, struct zc_server_req *q, json_t **out,
                       struct zc_error *err)
{
    struct zc_call call = {.path = c->op == POD_STATUS ? ZCACHE_CONTROL_SOURCES : q->route->path,
                           .timeout_ms = c->op == POD_STATUS ? POD_STATUS_MS : 0,
                           .connection = &c->connection};
    int r = pod_call_run(c, &call);
    if (c->connection >= 0)
        close(c->connection);
    c->connection = -1;
    *out = call.reply;
    *err = call.err;
    return r;
}

static int pod_answer_plain(struct pod_call *c, struct zc_server_req *q, struct zc_error *err)
{
    json_auto_t *response = NULL;
    int r = pod_forward(c, q, &response, err);
    if (r < 0)
        return r;
    json_t *visible = pod_response_filter(c->op, response, c->scope);
    if (c->op == POD_STATUS)
        json_object_set_new(visible, "version", json_string(zc_release_number()));
    pod_reply(q, 200, visible);
    return 0;
}

static int pod_answer_follow(struct pod_call *c, struct zc_server_req *q, struct zc_error *err)
{
    json_auto_t *response = NULL;
    struct pod_handle job;
    int r = pod_job_begin(c->pod, (uint32_t)zc_json_count(c->request, "job"), c->daemon, &job, err);
    if (r < 0)
        return r;
    if (job.waiting >= ZC_POD_FOLLOW_WAITING && json_object_get(c->request, "paths"))
        r = zc_error_set(err, -EAGAIN, "the job has too many waiting paths");
    else if (json_object_set_new(c->request, "job", json_integer((json_int_t)job.value)) < 0)
        r = zc_error_set(err, -ENOMEM, "out of memory");
    else
        r = pod_forward(c, q, &response, err);
    pod_job_end(c->pod, job.handle, response);
    if (r < 0)
        return r;
    json_t *visible = pod_response_filter(POD_FOLLOW, response, c->scope);
    json_object_set_new(visible, "job", json_integer(job.handle));
    pod_reply(q, 200, visible);
    return 0;
}

/* ------------------------------------------------------------------ warm */

/* A thread receives the daemon's reports, and the connection's thread sends them. Reports are
 * cumulative, so a slow pod gets only the latest one and never delays the daemon. */
struct pod_warm {
    struct pod_call call;
    pthread_t thread;
    pthread_mutex_t lock; /* protects `latest` and `ended` */
    pthread_cond_t changed;
    json_t *latest;
    bool ended;
    struct zc_buf line; /* the report that is being sent */
    size_t sent;
    bool finished; /* that report is the last one */
};

static void pod_warm_post(struct pod_warm *w, json_t *take, bool ended)
{
    pthread_mutex_lock(&w->lock);
    if (take) {
        json_decref(w->latest);
        w->latest = take;
    }
    w->ended = ended;
    pthread_cond_signal(&w->changed);
    pthread_mutex_unlock(&w->lock);
}

static void pod_warm_line(struct zc_call *call, const char *line, size_t n)
{
    struct pod_warm *w = call->user;
    json_auto_t *report = json_loadb(line, n, 0, NULL);
    if (!report)
        return;
    json_t *visible = pod_response_filter(POD_WARM, report, w->call.scope);
    uint32_t mark = pod_mark_handle(w->call.pod, zc_json_count(report, "mark"), w->call.daemon);
    json_object_set_new(visible, "mark", json_integer(mark));
    pod_warm_post(w, visible, false);
}

static void *pod_warm_main(void *arg)
{
    struct pod_warm *w = arg;
    struct zc_call call = {.path = ZCACHE_CONTROL_WARM, .line = pod_warm_line, .user = w};
    json_t *refusal = NULL;
    /* If the daemon has gone, the response ends without a last report, and the command tries again. */
    int r = pod_call_run(&w->call, &call);
    if (r < 0 && r != -ENOTCONN)
        refusal = json_pack("{s:b s:i s:o}", "finished", true, "failed", 1, "error",
                            pod_response_text(call.err.text, w->call.scope));
    pod_warm_post(w, refusal, true);
    return NULL;
}

/* Waits for the next report, and makes it the line to send. Returns false if none will come. */
static bool pod_warm_next(struct pod_warm *w)
{
    pthread_mutex_lock(&w->lock);
    while (!w->latest && !w->ended)
        pthread_cond_wait(&w->changed, &w->lock);
    json_t *report = zc_steal_ptr(&w->latest);
    pthread_mutex_unlock(&w->lock);
    w->finished = zc_json_flag(report, "finished");
    zc_autofree char *text = zc_json_line(report);
    zc_buf_reset(&w->line);
    w->sent = 0;
    return text && zc_buf_addf(&w->line, "%s\n", text) >= 0;
}

static ssize_t pod_warm_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    struct pod_warm *w = arg;
    if (w->sent == w->line.len && w->finished)
        return ZC_SERVER_END;
    if (w->sent == w->line.len && !pod_warm_next(w))
        return ZC_SERVER_BREAK;
    size_t n = ZC_MIN(max, w->line.len - w->sent);
    memcpy(buf, w->line.p + w->sent, n);
    w->sent += n;
    return (ssize_t)n;
}

static void pod_warm_free(struct pod_warm *w)
{
    pod_release(w->call.pod, POD_USES_WARM);
    pod_call_free(&w->call);
    json_decref(w->latest);
    zc_buf_free(&w->line);
    pthread_cond_destroy(&w->changed);
    pthread_mutex_destroy(&w->lock);
    free(w);
}

static void pod_warm_end(void *arg)
{
    struct pod_warm *w = arg;
    w->call.abandoned = true;
    pthread_join(w->thread, NULL);
    pod_warm_free(w);
}

static int pod_answer_warm(struct pod_call *c, struct zc_server_req *q, struct zc_error *err)
{
    uint64_t mark = pod_mark_of(c->pod, (uint32_t)zc_json_count(c->request, "mark"), c->daemon);
    zc_autofree struct pod_warm *unused = calloc(1, sizeof(*unused));
    if (!unused || json_object_set_new(c->request, "mark", json_integer((json_int_t)mark)) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r = pod_acquire(c->pod, POD_USES_WARM, err);
    if (r < 0)
        return r;
    struct pod_warm *w = zc_steal_ptr(&unused);
    w->call = *c;
    *c = (struct pod_call){0};
    pthread_mutex_init(&w->lock, NULL);
    zc_cond_init(&w->changed);
    r = pthread_create(&w->thread, NULL, pod_warm_main, w);
    if (r != 0) {
        pod_warm_free(w);
        return zc_error_set(err, -EAGAIN, "the CSI driver cannot start a thread: %s", strerror(r));
    }
    if (zc_server_stream(q, 200, ZC_SERVER_UNKNOWN_LENGTH, POD_REPORT_BLOCK, pod_warm_read,
                         pod_warm_end, w) == 0)
        zc_server_header(q, "Content-Type", "application/x-ndjson");
    return 0;
}

/* ------------------------------------------------------------------ all requests */

/* Refuses an oversized body before it is read. */
static void pod_begin(void *user, struct zc_server_req *q)
{
    const char *length = zc_server_request_header(q, "Content-Length");
    if (zc_server_request_header(q, "Transfer-Encoding") ||
        (length && strtoull(length, NULL, 10) > ZC_POD_BODY_MAX))
        pod_refuse(user, q, 413);
}

static void pod_refuse_unknown(void *user, struct zc_server_req *q)
{
    pod_refuse(user, q, 404);
}

static void pod_answer(void *user, struct zc_server_req *q);

static const struct zc_server_route pod_routes[] = {
    [POD_STATUS] = {"GET", ZCACHE_CONTROL_STATUS, pod_answer, .shared = true, .begin = pod_begin},
    [POD_CACHED] = {"POST", ZCACHE_CONTROL_CACHED, pod_answer, .shared = true, .begin = pod_begin},
    [POD_WARM] = {"POST", ZCACHE_CONTROL_WARM, pod_answer, .shared = true, .begin = pod_begin},
    [POD_FOLLOW] = {"POST", ZCACHE_CONTROL_FOLLOW, pod_answer, .shared = true, .begin = pod_begin},
    [POD_LOCATE] = {"POST", ZCACHE_CONTROL_LOCATE, pod_answer, .shared = true, .begin = pod_begin},
    [POD_REFRESH] = {"POST", ZCACHE_CONTROL_REFRESH, pod_answer, .shared = true,
                     .begin = pod_begin},
    {NULL, ZCACHE_CONTROL_CLUSTER, pod_refuse_cluster, .shared = true, .begin = pod_begin},
    {NULL, "/", pod_refuse_unknown, .shared = true, .begin = pod_begin},
    {0},
};

static int pod_serve(struct pod_call *c, struct zc_server_req *q, struct zc_error *err)
{
    c->scope = pod_caller_scope(c->pod, c->client.socket, err);
    if (!c->scope)
        return err->code ? err->code : zc_error_set(err, -ENOMEM, "out of memory");
    int r = c->op == POD_STATUS
                ? 0
                : pod_request_decode(c->op, q->body.p, q->body.len, c->scope, &c->request, err);
    if (r < 0)
        return r;
    c->socket = csi_daemon_instance(c->pod->pods->mountpoint, &c->daemon);
    if (!c->socket)
        return pod_daemon_is_down(err);
    if (c->op == POD_WARM)
        return pod_answer_warm(c, q, err);
    return c->op == POD_FOLLOW ? pod_answer_follow(c, q, err) : pod_answer_plain(c, q, err);
}

/* Requests that wait for a silent store must not block the status, which names that store, or end the
 * prefetch jobs of other volumes. */
static enum pod_resource pod_resource_of(enum pod_op op)
{
    if (op == POD_STATUS)
        return POD_USES_STATUS;
    return op == POD_FOLLOW ? POD_USES_POLL : POD_USES_REQUEST;
}

static void pod_answer(void *user, struct zc_server_req *q)
{
    struct csi_pod *pod = user;
    struct pod_call c = {.pod = pod,
                         .op = (enum pod_op)(q->route - pod_routes),
                         .client.socket = zc_server_socket(q),
                         .connection = -1};
    struct zc_error err = {0};
    enum pod_resource resource = pod_resource_of(c.op);
    int r = pod_acquire(pod, resource, &err);
    if (r == 0) {
        r = pod_serve(&c, q, &err);
        pod_release(pod, resource);
    }
    if (r < 0)
        pod_fail(q, pod_status_of(r), pod_response_text(err.text, c.scope));
    pod_call_free(&c);
}

int pod_server_start(struct csi_pod *pod, const char *path, struct zc_error *err)
{
    const struct zc_server_config config = {.name = "a control volume",
                                            .path = path,
                                            .shared = true,
                                            .routes = pod_routes,
                                            .refuse = pod_refuse,
                                            .user = pod,
                                            .connections = POD_CONNECTIONS};
    return zc_server_new(&config, &pod->server, err);
}
