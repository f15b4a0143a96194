/* SPDX-License-Identifier: Apache-2.0 */
/* Guesses at which names the unlisted rest of a directory can be split. A bad guess costs a
 * request, and never affects the result of the listing. */
#ifndef ZC_VFS_KEY_SPLIT_H
#define ZC_VFS_KEY_SPLIT_H

#include "backend/backend.h"

/* The ASCII characters in which the directory's names were seen to differ. Initially all zero. */
struct vfs_alphabet {
    bool has[128];
};

/* A split point: the first `keep` bytes of a page's last name, followed by the character `next`. */
struct vfs_split {
    size_t keep;
    char next;
};

/* Chooses up to `max` split points, in ascending order, after a sorted page of n > 0 entries and
 * before the name `until` (NULL: no bound). Extends the alphabet. Returns the number of points. */
size_t vfs_key_split(struct vfs_alphabet *alphabet, const struct zc_entry *page, size_t n,
                     const char *until, struct vfs_split *out, size_t max);

#endif
