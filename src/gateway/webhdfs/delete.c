/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The WebHDFS operation DELETE.
 *
 * A tree is removed entry by entry, even from HDFS, because the user's permissions, staged files
 * and open files apply to each entry. Every removal costs round trips to the store, and Hadoop's
 * client waits only a minute, so removals run concurrently: a file's as an asynchronous call, and
 * a subdirectory's on its own thread.
 *
 * Each concurrent removal needs one of the request's permits. Without a permit, the thread that
 * found the entry removes it itself. No thread thus waits for a permit, and a tree of any shape
 * puts a bounded number of requests before those of the source's other users.
 *
 * Unlike the deletion in HDFS, this one is not atomic. It therefore makes a single pass, and starts
 * no removal after its client has left, because the next job may already be writing into the tree.
 */
#include "gateway/webhdfs/webhdfs.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <strings.h>

#define DELETE_AT_ONCE 64U /* The smallest default of --max-connections. */

/* The state that the threads of one request share. */
struct deletion {
    struct gateway_req *r;
    int socket; /* The client's connection. */
    bool recursive;
    atomic_uint permits;
    atomic_int error; /* The error of any removal, which stops all threads. */
};

/* The concurrent removal of one directory entry. */
struct removal {
    struct deletion *deletion; /* NULL if no removal is pending. */
    const struct zc_node *dir;
    char name[ZC_NAME_BYTES];
    struct zc_node node;
    pthread_t thread; /* Only for a directory. */
    struct gateway_call call;
};

static int delete_entry(struct deletion *deletion, const struct zc_node *dir, const char *name,
                        const struct zc_node *node);

/* Returns the error that stops the deletion, or 0. */
static int delete_check(struct deletion *deletion)
{
    struct pollfd client = {.fd = deletion->socket, .events = POLLRDHUP};
    if (!deletion->error && poll(&client, 1, 0) > 0)
        deletion->error = -ECANCELED;
    return deletion->error;
}

static bool delete_take_permit(struct deletion *deletion)
{
    unsigned left = deletion->permits;
    while (left && !atomic_compare_exchange_weak(&deletion->permits, &left, left - 1)) {
    }
    return left > 0;
}

/* Waits for a call of zc_vfs_remove. An entry that another client removed first is no error. */
static int delete_wait(struct gateway_req *r, struct gateway_call *call, const struct zc_node *dir,
                       const char *name, bool is_dir)
{
    int e = gateway_call_wait(call);
    if (e == 0)
        zc_vfs_invalidate_dentry(r->g->cfg.vfs, dir->id, name, is_dir);
    return e == -ENOENT ? 0 : e;
}

static void removal_done(void *user, int err)
{
    struct removal *one = user;
    if (err < 0 && err != -ENOENT)
        one->deletion->error = err;
    one->deletion->permits++;
    gateway_call_end(&one->call, err);
}

static void *removal_main(void *user)
{
    struct removal *one = user;
    removal_done(one, delete_entry(one->deletion, one->dir, one->name, &one->node));
    return NULL;
}

/* Starts to remove the current entry of `d`. Returns false if the caller must use delete_entry. */
static bool removal_begin(struct removal *one, struct deletion *deletion, const struct zc_node *dir,
                          const struct gateway_dir *d)
{
    struct gateway_req *r = deletion->r;
    if (!gateway_key_may_remove(r->user, dir, &d->node) || !delete_take_permit(deletion))
        return false;
    *one =
        (struct removal){.deletion = deletion, .dir = dir, .node = d->node, .call = GATEWAY_CALL};
    strcpy(one->name, d->name);
    if (d->node.kind != ZC_KIND_DIR) {
        zc_vfs_remove(r->g->cfg.vfs, dir->id, one->name, d->node.kind, removal_done, one);
    } else if (zc_thread_start(&one->thread, removal_main, one) < 0) {
        deletion->permits++;
        one->deletion = NULL;
        return false;
    }
    return true;
}

/* Waits for a removal, if one is pending, and returns its error. */
static int removal_end(struct removal *one)
{
    int e;
    if (!one->deletion)
        return 0;
    if (one->node.kind == ZC_KIND_DIR) {
        pthread_join(one->thread, NULL);
        e = one->call.err;
    } else {
        e = delete_wait(one->deletion->r, &one->call, one->dir, one->name, false);
    }
    one->deletion = NULL;
    return e;
}

/* Removes everything in a directory. After an error, only the pending removals are finished. */
static int delete_children(struct deletion *deletion, const struct zc_node *dir)
{
    struct gateway_dir d;
    zc_autofree struct removal *pending = calloc(DELETE_AT_ONCE, sizeof(*pending));
    int e = pending ? gateway_opendir(deletion->r, dir, &d) : -ENOMEM;
    if (e < 0)
        return e == -ENOENT ? 0 : e;
    for (unsigned n = 0; e == 0 && (e = gateway_readdir(&d)) == 1; n++) {
        struct removal *one = &pending[n % DELETE_AT_ONCE];
        e = removal_end(one);
        if (e == 0)
            e = delete_check(deletion);
        if (e == 0 && !removal_begin(one, deletion, dir, &d))
            e = delete_entry(deletion, dir, d.name, &d.node);
    }
    if (e < 0)
        deletion->error = e;
    for (unsigned i = 0; i < DELETE_AT_ONCE; i++) {
        int failed = removal_end(&pending[i]);
        e = e < 0 ? e : failed;
    }
    /* The removals hold no references to their inodes, so the directory stays open until here. */
    gateway_closedir(deletion->r->g, &d, false);
    return e < 0 ? e : delete_check(deletion);
}

static int delete_entry(struct deletion *deletion, const struct zc_node *dir, const char *name,
                        const struct zc_node *node)
{
    struct gateway_req *r = deletion->r;
    struct gateway_call call = GATEWAY_CALL;
    bool is_dir = node->kind == ZC_KIND_DIR;
    if (!gateway_key_may_remove(r->user, dir, node))
        return -EACCES;
    int e = is_dir && deletion->recursive ? delete_children(deletion, node) : 0;
    /* A directory that the user may not list can still be removed if it is empty. */
    bool unlistable = e == -EACCES;
    if (e == 0 || unlistable) {
        zc_vfs_remove(r->g->cfg.vfs, dir->id, name, node->kind, gateway_call_done, &call);
        e = delete_wait(r, &call, dir, name, is_dir);
    }
    if (unlistable && e < 0)
        return -EACCES;
    return is_dir && e == -EEXIST ? -ENOTEMPTY : e;
}

static int delete_ignore_scope(void *user, const struct zc_vfs_scope *scope)
{
    return 0;
}

/* Expires the cached listings of a tree, which may lack the files of other clients. */
static int delete_expire_listings(struct zc_vfs *vfs, const struct zc_node *tree)
{
    zc_autofree char *path = zc_vfs_path(vfs, tree->id);
    const char *paths[] = {path};
    int e =
        path ? zc_vfs_expire_paths(vfs, paths, 1, false, NULL, delete_ignore_scope, NULL, NULL) : 0;
    return e == -ENOENT ? 0 : e;
}

/* Handles DELETE of the root. As in HDFS, neither the root nor its content is removed. */
static int delete_root(struct gateway_req *r, const struct zc_node *root, bool all)
{
    struct gateway_dir d;
    int e = all ? 0 : gateway_opendir(r, root, &d);
    if (e == 0 && !all) {
        e = gateway_readdir(&d);
        gateway_closedir(r->g, &d, false);
    }
    if (e < 0)
        return e;
    return e == 1 ? -ENOTEMPTY : webhdfs_respond_boolean(r, false);
}

int webhdfs_delete(struct gateway_req *r)
{
    struct zc_node dir, node;
    const char *name, *recursive = gateway_target_get(&r->target, "recursive");
    bool all = recursive && strcasecmp(recursive, "true") == 0;
    int e = webhdfs_find(r, 0, &node);
    if (e == -ENOENT)
        return webhdfs_respond_boolean(r, false);
    if (e == 0 && !*r->key)
        return delete_root(r, &node, all);
    if (e == 0)
        e = webhdfs_parent(r, r->key, false, &dir, &name);
    if (e == 0 && all && node.kind == ZC_KIND_DIR)
        e = delete_expire_listings(r->g->cfg.vfs, &node);
    if (e < 0)
        return e;
    struct deletion deletion = {
        .r = r, .socket = zc_server_socket(r->q), .recursive = all, .permits = DELETE_AT_ONCE};
    e = delete_entry(&deletion, &dir, name, &node);
    webhdfs_invalidate(r, dir.id, name, node.kind == ZC_KIND_DIR);
    return e < 0 ? e : webhdfs_respond_boolean(r, true);
}
