/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The backend wrapper that notifies other nodes of writes. It wraps the layer that reads from peers
 * (share.c). A failed write is announced too, without waiting, because the store may have executed
 * it anyway. A rename in S3 deletes the old keys only after the other nodes have learned the new
 * path, because their applications may still be reading the old keys.
 */
#include "backend/layers/layer.h"
#include "backend/shared_mtimes.h"
#include "cluster/peer/notice/notice.h"
#include "cluster/peer/peer_priv.h"

#include <errno.h>
#include <string.h>

struct writes {
    struct zc_layer layer;
    struct zc_peer *p;
    char *identity;
};

struct write_req {
    struct zc_layer_req base;
    struct peer_notification told;
    struct zc_moved moved, *above; /* above: the caller's hook, or NULL */
    void (*then)(void *arg);       /* the continuation of the rename */
    void *then_arg;
    struct zc_copied copied, *copied_above; /* copied_above: the caller's hook, or NULL */
    struct zc_subdirs subdirs;
    bool move_told;
    int err;
    /* Copy of the response's version, which outlives the callback. */
    char version[ZC_VERSION_MAX + 1];
    char mtime_record[ZC_MTIME_RECORD_CHARS + 1];
    /* The times of the directories that the request affects: a rename has two parents, and may move
       a directory between two names. */
    char dir_records[4][ZC_MTIME_RECORD_CHARS + 1];
    unsigned n_dir_records;
};

/* Selects the operations that change names. They are announced even if this node seems to be alone,
 * because another node may have joined without its knowledge. */
static bool writes_wants(struct zc_layer *layer, const struct zc_req *req)
{
    return req->op >= ZC_OP_WRITES && req->op != ZC_OP_BEGIN && req->op != ZC_OP_PART &&
           req->op != ZC_OP_ABORT;
}

struct write_move {
    struct peer_notification told;
    char *source, *path;
    void (*then)(void *arg);
    void *then_arg;
};

static void no_continuation(void *arg)
{
}

static void move_told(struct peer_notification *told)
{
    struct write_move *m = zc_container_of(told, struct write_move, told);
    m->then(m->then_arg);
    free(m->source);
    free(m->path);
    free(m);
}

/* Announces the new path of a renamed file or directory, at most once per request, and then
 * calls then(arg). If memory is exhausted, nothing is announced and readers on other nodes get
 * an error. */
static void write_announce_move(struct write_req *r, void (*then)(void *arg), void *arg)
{
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    struct write_move *m = r->move_told ? NULL : calloc(1, sizeof(*m));
    r->move_told = true;
    if (!m) {
        then(arg);
        return;
    }
    m->then = then;
    m->then_arg = arg;
    m->told.waits = then != no_continuation && zc_cluster_count(w->p->cfg.cluster) >= 2;
    m->source = peer_notice_move(w->identity, r->base.in.path);
    m->path = strdup(r->base.in.to);
    m->told.of[0] = (struct zc_peer_change){m->source, m->path, ZC_CHANGED_NAME};
    m->told.n = 1;
    m->told.done = move_told;
    if (m->source && m->path)
        peer_tell(w->p->tell, &m->told);
    else
        move_told(&m->told);
}

static void write_moved_above(void *arg)
{
    struct write_req *r = arg;
    write_announce_move(r, r->then, r->then_arg);
}

static void write_moved(struct zc_moved *moved, void (*then)(void *arg), void *arg)
{
    struct write_req *r = zc_container_of(moved, struct write_req, moved);
    r->then = then;
    r->then_arg = arg;
    if (r->above)
        r->above->fn(r->above, write_moved_above, r);
    else
        write_moved_above(r);
}

/* Finds the cluster's mtime for the version that a file had before its rename. */
static bool write_old_mtime(const struct writes *w, const char *path, const char *version,
                            int64_t *mtime_ns)
{
    return zc_shared_mtimes_find(w->p->mtimes, zc_shared_mtimes_key(w->identity, "", path),
                                 &(struct zc_attr){.version = version}, mtime_ns);
}

/* Returns the cluster's time of a directory, or 0. */
static int64_t write_dir_mtime(const struct writes *w, const char *path)
{
    return zc_shared_mtimes_find_dir(w->p->mtimes, zc_shared_mtimes_dir_key(w->identity, "", path));
}

/* Adds the mtime of the file that the request has written to the request's notification. Even a
 * time from the store is shared, because the time in a response can differ from that in a listing. */
static void write_share_mtime(struct write_req *r)
{
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    const struct zc_req *in = &r->base.in;
    bool renamed = in->op == ZC_OP_RENAME;
    int64_t mtime_ns = in->shown_mtime_ns ? in->shown_mtime_ns : in->result.attr.mtime_ns;
    if (renamed && in->version && in->result.same)
        write_old_mtime(w, in->path, in->version, &mtime_ns);
    uint64_t key = zc_shared_mtimes_key(w->identity, "", renamed ? in->to : in->path);
    zc_shared_mtimes_add(w->p->mtimes, key, &in->result.attr, mtime_ns, r->mtime_record);
    r->told.of[r->told.n++] =
        (struct zc_peer_change){PEER_NOTICE_MTIME, r->mtime_record, ZC_CHANGED_NAME};
}

/* Marks the notification as one that proves no change of names. Without a preceding record, nodes
 * that have no statement about the directory would give it the current time, as after a deletion. */
static void write_mark_uncertain(struct write_req *r)
{
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    zc_shared_mtimes_format_empty(zc_shared_mtimes_key(w->identity, "", r->base.in.path),
                                  r->mtime_record);
    r->told.of[r->told.n++] =
        (struct zc_peer_change){PEER_NOTICE_MTIME, r->mtime_record, ZC_CHANGED_NAME};
}

/* Adds a directory's record to the notification, and returns the buffer for its text. */
static char *write_add_dir_record(struct write_req *r)
{
    char *text = r->dir_records[r->n_dir_records++];
    r->told.of[r->told.n++] = (struct zc_peer_change){PEER_NOTICE_MTIME, text, ZC_CHANGED_NAME};
    return text;
}

static void write_date_parent(struct write_req *r, const char *path, int64_t at_ns)
{
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    zc_shared_mtimes_edit_dir(w->p->mtimes, zc_shared_mtimes_parent_key(w->identity, path), at_ns,
                              write_add_dir_record(r));
}

static void write_date_directory(struct write_req *r, const char *path, int64_t mtime_ns)
{
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    zc_shared_mtimes_set_dir(w->p->mtimes, zc_shared_mtimes_dir_key(w->identity, "", path),
                             mtime_ns, write_add_dir_record(r));
}

/* This node shows no time for a directory whose attributes no application has asked for. */
static void write_date_renamed_directory(struct write_req *r)
{
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    const struct zc_req *in = &r->base.in;
    int64_t mtime_ns = in->shown_mtime_ns ? in->shown_mtime_ns : write_dir_mtime(w, in->path);
    write_date_directory(r, in->path, 0);
    write_date_directory(r, in->to, mtime_ns);
}

/* States when the request has changed names, or that it is not known to have changed any. */
static void write_share_dir_times(struct write_req *r)
{
    const struct zc_req *in = &r->base.in;
    if (in->named_ns == ZC_NAMED_UNKNOWN)
        return;
    int64_t at_ns = r->err == 0 ? ZC_MIN(in->named_ns, zc_wall_ns()) : 0;
    write_date_parent(r, in->path, at_ns);
    if (in->op == ZC_OP_RENAME)
        write_date_parent(r, in->to, at_ns);
    if (at_ns && in->op == ZC_OP_MKDIR)
        write_date_directory(r, in->path, at_ns);
    if (at_ns && in->kind == ZC_KIND_DIR && in->op == ZC_OP_RENAME)
        write_date_renamed_directory(r);
    if (at_ns && in->kind == ZC_KIND_DIR && in->op == ZC_OP_REMOVE)
        write_date_directory(r, in->path, 0);
}

struct write_copy {
    struct peer_notification told;
    char mtime_record[ZC_MTIME_RECORD_CHARS + 1];
};

static void copy_told(struct peer_notification *told)
{
    free(zc_container_of(told, struct write_copy, told));
}

/* Lets a file keep the cluster's mtime in a renamed directory. A file without a record gets none,
 * because the records of a large data set would displace those of saves. Notifications stay in
 * order, so the rename needs to wait only for its own. */
static void write_copied(struct zc_copied *copied, const char *path, const char *was,
                         const struct zc_attr *now)
{
    struct write_req *r = zc_container_of(copied, struct write_req, copied);
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    const struct zc_req *in = &r->base.in;
    int64_t mtime_ns;
    if (r->copied_above)
        r->copied_above->fn(r->copied_above, path, was, now);
    struct write_copy *c = write_old_mtime(w, path, was, &mtime_ns) ? malloc(sizeof(*c)) : NULL;
    if (!c)
        return;
    uint64_t key = zc_shared_mtimes_key(w->identity, in->to, path + strlen(in->path) + 1);
    zc_shared_mtimes_add(w->p->mtimes, key, now, mtime_ns, c->mtime_record);
    c->told = (struct peer_notification){
        .of = {{PEER_NOTICE_MTIME, c->mtime_record, ZC_CHANGED_NAME}}, .n = 1, .done = copy_told};
    peer_tell(w->p->tell, &c->told);
}

/* Lets a subdirectory keep the cluster's mtime in a renamed directory. If it has none, the record of
 * an earlier directory at its new path is cleared. */
static void write_subdir(struct zc_subdirs *subdirs, const char *path)
{
    struct write_req *r = zc_container_of(subdirs, struct write_req, subdirs);
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    const struct zc_req *in = &r->base.in;
    int64_t mtime_ns = write_dir_mtime(w, path);
    uint64_t key = zc_shared_mtimes_dir_key(w->identity, in->to, path + strlen(in->path) + 1);
    if (mtime_ns != zc_shared_mtimes_find_dir(w->p->mtimes, key))
        zc_peer_announce_dir_time(w->p, key, mtime_ns);
}

static void writes_init(struct zc_layer_req *base)
{
    struct write_req *r = zc_container_of(base, struct write_req, base);
    r->above = base->in.moved;
    r->moved.fn = write_moved;
    r->copied_above = base->in.copied;
    r->copied.fn = write_copied;
    r->subdirs.fn = write_subdir;
    if (base->in.op == ZC_OP_RENAME)
        base->in.moved = &r->moved;
    if (base->in.op == ZC_OP_RENAME && base->in.kind == ZC_KIND_DIR) {
        base->in.copied = &r->copied;
        base->in.subdirs = &r->subdirs;
    }
}

static void write_told(struct peer_notification *told)
{
    struct write_req *r = zc_container_of(told, struct write_req, told);
    zc_layer_end(&r->base, r->err);
}

static void write_changed(struct write_req *r, const char *path, enum zc_changed what)
{
    const struct writes *w = zc_container_of(r->base.layer, struct writes, layer);
    r->told.of[r->told.n++] =
        (struct zc_peer_change){.source = w->identity, .path = path, .what = what};
}

static void writes_done(struct zc_layer_req *base, int err)
{
    struct write_req *r = zc_container_of(base, struct write_req, base);
    const struct writes *w = zc_container_of(base->layer, struct writes, layer);
    struct zc_req *in = &base->in;
    struct zc_attr *attr = &in->result.attr;
    if (in->op == ZC_OP_REMOVE && err == -EEXIST) { /* the directory is not empty, and stays */
        zc_layer_end(base, err);
        return;
    }
    r->err = err;
    if (err == 0 && attr->version) {
        strcpy(r->version, attr->version);
        attr->version = r->version;
    }
    r->told.waits =
        (err == 0 || zc_req_was_declined(in, err)) && zc_cluster_count(w->p->cfg.cluster) >= 2;
    r->told.done = write_told;
    write_share_dir_times(r);
    if (r->version[0] && attr->mtime_ns && in->kind == ZC_KIND_FILE)
        write_share_mtime(r);
    else if (in->op == ZC_OP_SET || (err < 0 && in->op != ZC_OP_RENAME))
        write_mark_uncertain(r);
    write_changed(r, in->path, ZC_CHANGED_NAME);
    if (in->op == ZC_OP_RENAME && err == 0)
        write_announce_move(r, no_continuation, NULL);
    if (in->op == ZC_OP_RENAME) {
        write_changed(r, in->to, ZC_CHANGED_NAME);
        if (in->kind == ZC_KIND_DIR) {
            write_changed(r, in->path, ZC_CHANGED_TREE);
            write_changed(r, in->to, ZC_CHANGED_TREE);
        }
    }
    peer_tell(w->p->tell, &r->told);
}

static void writes_free(struct zc_layer *layer)
{
    free(zc_container_of(layer, struct writes, layer)->identity);
}

static const struct zc_layer_ops writes_ops = {
    .name = "notices",
    .size = sizeof(struct writes),
    .req_size = sizeof(struct write_req),
    .wants = writes_wants,
    .init = writes_init,
    .done = writes_done,
    .free = writes_free,
};

int zc_peer_share(struct zc_peer *p, struct zc_backend *inner, const char *identity,
                  struct zc_backend **out)
{
    struct zc_backend *share;
    char *copy = strdup(identity);
    int r = copy ? peer_share_new(p, inner, identity, &share) : -ENOMEM;
    struct writes *w = r == 0 ? zc_layer_new(&writes_ops, share, p->net) : NULL;
    if (!w) {
        if (r == 0) /* the caller still owns `inner` */
            zc_layer_release(zc_container_of(share, struct zc_layer, be));
        free(copy);
        return -ENOMEM;
    }
    w->p = p;
    w->identity = copy;
    *out = &w->layer.be;
    return 0;
}
