/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the decoder of recovery records. A record that decodes must survive encoding and decoding
 * unchanged. */
#include "data/staging/recovery/record.h"

#include <string.h>

static bool same(const char *a, const char *b)
{
    return a == b || (a && b && strcmp(a, b) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct stage_record r, again;
    struct zc_buf text = {0};
    if (stage_record_decode((const char *)data, size, &r) < 0)
        return 0;
    if (stage_record_encode(&r, &text) < 0 || stage_record_decode(text.p, text.len, &again) < 0)
        __builtin_trap();
    if (!same(r.source, again.source) || !same(r.path, again.path) ||
        !same(r.upload, again.upload) || !same(r.upload_path, again.upload_path) ||
        !same(r.error, again.error) || !same(r.away, again.away) ||
        !same(r.version, again.version) || r.span != again.span ||
        r.version_size != again.version_size || r.since_ns != again.since_ns ||
        r.exclusive != again.exclusive || r.safe != again.safe ||
        r.set.mtime_set != again.set.mtime_set || r.set.mtime_ns != again.set.mtime_ns ||
        r.set.mode != again.set.mode)
        __builtin_trap();
    stage_record_free(&r);
    stage_record_free(&again);
    zc_buf_free(&text);
    return 0;
}
