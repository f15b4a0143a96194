/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The owners of files, for `zcache locate`. The answer is the ring's owner even while another node
 * holds the data, because warming and pulls move it to the owner (docs/design/locality.md).
 */
#include "daemon/control/locate.h"

#include "cluster/membership/cluster.h"
#include "daemon/cluster.h"
#include "fs/vfs/identify.h"

#include <errno.h>
#include <string.h>

struct locate {
    struct zc_daemon *d;
    json_t *nodes;   /* the nodes that the response refers to */
    json_t *indices; /* node ID -> index in `nodes` */
};

/* Returns a new reference to the node's index in the response, or NULL if memory is exhausted. */
static json_t *locate_node(struct locate *l, const struct zc_cluster_node *node)
{
    char id[ZC_DIGEST_HEX + 1];
    zc_digest_hex(id, zc_digest_load(node->id));
    if (!json_object_get(l->indices, id)) {
        json_int_t index = (json_int_t)json_array_size(l->nodes);
        json_t *entry = json_pack("{s:s s:o}", "id", id, "name", zc_json_string(node->name));
        if (json_array_append_new(l->nodes, entry) < 0 ||
            json_object_set_new(l->indices, id, json_integer(index)) < 0)
            return NULL;
    }
    return json_incref(json_object_get(l->indices, id));
}

static json_t *locate_self(struct locate *l)
{
    struct zc_cluster_node self;
    if (!l->d->cluster)
        return json_null();
    zc_cluster_self(l->d->cluster, &self);
    return locate_node(l, &self);
}

static json_t *locate_owner(struct locate *l, const struct zc_vfs_identity *file)
{
    struct zc_cluster_node owner;
    if (!l->d->cluster || file->size > zc_daemon_part(l->d).piece ||
        zc_cluster_rank(l->d->cluster, zc_cluster_key(file->id.id, 0), &owner, 1) == 0)
        return json_null();
    return locate_node(l, &owner);
}

/* Returns the message for an error that concerns only one path, or NULL for any other error. */
static const char *locate_path_error(int err)
{
    switch (-err) {
    case EXDEV:
        return "the link's target is outside the mount";
    case EACCES:
    case EINVAL:
    case EISDIR:
    case ELOOP:
    case ENAMETOOLONG:
    case ENOENT:
    case ENOTDIR:
    case ESTALE:
        return strerror(-err);
    default:
        return NULL;
    }
}

/* Returns a path's element of "owners". A failure of the store returns NULL and ends the request,
 * because each further path would wait for the same timeout. */
static json_t *locate_path(struct locate *l, const char *path, struct zc_error *err)
{
    struct zc_vfs_identity file;
    int r = zc_vfs_identify_path(l->d->vfs, path, &file);
    if (r == 0)
        return locate_owner(l, &file);
    if (r == -EBUSY)
        return json_null();
    const char *message = locate_path_error(r);
    if (message)
        return json_pack("{s:s}", "error", message);
    zc_error_set(err, r, "cannot look up '%.200s': %s; 'zcache status' shows the store's health",
                 path, strerror(-r));
    return NULL;
}

json_t *zc_daemon_locate(struct zc_daemon *d, const struct zc_ctl_body *req, struct zc_error *err)
{
    json_auto_t *nodes = json_array(), *indices = json_object(), *owners = json_array();
    struct locate l = {.d = d, .nodes = nodes, .indices = indices};
    for (size_t i = 0; i < req->n; i++) {
        if (zc_ctl_check_client(req, err) < 0 ||
            json_array_append_new(owners, locate_path(&l, req->paths[i], err)) < 0)
            return NULL;
    }
    return json_pack("{s:o s:O s:O}", "self", locate_self(&l), "nodes", nodes, "owners", owners);
}
