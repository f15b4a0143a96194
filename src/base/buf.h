/* SPDX-License-Identifier: Apache-2.0 */
/* Growable arrays. A zc_buf is a byte buffer with a maximum size; it is always NUL-terminated once
 * data has been added. */
#ifndef ZC_BUF_H
#define ZC_BUF_H

#include "base/base.h"
#include <stdarg.h>

struct zc_buf {
    char *p;     /* NULL until the first append */
    size_t len;  /* bytes used, without the NUL */
    size_t cap;  /* bytes allocated */
    size_t max;  /* upper limit for len; 0 means 64 MiB */
    bool failed; /* an append failed (no memory, or limit); later ones fail too */
};

#define zc_autobuf __attribute__((cleanup(zc_buf_free)))

void zc_buf_free(struct zc_buf *b);
/* Empties the buffer but keeps its allocation. */
void zc_buf_reset(struct zc_buf *b);
/* The append functions return 0, -ENOMEM, or -EMSGSIZE if the buffer would exceed its maximum
 * size. */
int zc_buf_add(struct zc_buf *b, const void *p, size_t n);
int zc_buf_adds(struct zc_buf *b, const char *s);
int zc_buf_addc(struct zc_buf *b, char c);
int zc_buf_addf(struct zc_buf *b, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Reserves space for n more bytes at p + len. The caller writes there and then increases len. */
int zc_buf_reserve(struct zc_buf *b, size_t n);
/* Appends s, percent-encoding everything except RFC 3986's unreserved characters and, if keep_slash
 * is set, '/'. */
int zc_buf_add_urlenc(struct zc_buf *b, const char *s, size_t n, bool keep_slash);
/* Detaches the string from the buffer and returns it; the caller frees it. Returns NULL only on
 * failure, such as an earlier failed append. */
char *zc_buf_steal(struct zc_buf *b);

/* Reallocates `array`, a pointer variable, to n > 0 elements. Returns false and leaves the array
 * unchanged if memory is exhausted. */
#define zc_resize(array, n) zc_array_resize(&(array), n, sizeof(typeof(*(array))))
/* Ensures that `array` has at least `need` elements; the variable `cap` holds its capacity. When
 * the array grows, it at least doubles and the new elements are zeroed. Returns false if memory is
 * exhausted. `cap` and `need` are evaluated more than once. */
#define zc_grow(array, cap, need)                                                                  \
    ((need) <= (cap) ||                                                                            \
     (need) <= ((cap) = zc_array_grow(&(array), cap, need, sizeof(typeof(*(array))))))
bool zc_array_resize(void *array, size_t n, size_t size);
size_t zc_array_grow(void *array, size_t cap, size_t need, size_t size);

#endif
