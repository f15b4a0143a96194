/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The view of a versioned bucket at a past time (--version-at).
 *
 * ListObjectVersions returns all versions of a key, newest first. The first version that is not
 * newer than the given time is the visible one, unless it is a delete marker. Its S3 version ID is
 * prepended to the version string ("vID "), and reads request that ID.
 *
 * HEAD cannot select a version by time, so single names are looked up by listings too (stat.c). S3
 * reports common prefixes without times, so a directory is visible if it has ever had content, and
 * may appear empty.
 */
#include "backend/aws/provider.h"
#include "backend/s3/internal.h"

#include "base/timestamp.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Separates the key from the version ID in a continuation token. An empty ID means that the
 * remaining versions of the key are skipped. */
#define VERSIONS_ID '\x02'

int zc_s3_time(const char *text, int64_t *s)
{
    static const char *const ends[] = {"", "Z", "T00:00:00Z", ":00Z"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ends); i++) {
        char whole[64];
        int64_t ns;
        int n = snprintf(whole, sizeof(whole), "%s%s", text, ends[i]);
        if (n < (int)sizeof(whole) && s3_decode_time(whole, &ns) == 0 && ns > 0 &&
            ns < ZC_TIMESTAMP_MAX_S * ZC_NS_PER_S) {
            *s = ns / ZC_NS_PER_S;
            return 0;
        }
    }
    return -EINVAL;
}

/* ---- pages ---- */

void s3_versions_query(struct zc_buf *q, const struct s3_page *p)
{
    const char *key = p->token ? p->token + (*p->token == *S3_XML_MARKER) : "";
    const char *id = strrchr(key, VERSIONS_ID);
    size_t n = id ? (size_t)(id - key) : strlen(key);
    zc_buf_adds(q, p->recursive ? "encoding-type=url" : "delimiter=%2F&encoding-type=url");
    if (n) {
        zc_buf_adds(q, "&key-marker=");
        zc_buf_add_urlenc(q, key, n, false);
    }
    zc_buf_addf(q, "&max-keys=%u", p->max);
    zc_query_add(q, "&prefix=", p->prefix);
    if (id && id[1])
        zc_query_add(q, "&version-id-marker=", id + 1);
    zc_buf_adds(q, "&versions=");
}

/* Builds the continuation token. The next page starts at the next key, or within the last key if
 * its visible version has not been found yet (`decided` is false). */
static int versions_token(struct s3_xml_list *l, struct s3_xml_span last, bool decided)
{
    struct s3_xml_span key = l->token, id = l->version_marker;
    bool same =
        key.len == last.len && memcmp(l->text.p + key.at, l->text.p + last.at, key.len) == 0;
    size_t at = l->text.len;
    if (zc_buf_reserve(&l->text, key.len + id.len + 2) < 0)
        return -ENOMEM;
    zc_buf_add(&l->text, l->text.p + key.at, key.len);
    zc_buf_addc(&l->text, VERSIONS_ID);
    if (same && !decided)
        zc_buf_add(&l->text, l->text.p + id.at, id.len);
    l->token = (struct s3_xml_span){at, l->text.len - at};
    l->by_marker = false;
    return 0;
}

int s3_versions_pick(struct s3_xml_list *l, int64_t at_s, const char *token)
{
    const char *id = token ? strrchr(token, VERSIONS_ID) : NULL, *key = token;
    /* `key` and `len` are the last key whose visible version has been found. */
    size_t len = id && !id[1] ? (size_t)(id - token) : 0, n = 0;
    struct s3_xml_span last = {0};
    bool decided = false;
    if (!l->versions)
        return -ENOTSUP;
    for (size_t i = 0; i < l->n_objects; i++) {
        const struct s3_xml_object *o = &l->objects[i];
        last = o->key;
        decided = len && len == last.len && memcmp(key, l->text.p + last.at, len) == 0;
        if (decided || o->mtime_ns / ZC_NS_PER_S > at_s)
            continue;
        decided = true;
        key = l->text.p + last.at;
        len = last.len;
        if (!o->deleted)
            l->objects[n++] = *o;
    }
    l->n_objects = n;
    return l->truncated ? versions_token(l, last, decided) : 0;
}

const char *s3_versions_id(const char *version, size_t *n)
{
    const char *end = *version == 'v' ? strchr(version, ' ') : NULL;
    *n = end ? (size_t)(end - version - 1) : 0;
    return end ? end + 1 : version;
}

bool s3_versions_continue(const struct s3_xml_list *l, const char *key)
{
    size_t n = strlen(key);
    return l->truncated && l->token.len > n + 1 && memcmp(l->text.p + l->token.at, key, n) == 0 &&
           l->text.p[l->token.at + n] == VERSIONS_ID;
}
