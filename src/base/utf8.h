/* SPDX-License-Identifier: Apache-2.0 */
/* The validation and measurement of UTF-8 (RFC 3629: no surrogates, no overlong forms). File names
 * may be any bytes, so every function accepts invalid ones. None depends on the locale. */
#ifndef ZC_UTF8_H
#define ZC_UTF8_H

#include "base/buf.h"

#define ZC_UTF8_REPLACEMENT "\ufffd"

bool zc_utf8_is_valid(const char *s, size_t n);
/* Returns the bytes of a string's first character, or 0 if it is invalid or the string is empty. */
size_t zc_utf8_length(const char *s);
/* Returns the terminal columns of a string's first character: 0 for a combining mark, 2 for a wide
 * character, and otherwise 1, also for the placeholder of a control character or an invalid
 * byte. */
size_t zc_utf8_width(const char *s);
/* Appends a string, with U+FFFD in place of each invalid byte. */
void zc_utf8_add(struct zc_buf *out, const char *s);

#endif
