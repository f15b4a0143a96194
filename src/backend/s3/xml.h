/* SPDX-License-Identifier: Apache-2.0 */
/* The streaming parser for S3 listings. Its memory is bounded. It rejects a document type
 * declaration, and thereby every entity other than the five predefined ones. */
#ifndef ZC_BACKEND_S3_XML_H
#define ZC_BACKEND_S3_XML_H

#include "backend/aws/text.h"
#include "base/base.h"
#include "base/buf.h"

#define S3_XML_KEYS_MAX 100000 /* maximum number of keys on a page; Amazon sends 1,000 */

struct s3_xml_span {
    size_t at, len; /* offset and length within the list's `text` buffer */
};

struct s3_xml_object {
    /* `version` is the S3 version ID, in a list of versions */
    struct s3_xml_span key, etag, version;
    uint64_t size;
    char class[S3_CLASS_BYTES]; /* storage class, normalized by s3_text_class */
    int64_t mtime_ns;           /* 0 if absent */
    bool archived;              /* the storage class is an archive, which cannot be read directly */
    bool restored;              /* a readable copy of the archived object has been restored */
    bool deleted;               /* this version is a delete marker */
};

/* The prefix of a continuation token for stores that have only ListObjects version 1. The rest of
 * the token is the key after which the next page starts. XML cannot contain this character, so no
 * store's own token does. */
#define S3_XML_MARKER "\x01"

/* One parsed page of ListObjectsV2, ListObjects or ListObjectVersions. Keys are URL-decoded only
 * after s3_xml_list_end has succeeded. */
struct s3_xml_list {
    struct zc_buf text;
    struct s3_xml_object *objects;
    size_t n_objects, objects_cap;
    struct s3_xml_span *prefixes;
    size_t n_prefixes, prefixes_cap;
    bool truncated;
    /* NextContinuationToken, or the marker of the next page; empty if absent. */
    struct s3_xml_span token;
    bool by_marker;
    bool has_checksums; /* some object has a checksum for which s3_sum_is_strong holds */
    bool versions;      /* the page comes from ListObjectVersions */
    /* The version ID within the token's key after which the next page starts. */
    struct s3_xml_span version_marker;
    bool url_encoded; /* the keys arrived URL-encoded, so they are exactly as in the store */
    struct s3_xml_parser *parser;
};

/* Initializes the list and its parser. Returns 0 or -ENOMEM. */
int s3_xml_list_init(struct s3_xml_list *l);
/* Parses the next bytes of the document. Returns 0, -EBADMSG or -ENOMEM. */
int s3_xml_list_feed(struct s3_xml_list *l, const void *p, size_t n);
/* Finishes parsing at the end of the document. Returns 0, -EBADMSG or -ENOMEM. */
int s3_xml_list_end(struct s3_xml_list *l);
/* Returns the continuation token of a completely parsed, truncated page, or NULL if out of memory.
 * The caller frees it. */
char *s3_xml_token(const struct s3_xml_list *l);
void s3_xml_list_free(struct s3_xml_list *l);

#endif
