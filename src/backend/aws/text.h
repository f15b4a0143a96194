/* SPDX-License-Identifier: Apache-2.0 */
/* Parsers and formatters for the values in S3 headers and responses: ranges, ETags and names.
 * They are pure functions, and accept untrusted input. */
#ifndef ZC_AWS_TEXT_H
#define ZC_AWS_TEXT_H

#include "base/base.h"

#define S3_VERSION_MAX 255 /* Maximum length of a version token. */

/* Parses a Content-Range value such as "bytes 0-99/1234". A total of '*' yields UINT64_MAX. Returns
 * 0 or -EINVAL. */
int s3_text_content_range(const char *s, size_t n, uint64_t *first, uint64_t *last,
                          uint64_t *total);

/* Strips the quotes and the weak prefix "W/" from an ETag. Listings may omit the quotes, and a
 * proxy that compresses responses adds the prefix. *n becomes 0 if there is no valid ETag. */
void s3_text_etag(const char **etag, size_t *n);
/* Builds an object's version token from its ETag or, if etag_len is 0, from its modification time
 * (whole seconds) and size. The token is "" if both are missing. Listings, HEAD and GET yield the
 * same token, even if a listing omits the quotes. */
void s3_text_version(const char *etag, size_t etag_len, int64_t mtime_ns, uint64_t size,
                     char out[S3_VERSION_MAX + 1]);
/* Parses a version token. Sets *etag to the quoted ETag, or to NULL for a token that consists of
 * time and size. Returns 0 or -EINVAL. */
int s3_text_version_parse(const char *version, const char **etag, int64_t *mtime_s, uint64_t *size);
/* Is it a storage class whose objects must be restored before they can be read? */
bool s3_text_archived(const char *class, size_t n);
/* s3_text_class returns the storage class for a copy of an object. "" selects the bucket's default.
 * Archive classes also yield "", because an archived copy could not be read. */
#define S3_CLASS_BYTES 24
void s3_text_class(const char *class, size_t n, char out[S3_CLASS_BYTES]);

/* Decodes %XX and '+' in place, and returns the new length. Malformed escapes are kept. */
size_t s3_text_urldecode(char *s, size_t n);

/* Is it a valid path component: 1 to 255 bytes of UTF-8 without '/' or NUL, and neither "." nor
 * ".."? */
bool s3_text_name_ok(const char *s, size_t n);

#endif
