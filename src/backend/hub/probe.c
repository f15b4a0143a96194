/* SPDX-License-Identifier: Apache-2.0 */
/* The probe's requests to the Hub's API: it resolves the revision, checks the access to a gated
 * repository, and loads the table of files. */
#include "backend/aws/text.h"
#include "backend/hub/headers.h"
#include "backend/hub/internal.h"
#include "base/json.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>

#define PROBE_PAGES_MAX 50000 /* ends a listing whose links form a loop */

struct probe_op {
    struct http_op op;
    struct http_call call;
};

struct probe_wait {
    struct zc_req req;
    sem_t ended;
    int err;
};

static int probe_read_commit(struct hub *h, struct http_call *c, const json_t *body)
{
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
    s3_text_date(time, strlen(time), &h->tree.mtime_ns);
    /* A gated repository shows its files to everyone, and refuses only their data. */
    h->step = json_is_string(gated) || json_is_true(gated) ? HUB_STEP_ACCESS : HUB_STEP_FILES;
    return 0;
}

static int probe_read_page(struct hub *h, struct http_call *c, const json_t *body)
{
    char *next = NULL;
    if (!json_is_array(body))
        return http_response_foreign(c);
    int r = hub_tree_add(&h->tree, h->prefix, body, &c->message);
    if (r < 0)
        return r;
    r = ++h->pages < PROBE_PAGES_MAX ? hub_next_page(http_response_header(c, "Link"), &next) : -EIO;
    if (r < 0)
        return zc_error_set(&c->message, r,
                            "page %u of the listing has an invalid link to the next page",
                            h->pages);
    free(h->page_query);
    h->page_query = next;
    if (!next) {
        hub_tree_finish(&h->tree);
        h->step = HUB_STEP_DONE;
    }
    return 0;
}

static int probe_check_failure(struct http_call *c)
{
    int r = hub_check_failure(c);
    if (r == -EREMOTE && (c->http.status == 403 || c->http.status == 404))
        zc_error_prefix(&c->message, "a mirror may lack this repository, revision or directory");
    return r;
}

static int probe_check(struct http_call *c)
{
    struct hub *h = hub_of(c->op->store);
    if (hub_redirects_to(c, "/api/")) /* a renamed repository */
        return 0;
    if (h->step == HUB_STEP_ACCESS) {
        /* A mirror may not have this route. Every download is authorized by itself anyway. */
        int r = c->http.status == 200 ? 0 : hub_check_failure(c);
        if (r < 0 && r != -EREMOTE)
            return r;
        h->step = HUB_STEP_FILES;
        return r;
    }
    if (c->http.status != 200)
        return probe_check_failure(c);
    json_auto_t *body = json_loadb(c->body.p, c->body.len, 0, NULL);
    return h->step == HUB_STEP_COMMIT ? probe_read_commit(h, c, body) : probe_read_page(h, c, body);
}

static void probe_url(const struct hub *h, struct zc_buf *url)
{
    bool is_model = strchr(h->repository, '/') == strrchr(h->repository, '/');
    zc_buf_addf(url, "%s/api/%s%s", h->store.endpoint, is_model ? "models/" : "", h->repository);
    if (h->step == HUB_STEP_COMMIT) {
        zc_buf_adds(url, "/revision/");
        zc_buf_add_urlenc(url, h->revision, strlen(h->revision), false);
        /* Without `expand`, the response would also name every file. */
        zc_buf_adds(url, "?expand=sha&expand=lastModified&expand=gated");
    } else if (h->step == HUB_STEP_ACCESS) {
        zc_buf_adds(url, "/auth-check");
    } else {
        zc_buf_addf(url, "/tree/%s%s", h->commit, *h->prefix ? "/" : "");
        zc_buf_add_urlenc(url, h->prefix, strlen(h->prefix), false);
        zc_buf_addf(url, "?%s", h->page_query ? h->page_query : "recursive=true");
    }
}

static void probe_call_done(struct http_call *c, int err)
{
    http_op_end(c->op, err, &c->message);
}

static void probe_ended(struct zc_req *req, int err)
{
    struct probe_wait *wait = zc_container_of(req, struct probe_wait, req);
    wait->err = err;
    sem_post(&wait->ended);
}

int hub_probe_step(struct hub *h, struct zc_error *err)
{
    struct probe_wait wait = {
        .req = {.op = ZC_OP_LIST, .path = "", .stall_ns = h->probe_ns, .done = probe_ended}};
    enum hub_step step = h->step;
    sem_init(&wait.ended, 0, 0);
    struct probe_op *p = http_op_new(&h->store, &wait.req, sizeof(*p), NULL);
    if (p) {
        http_call_init(&p->call, &p->op, step == HUB_STEP_FILES ? HTTP_CALL_LIST : HTTP_CALL_OTHER);
        p->call.check = probe_check;
        p->call.done = probe_call_done;
        probe_url(h, &p->call.url);
        hub_call_start(&p->call);
    }
    TEMP_FAILURE_RETRY(sem_wait(&wait.ended));
    sem_destroy(&wait.ended);
    if (wait.err == 0 || h->step != step)
        return 0;
    return zc_error_set(err, wait.err, "%s", wait.req.err.text);
}
