/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of the S3 backend.
 *
 * Each backend request (struct zc_req) becomes an operation (struct s3_op). An operation makes one
 * or more calls (struct s3_call), each of which is a signed HTTP request. write.h declares the
 * operations that write.
 *
 * s3->lock protects the calls in flight, for cancellation, and changes of the bucket's address. It
 * is never held during a callback.
 */
#ifndef ZC_BACKEND_S3_INTERNAL_H
#define ZC_BACKEND_S3_INTERNAL_H

#include "backend/paging.h"
#include "backend/s3/s3.h"
#include "backend/s3/bucket.h"
#include "backend/s3/capabilities.h"
#include "backend/aws/cred.h"
#include "backend/aws/error.h"
#include "backend/s3/etag.h"
#include "backend/aws/checksum.h"
#include "backend/aws/text.h"
#include "backend/http/listing.h"
#include "backend/http/redirect.h"
#include "backend/s3/xml.h"
#include "net/client/net.h"
#include "net/client/text.h"
#include "net/client/url.h"

#include <stdatomic.h>
#include <string.h>

_Static_assert(S3_VERSION_MAX == ZC_VERSION_MAX && S3_CRC32C_TEXT == ZC_CRC32C_BYTES,
               "the module aws fills in the fields of requests");

/* rclone's server strips a key's trailing slash, so a directory marker would become a file. There
   the marker "d/" is stored as an object of this name in d. Only requests and listings see that. */
#define S3_MARKER_NAME ".zcache-directory"

#define S3_HEADERS 128
#define S3_ERROR_BODY ((size_t)64 << 10)

/* The address of a bucket. It is immutable: a change of region or addressing style allocates a new
   one. */
struct s3_address {
    struct s3_address *older; /* the previous address; requests in flight may still use it */
    char *region;
    char *base;    /* "https://host:port", plus "/bucket" in path style; "/KEY" is appended */
    char *path;    /* the path component of `base`: "" or "/bucket" */
    char *host;    /* the value of the Host header */
    char *service; /* the endpoint URL without the bucket, for error messages */
    bool path_style;
    bool unpacks; /* the store decompresses gzip-encoded objects unless the client accepts gzip */
};

/* How uploads without TLS are protected against corruption (body.c). Responses only ever advance
   this state to a later value. */
enum s3_guard {
    S3_GUARD_BOTH,      /* signed payload and checksum, until the store confirms a checksum */
    S3_GUARD_SUM,       /* the store verifies checksums; an unsigned payload is being tried */
    S3_GUARD_SUM_TAKEN, /* the store has accepted an unsigned payload with a checksum */
    /* Signed payload only: the store ignores checksums, or it or the user requires signing. */
    S3_GUARD_SIGNATURE,
};

/* The mount options that set properties of written objects. Each may be NULL. */
struct s3_object_options {
    char *encryption, *kms_key; /* applied to every written object */
    char *acl;                  /* applied to every written object */
    char *storage_class;        /* applied to new objects only */
};

struct s3 {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct zc_net *net;
    char *bucket;
    struct s3_bucket where; /* the addressing and signing rules that the bucket's name implies */
    char *prefix;           /* "" or "a/b/" */
    char *endpoint;         /* scheme://host[:port] as configured, or NULL for Amazon's */
    char *owner;            /* expected bucket owner, or NULL */
    char *ca_bundle;
    char *redirect_endpoints; /* as in struct http_redirects */
    bool anonymous, requester_pays;
    struct s3_object_options object_options;
    struct s3_customer_key *customer_key; /* for SSE-C, or NULL */
    atomic_bool plain;                    /* the last object read was not encrypted with SSE-C */
    atomic_bool sums;                     /* GETs of whole objects request the stored checksum */
    int64_t at_s;                      /* show the bucket as of this time (--version-at); 0: now */
    bool archives;                     /* listings report which archived objects are restored */
    bool fips, dual_stack, accelerate; /* variants of Amazon's endpoint, if `endpoint` is NULL */
    unsigned max_attempts;             /* from the AWS configuration; 0 if not set */
    int64_t probe_ns;
    struct zc_net_tls tls;
    struct s3_creds *creds;
    struct s3_creds *sessions; /* session credentials of a directory bucket, or NULL */
    struct s3_etags *etags;
    struct s3_header_cache *header_cache; /* cache of object headers (properties.h) */
    _Atomic(struct s3_address *) address;
    _Atomic int64_t skew_ns; /* the store's clock minus the local clock */
    atomic_uint lane;        /* round-robin counter that assigns a network loop to an operation */
    struct s3_capabilities capabilities;
    atomic_int guard;              /* enum s3_guard */
    atomic_bool omits_part_sums;   /* the store has not confirmed an upload's checksum algorithm */
    atomic_int self_copies;        /* enum zc_s3_support: see self_copy.c */
    atomic_bool versioned;         /* the last upload has got a version ID */
    atomic_bool names_markers;     /* markers are stored as S3_MARKER_NAME */
    atomic_bool sends_request_ids; /* the last listing had a request ID (evidence.c) */
    atomic_bool bucket_seen;       /* a listing has succeeded, such as that of the probe */
    pthread_mutex_t lock;
    char refused[64]; /* S3 error code of the last error response, or ""; under the lock */
    bool foreign;     /* the last error response did not come from an S3 server; under the lock */
};

/* An SSE-C encryption key and its MD5, as they appear in request headers. */
struct s3_customer_key {
    char key[45], md5[25]; /* base64 */
};

/* The parsed start of a response. A member is empty or 0 if its header was absent. */
struct s3_response {
    char etag[ZC_VERSION_MAX + 1];
    char region[64]; /* x-amz-bucket-region */
    char content_range[96];
    char class[S3_CLASS_BYTES]; /* storage class, normalized by s3_text_class */
    int64_t modified_ns;        /* Last-Modified */
    int64_t date_ns;            /* Date */
    int64_t pause_ns;           /* Retry-After or x-amz-retry-after */
    bool archived, restored;    /* as in struct s3_xml_object */
    struct s3_sum_headers sum;
    bool has_request_id;
    bool versioned; /* the object has a version ID */
    bool from_google, from_minio, from_rclone;
    bool is_html, is_xml; /* by Content-Type */
    char start[160];      /* the first printable characters of the body */
};

/* The corrections that a call has already applied before sending its request again. */
enum s3_fix {
    S3_FIX_CLOCK = 1,
    S3_FIX_REGION = 2,
    S3_FIX_KEYS = 4,          /* renewed the credentials after the store rejected them */
    S3_FIX_AHEAD = 8,         /* renewed credentials that had expired before the request */
    S3_FIX_CUSTOMER_KEY = 16, /* toggled whether the SSE-C key is sent */
    S3_FIX_BODY = 32,         /* signed the payload instead of sending a checksum */
};

/* The redirects of a call's current request. */
struct s3_redirect {
    char *location;  /* the Location header of the current response, or NULL */
    char *url;       /* the target that is being requested; NULL while that is the store */
    bool from_store; /* the first redirect had evidence that the store sent it */
    struct http_redirects policy;
};

/* One signed HTTP request, embedded in an operation. It is sent again if its failure can be
   corrected at once: clock skew, a wrong region, or stale credentials. */
struct s3_call {
    /* --- set by s3_op_add --- */
    struct s3 *s3;
    struct zc_req *req; /* provides the cancellation flag and the deadline */
    struct zc_net *net;
    unsigned lane;
    struct s3_call *next; /* the next call of the same operation */
    /* Examines a failure before done(). If it returns true, s3_call_settled follows. May be NULL. */
    bool (*settle)(struct s3_call *);

    /* --- set by the operation --- */
    const char *method;   /* a string literal */
    const char *key;      /* the object's key, or NULL for a request to the bucket */
    const char *query;    /* canonical query string, or NULL */
    uint64_t off, len;    /* the byte range to request, if len > 0 */
    bool whole;           /* the range is the whole object, so its checksum can be requested */
    bool accepts_gzip;    /* accept gzip, so that the store does not decompress the object */
    const char *if_match; /* ETag for If-Match, or NULL */
    int64_t unmodified_s; /* time for If-Unmodified-Since, or 0 */
    /* A write fails with status 404 if this object is missing; NULL if there is no such object. */
    const char *required_key;
    uint64_t expect;
    struct s3_body *request_body;      /* the request body, or NULL */
    const struct s3_sign_header *more; /* additional headers */
    size_t n_more;
    bool slow;     /* the store may take minutes to respond */
    bool optional; /* a policy may well deny the request, which says nothing of the credentials */
    bool copies;   /* the request is a server-side copy (copy.c) */
    bool begins_sums; /* the request starts a multipart upload with part checksums (parts.c) */
    /* Receives each header line of the response. May be NULL. */
    void (*header)(struct s3_call *, const char *line, size_t n);
    /* Receives the body of a 2xx response. A negative errno stops the call with that error; the
       operation then provides the error message. */
    int (*data)(struct s3_call *, const void *p, size_t n);
    /* Ends the call. err is 0 if a complete 2xx response arrived. Otherwise it is one of the errors
       in backend.h, and the call has an error message. */
    void (*done)(struct s3_call *, int err);

    /* --- readable in the callbacks --- */
    struct zc_http http;
    struct s3_response response;
    struct zc_error message;
    struct s3_xml_error xml; /* the parsed body of an error response */
    bool foreign;            /* the response was not the store's, so its status means nothing */
    bool listed; /* the request failed, but a listing shows the object, with response.etag */

    /* --- private --- */
    struct zc_buf text; /* the request's URL and header lines */
    struct zc_buf body; /* the buffered response body */
    const char *headers[S3_HEADERS + 1];
    struct s3_keys *keys; /* the credentials that signed the request */
    const struct s3_address *address;
    struct s3_redirect redirect;
    int64_t skew_ns;        /* the clock correction used for the signature */
    bool wants_sum;         /* a HEAD asks for the object's checksum */
    bool summed;            /* the request asked for the object's checksum */
    bool plain;             /* the object to read or copy is assumed not to use SSE-C */
    unsigned fixes;         /* bit set of enum s3_fix */
    unsigned renewals;      /* credential renewals after the store rejected this request */
    int stopped;            /* the last return value of data() */
    bool error_in_body;     /* a 2xx response had an error document as its body, parsed in `xml` */
    bool active;            /* the network module owns `http`; under s3->lock */
    struct s3_call *nested; /* a call that looks for the cause of an error; under s3->lock */
};

/* Parses one header line of a response into `a`. */
void s3_response_header(struct s3_response *a, const char *line, size_t n);
/* Builds the URL and headers, and signs them with the current credentials. 0 or negative errno. */
int s3_call_build(struct s3_call *c);

/* ---- call_redirect.c ---- */

/* Records the header line of a response if it is Location. */
void s3_redirect_header(struct s3_call *c, const char *line, size_t n);
/* Examines a complete response. Returns 1 if the call is ready to be sent to c->redirect.url, 0 if
   there is no redirect to follow, or a negative errno with an error message. */
int s3_redirect_prepare(struct s3_call *c);
void s3_redirect_reset(struct s3_call *c);

/* ---- call.c ---- */

/* Sends the request. The call's done() follows, possibly before this function returns. */
void s3_call_start(struct s3_call *c);
/* Initializes a call that looks for the cause of the failure of `c`, and is cancelled with it. */
void s3_call_nest(struct s3_call *c, struct s3_call *nested);
/* Detaches the nested call after its end, and frees its buffers. */
void s3_call_unnest(struct s3_call *c);
/* Ends a call with the error in its message. An unexplained failure is retried instead if the
   credentials have been replaced meanwhile. */
void s3_call_settled(struct s3_call *c, bool unexplained);
/* Cancels the call. The caller holds s3->lock. */
void s3_call_cancel(struct s3_call *c);
/* Frees the call's buffers and credentials. Call it only after done(). */
void s3_call_free(struct s3_call *c);
static inline bool s3_call_writes(const struct s3_call *c)
{
    return c->method[0] != 'G' && c->method[0] != 'H';
}
/* Are requests signed but sent without TLS, so that payloads need a signature or a checksum? */
static inline bool s3_needs_payload_protection(const struct s3 *s)
{
    return !s->anonymous && strncmp(atomic_load(&s->address)->base, "https:", 6) != 0;
}
/* Did the store respond that it lacks a feature? Alibaba OSS sends that code with status 400. */
static inline bool s3_call_not_implemented(const struct s3_call *c)
{
    return (c->http.status == 501 && !c->foreign) || strcmp(c->xml.code, "NotImplemented") == 0;
}
static inline bool s3_ok(int status)
{
    return status == 200 || status == 206 || status == 204;
}

/* Creates s->sessions for a directory bucket, which authorizes session credentials faster than
   ordinary ones. */
int s3_sessions_new(struct s3 *s, struct zc_error *err);

/* ---- words.c ---- */

/* Maps an error response, or a network error if net_err < 0, to a negative errno. Also sets the
   call's error message. */
int s3_call_error(struct s3_call *c, int net_err);
/* Returns the S3 error code of the response. Without a body, the code is derived from the
 * status. */
const char *s3_call_error_code(const struct s3_call *c);

/* ---- evidence.c ---- */

/* Records the start of a response's body, given its next n bytes. */
void s3_evidence_add_body(struct s3_response *a, const char *p, size_t n);
/* Does the response come from the store? An object's headers suffice to decide that. Other responses
   must have ended, and an error's body must be parsed. */
bool s3_evidence_found(const struct s3_call *c);
/* Learns from a valid listing that the bucket exists, and which evidence responses have. */
void s3_evidence_learn(const struct s3_call *listing);

/* ---- expiry.c ---- */

/* Does this result of s3_call_error_code show that the call's credentials have expired? */
bool s3_expiry_is_reported(const struct s3_call *c, const char *code);
/* Is it a rejected HEAD, whose missing error code might have reported an expiry? */
bool s3_expiry_may_be_hidden(const struct s3_call *c);

/* ---- address.c ---- */

/* Switches to another region or addressing style. 0, -ENOMEM, or -EINVAL for an invalid region. */
int s3_set_address(struct s3 *s, const char *region, bool path_style);
void s3_addresses_free(struct s3 *s);
/* Can the bucket's name be part of a host name? With TLS, a wildcard certificate must cover it. */
bool s3_bucket_fits_host(const char *bucket, bool tls);
/* Is the endpoint's host an IP address or a name without a dot, such as "localhost"? Such a host
   has no subdomains for buckets. */
bool s3_host_is_bare(const char *endpoint);

/* ---- header_lines.c ---- */

/* Is the name of n bytes in the NULL-terminated list? The comparison ignores case. */
bool s3_one_of(const char *name, size_t n, const char *const *names);
/* Appends the line "name: value\n", with the name in lower case. */
void s3_line_add(struct zc_buf *out, const char *name, size_t n, const char *value, size_t len);
/* Splits a header line into name and value. Returns the length of the name, or 0 if the line is not
   a header, or is an empty header other than user metadata. */
size_t s3_line_split(const char *line, size_t n, const char **value, size_t *len);
/* These append a header to `out` if it is object metadata for readers, such as the content type.
   The first takes a name and a value, the second a raw header line. */
void s3_about_add(struct zc_buf *out, const char *name, size_t n, const char *value, size_t len);
void s3_about_header(struct zc_buf *out, const char *line, size_t n);

/* Implements zc_backend_name_ok for S3. */
int s3_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err);

/* ---- op.c ---- */

/* The first member of every operation's struct. req->priv[0] points to it. */
struct s3_op {
    struct s3 *s3;
    struct zc_req *req;
    char *key;                    /* the source's prefix followed by the request's path */
    struct s3_call *calls;        /* list of its calls, for cancellation; under s3->lock */
    void (*free)(struct s3_op *); /* frees the operation's resources other than its calls */
};

/* Allocates an operation of `size` bytes. If `dir` is set and the path is not "", the key ends in a
   slash. If out of memory, it ends the request and returns NULL. */
void *s3_op_new(struct s3 *s, struct zc_req *req, size_t size, bool dir,
                void (*free_rest)(struct s3_op *));
/* Adds a call to the operation, before the call first starts. All calls of an operation run on one
   network loop, so their callbacks never overlap. */
void s3_op_add(struct s3_op *op, struct s3_call *c);
/* Ends the request and frees the operation. `why` is the error message of a failure, or NULL. */
void s3_op_end(struct s3_op *op, int err, const struct zc_error *why);
/* Returns the key for a path within the source. The caller frees it. */
char *s3_key(const struct s3 *s, const char *path);

/* ---- list_page.c ---- */

/* A listing of the keys with a given prefix, fetched one page at a time. */
struct s3_page {
    struct s3_call call;

    /* --- set by the operation --- */
    const char *prefix;
    const char *from;  /* the directory below the prefix at which the first page starts, or NULL */
    const char *after; /* the name below the prefix after which the first page starts, or NULL */
    unsigned max;      /* maximum number of keys; 0: the store's default */
    /* List without a delimiter. Bucket policies often deny that, so a caller that sets this needs a
       fallback with a delimiter for when the page ends with -ENOTSUP. */
    bool recursive;
    bool versions;                           /* list object versions even without s3->at_s */
    bool raw;                                /* do not request URL-encoded keys */
    void (*done)(struct s3_page *, int err); /* on failure, `call` has the error message */

    struct s3_xml_list xml; /* the parsed page; it lists object versions if s3->at_s is set */
    char *token;            /* the continuation token that requested this page, or NULL */
    char *query;            /* private */
    struct zc_paging paging;
};

/* These request a page. done() follows, possibly before they return. */
void s3_page_request(struct s3_page *p); /* the first page, or the same again */
void s3_page_request_at(struct s3_page *p,
                        const char *token); /* a NULL token means the first page */
void s3_page_next(struct s3_page *p);       /* the page after a truncated one */
void s3_page_free(struct s3_page *p);
/* Returns 0 if every key starts with the prefix and contains no NUL, otherwise -EBADMSG. */
int s3_page_check(const struct s3_page *p);
/* Returns true if a key or a common prefix of the page starts with the requested prefix. */
bool s3_page_has_match(const struct s3_page *p);
/* Records the page's ETags in s3->etags. Call it before s3_page_attr derives versions from them. */
void s3_page_record_etags(const struct s3_page *p);
/* Fills in the attributes of a listed object. out->version points into the buffer `version`.
   Returns false if the listing provides no usable version. */
bool s3_page_attr(const struct s3_page *p, const struct s3_xml_object *o,
                  char version[ZC_VERSION_MAX + 1], struct zc_attr *out);

/* ---- key_lookup.c ---- */

enum s3_presence { S3_KEY_UNKNOWN, S3_KEY_ABSENT, S3_KEY_PRESENT };

struct s3_lookup {
    struct s3_page page; /* the caller sets up page.call as s3_op_add does, and frees the page */
    void (*done)(struct s3_lookup *, int err); /* err is that of the listing */
    enum s3_presence presence;                 /* may be unknown even if the listing succeeds */
    char etag[ZC_VERSION_MAX + 1];
};

/* Looks up a key, which must stay valid. done() follows, possibly before this function returns. */
void s3_lookup_start(struct s3_lookup *l, const char *key);
/* Returns the object with this key on a page, or NULL. */
const struct s3_xml_object *s3_page_find(const struct s3_page *p, const char *key);

/* ---- inconclusive.c ---- */

/* Implements s3_call.settle. */
bool s3_settle(struct s3_call *c);

/* ---- the read operations, one per file ---- */

void s3_get(struct s3 *s, struct zc_req *req);
void s3_stat(struct s3 *s, struct zc_req *req);
/* Formats a response's checksum as the result of ZC_OP_CHECKSUM, or leaves `out` unchanged if it has no
   strong one. */
#define S3_STRONG_SUM_TEXT (S3_CHECKSUM_TEXT + 32)
void s3_strong_sum_text(const struct s3_sum_headers *sum, char out[S3_STRONG_SUM_TEXT]);
void s3_object_checksum(struct s3 *s, struct zc_req *req);
void s3_list(struct s3 *s, struct zc_req *req);
void s3_keys(struct s3 *s, struct zc_req *req);
void s3_uploads(struct s3 *s, struct zc_req *req);

/* ---- versions.c: used if s3->at_s is set ---- */

/* Builds the query for ListObjectVersions. p->token is NULL, or comes from s3_xml_token after
   s3_versions_pick has processed the previous page. */
void s3_versions_query(struct zc_buf *q, const struct s3_page *p);
/* Reduces a page to the object versions that were current at time at_s. `token` is the token that
   requested the page. Returns 0, -ENOMEM, or -ENOTSUP if the page is not a list of versions. */
int s3_versions_pick(struct s3_xml_list *l, int64_t at_s, const char *token);
/* After s3_versions_pick: does the next page continue with further versions of this key? */
bool s3_versions_continue(const struct s3_xml_list *l, const char *key);
/* Splits a version string "vID REST" and returns REST. The S3 version ID starts at version + 1 and
   has *n bytes. A string without an ID is returned whole, with *n set to 0. */
const char *s3_versions_id(const char *version, size_t *n);

#endif
