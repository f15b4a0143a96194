/* SPDX-License-Identifier: Apache-2.0 */
/* The table of all files of one commit. The Hub lists in no promised order and limits its API
 * requests, so a source loads this table once, and answers LIST and STAT from it. */
#ifndef ZC_HUB_TREE_H
#define ZC_HUB_TREE_H

#include "backend/http/listing.h"

#include <jansson.h>

#define HUB_HASH_MAX 64 /* hexadecimal digits */
#define HUB_TOKEN_BYTES 24

struct hub_file {
    uint64_t size;
    /* "lfs:" and the SHA-256 of the bytes, or "git:" and the ID of the blob. */
    char version[sizeof("lfs:") + HUB_HASH_MAX];
    bool locating;  /* a request is obtaining `location`; under the store's lock */
    char *location; /* the URL of its bytes, or NULL; under the store's lock */
    char path[];    /* relative to the mounted directory */
};

struct hub_tree {
    struct hub_file **files; /* sorted bytewise by hub_tree_finish */
    size_t n, capacity;
    size_t bytes;     /* the memory of the files */
    int64_t mtime_ns; /* of every file: the time of the commit */
    bool borrows;     /* the files belong to other tables */
};

/* Is the text a complete git hash, with 40 or 64 hexadecimal digits? */
bool hub_is_hash(const char *text);

static inline const char *hub_file_hash(const struct hub_file *file)
{
    return file->version + sizeof("lfs:") - 1;
}
/* Returns true if these bytes have the file's size and hash. */
bool hub_file_matches(const struct hub_file *file, const void *p, size_t n);

/* Returns 0, -ENOMEM, or -EBADMSG for an invalid path or version. */
int hub_tree_add_file(struct hub_tree *tree, const char *path, const char *version, uint64_t size);
/* Adds one page of the recursive listing of the directory `prefix`. Returns 0, or with a message
 * -EBADMSG, -ENOMEM, or -EACCES if the Hub has masked a hash. The same page may be added again. */
int hub_tree_add(struct hub_tree *tree, const char *prefix, const json_t *page,
                 struct zc_error *err);
/* Sorts the table, which the functions below require. Any thread may then call them. */
void hub_tree_finish(struct hub_tree *tree);
void hub_tree_free(struct hub_tree *tree);

struct hub_file *hub_tree_find(const struct hub_tree *tree, const char *path);
/* Implements ZC_OP_STAT. */
int hub_tree_stat(const struct hub_tree *tree, const char *path, struct zc_attr *out);
/* Implements ZC_OP_LIST. req->result points into `token` and the zeroed `listing`, which the caller
 * frees. */
int hub_tree_list(const struct hub_tree *tree, struct zc_req *req, struct http_listing *listing,
                  char token[HUB_TOKEN_BYTES]);

#endif
