/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Object properties: content type, user metadata, tags, encryption and storage class. S3 replaces
 * all of them together with an object's content, so a write that modifies a file must send them
 * again.
 */
#ifndef ZC_BACKEND_S3_PROPERTIES_H
#define ZC_BACKEND_S3_PROPERTIES_H

#include "backend/s3/internal.h"

/* ---- properties.c ---- */

#define S3_MARK "x-amz-meta-zcache-id" /* the header that stores zc_req.mark */

/* Collects the headers for a request that creates an object or starts a multipart upload. They are
 * the properties of an existing object, or the defaults for a new one. */
struct s3_meta {
    /* --- set by the operation --- */
    struct s3_call call; /* the operation sets call.key to the object to inspect */
    enum zc_keep keep;
    const char *mark; /* the mark to store with the new object, or "" */
    bool for_copy;    /* for CopyObject: the object must exist, and its tags are not needed */
    void (*done)(struct s3_meta *, int err);

    /* --- results --- */
    struct s3_sign_header *more; /* the headers; the array has space for one more */
    size_t n;
    char mark_there[ZC_MARK_BYTES];
    char etag[ZC_VERSION_MAX + 1]; /* from the HEAD of s3_meta_start; "" without one */
    int64_t modified_ns;           /* likewise */
    struct zc_buf about;           /* set by s3_meta_look: the metadata for readers, as lines */

    /* --- private --- */
    struct zc_buf text;       /* the collected headers, as lines "name: value" */
    char mode[16], mtime[32]; /* values of the headers for zc_req.set */
    bool protected;           /* the object has a checksum that a rewrite would lose */
    bool incomplete;          /* the object has metadata that the response could not express */
    unsigned tags;            /* nonzero if the object has tags */
};
/* Sends a HEAD for the object. Afterwards the call has the parsed response, and `m` has the
 * object's mark. The properties are cached for the next write to the object. */
void s3_meta_look(struct s3_meta *m);
/* Collects the headers. done() follows, possibly before this function returns. Errors are as in
 * backend.h, and `call` has the error message. */
void s3_meta_start(struct s3_meta *m);
/* Caches the headers with which the object was written, under its new ETag, so that the next write
 * to it needs no HEAD. */
void s3_meta_written(struct s3_meta *m, const char *etag);
/* Removes the inherited tags from `more` after a denied write. Returns false if there are none. */
bool s3_meta_drop_tags(struct s3_meta *m);
/* Returns the value of a header in `more`, or NULL. */
const char *s3_meta_value(const struct s3_meta *m, const char *name);
void s3_meta_free(struct s3_meta *m);

/* ---- header_cache.c ---- */

/* A cache of the properties of recently written or inspected objects. */
struct s3_header_cache *s3_header_cache_new(void);
void s3_header_cache_free(struct s3_header_cache *k);
void s3_header_cache_put(struct s3_header_cache *k, const char *key, const char *etag,
                         const char *lines);
/* Returns the cached header lines of a key, or NULL. If `etag` is not NULL, the entry must have
 * that ETag. The caller frees the result. */
char *s3_header_cache_get(struct s3_header_cache *k, const char *key, const char *etag);

/* ---- tags.c ---- */

/* Converts a GetObjectTagging response to a value for x-amz-tagging. Returns 0, -EBADMSG or
 * -ENOMEM. */
int s3_tags_parse(const char *p, size_t n, struct zc_buf *out);

/* ---- media_type.c ---- */

/* Returns the media type for a file name, or NULL if its suffix is unknown. */
const char *s3_type_of(const char *name);

#endif
