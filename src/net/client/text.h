/* SPDX-License-Identifier: Apache-2.0 */
/* Text helpers for requests to stores: query strings, percent decoding, base64, and secrets read
 * from small files. */
#ifndef ZC_NET_TEXT_H
#define ZC_NET_TEXT_H

#include "base/buf.h"
#include "base/text.h"

/* Appends `before` verbatim (for example "&prefix="), followed by the percent-encoded value. */
void zc_query_add(struct zc_buf *b, const char *before, const char *value);
/* Decodes %XX in place and returns the new length. Invalid escapes are left unchanged. */
size_t zc_percent_decode(char *s, size_t n);
/* Appends bytes in base64. With `for_urls` it uses the URL-safe alphabet ('-' and '_') and omits
 * the padding. */
void zc_base64_add(struct zc_buf *b, const void *p, size_t n, bool for_urls);

/* Reads a whole file into an empty buffer and NUL-terminates it. Blocks on disk I/O. Returns 0 or
 * -errno; -EFBIG if the file is larger than `max` bytes. */
int zc_secret_read(const char *path, size_t max, struct zc_buf *out);
/* These functions wipe a buffer or a string before they free it. */
void zc_secret_free(struct zc_buf *b);
void zc_secret_free_string(char **s);
#define zc_autosecret __attribute__((cleanup(zc_secret_free)))
#define zc_autosecret_string __attribute__((cleanup(zc_secret_free_string)))

#endif
