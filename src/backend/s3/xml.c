/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Elements are told by their depth and name, so that an object's owner or checksum cannot be taken
 * for its key. The answer's encoding (encoding-type=url) may be told after the keys: they are
 * decoded at the end.
 */
#include "backend/s3/xml.h"

#include "backend/aws/text.h"
#include "backend/aws/checksum.h"
#include "base/date.h"
#include "base/text.h"
#include "base/units.h"

#include <errno.h>
#include <expat.h>
#include <string.h>

#define XML_LEAF_MAX ((size_t)16 << 10)
#define XML_TEXT_MAX ((size_t)64 << 20)
#define XML_DEPTH_MAX 16

enum xml_leaf {
    XML_NONE,
    XML_KEY,
    XML_ETAG,
    XML_PREFIX,
    XML_TOKEN,
    XML_MARKER,
    XML_VERSION,
    XML_VERSION_MARKER,
    XML_SIZE, /* from here on the text is not kept */
    XML_MTIME,
    XML_TRUNCATED,
    XML_ENCODING,
    XML_CLASS,
    XML_RESTORED,
    XML_CHECKSUM,
};

enum xml_group { XML_TOP, XML_CONTENTS, XML_PREFIXES, XML_OTHER };

struct s3_xml_parser {
    XML_Parser expat;
    int depth;
    enum xml_group group;
    enum xml_leaf leaf;
    size_t leaf_at; /* in text */
    bool root;
    bool has_key;
    struct s3_xml_object object;
    struct s3_xml_span marker; /* NextMarker */
    int err;
};

static void xml_fail(struct s3_xml_list *l, int err)
{
    if (l->parser->err == 0)
        l->parser->err = err;
    XML_StopParser(l->parser->expat, XML_FALSE);
}

static enum xml_leaf xml_leaf_of(enum xml_group group, int depth, const char *name)
{
    static const struct {
        enum xml_group group;
        int depth;
        enum xml_leaf leaf;
        const char *name;
    } leaves[] = {
        {XML_CONTENTS, 3, XML_KEY, "Key"},
        {XML_CONTENTS, 3, XML_ETAG, "ETag"},
        {XML_CONTENTS, 3, XML_SIZE, "Size"},
        {XML_CONTENTS, 3, XML_MTIME, "LastModified"},
        {XML_CONTENTS, 3, XML_CLASS, "StorageClass"},
        {XML_CONTENTS, 3, XML_CHECKSUM, "ChecksumAlgorithm"},
        {XML_CONTENTS, 4, XML_RESTORED, "RestoreExpiryDate"},
        {XML_PREFIXES, 3, XML_PREFIX, "Prefix"},
        {XML_TOP, 2, XML_TRUNCATED, "IsTruncated"},
        {XML_TOP, 2, XML_ENCODING, "EncodingType"},
        {XML_TOP, 2, XML_TOKEN, "NextContinuationToken"},
        {XML_TOP, 2, XML_MARKER, "NextMarker"},
        {XML_CONTENTS, 3, XML_VERSION, "VersionId"},
        {XML_TOP, 2, XML_MARKER, "NextKeyMarker"},
        {XML_TOP, 2, XML_VERSION_MARKER, "NextVersionIdMarker"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(leaves); i++)
        if (leaves[i].group == group && leaves[i].depth == depth &&
            strcmp(leaves[i].name, name) == 0)
            return leaves[i].leaf;
    return XML_NONE;
}

static void XMLCALL xml_start(void *arg, const XML_Char *name, const XML_Char **attrs)
{
    struct s3_xml_list *l = arg;
    struct s3_xml_parser *p = l->parser;
    if (++p->depth > XML_DEPTH_MAX) {
        xml_fail(l, -EBADMSG);
        return;
    }
    if (p->depth == 1) {
        l->versions = strcmp(name, "ListVersionsResult") == 0;
        p->root = l->versions || strcmp(name, "ListBucketResult") == 0;
        if (!p->root)
            xml_fail(l, -EBADMSG);
    } else if (p->depth == 2) {
        bool deleted = l->versions && strcmp(name, "DeleteMarker") == 0;
        bool object = deleted || strcmp(name, l->versions ? "Version" : "Contents") == 0;
        p->group = object                                ? XML_CONTENTS
                   : strcmp(name, "CommonPrefixes") == 0 ? XML_PREFIXES
                                                         : XML_TOP;
        p->object = (struct s3_xml_object){.deleted = deleted};
        p->has_key = false;
    }
    p->leaf = xml_leaf_of(p->group, p->depth, name);
    p->leaf_at = l->text.len;
}

static void XMLCALL xml_chars(void *arg, const XML_Char *s, int n)
{
    struct s3_xml_list *l = arg;
    struct s3_xml_parser *p = l->parser;
    if (p->leaf == XML_NONE)
        return;
    if (l->text.len - p->leaf_at + (size_t)n > XML_LEAF_MAX)
        xml_fail(l, -EBADMSG);
    else if (zc_buf_add(&l->text, s, (size_t)n) < 0)
        xml_fail(l, -ENOMEM);
}

static void xml_add_object(struct s3_xml_list *l)
{
    if (zc_grow(l->objects, l->objects_cap, l->n_objects + 1))
        l->objects[l->n_objects++] = l->parser->object;
    else
        xml_fail(l, -ENOMEM);
}

static void xml_add_prefix(struct s3_xml_list *l, struct s3_xml_span span)
{
    if (zc_grow(l->prefixes, l->prefixes_cap, l->n_prefixes + 1))
        l->prefixes[l->n_prefixes++] = span;
    else
        xml_fail(l, -ENOMEM);
}

static int xml_size(const char *s, size_t n, uint64_t *out)
{
    return n > 18 || zc_parse_uintn(s, n, 0, INT64_MAX, out) < 0 ? -EBADMSG : 0;
}

static void xml_leaf_end(struct s3_xml_list *l)
{
    struct s3_xml_parser *p = l->parser;
    struct s3_xml_span span = {p->leaf_at, l->text.len - p->leaf_at};
    const char *s = l->text.p ? l->text.p + span.at : "";

    switch (p->leaf) {
    case XML_KEY:
        p->object.key = span;
        p->has_key = true;
        break;
    case XML_ETAG:
        p->object.etag = span;
        break;
    case XML_VERSION:
        p->object.version = span;
        break;
    case XML_VERSION_MARKER:
        l->version_marker = span;
        break;
    case XML_PREFIX:
        xml_add_prefix(l, span);
        break;
    case XML_TOKEN:
        l->token = span;
        break;
    case XML_MARKER:
        p->marker = span;
        break;
    case XML_SIZE:
        if (xml_size(s, span.len, &p->object.size) < 0)
            xml_fail(l, -EBADMSG);
        break;
    case XML_MTIME:
        if (zc_date_parse(s, span.len, &p->object.mtime_ns) < 0)
            p->object.mtime_ns = 0;
        break;
    case XML_TRUNCATED:
        l->truncated = span.len == 4 && memcmp(s, "true", 4) == 0;
        break;
    case XML_ENCODING:
        l->url_encoded = span.len == 3 && memcmp(s, "url", 3) == 0;
        break;
    case XML_CLASS:
        p->object.archived = s3_text_archived(s, span.len);
        s3_text_class(s, span.len, p->object.class);
        break;
    case XML_RESTORED:
        p->object.restored = span.len > 0;
        break;
    case XML_CHECKSUM:
        l->has_checksums |= s3_sum_is_strong(s, span.len);
        break;
    case XML_NONE:
        return;
    }
    if (p->leaf >= XML_SIZE)
        l->text.len = p->leaf_at;
}

static void XMLCALL xml_end(void *arg, const XML_Char *name)
{
    struct s3_xml_list *l = arg;
    struct s3_xml_parser *p = l->parser;
    xml_leaf_end(l);
    p->leaf = XML_NONE;
    if (p->depth == 2 && p->group == XML_CONTENTS) {
        if (!p->has_key)
            xml_fail(l, -EBADMSG);
        else
            xml_add_object(l);
    }
    if (p->depth == 2)
        p->group = XML_TOP;
    if (l->n_objects + l->n_prefixes > S3_XML_KEYS_MAX)
        xml_fail(l, -EBADMSG);
    p->depth--;
}

static void XMLCALL xml_doctype(void *arg, const XML_Char *name, const XML_Char *sys,
                                const XML_Char *pub, int sub)
{
    xml_fail(arg, -EBADMSG);
}

int s3_xml_list_init(struct s3_xml_list *l)
{
    *l = (struct s3_xml_list){.text.max = XML_TEXT_MAX};
    l->parser = calloc(1, sizeof(*l->parser));
    if (l->parser)
        l->parser->expat = XML_ParserCreate("UTF-8");
    if (!l->parser || !l->parser->expat) {
        s3_xml_list_free(l);
        return -ENOMEM;
    }
    XML_SetUserData(l->parser->expat, l);
    XML_SetElementHandler(l->parser->expat, xml_start, xml_end);
    XML_SetCharacterDataHandler(l->parser->expat, xml_chars);
    XML_SetStartDoctypeDeclHandler(l->parser->expat, xml_doctype);
    return 0;
}

static int xml_feed(struct s3_xml_list *l, const void *p, size_t n, bool last)
{
    struct s3_xml_parser *x = l->parser;
    if (x->err == 0 && XML_Parse(x->expat, p, (int)n, last) != XML_STATUS_OK && x->err == 0)
        x->err = XML_GetErrorCode(x->expat) == XML_ERROR_NO_MEMORY ? -ENOMEM : -EBADMSG;
    return x->err;
}

int s3_xml_list_feed(struct s3_xml_list *l, const void *p, size_t n)
{
    const size_t step = (size_t)1 << 20;
    for (size_t at = 0; at < n; at += step) {
        int r = xml_feed(l, (const char *)p + at, ZC_MIN(step, n - at), false);
        if (r < 0)
            return r;
    }
    return 0;
}

static void xml_decode(struct s3_xml_list *l, struct s3_xml_span *s)
{
    if (s->len)
        s->len = s3_text_urldecode(l->text.p + s->at, s->len);
}

/* Version 1 of the listing may leave the marker out: then it is the last name. */
static struct s3_xml_span xml_marker(const struct s3_xml_list *l)
{
    if (l->parser->marker.len)
        return l->parser->marker;
    struct s3_xml_span key = {0}, prefix = {0};
    if (l->n_objects)
        key = l->objects[l->n_objects - 1].key;
    if (l->n_prefixes)
        prefix = l->prefixes[l->n_prefixes - 1];
    size_t n = ZC_MIN(key.len, prefix.len);
    int order = n ? memcmp(l->text.p + key.at, l->text.p + prefix.at, n) : 0;
    return order > 0 || (order == 0 && key.len > prefix.len) ? key : prefix;
}

int s3_xml_list_end(struct s3_xml_list *l)
{
    int r = xml_feed(l, "", 0, true);
    if (r < 0)
        return r;
    if (!l->parser->root)
        return -EBADMSG;
    if (l->url_encoded) {
        xml_decode(l, &l->parser->marker);
        for (size_t i = 0; i < l->n_objects; i++)
            xml_decode(l, &l->objects[i].key);
        for (size_t i = 0; i < l->n_prefixes; i++)
            xml_decode(l, &l->prefixes[i]);
    }
    if (l->truncated && l->token.len == 0) {
        l->token = xml_marker(l);
        l->by_marker = true;
    }
    return l->truncated && l->token.len == 0 ? -EBADMSG : 0;
}

char *s3_xml_token(const struct s3_xml_list *l)
{
    return zc_text_format("%s%.*s", l->by_marker ? S3_XML_MARKER : "", (int)l->token.len,
                          l->text.p + l->token.at);
}

void s3_xml_list_free(struct s3_xml_list *l)
{
    if (l->parser && l->parser->expat)
        XML_ParserFree(l->parser->expat);
    free(l->parser);
    free(l->objects);
    free(l->prefixes);
    zc_buf_free(&l->text);
    l->parser = NULL;
    l->objects = NULL;
    l->prefixes = NULL;
}
