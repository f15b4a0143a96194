/* SPDX-License-Identifier: Apache-2.0 */
/* The rule that tells lock files by their paths, and the search for a path's source. */
#include "fs/locks/internal.h"

#include <string.h>

/* Returns true if the component of n bytes at `name` is `word`, in any letter case. */
static bool name_is(const char *name, size_t n, const char *word)
{
    return n == strlen(word) && strncasecmp(name, word, n) == 0;
}

bool name_is_lock_file(const char *path)
{
    const size_t suffix = strlen(".lock");
    size_t n;
    for (; n = strcspn(path, "/"), path[n]; path += n + 1) {
        if (name_is(path, n, "locks") || name_is(path, n, ".locks"))
            return true;
    }
    return name_is(path, n, "lock") || (n >= suffix && name_is(path + n - suffix, suffix, ".lock"));
}

const char *name_below(const char *path, const char *directory)
{
    size_t n = strlen(directory);
    if (n == 0)
        return path;
    return strncmp(path, directory, n) == 0 && path[n] == '/' ? path + n + 1 : NULL;
}

struct zc_locks_source *name_source(struct zc_locks *all, const char *path)
{
    zc_assert_locked(&all->lock);
    zc_list_each (struct zc_locks_source, s, &all->sources, link) {
        if (!s->leaving && name_below(path, s->cfg.at))
            return s;
    }
    return NULL;
}

struct zc_locks_source *name_lock_source(struct zc_locks *all, const char *path)
{
    struct zc_locks_source *s = path ? name_source(all, path) : NULL;
    return s && name_is_lock_file(name_below(path, s->cfg.at)) ? s : NULL;
}
