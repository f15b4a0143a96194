/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle and the probe of a bucket's backend. */
#include "backend/cloud/bucket.h"

#include "base/text.h"

#include <errno.h>
#include <stdio.h>

#define BUCKET_PROBE_MAX_NS (30 * ZC_NS_PER_S)
#define BUCKET_PART (16 * ZC_MIB)
#define BUCKET_PART_MAX (2048 * ZC_MIB) /* Azure allows 4,000 MiB */
#define BUCKET_PART_COUNT_MAX 10000

static struct cloud_bucket *bucket_of(const struct zc_backend *be)
{
    return zc_container_of(be, struct cloud_bucket, store.be);
}

static void probe_listed(struct zc_req *req)
{
    const struct zc_result *page = &req->result;
    *(bool *)req->user = page->n == 0 && !page->next_token && !page->skipped;
}

static void probe_looked(struct zc_req *req)
{
    *(bool *)req->user = req->result.attr.size > 0; /* an empty object may be a directory marker */
}

static bool probe_prefix_is_object(struct cloud_bucket *b)
{
    bool is_object = false;
    struct zc_req req = {
        .op = ZC_OP_LOOK, .deadline_ns = zc_now_ns() + b->probe_ns, .path = "", .user = &is_object};
    zc_backend_wait(&b->store.be, &req, probe_looked);
    return is_object;
}

static int bucket_probe(struct zc_backend *be, struct zc_error *err)
{
    struct cloud_bucket *b = bucket_of(be);
    int r = b->writable && b->prefix[0] ? cloud_name_ok(be, "", ZC_KIND_FILE, err) : 0;
    if (r == 0)
        r = zc_cloud_log_in(be, NULL, 0, err);
    if (r < 0)
        return r;
    struct zc_req req = {.op = ZC_OP_LIST,
                         .deadline_ns = zc_now_ns() + b->probe_ns,
                         .path = "",
                         .max = 1,
                         .user = &be->traits.empty};
    r = zc_backend_wait(be, &req, probe_listed);
    if (r == 0)
        atomic_store(&b->exists, true);
    /* Azure's hierarchical namespace may refuse to list below a file. */
    bool shows_nothing = r == -EIO || (r == 0 && be->traits.empty);
    if (shows_nothing && b->prefix[0] && probe_prefix_is_object(b))
        return zc_error_set(err, -ENOTDIR, "%s is an object: mount its parent directory", be->url);
    if (r < 0)
        return zc_error_set(err, r, "%s", req.err.text);
    return b->api->probe ? b->api->probe(b, err) : 0;
}

static uint64_t bucket_local_principal(struct zc_backend *be)
{
    struct s3_creds *creds = bucket_of(be)->store.creds;
    return creds ? s3_creds_local_principal(creds) : 1;
}

static uint64_t bucket_principal(struct zc_backend *be)
{
    struct s3_creds *creds = bucket_of(be)->store.creds;
    return creds ? s3_creds_principal(creds) : 1; /* all anonymous clients are alike */
}

static void bucket_submit(struct zc_backend *be, struct zc_req *req)
{
    if (req->op == ZC_OP_GET)
        cloud_get(bucket_of(be), req);
    else if (req->op == ZC_OP_LIST)
        cloud_list(bucket_of(be), req);
    else if (req->op == ZC_OP_STAT || req->op == ZC_OP_LOOK)
        cloud_stat(bucket_of(be), req);
    else if (req->op == ZC_OP_KEYS)
        cloud_keys(bucket_of(be), req);
    else if (req->op >= ZC_OP_WRITES)
        cloud_write(bucket_of(be), req);
    else
        zc_req_refuse(be, req);
}

/* Every write makes a new generation or ETag, whatever its bytes are. */
static enum zc_proof bucket_version_proof(const char *version)
{
    return version[0] ? ZC_PROOF_AT_PATH : ZC_PROOF_NONE;
}

static void bucket_set_write_traits(struct zc_traits *t)
{
    t->version_proof = bucket_version_proof;
    t->writes = t->flat = t->marks = t->copies = t->atomic_copies = true;
    t->put_size_max = t->write_part = BUCKET_PART;
    t->write_part_max = BUCKET_PART_MAX;
    t->part_count_max = BUCKET_PART_COUNT_MAX;
}

static void bucket_free(struct zc_backend *be)
{
    struct cloud_bucket *b = bucket_of(be);
    http_store_destroy(&b->store);
    free(b->name);
    free(b->prefix);
    free(b);
}

int cloud_bucket_init(struct cloud_bucket *b, const struct cloud_api *api, struct zc_net *net,
                      const struct zc_cloud_config *cfg, struct zc_error *err)
{
    const struct http_store_config store = {.endpoint = cfg->endpoint,
                                            .ca_bundle = cfg->ca_bundle,
                                            .no_verify_ssl = cfg->no_verify_ssl,
                                            .redirect_endpoints = cfg->redirect_endpoints};
    const char *slash = cfg->prefix[0] ? "/" : "";
    b->api = api;
    b->ops = (struct zc_backend_ops){.name = api->scheme,
                                     .probe = bucket_probe,
                                     .name_ok = cloud_name_ok,
                                     .principal = bucket_principal,
                                     .local_principal = bucket_local_principal,
                                     .submit = bucket_submit,
                                     .cancel = http_store_cancel,
                                     .free = bucket_free};
    b->store.be.ops = &b->ops;
    b->store.be.url = zc_text_format("%s://%s%s%s", api->scheme, cfg->bucket, slash, cfg->prefix);
    b->name = strdup(cfg->bucket);
    b->prefix = zc_text_format("%s%s", cfg->prefix, slash);
    b->probe_ns = cfg->probe_ns ? ZC_MIN(cfg->probe_ns, BUCKET_PROBE_MAX_NS) : BUCKET_PROBE_MAX_NS;
    b->writable = cfg->writable;
    int r = http_store_init(&b->store, &api->http, net, &store, err);
    bucket_set_write_traits(&b->store.be.traits);
    if (r == 0 && (!b->store.be.url || !b->name || !b->prefix))
        return zc_error_set(err, -ENOMEM, "out of memory");
    return r;
}

const char *zc_cloud_endpoint(const struct zc_backend *be)
{
    return bucket_of(be)->store.endpoint;
}

int zc_cloud_log_in(struct zc_backend *be, char *origin, size_t size, struct zc_error *err)
{
    struct s3_creds *creds = bucket_of(be)->store.creds;
    struct zc_error why = {0};
    int r = creds ? s3_creds_load_first(creds, &why) : 0;
    if (r < 0)
        return zc_error_set(err, r, "%s: %s", be->url, why.text);
    struct s3_keys *keys = creds ? s3_creds_get(creds) : NULL;
    if (origin)
        snprintf(origin, size, "%s", keys ? keys->source : "");
    s3_keys_unref(keys);
    return 0;
}
