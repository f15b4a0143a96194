/* SPDX-License-Identifier: Apache-2.0 */
/* The recorder of attributes. It lies below the wrapper that notifies the cluster, so a record
 * travels in the notice of its write. */
#include "backend/attrs/recorder.h"

#include "backend/layers/layer.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

struct recorder {
    struct zc_layer layer;
    struct zc_attrs *table;
    bool all_times;
};

struct recorder_req {
    struct zc_layer_req base;
    struct zc_copied copied, *copied_above; /* copied_above: the caller's hook, or NULL */
    struct zc_buf old_keys;                 /* of the records that a directory rename has copied */
};

static const struct zc_attr recorder_no_file = {.version = ""};

static struct zc_attrs_value recorder_find(const struct recorder *rec, const char *path,
                                           const char *version)
{
    return zc_attrs_find(rec->table, zc_attrs_key("", path), &(struct zc_attr){.version = version});
}

static void recorder_set(const struct recorder *rec, uint64_t key, const struct zc_attr *stored,
                         struct zc_attrs_value value)
{
    char text[ZC_ATTRS_TEXT];
    if (stored->version && zc_attrs_set(rec->table, key, stored, value, text))
        zc_attrs_announce(rec->table, (struct zc_attrs_notice){.record = text});
}

static void recorder_clear(const struct recorder *rec, uint64_t key)
{
    recorder_set(rec, key, &recorder_no_file, (struct zc_attrs_value){0});
}

/* Records a written file. Without a mode of its own, it is executable if its original was. */
static void recorder_written(const struct recorder *rec, const struct zc_req *in,
                             const struct zc_attr *stored)
{
    const char *original = in->op == ZC_OP_COPY ? in->source : in->path;
    const struct zc_attrs_value known = recorder_find(rec, original, in->version);
    unsigned was = known.flags & ZC_ATTRS_EXECUTABLE;
    bool inherits = in->op == ZC_OP_COPY || in->op == ZC_OP_SET || in->keep != ZC_KEEP_NONE;
    struct zc_attrs_value value = {.mtime_ns =
                                       in->shown_mtime_ns ? in->shown_mtime_ns : stored->mtime_ns};
    if (in->set.mode_set ? in->set.mode & 0111 : inherits && was)
        value.flags |= ZC_ATTRS_EXECUTABLE;
    if (in->set.mode_set)
        value.mode = S_IFREG | (in->set.mode & 0777);
    else if (inherits)
        value.mode = known.mode;
    /* A gateway's upload has no shown time: its clients expect Last-Modified to be the store's. */
    if (in->set.mtime_set && (in->shown_mtime_ns || !in->set.mtime_ns || in->op == ZC_OP_SET)) {
        value.flags |= ZC_ATTRS_TIME | ZC_ATTRS_TIME_SET;
        value.mtime_ns = in->set.mtime_ns;
    }
    if (value.mtime_ns && (value.flags || was || rec->all_times))
        value.flags |= ZC_ATTRS_TIME;
    recorder_set(rec, zc_attrs_key("", in->path), stored, value);
}

static void recorder_renamed(const struct recorder *rec, const struct zc_req *in)
{
    /* If another client had replaced the file, the copy's version may identify its record. */
    const char *version = in->result.same ? in->version : in->result.attr.version;
    recorder_set(rec, zc_attrs_key("", in->to), &in->result.attr,
                 recorder_find(rec, in->path, version));
    recorder_clear(rec, zc_attrs_key("", in->path));
}

static void recorder_copied(struct zc_copied *copied, const char *path, const char *was,
                            const struct zc_attr *now)
{
    struct recorder_req *r = zc_container_of(copied, struct recorder_req, copied);
    const struct recorder *rec = zc_container_of(r->base.layer, struct recorder, layer);
    const struct zc_req *in = &r->base.in;
    const struct zc_attrs_value value = recorder_find(rec, path, was);
    uint64_t old_key = zc_attrs_key("", path);
    recorder_set(rec, zc_attrs_key(in->to, path + strlen(in->path) + 1), now, value);
    if (value.flags)
        zc_buf_add(&r->old_keys, &old_key, sizeof(old_key));
    if (r->copied_above)
        r->copied_above->fn(r->copied_above, path, was, now);
}

static bool recorder_wants(struct zc_layer *layer, const struct zc_req *req)
{
    switch (req->op) {
    case ZC_OP_PUT:
    case ZC_OP_FINISH:
    case ZC_OP_COPY:
    case ZC_OP_SET:
    case ZC_OP_REMOVE:
        return req->kind == ZC_KIND_FILE;
    default:
        return req->op == ZC_OP_RENAME;
    }
}

static void recorder_init(struct zc_layer_req *base)
{
    struct recorder_req *r = zc_container_of(base, struct recorder_req, base);
    r->copied_above = base->in.copied;
    r->copied.fn = recorder_copied;
    if (base->in.kind == ZC_KIND_DIR)
        base->in.copied = &r->copied;
}

static void recorder_succeeded(const struct recorder *rec, const struct recorder_req *r)
{
    const struct zc_req *in = &r->base.in;
    if (in->op == ZC_OP_REMOVE)
        recorder_clear(rec, zc_attrs_key("", in->path));
    else if (in->op != ZC_OP_RENAME)
        recorder_written(rec, in, &in->result.attr);
    else if (in->kind == ZC_KIND_FILE)
        recorder_renamed(rec, in);
    for (size_t at = 0; at < r->old_keys.len; at += sizeof(uint64_t)) {
        uint64_t key;
        memcpy(&key, r->old_keys.p + at, sizeof(key));
        recorder_clear(rec, key);
    }
}

static void recorder_done(struct zc_layer_req *base, int err)
{
    struct recorder_req *r = zc_container_of(base, struct recorder_req, base);
    const struct recorder *rec = zc_container_of(base->layer, struct recorder, layer);
    if (err == 0)
        recorder_succeeded(rec, r);
    else if (zc_req_was_declined(&base->in, err))
        recorder_written(rec, &base->in, &(struct zc_attr){.version = base->in.version});
    zc_buf_free(&r->old_keys);
    zc_layer_end(base, err);
}

int zc_attrs_wrap(struct zc_attrs *table, bool all_times, struct zc_backend **be)
{
    static const struct zc_layer_ops ops = {.name = "attributes",
                                            .size = sizeof(struct recorder),
                                            .req_size = sizeof(struct recorder_req),
                                            .wants = recorder_wants,
                                            .init = recorder_init,
                                            .done = recorder_done};
    struct recorder *rec = zc_layer_new(&ops, *be, NULL);
    if (!rec)
        return -ENOMEM;
    rec->table = table;
    rec->all_times = all_times;
    *be = &rec->layer.be;
    return 0;
}
