/* SPDX-License-Identifier: Apache-2.0 */
/* The blocking file system calls of a client. They use the functions that the FUSE operations use.
 * Like a kernel with enough memory, they never release an inode. */
#include "doctor/client.h"

#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <string.h>

#define CALL_BYTES ((size_t)128 << 10) /* of one read or write */

/* One asynchronous call, and its results. */
struct call {
    sem_t done;
    int err;
    struct zc_node node;
    uint64_t handle;
    struct zc_dirh *dir;
    struct zc_buf *data;
    size_t len;
};

static struct call *call_begin(struct call *call)
{
    sem_init(&call->done, 0, 0);
    return call;
}

static int call_wait(struct call *call)
{
    TEMP_FAILURE_RETRY(sem_wait(&call->done));
    sem_destroy(&call->done);
    return call->err;
}

static int call_result(int r, const char *name, const char *path, struct zc_error *err)
{
    return r < 0 ? zc_error_set(err, r, "%s '%.300s': %s", name, path, strerror(-r)) : 0;
}

static void on_done(void *user, int err)
{
    struct call *call = user;
    call->err = err;
    sem_post(&call->done);
}

static void on_node(void *user, int err, const struct zc_node *node)
{
    struct call *call = user;
    if (err == 0)
        call->node = *node;
    on_done(call, err);
}

/* ---- names ---- */

/* Looks up the first `len` bytes of a path, from the directory *node, which becomes the result. */
static int walk(struct client *c, const char *path, size_t len, struct zc_node *node)
{
    zc_autofree char *copy = strndup(path, len);
    if (!copy)
        return -ENOMEM;
    for (char *rest = copy, *name; (name = strsep(&rest, "/")) && *name;) {
        struct call call = {0};
        if (node->kind != ZC_KIND_DIR)
            return -ENOTDIR;
        zc_vfs_lookup(c->daemon.vfs, node->id, name, on_node, call_begin(&call));
        int r = call_wait(&call);
        if (r < 0)
            return r;
        *node = call.node;
    }
    return 0;
}

static int resolve(struct client *c, const char *path, size_t len, struct zc_node *node)
{
    *node = (struct zc_node){.id = c->directory_inode, .kind = ZC_KIND_DIR};
    if (!node->id) {
        node->id = ZC_NODE_ROOT;
        int r = walk(c, c->directory, strlen(c->directory), node);
        if (r < 0)
            return r;
        if (node->kind != ZC_KIND_DIR)
            return -ENOTDIR;
        c->directory_inode = node->id;
    }
    return walk(c, path, len, node);
}

/* A directory entry, which may be negative. */
struct dentry {
    uint64_t parent;
    const char *name;
    uint64_t inode; /* 0 if the name does not exist */
};

enum dentry_need { DENTRY_ANY, DENTRY_EXISTING, DENTRY_NEW };

static int find(struct client *c, const char *path, enum dentry_need need, struct dentry *out)
{
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
    struct zc_node node;
    int r = resolve(c, path, (size_t)(name - path), &node);
    *out = (struct dentry){.parent = node.id, .name = name};
    if (r < 0)
        return r;
    r = walk(c, name, strlen(name), &node);
    if (r < 0)
        return r == -ENOENT && need != DENTRY_EXISTING ? 0 : r;
    out->inode = node.id;
    return need == DENTRY_NEW ? -EEXIST : 0;
}

void client_chdir(struct client *c, const char *directory)
{
    c->directory = directory;
    c->directory_inode = 0;
}

int client_stat(struct client *c, const char *path, struct zc_node *out, struct zc_error *err)
{
    return call_result(resolve(c, path, strlen(path), out), "stat", path, err);
}

static void on_directory(void *user, int err, struct zc_dirh *dir)
{
    struct call *call = user;
    call->dir = dir;
    on_done(call, err);
}

static int read_entries(struct zc_dirh *dir, struct listing *out)
{
    for (uint64_t at = 0;;) {
        char name[ZC_NAME_BYTES];
        struct zc_node node;
        struct call call = {0};
        int r = zc_vfs_readdir(dir, at, false, name, &node);
        if (r == 0)
            return 0;
        if (r == -EAGAIN) {
            zc_vfs_readdir_wait(dir, at, on_done, call_begin(&call));
            r = call_wait(&call);
        } else if (r > 0) {
            at++;
            if (*name)
                r = listing_add(out, "", name,
                                &(struct zc_attr){.kind = node.kind, .size = node.size});
        }
        if (r < 0)
            return r;
    }
}

int client_readdir(struct client *c, const char *path, struct listing *out, struct zc_error *err)
{
    struct zc_node node;
    struct call call = {0};
    int r = resolve(c, path, strlen(path), &node);
    if (r == 0) {
        zc_vfs_opendir(c->daemon.vfs, node.id, on_directory, call_begin(&call));
        r = call_wait(&call);
    }
    if (r == 0) {
        r = read_entries(call.dir, out);
        zc_vfs_closedir(call.dir);
    }
    return call_result(r, "readdir", path, err);
}

int client_mkdir(struct client *c, const char *path, struct zc_error *err)
{
    struct dentry e;
    struct call call = {0};
    int r = find(c, path, DENTRY_NEW, &e);
    if (r == 0) {
        zc_vfs_mkdir(c->daemon.vfs, e.parent, e.name, 0755, on_node, call_begin(&call));
        r = call_wait(&call);
    }
    return call_result(r, "mkdir", path, err);
}

int client_remove(struct client *c, const char *path, enum zc_kind kind, struct zc_error *err)
{
    struct dentry e;
    struct call call = {0};
    int r = find(c, path, DENTRY_EXISTING, &e);
    if (r == 0) {
        zc_vfs_remove(c->daemon.vfs, e.parent, e.name, kind, on_done, call_begin(&call));
        r = call_wait(&call);
    }
    return call_result(r, kind == ZC_KIND_DIR ? "rmdir" : "unlink", path, err);
}

int client_rename(struct client *c, const char *from, const char *to, struct zc_error *err)
{
    struct dentry old, new;
    struct call call = {0};
    int r = find(c, from, DENTRY_EXISTING, &old);
    if (r == 0)
        r = find(c, to, DENTRY_ANY, &new);
    if (r == 0) {
        bool no_replace = !new.inode; /* as mv(1) does */
        zc_vfs_rename(c->daemon.vfs, old.parent, old.name, new.parent, new.name, no_replace,
                      on_done, call_begin(&call));
        r = call_wait(&call);
    }
    return call_result(r, "rename", from, err);
}

int client_link(struct client *c, const char *from, const char *to, struct zc_error *err)
{
    struct dentry old, new;
    struct call call = {0};
    int r = find(c, from, DENTRY_EXISTING, &old);
    if (r == 0)
        r = find(c, to, DENTRY_NEW, &new);
    if (r == 0) {
        zc_vfs_hard_link(c->daemon.vfs, old.inode, new.parent, new.name, on_node,
                         call_begin(&call));
        r = call_wait(&call);
    }
    return call_result(r, "link", to, err);
}

int client_symlink(struct client *c, const char *target, const char *path, struct zc_error *err)
{
    struct dentry e;
    struct call call = {0};
    int r = find(c, path, DENTRY_NEW, &e);
    if (r == 0) {
        zc_vfs_symlink(c->daemon.vfs, target, e.parent, e.name, on_node, call_begin(&call));
        r = call_wait(&call);
    }
    return call_result(r, "symlink", path, err);
}

static void on_target(void *user, int err, const char *target)
{
    struct call *call = user;
    on_done(call, err < 0 ? err : zc_buf_adds(call->data, target));
}

int client_readlink(struct client *c, const char *path, struct zc_buf *out, struct zc_error *err)
{
    struct dentry e;
    struct call call = {.data = out};
    int r = find(c, path, DENTRY_EXISTING, &e);
    if (r == 0) {
        zc_vfs_readlink(c->daemon.vfs, e.inode, 0, NULL, on_target, call_begin(&call));
        r = call_wait(&call);
    }
    return call_result(r, "readlink", path, err);
}

/* ---- open files ---- */

static void on_opened(void *user, int err, const struct zc_opened *o)
{
    struct call *call = user;
    if (err == 0)
        call->handle = o->handle;
    on_done(call, err);
}

static void on_created(void *user, int err, const struct zc_node *node, const struct zc_opened *o)
{
    on_opened(user, err, o);
}

static int open_once(struct client *c, const char *path, int flags, struct call *call)
{
    struct dentry e;
    enum dentry_need need = DENTRY_EXISTING;
    if (flags & O_CREAT)
        need = flags & O_EXCL ? DENTRY_NEW : DENTRY_ANY;
    int r = find(c, path, need, &e);
    if (r < 0)
        return r;
    if (e.inode)
        zc_file_open(c->daemon.files, e.inode, flags & ~O_CREAT, 0, on_opened, call_begin(call));
    else
        zc_file_create(c->daemon.files, e.parent, e.name, 0644, flags, 0, on_created,
                       call_begin(call));
    return call_wait(call);
}

int client_open(struct client *c, const char *path, int flags, struct client_file *out,
                struct zc_error *err)
{
    struct call call = {0};
    int r = open_once(c, path, flags, &call);
    if (r == -ESTALE) /* the kernel retries once */
        r = open_once(c, path, flags, &call);
    *out = (struct client_file){
        .client = c, .path = path, .handle = call.handle, .appends = flags & O_APPEND};
    return call_result(r, "open", path, err);
}

static void on_written(void *user, const struct zc_file_written *w)
{
    struct call *call = user;
    call->len = w->result > 0 ? (size_t)w->result : 0;
    on_done(call, w->result < 0 ? (int)w->result : 0);
}

int client_write(struct client_file *f, const void *data, size_t len, struct zc_error *err)
{
    struct zc_files *files = f->client->daemon.files;
    int r = 0;
    if (f->appends)
        f->offset = zc_file_append_offset(files, f->handle, f->offset);
    for (size_t done = 0; done < len && r == 0;) {
        struct call call = {0};
        const struct zc_file_write_args args = {.off = f->offset,
                                                .data = (const char *)data + done,
                                                .len = ZC_MIN(len - done, CALL_BYTES),
                                                .append = f->appends};
        zc_file_write_async(files, f->handle, &args, on_written, call_begin(&call));
        r = call_wait(&call);
        done += call.len;
        f->offset += call.len;
    }
    return call_result(r, "write", f->path, err);
}

int client_close(struct client_file *f, struct zc_error *err)
{
    struct zc_files *files = f->client->daemon.files;
    struct call call = {0};
    zc_file_commit(files, f->handle, ZC_COMMIT_CLOSE, NULL, on_done, call_begin(&call));
    int r = call_wait(&call);
    zc_file_release(files, f->handle);
    return call_result(r, "close", f->path, err);
}

int client_save(struct client *c, const char *path, int flags, const void *data, size_t len,
                struct zc_error *err)
{
    struct client_file f;
    int r = client_open(c, path, O_WRONLY | O_CREAT | flags, &f, err);
    if (r < 0)
        return r;
    r = client_write(&f, data, len, err);
    if (r == 0)
        return client_close(&f, err);
    client_close(&f, NULL);
    return r;
}

static int on_bytes(void *user, int err, const struct zc_file_bytes *b)
{
    struct call *call = user;
    if (err == 0 && b->len) {
        err = zc_file_copy(b, call->data->p + call->data->len, b->len);
        if (err == -EAGAIN)
            return err;
        call->len = b->len;
    }
    on_done(call, err);
    return 0;
}

int client_load(struct client *c, const char *path, uint64_t off, size_t len, struct zc_buf *out,
                struct zc_error *err)
{
    struct client_file f;
    out->max = len + 1;
    if (zc_buf_reserve(out, len + 1) < 0)
        return call_result(-ENOMEM, "read", path, err);
    int r = client_open(c, path, O_RDONLY, &f, err);
    if (r < 0)
        return r;
    while (out->len < len) {
        struct call call = {.data = out};
        zc_file_read(c->daemon.files, f.handle, off + out->len, ZC_MIN(len - out->len, CALL_BYTES),
                     false, on_bytes, call_begin(&call));
        r = call_wait(&call);
        if (r < 0 || call.len == 0)
            break;
        out->len += call.len;
    }
    out->p[out->len] = '\0';
    zc_file_release(c->daemon.files, f.handle);
    return call_result(r, "read", path, err);
}
