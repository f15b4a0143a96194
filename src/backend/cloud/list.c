/* SPDX-License-Identifier: Apache-2.0 */
/* ZC_OP_LIST, and the requests for pages of a listing. A page can be empty without being the last. */
#include "backend/cloud/bucket.h"

#include "base/text.h"

#include <errno.h>

static int page_check(struct http_call *c)
{
    struct cloud_page *p = zc_container_of(c, struct cloud_page, call);
    if (c->http.status != 200)
        return cloud_check_status(c);
    int r = cloud_bucket_of(c->op)->api->parse_page(p, c->body.p, c->body.len);
    return cloud_check_parsed(c, r);
}

void cloud_page_start(struct cloud_page *p, struct http_op *op)
{
    http_call_init(&p->call, op, HTTP_CALL_LIST);
    p->call.check = page_check;
    cloud_bucket_of(op)->api->request_page(p);
    http_call_start(&p->call);
}

void cloud_page_next(struct cloud_page *p)
{
    int r = zc_paging_advance(&p->paging, p->next_token, 0, "", &p->call.message);
    if (r < 0) {
        p->call.done(&p->call, r);
        return;
    }
    free(p->token);
    p->token = zc_steal_ptr(&p->next_token);
    cloud_page_start(p, p->call.op);
}

void cloud_page_free(struct cloud_page *p)
{
    http_listing_free(&p->listing);
    free(p->start);
    free(p->token);
    free(p->next_token);
}

int cloud_page_add(struct cloud_page *p, const char *key, size_t n, const struct cloud_object *o)
{
    /* Azure's hierarchical namespace may answer a listing of "NAME/" with the blob NAME itself. */
    const char *prefix = p->on_object ? p->prefix : p->listing.prefix;
    if (strlen(prefix) == n + 1 && prefix[n] == '/' && memcmp(prefix, key, n) == 0)
        return 0;
    if (p->on_object) {
        bool valid = strlen(key) == n && strncmp(key, p->prefix, strlen(p->prefix)) == 0;
        return valid ? p->on_object(p, key, o) : -EBADMSG;
    }
    if (o->is_part)
        p->listing.keys++; /* it makes its directory exist, as the parent's listing says */
    else
        http_listing_add_object(&p->listing, key, n, &o->attr);
    return 0;
}

struct list_op {
    struct http_op op;
    struct cloud_page page;
    char *prefix;
};

static void list_free(struct http_op *op)
{
    struct list_op *l = zc_container_of(op, struct list_op, op);
    cloud_page_free(&l->page);
    free(l->prefix);
}

static void list_done(struct http_call *c, int err)
{
    struct cloud_page *p = zc_container_of(c, struct cloud_page, call);
    struct zc_req *req = c->op->req;
    /* A caller that wants a single entry only tests whether the store responds. */
    if (err == 0 && p->listing.n == 0 && p->next_token && req->max != 1) {
        cloud_page_next(p);
        return;
    }
    if (err == 0)
        err = http_listing_finish(&p->listing, &req->result);
    if (err == 0)
        req->result.next_token = p->next_token;
    http_op_end(c->op, err, &c->message);
}

static int list_prepare(struct list_op *l, const struct cloud_bucket *b, const struct zc_req *req)
{
    struct cloud_page *p = &l->page;
    bool sorted = b->store.be.traits.trees;
    if (req->from && (!sorted || atomic_load(&b->has_folders))) /* it would omit empty folders */
        return -ENOTSUP;
    l->prefix = zc_text_format("%s%s%s", b->prefix, req->path, req->path[0] ? "/" : "");
    if (!l->prefix || (req->token && !(p->token = strdup(req->token))))
        return -ENOMEM;
    p->prefix = p->listing.prefix = l->prefix;
    p->listing.from = req->from;
    p->max = req->max;
    p->call.done = list_done;
    if (req->from) {
        p->start = zc_text_format("%s%s/", l->prefix, req->from);
    } else if (req->after && sorted) {
        p->start = zc_text_format("%s%s", l->prefix, req->after);
        p->skips_start = true;
    } else {
        return 0;
    }
    return p->start ? 0 : -ENOMEM;
}

void cloud_list(struct cloud_bucket *b, struct zc_req *req)
{
    struct list_op *l = http_op_new(&b->store, req, sizeof(*l), list_free);
    if (!l)
        return;
    int r = list_prepare(l, b, req);
    if (r < 0)
        http_op_end(&l->op, r, NULL);
    else
        cloud_page_start(&l->page, &l->op);
}
