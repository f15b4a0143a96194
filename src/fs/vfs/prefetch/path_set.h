/* SPDX-License-Identifier: Apache-2.0 */
/* A set of relative paths, in which "" is the root. It is not thread-safe. */
#ifndef ZC_VFS_PATH_SET_H
#define ZC_VFS_PATH_SET_H

#include "base/base.h"

struct path_set {                 /* a zeroed struct is an empty set */
    struct path_member **members; /* in the order of their addition */
    size_t n, cap;
    void *tree; /* the same members, for tsearch(3) */
};

/* Adds a copy of a path that the set lacks. Returns 0 or -ENOMEM. */
int path_set_add(struct path_set *s, const char *path);
const char *path_set_at(const struct path_set *s, size_t i);
bool path_set_has(const struct path_set *s, const char *path);
bool path_set_has_ancestor(const struct path_set *s, const char *path);
/* Returns true if the set has the path or one of its ancestors. */
bool path_set_covers(const struct path_set *s, const char *path);
void path_set_free(struct path_set *s);

#endif
