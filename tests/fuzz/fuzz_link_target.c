/* SPDX-License-Identifier: Apache-2.0 */
/* The fuzz target for the targets of symbolic links. A target without ".." after a name must lead
 * to the same path as its rewritten form, and never out of its bounds. */
#include "fs/vfs/metadata/symlinks/link_target.h"

#include <string.h>

#define DIRECTORY "/source/a/b"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char pairs[] = "/source\0/data\0/source/c\0/c";
    const struct zc_buf mounts = {.p = pairs, .len = sizeof(pairs)};
    const struct link_bounds bounds = {"/source", &mounts};
    zc_autofree char *target = strndup((const char *)data, size), *path = NULL, *again = NULL;
    if (!target || link_target_locate(&bounds, DIRECTORY, target, &path) < 0 ||
        link_target_climbs(path))
        return 0;
    zc_autofree char *rewritten = link_target_between(DIRECTORY, path);
    if (strncmp(path, "/source", strlen("/source")) != 0 ||
        link_target_locate(&bounds, DIRECTORY, rewritten, &again) < 0 || strcmp(path, again) != 0)
        abort();
    return 0;
}
