/* SPDX-License-Identifier: Apache-2.0 */
/* Buffers and strings that hold secrets, and are wiped before they are freed. */
#ifndef ZC_SECRET_H
#define ZC_SECRET_H

#include "base/buf.h"

/* Reads a whole file into an empty buffer and NUL-terminates it. Leaves no other copy in memory.
 * Blocks on disk I/O. Returns 0 or -errno; -EFBIG if the file is larger than `max` bytes. */
int zc_secret_read(const char *path, size_t max, struct zc_buf *out);
int zc_secret_read_fd(int fd, size_t max, struct zc_buf *out);

void zc_secret_free(struct zc_buf *b);
void zc_secret_free_string(char **s);
#define zc_autosecret __attribute__((cleanup(zc_secret_free)))
#define zc_autosecret_string __attribute__((cleanup(zc_secret_free_string)))

#endif
