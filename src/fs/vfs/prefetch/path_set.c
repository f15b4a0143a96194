/* SPDX-License-Identifier: Apache-2.0 */
/* A set of paths. Members have a length, so that a prefix can be searched without a copy. */
#include "fs/vfs/prefetch/path_set.h"

#include "base/buf.h"

#include <errno.h>
#include <search.h>
#include <string.h>

struct path_member {
    const char *text;
    size_t len;
};

static int member_compare(const void *a, const void *b)
{
    const struct path_member *x = a, *y = b;
    if (x->len != y->len)
        return x->len < y->len ? -1 : 1;
    return memcmp(x->text, y->text, x->len);
}

int path_set_add(struct path_set *s, const char *path)
{
    size_t len = strlen(path);
    zc_autofree struct path_member *m = malloc(sizeof(*m) + len + 1);
    if (!m || !zc_grow(s->members, s->cap, s->n + 1))
        return -ENOMEM;
    *m = (struct path_member){memcpy(m + 1, path, len + 1), len};
    if (!tsearch(m, &s->tree, member_compare))
        return -ENOMEM;
    s->members[s->n++] = zc_steal_ptr(&m);
    return 0;
}

const char *path_set_at(const struct path_set *s, size_t i)
{
    return s->members[i]->text;
}

static bool set_has_prefix(const struct path_set *s, const char *path, size_t len)
{
    return tfind(&(struct path_member){path, len}, &s->tree, member_compare) != NULL;
}

bool path_set_has(const struct path_set *s, const char *path)
{
    return set_has_prefix(s, path, strlen(path));
}

bool path_set_has_ancestor(const struct path_set *s, const char *path)
{
    for (size_t len = 0; path[len]; len++) {
        if ((len == 0 || path[len] == '/') && set_has_prefix(s, path, len))
            return true;
    }
    return false;
}

bool path_set_covers(const struct path_set *s, const char *path)
{
    return path_set_has(s, path) || path_set_has_ancestor(s, path);
}

void path_set_free(struct path_set *s)
{
    tdestroy(s->tree, free);
    free(s->members);
}
