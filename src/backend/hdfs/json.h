/* SPDX-License-Identifier: Apache-2.0 */
/* Decoders for the JSON responses of WebHDFS and HttpFS. They run on any thread and never block. */
#ifndef ZC_BACKEND_HDFS_JSON_H
#define ZC_BACKEND_HDFS_JSON_H

#include "base/base.h"

#include <jansson.h>

enum hdfs_type {
    HDFS_FILE,
    HDFS_DIR,
    HDFS_OTHER
}; /* HDFS_OTHER is a symbolic link or an unknown type */

/* One FileStatus object. Its strings point into the document that it was decoded from. */
struct hdfs_file {
    const char *name; /* pathSuffix; "" for the requested path itself */
    const char *owner, *group;
    enum hdfs_type type;
    uint64_t inode; /* fileId; 0 if the server reports none */
    uint64_t length;
    int64_t mtime_ms; /* as reported; may exceed the range that zc_attr can hold */
    uint32_t mode;
    bool hidden;    /* the name cannot be represented in a path */
    bool encrypted; /* the file is in an encryption zone */
    bool acl;       /* the file has an ACL in addition to its mode */
    /* Bytes of the file in a full block, or in a block group with erasure coding; 0: unknown. */
    uint64_t block_span;
    unsigned replication; /* 0: not reported */
};

/* An error, decoded from an HTTP error status and the response body. */
struct hdfs_fault {
    /* A negative errno as in backend.h; also -ERANGE for a read past the end of the file, and
     * -ENOTSUP for an unknown operation. */
    int err;
    bool other_node; /* this NameNode cannot serve the request at the moment, but another may */
    bool auth;       /* the server refused the credentials */
    char text[400];  /* error message: the exception's message, or other text from the response */
};

/* Decodes a RemoteException. Returns false if the body is not one. */
bool hdfs_fault_of(int status, const char *body, size_t n, struct hdfs_fault *out);

/* Decodes a FileStatus response. The result points into *doc, which the caller releases with
 * json_decref. Like all decoders here, returns -EBADMSG for a malformed response. */
int hdfs_json_status(const char *body, size_t n, json_t **doc, struct hdfs_file *out);
/* Decodes a LISTSTATUS_BATCH or LISTSTATUS response; *remaining is 0 for the latter. The caller
 * frees *files, and *text, which the entries point into. */
int hdfs_json_list(const char *body, size_t n, char **text, struct hdfs_file **files,
                   size_t *n_files, uint64_t *remaining);
/* Compares names in the order of a NameNode's listings: by signed bytes, so non-ASCII names come
 * first. */
int hdfs_name_order(const char *a, const char *b);
/* Returns true if this page can follow the name `after` (NULL for the first page), and its last
 * name can be used to request the next page. This ensures that a listing terminates, whatever the
 * server sends. */
bool hdfs_page_is_good(const struct hdfs_file *f, size_t n, uint64_t remaining, const char *after);
/* Extracts the token from {"Token":{"urlString":...}}. The caller frees it. */
int hdfs_json_token(const char *body, size_t n, char **token);
/* Returns true for {"boolean":false}, which means that the server did not perform the operation. */
bool hdfs_json_is_false(const char *body, size_t n);
/* Decodes {"long":...}. */
int hdfs_json_long(const char *body, size_t n, int64_t *out);
/* Decodes block locations, and calls fn for each replica of each block: bytes [off, off + len) of
 * the file are at host:port. The port is the HTTP port, or with `tls` the HTTPS port; 0 if there is
 * none. `ip` is the host's address or NULL. A negative result of fn stops the decoding.
 * *file_length is the file's current length at the NameNode. */
typedef int hdfs_replica_fn(void *arg, size_t block, uint64_t off, uint64_t len, const char *host,
                            const char *ip, unsigned port);
int hdfs_json_blocks(const char *body, size_t n, bool tls, hdfs_replica_fn *fn, void *arg,
                     uint64_t *file_length);

/* Returns true for a name that HDFS can be asked for: valid UTF-8 without replacement characters
 * (U+FFFD). */
bool hdfs_name_is_text(const char *s, size_t n);

#endif
