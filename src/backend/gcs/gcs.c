/* SPDX-License-Identifier: Apache-2.0 */
/* The creation and the probe of the Google Cloud Storage backend, which uses the JSON API. An object's version is
 * its generation. */
#include "backend/gcs/internal.h"

#include "base/json.h"

#include <semaphore.h>

#define GCS_ENDPOINT "https://storage.googleapis.com"
#define GCS_KEY_MAX 1024

static int gcs_authorize(struct http_call *c)
{
    if (c->keys)
        http_call_header(c, "Authorization: Bearer %s", c->keys->secret);
    return 0;
}

static enum cloud_key_class gcs_classify(const char *key)
{
    return strlen(key) > GCS_KEY_MAX ? CLOUD_KEY_IMPOSSIBLE : CLOUD_KEY_ORDINARY;
}

/* ---- detection of hierarchical namespaces and zonal buckets ---- */

struct layout_op {
    struct http_op op;
    struct http_call call;
};

static void layout_done(struct http_call *c, int err)
{
    json_auto_t *layout = err == 0 ? json_loadb(c->body.p, c->body.len, 0, NULL) : NULL;
    atomic_store(&cloud_bucket_of(c->op)->has_folders,
                 zc_json_flag(layout, "hierarchicalNamespace.enabled"));
    /* A server may lack or deny this request. That hides only empty folders. */
    bool refused = c->http.status >= 400 && err != -EAGAIN;
    if (cloud_bucket_of(c->op)->writable && zc_json_is(layout, "locationType", "zone"))
        err =
            zc_error_set(&c->message, -EROFS,
                         "a zonal bucket accepts no uploads through the JSON API: omit --writable, "
                         "and write to a regional bucket");
    http_op_end(c->op, refused ? 0 : err, &c->message);
}

static void layout_ended(struct zc_req *req, int err)
{
    sem_post(req->user);
}

static int gcs_probe_layout(struct cloud_bucket *b, struct zc_error *err)
{
    sem_t ended;
    struct zc_req req = {
        .path = "", .deadline_ns = zc_now_ns() + b->probe_ns, .done = layout_ended, .user = &ended};
    sem_init(&ended, 0, 0);
    struct layout_op *l = http_op_new(&b->store, &req, sizeof(*l), NULL);
    if (l) {
        http_call_init(&l->call, &l->op, HTTP_CALL_OTHER);
        l->call.check = cloud_check_status;
        l->call.done = layout_done;
        gcs_url(&l->call, "/storageLayout", "");
        if (b->prefix[0]) /* the permission to list may be limited to it */
            zc_query_add(&l->call.url, "&prefix=", b->prefix);
        http_call_start(&l->call);
    }
    TEMP_FAILURE_RETRY(sem_wait(&ended));
    sem_destroy(&ended);
    return req.err.code ? zc_error_set(err, req.err.code, "%s", req.err.text) : 0;
}

/* ---- the backend ---- */

static const struct cloud_api gcs_api = {
    .http = {.response_name = "a Cloud Storage response",
             .endpoint_setting = "--gcs-endpoint",
             .authorize = gcs_authorize},
    .scheme = "gs",
    .lookup = HTTP_CALL_METADATA,
    .classify = gcs_classify,
    .write = &gcs_write_api,
    .request_page = gcs_request_page,
    .request_object = gcs_request_object,
    .request_folder = gcs_request_folder,
    .has_evidence = gcs_has_evidence,
    .error = gcs_error,
    .parse_page = gcs_parse_page,
    .parse_lookup = gcs_parse_lookup,
    .parse_download = gcs_parse_download,
    .probe = gcs_probe_layout,
};

int zc_gcs_new(struct zc_net *net, const struct zc_cloud_config *cfg, const char *billing_project,
               struct zc_backend **out, struct zc_error *err)
{
    struct zc_cloud_config resolved = *cfg;
    const char *emulator = cloud_variable("STORAGE_EMULATOR_HOST");
    const char *project = billing_project ? billing_project : "";
    zc_autofree char *emulator_url = NULL;
    if (!cfg->endpoint && emulator) {
        emulator_url = zc_text_format("%s%s", strstr(emulator, "://") ? "" : "http://", emulator);
        resolved.endpoint = emulator_url;
        resolved.anonymous = !cfg->credentials; /* as in Google's libraries */
    } else if (!cfg->endpoint) {
        resolved.endpoint = GCS_ENDPOINT;
    }
    struct gcs *g = resolved.endpoint ? calloc(1, sizeof(*g) + strlen(project) + 1) : NULL;
    if (!g)
        return zc_error_set(err, -ENOMEM, "out of memory");
    strcpy(g->billing_project, project);
    struct http_store *store = &g->bucket.store;
    int r = cloud_bucket_init(&g->bucket, &gcs_api, net, &resolved, err);
    if (r == 0 && !resolved.anonymous)
        r = gcs_login_new(store, cfg->credentials, err);
    store->be.traits.trees = store->be.traits.whole_copies = true;
    if (r < 0)
        zc_backend_free(&store->be);
    else
        *out = &store->be;
    return r;
}
