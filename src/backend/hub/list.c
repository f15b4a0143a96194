/* SPDX-License-Identifier: Apache-2.0 */
/* The request for the next page of a commit's recursive listing, which extends the manifest. */
#include "backend/hub/headers.h"
#include "backend/hub/internal.h"
#include "base/json.h"

#include <errno.h>
#include <string.h>

#define LIST_IDLE_MAX 100 /* pages without a new name; git has no deleted entries to skip */
#define LIST_REFUSALS_MAX 3

/* Repeating a request cannot leave a loop, and would use up the rate limit, so the error is -EIO. */
static int list_check_progress(struct hub *h, struct http_call *c, const json_t *body,
                               const char *next)
{
    size_t n = json_array_size(body);
    const char *last = n ? zc_json_text(json_array_get(body, n - 1), "path") : "";
    if (zc_paging_advance(&h->pages.paging, next, n, last, NULL) == 0 &&
        h->pages.paging.idle <= LIST_IDLE_MAX)
        return 0;
    return zc_error_set(&c->message, -EIO,
                        "the pages of the listing do not advance: check the mirror or proxy");
}

static int list_parse(struct http_call *c, const json_t *body, struct hub_page *page)
{
    const struct hub *h = hub_of(c->op->store);
    if (!json_is_array(body))
        return http_response_foreign(c);
    int r = hub_tree_add(&page->files, h->prefix, body, &c->message);
    if (r == -EACCES)
        return hub_denied(c, "GatedRepo", "the listing hides the hashes of its files");
    if (r < 0)
        return r;
    r = hub_next_page(http_response_header(c, "Link"), &page->next);
    if (r < 0)
        return zc_error_set(&c->message, r,
                            "page %u of the listing has an invalid link to the next page",
                            h->pages.manifest.pages + 1);
    return 0;
}

int hub_page_read(struct http_call *c, struct hub_page *page)
{
    json_auto_t *body = json_loadb(c->body.p, c->body.len, 0, NULL);
    return list_parse(c, body, page);
}

static int list_read_page(struct hub *h, struct http_call *c)
{
    __attribute__((cleanup(hub_page_free))) struct hub_page page = {0};
    json_auto_t *body = json_loadb(c->body.p, c->body.len, 0, NULL);
    int r = list_parse(c, body, &page);
    if (r == 0 && page.next)
        r = list_check_progress(h, c, body, page.next);
    return r < 0 ? r : hub_pages_add(&h->pages, &page, &c->message);
}

static int list_check(struct http_call *c)
{
    struct hub *h = hub_of(c->op->store);
    if (hub_redirects_to(c, "/api/")) /* a renamed repository */
        return 0;
    if (c->http.status == 200)
        return list_read_page(h, c);
    int r = hub_check_api_failure(c);
    /* A mistyped directory on a mirror must not take the whole read timeout to show. */
    if (r == -EREMOTE && c->http.status / 100 == 4 && h->pages.manifest.pages == 0 &&
        ++h->refusals % LIST_REFUSALS_MAX == 0)
        return -EIO;
    return r;
}

void hub_page_route(const struct hub *h, const char *query, struct zc_buf *url)
{
    zc_buf_addf(url, "/tree/%s%s", h->commit, *h->prefix ? "/" : "");
    zc_buf_add_urlenc(url, h->prefix, strlen(h->prefix), false);
    zc_buf_addf(url, "?%s", query);
}

void hub_list_next_page(struct hub *h, struct zc_req *req)
{
    struct http_call *c = hub_api_call(h, req, HTTP_CALL_LIST, list_check);
    if (!c)
        return;
    hub_page_route(h, hub_pages_query(&h->pages), &c->url);
    hub_call_start(c);
}
