/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The staging directory and its recovery records, which let the next mount find unsent files.
 *
 *     DIR/ID.data   the staging file
 *     DIR/ID.rec    its recovery record, which exists while the file has unsent bytes
 *     DIR/ID.move   the record of a directory rename in progress; it has the key `to`
 *     DIR/ID.cred   a symbolic link whose text names the credentials of the record's source; it is
 *                   separate from the record, which other releases would otherwise reject
 *     DIR/ID.ord    an empty file, separate for the same reason: the upload follows earlier saves
 *     DIR/ID.kept   likewise: the upload precedes a later save of the same path
 *     DIR/ID.lost   a journal of lost changes (losses/format.h), which other releases leave alone
 *
 * A file gets its record when close or fsync confirms it, or after a short delay, within which most
 * small files are uploaded. A record is written under a temporary name and then renamed, so it is
 * never partial. A staging file without a record can be deleted: either the store has its bytes, or
 * they were never confirmed.
 *
 * A record is text: a line with the format version, one "KEY VALUE" line per field, and "end". In
 * values, '%', control characters and non-ASCII bytes are encoded as %XX. A reader rejects a record
 * with an unknown key, and leaves its files untouched.
 *
 * Threads: any.
 */
#ifndef ZC_STAGE_RECORD_H
#define ZC_STAGE_RECORD_H

#include "backend/backend.h"
#include "base/buf.h"
#include "data/staging/stage.h"

#include <string.h>

#define RECORD_MAX (64 * ZC_KIB)
#define RECORD_FINGERPRINT_MAX 95
#define RECORD_ID 12 /* hexadecimal digits in a staged file's ID */

struct stage_record {
    char *source;      /* identity of the source; the record owns all its strings */
    char *credentials; /* as in zc_stage_source; NULL: unknown */
    char *path;        /* the file's path in the source */
    struct zc_set set; /* attributes that the upload sets */
    bool exclusive;    /* the path must not exist in the store */
    bool changes;      /* the file was modified in place, and may replace only `base` */
    bool safe;         /* close or fsync confirmed the bytes, so the next mount uploads them */
    bool bounded;      /* only the first `sealed` bytes are confirmed */
    /* The writer has closed the file at `sealed` bytes, that save has failed, and no later save is
     * known. It is encoded as `sealed` without `safe`, which earlier releases accept and ignore. */
    bool finished;
    uint64_t sealed;
    bool synced;       /* the bytes are durable across a power failure */
    bool ordered;      /* the file got its path from a deferred rename (order.c) */
    bool kept;         /* a later save of the path does not replace this one (rewrite.c) */
    char *mark;        /* a mark with the token of this file's uploads (zc_mark_new); or NULL */
    char *base;        /* the base version; "": the path did not exist; NULL: unknown */
    int64_t since_ns;  /* time of the oldest unsent change, since the epoch */
    char *upload;      /* ID of an unfinished multipart upload; or NULL */
    char *upload_path; /* the path under which that upload was started */
    char *error;       /* error message of the last commit; or NULL */
    char *away;        /* location of each span (spans_text); NULL: all bytes are resident */
    uint64_t span;     /* with `away`: the size of a span */
    char *version;     /* with `away`: the version in the store that has the other bytes */
    uint64_t version_size;
    char *fingerprint; /* identifies an upload that may have replaced `base`; or NULL */
    char *to;          /* only for a directory rename: the new name of `path` */
};
void stage_record_free(struct stage_record *r);
[[nodiscard]] int stage_record_encode(const struct stage_record *r, struct zc_buf *out);
/* Parses a record, which the caller frees with stage_record_free. Returns -EBADMSG if the text is
 * malformed or has unknown keys. */
[[nodiscard]] int stage_record_decode(const char *p, size_t n, struct stage_record *out);
/* Appends a value in the encoding of records, which leaves no space or line feed in it. */
void record_add_value(struct zc_buf *out, const char *value);
/* Decodes such a value into a string that the caller frees. Returns 0, -EBADMSG or -ENOMEM. */
[[nodiscard]] int record_parse_value(const char *s, size_t n, char **out);
/* Returns true for a path that zc_backend_submit accepts: not empty, no slash at either end. */
bool record_is_path(const char *path);
/* Returns true if `src` may complete the work that a source with this identity and these credentials
 * has left. Other credentials might succeed where the store has refused the writer. */
static inline bool record_belongs_to(const struct zc_stage_source *src, const char *identity,
                                     const char *credentials)
{
    return strcmp(identity, src->identity) == 0 &&
           (!credentials || !src->credentials || strcmp(credentials, src->credentials) == 0);
}

/* ------------------------------------------------------------------ the staging directory */

#define STAGEDIR_NAME_BYTES (RECORD_ID + 6)
void stagedir_name(const char *id, const char *suffix, char out[STAGEDIR_NAME_BYTES]);
void stagedir_new_id(char id[RECORD_ID + 1]);
void stagedir_data_name(const char *id, char out[STAGEDIR_NAME_BYTES]);
/* Creates an empty staging file with a new ID. Returns its descriptor or negative errno. */
[[nodiscard]] int stagedir_create(int dir, char id[RECORD_ID + 1]);
/* Returns true if the file ID.SUFFIX exists. */
bool stagedir_has(int dir, const char *id, const char *suffix);
/* Opens an existing staging file. Returns its descriptor or negative errno. */
[[nodiscard]] int stagedir_open(int dir, const char *id);
/* Writes the record of a file or of a directory rename. With `sync`, the record and the entries of
 * the staging directory are durable on return. */
[[nodiscard]] int stagedir_write_record(int dir, const char *id, const struct stage_record *r,
                                        bool sync);
/* Reads the record ID.SUFFIX, which the caller frees. Returns 0 or negative errno. */
[[nodiscard]] int stagedir_read_record(int dir, const char *id, const char *suffix,
                                       struct stage_record *out);
/* Reads ID.cred into *out, which the caller frees. Without that file, leaves *out and returns 0. */
[[nodiscard]] int stagedir_read_credentials(int dir, const char *id, char **out);
/* Returns the modification time of a file's record, since the epoch; 0 if there is no record. */
int64_t stagedir_record_time(int dir, const char *id);
/* Returns true if the system has rebooted since this time of a record. */
bool stagedir_predates_boot(int64_t written_ns);
/* Removes the file ID.SUFFIX, and with a record its ID.cred, ID.ord and ID.kept, if they exist. */
[[nodiscard]] int stagedir_remove(int dir, const char *id, const char *suffix);
/* Like stagedir_remove, for a file that is no longer needed. It logs a failure, and the next mount
 * finds the file as it would after a crash at this point. */
void stagedir_discard(int dir, const char *id, const char *suffix);
/* Calls fn for each file named ID.SUFFIX. Stops at a non-zero result and returns it. */
[[nodiscard]] int stagedir_each(int dir, int (*fn)(void *user, const char *id, const char *suffix),
                                void *user);

/* Converts records in legacy formats to the current format. Returns false if some could not be
 * converted; staging files without a record must then be kept. */
bool legacy_migrate(int dir);
/* Calls fn for each record in the legacy "slots" file. Stops at a non-zero result and returns
 * it. */
[[nodiscard]] int
legacy_each_record(int dir, int (*fn)(void *user, const char *id, const struct stage_record *r),
                   void *user);

#endif
