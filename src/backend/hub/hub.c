/* SPDX-License-Identifier: Apache-2.0 */
/* The Hub backend's lifecycle, and the dispatch of its requests. */
#include "backend/hub/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define HUB_ENDPOINT "https://huggingface.co"

/* An operation that the table of files answers. */
struct table_op {
    struct http_op op;
    struct http_listing listing;
    char token[HUB_TOKEN_BYTES];
};

static struct hub *hub_of_backend(struct zc_backend *be)
{
    return hub_of(zc_container_of(be, struct http_store, be));
}

/* ---- requests ---- */

static void hub_answer(void *arg, bool shutting_down)
{
    struct table_op *t = arg;
    const struct hub_tree *tree = &hub_of(t->op.store)->pages.tree;
    struct zc_req *req = t->op.req;
    int r = -ESTALE; /* a download of a version that the commit does not have */
    if (shutting_down)
        r = -ECANCELED;
    else if (req->op == ZC_OP_LIST)
        r = hub_tree_list(tree, req, &t->listing, t->token);
    else if (req->op == ZC_OP_STAT)
        r = hub_tree_stat(tree, req->path, &req->result.attr);
    http_op_end(&t->op, r, NULL);
}

static void hub_free_answer(struct http_op *op)
{
    http_listing_free(&zc_container_of(op, struct table_op, op)->listing);
}

/* Returns the file about which the request must ask the Hub, or NULL if the table answers it. */
static struct hub_file *hub_remote_file(const struct hub *h, const struct zc_req *req)
{
    if (req->op == ZC_OP_LIST || req->op == ZC_OP_STAT)
        return req->health_check && h->pages.tree.n > 0 ? h->pages.tree.files[0] : NULL;
    struct hub_file *file = hub_tree_find(&h->pages.tree, req->path);
    if (file && req->op == ZC_OP_GET &&
        (strcmp(file->version, req->version) != 0 || req->off + req->len > file->size))
        return NULL;
    return file;
}

static void hub_submit(struct zc_backend *be, struct zc_req *req)
{
    struct hub *h = hub_of_backend(be);
    if (req->op != ZC_OP_LIST && req->op != ZC_OP_STAT && req->op != ZC_OP_GET &&
        req->op != ZC_OP_LOCATE) {
        zc_req_refuse(be, req);
        return;
    }
    if (req->extends_manifest) {
        hub_list_next_page(h, req);
        return;
    }
    struct hub_file *file = hub_remote_file(h, req);
    if (file) {
        hub_get(h, file, req);
        return;
    }
    /* A page's callback requests the next page, so answering here could overflow the stack. */
    struct table_op *t = http_op_new(&h->store, req, sizeof(*t), hub_free_answer);
    if (t && zc_net_timer(h->store.net, t->op.lane, 0, hub_answer, t) < 0)
        hub_answer(t, true);
}

static int hub_authorize(struct http_call *c)
{
    if (c->keys->secret[0])
        http_call_header(c, "Authorization: Bearer %s", c->keys->secret);
    return 0;
}

static uint64_t hub_principal(struct zc_backend *be)
{
    return s3_creds_principal(hub_of_backend(be)->store.creds);
}

/* ---- lifecycle ---- */

static size_t hub_url_size(const struct hub *h)
{
    return sizeof("hf://@/") + strlen(h->repository) + strlen(h->revision) + HUB_HASH_MAX +
           strlen(h->prefix);
}

/* Updates the URL in place, because the wrappers share it. */
static void hub_write_url(struct hub *h)
{
    snprintf(h->store.be.url, hub_url_size(h), "hf://%s@%s%s%s", h->repository,
             h->commit[0] ? h->commit : h->revision, *h->prefix ? "/" : "", h->prefix);
}

static int hub_probe(struct zc_backend *be, struct zc_error *err)
{
    struct hub *h = hub_of_backend(be);
    bool names_commit = h->commit[0];
    int r = s3_creds_load_first(h->store.creds, err);
    if (r == 0 && !h->resolved)
        r = hub_probe_commit(h, err);
    if (!names_commit)
        hub_write_url(h);
    /* A gated repository shows its files to everyone, and refuses only their data. */
    return r == 0 && h->gated ? hub_probe_access(h, err) : r;
}

static void hub_free(struct zc_backend *be)
{
    struct hub *h = hub_of_backend(be);
    http_store_destroy(&h->store);
    hub_pages_free(&h->pages);
    free(h->repository);
    free(h->revision);
    free(h->prefix);
    free(h->linked_listing);
    free(h);
}

static int hub_init(struct hub *h, const struct zc_hub_config *cfg, struct zc_error *err)
{
    static const struct zc_backend_ops ops = {.name = "hf",
                                              .probe = hub_probe,
                                              .principal = hub_principal,
                                              .local_principal = hub_principal,
                                              .submit = hub_submit,
                                              .cancel = http_store_cancel,
                                              .free = hub_free};
    struct zc_backend *be = &h->store.be;
    be->ops = &ops;
    be->commit = h->commit;
    be->manifest = &h->pages.manifest;
    be->paused_until_ns = &h->paused_until_ns;
    be->traits.trees = be->traits.lists_locally = be->traits.locates = true;
    zc_list_init(&h->waiters);
    h->probe_ns = cfg->probe_ns;
    h->repository = strdup(cfg->repository);
    h->revision = strdup(cfg->revision);
    h->prefix = strdup(cfg->prefix);
    be->url = h->repository && h->revision && h->prefix ? malloc(hub_url_size(h)) : NULL;
    if (!be->url)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (hub_is_hash(cfg->revision))
        snprintf(h->commit, sizeof(h->commit), "%s", cfg->revision);
    hub_write_url(h);
    h->token = hub_token_provider(cfg);
    return s3_creds_new_unloaded(h->token, &h->store.creds, err);
}

int zc_hub_new(struct zc_net *net, const struct zc_hub_config *cfg, struct zc_backend **out,
               struct zc_error *err)
{
    static const struct http_protocol protocol = {
        .response_name = "a response of the Hugging Face Hub",
        .endpoint_setting = "--hf-endpoint or HF_ENDPOINT",
        .authorize = hub_authorize};
    const char *endpoint = cfg->endpoint ? cfg->endpoint : getenv("HF_ENDPOINT");
    const struct http_store_config store = {.endpoint =
                                                endpoint && *endpoint ? endpoint : HUB_ENDPOINT,
                                            .ca_bundle = cfg->ca_bundle,
                                            .no_verify_ssl = cfg->no_verify_ssl,
                                            .redirect_endpoints = cfg->redirect_endpoints};
    struct hub *h = calloc(1, sizeof(*h));
    if (!h)
        return zc_error_set(err, -ENOMEM, "out of memory");
    hub_pages_init(&h->pages);
    int r = http_store_init(&h->store, &protocol, net, &store, err);
    if (r == 0)
        r = hub_init(h, cfg, err);
    if (r < 0)
        hub_free(&h->store.be);
    else
        *out = &h->store.be;
    return r;
}

const char *zc_hub_endpoint(struct zc_backend *be)
{
    return hub_of_backend(be)->store.endpoint;
}

int zc_hub_token_origin(struct zc_backend *be, char *out, size_t size, struct zc_error *err)
{
    struct s3_creds *creds = hub_of_backend(be)->store.creds;
    int r = s3_creds_load_first(creds, err);
    if (r < 0)
        return r;
    struct s3_keys *keys = s3_creds_get(creds);
    snprintf(out, size, "%s", keys->source);
    r = hub_token_is_suspended(keys);
    s3_keys_unref(keys);
    return r;
}
