/* SPDX-License-Identifier: Apache-2.0 */
/* The decoder of handover state, which is read with every kind of accessor. */
#include "base/state.h"

#include <string.h>
#include <sys/mman.h>

static const char *const records[] = {"vfs",    "directory", "entry",           "staging",
                                      "file",   "fuse",      "open_files",      "inode",
                                      "handle", "session",   "directory_handle"};

static void read_fields(struct zc_state *s)
{
    static const char *const states[] = {"live", "promoted", NULL};
    char name[16] = "", init[256];
    size_t len = 0;
    uint32_t n = 0;
    int64_t mtime_ns = 0;
    bool listed = false;
    zc_autofree char *path = NULL;
    ZC_STATE(s, "mtime_ns", mtime_ns);
    ZC_STATE(s, "listed", listed);
    ZC_STATE_CHARS(s, "name", name);
    zc_state_text(s, "path", &path);
    zc_state_bytes(s, "init", init, sizeof(init), &len);
    free(zc_state_array(s, "order", NULL, sizeof(uint32_t), &n));
    if (zc_state_choice(s, "state", 0, states) > 1 || strlen(name) >= sizeof(name) ||
        len > sizeof(init))
        abort();
}

/* NOLINTNEXTLINE(misc-no-recursion): the decoder limits the depth */
static void read_record(struct zc_state *s)
{
    read_fields(s);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(records); i++) {
        size_t n = zc_state_count(s, records[i]);
        for (size_t at = 0; zc_state_next(s, records[i], &at); zc_state_leave(s)) {
            read_record(s);
            n--;
        }
        if (n && !s->err)
            abort();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct zc_state s;
    zc_autoclose int fd = memfd_create("state", MFD_CLOEXEC);
    if (write(fd, data, size) != (ssize_t)size)
        abort();
    if (zc_state_load(&s, fd) == 0)
        read_record(&s);
    zc_state_end(&s);
    return 0;
}
