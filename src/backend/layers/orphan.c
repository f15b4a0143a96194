/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The orphan layer keeps the write of a caller that is gone from destroying a newer version.
 *
 * While an application waits, its close, rename or unlink applies to whichever version the store
 * has. Once it is killed, its successor may write the same names from another machine. Each further
 * attempt therefore starts with a LOOK at the files that it would move, replace or delete, and fails
 * with -EOWNERDEAD if one of them was written after the call.
 *
 * The layer sees every attempt of a call, so it also reports their progress to the caller.
 */
#include "backend/layers/layer.h"
#include "backend/layers/layers.h"

#include <errno.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

enum orphan_step { ORPHAN_SOURCE, ORPHAN_TARGET, ORPHAN_CHECKED };

struct orphan_req {
    struct zc_layer_req base;
    struct zc_requester *caller;
    enum orphan_step step;
    struct zc_req looks[ORPHAN_CHECKED]; /* `path` is NULL if the step has no file to check */
    char source_mark[ZC_MARK_BYTES];
    char target_version[ZC_VERSION_MAX + 1];
};

static struct orphan_req *orphan_req_of(struct zc_layer_req *base)
{
    return zc_container_of(base, struct orphan_req, base);
}

/* Returns the path of the file that the request moves or copies, or NULL. */
static const char *orphan_source(const struct zc_req *req)
{
    if (req->op == ZC_OP_RENAME)
        return req->path;
    return req->op == ZC_OP_COPY || req->op == ZC_OP_BEGIN ? req->source : NULL;
}

/* Returns the path of the file that the request destroys regardless of its version, or NULL. */
static const char *orphan_target(const struct zc_req *req)
{
    if (req->kind == ZC_KIND_DIR) /* only an empty directory is replaced or deleted */
        return NULL;
    if (req->op == ZC_OP_RENAME)
        return req->to;
    return req->op == ZC_OP_COPY || req->overwrite_until_ns == INT64_MAX ? req->path : NULL;
}

static void orphan_send(struct orphan_req *r)
{
    struct zc_req *in = &r->base.in;
    if (in->op == ZC_OP_COPY || (in->op == ZC_OP_PART && in->source))
        atomic_store(&r->caller->copying, true);
    zc_backend_submit(r->base.layer->inner, in);
}

/* Sends the next LOOK, or the request itself after the last one. */
static void orphan_check(struct orphan_req *r)
{
    while (r->step < ORPHAN_CHECKED && !r->looks[r->step].path)
        r->step++;
    r->base.in.caller = NULL; /* see zc_req_needs_check */
    if (r->step == ORPHAN_CHECKED)
        orphan_send(r);
    else
        zc_backend_submit(r->base.layer->inner, &r->looks[r->step]);
}

/* Returns true if the target is the result of an earlier attempt or upload of the same writer. */
static bool orphan_wrote_target(const struct orphan_req *r, const struct zc_result *found)
{
    const struct zc_req *in = &r->base.in;
    if (in->op != ZC_OP_COPY || in->mark[0])
        return in->mark[0] && found->mark && zc_mark_same_writer(found->mark, in->mark);
    return strcmp(found->attr.version, in->version) == 0 ||
           (r->source_mark[0] && found->mark && strcmp(found->mark, r->source_mark) == 0);
}

static bool orphan_found_newer(const struct orphan_req *r, const struct zc_req *look)
{
    const struct zc_result *found = &look->result;
    if (r->step == ORPHAN_TARGET && orphan_wrote_target(r, found))
        return false;
    /* Stores with marks report whole seconds, so the version may be newer than its time says. */
    int64_t rounding = r->base.layer->inner->traits.marks ? ZC_NS_PER_S : 0, written_ns;
    return ckd_add(&written_ns, found->attr.mtime_ns, rounding - found->clock_lead_ns) ||
           written_ns > r->caller->limit_ns(r->caller, look->path, found->attr.version);
}

static void orphan_looked(struct zc_req *look, int err)
{
    struct orphan_req *r = look->user;
    struct zc_req *in = &r->base.in;
    if (err == 0 ? orphan_found_newer(r, look) : err == -ENOENT && r->caller->needs_target)
        err = zc_error_set(&look->err, -EOWNERDEAD,
                           "%s/%.300s has changed in the store since the interrupted call",
                           r->base.layer->be.url, look->path);
    /* Credentials that may write but not read detect no conflict of any other upload either. */
    bool uploads = in->op == ZC_OP_PUT || in->op == ZC_OP_FINISH;
    if (err < 0 && err != -ENOENT && !(err == -EACCES && uploads)) {
        atomic_store(&r->caller->failing, zc_error_is_retryable(err));
        zc_layer_end_as(&r->base, look, err);
        return;
    }
    if (err == 0 && r->step == ORPHAN_SOURCE && look->result.mark)
        snprintf(r->source_mark, sizeof(r->source_mark), "%s", look->result.mark);
    /* An upload can take long, so it may replace only the version that has passed the check. */
    if (uploads && err != -EACCES && !r->base.layer->inner->traits.marks)
        in->version = strcpy(r->target_version, err == 0 ? look->result.attr.version : "");
    r->step++;
    orphan_check(r);
}

/* ---- the layer ---- */

static bool orphan_wants(struct zc_layer *layer, const struct zc_req *req)
{
    return req->caller != NULL;
}

static void orphan_init(struct zc_layer_req *base)
{
    struct orphan_req *r = orphan_req_of(base);
    const struct zc_req *in = &base->in;
    const char *paths[ORPHAN_CHECKED] = {orphan_source(in), orphan_target(in)};
    r->caller = in->caller;
    for (size_t i = 0; i < ORPHAN_CHECKED; i++)
        r->looks[i] = (struct zc_req){.op = ZC_OP_LOOK,
                                      .prio = in->prio,
                                      .deadline_ns = in->deadline_ns,
                                      .stall_ns = in->stall_ns,
                                      .path = paths[i],
                                      .done = orphan_looked,
                                      .user = r};
}

static void orphan_begin(struct zc_layer_req *base)
{
    struct orphan_req *r = orphan_req_of(base);
    if (atomic_load(&r->caller->gone) && !atomic_load(&base->in.cancelled))
        orphan_check(r);
    else
        orphan_send(r);
}

static void orphan_done(struct zc_layer_req *base, int err)
{
    struct orphan_req *r = orphan_req_of(base);
    atomic_store(&r->caller->failing, zc_error_is_retryable(err));
    if (err == 0)
        atomic_store(&r->caller->progress_ns, zc_now_ns());
    if (err == -EOWNERDEAD && base->in.caller)
        orphan_check(r);
    else
        zc_layer_end(base, err);
}

static void orphan_cancel(struct zc_layer_req *base)
{
    for (size_t i = 0; i < ORPHAN_CHECKED; i++)
        zc_backend_cancel(base->layer->inner, &orphan_req_of(base)->looks[i]);
}

static const struct zc_layer_ops orphan_ops = {
    .name = "orphan",
    .size = sizeof(struct zc_layer),
    .req_size = sizeof(struct orphan_req),
    .wants = orphan_wants,
    .init = orphan_init,
    .begin = orphan_begin,
    .done = orphan_done,
    .cancel = orphan_cancel,
};

int zc_orphan_new(struct zc_backend *inner, struct zc_net *net, struct zc_backend **out)
{
    struct zc_layer *layer = zc_layer_new(&orphan_ops, inner, net);
    if (!layer)
        return -ENOMEM;
    *out = &layer->be;
    return 0;
}
