/* SPDX-License-Identifier: Apache-2.0 */
/* The reading and wiping of secrets. */
#include "base/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define SECRET_STEP ((size_t)16 << 10)

/* Makes room for one more read. realloc would leave an unwiped copy behind. */
static bool secret_grow(struct zc_buf *b)
{
    if (b->len + SECRET_STEP < b->cap)
        return true;
    struct zc_buf larger = {.max = SIZE_MAX / 2};
    if (zc_buf_reserve(&larger, b->len + SECRET_STEP) < 0)
        return false;
    zc_buf_add(&larger, b->p, b->len);
    zc_secret_free(b);
    *b = larger;
    return true;
}

int zc_secret_read_fd(int fd, size_t max, struct zc_buf *out)
{
    while (out->len <= max) {
        if (!secret_grow(out))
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

int zc_secret_read(const char *path, size_t max, struct zc_buf *out)
{
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    return fd < 0 ? -errno : zc_secret_read_fd(fd, max, out);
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
