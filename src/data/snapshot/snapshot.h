/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshot files, which hold all directory listings of some sources at one point in time. A mount
 * that uses a snapshot (--snapshot) sends no listing or lookup requests to the stores.
 *
 * A file is written sequentially. Integers are little endian. It consists of:
 * - The magic string "ZCSNAP1\n".
 * - The pages of each directory. A page is a u32 length, a u64 hash and the page's bytes
 *   (fs/vfs/metadata/listings/listing_codec.c).
 * - A table with one entry per directory, sorted by key: the key (16 bytes), the u64 offset of its
 *   first page, the u32 number of pages and a u32 zero.
 * - A summary: the i64 creation time (ns since the epoch), the u64 number of files, their u64 total
 *   size, and the NUL-terminated identity of each source.
 * - A trailer: the u64 number of directories, the u64 length of the summary, a u64 hash of the
 *   table and summary, and "ZCSNAPE\n".
 *
 * Threads: any; a snapshot that is open for reading is immutable.
 */
#ifndef ZC_SNAPSHOT_H
#define ZC_SNAPSHOT_H

#include "base/base.h"
#include "base/digest.h"
#include "base/error.h"
#include <stdio.h>

struct zc_snapshot_summary {
    int64_t made_ns; /* creation time, since the epoch */
    uint64_t dirs, files, bytes;
    const char *sources; /* the sources' identities, each NUL-terminated */
    size_t len;          /* total length of `sources` */
};

/* ------------------------------------------------------------------ reading */

struct zc_snapshot;

/* Opens a snapshot. Returns a negative errno such as -EINVAL, with a message, if the file is
 * missing, not a snapshot, truncated or damaged. */
int zc_snapshot_open(const char *path, struct zc_snapshot **out, struct zc_error *err);
void zc_snapshot_close(struct zc_snapshot *s); /* NULL is allowed */
const struct zc_snapshot_summary *zc_snapshot_summary(const struct zc_snapshot *s);
bool zc_snapshot_has(const struct zc_snapshot *s, const char *identity);
/* Calls fn for each page of a directory in order. If fn returns non-zero, the iteration stops and
 * that value is returned. Returns -ENOENT if the directory is not in the snapshot, or -EBADMSG if
 * the file is damaged. */
int zc_snapshot_read(const struct zc_snapshot *s, struct zc_digest dir,
                     int (*fn)(void *user, uint32_t page, const void *p, size_t n), void *user);

/* ------------------------------------------------------------------ writing */

struct zc_snapshot_writer;

/* Starts writing a snapshot to the stream `to`. Returns NULL if memory is exhausted. */
struct zc_snapshot_writer *zc_snapshot_writer_new(FILE *to);
/* Appends a listing page; page 0 starts a new directory. Returns 0 or -ENOMEM. Write errors are
 * reported by zc_snapshot_end. */
int zc_snapshot_add(struct zc_snapshot_writer *w, struct zc_digest dir, uint32_t page,
                    const void *p, size_t n);
/* Writes the table, the summary and the trailer. summary->dirs is ignored, because the writer
 * counts the directories itself. Returns 0 or a negative errno. */
int zc_snapshot_end(struct zc_snapshot_writer *w, const struct zc_snapshot_summary *summary);
void zc_snapshot_writer_free(struct zc_snapshot_writer *w); /* NULL is allowed */

#endif
