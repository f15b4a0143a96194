/* SPDX-License-Identifier: Apache-2.0 */
/* The ETag tracker, which decides from a store's past responses whether an ETag identifies an
 * object's content. */
#ifndef ZC_BACKEND_S3_ETAG_H
#define ZC_BACKEND_S3_ETAG_H

#include "backend/backend.h"

struct s3_etags;

/* Returns NULL if out of memory. The tracker is thread-safe. */
struct s3_etags *s3_etags_new(void);
void s3_etags_free(struct s3_etags *e);

/* Records an object that a response reported. Record all objects of a response before deriving
 * versions from them. `listed` means that the response is a listing, whose times may differ from
 * those in Last-Modified. */
void s3_etags_record(struct s3_etags *e, const char *etag, size_t n, int64_t mtime_ns,
                     uint64_t size, bool listed);
/* Marks an ETag as unreliable, because the store sent it with content that it does not match. */
void s3_etags_mark_unreliable(struct s3_etags *e, const char *etag, size_t n);
/* Records that the store's ETags are digests: an uploaded file's ETag was its MD5. */
void s3_etags_trust(struct s3_etags *e);
/* Returns true if the store has reported two different ETags, or one that is a digest. Equal ETags
 * then mean equal content. */
bool s3_etags_differ(struct s3_etags *e);
/* Derives an object's version like s3_text_version, but uses the ETag only if it is reliable. */
void s3_etags_version(struct s3_etags *e, const char *etag, size_t n, int64_t mtime_ns,
                      uint64_t size, char out[ZC_VERSION_MAX + 1]);
/* Records the entries of another node's listing. Returns true if every file's version is an ETag
 * that this tracker considers reliable too. */
bool s3_etags_accept(struct s3_etags *e, const struct zc_entry *entries, size_t n);

/* Compares two ETags, ignoring quotes and the weak prefix. `a` has n bytes. */
bool s3_same_etag(const char *a, size_t n, const char *b);

#endif
