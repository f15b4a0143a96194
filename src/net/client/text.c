/* SPDX-License-Identifier: Apache-2.0 */
/* Text helpers for requests: query strings, percent decoding, base64 and secret files. */
#include "net/client/text.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <string.h>

/* The read size for secret files. Most fit into one read, so the buffer is not reallocated, which
 * would leave an unwiped copy in memory. */
#define SECRET_STEP ((size_t)16 << 10)

void zc_query_add(struct zc_buf *b, const char *before, const char *value)
{
    zc_buf_adds(b, before);
    zc_buf_add_urlenc(b, value, strlen(value), false);
}

size_t zc_percent_decode(char *s, size_t n)
{
    size_t o = 0;
    for (size_t i = 0; i < n; i++) {
        int hi = s[i] == '%' && n - i > 2 ? OPENSSL_hexchar2int((unsigned char)s[i + 1]) : -1;
        int lo = hi < 0 ? -1 : OPENSSL_hexchar2int((unsigned char)s[i + 2]);
        s[o++] = (char)(lo < 0 ? s[i] : hi << 4 | lo);
        i += lo < 0 ? 0 : 2;
    }
    return o;
}

void zc_base64_add(struct zc_buf *b, const void *p, size_t n, bool for_urls)
{
    if (zc_buf_reserve(b, (n + 2) / 3 * 4) < 0)
        return;
    char *text = b->p + b->len;
    EVP_EncodeBlock((unsigned char *)text, p, (int)n);
    if (for_urls) {
        text[strcspn(text, "=")] = '\0';
        for (char *c = text; (c = strpbrk(c, "+/"));)
            *c = *c == '+' ? '-' : '_';
    }
    b->len += strlen(text);
}

int zc_secret_read(const char *path, size_t max, struct zc_buf *out)
{
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    while (out->len <= max) {
        if (zc_buf_reserve(out, SECRET_STEP) < 0)
            return -ENOMEM;
        ssize_t n = TEMP_FAILURE_RETRY(read(fd, out->p + out->len, SECRET_STEP));
        if (n < 0)
            return -errno;
        out->len += (size_t)n;
        out->p[out->len] = '\0';
        if (n == 0)
            return 0;
    }
    return -EFBIG;
}

void zc_secret_free(struct zc_buf *b)
{
    if (b->p)
        explicit_bzero(b->p, b->cap);
    zc_buf_free(b);
}

void zc_secret_free_string(char **s)
{
    if (*s)
        explicit_bzero(*s, strlen(*s));
    free(zc_steal_ptr(s));
}
