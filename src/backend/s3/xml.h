/* SPDX-License-Identifier: Apache-2.0 */
/* S3's XML answers. Streaming, bounded; a document type (and with it every entity but XML's own
 * five) is refused. */
#ifndef ZC_BACKEND_S3_XML_H
#define ZC_BACKEND_S3_XML_H

#include "aws/text.h"
#include "base/base.h"
#include "base/buf.h"

#define S3_XML_KEYS_MAX 100000 /* of a page; AWS sends 1,000 */

struct s3_xml_span {
    size_t at, len; /* in text.p */
};

struct s3_xml_object {
    struct s3_xml_span key, etag, version; /* version: its id, in a list of versions */
    uint64_t size;
    char class[S3_CLASS_BYTES]; /* see s3_text_class */
    int64_t mtime_ns;           /* 0: none */
    bool archived;              /* in a class of storage that nobody can read from ... */
    bool restored;              /* ... but for a copy that was asked for */
    bool deleted;               /* no object: this version says that there is none */
};

/* What the token of a page begins with that a store of version 1 is asked for, by the name behind
   which it begins. XML has no such character, so no store's own token has it. */
#define S3_XML_MARKER "\x01"

/* One page of ListObjectsV2, ListObjects or ListObjectVersions. Keys are decoded once s3_xml_list_end has
   succeeded. */
struct s3_xml_list {
    struct zc_buf text;
    struct s3_xml_object *objects;
    size_t n_objects, objects_cap;
    struct s3_xml_span *prefixes;
    size_t n_prefixes, prefixes_cap;
    bool truncated;
    struct s3_xml_span
        token; /* NextContinuationToken, or the marker of the next page; len 0: none */
    bool by_marker;
    bool versions; /* it is a list of versions */
    struct s3_xml_span
        version_marker; /* whose next page begins behind this one of the token's key */
    bool url_encoded;   /* names came encoded, and so just as they are in the store */
    struct s3_xml_parser *parser;
};

/* 0 or -ENOMEM. */
int s3_xml_list_init(struct s3_xml_list *l);
/* Takes the next bytes of the document. 0, -EBADMSG or -ENOMEM. */
int s3_xml_list_feed(struct s3_xml_list *l, const void *p, size_t n);
/* The document ends here. 0, -EBADMSG or -ENOMEM. */
int s3_xml_list_end(struct s3_xml_list *l);
/* After s3_xml_list_end of a truncated page: the token of the next one. Caller frees; NULL when
   memory is short. */
char *s3_xml_token(const struct s3_xml_list *l);
void s3_xml_list_free(struct s3_xml_list *l);

#endif
