/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The conversion of one page of a flat listing, which has keys and common prefixes, into the
 * directory entries of ZC_OP_LIST.
 *
 * A key that no path can represent (an empty component, "." or "..", more than 255 bytes, a NUL,
 * invalid UTF-8) is skipped and counted. The key "dir/" is a directory marker. A directory hides a
 * file of the same name; if the two are on different pages, the caller of LIST gets both.
 */
#ifndef ZC_BACKEND_HTTP_LISTING_H
#define ZC_BACKEND_HTTP_LISTING_H

#include "backend/backend.h"
#include "base/buf.h"

struct http_listing {
    /* --- set by the caller; the other members start as zero --- */
    const char *prefix; /* the key prefix of the listed directory: "" or "a/b/" */
    const char *from;   /* zc_req.from: not NULL for a page of the whole tree */

    /* --- readable --- */
    size_t n;         /* entries so far; while it is 0, the store's next page may be added */
    size_t keys;      /* keys and prefixes below `prefix`, whether or not they became entries */
    unsigned skipped; /* keys that cannot be shown */

    /* --- private --- */
    struct zc_entry *entries; /* each name is one allocation, which includes the version */
    size_t capacity;
    struct zc_buf previous; /* the previous key of a tree */
    int64_t marker_ns;
    int error;
};

/* Returns the attributes of an object, or of a directory if `version` is NULL. The time is cut to
 * whole seconds, which is all that HTTP headers have. */
struct zc_attr http_attr(const char *version, uint64_t size, int64_t mtime_ns, bool archived);

/* Adds a common prefix: a whole key of n bytes that ends in '/'. */
void http_listing_add_prefix(struct http_listing *l, const char *key, size_t n);
/* Adds an object, and copies its strings. ZC_KIND_DIR makes it a marker without a trailing slash,
 * which a tree cannot have. A file whose version is "" is skipped. A NULL key stands for a key that
 * the caller could not decode. */
void http_listing_add_object(struct http_listing *l, const char *key, size_t n,
                             const struct zc_attr *attr);
/* Sets entries, n, skipped and attr.mtime_ns of the result, which is valid until the listing is
 * freed. Returns 0, -ENOMEM, or -ENOTSUP if a tree is not sorted bytewise or starts before `from`. */
int http_listing_finish(struct http_listing *l, struct zc_result *result);
void http_listing_free(struct http_listing *l);

#endif
