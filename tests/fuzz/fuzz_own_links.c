/* SPDX-License-Identifier: Apache-2.0 */
/* The fuzz target for the file of a mount's own links. A table that loads must accept changes, and
 * load again afterwards. */
#include "fs/vfs/metadata/symlinks/own_links.h"

#include <sys/mman.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct own_links *t;
    zc_autoclose int fd = memfd_create("links", MFD_CLOEXEC);
    if (fd < 0 || write(fd, data, size) != (ssize_t)size || own_links_open(dup(fd), &t) < 0)
        return 0;
    own_links_add(t, "a/b/c", "target");
    own_links_move(t, "a", "b");
    own_links_remove(t, "c");
    own_links_close(t);
    if (own_links_open(dup(fd), &t) < 0 || !own_links_has(t, "b/b/c", "target"))
        abort();
    own_links_close(t);
    return 0;
}
