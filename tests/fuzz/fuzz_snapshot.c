/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target for the snapshot reader. Each input is read as it is, and again with a corrected hash, so
 * that mutated tables get past that check. fuzz_listing.c covers the contents of the pages. */
#include "data/snapshot/format.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

/* Corrects the trailer's hash. Returns the directory table, or NULL if it lies outside the file. */
static const uint8_t *correct_hash(uint8_t *file, size_t size)
{
    struct snapshot_end end;
    const size_t head = sizeof(struct snapshot_summary);
    if (size < sizeof(end))
        return NULL;
    size -= sizeof(end);
    memcpy(&end, file + size, sizeof(end));
    uint64_t dirs = le64toh(end.dirs), rest = le64toh(end.summary);
    if (rest < head || rest > size || dirs > (size - rest) / sizeof(struct snapshot_dir))
        return NULL;
    const uint8_t *summary = file + size - rest,
                  *table = summary - dirs * sizeof(struct snapshot_dir);
    uint64_t hash = zc_hash64(zc_hash64(0, table, (size_t)(summary - table)), summary, head);
    end.hash = htole64(zc_hash64(hash, summary + head, rest - head));
    memcpy(file + size, &end, sizeof(end));
    return table;
}

/* The pages of a directory cannot be larger than the file. */
static int count_page(void *user, uint32_t page, const void *p, size_t n)
{
    size_t *left = user;
    if (n + sizeof(struct snapshot_page) > *left)
        abort();
    *left -= n + sizeof(struct snapshot_page);
    return 0;
}

static void read_snapshot(const uint8_t *file, size_t size, const uint8_t *table)
{
    char path[40];
    struct zc_snapshot *s;
    struct zc_error err = {0};
    zc_autoclose int fd = memfd_create("snapshot", MFD_CLOEXEC);
    if (fd < 0 || write(fd, file, size) != (ssize_t)size)
        abort();
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    int r = zc_snapshot_open(path, &s, &err);
    if (r == -EINVAL && err.text[0])
        return;
    if (r < 0 || !table)
        abort();
    const struct zc_snapshot_summary *summary = zc_snapshot_summary(s);
    for (size_t at = 0; at < summary->len; at += strlen(summary->sources + at) + 1) {
        if (!zc_snapshot_has(s, summary->sources + at))
            abort();
    }
    for (size_t i = 0; i < summary->dirs; i++) {
        size_t left = size;
        zc_snapshot_read(s, zc_digest_load(table + i * sizeof(struct snapshot_dir)), count_page,
                         &left);
    }
    zc_snapshot_close(s);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autofree uint8_t *corrected = size ? malloc(size) : NULL;
    if (!corrected)
        return 0;
    memcpy(corrected, data, size);
    const uint8_t *table = correct_hash(corrected, size);
    read_snapshot(data, size, table);
    read_snapshot(corrected, size, table);
    return 0;
}
