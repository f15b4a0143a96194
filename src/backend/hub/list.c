/* SPDX-License-Identifier: Apache-2.0 */
/* The request for the next page of a commit's recursive listing, which extends the manifest. */
#include "backend/hub/headers.h"
#include "backend/hub/internal.h"
#include "base/json.h"

#include <errno.h>
#include <string.h>

#define LIST_IDLE_MAX 100 /* pages without a new name; git has no deleted entries to skip */
#define LIST_REFUSALS_MAX 3
#define LIST_MOVED (-EINPROGRESS) /* ends a call that must be repeated at hub.linked_listing */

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
    zc_autofree char *link = NULL;
    r = hub_next_page(http_response_header(c, "Link"), &link);
    /* A mirror may name the Hub, which can be unreachable, so only the query is kept. */
    if (link && !(page->next = strdup(strchr(link, '?') + 1)))
        r = -ENOMEM;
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

/* Returns true if a mirror has ignored the cursor, and sent the first page again. */
static bool list_repeats_first_page(const struct hub *h, const struct hub_page *page)
{
    if (h->pages.manifest.pages == 0 || !page->next)
        return false;
    const struct hub_page *first = &h->pages.at[0];
    if (first->files.n && page->files.n)
        return strcmp(first->files.files[0]->path, page->files.files[0]->path) == 0;
    return strcmp(first->next, page->next) == 0;
}

/* Sends the requests for further pages to the host that the response links to, as huggingface_hub
 * does. Returns LIST_MOVED, 0 if the link stays on the endpoint, or a negative errno. */
static int list_follow_link(struct hub *h, struct http_call *c)
{
    zc_autofree char *link = NULL, *url = NULL;
    if (hub_next_page(http_response_header(c, "Link"), &link) != 1)
        return 0;
    int r = http_redirect_follow(&c->redirects, c->target.p, link, &url, &c->message);
    if (r < 0 || http_same_origin(h->store.endpoint, url))
        return r;
    url[strcspn(url, "?")] = '\0';
    h->linked_listing = zc_steal_ptr(&url);
    return LIST_MOVED;
}

static int list_read_page(struct hub *h, struct http_call *c)
{
    __attribute__((cleanup(hub_page_free))) struct hub_page page = {0};
    json_auto_t *body = json_loadb(c->body.p, c->body.len, 0, NULL);
    int r = list_parse(c, body, &page);
    if (r == 0 && !h->linked_listing && list_repeats_first_page(h, &page))
        r = list_follow_link(h, c);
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

static void list_send_linked(struct hub *h, struct http_call *c)
{
    http_call_init(c, c->op, HTTP_CALL_LIST);
    zc_buf_addf(&c->url, "%s?%s", h->linked_listing, hub_pages_query(&h->pages));
    hub_call_start(c);
}

static void list_done(struct http_call *c, int err)
{
    if (err == LIST_MOVED)
        list_send_linked(hub_of(c->op->store), c);
    else
        http_op_end(c->op, err, &c->message);
}

void hub_list_next_page(struct hub *h, struct zc_req *req)
{
    struct http_call *c = hub_api_call(h, req, HTTP_CALL_LIST, list_check);
    if (!c)
        return;
    c->done = list_done;
    if (h->linked_listing && h->pages.manifest.pages > 0) {
        list_send_linked(h, c);
        return;
    }
    hub_page_route(h, hub_pages_query(&h->pages), &c->url);
    hub_call_start(c);
}
