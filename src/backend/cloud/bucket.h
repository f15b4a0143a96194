/* SPDX-License-Identifier: Apache-2.0 */
/* A backend for a bucket of objects. It implements the operations, and a struct cloud_api supplies the
 * requests and responses of one service. write.h has the operations that write. */
#ifndef ZC_BACKEND_CLOUD_BUCKET_H
#define ZC_BACKEND_CLOUD_BUCKET_H

#include "backend/cloud/cloud.h"
#include "backend/http/listing.h"
#include "backend/http/store.h"
#include "backend/paging.h"

struct cloud_bucket;
struct cloud_object;
struct cloud_write_api;

/* The request for one page of a listing, and its result. */
struct cloud_page {
    struct http_call call;
    const char *prefix;
    char *start;                 /* the first key to list, or NULL; only with traits.trees */
    bool skips_start;            /* the key `start` itself is not wanted */
    unsigned max;                /* 0: the store's page size */
    char *token;                 /* of this page; NULL for the first */
    char *next_token;            /* NULL after the last page */
    struct http_listing listing; /* recursive if listing.from is set */
    struct zc_paging paging;
    /* If set, the page lists all keys with the prefix, and passes them here instead of to `listing`.
     * Returns 0 or a negative errno. */
    int (*on_object)(struct cloud_page *, const char *key, const struct cloud_object *);
    /* With on_object and cloud_bucket.has_folders: folders instead of objects. */
    bool lists_folders;
};

/* The metadata of one object, from a response. */
struct cloud_object {
    struct zc_attr attr;
    char version[ZC_VERSION_MAX + 1];
    char crc32c[ZC_CRC32C_BYTES]; /* of the whole object, in base64; "" if unknown */
    char mark[ZC_MARK_BYTES];     /* of a lookup; "" if it has none */
    int64_t exact_mtime_ns;       /* attr.mtime_ns before it was cut to seconds */
    bool is_folder; /* a directory of a hierarchical namespace, which arises with its first file */
    bool is_leaf;   /* a file of a hierarchical namespace, below which no key can lie */
    bool is_part;   /* a temporary object of a multipart upload, which listings hide */
};

enum cloud_key_class {
    CLOUD_KEY_ORDINARY,
    CLOUD_KEY_IMPOSSIBLE, /* the service allows no such key */
    CLOUD_KEY_AMBIGUOUS,  /* the service may respond with another object, so a listing decides */
};

/* Parsers return 0, -ENOMEM or -EBADMSG, and may set the call's message. */
struct cloud_api {
    struct http_protocol http;
    const char *scheme;
    enum http_call_kind lookup; /* the kind of call that returns an object's metadata */
    enum cloud_key_class (*classify)(const char *key);
    /* The marker "dir/" is stored as the object "dir", which a lookup reports as ZC_KIND_DIR. */
    bool bare_markers;
    const struct cloud_write_api *write;

    /* These set the URL and the headers of a call. A download has a version, and a lookup NULL. */
    void (*request_page)(struct cloud_page *);
    void (*request_object)(struct http_call *, const char *key, const char *version);
    /* Requests a folder, whose key ends in '/'. Needed only with cloud_bucket.has_folders. */
    void (*request_folder)(struct http_call *, const char *key);

    /* Does the response prove that it comes from the service? */
    bool (*has_evidence)(const struct http_call *);
    /* Maps the service's error response to a result of http_call.check. */
    int (*error)(struct http_call *);
    int (*parse_page)(struct cloud_page *, const char *p, size_t n);
    int (*parse_lookup)(struct http_call *, struct cloud_object *);
    /* Gets the version and the checksum from the headers of a download. */
    int (*parse_download)(struct http_call *, struct cloud_object *);

    /* Completes the probe, and may block. Optional. */
    int (*probe)(struct cloud_bucket *, struct zc_error *);
};

/* The first member of the backend's struct, which is freed with it. */
struct cloud_bucket {
    struct http_store store;
    struct zc_backend_ops ops;
    const struct cloud_api *api;
    char *name;
    char *prefix; /* "" or "a/b/" */
    int64_t probe_ns;
    bool writable;
    atomic_bool exists;      /* the probe has listed the bucket */
    atomic_bool has_folders; /* a directory can exist without any key */
};

/* Initializes a zeroed bucket; cfg->endpoint is required. Free it with zc_backend_free, even after a
 * failure. The caller then sets store.creds, which the probe loads. */
int cloud_bucket_init(struct cloud_bucket *b, const struct cloud_api *api, struct zc_net *net,
                      const struct zc_cloud_config *cfg, struct zc_error *err);

static inline struct cloud_bucket *cloud_bucket_of(const struct http_op *op)
{
    return zc_container_of(op->store, struct cloud_bucket, store);
}

/* ---- response.c ---- */

/* Judges a response by its status and evidence alone, like http_call.check. */
int cloud_check_status(struct http_call *c);
/* The same for a lookup, whose result it stores. */
int cloud_check_lookup(struct http_call *c, struct cloud_object *out);
/* Completes the check of a successful response, given the result of its parser. */
int cloud_check_parsed(struct http_call *c, int result);
/* Returns the result for an error response that has no special meaning, and sets its message. */
int cloud_error(struct http_call *c, const char *description);
/* The same for a write that the store refuses until somebody applies the remedy. */
int cloud_error_refused(struct http_call *c, const char *cause, const char *description,
                        const char *remedy);
/* The same for an object that a retention policy or a hold protects. */
int cloud_error_protected(struct http_call *c, const char *cause, const char *description,
                          const char *remedy);
/* The same for a missing bucket. `noun` is the service's word for it. */
int cloud_error_no_bucket(struct http_call *c, const char *noun);

/* ---- list.c ---- */

/* Requests a page. The caller has set the arguments and call.done. */
void cloud_page_start(struct cloud_page *p, struct http_op *op);
/* Requests the page that next_token names. */
void cloud_page_next(struct cloud_page *p);
void cloud_page_free(struct cloud_page *p);
/* Adds an object whose key has n bytes and a terminating NUL, for the parsers. Returns 0 or a negative
 * errno. */
int cloud_page_add(struct cloud_page *p, const char *key, size_t n, const struct cloud_object *o);

/* ---- the operations ---- */

void cloud_list(struct cloud_bucket *b, struct zc_req *req);
void cloud_stat(struct cloud_bucket *b, struct zc_req *req); /* also ZC_OP_LOOK */
void cloud_get(struct cloud_bucket *b, struct zc_req *req);
void cloud_keys(struct cloud_bucket *b, struct zc_req *req);
void cloud_write(struct cloud_bucket *b, struct zc_req *req); /* all operations that write */
/* Implements zc_backend_ops.name_ok. */
int cloud_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err);

#endif
