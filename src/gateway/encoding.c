/* SPDX-License-Identifier: Apache-2.0 */
/* Parsers and formatters for requests and responses: request targets, ETags, ranges, dates and XML.
 * All functions are pure. */
#include "gateway/internal.h"

#include "backend/aws/text.h"
#include "base/codec.h"
#include "base/digest.h"
#include "base/units.h"
#include "base/utf8.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* ---- targets ---- */

bool gateway_decode(char *s, bool plus)
{
    for (char *c = s; plus && (c = strchr(c, '+'));)
        *c = ' ';
    return zc_percent_decode_strict(s);
}

int gateway_target_parse(const char *target, struct gateway_target *out)
{
    *out = (struct gateway_target){.text = strdup(target)};
    if (!out->text)
        return -ENOMEM;
    char *rest = out->text;
    out->path = strsep(&rest, "?");
    if (*out->path != '/' || !gateway_decode(out->path, false))
        return -EINVAL;
    while (rest) {
        char *value = strsep(&rest, "&"), *name = strsep(&value, "=");
        if (!*name && !value)
            continue;
        if (out->n == GATEWAY_PARAMS || !gateway_decode(name, true) ||
            (value && !gateway_decode(value, true)))
            return -EINVAL;
        out->params[out->n++] = (struct gateway_param){name, value ? value : name + strlen(name)};
    }
    return 0;
}

void gateway_target_free(struct gateway_target *t)
{
    free(t->text);
    *t = (struct gateway_target){0};
}

const char *gateway_target_get(const struct gateway_target *t, const char *name)
{
    for (unsigned i = 0; i < t->n; i++)
        if (strcmp(t->params[i].name, name) == 0)
            return t->params[i].value;
    return NULL;
}

static int text_compare(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* Signatures sort parameters by encoded name, then by encoded value. Sorting "name=value" strings
 * would be wrong, because '-', '.', '%' and digits sort before '='. So a space, which sorts before
 * all of them, separates name and value until the sort is done. */
void gateway_target_query(const struct gateway_target *t, const char *except, struct zc_buf *out)
{
    char *all[GATEWAY_PARAMS];
    unsigned n = 0;
    for (unsigned i = 0; i < t->n; i++) {
        const struct gateway_param *p = &t->params[i];
        struct zc_buf b = {0};
        if (except && strcmp(p->name, except) == 0)
            continue;
        zc_buf_add_urlenc(&b, p->name, strlen(p->name), false);
        zc_buf_addc(&b, ' ');
        zc_buf_add_urlenc(&b, p->value, strlen(p->value), false);
        all[n] = zc_buf_steal(&b);
        if (!all[n]) {
            out->failed = true;
            break;
        }
        n++;
    }
    qsort(all, n, sizeof(all[0]), text_compare);
    for (unsigned i = 0; i < n; i++) {
        if (i)
            zc_buf_addc(out, '&');
        *strchr(all[i], ' ') = '=';
        zc_buf_adds(out, all[i]);
        free(all[i]);
    }
}

/* ---- ETags, ranges, dates ---- */

void gateway_etag(const char *version, char out[GATEWAY_ETAG_BYTES])
{
    const char *etag = NULL;
    int64_t mtime_s;
    uint64_t size;
    char hex[ZC_DIGEST_HEX + 1];
    if (s3_text_version_parse(version, &etag, &mtime_s, &size) == 0 && etag) {
        snprintf(out, GATEWAY_ETAG_BYTES, "%s", etag);
        return;
    }
    zc_digest_hex(hex, zc_digest_of(0, version, strlen(version)));
    snprintf(out, GATEWAY_ETAG_BYTES, "\"%s-1\"", hex);
}

bool gateway_etag_matches(const char *list, const char *etag)
{
    size_t m = strlen(etag);
    s3_text_etag(&etag, &m);
    while (*list) {
        size_t n = strcspn(list, ","), len = n;
        const char *one = list + strspn(list, " \t");
        len = one < list + n ? n - (size_t)(one - list) : 0;
        while (len && (one[len - 1] == ' ' || one[len - 1] == '\t'))
            len--;
        if (len == 1 && *one == '*')
            return true;
        s3_text_etag(&one, &len);
        if (len == m && memcmp(one, etag, m) == 0)
            return true;
        list += n + (list[n] == ',');
    }
    return false;
}

int gateway_range(const char *text, uint64_t size, uint64_t *off, uint64_t *len)
{
    uint64_t first = UINT64_MAX, last = UINT64_MAX; /* A number that overflows saturates. */
    *off = 0;
    *len = size;
    if (!text || strncmp(text, "bytes=", 6) != 0)
        return 0;
    text += 6;
    const char *end = text + strlen(text);
    bool has_first = zc_parse_digits(&text, end, UINT64_MAX, &first) != -EINVAL;
    if (*text++ != '-')
        return 0;
    bool has_last = zc_parse_digits(&text, end, UINT64_MAX, &last) != -EINVAL;
    if (*text || (!has_first && !has_last) || (has_first && has_last && last < first))
        return 0; /* Several ranges, or a malformed one: S3 ignores the header. */
    if (!has_first) {
        first = size - ZC_MIN(last, size);
        has_last = false;
        if (last == 0)
            return -ERANGE;
    }
    if (first >= size)
        return -ERANGE;
    *off = first;
    *len = (has_last ? ZC_MIN(last, size - 1) : size - 1) - first + 1;
    return 1;
}

void gateway_iso_date(int64_t ns, char out[32])
{
    time_t t = (time_t)(ns / ZC_NS_PER_S);
    struct tm tm = {0};
    gmtime_r(&t, &tm);
    strftime(out, 32, "%Y-%m-%dT%H:%M:%S.000Z", &tm);
}

bool gateway_is_directory_key(const char *key)
{
    return *key && key[strlen(key) - 1] == '/';
}

void gateway_encoding(const char *value, size_t n, struct zc_buf *out)
{
    zc_autofree char *copy = strndup(value, n);
    char *rest = copy, *one;
    while ((one = strsep(&rest, ","))) { /* Spaces between the encodings are preserved. */
        const char *word = one + strspn(one, " ");
        if (*word && strcasecmp(word, "aws-chunked") != 0)
            zc_buf_addf(out, "%s%s", out->len ? "," : "", out->len ? one : word);
    }
}

/* ---- XML ---- */

void gateway_xml_text(struct zc_buf *b, const char *s)
{
    for (size_t n; *s; s += n ? n : 1) {
        char c = *s;
        n = (unsigned char)c < 0x80 ? 1 : zc_utf8_length(s); /* The call would slow listings. */
        if (n == 0 || (n == 1 && c < 0x20 && !strchr("\t\n\r", c)))
            zc_buf_adds(b, ZC_UTF8_REPLACEMENT);
        else if (c == '&')
            zc_buf_adds(b, "&amp;");
        else if (c == '<')
            zc_buf_adds(b, "&lt;");
        else if (c == '>')
            zc_buf_adds(b, "&gt;");
        else if (c == '"')
            zc_buf_adds(b, "&quot;");
        else if (n == 1 && c < 0x20)
            zc_buf_addf(b, "&#%d;", c);
        else
            zc_buf_add(b, s, n);
    }
}

void gateway_xml(struct zc_buf *b, const char *name, const char *text)
{
    gateway_xml_key(b, false, name, text);
}

void gateway_xml_key(struct zc_buf *b, bool url, const char *name, const char *key)
{
    zc_buf_addf(b, "<%s>", name);
    if (url)
        zc_buf_add_urlenc(b, key, strlen(key), true);
    else
        gateway_xml_text(b, key);
    zc_buf_addf(b, "</%s>", name);
}
