/* SPDX-License-Identifier: Apache-2.0 */
/* The encoding of a whole table, for the store and for other nodes. */
#include "backend/attrs/internal.h"

#include "base/digest.h"

#include <errno.h>

static const char codec_header[] = "zcache-attrs v1\n";
#define CODEC_HEADER (sizeof(codec_header) - 1)

void attrs_encode(struct zc_attrs *table, struct zc_buf *out)
{
    size_t start = out->len;
    zc_buf_adds(out, codec_header);
    pthread_mutex_lock(&table->registry->lock);
    for (uint32_t i = 0; i < table->n; i++) {
        uint64_t numbers[ATTRS_FIELDS];
        attrs_pack(&table->records[i], numbers);
        zc_buf_add(out, numbers, sizeof(numbers));
    }
    pthread_mutex_unlock(&table->registry->lock);
    if (!out->failed)
        attrs_put_number(out, zc_hash64(0, out->p + start, out->len - start));
}

bool attrs_has_known_format(const void *p, size_t n)
{
    return n == 0 || memcmp(p, codec_header, ZC_MIN(n, CODEC_HEADER)) == 0;
}

int attrs_decode(struct zc_attrs *table, const void *p, size_t n, bool saved)
{
    const struct zc_attrs_hooks *hooks = &table->registry->hooks;
    const uint8_t *bytes = p;
    bool changed = false;
    if (!attrs_has_known_format(p, n))
        return -EPROTONOSUPPORT;
    if (n < ATTRS_FRAME_BYTES || n > ATTRS_OBJECT_MAX ||
        (n - ATTRS_FRAME_BYTES) % ATTRS_RECORD_BYTES)
        return -EBADMSG;
    size_t end = n - ATTRS_NUMBER;
    if (attrs_get_number(bytes + end) != zc_hash64(0, p, end))
        return -EBADMSG;
    for (size_t at = CODEC_HEADER; at < end; at += ATTRS_RECORD_BYTES) {
        const struct attrs_record r = attrs_unpack(bytes + at);
        changed |= attrs_merge(table, &r, saved);
    }
    if (changed && hooks->merged)
        hooks->merged(hooks->user, table);
    return 0;
}
