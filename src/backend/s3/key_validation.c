/* SPDX-License-Identifier: Apache-2.0 */
/* Validation of paths as S3 keys. */
#include "backend/s3/internal.h"

#include "base/utf8.h"

#include <errno.h>
#include <string.h>

#define KEY_MAX_BYTES 1024 /* bytes */

/* Returns true if XML can represent every character of the path. Otherwise a listing can show the
 * file only if the store URL-encodes keys, which not every store does, so the file could become
 * invisible. */
static bool name_in_xml(const char *path)
{
    for (const unsigned char *c = (const unsigned char *)path; *c; c++)
        if ((*c < 0x20 && !strchr("\t\n\r", *c)) ||
            (c[0] == 0xef && c[1] == 0xbf && c[2] >= 0xbe)) /* U+FFFE, U+FFFF */
            return false;
    return true;
}

int s3_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err)
{
    const struct s3 *s = zc_container_of(be, struct s3, be);
    size_t n = strlen(s->prefix) + strlen(path) + (kind == ZC_KIND_DIR);
    if (!zc_utf8_is_valid(path, strlen(path)))
        return zc_error_set(err, -EILSEQ, "%s/%s: S3 accepts only UTF-8 names", be->url, path);
    if (!name_in_xml(path))
        return zc_error_set(err, -EINVAL, "%s/%s: S3's listings cannot show control characters",
                            be->url, path);
    if (n > KEY_MAX_BYTES)
        return zc_error_set(err, -ENAMETOOLONG,
                            "%s/%.300s...: the key would have %zu bytes, but S3 allows %d", be->url,
                            path, n, KEY_MAX_BYTES);
    return 0;
}
