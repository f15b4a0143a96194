/* SPDX-License-Identifier: Apache-2.0 */
/* Texts that requests to stores are made of: queries, base64, and secrets from small files. */
#ifndef ZC_NET_TEXT_H
#define ZC_NET_TEXT_H

#include "base/buf.h"
#include "base/text.h"

/* Turns control characters into blanks, so that foreign text can stand in a message. */
void zc_one_line(char *s);
/* Adds `before` as it is ("&prefix="), and then the value, percent-encoded. */
void zc_query_add(struct zc_buf *b, const char *before, const char *value);
/* Decodes %XX in place, and returns the new length. Broken escapes stay as they are. */
size_t zc_percent_decode(char *s, size_t n);
/* Adds bytes in base64. for_urls: with '-' and '_', and without padding. */
void zc_base64_add(struct zc_buf *b, const void *p, size_t n, bool for_urls);

/* Reads a whole file into an empty buffer, with a NUL behind it. Blocks on the disk. -errno;
   -EFBIG: it has more than `max` bytes. */
int zc_secret_read(const char *path, size_t max, struct zc_buf *out);
/* These overwrite a buffer or a string before they free it. */
void zc_secret_free(struct zc_buf *b);
void zc_secret_forget(char **s);
#define zc_autosecret __attribute__((cleanup(zc_secret_free)))
#define zc_autoforget __attribute__((cleanup(zc_secret_forget)))

#endif
