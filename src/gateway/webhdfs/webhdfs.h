/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal interface of the WebHDFS gateway. It builds on the request and lookup code of the S3
 * gateway.
 *
 * The sections below follow the source files, and each file uses only those before it.
 *
 * Request handlers run on a thread of their own and may block. They return 0 after responding, or a
 * negative errno, which the client receives as a Hadoop exception.
 */
#ifndef ZC_GATEWAY_WEBHDFS_H
#define ZC_GATEWAY_WEBHDFS_H

#include "base/json.h"
#include "gateway/internal.h"

#define HDFS_PREFIX "/webhdfs/v1"
#define HDFS_BLOCK                                                                                 \
    ((uint64_t)128 << 20) /* Reported block size: Spark and MapReduce split files by it. */

/* ---- client identity ---- */

/* Returns the owner of the local socket at the other end of a connection, or ZC_ID_UNSET if no
 * process on this machine has it. */
uint32_t webhdfs_user_of(int fd);
/* Determines the user whose permissions the request has: the client's own, or the user in the
 * `doas` parameter, with which Hadoop services impersonate users.
 *
 * Only root and the mounting user may impersonate, since they can read the whole mount anyway. A
 * name without an account, and a remote client, get the permissions of "others" (ZC_ID_UNSET).
 * Returns false after refusing the request. May block on a name service. */
bool webhdfs_effective_user(struct gateway_req *r, uint32_t *uid);

/* ---- JSON responses ---- */

/* Appends a quoted JSON string. Invalid UTF-8 becomes U+FFFD. */
void webhdfs_json_text(struct zc_buf *b, const char *s);
/* Returns the Content-Type for a JSON response. Returns NULL (no header) for Hadoop's client:
 * Spark's jars lack the class that parses this header, and the client accepts a response without
 * it. */
const char *webhdfs_type(struct gateway_req *r);
/* Responds with a JSON document and releases the caller's reference to it. Returns 0. */
int webhdfs_respond(struct gateway_req *r, json_t *take);
/* The same for a serialized document, whose buffer it frees. The rows of files and blocks are
 * printed from templates, because jansson takes three times as long for them. */
int webhdfs_respond_text(struct gateway_req *r, struct zc_buf *json);
/* Responds with the Hadoop exception that corresponds to a negative errno. */
void webhdfs_fail(struct gateway_req *r, int err);
/* Responds with the given exception class and message. */
void webhdfs_fail_as(struct gateway_req *r, unsigned status, const char *java_class,
                     const char *message);

/* Caches the names of the last owner and group, because a listing has few different ones. */
struct webhdfs_names {
    uint32_t uid, gid;
    char json[800]; /* the members "owner" and "group", each of up to 63 escaped bytes; or "" */
};
/* Appends a FileStatus object whose pathSuffix is `name`. */
void webhdfs_json_status(struct gateway_req *r, struct zc_buf *b, struct webhdfs_names *names,
                         const char *name, const struct zc_node *node);

/* ---- path resolution ---- */

/* Removes repeated and trailing slashes in place. */
void webhdfs_normalize(char *path);
/* Resolves the request's path, checks the user's access (`how`: R_OK, W_OK, X_OK), and sets
 * r->node. */
int webhdfs_find(struct gateway_req *r, int how, struct zc_node *node);
/* Fetches the exact attributes of an inode whose modification time is only an estimate. */
void webhdfs_refresh_attrs(struct gateway_req *r, struct zc_node *node);
/* Opens the stored version of the request's file as r->o, and waits for the first bytes of a range.
 * *len is clamped to the end of the file; with *len 0 nothing is fetched, and UINT64_MAX means that
 * the client named no length. Returns -EISDIR for a directory. */
int webhdfs_open(struct gateway_req *r, uint64_t off, uint64_t *len, struct zc_stored *of);
/* Parses a numeric parameter; *out is `fallback` if it is absent. Returns -EINVAL if it is
 * malformed. */
int webhdfs_number(struct gateway_req *r, const char *name, uint64_t fallback, uint64_t *out);

/* ---- reads of staged files ---- */

/* Responds with a range of a staged file. Returns 0, a negative errno, or 1 if the file is not
 * staged. */
int webhdfs_read_staged(struct gateway_req *r, const struct zc_node *node, uint64_t off,
                        uint64_t len);

/* ---- redirects to the client's node ---- */

/* Returns true if the client runs on another cluster node whose gateway it has not reported as
 * unreachable. Then appends that gateway's address to `host`, and the parameters for the redirect
 * to `params`. Call it after webhdfs_find. */
bool webhdfs_client_node(struct gateway_req *r, struct zc_buf *host, struct zc_buf *params);
/* Handles a request that another node has redirected here. If that node saw a different version,
 * revalidates the file with the store and returns 1; the caller must then repeat webhdfs_find.
 * Blocks. */
int webhdfs_revalidate(struct gateway_req *r);

/* ---- namespace changes ---- */

/* Responds with the result of an operation that returns a boolean. Returns 0. */
int webhdfs_respond_boolean(struct gateway_req *r, bool yes);
/* Invalidates a changed name in the kernel's cache, and waits until that is done. */
void webhdfs_invalidate(struct gateway_req *r, uint64_t dir, const char *name, bool is_dir);
/* Resolves a directory, and creates it and its parents if they are missing. */
int webhdfs_make_directories(struct gateway_req *r, const char *path, uint32_t mode,
                             struct zc_node *out);
/* Resolves the parent directory of a path, and checks that the user may modify it. *name points to
 * the path's last component. With `create_parents`, missing directories are created. */
int webhdfs_parent(struct gateway_req *r, const char *path, bool create_parents,
                   struct zc_node *dir, const char **name);
/* Parses the `permission` parameter; *mode is `fallback` if it is absent. Returns -EINVAL if it is
 * malformed. */
int webhdfs_mode(struct gateway_req *r, uint32_t fallback, uint32_t *mode);

/* ---- writes ---- */

/* Opens the file for CREATE or APPEND, before the body is read. */
int webhdfs_write_begin(struct gateway_req *r);
/* These two receive the request body. webhdfs_write_buffer buffers data without blocking, and
 * returns the number of bytes that fit. webhdfs_write_flush writes the buffer to the file, and may
 * wait for cache space. */
size_t webhdfs_write_buffer(struct gateway_req *r, const void *p, size_t n);
void webhdfs_write_flush(struct gateway_req *r);
/* Ends a write without blocking. NULL is allowed. */
void webhdfs_write_end(struct webhdfs_write *w);
/* At shutdown, removes the files whose request bodies are incomplete. */
void webhdfs_writes_abort(struct zc_gateway *g);

/* ---- operations ---- */

int webhdfs_read(struct gateway_req *r);
int webhdfs_locations(struct gateway_req *r);
int webhdfs_checksum(struct gateway_req *r);

int webhdfs_status(struct gateway_req *r);
int webhdfs_list(struct gateway_req *r);
int webhdfs_summary(struct gateway_req *r);

int webhdfs_access(struct gateway_req *r);
int webhdfs_home(struct gateway_req *r);
int webhdfs_trash(struct gateway_req *r);
int webhdfs_defaults(struct gateway_req *r);
int webhdfs_fs_status(struct gateway_req *r);
int webhdfs_token(struct gateway_req *r);

int webhdfs_write_finish(struct gateway_req *r); /* Runs after the whole body has arrived. */
int webhdfs_mkdirs(struct gateway_req *r);
int webhdfs_delete(struct gateway_req *r);
int webhdfs_rename(struct gateway_req *r);
int webhdfs_set_mode(struct gateway_req *r);
int webhdfs_set_owner(struct gateway_req *r);
int webhdfs_set_times(struct gateway_req *r);
int webhdfs_set_replication(struct gateway_req *r);
int webhdfs_truncate(struct gateway_req *r);

/* ---- routing ---- */

extern const struct zc_server_route webhdfs_routes[];
void webhdfs_refuse(void *user, struct zc_server_req *q, unsigned status);

#endif
