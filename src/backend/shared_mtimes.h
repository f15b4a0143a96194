/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of modification times on which the nodes of a cluster agree.
 *
 * A writer shows the time of a file's last write, but the store dates the file by its upload. The
 * writer cannot switch to the store's time, which tar, git and editors would take for a change. So
 * every node keeps the writer's time in this table, and shows it in place of the store's.
 *
 * An object store has no times of directories, so the table also has a record for each directory
 * whose names the cluster has changed. Releases up to 0.6.0 store and pass on these records without
 * using them.
 *
 * The table has a fixed size and one record per path. Newer records displace older ones, so its
 * contents do not depend on the order in which the records arrive.
 *
 * Threads: any; the lock is a leaf lock. `source` is a source's identity.
 */
#ifndef ZC_BACKEND_SHARED_MTIMES_H
#define ZC_BACKEND_SHARED_MTIMES_H

#include "backend/backend.h"
#include "base/buf.h"

/* A record as text: five 64-bit numbers in hexadecimal. */
#define ZC_MTIME_RECORD_CHARS 80

struct zc_shared_mtimes;

struct zc_shared_mtimes *zc_shared_mtimes_new(void); /* NULL if memory is exhausted */
void zc_shared_mtimes_free(struct zc_shared_mtimes *table);

/* Returns the key of the file at `path`, which is relative to the source's directory `dir`. */
uint64_t zc_shared_mtimes_key(const char *source, const char *dir, const char *path);
/* Records that this node shows `mtime_ns` for a file that it has just written. `stored` is the
 * store's response. `text` becomes the record for the other nodes. */
void zc_shared_mtimes_add(struct zc_shared_mtimes *table, uint64_t key,
                          const struct zc_attr *stored, int64_t mtime_ns,
                          char text[ZC_MTIME_RECORD_CHARS + 1]);
/* Finds the time to show for a file that the store reports as `stored`. Returns false if the table
 * has none for this version, or if another client has stored the same version again later. */
bool zc_shared_mtimes_find(struct zc_shared_mtimes *table, uint64_t key,
                           const struct zc_attr *stored, int64_t *mtime_ns);
/* Returns true if a file that the store dates `listed_ns` is a later upload than that of `stored_ns`. */
bool zc_shared_mtimes_stored_again(int64_t listed_ns, int64_t stored_ns);
/* Formats a record that has only a key. No table stores it, and its time is 0. */
void zc_shared_mtimes_format_empty(uint64_t key, char text[ZC_MTIME_RECORD_CHARS + 1]);
/* Returns true, and the record's time, if the string `text` is a record with this key. */
bool zc_shared_mtimes_parse(const char *text, uint64_t key, int64_t *mtime_ns);
/* Returns true if the table has no records, or is NULL. Takes no lock. */
bool zc_shared_mtimes_is_empty(const struct zc_shared_mtimes *table);

/* Returns the key of the directory at `path`, which is relative to the source's directory `dir`. */
uint64_t zc_shared_mtimes_dir_key(const char *source, const char *dir, const char *path);
/* Returns the key of the directory that contains `path`. */
uint64_t zc_shared_mtimes_parent_key(const char *source, const char *path);
/* Records that a directory's names changed at `at_ns`, unless the table has a later event. With 0,
 * nothing is recorded, and `text` tells the other nodes that no name has changed. */
void zc_shared_mtimes_edit_dir(struct zc_shared_mtimes *table, uint64_t key, int64_t at_ns,
                               char text[ZC_MTIME_RECORD_CHARS + 1]);
/* Records that a directory has this time from now on, even if it is earlier. 0 forgets its time. */
void zc_shared_mtimes_set_dir(struct zc_shared_mtimes *table, uint64_t key, int64_t mtime_ns,
                              char text[ZC_MTIME_RECORD_CHARS + 1]);
/* Returns a directory's time, or 0 if the table has none. */
int64_t zc_shared_mtimes_find_dir(struct zc_shared_mtimes *table, uint64_t key);

struct zc_dir_record {
    uint64_t key;
    uint64_t sequence; /* of two records with one key, the greater holds */
    int64_t mtime_ns;
    bool sets; /* it is from zc_shared_mtimes_set_dir */
};
/* Returns true if the string `text` is exactly one record of a directory. */
bool zc_shared_mtimes_parse_dir(const char *text, struct zc_dir_record *out);

/* Appends all records to `out` as text. */
void zc_shared_mtimes_encode(struct zc_shared_mtimes *table, struct zc_buf *out);
/* Adds the records of another node. Returns 0, or -EBADMSG at the first malformed one. */
int zc_shared_mtimes_merge(struct zc_shared_mtimes *table, const char *text, size_t n);

#endif
