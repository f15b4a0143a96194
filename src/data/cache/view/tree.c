/* SPDX-License-Identifier: Apache-2.0 */
/*
 * File operations on the layers of the kernel view.
 *
 * overlayfs copies the owner and mode of an entry when it looks the entry up, so an entry gets its
 * attributes before it gets its name. The layers contain symbolic links from the store, which no
 * operation may follow.
 */
#include "data/cache/cache_priv.h"

#include "base/path.h"
#include "base/text.h"
#include "base/timestamp.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>

#define TREE_NEW ZC_VIEW_DIR ".new" /* an entry that is being prepared */

static const char *const tree_layers[ZC_VIEW_LAYERS] = {[ZC_VIEW_DIRECTORIES] = ZC_VIEW_DIR ".dirs",
                                                        [ZC_VIEW_LINKS] = ZC_VIEW_DIR};

static int tree_result(long r)
{
    return r < 0 ? -errno : (int)r;
}

/* Opens the directory that the first `len` bytes of `path` name. */
static int tree_open(struct zc_cache *c, enum zc_view_layer layer, const char *path, size_t len)
{
    const struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_NOATIME | O_CLOEXEC,
                                 .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_BENEATH};
    char full[PATH_MAX];
    if (snprintf(full, sizeof(full), "%s/%.*s", tree_layers[layer], (int)len, path) >= PATH_MAX)
        return -ENAMETOOLONG;
    return tree_result(syscall(SYS_openat2, c->store->dirfd, full, &how, sizeof(how)));
}

int zc_cache_view_open(struct zc_cache *c, enum zc_view_layer layer, const char *path)
{
    return tree_open(c, layer, path, strlen(path));
}

/* ------------------------------------------------------------------ changes of one entry */

/* A change in progress. It holds tree_lock until it goes out of scope. */
struct tree_edit {
    struct zc_cache *c;
    int dir; /* the entry's parent */
    const char *name;
    struct stat before; /* of the parent */
    bool changed;       /* the parent's times must be restored */
};

static int edit_begin(struct tree_edit *t, enum zc_view_layer layer, const char *path)
{
    const char *slash = strrchr(path, '/');
    pthread_mutex_lock(&t->c->view.tree_lock);
    if (*path) {
        t->name = slash ? slash + 1 : path;
        t->dir = tree_open(t->c, layer, path, (size_t)(t->name - path));
    } else {
        t->name = tree_layers[layer];
        t->dir = tree_result(cache_dir_open(t->c->store->dirfd, "."));
    }
    if (t->c->handed_over == CACHE_HANDED_OVER)
        return -EROFS;
    return t->dir < 0 ? t->dir : tree_result(fstat(t->dir, &t->before));
}

static void edit_end(struct tree_edit *t)
{
    if (t->changed)
        futimens(t->dir, (const struct timespec[2]){t->before.st_atim, t->before.st_mtim});
    if (t->dir >= 0)
        close(t->dir);
    pthread_mutex_unlock(&t->c->view.tree_lock);
}
#define autoedit __attribute__((cleanup(edit_end)))

/* Takes the result of a system call that adds or removes the entry. */
static int edit_result(struct tree_edit *t, int r)
{
    t->changed = t->changed || r == 0;
    return tree_result(r);
}

static bool tree_has_attributes(const struct stat *st, const struct zc_view_entry *e)
{
    const struct timespec at = zc_timestamp_to_timespec(e->mtime_ns);
    return st->st_uid == e->uid && st->st_gid == e->gid && (st->st_mode & 07777) == e->mode &&
           st->st_mtim.tv_sec == at.tv_sec && st->st_mtim.tv_nsec == at.tv_nsec;
}

static int tree_set_attributes(int dir, const char *name, const struct stat *st,
                               const struct zc_view_entry *e)
{
    const struct timespec at = zc_timestamp_to_timespec(e->mtime_ns);
    if (tree_has_attributes(st, e))
        return 0;
    if ((st->st_uid != e->uid || st->st_gid != e->gid) &&
        fchownat(dir, name, e->uid, e->gid, AT_SYMLINK_NOFOLLOW) < 0)
        return -errno;
    if (!S_ISLNK(st->st_mode) && fchmodat(dir, name, e->mode, 0) < 0)
        return -errno;
    return tree_result(
        utimensat(dir, name, (const struct timespec[2]){at, at}, AT_SYMLINK_NOFOLLOW));
}

static int tree_make_new(int dir, mode_t type, const char *target)
{
    switch (type) {
    case S_IFDIR:
        return tree_result(mkdirat(dir, TREE_NEW, 0700));
    case S_IFLNK:
        return tree_result(symlinkat(target, dir, TREE_NEW));
    default:
        return tree_result(mknodat(dir, TREE_NEW, S_IFREG | 0600, 0));
    }
}

/* Creates an entry that has no backing file. */
static int tree_create(struct zc_cache *c, enum zc_view_layer layer, const struct zc_view_entry *e,
                       mode_t type, const char *target)
{
    struct stat st;
    int top = c->store->dirfd;
    autoedit struct tree_edit t = {.c = c};
    int r = edit_begin(&t, layer, e->path);
    if (r < 0)
        return r;
    if (fstatat(t.dir, t.name, &st, AT_SYMLINK_NOFOLLOW) == 0)
        return -EEXIST;
    if (unlinkat(top, TREE_NEW, 0) < 0 && errno == EISDIR) /* left by a failure */
        unlinkat(top, TREE_NEW, AT_REMOVEDIR);
    r = tree_make_new(top, type, target);
    if (r == 0)
        r = tree_result(fstatat(top, TREE_NEW, &st, AT_SYMLINK_NOFOLLOW));
    if (r == 0)
        r = tree_set_attributes(top, TREE_NEW, &st, e);
    return r < 0 ? r : edit_result(&t, renameat(top, TREE_NEW, t.dir, t.name));
}

static bool tree_has_free_inodes(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    bool has = c->free_files > 0;
    c->free_files -= has;
    pthread_mutex_unlock(&c->lock);
    return has;
}

int zc_cache_view_create(struct zc_cache *c, const struct zc_view_entry *e, const char *target)
{
    if (!tree_has_free_inodes(c))
        return -ENOSPC;
    return tree_create(c, ZC_VIEW_LINKS, e, target ? S_IFLNK : S_IFREG, target);
}

int view_tree_mkdir(struct zc_cache *c, enum zc_view_layer layer, const struct zc_view_entry *e)
{
    if (!tree_has_free_inodes(c))
        return -ENOSPC;
    return tree_create(c, layer, e, S_IFDIR, NULL);
}

int view_tree_update_directory(struct zc_cache *c, int dir, const struct zc_view_entry *e)
{
    struct stat st;
    pthread_mutex_lock(&c->view.tree_lock);
    int r = fstat(dir, &st) < 0 ? -errno : tree_set_attributes(dir, ".", &st, e);
    pthread_mutex_unlock(&c->view.tree_lock);
    return r;
}

int view_tree_link(struct zc_cache *c, struct zc_objid id, const struct stat *st,
                   const struct zc_view_entry *e)
{
    char file[STORE_NAME_MAX];
    if (st->st_nlink > 1 && !tree_has_attributes(st, e)) /* another source shows the inode */
        return -EPERM;
    store_file_name(id, file);
    autoedit struct tree_edit t = {.c = c};
    int r = edit_begin(&t, ZC_VIEW_LINKS, e->path);
    if (r == 0)
        r = tree_set_attributes(c->store->dirfd, file, st, e);
    return r < 0 ? r : edit_result(&t, linkat(c->store->dirfd, file, t.dir, t.name, 0));
}

int view_tree_unlink(struct zc_cache *c, const char *path)
{
    autoedit struct tree_edit t = {.c = c};
    int r = edit_begin(&t, ZC_VIEW_LINKS, path);
    if (r == 0)
        r = edit_result(&t, unlinkat(t.dir, t.name, 0));
    return r == -ENOENT ? 0 : r;
}

/* ------------------------------------------------------------------ whole trees */

int view_tree_walk(struct zc_cache *c, enum zc_view_layer layer, const char *path,
                   view_visit_fn *fn, void *user)
{
    zc_autoclose int fd = zc_cache_view_open(c, layer, path);
    if (fd < 0)
        return fd;
    autodir DIR *dir = fdopendir(fd);
    if (!dir)
        return -errno;
    int own = zc_steal_fd(&fd), r = 0;
    for (struct dirent *e; r == 0 && (e = readdir(dir));) {
        struct stat st;
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0)
            continue;
        zc_autofree char *below = zc_text_format("%s%s%s", path, *path ? "/" : "", e->d_name);
        if (!below)
            return -ENOMEM;
        if (e->d_type == DT_UNKNOWN && fstatat(own, e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0)
            e->d_type = IFTODT(st.st_mode);
        if (e->d_type == DT_DIR)
            r = view_tree_walk(c, layer, below, fn, user);
        if (r == 0)
            r = fn(user, own, e, below);
    }
    return r;
}

static const char *tree_retired_name(enum zc_view_layer layer, int64_t id, char out[NAME_MAX])
{
    snprintf(out, NAME_MAX, "%s.retired-%lld", tree_layers[layer], (long long)id);
    return out;
}

int view_tree_retire(struct zc_cache *c, const char *path, int64_t id)
{
    char name[NAME_MAX];
    for (enum zc_view_layer layer = 0; layer < ZC_VIEW_LAYERS; layer++) {
        autoedit struct tree_edit t = {.c = c};
        int r = edit_begin(&t, layer, path);
        if (r == 0)
            r = edit_result(
                &t, renameat(t.dir, t.name, c->store->dirfd, tree_retired_name(layer, id, name)));
        if (r < 0 && r != -ENOENT)
            return r;
    }
    return 0;
}

void zc_cache_view_purge(struct zc_cache *c, int64_t id)
{
    char name[NAME_MAX];
    for (enum zc_view_layer layer = 0; layer < ZC_VIEW_LAYERS && !zc_cache_is_bypassed(c); layer++)
        trash_remove(c->store->dirfd, tree_retired_name(layer, id, name), -1, NULL);
}
