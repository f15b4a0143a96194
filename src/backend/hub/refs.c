/* SPDX-License-Identifier: Apache-2.0 */
/* The backend for the directory `refs` of the Hub client's cache, whose files name one commit. */
#include "backend/hub/hub.h"

#include "backend/hub/tree.h"
#include "base/text.h"
#include "net/client/net.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

struct refs {
    struct zc_backend be;
    struct zc_backend_stats stats; /* stay zero, because no request leaves the process */
    struct zc_net *net;
    struct hub_tree tree;
    char commit[HUB_HASH_MAX + 1];
};

static struct refs *refs_of(struct zc_backend *be)
{
    return zc_container_of(be, struct refs, be);
}

static int refs_get(const struct refs *refs, struct zc_req *req)
{
    const struct hub_file *file = hub_tree_find(&refs->tree, req->path);
    if (!file || strcmp(file->version, req->version) != 0 || req->off + req->len > file->size)
        return -ESTALE;
    return req->data(req, refs->commit + req->off, req->len);
}

static void refs_answer(void *arg, bool shutting_down)
{
    struct zc_req *req = arg;
    const struct refs *refs = zc_steal_ptr(&req->priv[0]);
    struct http_listing listing = {0};
    char token[HUB_TOKEN_BYTES];
    int r;
    if (shutting_down)
        r = -ECANCELED;
    else if (req->op == ZC_OP_LIST)
        r = hub_tree_list(&refs->tree, req, &listing, token);
    else if (req->op == ZC_OP_STAT)
        r = hub_tree_stat(&refs->tree, req->path, &req->result.attr);
    else
        r = refs_get(refs, req);
    if (r < 0)
        zc_error_set(&req->err, r, "%s/%.300s: %s", refs->be.url, req->path, strerror(-r));
    req->done(req, r);
    http_listing_free(&listing);
}

/* A network loop answers, because the data callback writes to the cache, and must not block the
 * submitting thread. */
static void refs_submit(struct zc_backend *be, struct zc_req *req)
{
    if (req->op != ZC_OP_LIST && req->op != ZC_OP_STAT && req->op != ZC_OP_GET) {
        zc_req_refuse(be, req);
        return;
    }
    req->priv[0] = refs_of(be);
    if (zc_net_timer(refs_of(be)->net, 0, 0, refs_answer, req) < 0)
        refs_answer(req, true);
}

static int refs_probe(struct zc_backend *be, struct zc_error *err)
{
    return 0;
}

static void refs_free(struct zc_backend *be)
{
    hub_tree_free(&refs_of(be)->tree);
    free(be->url);
    free(refs_of(be));
}

const char *zc_hub_extra_ref(const char *revision)
{
    return strcmp(revision, "main") == 0 || hub_is_hash(revision) ? NULL : revision;
}

static int refs_add_files(struct refs *refs, const char *revision)
{
    char version[sizeof("git:") + HUB_HASH_MAX];
    const char *extra = zc_hub_extra_ref(revision);
    snprintf(version, sizeof(version), "git:%s", refs->commit);
    int r = extra ? hub_tree_add_file(&refs->tree, extra, version, strlen(refs->commit)) : 0;
    /* The branch main/NAME needs that name for a directory. */
    if (r == 0 && strncmp(revision, "main/", strlen("main/")) != 0)
        r = hub_tree_add_file(&refs->tree, "main", version, strlen(refs->commit));
    hub_tree_finish(&refs->tree);
    return r;
}

int zc_hub_refs_new(struct zc_net *net, const struct zc_backend *hub, const char *revision,
                    struct zc_backend **out)
{
    static const struct zc_backend_ops ops = {
        .name = "hf", .probe = refs_probe, .submit = refs_submit, .free = refs_free};
    struct refs *refs = calloc(1, sizeof(*refs));
    if (!refs)
        return -ENOMEM;
    refs->be = (struct zc_backend){
        .ops = &ops,
        .url = zc_text_format("the refs of %s", hub->url),
        .traits = {.part_size = hub->traits.part_size, .part_limit = 1, .lists_locally = true},
        .stats = &refs->stats};
    refs->net = net;
    snprintf(refs->commit, sizeof(refs->commit), "%s", hub->commit);
    int r = refs->be.url ? refs_add_files(refs, revision) : -ENOMEM;
    if (r < 0)
        refs_free(&refs->be);
    else
        *out = &refs->be;
    return r;
}
