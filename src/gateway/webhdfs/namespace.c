/* SPDX-License-Identifier: Apache-2.0 */
/*
 * WebHDFS operations that change names and attributes: MKDIRS, RENAME, TRUNCATE and the SET
 * operations.
 *
 * They use the same vfs calls as applications do, but bypass the kernel. So the gateway checks
 * permissions itself, and invalidates the changed names in the kernel's cache.
 */
#include "gateway/webhdfs/webhdfs.h"

#include "base/timestamp.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <string.h>
#include <strings.h>

int webhdfs_respond_boolean(struct gateway_req *r, bool yes)
{
    return webhdfs_respond(r, json_pack("{s:b}", "boolean", yes));
}

void webhdfs_invalidate(struct gateway_req *r, uint64_t dir, const char *name, bool is_dir)
{
    zc_vfs_invalidate_dentry(r->g->cfg.vfs, dir, name, is_dir);
    if (r->g->cfg.flush_invalidations)
        r->g->cfg.flush_invalidations(r->g->cfg.user);
}

/* ---- directories ---- */

/* Splits a path into its parent, which the caller frees, and its last component. Returns -EINVAL if
 * that component is not a valid file name. */
static int change_split(const char *path, char **parent, const char **name)
{
    const char *slash = strrchr(path, '/');
    *name = slash ? slash + 1 : path;
    *parent = NULL;
    if (!**name || strcmp(*name, ".") == 0 || strcmp(*name, "..") == 0)
        return -EINVAL;
    if (strlen(*name) >= ZC_NAME_BYTES)
        return -ENAMETOOLONG;
    *parent = strndup(path, slash ? (size_t)(slash - path) : 0);
    return *parent ? 0 : -ENOMEM;
}

static int change_make(struct gateway_req *r, const struct zc_node *dir, const char *name,
                       uint32_t mode, struct zc_node *out)
{
    struct gateway_call c = GATEWAY_CALL;
    if (!gateway_key_may(r->user, dir, W_OK | X_OK))
        return -EACCES;
    zc_vfs_mkdir(r->g->cfg.vfs, dir->id, name, mode, gateway_call_found, &c);
    int e = gateway_call_wait(&c);
    if (e == -EEXIST) /* Another client created it concurrently. */
        return gateway_lookup(r, dir->id, name, true, out);
    if (e < 0)
        return e;
    webhdfs_invalidate(r, dir->id, name, true);
    *out = c.node;
    return gateway_inode_adopt(r, out->id);
}

int webhdfs_make_directories(struct gateway_req *r, const char *path, uint32_t mode,
                             struct zc_node *out)
{
    struct zc_node dir;
    zc_autofree char *parent = NULL;
    const char *name;
    int e = gateway_resolve(r, r->bucket, path, out);
    if (e == -ENOENT) {
        e = change_split(path, &parent, &name);
        if (e == 0)
            e = webhdfs_make_directories(r, parent, mode, &dir);
        if (e == 0)
            e = change_make(r, &dir, name, mode, out);
    }
    return e == 0 && out->kind != ZC_KIND_DIR ? -ENOTDIR : e;
}

int webhdfs_parent(struct gateway_req *r, const char *path, bool create_parents,
                   struct zc_node *dir, const char **name)
{
    zc_autofree char *parent = NULL;
    int e = change_split(path, &parent, name);
    if (e == 0)
        e = create_parents ? webhdfs_make_directories(r, parent, 0755, dir)
                           : gateway_resolve(r, r->bucket, parent, dir);
    if (e < 0)
        return e;
    if (dir->kind != ZC_KIND_DIR)
        return -ENOTDIR;
    return gateway_key_may(r->user, dir, W_OK | X_OK) ? 0 : -EACCES;
}

int webhdfs_mode(struct gateway_req *r, uint32_t fallback, uint32_t *mode)
{
    const char *text = gateway_target_get(&r->target, "permission");
    char *end;
    *mode = fallback;
    if (!text || !*text || strcmp(text, "null") == 0)
        return 0;
    *mode = (uint32_t)strtoul(text, &end, 8);
    return *end || *text < '0' || *text > '7' || *mode > 01777 ? -EINVAL : 0;
}

int webhdfs_mkdirs(struct gateway_req *r)
{
    struct zc_node node;
    uint32_t mode;
    int e = webhdfs_mode(r, 0755, &mode);
    if (e == 0)
        e = webhdfs_make_directories(r, r->key, mode, &node);
    if (e == 0)
        return webhdfs_respond_boolean(r, true);
    return e == -ENOTDIR ? -EEXIST : e;
}

/* ---- RENAME ---- */

struct change_rename {
    char *to; /* The destination, relative to the mount. Owned by this struct. */
    /* The request has `renameoptions` (Hadoop's newer rename), so failures are exceptions. The
     * original rename responds with "false" instead. */
    bool options;
    bool replaces;
};

/* Handles an existing destination. The original rename moves the source into an existing directory,
 * so c->to is extended by the source's name. */
static int rename_into(struct gateway_req *r, struct change_rename *c)
{
    struct zc_node node;
    const char *slash = strrchr(r->key, '/');
    char *to;
    int e = gateway_resolve(r, r->bucket, c->to, &node);
    if (e < 0)
        return e == -ENOENT ? 0 : e;
    if (c->options)
        return c->replaces ? 0 : -EEXIST;
    if (node.kind != ZC_KIND_DIR)
        return -EEXIST;
    if (asprintf(&to, "%s%s%s", c->to, *c->to ? "/" : "", slash ? slash + 1 : r->key) < 0)
        return -ENOMEM;
    free(c->to);
    c->to = to;
    return 0;
}

/* Checks permissions as the kernel does. A directory that moves to another parent must be writable,
 * because its ".." entry changes. */
static int rename_may(struct gateway_req *r, const struct zc_node *node, const struct zc_node *from,
                      const struct zc_node *to, const char *to_name)
{
    bool moves = node->kind == ZC_KIND_DIR && from->id != to->id;
    return moves && !gateway_key_may(r->user, node, W_OK) ? -EACCES
                                                          : gateway_may_change(r, to, to_name);
}

static int rename_names(struct gateway_req *r, const struct change_rename *c,
                        const struct zc_node *node)
{
    struct gateway_call call = GATEWAY_CALL;
    struct zc_node from, to;
    const char *name, *to_name;
    struct zc_vfs *v = r->g->cfg.vfs;
    bool is_dir = node->kind == ZC_KIND_DIR;
    int e = webhdfs_parent(r, r->key, false, &from, &name);
    if (e < 0)
        return e;
    e = gateway_key_may_remove(r->user, &from, node)
            ? webhdfs_parent(r, c->to, false, &to, &to_name)
            : -EACCES;
    if (e == 0)
        e = rename_may(r, node, &from, &to, to_name);
    if (e != 0)
        return e;
    zc_vfs_rename(v, from.id, name, to.id, to_name, !c->replaces, gateway_call_done, &call);
    e = gateway_call_wait(&call);
    zc_vfs_invalidate_dentry(v, from.id, name, is_dir);
    webhdfs_invalidate(r, to.id, to_name, is_dir);
    return e;
}

static int rename_all(struct gateway_req *r, struct change_rename *c)
{
    struct zc_node node;
    size_t n = strlen(r->key);
    int e = n ? webhdfs_find(r, 0, &node) : -EINVAL;
    if (e < 0)
        return e;
    /* Renaming a file to itself succeeds. A directory would move into itself, which fails below. */
    bool same = strcmp(r->key, c->to) == 0;
    if (same && (c->options || node.kind != ZC_KIND_DIR))
        return c->options ? -EEXIST : 0;
    e = rename_into(r, c);
    if (e < 0 || strcmp(r->key, c->to) == 0)
        return e;
    if (strncmp(c->to, r->key, n) == 0 && c->to[n] == '/')
        return -EINVAL;
    return rename_names(r, c, &node);
}

int webhdfs_rename(struct gateway_req *r)
{
    const char *to = gateway_target_get(&r->target, "destination"),
               *options = gateway_target_get(&r->target, "renameoptions");
    if (!to || *to != '/')
        return -EINVAL;
    struct change_rename c = {.to = strdup(to),
                              .options = options && *options,
                              .replaces = options && strcasestr(options, "OVERWRITE")};
    if (!c.to)
        return -ENOMEM;
    webhdfs_normalize(c.to);
    if (*c.to)
        memmove(c.to, c.to + 1, strlen(c.to));
    int e = rename_all(r, &c);
    free(c.to);
    if (!c.options && (e == 0 || e == -ENOENT || e == -EEXIST || e == -EINVAL || e == -ENOTDIR))
        return webhdfs_respond_boolean(r, e == 0);
    if (e == 0)
        zc_server_text(r->q, 200, "");
    return e;
}

/* ---- attributes ---- */

/* Sets attributes, and the file size unless `size` is NULL. */
static int change_apply(struct gateway_req *r, const struct zc_node *node, const struct zc_set *set,
                        const uint64_t *size)
{
    struct gateway_call c = GATEWAY_CALL;
    struct zc_node dir;
    const char *name;
    zc_autofree char *parent = NULL;
    zc_file_setattr(r->g->cfg.files, node->id, 0, set, size, gateway_call_found, &c);
    int e = gateway_call_wait(&c);
    if (e == 0 && change_split(r->key, &parent, &name) == 0 &&
        gateway_resolve(r, r->bucket, parent, &dir) == 0)
        webhdfs_invalidate(r, dir.id, name, node->kind == ZC_KIND_DIR);
    return e;
}

static int change_set(struct gateway_req *r, const struct zc_node *node, const struct zc_set *set)
{
    int e = change_apply(r, node, set, NULL);
    if (e == 0)
        zc_server_text(r->q, 200, "");
    return e;
}

/* Resolves the request's path, and requires the user to be its owner or root. */
static int find_owned(struct gateway_req *r, struct zc_node *node)
{
    int e = webhdfs_find(r, 0, node);
    return e < 0 || r->user->uid == 0 || r->user->uid == node->uid ? e : -EPERM;
}

int webhdfs_set_mode(struct gateway_req *r)
{
    struct zc_node node;
    struct zc_set set = {.mode_set = true};
    int e = webhdfs_mode(r, 0755, &set.mode);
    if (e == 0)
        e = find_owned(r, &node);
    return e < 0 ? e : change_set(r, &node, &set);
}

/* Converts a user or group, given by name or by number, to its ID. */
static int change_id(const char *name, bool group, uint32_t *id)
{
    char text[4096], *end;
    struct passwd p, *user = NULL;
    struct group g, *found = NULL;
    *id = (uint32_t)strtoul(name, &end, 10);
    if (!*end)
        return 0;
    if (group ? getgrnam_r(name, &g, text, sizeof(text), &found) != 0 || !found
              : getpwnam_r(name, &p, text, sizeof(text), &user) != 0 || !user)
        return -EINVAL;
    *id = group ? g.gr_gid : p.pw_uid;
    return 0;
}

int webhdfs_set_owner(struct gateway_req *r)
{
    struct zc_node node;
    const char *owner = gateway_target_get(&r->target, "owner"),
               *group = gateway_target_get(&r->target, "group");
    struct zc_set set = {.uid_set = owner && *owner, .gid_set = group && *group};
    int e = set.uid_set ? change_id(owner, false, &set.uid) : 0;
    if (e == 0 && set.gid_set)
        e = change_id(group, true, &set.gid);
    if (e == 0)
        e = find_owned(r, &node);
    if (e < 0)
        return e;
    bool member = !set.gid_set || set.gid == node.gid;
    for (int i = 0; i < r->user->n_groups; i++)
        member = member || r->user->groups[i] == set.gid;
    if (r->user->uid != 0 && ((set.uid_set && set.uid != node.uid) || !member))
        return -EPERM;
    return change_set(r, &node, &set);
}

int webhdfs_set_times(struct gateway_req *r)
{
    struct zc_node node;
    const char *text = gateway_target_get(&r->target, "modificationtime");
    char *end = NULL;
    long long ms = text && *text ? strtoll(text, &end, 10) : -1;
    if (end && *end)
        return -EINVAL;
    const struct zc_set set = {.mtime_set = ms >= 0, .mtime_ns = zc_timestamp_from_ms(ms)};
    int e = ms > INT64_MAX / ZC_NS_PER_MS ? -EINVAL : find_owned(r, &node);
    return e < 0 ? e : change_set(r, &node, &set);
}

/* TRUNCATE. The response "true" tells the client that the truncation is already complete. */
int webhdfs_truncate(struct gateway_req *r)
{
    struct zc_node node;
    const struct zc_set none = {0};
    uint64_t size;
    int e = webhdfs_number(r, "newlength", UINT64_MAX, &size);
    if (e == 0)
        e = webhdfs_find(r, W_OK, &node);
    if (e < 0)
        return e;
    if (node.kind == ZC_KIND_DIR)
        return -EISDIR;
    if (size > node.size) /* HDFS cannot extend a file */
        return -EINVAL;
    e = change_apply(r, &node, &none, &size);
    return e < 0 ? e : webhdfs_respond_boolean(r, true);
}

/* SETREPLICATION has no effect, because the store decides how many replicas it keeps. */
int webhdfs_set_replication(struct gateway_req *r)
{
    struct zc_node node;
    int e = webhdfs_find(r, 0, &node);
    return e < 0 ? e : webhdfs_respond_boolean(r, node.kind == ZC_KIND_FILE);
}
