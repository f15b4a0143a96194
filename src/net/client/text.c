/* SPDX-License-Identifier: Apache-2.0 */
/* Text helpers for requests: query strings and secret files. */
#include "net/client/text.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

/* The read size for secret files. Most fit into one read, so the buffer is not reallocated, which
 * would leave an unwiped copy in memory. */
#define SECRET_STEP ((size_t)16 << 10)

void zc_query_add(struct zc_buf *b, const char *before, const char *value)
{
    zc_buf_adds(b, before);
    zc_buf_add_urlenc(b, value, strlen(value), false);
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
