/* SPDX-License-Identifier: Apache-2.0 */
/* The loader for text that users save: configuration, credentials, keys and lists. */
#ifndef ZC_TEXT_FILE_H
#define ZC_TEXT_FILE_H

#include "base/error.h"
#include "base/secret.h"

/* Turns the bytes (*s)[0..*n) into text by skipping UTF-8's byte order mark. Returns -EINVAL, with
 * a message that starts with "it", if they cannot be text, as UTF-16 cannot. Bytes of legacy code
 * pages pass, because they do no harm in comments and may be meant in paths. */
int zc_text_decode(const char **s, size_t *n, struct zc_error *err);

/* Reads a file with zc_secret_read and decodes it, so out->p is a string of out->len bytes. Declare
 * the buffer with zc_autosecret. Returns 0 or a negative errno with a message, of which
 * zc_error_reason returns the part after the file's name. */
int zc_text_read(const char *path, size_t max, struct zc_buf *out, struct zc_error *err);
/* The same for the result of open(2) on `path`, which may be -1 with errno set. */
int zc_text_read_fd(int fd, const char *path, size_t max, struct zc_buf *out, struct zc_error *err);

#endif
