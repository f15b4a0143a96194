/* SPDX-License-Identifier: Apache-2.0 */
/* The probe's requests to the Hub's API, which resolve the revision and check the access to a gated
 * repository. Mirrors implement only what huggingface_hub sends, so any other request may fail. */
#include "backend/aws/text.h"
#include "backend/hub/internal.h"
#include "base/json.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>

#define PROBE_UNSUPPORTED (-ENOTSUP) /* the result of an optional request that decides nothing */

struct probe_wait {
    struct zc_req req;
    sem_t ended;
    int err;
};

static int probe_check_commit(struct http_call *c)
{
    struct hub *h = hub_of(c->op->store);
    if (hub_redirects_to(c, "/api/")) /* a renamed repository */
        return 0;
    if (c->http.status != 200)
        return hub_check_api_failure(c);
    json_auto_t *body = json_loadb(c->body.p, c->body.len, 0, NULL);
    const char *commit = zc_json_text(body, "sha"), *time = zc_json_text(body, "lastModified");
    const json_t *gated = json_object_get(body, "gated");
    if (!hub_is_hash(commit))
        return http_response_foreign(c);
    if (h->commit[0] && strcmp(commit, h->commit) != 0)
        return zc_error_set(
            &c->message, -EIO,
            "the server offers the commit %s instead: use an endpoint that has the requested one",
            commit);
    if (!h->commit[0])
        snprintf(h->commit, sizeof(h->commit), "%s", commit);
    s3_text_date(time, strlen(time), &h->pages.tree.mtime_ns);
    h->gated = json_is_string(gated) || json_is_true(gated);
    h->resolved = true;
    return 0;
}

static int probe_check_expanded(struct http_call *c)
{
    if (c->http.status == 429)
        return hub_check_failure(c);
    return c->http.status < 400 && probe_check_commit(c) == 0 ? 0 : PROBE_UNSUPPORTED;
}

static int probe_check_access(struct http_call *c)
{
    int status = c->http.status;
    if (status == 200 || hub_redirects_to(c, "/api/"))
        return 0;
    /* The repository exists, so RepoNotFound means an unknown route. Another host got no token. */
    bool denied = (status == 401 || status == 403) && c->keys &&
                  strcmp(http_response_header(c, "X-Error-Code"), "RepoNotFound") != 0;
    int r = denied || status == 429 ? hub_check_failure(c) : PROBE_UNSUPPORTED;
    *(bool *)c->op->req->user = r == -EKEYREJECTED || r == -EAGAIN;
    return r;
}

static void probe_ended(struct zc_req *req, int err)
{
    struct probe_wait *wait = zc_container_of(req, struct probe_wait, req);
    wait->err = err;
    sem_post(&wait->ended);
}

/* Requests a route of the repository, and blocks. check() finds `user` in the request. */
static int probe_request(struct hub *h, const char *route, int (*check)(struct http_call *),
                         void *user, struct zc_error *err)
{
    struct probe_wait wait = {.req = {.op = ZC_OP_LIST,
                                      .path = "",
                                      .stall_ns = h->probe_ns,
                                      .done = probe_ended,
                                      .user = user}};
    sem_init(&wait.ended, 0, 0);
    struct http_call *c = hub_api_call(h, &wait.req, HTTP_CALL_OTHER, check);
    if (c) {
        zc_buf_adds(&c->url, route);
        hub_call_start(c);
    }
    TEMP_FAILURE_RETRY(sem_wait(&wait.ended));
    sem_destroy(&wait.ended);
    if (wait.err < 0 && wait.err != PROBE_UNSUPPORTED)
        zc_error_set(err, wait.err, "%s", wait.req.err.text);
    return wait.err;
}

int hub_probe_commit(struct hub *h, struct zc_error *err)
{
    zc_autobuf struct zc_buf route = {0};
    zc_buf_adds(&route, "/revision/");
    zc_buf_add_urlenc(&route, h->revision, strlen(h->revision), false);
    size_t query = route.len;
    /* Without `expand`, the response also names every file. A Space has no property "gated". */
    zc_buf_adds(&route, "?expand=sha&expand=lastModified");
    if (strncmp(h->repository, "spaces/", strlen("spaces/")) != 0)
        zc_buf_adds(&route, "&expand=gated");
    if (route.failed)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r = probe_request(h, route.p, probe_check_expanded, NULL, err);
    if (r != PROBE_UNSUPPORTED)
        return r;
    route.p[query] = '\0';
    return probe_request(h, route.p, probe_check_commit, NULL, err);
}

int hub_probe_access(struct hub *h, struct zc_error *err)
{
    /* Without a verdict the listing shows a lack of access, and so does every download. */
    bool refused = zc_backend_paused_until(&h->store.be) > zc_now_ns();
    struct zc_error why = {0};
    int r = probe_request(h, "/auth-check", probe_check_access, &refused, &why);
    return r < 0 && (refused || r == -ECANCELED) ? zc_error_set(err, r, "%s", why.text) : 0;
}
