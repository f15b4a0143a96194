/* SPDX-License-Identifier: Apache-2.0 */
/* The encodings of attribute records: a whole table as bytes, and one record as text. */
#include "backend/attrs/internal.h"

#include "base/digest.h"
#include "base/hex.h"

#include <endian.h>
#include <errno.h>

#define CODEC_NUMBER sizeof(uint64_t)
#define CODEC_FIELDS (ATTRS_RECORD_BYTES / CODEC_NUMBER)

static const char codec_header[] = "zcache-attrs v1\n";
#define CODEC_HEADER (sizeof(codec_header) - 1)

void attrs_put_number(struct zc_buf *out, uint64_t value)
{
    value = htole64(value);
    zc_buf_add(out, &value, sizeof(value));
}

uint64_t attrs_get_number(const void *p)
{
    uint64_t value;
    memcpy(&value, p, sizeof(value));
    return le64toh(value);
}

static void codec_pack(const struct attrs_record *r, uint64_t out[CODEC_FIELDS])
{
    out[0] = htole64(r->key);
    out[1] = htole64(r->version);
    out[2] = htole64((uint64_t)r->sequence);
    out[3] = htole64((uint64_t)r->stored_ns);
    out[4] = htole64((uint64_t)r->mtime_ns);
    out[5] = htole64(r->flags & ATTRS_FLAGS);
}

static struct attrs_record codec_unpack(const uint8_t *p)
{
    return (struct attrs_record){.key = attrs_get_number(p),
                                 .version = attrs_get_number(p + CODEC_NUMBER),
                                 .sequence = (int64_t)attrs_get_number(p + 2 * CODEC_NUMBER),
                                 .stored_ns = (int64_t)attrs_get_number(p + 3 * CODEC_NUMBER),
                                 .mtime_ns = (int64_t)attrs_get_number(p + 4 * CODEC_NUMBER),
                                 .flags = attrs_get_number(p + 5 * CODEC_NUMBER) & ATTRS_FLAGS};
}

void attrs_format(uint64_t id, const struct attrs_record *record, char text[ZC_ATTRS_TEXT])
{
    uint64_t numbers[1 + CODEC_FIELDS] = {htole64(id)};
    codec_pack(record, numbers + 1);
    zc_hex(text, numbers, sizeof(numbers));
}

int attrs_parse(const char *text, uint64_t *id, struct attrs_record *record)
{
    uint8_t bytes[CODEC_NUMBER + ATTRS_RECORD_BYTES] = {0};
    for (size_t i = 0; i < 2 * sizeof(bytes); i++) {
        int digit = zc_hex_value(text[i]);
        if (digit < 0)
            return -EBADMSG;
        bytes[i / 2] = (uint8_t)(bytes[i / 2] << 4 | digit);
    }
    *id = attrs_get_number(bytes);
    *record = codec_unpack(bytes + CODEC_NUMBER);
    return 0;
}

bool zc_attrs_text_describes(const char *text, const char *path)
{
    uint64_t id;
    struct attrs_record r;
    return attrs_parse(text, &id, &r) == 0 && r.flags && r.key == zc_attrs_key("", path);
}

void attrs_encode(struct zc_attrs *table, struct zc_buf *out)
{
    size_t start = out->len;
    zc_buf_adds(out, codec_header);
    pthread_mutex_lock(&table->registry->lock);
    for (uint32_t i = 0; i < table->n; i++) {
        uint64_t numbers[CODEC_FIELDS];
        codec_pack(&table->records[i], numbers);
        zc_buf_add(out, numbers, sizeof(numbers));
    }
    pthread_mutex_unlock(&table->registry->lock);
    if (!out->failed)
        attrs_put_number(out, zc_hash64(0, out->p + start, out->len - start));
}

int attrs_decode(struct zc_attrs *table, const void *p, size_t n, bool saved)
{
    const struct zc_attrs_hooks *hooks = &table->registry->hooks;
    const uint8_t *bytes = p;
    bool changed = false;
    if (n && memcmp(p, codec_header, ZC_MIN(n, CODEC_HEADER)) != 0)
        return -EPROTONOSUPPORT;
    if (n < ATTRS_FRAME_BYTES || n > ATTRS_OBJECT_MAX ||
        (n - ATTRS_FRAME_BYTES) % ATTRS_RECORD_BYTES)
        return -EBADMSG;
    size_t end = n - CODEC_NUMBER;
    if (attrs_get_number(bytes + end) != zc_hash64(0, p, end))
        return -EBADMSG;
    for (size_t at = CODEC_HEADER; at < end; at += ATTRS_RECORD_BYTES) {
        const struct attrs_record r = codec_unpack(bytes + at);
        changed |= attrs_merge(table, &r, saved);
    }
    if (changed && hooks->merged)
        hooks->merged(hooks->user, table);
    return 0;
}
