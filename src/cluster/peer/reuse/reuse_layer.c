/* SPDX-License-Identifier: Apache-2.0 */
/* The backend layer for the reuse of cached content. It diverts GETs to equivalent names, records
 * renames and copies, and learns from listings whether the source has strong checksums. */
#include "cluster/peer/reuse/reuse_priv.h"

#include "base/text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static struct reuse_layer *layer_of(struct zc_layer *layer)
{
    return zc_container_of(layer, struct reuse_layer, layer);
}

static struct reuse_req *req_of(struct zc_layer_req *base)
{
    return zc_container_of(base, struct reuse_req, base);
}

/* ------------------------------------------------------------------ renames and copies */

static struct reuse_record record_of(enum reuse_kind kind, const struct zc_reuse_source *s,
                                     const struct zc_fetch_file *key,
                                     const struct zc_fetch_file *value)
{
    return (struct reuse_record){reuse_key(kind, s->identity, key), {value->path, value->version}};
}

static bool is_resident(const struct zc_reuse_source *s, const struct zc_fetch_file *file)
{
    return zc_cache_has_some(s->reuse->table.cache,
                             zc_objid_of(s->identity, file->path, file->version, file->size));
}

/* Records the rename of one version. This node renames its cached data, so it needs a record only
 * if other nodes or a checksum record may still use the old name. */
static void record_rename(const struct zc_reuse_source *s, const struct zc_fetch_file *from,
                          const struct zc_fetch_file *to)
{
    const struct reuse_record origin = record_of(REUSE_ORIGIN, s, to, from);
    const struct reuse_record successor = record_of(REUSE_SUCCESSOR, s, from, to);
    if (s->peer)
        reuse_publish(s, &origin);
    if ((s->peer || reuse_expects_checksum(s->reuse, s->identity, to->size)) &&
        (is_resident(s, from) || is_resident(s, to)))
        reuse_table_put(&s->reuse->table, &successor);
}

/* Returns true if a rename may have copied another version than it asked for. A copy of a single-part
 * object gets another ETag under SSE-KMS, but also if the source was replaced and the store has not
 * enforced the precondition. */
static bool copy_is_doubtful(const struct zc_layer *layer, const char *was, const char *now)
{
    return layer->be.traits.flat && !layer->be.traits.atomic_copies && strcmp(was, now) != 0 &&
           !strchr(was, '-') && !strchr(now, '-');
}

static void record_file(const struct reuse_layer *x, const struct zc_req *req)
{
    const struct zc_reuse_source *s = &x->source;
    const struct zc_attr *now = &req->result.attr;
    if (!req->result.same || !req->version || !now->version || !now->version[0] || now->size == 0 ||
        copy_is_doubtful(&x->layer, req->version, now->version))
        return;
    struct zc_fetch_file from = {req->path, req->version, now->size};
    struct zc_fetch_file to = {req->path, now->version, now->size};
    if (req->op == ZC_OP_RENAME) {
        to.path = req->to;
        record_rename(s, &from, &to);
        return;
    }
    if (now->size < REUSE_LARGE)
        return;
    from.path = req->source;
    const struct reuse_record origin = record_of(REUSE_ORIGIN, s, &to, &from);
    reuse_table_put(&s->reuse->table, &origin);
    if (s->peer)
        reuse_publish(s, &origin);
}

/* One file of a directory rename. It owns its strings, because it may outlive its source. */
struct renamed_file {
    struct zc_job job;
    struct zc_reuse_source source;
    struct zc_fetch_file from, to;
    char texts[];
};

static void renamed_file_run(struct zc_job *job, bool ending)
{
    struct renamed_file *f = zc_container_of(job, struct renamed_file, job);
    if (!ending)
        record_rename(&f->source, &f->from, &f->to);
    if (f->source.peer)
        f->source.peer->stats.reuse_pending--;
    free(f);
}

/* Copies a string to *at, advances *at past it, and returns the copy. */
static const char *text_append(char **at, const char *text)
{
    const char *copy = *at;
    *at = mempcpy(*at, text, strlen(text) + 1);
    return copy;
}

/* The rename calls this under a lock, so a worker makes the records. */
static void layer_copied(struct zc_copied *copied, const char *path, const char *was,
                         const struct zc_attr *now)
{
    struct reuse_req *r = zc_container_of(copied, struct reuse_req, copied);
    const struct zc_req *outer = r->base.outer;
    if (outer->copied)
        outer->copied->fn(outer->copied, path, was, now);
    zc_autofree char *to = zc_text_format("%s%s", outer->to, path + strlen(outer->path));
    if (!to || !now->version[0] || now->size == 0 ||
        copy_is_doubtful(r->base.layer, was, now->version))
        return;
    const char *const texts[] = {r->source->identity, path, was, to, now->version};
    size_t size = sizeof(struct renamed_file);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(texts); i++)
        size += strlen(texts[i]) + 1;
    struct renamed_file *f = calloc(1, size);
    if (!f)
        return;
    char *at = f->texts;
    f->job.run = renamed_file_run;
    f->source = *r->source;
    f->source.identity = text_append(&at, r->source->identity);
    f->from.path = text_append(&at, path);
    f->from.version = text_append(&at, was);
    f->to.path = text_append(&at, to);
    f->to.version = text_append(&at, now->version);
    f->from.size = f->to.size = now->size;
    if (f->source.peer)
        f->source.peer->stats.reuse_pending++;
    if (!reuse_post(f->source.reuse, &f->job))
        renamed_file_run(&f->job, true);
}

/* ------------------------------------------------------------------ listings */

/* Notifies all nodes, once per ring, that the source has checksums. A node may download files that
 * it has never listed in the store. */
static void announce_checksums(struct reuse_layer *x)
{
    const struct zc_reuse_source *s = &x->source;
    uint64_t ring = (s->peer ? zc_cluster_digest(s->peer->cfg.cluster) : 0) | 1;
    zc_autobuf struct zc_buf storage = {0};
    struct reuse_record known;
    char text[24];
    snprintf(text, sizeof(text), "%" PRIx64, ring);
    const struct reuse_record record = {reuse_path_key(REUSE_HAS_CHECKSUMS, s->identity, ""),
                                        {text}};
    bool announced = atomic_exchange(&x->announced_ring, ring) == ring;
    if (!reuse_table_get(&s->reuse->table, record.key, &storage, &known) ||
        (!announced && strcmp(known.texts[0], text) != 0))
        reuse_broadcast(s, &record);
}

/* ------------------------------------------------------------------ the layer */

static bool layer_wants(struct zc_layer *layer, const struct zc_req *req)
{
    switch (req->op) {
    case ZC_OP_GET:
        return req->size >= REUSE_LARGE || reuse_lookup_pays(&layer_of(layer)->source, req);
    case ZC_OP_LIST:
    case ZC_OP_RENAME:
    case ZC_OP_COPY:
        return true;
    default:
        return false;
    }
}

static void layer_begin(struct zc_layer_req *base)
{
    struct reuse_req *r = req_of(base);
    r->source = &layer_of(base->layer)->source;
    r->unfinished = 1;
    r->copied.fn = layer_copied;
    if (base->in.op == ZC_OP_RENAME && base->in.kind == ZC_KIND_DIR)
        base->in.copied = &r->copied;
    if (base->in.op == ZC_OP_GET && reuse_lookup_pays(r->source, &base->in))
        reuse_lookup(r, reuse_read);
    else
        zc_backend_submit(base->layer->inner, &base->in);
}

static void layer_got(struct reuse_req *r, int err)
{
    r->err = err;
    if (r->search)
        reuse_lookup_resume(r, err == 0 ? r->base.in.result.text : NULL);
    /* This node may have learned during the download that the source has checksums. */
    if (err == 0 && !r->lookup &&
        reuse_expects_checksum(r->source->reuse, r->source->identity, r->base.in.size))
        reuse_lookup(r, reuse_finish);
    else
        reuse_finish(r);
}

static void layer_succeeded(struct reuse_layer *x, const struct zc_req *req)
{
    if (req->op == ZC_OP_LIST) {
        if (req->result.has_checksums)
            announce_checksums(x);
        return;
    }
    if (req->kind == ZC_KIND_FILE)
        record_file(x, req);
    if (req->op == ZC_OP_RENAME && x->source.peer)
        reuse_note_rename(x->source.reuse, x->source.identity, req->path, req->to);
}

static void layer_done(struct zc_layer_req *base, int err)
{
    if (base->in.op == ZC_OP_GET) {
        layer_got(req_of(base), err);
        return;
    }
    if (err == 0)
        layer_succeeded(layer_of(base->layer), &base->in);
    zc_layer_end(base, err);
}

static void layer_free(struct zc_layer *layer)
{
    for (unsigned i = 0; i < REUSE_LOOKUPS; i++)
        reuse_lookup_unref(layer_of(layer)->lookups[i]);
}

int zc_reuse_wrap(const struct zc_reuse_source *source, struct zc_backend **be)
{
    static const struct zc_layer_ops ops = {.name = "reuse",
                                            .size = sizeof(struct reuse_layer),
                                            .req_size = sizeof(struct reuse_req),
                                            .wants = layer_wants,
                                            .begin = layer_begin,
                                            .done = layer_done,
                                            .free = layer_free};
    struct reuse_layer *x = zc_layer_new(&ops, *be, NULL);
    if (!x)
        return -ENOMEM;
    x->source = *source;
    *be = &x->layer.be;
    return 0;
}
