/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Change notices. A node sends the paths that it has changed in a source to the other nodes, which
 * invalidate their cached metadata for those paths.
 *
 *     POST /v1/changed/ID     ID is the sender's node ID, in hex
 *
 * The body has one record per change: a letter ('n', 'f' or 't'; see enum zc_changed), the source's
 * identity, a NUL, the path and a NUL. An empty identity repeats that of the previous record. The
 * response is 200.
 *
 * A rename adds a record that lets open files follow it: 'n', the source's identity, a newline, the
 * old path, a NUL, the new path and a NUL.
 *
 * A written file adds a record with its modification time: 'n', PEER_NOTICE_MTIME, a NUL, the text
 * of backend/shared_mtimes.h and a NUL. A failed request or a change of attributes adds an empty
 * record.
 *
 * A record of the same form states when the writer changed the names of a directory (dir_notice.c).
 * A notice has only the latest one for each directory.
 *
 * PEER_NOTICE_ATTRS likewise carries a record of backend/attrs/table.h. An empty text replaces
 * dropped records, and makes the receiver copy the sender's tables (mtime_sync.h).
 *
 * A body has at most PEER_NOTICE_MAX records. Beyond that number, paths are replaced by their parent
 * directories, repeatedly if necessary, and the extra records are dropped, except the times of
 * PEER_NOTICE_DIRS directories. No record covers two sources, so a notice about hundreds of sources
 * or directories grows, and is sent in several bodies.
 *
 * It is not thread-safe.
 */
#ifndef ZC_PEER_NOTICE_H
#define ZC_PEER_NOTICE_H

#include "backend/shared_mtimes.h"
#include "base/buf.h"
#include "cluster/peer/peer.h"
#include "cluster/peer/wire.h"

#define PEER_NOTICE_TARGET "/v1/changed/"
#define PEER_NOTICE_MAX 256
#define PEER_NOTICE_DIRS 512
#define PEER_NOTICE_MTIME "mtime\n"
#define PEER_NOTICE_ATTRS "attributes\n"

struct peer_notice {           /* a zeroed struct is an empty notice */
    struct zc_peer_change *of; /* the notice owns their strings */
    unsigned n, cap;
    unsigned shortened; /* the value of `n` after the notice was last made coarser */
};

/* Adds a change unless an existing change covers it. If memory is exhausted, the change is lost. */
void peer_notice_add(struct peer_notice *n, const struct zc_peer_change *c);
void peer_notice_clear(struct peer_notice *n);
/* Encodes the first PEER_NOTICE_MAX changes as a request body, and appends it to b. */
void peer_notice_text(const struct peer_notice *n, struct zc_buf *b);
/* Like peer_notice_text, but also removes the encoded changes from the notice. */
void peer_notice_pop_text(struct peer_notice *n, struct zc_buf *b);
/* Decodes a request body and adds its changes. Returns -EBADMSG if it is malformed; the changes
 * before the error are still added. */
int peer_notice_read(struct peer_notice *n, const char *p, size_t size);

/* Builds the `source` field for the extra record of a rename. The caller frees it. Returns NULL if
 * it would be too long or memory is exhausted. */
char *peer_notice_move(const char *identity, const char *from);
/* If `c` is the extra record of a rename, stores the source's identity and returns the old path.
 * Otherwise returns NULL. */
const char *peer_notice_moved(const struct zc_peer_change *c, char identity[PEER_PATH_MAX]);
/* Returns true for the extra record of a rename, a modification time or attributes. */
bool peer_notice_is_extra(const struct zc_peer_change *c);
/* Returns true if `c` is the extra record with a modification time. */
bool peer_notice_is_mtime(const struct zc_peer_change *c);
bool peer_notice_is_attrs(const struct zc_peer_change *c);
/* Returns true, and the record, if `c` is the extra record with a directory's time. */
bool peer_notice_dir_record(const struct zc_peer_change *c, struct zc_dir_record *out);

/* dir_notice.c: sets `dir` in the changes of a received notice, whose times `table` already has. */
void peer_notice_date(struct peer_notice *n, struct zc_shared_mtimes *table);

#endif
