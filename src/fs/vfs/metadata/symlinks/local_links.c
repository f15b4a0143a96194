/* SPDX-License-Identifier: Apache-2.0 */
/* The resolution of local links. realpath(3) does not serve, because it would enter the mount, and
 * knows only the daemon's root. */
#include "fs/vfs/metadata/symlinks/local_links.h"

#include "base/text.h"

#include <errno.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/vfs.h>
#include <unistd.h>

#define LOCAL_LINKS_MAX 40 /* as in Linux */

static void path_drop_last(char *path)
{
    char *slash = strrchr(path, '/');
    if (slash)
        *slash = '\0';
}

/* Returns false for a link such as /proc/self, which leads the daemon elsewhere than the caller. */
static bool link_is_plain(char *path)
{
    struct statfs parent;
    path_drop_last(path);
    return statfs(path, &parent) == 0 && parent.f_type != PROC_SUPER_MAGIC;
}

char *local_links_resolve(const struct link_bounds *bounds, pid_t thread, const char *target)
{
    char dir[PATH_MAX] = "", link[PATH_MAX]; /* `dir` has no links */
    zc_autofree char *joined = NULL;
    const char *rest = target;
    for (unsigned links = 0; !link_target_is_mounted(bounds, dir);) {
        const char *name = rest + strspn(rest, "/");
        size_t n = strcspn(name, "/"), len = strlen(dir);
        rest = name + n;
        if (n == 0 || len + 1 + n >= sizeof(dir))
            return NULL;
        if (n <= 2 && strncmp(name, "..", n) == 0) {
            if (n == 2)
                path_drop_last(dir);
            continue;
        }
        snprintf(dir + len, sizeof(dir) - len, "/%.*s", (int)n, name);
        if (link_target_is_mounted(bounds, dir))
            break;
        zc_autofree char *path = zc_text_format("/proc/%d/root%s", thread, dir);
        ssize_t size = path ? readlink(path, link, sizeof(link)) : -1;
        if (size < 0 && errno == EINVAL)
            continue;
        char *next = size > 0 && ++links <= LOCAL_LINKS_MAX && link_is_plain(path)
                         ? zc_text_format("%.*s%s", (int)size, link, rest)
                         : NULL;
        if (!next)
            return NULL;
        free(joined);
        rest = joined = next;
        dir[link[0] == '/' ? 0 : len] = '\0';
    }
    return zc_text_format("%s%s", dir, rest);
}
