/* SPDX-License-Identifier: Apache-2.0 */
/* The alias layer: invalidates the other sources of a mount that show the files that were
 * written. */
#include "daemon/sources/alias.h"
#include "daemon/frontend.h"

#include "backend/layers/layer.h"
#include "base/text.h"
#include "base/worker.h"

#include <errno.h>
#include <string.h>

/* The kernel invalidates a name under its directory's lock, which the writer itself may hold. */
#define ALIAS_KERNEL_WAIT_NS (500 * ZC_NS_PER_MS)

struct alias_layer {
    struct zc_layer layer;
    struct zc_daemon *d;
    struct zc_daemon_source *source;
};

struct alias_req {
    struct zc_layer_req base;
    struct zc_job job;
    /* Copies of the result's strings, which are valid only during the inner layer's callback. */
    char version[ZC_VERSION_MAX + 1], text[ZC_VERSION_MAX + 1];
};

static struct alias_layer *alias_of(struct zc_layer *layer)
{
    return zc_container_of(layer, struct alias_layer, layer);
}

char *zc_alias_location(const struct zc_daemon_source *s)
{
    /* An identity is the scope if there is one, the normalized URL, which has the length of the
     * original, and the service. The location keeps the scope, so aliases never cross scopes. */
    const char *scope = s->plan->o.cache_scope;
    const char *url = scope ? s->identity + strlen(scope) + strlen("[] ") : s->identity;
    int scope_len = (int)(url - s->identity), url_len = (int)strlen(s->be->url);
    const char *path = s->plan->src.path; /* of a local directory; its URL is percent-encoded */
    char *location;
    if (path)
        location = zc_text_format("%.*sfile://%s", scope_len, s->identity, path);
    else
        location =
            zc_text_format("%.*s%s %.*s", scope_len, s->identity, url + url_len, url_len, url);
    if (location && location[strlen(location) - 1] == '/')
        location[strlen(location) - 1] = '\0';
    return location;
}

static bool alias_wants(struct zc_layer *layer, const struct zc_req *req)
{
    bool changes_name = req->op >= ZC_OP_WRITES && req->op != ZC_OP_BEGIN &&
                        req->op != ZC_OP_PART && req->op != ZC_OP_ABORT;
    return changes_name && zc_vfs_has_aliases(alias_of(layer)->source->vfs);
}

static void alias_wait_for_kernel(struct zc_job *job, bool ending)
{
    struct alias_req *r = zc_container_of(job, struct alias_req, job);
    if (!ending)
        zc_frontend_wait_for_invalidations(alias_of(r->base.layer)->d, ALIAS_KERNEL_WAIT_NS);
    zc_layer_end(&r->base, 0);
}

static const char *keep_text(char out[ZC_VERSION_MAX + 1], const char *text)
{
    if (!text)
        return NULL;
    snprintf(out, ZC_VERSION_MAX + 1, "%s", text);
    return out;
}

/* A failed write invalidates too, because the store may have executed it. */
static void alias_done(struct zc_layer_req *base, int err)
{
    struct alias_req *r = zc_container_of(base, struct alias_req, base);
    const struct alias_layer *a = alias_of(base->layer);
    struct zc_req *in = &base->in;
    bool tree = in->kind == ZC_KIND_DIR && (in->op == ZC_OP_RENAME || in->op == ZC_OP_REMOVE);
    bool invalidated = zc_vfs_invalidate_aliases(a->source->vfs, in->path, tree);
    if (in->op == ZC_OP_RENAME && zc_vfs_invalidate_aliases(a->source->vfs, in->to, tree))
        invalidated = true;
    if (err == 0 && invalidated && !in->resumes) {
        in->result.attr.version = keep_text(r->version, in->result.attr.version);
        in->result.text = keep_text(r->text, in->result.text);
        in->result.class = in->result.mark = in->result.about = NULL;
        r->job.run = alias_wait_for_kernel;
        if (zc_vfs_run_for_aliases(a->d->vfs, &r->job))
            return;
    }
    zc_layer_end(base, err);
}

int zc_alias_wrap(struct zc_daemon *d, struct zc_daemon_source *s)
{
    static const struct zc_layer_ops ops = {.name = "alias",
                                            .size = sizeof(struct alias_layer),
                                            .req_size = sizeof(struct alias_req),
                                            .wants = alias_wants,
                                            .done = alias_done};
    struct alias_layer *a = zc_layer_new(&ops, s->be, s->net);
    if (!a)
        return -ENOMEM;
    a->d = d;
    a->source = s;
    s->be = &a->layer.be;
    return 0;
}
