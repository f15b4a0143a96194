/* SPDX-License-Identifier: Apache-2.0 */
/* A reader and a writer for the Protocol Buffers wire format. */
#include "base/protobuf.h"

#include "base/varint.h"

#include <errno.h>
#include <string.h>

#define PB_NUMBER_MAX ((1U << 29) - 1)

bool zc_pb_read_varint(struct zc_pb_bytes *in, uint64_t *out)
{
    size_t n = zc_varint_decode(in->p, in->n, out);
    if (n > 0)
        *in = (struct zc_pb_bytes){in->p + n, in->n - n};
    return n > 0;
}

int zc_pb_next(struct zc_pb_bytes *message, struct zc_pb_field *out)
{
    uint64_t tag, length = 0;
    if (message->n == 0)
        return 0;
    if (!zc_pb_read_varint(message, &tag) || tag >> 3 == 0 || tag >> 3 > PB_NUMBER_MAX)
        return -EBADMSG;
    struct zc_pb_field field = {.number = (uint32_t)(tag >> 3)};
    bool valid = true;
    switch (tag & 7) {
    case ZC_PB_VARINT:
        valid = zc_pb_read_varint(message, &field.varint);
        break;
    case ZC_PB_DELIMITED:
        valid = zc_pb_read_varint(message, &length);
        break;
    case ZC_PB_FIXED64:
        length = 8;
        break;
    case ZC_PB_FIXED32:
        length = 4;
        break;
    default: /* groups, which proto3 does not have */
        return -EBADMSG;
    }
    if (!valid || length > message->n)
        return -EBADMSG;
    field.type = (enum zc_pb_type)(tag & 7);
    field.bytes = (struct zc_pb_bytes){message->p, (size_t)length};
    message->p += length;
    message->n -= length;
    *out = field;
    return 1;
}

int zc_pb_find(struct zc_pb_bytes message, uint32_t number, enum zc_pb_type type,
               struct zc_pb_field *out)
{
    struct zc_pb_field field, found = {0};
    int r;
    while ((r = zc_pb_next(&message, &field)) > 0) {
        if (field.number != number)
            continue;
        if (field.type != type)
            return -EBADMSG;
        found = field;
    }
    if (r < 0)
        return r;
    *out = found;
    return found.number != 0;
}

static void pb_write_varint(struct zc_buf *out, uint64_t value)
{
    uint8_t bytes[ZC_VARINT_MAX];
    zc_buf_add(out, bytes, zc_varint_encode(value, bytes));
}

static void pb_add_delimited(struct zc_buf *out, uint32_t number, const char *p, size_t n)
{
    pb_write_varint(out, (uint64_t)number << 3 | ZC_PB_DELIMITED);
    pb_write_varint(out, n);
    if (n > 0)
        zc_buf_add(out, p, n);
}

void zc_pb_add_varint(struct zc_buf *out, uint32_t number, uint64_t value)
{
    pb_write_varint(out, (uint64_t)number << 3 | ZC_PB_VARINT);
    pb_write_varint(out, value);
}

void zc_pb_add_string(struct zc_buf *out, uint32_t number, const char *value)
{
    pb_add_delimited(out, number, value, strlen(value));
}

void zc_pb_add_message(struct zc_buf *out, uint32_t number, const struct zc_buf *message)
{
    pb_add_delimited(out, number, message->p, message->len);
    out->failed |= message->failed;
}
