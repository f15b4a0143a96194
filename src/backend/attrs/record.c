/* SPDX-License-Identifier: Apache-2.0 */
/* The encodings of one attribute record, as bytes and as text. */
#include "backend/attrs/internal.h"

#include "base/hex.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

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

void attrs_pack(const struct attrs_record *r, uint64_t out[ATTRS_FIELDS])
{
    out[0] = htole64(r->key);
    out[1] = htole64(r->version);
    out[2] = htole64((uint64_t)r->sequence);
    out[3] = htole64((uint64_t)r->stored_ns);
    out[4] = htole64((uint64_t)r->mtime_ns);
    out[5] = htole64(r->flags & (ATTRS_FLAGS | ATTRS_MODE));
}

struct attrs_record attrs_unpack(const uint8_t *p)
{
    return (struct attrs_record){.key = attrs_get_number(p),
                                 .version = attrs_get_number(p + ATTRS_NUMBER),
                                 .sequence = (int64_t)attrs_get_number(p + 2 * ATTRS_NUMBER),
                                 .stored_ns = (int64_t)attrs_get_number(p + 3 * ATTRS_NUMBER),
                                 .mtime_ns = (int64_t)attrs_get_number(p + 4 * ATTRS_NUMBER),
                                 .flags = attrs_get_number(p + 5 * ATTRS_NUMBER) &
                                          (ATTRS_FLAGS | ATTRS_MODE)};
}

void attrs_format(uint64_t id, const struct attrs_record *record, char text[ZC_ATTRS_TEXT])
{
    uint64_t numbers[1 + ATTRS_FIELDS] = {htole64(id)};
    attrs_pack(record, numbers + 1);
    zc_hex(text, numbers, sizeof(numbers));
}

int attrs_parse(const char *text, uint64_t *id, struct attrs_record *record)
{
    uint8_t bytes[ATTRS_NUMBER + ATTRS_RECORD_BYTES];
    if (!zc_hex_decode(text, sizeof(bytes), ZC_HEX_LOWER_CASE, bytes))
        return -EBADMSG;
    *id = attrs_get_number(bytes);
    *record = attrs_unpack(bytes + ATTRS_NUMBER);
    return 0;
}
