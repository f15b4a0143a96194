/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal interface of the gateway module: the request state, the lookup code that both gateways
 * share, and the handlers of the S3 API. The WebHDFS gateway's interface is in webhdfs.h.
 *
 * The sections below follow the source files, from the lowest layer to the request router.
 *
 * Locks: all are leaf locks.
 */
#ifndef ZC_GATEWAY_INTERNAL_H
#define ZC_GATEWAY_INTERNAL_H

#include "backend/aws/checksum.h"
#include "base/buf.h"
#include "base/list.h"
#include "base/thread.h"
#include "base/worker.h"
#include "data/fetch/read_ahead/range.h"
#include "gateway/gateway.h"
#include "net/server/server.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#define GATEWAY_PARAMS 40
#define GATEWAY_KEY_MAX 1024 /* S3's limit for the length of an object key, in bytes. */
#define GATEWAY_REGION "us-east-1"

/* ---- parsing and formatting ---- */

struct gateway_param {
    char *name, *value;
};
/* A decoded request target: path and query parameters. */
struct gateway_target {
    char *path; /* "/bucket/key" */
    struct gateway_param params[GATEWAY_PARAMS];
    unsigned n;
    char *text; /* Storage for the path and the parameters. */
};
/* Percent-decodes in place. With `plus`, '+' becomes a space. Returns false for a malformed escape
 * or %00. */
bool gateway_decode(char *s, bool plus);
/* Parses a request target. Returns 0, -EINVAL or -ENOMEM. Call gateway_target_free even after a
 * failure. */
int gateway_target_parse(const char *target, struct gateway_target *out);
void gateway_target_free(struct gateway_target *t);
/* Returns a parameter's value: "" if it has none, NULL if the parameter is absent. */
const char *gateway_target_get(const struct gateway_target *t, const char *name);
/* Appends the canonical query string for signing (encoded and sorted), without the parameter
 * `except`. */
void gateway_target_query(const struct gateway_target *t, const char *except, struct zc_buf *out);

#define GATEWAY_ETAG_BYTES (ZC_VERSION_MAX + 4)
/* Returns the quoted ETag for a version. That is the store's ETag if the version contains one.
 * Otherwise it is a hash in multipart form, so that clients do not take it for an MD5. */
void gateway_etag(const char *version, char out[GATEWAY_ETAG_BYTES]);
/* Does a list of ETags, as in If-Match, contain `etag`? "*" matches every ETag. */
bool gateway_etag_matches(const char *list, const char *etag);

/* Parses a Range header: "bytes=0-99", "bytes=100-" or "bytes=-100". Returns 1 for a range, clamped
 * to the object's size; 0 if the header is absent or ignored and the whole object is to be sent;
 * -ERANGE if the range starts beyond the end. */
int gateway_range(const char *text, uint64_t size, uint64_t *off, uint64_t *len);

/* Does the key end with '/', and so name a directory? */
bool gateway_is_directory_key(const char *key);

/* Appends the elements of a Content-Encoding header, except "aws-chunked", which describes only the
 * transfer. */
void gateway_encoding(const char *value, size_t n, struct zc_buf *out);

/* Appends text with XML escaping. Characters that XML does not allow become U+FFFD. */
void gateway_xml_text(struct zc_buf *b, const char *s);
/* Appends <name>text</name>. */
void gateway_xml(struct zc_buf *b, const char *name, const char *text);
/* Appends <name>key</name>. With `url`, the key is percent-encoded, which preserves the control
 * characters that XML does not allow. */
void gateway_xml_key(struct zc_buf *b, bool url, const char *name, const char *key);
/* Formats a time as "2026-12-24T18:00:00.000Z". */
void gateway_iso_date(int64_t ns, char out[32]);

/* ---- access keys ---- */

#define GATEWAY_ID_BYTES 129
struct gateway_key {
    char id[GATEWAY_ID_BYTES];
    char *secret;
    bool writes;
    uint32_t uid;
    uint32_t *groups;
    int n_groups;
    /* The cached signing key (`signing_key`), and the day and region that it is valid for
     * ("20261224/us-east-1"). Protected by gateway_keys.lock. */
    char day[80];
    uint8_t signing_key[32];
};
/* The keys from one version of the key file. Each request holds a reference. */
struct gateway_keys {
    atomic_uint refs;
    pthread_mutex_t lock;
    size_t n;
    struct gateway_key k[];
};
/* Reads a key file. `allow_other` permits keys for users other than the daemon's. */
int gateway_keys_load(const char *path, bool allow_other, struct gateway_keys **out,
                      struct zc_error *err);
/* Parses the text of a key file, and modifies the text. `name` appears in error messages. */
int gateway_keys_parse(char *text, const char *name, bool allow_other, struct gateway_keys **out,
                       struct zc_error *err);
void gateway_keys_unref(struct gateway_keys *keys); /* NULL is allowed. */
struct gateway_key *gateway_keys_find(struct gateway_keys *keys, const char *id);
/* Checks, as the kernel would, whether the key's user has the access `how` (R_OK, W_OK, X_OK) to an
 * inode. */
bool gateway_key_may(const struct gateway_key *k, const struct zc_node *node, int how);
/* May the key's user remove or replace an entry of a directory? In a sticky directory, only root
 * and the owners of the directory and of the entry may. */
bool gateway_key_may_remove(const struct gateway_key *k, const struct zc_node *dir,
                            const struct zc_node *node);
/* Creates a set with one key that has no secret and has the permissions of `uid`. ZC_ID_UNSET
 * stands for an unknown user. May block on a name service. Returns NULL if memory is short. */
struct gateway_keys *gateway_keys_for_uid(uint32_t uid);

/* ---- requests and the gateway ---- */

/* Results of S3 request handlers. Each error maps to an HTTP status, an S3 error code and a
 * message. */
enum gateway_error {
    GATEWAY_OK,
    /* The handler needs to block, so the request must be deferred to a thread that may. */
    GATEWAY_DEFER,
    GATEWAY_ACCESS_DENIED,
    GATEWAY_BUCKET_EXISTS,
    GATEWAY_BAD_DIGEST,
    GATEWAY_BAD_KEY_ID,
    GATEWAY_BAD_SHA256,
    GATEWAY_BAD_SIGNATURE,
    GATEWAY_INVALID_CHECKSUM,
    GATEWAY_EXPIRED,
    GATEWAY_PARENT_IS_FILE,
    GATEWAY_KEY_IS_DIRECTORY,
    GATEWAY_MARKER_NOT_EMPTY,
    GATEWAY_FORM,
    GATEWAY_INCOMPLETE,
    GATEWAY_INTERNAL,
    GATEWAY_INVALID_ARGUMENT,
    GATEWAY_INVALID_DIGEST,
    GATEWAY_INVALID_RANGE,
    GATEWAY_INVALID_REQUEST,
    GATEWAY_INVALID_PART,
    GATEWAY_INVALID_PART_NUMBER,
    GATEWAY_INVALID_PART_ORDER,
    GATEWAY_KEY_LONG,
    GATEWAY_KEY_INVALID,
    GATEWAY_MALFORMED_AUTH,
    GATEWAY_MALFORMED_QUERY,
    GATEWAY_MALFORMED_XML,
    GATEWAY_METHOD,
    GATEWAY_MISSING_TRAILER,
    GATEWAY_NO_BUCKET,
    GATEWAY_NO_KEY,
    GATEWAY_NO_LENGTH,
    GATEWAY_NO_SHA256,
    GATEWAY_NO_UPLOAD,
    GATEWAY_NO_LOCAL_UPLOAD,
    GATEWAY_NOT_IMPLEMENTED,
    GATEWAY_UNSUPPORTED_SIGV2,
    GATEWAY_PRECONDITION,
    GATEWAY_COPY_TO_SELF,
    GATEWAY_SKEWED,
    GATEWAY_SLOW_DOWN,
    GATEWAY_BUCKETS_FIXED,
    GATEWAY_TOO_LARGE,
    GATEWAY_TOO_SMALL,
    GATEWAY_UNKNOWN_CHECKSUM,
    GATEWAY_UNSIGNED_HEADERS,
    GATEWAY_UNVERIFIABLE_CHECKSUM,
    GATEWAY_WRONG_OBJECT_SIZE,
    GATEWAY_ERRORS
};

struct gateway_pending_lookup;
struct gateway_body;
struct gateway_slow;

/* The state for verifying the chunk signatures of an aws-chunked body: the signing key, the
 * request's time and scope, and the previous signature. */
struct gateway_chunk_signer {
    uint8_t key[32];
    char stamp[17]; /* 20261224T180000Z */
    char scope[120];
    char signature[65];
};

/* The x-amz-checksum-* values of a request. Their `kind` is NULL if the client sent none. */
struct gateway_checksums {
    struct s3_checksum body;    /* the first one for the request body, already verified */
    struct s3_checksum object;  /* CompleteMultipartUpload: the one for the whole object */
    unsigned long object_parts; /* the number of parts that follows `object` ("-7"), or 0 */
};

struct gateway_req {
    struct zc_gateway *g;
    struct zc_server_req *q;
    char id[24]; /* S3 API: the request ID that is reported to the client. */
    struct gateway_target target;
    uint32_t uid;          /* HDFS API: the client's user, or ZC_ID_UNSET for a remote client. */
    char *bucket;          /* "" if the request names no bucket. Owned by the request. */
    const char *key;       /* "" if the request names no key. Points into `target`. */
    bool real_directories; /* The bucket's store has real directories. */
    struct gateway_keys *keys; /* A reference to the key set that contains `user`. */
    struct gateway_key *user;
    struct gateway_pending_lookup *wait;
    enum gateway_error refused; /* The error to report once the body has been read. */
    struct gateway_chunk_signer signer;
    char *requested; /* The value of x-amz-object-attributes ("ETag,ObjectSize"), or NULL. */
    struct gateway_body *body; /* The body of a PUT or POST, or NULL. */
    struct gateway_checksums checksums;
    struct gateway_slow *slow; /* The background work of a slow response, or NULL. */
    /* Link in zc_gateway.reservations while the request has reserved its key. */
    struct zc_list reservation;
    bool reserved;
    /* The members below keep resources alive until the response has been sent. */
    pthread_mutex_t nodes_lock; /* Protects `nodes`, because DeleteObjects uses several threads. */
    /* Array of uint64_t: one reference for each inode that was looked up. */
    struct zc_buf nodes;
    uint64_t node; /* The inode that the request operates on, or 0. */
    struct zc_object *o;
    struct zc_range range;       /* The read-ahead of the response; zero if it needs none. */
    uint64_t size;               /* The object's size, for an InvalidRange error. */
    bool pinned;                 /* `o` is pinned with zc_object_pin. */
    bool evictable;              /* zc_object_allow_eviction is in effect for `o`. */
    struct webhdfs_write *write; /* HDFS API: the file that the request writes. */
};

struct gateway_bucket {
    char *name, *at;
    bool real_directories;
};

#define GATEWAY_METADATA_SLOTS 1024
struct gateway_metadata {
    char *name;  /* The cache key, "BUCKET/KEY\nVERSION", or NULL for an empty slot. */
    char *lines; /* The metadata, in the format of zc_result.about. */
};
/* One version of an object. */
struct gateway_object {
    const char *bucket, *key;
    const struct zc_stored *stored;
};

/* Emulated directory markers: the sorted hashes of the paths that have one. */
struct gateway_markers {
    uint64_t *marked;
    uint32_t n;
};

struct zc_gateway {
    struct zc_gateway_config cfg;
    char *keys_file, *domain;
    struct zc_server *http;
    struct zc_server_cert *cert;
    struct zc_gateway_stats stats;
    int64_t started_ns;      /* Start time, since the epoch. */
    _Atomic uint64_t serial; /* Counter for request IDs and temporary file names. */
    _Atomic bool stopping;   /* zc_gateway_stop has been called. */

    pthread_mutex_t lock; /* Protects the members below, except `worker` and `sweep`. */
    struct gateway_keys *keys;
    int64_t keys_checked_ns;
    struct stat keys_stat;
    struct gateway_bucket *buckets;
    size_t n_buckets;
    /* Direct-mapped cache of object metadata. */
    struct gateway_metadata metadata[GATEWAY_METADATA_SLOTS];
    /* List of struct webhdfs_write: the WebHDFS writes in progress. */
    struct zc_list writes;
    /* List of struct gateway_req: the requests that have reserved a key. */
    struct zc_list reservations;
    struct gateway_markers markers;
    pthread_cond_t key_released;
    /* Another daemon owns the local multipart uploads, so they must not be removed at exit. */
    bool handed_over;

    /* Runs delayed directory closes (gateway_closedir) and the job `sweep`, which removes expired
     * uploads. */
    struct zc_worker worker;
    struct zc_job sweep;
};

/* Loads the key file at startup. */
int gateway_keys_init(struct zc_gateway *g, struct zc_error *err);
/* Returns a reference to the current keys, and reloads the key file if it has changed. */
struct gateway_keys *gateway_keys_current(struct zc_gateway *g);

/* Returns a query parameter's value, or "" if the parameter is absent. */
static inline const char *gateway_param(const struct gateway_req *r, const char *name)
{
    const char *value = gateway_target_get(&r->target, name);
    return value ? value : "";
}

/* ---- errors ---- */

/* Responds with an error. */
void gateway_fail(struct gateway_req *r, enum gateway_error e);
void gateway_count_error(struct zc_gateway_stats *s, unsigned status);
/* Responds with an error that is not in enum gateway_error. */
void gateway_fail_as(struct gateway_req *r, unsigned status, const char *code, const char *message);
/* Appends only the error document, for a response whose status has already been sent. */
void gateway_fail_late(struct gateway_req *r, enum gateway_error e, struct zc_buf *b);
/* Appends an error's <Code> and <Message> elements. */
void gateway_error_xml(struct zc_buf *b, enum gateway_error e);
/* These map a negative errno to an S3 error: in general, for a write, and for a request that
 * belongs to a multipart upload (`upload` is its zc_req.upload, or NULL). */
enum gateway_error gateway_error_of(int err);
enum gateway_error gateway_error_of_write(int err);
enum gateway_error gateway_error_of_upload(const char *upload, int err);
/* Responds with an XML document and frees the buffer. */
void gateway_respond_xml(struct gateway_req *r, struct zc_buf *xml);
#define GATEWAY_XML "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"
#define GATEWAY_NS " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\""

/* ---- authentication ---- */

/* Is a query parameter one of the HTTP headers that SDKs copy into Signature Version 2 URLs? The
 * client also sends it as a header. */
bool gateway_param_is_header(const char *name);
/* Returns a header's value, or else that of the query parameter with the same name, since presigned
 * URLs carry x-amz-* headers as parameters. Returns NULL if both are absent. */
const char *gateway_header_or_param(struct gateway_req *r, const char *name);
/* Verifies a Signature Version 2 URL (one with AWSAccessKeyId), and sets r->user. */
enum gateway_error gateway_auth_sigv2(struct gateway_req *r);

/* Verifies the request's signature, and sets r->user. */
enum gateway_error gateway_auth_check(struct gateway_req *r);

/* ---- lookups and blocking calls ---- */

/* Looks up a name in a directory. The request holds a reference to the inode until it ends. With
 * `revalidate`, the directory cache is bypassed. Returns -EINPROGRESS if the lookup needs the store
 * and this thread may not block; the request must then be deferred and restarted. */
int gateway_lookup(struct gateway_req *r, uint64_t parent, const char *name, bool revalidate,
                   struct zc_node *node);
/* Drops a reference to a pending lookup. NULL is allowed. */
void gateway_pending_lookup_unref(struct gateway_pending_lookup *w);
/* Transfers an inode reference to the request. On -ENOMEM the reference is released. */
int gateway_inode_adopt(struct gateway_req *r, uint64_t node);
/* Transfers one of the request's inode references to the caller. */
void gateway_inode_disown(struct gateway_req *r, uint64_t node);
void gateway_inodes_release(struct gateway_req *r);
/* Resolves a path in a bucket; "" is the bucket's root. Checks the user's search permission on each
 * directory. Errors are those of gateway_lookup. -ENOENT is always confirmed with the store. */
int gateway_resolve(struct gateway_req *r, const char *bucket, const char *path,
                    struct zc_node *node);
/* Like gateway_resolve, but revalidates the key's last component with the store. */
int gateway_resolve_fresh(struct gateway_req *r, const char *bucket, const char *key,
                          struct zc_node *node);
/* Checks whether the user may create, replace or remove a name in a directory. Returns 0, -EACCES,
 * or an error of gateway_lookup. */
int gateway_may_change(struct gateway_req *r, const struct zc_node *dir, const char *name);
/* Returns whether the request's bucket exists, and sets r->real_directories. */
bool gateway_bucket_find(struct gateway_req *r);

/* The completion of an asynchronous call. Either a blocking thread waits for it, or a streamed
 * response is suspended until it ends. */
struct gateway_call {
    pthread_mutex_t lock;
    pthread_cond_t cond;
    bool done;
    int err;
    struct zc_server_req *suspended;
    /* The call's results. Which members are set depends on the kind of call. */
    struct zc_dirh *dh;
    struct zc_waiter waiter;
    struct zc_node node;
    uint64_t handle;
};
#define GATEWAY_CALL {.lock = PTHREAD_MUTEX_INITIALIZER, .cond = zc_cond_initializer()}
void gateway_call_end(struct gateway_call *c, int err);
/* Callbacks for vfs and file operations. Each stores the result in the struct gateway_call `user`
 * and ends that call. */
void gateway_call_done(void *user, int err);
void gateway_call_found(void *user, int err, const struct zc_node *node);
void gateway_call_opened(void *user, int err, const struct zc_opened *o);
int gateway_call_wait(
    struct gateway_call *c); /* Waits for the call to end, and returns its error. */
/* Waits for the call until `until_ns` (a zc_now_ns value). Returns whether it has ended. */
bool gateway_call_wait_until(struct gateway_call *c, int64_t until_ns);
/* For the read callback of a streamed response. Returns false if the call has ended. Otherwise
 * suspends the request until it ends, and returns true. zc_vfs_shutdown ends all calls. */
bool gateway_call_suspend(struct gateway_call *c, struct zc_server_req *q);
/* Starts a call that ends when a range of an object has been fetched. */
void gateway_call_fetch(struct gateway_call *c, struct zc_object *o, uint64_t off, uint64_t len);

/* An open directory. The functions that use it block. */
struct gateway_dir {
    struct zc_dirh *dh;
    uint64_t at; /* The position of the next entry. */
    char name[ZC_NAME_BYTES];
    struct zc_node node; /* The current entry's inode. No reference is held. */
};
/* Opens a directory. Returns -EACCES if the user may not list it. */
int gateway_opendir(struct gateway_req *r, const struct zc_node *dir, struct gateway_dir *d);
/* Closes a directory. `more` means that some client will probably request the next page. The
 * directory then stays open for another minute, so that the store's listing continues and need not
 * restart. */
void gateway_closedir(struct zc_gateway *g, struct gateway_dir *d, bool more);
/* Reads the next entry into *d. Returns 1, 0 at the end of the directory, or a negative errno. */
int gateway_readdir(struct gateway_dir *d);
/* Waits until a range of an object has been fetched. Returns 0 or a negative errno. */
int gateway_fetch_range(struct zc_object *o, uint64_t off, uint64_t len);

/* ---- streamed responses ---- */

/* Responds with the bytes [off, off + len) of r->o while they are being fetched. Returns 0 or
 * -ENOMEM. */
int gateway_stream(struct gateway_req *r, unsigned status, uint64_t off, uint64_t len);

/* ---- reading objects ---- */

/* Opens and pins the stored version of an inode as r->o. Returns -EINPROGRESS like gateway_lookup, or
 * -EBUSY if an application is writing to that version's cached file. */
int gateway_open(struct gateway_req *r, uint64_t node, struct zc_stored *of);
/* Closes r->o. */
void gateway_close(struct gateway_req *r);
/* Waits for the first bytes of a range of r->o, so that a fetch error can still become the response
 * status. A small file is fetched completely. `open_ended` means that the range extends to the end
 * of the file only because the client named no length. Returns 0 or a negative errno. */
int gateway_range_begin(struct gateway_req *r, uint64_t off, uint64_t len, bool open_ended);
/* Responds with a range of r->o, after gateway_range_begin. Returns 0 or a negative errno. */
int gateway_range_send(struct gateway_req *r, unsigned status, uint64_t off, uint64_t len);
enum gateway_error gateway_read(struct gateway_req *r);
enum gateway_error gateway_attributes(struct gateway_req *r); /* GetObjectAttributes */

/* ---- request bodies ---- */

/* Decodes an aws-chunked file in place, and appends its trailers as "name:value" lines. `signer` is
 * NULL for unsigned chunks. Returns -EACCES for a wrong signature, -EINVAL for malformed framing,
 * and -ENODATA for a truncated body. */
int gateway_chunked_decode(int fd, struct gateway_chunk_signer *signer, uint64_t *size,
                           struct zc_buf *trailers);

/* Reserves space for the body when the headers have arrived, or refuses the request. */
enum gateway_error gateway_body_begin(struct gateway_req *r);
void gateway_body_append(struct gateway_body *b, const void *p, size_t n);
/* Decodes the complete body, and verifies its length, signatures and checksums. Runs once for each
   request with a body, before the operation. */
enum gateway_error gateway_body_check(struct gateway_req *r);
/* Returns the file that holds the verified body. The body keeps ownership of it. */
void gateway_body_file(const struct gateway_req *r, int *fd, uint64_t *size);
/* Promotes the body's file to the cache, after the store has accepted it as version `of` of the
 * request's key. */
void gateway_body_promote(struct gateway_req *r, const struct zc_stored *of);
/* Transfers the cache space of the body's file, gateway_disk_size(size) bytes, to the caller.
 * Returns false if `fd` is not the body's file. */
bool gateway_body_disown(struct gateway_req *r, int fd);
uint64_t gateway_disk_size(uint64_t bytes); /* Rounds a file size up to whole disk blocks. */
/* Reads the verified body into memory. The caller frees *text. */
enum gateway_error gateway_body_text(struct gateway_req *r, char **text, size_t *n);
void gateway_body_free(struct gateway_body *b); /* NULL is allowed. */

/* ---- body checksums ---- */

/* Verifies all checksums of a request against the body in `fd`, and fills in r->checksums.
   `trailers` has the "name:value" lines of an aws-chunked body; HTTP trailers are added to it. */
enum gateway_error gateway_checksums_verify(struct gateway_req *r, int fd, uint64_t size,
                                            struct zc_buf *trailers);
/* Repeats the body's verified checksum in a response header. */
void gateway_checksums_echo(struct gateway_req *r);

/* ---- emulated directory markers ---- */

/* Records that a client has put or deleted a directory's marker, in a store with real directories.
 * `path` has no trailing '/'. Returns 0, or -ENOMEM if a new marker does not fit. */
int gateway_marker_set(struct gateway_req *r, const char *path, bool marked);
bool gateway_marker_exists(struct gateway_req *r, const char *path, size_t n);
/* Saves or restores the markers in a handover. */
void gateway_markers_state(struct gateway_markers *f, struct zc_state *s);

/* ---- requests to the store ---- */

/* The result of a request to the store. */
struct gateway_store_result {
    struct zc_stored of;
    char text[2100];          /* A copy of zc_result.text. */
    bool same;                /* A copy of zc_result.same. */
    struct zc_about receiver; /* The callback for zc_req.about, which fills in `metadata`. */
    /* `metadata` holds the object's metadata, from that callback or from zc_result.about. */
    bool has_metadata;
    char metadata[4096];
};
/* Checks that the request's access key may write, and sets r->node to the source's root
 * directory. */
enum gateway_error gateway_authorize_bucket_write(struct gateway_req *r);
/* Like gateway_authorize_bucket_write, and also checks that the user may write `key` or, with
 * `removes`, remove it. */
enum gateway_error gateway_authorize_write(struct gateway_req *r, const char *key, bool removes);
/* Sends a request to the store and waits for it. Creates the missing parents of a new file if the
 * store has real directories. */
int gateway_store_request(struct gateway_req *r, const struct zc_req *req,
                          struct gateway_store_result *out);
/* Takes the modification time from the x-amz-meta-mtime line of `headers`, for stores that can set
 * times. `headers` has the format of zc_req.headers, or is NULL. */
void gateway_set_time(const char *headers, struct zc_set *set);
/* Fetches an object's attributes and metadata from the store. Returns -ESTALE if the store has a
 * different version, -ENOENT if it has none. Blocks. */
int gateway_store_stat(struct gateway_req *r, const struct gateway_object *of,
                       struct gateway_store_result *out);
/* Translates If-Match and If-None-Match into a write precondition for zc_req.version. *version may
 * point into `now`. */
enum gateway_error gateway_write_precondition(struct gateway_req *r, struct zc_stored *now,
                                              const char **version);
/* Collects the request headers that are stored with an object, in the format of zc_req.headers. */
enum gateway_error gateway_object_headers(struct gateway_req *r, struct zc_buf *out);

/* Reserves the request's key for a write. Refuses a key below a file or in place of a directory,
 * and waits for other requests that write the same key. Call it after gateway_authorize_write.
 * Blocks. */
enum gateway_error gateway_key_reserve(struct gateway_req *r);
void gateway_key_release(struct gateway_req *r);

/* The source object of a copy. */
struct gateway_copy_source {
    char *bucket, *path;
    bool same; /* The source is in the request's own bucket. */
    struct zc_stored of;
};
/* Resolves x-amz-copy-source and opens it as r->o. Nothing is opened if both source and destination
 * are directory markers. Call gateway_copy_source_free even after a failure. */
enum gateway_error gateway_copy_source_open(struct gateway_req *r, struct gateway_copy_source *s);
void gateway_copy_source_free(struct gateway_copy_source *s);
/* Collects the source's content type and metadata, in the format of zc_req.headers. */
enum gateway_error gateway_copy_source_headers(struct gateway_req *r,
                                               const struct gateway_copy_source *s,
                                               struct zc_buf *headers);
/* Fetches a range of the source into the cache, and returns its backing file. Returns -EAGAIN if
 * the cache has no space for the range. Blocks. */
int gateway_copy_source_file(struct gateway_req *r, uint64_t off, uint64_t len, int *fd);

/* ---- local multipart uploads ---- */

/* The first character of zc_req.upload for an upload whose parts are kept on this node. */
#define GATEWAY_LOCAL_UPLOAD '\t'
#define GATEWAY_PART_BYTES (ZC_VERSION_MAX + 40)
/* Like gateway_store_request, for the multipart operations BEGIN, PART, FINISH and ABORT. Emulates
 * them locally if the store does not support them. */
int gateway_parts_send(struct gateway_req *r, const struct zc_req *req,
                       struct gateway_store_result *out);
/* The local equivalent of ZC_OP_UPLOADS. The caller frees *xml. */
int gateway_parts_list(struct gateway_req *r, const struct zc_req *req, char **xml);
/* The job zc_gateway.sweep: removes expired uploads. */
void gateway_parts_sweep(struct zc_job *job, bool ending);
/* Takes over the local uploads of the previous daemon. */
void gateway_parts_start(struct zc_gateway *g);
void gateway_parts_end(struct zc_gateway *g); /* Removes all local uploads. */

/* ---- multipart checksums ---- */

#define GATEWAY_CHECKED_ETAG_BYTES (GATEWAY_PART_BYTES + 2 * S3_SUM_MAX + 16)
/* Appends a checksum, if there is one, to a part's quoted ETag. */
void gateway_part_etag_add_checksum(char etag[GATEWAY_CHECKED_ETAG_BYTES],
                                    const struct s3_checksum *c);
/* Removes the checksum from a part's ETag and returns it. out->kind is NULL if there is none. */
void gateway_part_etag_take_checksum(char *etag, struct s3_checksum *out);

/* The state of checksum verification while a list of parts is parsed. */
struct gateway_part_checksums {
    /* Set by the caller; all other members start as zero. */
    const struct gateway_checksums *request;
    struct s3_checksum listed; /* the value that the client lists for the current part */
    struct s3_sum composite;   /* checksum of the checksums of the parts so far */
    struct s3_checksum whole;  /* checksum of their bytes, if it can be derived */
    unsigned long parts;
};
/* Records the element <ChecksumALGORITHM> of the current part. */
enum gateway_error gateway_part_checksums_list(struct gateway_part_checksums *p,
                                               const char *algorithm, const char *value);
/* Ends the current part. `uploaded` is the checksum from its ETag. */
enum gateway_error gateway_part_checksums_add(struct gateway_part_checksums *p,
                                              const struct s3_checksum *uploaded, uint64_t size);
/* Verifies the object's checksum after the last part. `type` is x-amz-checksum-type, or NULL. */
enum gateway_error gateway_part_checksums_verify(struct gateway_part_checksums *p,
                                                 const char *type);
void gateway_part_checksums_free(struct gateway_part_checksums *p);

/* ---- slow responses ---- */

/* Runs fn on its own thread, and responds with the XML that fn appends. If fn takes long, status
 * 200 and spaces are sent first, as S3 does, because clients close idle connections. An error is
 * then reported in the document. */
enum gateway_error gateway_respond_slowly(struct gateway_req *r,
                                          enum gateway_error (*fn)(struct gateway_req *r,
                                                                   struct zc_buf *xml));
void gateway_slow_end(
    struct gateway_req *r); /* Waits for the thread of gateway_respond_slowly, if there is one. */

/* ---- object metadata ---- */

/* Returns the content type and metadata of r->o, or of r->node if no object is open, in the format
 * of zc_result.about. The caller frees *lines, which is NULL if there is no known metadata. With
 * `ask`, unknown metadata is fetched from the store. Returns -EINPROGRESS like gateway_lookup, or
 * -ESTALE if the store has a different version. */
int gateway_metadata(struct gateway_req *r, const struct gateway_object *of, bool ask,
                     char **lines);
/* Caches the metadata that was sent to the store with the request's object. `fd` is the file that
 * is or becomes the cached object, or -1. */
void gateway_metadata_written(struct gateway_req *r, struct gateway_store_result *sent, int fd);
/* Converts metadata to the format of zc_req.headers, for a copy. Returns 0 or -ENOMEM. */
int gateway_metadata_copy(const char *lines, struct zc_buf *headers);
/* Adds metadata to the response headers, with the overrides of the request's response-* parameters.
 * `type` is the default Content-Type. */
void gateway_metadata_send(struct gateway_req *r, const char *lines, const char *type);

/* ---- writes and multipart uploads ---- */

enum gateway_error gateway_put(struct gateway_req *r);
enum gateway_error gateway_copy(struct gateway_req *r);
enum gateway_error gateway_delete(struct gateway_req *r);
enum gateway_error gateway_delete_objects(struct gateway_req *r);

/* Converts a part's ETag, as a client lists it, into a line of zc_req.parts and the part's size.
 * Returns 0 or -EINVAL. */
int gateway_part_parse(const char *etag, char out[GATEWAY_PART_BYTES], uint64_t *size);
/* The inverse of gateway_part_parse: builds a part's ETag from its zc_result.text and size. */
void gateway_part_etag(const char *text, uint64_t size, char out[GATEWAY_PART_BYTES]);
#define GATEWAY_UPLOAD_BYTES 2100
/* Decodes the request's uploadId into the object's mark and the value for zc_req.upload. Returns
 * `name`, or NULL if the gateway did not issue this ID. */
const char *gateway_upload_name(struct gateway_req *r, char mark[ZC_MARK_BYTES],
                                char name[GATEWAY_UPLOAD_BYTES]);
enum gateway_error gateway_upload_create(struct gateway_req *r);
enum gateway_error gateway_upload_part(struct gateway_req *r);
enum gateway_error gateway_upload_complete(struct gateway_req *r);
enum gateway_error gateway_upload_abort(struct gateway_req *r);
enum gateway_error gateway_list_uploads(struct gateway_req *r); /* ListMultipartUploads. Blocks. */
enum gateway_error gateway_list_parts(struct gateway_req *r);   /* ListParts. Blocks. */

/* ---- the key walk of a listing ---- */

struct gateway_item {
    char *key;
    bool prefix; /* `key` is a common prefix, not an object. */
    struct zc_stored of;
};
#define GATEWAY_PAGE 1000 /* Maximum number of keys per page. */
/* A client that requests at most this many keys only tests whether any exist. */
#define GATEWAY_PROBE 10
struct gateway_list {
    /* --- set by the caller --- */
    struct gateway_req *r;
    const char *prefix, *delimiter;
    const char *start; /* Only keys that sort after this one are listed; "" lists all. */
    unsigned max;
    /* --- results --- */
    struct gateway_item *items;
    unsigned n;
    bool more;
};
/* Collects one page of keys. Returns 0 or a negative errno. Blocks. */
int gateway_list(struct gateway_list *l);
void gateway_list_free(struct gateway_list *l);
/* Returns the position in a directory from which to read the keys that sort after `start`, found by
 * exponential search. `key` holds the directory's own key. */
uint64_t gateway_seek(struct zc_dirh *dh, const char *start, struct zc_buf *key);

/* ---- listings, subresources and routing ---- */

enum gateway_error gateway_list_buckets(struct gateway_req *r);
enum gateway_error gateway_list_objects(struct gateway_req *r);
/* Responds to a request for a subresource (?acl, ?versioning), and returns true. Returns false for
 * any other request. */
bool gateway_subresource(struct gateway_req *r);

/* Allocates the request state, which lives in q->own until the request ends. Returns NULL if memory
 * is short. */
struct gateway_req *gateway_req_new(struct zc_gateway *g, struct zc_server_req *q);
extern const struct zc_server_route gateway_routes[];
void gateway_refuse(void *user, struct zc_server_req *q, unsigned status);

#endif
