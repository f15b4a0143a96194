/* SPDX-License-Identifier: Apache-2.0 */
/* Encoding and decoding of recovery records, in the text format that record.h describes. */
#include "data/staging/recovery/record.h"

#include "base/codec.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define RECORD_FIRST "zcache-staged 1\n"
#define RECORD_LAST "end\n"

void stage_record_free(struct stage_record *r)
{
    free(r->source);
    free(r->credentials);
    free(r->path);
    free(r->mark);
    free(r->base);
    free(r->upload);
    free(r->upload_path);
    free(r->error);
    free(r->away);
    free(r->version);
    free(r->fingerprint);
    free(r->to);
    *r = (struct stage_record){0};
}

/* ------------------------------------------------------------------ writing */

void record_add_value(struct zc_buf *out, const char *value)
{
    for (const unsigned char *c = (const unsigned char *)value; *c; c++) {
        if (*c > ' ' && *c < 0x7f && *c != '%')
            zc_buf_addc(out, (char)*c);
        else
            zc_buf_addf(out, "%%%02X", *c);
    }
}

static void encode_text(struct zc_buf *out, const char *key, const char *value)
{
    if (!value)
        return;
    zc_buf_addf(out, "%s ", key);
    record_add_value(out, value);
    zc_buf_addc(out, '\n');
}

static void encode_number(struct zc_buf *out, const char *key, bool present, int64_t value)
{
    if (present)
        zc_buf_addf(out, "%s %" PRId64 "\n", key, value);
}

static void encode_flag(struct zc_buf *out, const char *key, bool value)
{
    encode_number(out, key, value, 1);
}

int stage_record_encode(const struct stage_record *r, struct zc_buf *out)
{
    zc_buf_adds(out, RECORD_FIRST);
    encode_text(out, "source", r->source);
    encode_text(out, "path", r->path);
    encode_number(out, "mode", r->set.mode_set, r->set.mode);
    encode_number(out, "uid", r->set.uid_set, r->set.uid);
    encode_number(out, "gid", r->set.gid_set, r->set.gid);
    encode_number(out, "mtime_ns", r->set.mtime_set, r->set.mtime_ns);
    encode_flag(out, "exclusive", r->exclusive);
    encode_flag(out, "changes", r->changes);
    encode_flag(out, "safe", r->safe);
    encode_number(out, "sealed", r->bounded || r->finished, (int64_t)r->sealed);
    encode_flag(out, "synced", r->synced);
    encode_text(out, "mark", r->mark);
    encode_text(out, "base", r->base);
    encode_number(out, "since_ns", true, r->since_ns);
    encode_text(out, "upload", r->upload);
    encode_text(out, "upload_path", r->upload_path);
    encode_text(out, "error", r->error);
    encode_text(out, "away", r->away);
    encode_number(out, "span", r->span != 0, (int64_t)r->span);
    encode_text(out, "version", r->version);
    encode_number(out, "version_size", r->version_size != 0, (int64_t)r->version_size);
    encode_text(out, "fingerprint", r->fingerprint);
    encode_text(out, "to", r->to);
    zc_buf_adds(out, RECORD_LAST);
    return out->failed ? -ENOMEM : 0;
}

/* ------------------------------------------------------------------ reading */

/* One "KEY VALUE" line. Neither string is NUL-terminated. */
struct field {
    const char *key, *value;
    size_t key_len, value_len;
};

static bool field_is(const struct field *f, const char *key)
{
    return f->key_len == strlen(key) && memcmp(f->key, key, f->key_len) == 0;
}

int record_parse_value(const char *s, size_t n, char **out)
{
    zc_autofree char *text = strndup(s, n);
    if (!text)
        return -ENOMEM;
    if (!zc_percent_decode_strict(text))
        return -EBADMSG;
    *out = zc_steal_ptr(&text);
    return 0;
}

static int decode_text(const struct field *f, char **out)
{
    if (*out) /* a repeated key is an error */
        return -EBADMSG;
    return record_parse_value(f->value, f->value_len, out);
}

static int decode_number(const struct field *f, int64_t min, int64_t max, int64_t *out)
{
    const char *s = f->value;
    size_t n = f->value_len;
    char digits[24], *end;
    if (n == 0 || n >= sizeof(digits) || !strchr("-0123456789", s[0]))
        return -EBADMSG;
    memcpy(digits, s, n);
    digits[n] = '\0';
    errno = 0;
    *out = strtoll(digits, &end, 10);
    return errno || *end || *out < min || *out > max ? -EBADMSG : 0;
}

static int decode_flag(const struct field *f, bool *out)
{
    int64_t number;
    *out = true;
    return decode_number(f, 0, 1, &number);
}

static int decode_id(const struct field *f, uint32_t *out, bool *is_set)
{
    int64_t number = 0;
    int e = decode_number(f, 0, UINT32_MAX, &number);
    *out = (uint32_t)number;
    *is_set = true;
    return e;
}

static int decode_size(const struct field *f, uint64_t *out)
{
    int64_t number = 0;
    int e = decode_number(f, 0, INT64_MAX, &number);
    *out = (uint64_t)number;
    return e;
}

static int decode_mtime(const struct field *f, struct zc_set *set)
{
    set->mtime_set = true;
    return decode_number(f, INT64_MIN, INT64_MAX, &set->mtime_ns);
}

static int decode_field(const struct field *f, struct stage_record *r)
{
    if (field_is(f, "source"))
        return decode_text(f, &r->source);
    if (field_is(f, "path"))
        return decode_text(f, &r->path);
    if (field_is(f, "mode"))
        return decode_id(f, &r->set.mode, &r->set.mode_set);
    if (field_is(f, "uid"))
        return decode_id(f, &r->set.uid, &r->set.uid_set);
    if (field_is(f, "gid"))
        return decode_id(f, &r->set.gid, &r->set.gid_set);
    if (field_is(f, "mtime_ns"))
        return decode_mtime(f, &r->set);
    if (field_is(f, "exclusive"))
        return decode_flag(f, &r->exclusive);
    if (field_is(f, "changes"))
        return decode_flag(f, &r->changes);
    if (field_is(f, "safe"))
        return decode_flag(f, &r->safe);
    if (field_is(f, "sealed")) {
        r->bounded = true;
        return decode_size(f, &r->sealed);
    }
    if (field_is(f, "synced"))
        return decode_flag(f, &r->synced);
    if (field_is(f, "mark"))
        return decode_text(f, &r->mark);
    if (field_is(f, "base"))
        return decode_text(f, &r->base);
    if (field_is(f, "since_ns"))
        return decode_number(f, INT64_MIN, INT64_MAX, &r->since_ns);
    if (field_is(f, "upload"))
        return decode_text(f, &r->upload);
    if (field_is(f, "upload_path"))
        return decode_text(f, &r->upload_path);
    if (field_is(f, "error"))
        return decode_text(f, &r->error);
    if (field_is(f, "away"))
        return decode_text(f, &r->away);
    if (field_is(f, "span"))
        return decode_size(f, &r->span);
    if (field_is(f, "version"))
        return decode_text(f, &r->version);
    if (field_is(f, "version_size"))
        return decode_size(f, &r->version_size);
    if (field_is(f, "fingerprint"))
        return decode_text(f, &r->fingerprint);
    if (field_is(f, "to"))
        return decode_text(f, &r->to);
    return -EBADMSG;
}

static int decode_line(struct stage_record *r, const char *line, size_t n)
{
    const char *blank = memchr(line, ' ', n);
    if (!blank)
        return -EBADMSG;
    size_t key_len = (size_t)(blank - line);
    const struct field f = {
        .key = line, .key_len = key_len, .value = blank + 1, .value_len = n - key_len - 1};
    return decode_field(&f, r);
}

bool record_is_path(const char *path)
{
    size_t n = path ? strlen(path) : 0;
    return n > 0 && path[0] != '/' && path[n - 1] != '/';
}

int stage_record_decode(const char *p, size_t n, struct stage_record *out)
{
    struct stage_record r = {0};
    const size_t first = strlen(RECORD_FIRST), last = strlen(RECORD_LAST);
    if (n < first + last || memchr(p, '\0', n) || memcmp(p, RECORD_FIRST, first) != 0 ||
        memcmp(p + n - last, RECORD_LAST, last) != 0)
        return -EBADMSG;
    const char *end = p + n - last;
    int e = 0;
    for (p += first; p < end && e == 0;) {
        const char *line = p, *stop = memchr(p, '\n', (size_t)(end - p));
        e = stop ? decode_line(&r, line, (size_t)(stop - line)) : -EBADMSG;
        p = stop ? stop + 1 : end;
    }
    if (e == 0 &&
        (!r.source || !record_is_path(r.path) || !r.upload != !r.upload_path ||
         (r.upload && !record_is_path(r.upload_path)) || !r.away != !r.version ||
         !r.away != !r.span || (r.version && strlen(r.version) > ZC_VERSION_MAX) ||
         (r.fingerprint && strlen(r.fingerprint) > RECORD_FINGERPRINT_MAX) ||
         (r.base && strlen(r.base) > ZC_VERSION_MAX) ||
         (r.mark && strlen(r.mark) != ZC_MARK_BYTES - 1) || (r.to && !record_is_path(r.to))))
        e = -EBADMSG;
    r.finished = r.bounded && !r.safe;
    r.bounded = r.bounded && r.safe;
    if (e < 0)
        stage_record_free(&r);
    else
        *out = r;
    return e;
}
