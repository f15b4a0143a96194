/* SPDX-License-Identifier: Apache-2.0 */
/* Text helpers for requests to stores: query strings, and secrets read from small files. */
#ifndef ZC_NET_TEXT_H
#define ZC_NET_TEXT_H

#include "base/buf.h"
#include "base/codec.h"
#include "base/text.h"

/* Appends `before` verbatim (for example "&prefix="), followed by the percent-encoded value. */
void zc_query_add(struct zc_buf *b, const char *before, const char *value);

/* Reads a whole file into an empty buffer and NUL-terminates it. Blocks on disk I/O. Returns 0 or
 * -errno; -EFBIG if the file is larger than `max` bytes. */
int zc_secret_read(const char *path, size_t max, struct zc_buf *out);
/* These functions wipe a buffer or a string before they free it. */
void zc_secret_free(struct zc_buf *b);
void zc_secret_free_string(char **s);
#define zc_autosecret __attribute__((cleanup(zc_secret_free)))
#define zc_autosecret_string __attribute__((cleanup(zc_secret_free_string)))

#endif
