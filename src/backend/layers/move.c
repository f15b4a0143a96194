/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The move layer, which copies files and emulates renames in stores that have none (S3). A file is
 * copied, and then its old name is removed. Other machines see the previous file at the new name,
 * then the new one, and nothing in between. If another machine has written the old name in the
 * meantime, its file stays there.
 *
 * Such a store cannot change the attributes of a file either, so SET copies the file onto itself.
 *
 * The lower layers retry each request, so an error that arrives here is final. Before the new name
 * exists, an error fails the rename. After that the rename has succeeded, and a failure to remove
 * the old name is reported through zc_req.old_names.
 */
#include "backend/layers/move.h"

#include "base/log.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define MOVE_CONNECTIONS 64U /* the default of the limit wrapper */

static struct move *move_of(struct zc_layer_req *base)
{
    return zc_container_of(base, struct move, base);
}

/* ---- a file ---- */

static void file_removed(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    const struct zc_req *in = &m->base.in;
    if (err < 0 && err != -ESTALE && err != -ENOENT) {
        zc_warn("%s/%s was renamed, but its old name could not be removed: %s",
                m->base.layer->be.url, in->path, m->why.text);
        if (in->old_names)
            in->old_names->fn(in->old_names, in->path, m->same && in->version ? in->version : "");
    }
    move_end(m, 0);
}

static void file_remove(struct move *m)
{
    const struct zc_req req = {
        .op = ZC_OP_REMOVE, .path = m->base.in.path, .version = m->version[0] ? m->version : NULL};
    move_submit(m, &req, file_removed, m);
}

static void file_looked_again(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    if (err == -ENOENT || (err == 0 && strcmp(req->result.text, m->version) != 0))
        move_end(m, 0);
    else
        file_remove(m);
}

static void file_moved(void *arg)
{
    struct move *m = arg;
    const struct zc_req look = {.op = ZC_OP_LOOK, .path = m->base.in.path};
    if (m->copy.err)
        move_submit(m, &look, file_looked_again, m);
    else
        file_remove(m);
}

static void file_copied(struct move_copy *c, int err)
{
    struct move *m = c->m;
    struct zc_moved *moved = m->base.in.moved;
    if (err < 0 || m->base.in.op != ZC_OP_RENAME)
        move_end(m, err == -EPERM && m->base.in.op == ZC_OP_RENAME ? -EXDEV : err);
    else if (moved)
        moved->fn(moved, file_moved, m);
    else
        file_moved(m);
}

static void file_looked(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    const struct zc_req *in = &m->base.in;
    const struct zc_result *is = &req->result;
    bool copies = in->op == ZC_OP_COPY;
    if (err < 0) {
        move_end(m, err);
        return;
    }
    m->same = is->same || (in->version && strcmp(is->attr.version, in->version) == 0);
    if (in->op != ZC_OP_RENAME && !m->same) {
        move_end(m, -ESTALE);
        return;
    }
    strcpy(m->version, is->text ? is->text : is->attr.version);
    snprintf(m->class, sizeof(m->class), "%s", is->class ? is->class : "");
    m->copy = (struct move_copy){.m = m,
                                 .from = copies ? in->source : in->path,
                                 .to = in->op == ZC_OP_RENAME ? in->to : in->path,
                                 .version = m->version,
                                 .class = m->class,
                                 .attr = is->attr,
                                 .no_replace = in->no_replace,
                                 .in_place = in->op == ZC_OP_SET ? &in->set : NULL,
                                 .done = file_copied};
    snprintf(m->copy.mark, sizeof(m->copy.mark), "%s", is->mark ? is->mark : "");
    move_copy(&m->copy);
}

/* ---- the layer ---- */

static bool move_wants(struct zc_layer *layer, const struct zc_req *req)
{
    bool exclusive_mkdir = req->op == ZC_OP_MKDIR && req->version && !req->version[0];
    bool sets_file = req->op == ZC_OP_SET && req->kind == ZC_KIND_FILE && req->version;
    return req->op == ZC_OP_COPY ||
           ((req->op == ZC_OP_RENAME || exclusive_mkdir || sets_file) && layer->inner->traits.flat);
}

static void move_init(struct zc_layer_req *base)
{
    struct move *m = move_of(base);
    zc_list_init(&m->subs);
    zc_list_init(&m->link);
    m->copy.attr = (struct zc_attr){.kind = base->in.kind,
                                    .mode = ZC_ID_UNSET,
                                    .uid = ZC_ID_UNSET,
                                    .gid = ZC_ID_UNSET,
                                    .version = ""};
}

static void move_begin(struct zc_layer_req *base)
{
    struct move *m = move_of(base);
    const struct zc_req *in = &base->in;
    const struct zc_req look = {.op = ZC_OP_LOOK,
                                .path = in->op == ZC_OP_COPY ? in->source : in->path,
                                .version = in->version};
    if (in->op == ZC_OP_MKDIR)
        move_mkdir(m);
    else if (in->op == ZC_OP_RENAME && in->kind == ZC_KIND_DIR)
        move_tree(m);
    else
        move_submit(m, &look, file_looked, m);
}

static void move_cancel(struct zc_layer_req *base)
{
    struct move *m = move_of(base);
    pthread_mutex_lock(move_lock(m));
    zc_list_each (struct move_sub, sub, &m->subs, link)
        zc_backend_cancel(base->layer->inner, &sub->req);
    pthread_mutex_unlock(move_lock(m));
}

static const struct zc_layer_ops move_ops = {
    .name = "move",
    .size = sizeof(struct move_layer),
    .req_size = sizeof(struct move),
    .wants = move_wants,
    .init = move_init,
    .begin = move_begin,
    .cancel = move_cancel,
};

int zc_move_new(struct zc_backend *inner, struct zc_net *net, const struct zc_move_config *cfg,
                struct zc_backend **out)
{
    struct move_layer *l = zc_layer_new(&move_ops, inner, net);
    if (!l)
        return -ENOMEM;
    l->connections = cfg->connections ? cfg->connections : MOVE_CONNECTIONS;
    l->window = cfg->window;
    l->memory_target = cfg->memory_target;
    zc_list_init(&l->renames);
    *out = &l->layer.be;
    return 0;
}

void zc_move_each_rename(struct zc_backend *be,
                         void (*fn)(void *user, const struct zc_move_progress *), void *user)
{
    struct zc_layer *layer = zc_container_of(be, struct zc_layer, be);
    while (layer->ops != &move_ops)
        layer = zc_container_of(layer->inner, struct zc_layer, be);
    struct move_layer *l = zc_container_of(layer, struct move_layer, layer);
    pthread_mutex_lock(&layer->lock);
    zc_list_each (const struct move, m, &l->renames, link)
        fn(user, &m->progress);
    pthread_mutex_unlock(&layer->lock);
}
