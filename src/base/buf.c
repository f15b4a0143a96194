/* SPDX-License-Identifier: Apache-2.0 */
#include "base/buf.h"

#include <errno.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

#define BUF_DEFAULT_MAX ((size_t)64 << 20)

void zc_buf_free(struct zc_buf *b)
{
    free(b->p);
    b->p = NULL;
    b->len = b->cap = 0;
    b->failed = false;
}

void zc_buf_reset(struct zc_buf *b)
{
    b->len = 0;
    b->failed = false;
    if (b->p)
        b->p[0] = '\0';
}

int zc_buf_reserve(struct zc_buf *b, size_t n)
{
    size_t max = b->max ? b->max : BUF_DEFAULT_MAX;
    if (b->failed)
        return -ENOMEM;
    if (n > max || b->len > max - n) {
        b->failed = true;
        return -EMSGSIZE;
    }
    size_t need = b->len + n + 1;
    if (need <= b->cap)
        return 0;
    size_t cap = b->cap ? b->cap : 64;
    while (cap < need)
        cap *= 2;
    char *p = realloc(b->p, cap);
    if (!p) {
        b->failed = true;
        return -ENOMEM;
    }
    b->p = p;
    b->cap = cap;
    return 0;
}

int zc_buf_add(struct zc_buf *b, const void *p, size_t n)
{
    int r = zc_buf_reserve(b, n);
    if (r < 0)
        return r;
    if (n)
        memcpy(b->p + b->len, p, n);
    b->len += n;
    b->p[b->len] = '\0';
    return 0;
}

int zc_buf_adds(struct zc_buf *b, const char *s)
{
    return zc_buf_add(b, s, strlen(s));
}

int zc_buf_addc(struct zc_buf *b, char c)
{
    return zc_buf_add(b, &c, 1);
}

int zc_buf_addf(struct zc_buf *b, const char *fmt, ...)
{
    va_list ap, again;
    va_start(ap, fmt);
    va_copy(again, ap);
    int n = vsnprintf(NULL, 0, fmt, ap);
    va_end(ap);
    int r = n < 0 ? -EINVAL : zc_buf_reserve(b, (size_t)n);
    if (r == 0) {
        vsnprintf(b->p + b->len, (size_t)n + 1, fmt, again);
        b->len += (size_t)n;
    }
    va_end(again);
    return r;
}

int zc_buf_add_urlenc(struct zc_buf *b, const char *s, size_t n, bool keep_slash)
{
    static const char hex[] = "0123456789ABCDEF";
    int r = zc_buf_reserve(b, n * 3);
    if (r < 0)
        return r;
    char *o = b->p + b->len;
    for (size_t i = 0; i < n; i++) {
        unsigned char c = (unsigned char)s[i];
        bool plain = (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ||
                     c == '-' || c == '.' || c == '_' || c == '~' || (c == '/' && keep_slash);
        if (plain) {
            *o++ = (char)c;
        } else {
            *o++ = '%';
            *o++ = hex[c >> 4];
            *o++ = hex[c & 15];
        }
    }
    *o = '\0';
    b->len = (size_t)(o - b->p);
    return 0;
}

char *zc_buf_steal(struct zc_buf *b)
{
    if (b->failed) {
        zc_buf_free(b);
        return NULL;
    }
    char *p = b->p ? b->p : strdup("");
    b->p = NULL;
    b->len = b->cap = 0;
    return p;
}

bool zc_array_resize(void *array, size_t n, size_t size)
{
    size_t bytes;
    void **p = array, *more = ckd_mul(&bytes, n, size) ? NULL : realloc(*p, bytes);
    if (more)
        *p = more;
    return more != NULL;
}

size_t zc_array_grow(void *array, size_t cap, size_t need, size_t size)
{
    size_t more = ZC_MAX(need, 2 * cap);
    if (!zc_array_resize(array, more, size))
        return cap;
    memset(*(char **)array + cap * size, 0, (more - cap) * size);
    return more;
}
