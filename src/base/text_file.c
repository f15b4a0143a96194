/* SPDX-License-Identifier: Apache-2.0 */
/* The loader for text files. */
#include "base/text_file.h"

#include "base/errtext.h"
#include "base/units.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

int zc_text_decode(const char **s, size_t *n, struct zc_error *err)
{
    if (*n && ((uint8_t)**s >= 0xfe || memchr(*s, '\0', *n))) /* UTF-8 never has 0xfe or 0xff */
        return zc_error_set(err, -EINVAL, "it is binary or saved as UTF-16: save it as UTF-8");
    if (*n >= 3 && memcmp(*s, "\xef\xbb\xbf", 3) == 0) {
        *s += 3;
        *n -= 3;
    }
    return 0;
}

int zc_text_read_fd(int fd, const char *path, size_t max, struct zc_buf *out, struct zc_error *err)
{
    char size[24];
    int r = fd < 0 ? -errno : zc_secret_read_fd(fd, max, out);
    const char *text = out->p;
    if (r == -EFBIG)
        zc_error_set(err, r, "it is larger than %s", zc_format_size(max, size, sizeof(size)));
    else if (r < 0)
        zc_error_set(err, r, "%s", zc_errtext(-r));
    else if ((r = zc_text_decode(&text, &out->len, err)) == 0)
        memmove(out->p, text, out->len + 1);
    if (r < 0)
        zc_error_prefix(err, "cannot read '%.300s'", path);
    return r;
}

int zc_text_read(const char *path, size_t max, struct zc_buf *out, struct zc_error *err)
{
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    return zc_text_read_fd(fd, path, max, out, err);
}
