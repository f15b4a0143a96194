/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The arithmetic on link targets. The kernel resolves a target in the caller's mount namespace,
 * where a bind mount may show only a subdirectory. ".." in the root of such a mount leads to the
 * parent of its mount point, and not to the parent in this file system.
 */
#include "fs/vfs/metadata/symlinks/link_target.h"

#include <errno.h>
#include <string.h>

struct bind_mount {
    const char *root, *point;
};

/* Advances to the next mount, or to the first if *m is all zeros. Returns false at the end. */
static bool mount_next(const struct zc_buf *mounts, struct bind_mount *m)
{
    const char *next = m->point ? m->point + strlen(m->point) + 1 : mounts->p;
    if (!mounts->len || next == mounts->p + mounts->len)
        return false;
    *m = (struct bind_mount){next, next + strlen(next) + 1};
    return true;
}

static bool path_is_within(const char *path, const char *dir)
{
    size_t n = strlen(dir);
    return strncmp(path, dir, n) == 0 && (!path[n] || path[n] == '/');
}

/* Returns the first n bytes of `head`, followed by `tail`, or NULL without memory. */
static char *path_join(const char *head, size_t n, const char *tail)
{
    char *path = malloc(n + strlen(tail) + 1);
    if (path)
        strcpy(mempcpy(path, head, n), tail);
    return path;
}

/* Returns the length of the path without its last n components, or -1 if it has fewer. */
static ssize_t path_climb(const char *path, size_t n)
{
    size_t len = strlen(path);
    for (; n && len; n--)
        len = (size_t)((const char *)memrchr(path, '/', len) - path);
    return n ? -1 : (ssize_t)len;
}

/* Returns the number of ".." before the target's first name, and appends the rest to `names`. */
static size_t target_split(const char *target, struct zc_buf *names)
{
    size_t ups = 0;
    zc_buf_adds(names, "");
    for (size_t n; *target; target += n + (target[n] == '/')) {
        n = strcspn(target, "/");
        if (n == 0 || (n == 1 && *target == '.'))
            continue;
        if (!names->len && n == 2 && memcmp(target, "..", 2) == 0) {
            ups++;
        } else {
            zc_buf_addc(names, '/');
            zc_buf_add(names, target, n);
        }
    }
    return ups;
}

/* Returns the innermost mount that contains an absolute path of the caller, or all zeros. */
static struct bind_mount mount_find(const struct link_bounds *b, const char *path)
{
    struct bind_mount best = {0};
    for (struct bind_mount m = {0}; mount_next(b->mounts, &m);) {
        if (path_is_within(path, m.point) && (!best.point || strlen(m.point) >= strlen(best.point)))
            best = m;
    }
    return best;
}

bool link_target_is_mounted(const struct link_bounds *bounds, const char *path)
{
    return mount_find(bounds, path).point != NULL;
}

/* Translates an absolute path of the caller to a path in this file system. */
static int locate_absolute(const struct link_bounds *b, const char *path, char **out)
{
    const struct bind_mount best = mount_find(b, path);
    if (!best.point)
        return -EXDEV;
    *out = path_join(best.root, strlen(best.root), path + strlen(best.point));
    return *out ? 0 : -ENOMEM;
}

/* Follows a relative target from `dir`, as seen through the mount m, which contains `dir`. If m has
 * no mount point, there is no way back into it. */
static int locate_relative(const struct link_bounds *b, struct bind_mount m, const char *dir,
                           size_t ups, const char *names, char **out)
{
    ssize_t top = path_climb(dir, ups);
    if (*b->floor && top < (ssize_t)strlen(b->floor))
        return -EXDEV;
    if (top >= (ssize_t)strlen(m.root)) {
        *out = path_join(dir, (size_t)top, names);
        return *out ? 0 : -ENOMEM;
    }
    if (!m.point)
        return -EXDEV;
    zc_autofree char *seen = path_join(m.point, strlen(m.point), dir + strlen(m.root));
    if (!seen)
        return -ENOMEM;
    top = path_climb(seen, ups);
    zc_autofree char *path = path_join(seen, top < 0 ? 0 : (size_t)top, names);
    return path ? locate_absolute(b, path, out) : -ENOMEM;
}

/* A request does not say through which mount the caller has reached the link, so all mounts that
 * show it must lead to the same path. */
static int locate_in_each_mount(const struct link_bounds *b, const char *dir, size_t ups,
                                const char *names, char **out)
{
    zc_autofree char *first = NULL;
    for (struct bind_mount m = {0}; ups && mount_next(b->mounts, &m);) {
        zc_autofree char *path = NULL;
        if (!path_is_within(dir, m.root))
            continue;
        int r = locate_relative(b, m, dir, ups, names, &path);
        if (r < 0)
            return r;
        if (!first)
            first = zc_steal_ptr(&path);
        else if (strcmp(first, path) != 0)
            return -EXDEV;
    }
    if (!first)
        return locate_relative(b, (struct bind_mount){.root = ""}, dir, ups, names, out);
    *out = zc_steal_ptr(&first);
    return 0;
}

int link_target_locate(const struct link_bounds *bounds, const char *dir, const char *target,
                       char **out)
{
    zc_autobuf struct zc_buf names = {0};
    zc_autofree char *path = NULL;
    size_t ups = target_split(target, &names);
    if (names.failed)
        return -ENOMEM;
    int r = *target == '/' ? locate_absolute(bounds, names.p, &path)
                           : locate_in_each_mount(bounds, dir, ups, names.p, &path);
    if (r < 0)
        return r;
    if (!path_is_within(path, bounds->floor))
        return -EXDEV;
    *out = zc_steal_ptr(&path);
    return 0;
}

bool link_target_climbs(const char *path)
{
    for (size_t n; *path; path += n + (path[n] == '/')) {
        n = strcspn(path, "/");
        if (n == 2 && memcmp(path, "..", 2) == 0)
            return true;
    }
    return false;
}

char *link_target_between(const char *dir, const char *path)
{
    zc_autobuf struct zc_buf target = {0};
    zc_autofree char *top = strdup(dir);
    if (!top)
        return NULL;
    while (!path_is_within(path, top)) {
        *strrchr(top, '/') = '\0';
        zc_buf_adds(&target, "/..");
    }
    zc_buf_adds(&target, path + strlen(top));
    if (target.failed)
        return NULL;
    return strdup(target.len ? target.p + 1 : ".");
}
