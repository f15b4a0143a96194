/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The wire format of shared listings. Numbers are little endian, with their size in bytes in
 * parentheses. Strings end with a NUL.
 *
 *     POST /v1/list   group (8), maximum age in ns (8), enum listing_kind (1), source, path, start
 *
 * The status is 404 if the node lacks that source with the credentials of `group`. Otherwise the
 * body begins with an enum listing_status (1). LISTING_READY is followed by the page's age in ns
 * (8), the time of the directory marker (8), the number of skipped keys (4), the next token, and
 * the entries: name, version, flags (1), size (8), mtime (8), mode (4), UID (4) and GID (4).
 *
 * Ages refer to the arrival of the request, so clocks need not agree. Decoded strings point into
 * the input.
 *
 *     POST /v1/locate   the same request, for the location of the file `path` (ZC_OP_LOCATE)
 *
 * With LISTING_TOKEN, `start` is a location that has stopped working. The status is as above, and the
 * body is the location as a string, which is empty if the node could not obtain one.
 *
 *     POST /v1/manifest   the same request, for the source's manifest
 *
 * `start` is a decimal page number, or empty. The status is as above. The body has the number of the
 * node's pages (4), its enum zc_manifest_role (1), and the requested page if the node has it.
 */
#ifndef ZC_PEER_LISTING_WIRE_H
#define ZC_PEER_LISTING_WIRE_H

#include "backend/backend.h"
#include "backend/manifest.h"
#include "base/buf.h"

#define PEER_LISTING_TARGET "/v1/list"
#define PEER_MANIFEST_TARGET "/v1/manifest"
#define PEER_LOCATE_TARGET "/v1/locate"
#define PEER_LOCATE_NS (4 * ZC_NS_PER_S) /* the time within which the owner responds */

/* The member of struct zc_req that holds the start of a page: none, `token`, `after` or `from`. */
enum listing_kind { LISTING_FIRST, LISTING_TOKEN, LISTING_AFTER, LISTING_TREE, LISTING_KINDS };

enum listing_status {
    LISTING_READY,
    LISTING_PENDING, /* the store has not responded yet; repeat the request */
    LISTING_MISSING, /* the requester must list the store itself */
};

struct listing_query {
    uint64_t group; /* identifies the credentials; see peer_listing_group */
    int64_t max_age_ns;
    enum listing_kind kind;
    const char *source, *path, *start;
};

/* The unread part of a message. */
struct listing_reader {
    const char *p;
    size_t n;
    bool failed;
};

void peer_listing_encode_query(const struct listing_query *query, struct zc_buf *out);
/* Returns 0 or -EBADMSG. */
int peer_listing_decode_query(const char *p, size_t n, struct listing_query *out);

void peer_listing_encode_entry(const struct zc_entry *entry, struct zc_buf *out);
/* Consumes one entry without validating its name. Returns false if it is truncated. */
bool peer_listing_decode_entry(struct listing_reader *in, struct zc_entry *out);

/* Encodes the part of a LISTING_READY response that precedes the entries. */
void peer_listing_encode_head(const struct zc_result *page, int64_t age_ns, struct zc_buf *out);
/* Returns an enum listing_status, -EBADMSG or -ENOMEM. After LISTING_READY, the caller frees
 * page->entries. */
int peer_listing_decode_response(const char *p, size_t n, enum listing_kind kind,
                                 struct zc_result *page, int64_t *age_ns);

struct manifest_state {
    uint32_t pages;
    enum zc_manifest_role role;
};

void peer_manifest_encode_state(const struct zc_manifest *manifest, struct zc_buf *out);
/* Consumes the start of a response. Returns false if it is invalid. */
bool peer_manifest_decode_state(struct listing_reader *in, struct manifest_state *out);

#endif
