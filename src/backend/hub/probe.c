/* SPDX-License-Identifier: Apache-2.0 */
/* The probe's requests to the Hub's API, which resolve the revision and check the access to a gated
 * repository. Mirrors implement only what huggingface_hub sends, so any other request may fail. */
#include "backend/hub/internal.h"
#include "backend/layers/layers.h"
#include "base/date.h"
#include "base/json.h"

#include <errno.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define PROBE_UNSUPPORTED (-ENOTSUP) /* the result of an optional request that decides nothing */
#define PROBE_ATTEMPTS 3
#define PROBE_RETRY_NS (200 * ZC_NS_PER_MS) /* each failure adds this to the delay */
#define PROBE_PAGES 100 /* the first pages of a listing may have only directories */

enum { RANK_PUBLIC, RANK_GIT, RANK_LFS };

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
    zc_date_parse(time, strlen(time), &h->pages.tree.mtime_ns);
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
    /* A mirror may answer every unknown route with its home page. */
    bool confirms = status == 200 && (c->body.len == 0 || strncmp(c->body.p, "OK", 2) == 0);
    if (confirms || hub_redirects_to(c, "/api/"))
        return 0;
    /* The repository exists, so RepoNotFound means an unknown route. Another host got no token. */
    bool denied = (status == 401 || status == 403) && c->keys &&
                  strcmp(http_response_header(c, "X-Error-Code"), "RepoNotFound") != 0;
    if (status == 408 || status == 429 || (status >= 500 && status != 501))
        return hub_check_failure(c);
    int r = denied ? hub_check_failure(c) : PROBE_UNSUPPORTED;
    *(bool *)c->op->req->user = r == -EKEYREJECTED;
    return r == -EKEYREJECTED ? r : PROBE_UNSUPPORTED;
}

static int probe_check_page(struct http_call *c)
{
    if (hub_redirects_to(c, "/api/"))
        return 0;
    return c->http.status == 200 ? hub_page_read(c, c->op->req->user) : hub_check_api_failure(c);
}

static void probe_ended(struct zc_req *req, int err)
{
    struct probe_wait *wait = zc_container_of(req, struct probe_wait, req);
    wait->err = err;
    sem_post(&wait->ended);
}

static void probe_begin(const struct hub *h, struct probe_wait *wait, void *user)
{
    *wait = (struct probe_wait){.req = {.op = ZC_OP_LIST,
                                        .path = "",
                                        .stall_ns = h->probe_ns,
                                        .done = probe_ended,
                                        .user = user}};
    sem_init(&wait->ended, 0, 0);
}

static int probe_await(struct probe_wait *wait, struct zc_error *err)
{
    TEMP_FAILURE_RETRY(sem_wait(&wait->ended));
    sem_destroy(&wait->ended);
    if (wait->err < 0 && wait->err != PROBE_UNSUPPORTED)
        zc_error_set(err, wait->err, "%s", wait->req.err.text);
    return wait->err;
}

/* Requests a route of the repository, and blocks. check() finds `user` in the request. */
static int probe_request(struct hub *h, const char *route, int (*check)(struct http_call *),
                         void *user, struct zc_error *err)
{
    struct probe_wait wait;
    probe_begin(h, &wait, user);
    struct http_call *c = hub_api_call(h, &wait.req, HTTP_CALL_OTHER, check);
    if (c) {
        zc_buf_adds(&c->url, route);
        hub_call_start(c);
    }
    return probe_await(&wait, err);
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

/* ---- access to a gated repository ---- */

static bool probe_is_paused(const struct hub *h)
{
    return zc_backend_paused_until(&h->store.be) > zc_now_ns();
}

/* Returns true, after a delay, if a request with this result deserves another attempt. The probe's
 * caller waits for the rate limit, and a timeout has taken long enough. */
static bool probe_retries(const struct hub *h, int err, unsigned attempt)
{
    if (!zc_error_is_retryable(err) || err == -ETIMEDOUT || attempt == PROBE_ATTEMPTS ||
        probe_is_paused(h))
        return false;
    nanosleep(&(struct timespec){.tv_nsec = PROBE_RETRY_NS * attempt}, NULL);
    return true;
}

/* Returns how surely the gate covers a file. The model card and the license are public. */
static int probe_rank_file(const struct hub_file *file)
{
    static const char *const public[] = {"README", "LICENSE", ".gitattributes"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(public); i++) {
        if (strncasecmp(file->path, public[i], strlen(public[i])) == 0)
            return RANK_PUBLIC;
    }
    return strncmp(file->version, "lfs:", strlen("lfs:")) == 0 ? RANK_LFS : RANK_GIT;
}

/* Lists the commit up to the first page with a data file, and asks for that file. */
static int probe_data_file(struct hub *h, struct zc_error *err)
{
    zc_autofree char *query = NULL;
    for (unsigned number = 0; number < PROBE_PAGES; number++) {
        __attribute__((cleanup(hub_page_free))) struct hub_page page = {0};
        zc_autobuf struct zc_buf route = {0};
        hub_page_route(h, query ? query : HUB_FIRST_QUERY, &route);
        int r = route.failed ? zc_error_set(err, -ENOMEM, "out of memory")
                             : probe_request(h, route.p, probe_check_page, &page, err);
        if (r < 0)
            return r;
        struct hub_file *best = NULL;
        for (size_t i = 0; i < page.files.n; i++) {
            if (probe_rank_file(page.files.files[i]) > (best ? probe_rank_file(best) : RANK_PUBLIC))
                best = page.files.files[i];
        }
        if (best) {
            struct probe_wait wait;
            probe_begin(h, &wait, NULL);
            hub_get(h, best, &wait.req);
            return probe_await(&wait, err);
        }
        if (!page.next) /* the gate protects nothing */
            return 0;
        free(query);
        query = zc_steal_ptr(&page.next);
    }
    return zc_error_set(err, -EIO,
                        "%.300s is gated, and the endpoint neither checks access nor lists a file "
                        "in %d pages: mount a subdirectory, or use another endpoint",
                        h->store.be.url, PROBE_PAGES);
}

/* A kept cache or another node has the listing and the data, so no later request would reveal a lack
 * of access. Only a positive answer is a permission. */
int hub_probe_access(struct hub *h, struct zc_error *err)
{
    struct zc_error why = {0};
    bool denied = false;
    unsigned attempt = 0;
    int r;
    do
        r = probe_request(h, "/auth-check", probe_check_access, &denied, &why);
    while (probe_retries(h, r, ++attempt));
    if (r < 0 && !denied && r != -ECANCELED && !probe_is_paused(h)) {
        attempt = 0;
        do
            r = probe_data_file(h, &why);
        while (probe_retries(h, r, ++attempt));
    }
    return r < 0 ? zc_error_set(err, r, "%s", why.text) : 0;
}
