/* SPDX-License-Identifier: Apache-2.0 */
/* The table of a commit's files: its decoder, lookups and listings. Git has no empty directories, so
 * the table holds only files. */
#include "backend/hub/tree.h"

#include "base/hex.h"
#include "base/json.h"
#include "base/text.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdio.h>

#define TREE_PAGE 1000U

bool hub_is_hash(const char *text)
{
    size_t n = strspn(text, "0123456789abcdef");
    return !text[n] && (n == 40 || n == HUB_HASH_MAX);
}

bool hub_file_matches(const struct hub_file *file, const void *p, size_t n)
{
    uint8_t digest[EVP_MAX_MD_SIZE];
    char header[32] = "", hex[2 * EVP_MAX_MD_SIZE + 1];
    size_t header_size = 0;
    unsigned digest_size = 0;
    if (strncmp(file->version, "git:", 4) == 0) /* git also hashes the header's NUL */
        header_size = (size_t)snprintf(header, sizeof(header), "blob %zu", n) + 1;
    const EVP_MD *type = strlen(hub_file_hash(file)) == HUB_HASH_MAX ? EVP_sha256() : EVP_sha1();
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    bool hashed = md && EVP_DigestInit_ex(md, type, NULL) &&
                  EVP_DigestUpdate(md, header, header_size) && EVP_DigestUpdate(md, p, n) &&
                  EVP_DigestFinal_ex(md, digest, &digest_size);
    EVP_MD_CTX_free(md);
    zc_hex(hex, digest, digest_size);
    return hashed && n == file->size && strcmp(hex, hub_file_hash(file)) == 0;
}

/* ---- loading ---- */

int hub_tree_add_file(struct hub_tree *tree, const char *path, const char *version, uint64_t size)
{
    bool typed = strncmp(version, "lfs:", 4) == 0 || strncmp(version, "git:", 4) == 0;
    if (!*path || !typed || !hub_is_hash(version + 4))
        return -EBADMSG;
    size_t path_size = strlen(path) + 1;
    struct hub_file *file = calloc(1, sizeof(*file) + path_size);
    if (!file || !zc_grow(tree->files, tree->capacity, tree->n + 1)) {
        free(file);
        return -ENOMEM;
    }
    file->size = size;
    snprintf(file->version, sizeof(file->version), "%s", version);
    memcpy(file->path, path, path_size);
    tree->files[tree->n++] = file;
    tree->bytes += sizeof(*file) + path_size;
    return 0;
}

static int tree_add_entry(struct hub_tree *tree, const char *prefix, const json_t *entry,
                          struct zc_error *err)
{
    const char *path = zc_json_text(entry, "path");
    const json_t *lfs = json_object_get(entry, "lfs");
    const json_t *content = json_is_object(lfs) ? lfs : entry;
    const json_t *size = json_object_get(content, "size");
    const char *hash = zc_json_text(content, "oid");
    size_t skip = strlen(prefix);
    bool inside = skip == 0 || (strncmp(path, prefix, skip) == 0 && path[skip++] == '/');
    if (strspn(hash, "*") == HUB_HASH_MAX)
        return zc_error_set(err, -EACCES, "the listing hides the hash of '%.300s'", path);
    if (!inside || !path[skip] || !zc_json_is(entry, "type", "file") || !hub_is_hash(hash) ||
        !json_is_integer(size) || json_integer_value(size) < 0)
        return zc_error_set(err, -EBADMSG, "the listing has an invalid entry for '%.300s'", path);

    char version[sizeof("lfs:") + HUB_HASH_MAX];
    snprintf(version, sizeof(version), "%s:%s", content == lfs ? "lfs" : "git", hash);
    if (hub_tree_add_file(tree, path + skip, version, (uint64_t)json_integer_value(size)) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    return 0;
}

int hub_tree_add(struct hub_tree *tree, const char *prefix, const json_t *page,
                 struct zc_error *err)
{
    int r = 0;
    for (size_t i = 0; i < json_array_size(page) && r == 0; i++) {
        const json_t *entry = json_array_get(page, i);
        /* Like huggingface_hub, skip every other type, such as a submodule's "unknown". */
        if (zc_json_is(entry, "type", "file") || !*zc_json_text(entry, "type"))
            r = tree_add_entry(tree, prefix, entry, err);
    }
    return r;
}

static int tree_compare(const void *a, const void *b)
{
    return strcmp((*(struct hub_file *const *)a)->path, (*(struct hub_file *const *)b)->path);
}

void hub_tree_finish(struct hub_tree *tree)
{
    size_t unique = 0;
    if (tree->n > 0)
        qsort(tree->files, tree->n, sizeof(struct hub_file *), tree_compare);
    for (size_t i = 0; i < tree->n; i++) {
        if (unique == 0 || tree_compare(&tree->files[unique - 1], &tree->files[i]) != 0)
            tree->files[unique++] = tree->files[i];
        else if (!tree->borrows)
            free(tree->files[i]);
    }
    tree->n = unique;
}

void hub_tree_free(struct hub_tree *tree)
{
    for (size_t i = 0; i < tree->n && !tree->borrows; i++) {
        free(tree->files[i]->location);
        free(tree->files[i]);
    }
    free(tree->files);
}

/* ---- queries ---- */

/* Returns the index of the first path that is not less than key[0..n) followed by the byte `last`. */
static size_t tree_seek(const struct hub_tree *tree, const char *key, size_t n, int last)
{
    size_t low = 0, high = tree->n;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const char *path = tree->files[middle]->path;
        int order = strncmp(path, key, n);
        if (order < 0 || (order == 0 && (unsigned char)path[n] < last))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the index after the last file below the directory path[0..n). */
static size_t tree_directory_end(const struct hub_tree *tree, const char *path, size_t n)
{
    return n ? tree_seek(tree, path, n, '/' + 1) : tree->n;
}

struct hub_file *hub_tree_find(const struct hub_tree *tree, const char *path)
{
    size_t i = tree_seek(tree, path, strlen(path), '\0');
    return i < tree->n && strcmp(tree->files[i]->path, path) == 0 ? tree->files[i] : NULL;
}

int hub_tree_stat(const struct hub_tree *tree, const char *path, struct zc_attr *out)
{
    size_t n = strlen(path);
    const struct hub_file *file = hub_tree_find(tree, path);
    if (n == 0 || tree_seek(tree, path, n, '/') < tree_directory_end(tree, path, n))
        *out = http_attr(NULL, 0, 0, false);
    else if (file)
        *out = http_attr(file->version, file->size, tree->mtime_ns, false);
    else
        return -ENOENT;
    return 0;
}

/* Returns the index at which a page starts, or -ENOMEM. A token is an index. */
static ssize_t tree_page_start(const struct hub_tree *tree, const struct zc_req *req,
                               const char *prefix)
{
    size_t first = tree_seek(tree, prefix, strlen(prefix), '\0');
    const char *name = req->from ? req->from : req->after;
    if (req->token)
        return (ssize_t)ZC_MAX(first, ZC_MIN((size_t)strtoul(req->token, NULL, 10), tree->n));
    if (!name || !*name)
        return (ssize_t)first;
    zc_autofree char *key = zc_text_format("%s%s", prefix, name);
    if (!key)
        return -ENOMEM;
    return (ssize_t)tree_seek(tree, key, strlen(key), req->from ? '/' : '\1');
}

int hub_tree_list(const struct hub_tree *tree, struct zc_req *req, struct http_listing *listing,
                  char token[HUB_TOKEN_BYTES])
{
    zc_autofree char *prefix = zc_text_format("%s%s", req->path, *req->path ? "/" : "");
    ssize_t start = prefix ? tree_page_start(tree, req, prefix) : -ENOMEM;
    if (start < 0)
        return (int)start;
    size_t i = (size_t)start, end = tree_directory_end(tree, req->path, strlen(req->path));
    size_t max = req->max ? ZC_MIN(req->max, TREE_PAGE) : TREE_PAGE;
    listing->prefix = prefix;
    listing->from = req->from;
    while (i < end && listing->n < max) {
        const struct hub_file *file = tree->files[i++];
        const char *slash = req->from ? NULL : strchr(file->path + strlen(prefix), '/');
        if (slash) {
            size_t n = (size_t)(slash - file->path);
            http_listing_add_prefix(listing, file->path, n + 1);
            i = tree_seek(tree, file->path, n, '/' + 1);
        } else {
            struct zc_attr attr = http_attr(file->version, file->size, tree->mtime_ns, false);
            http_listing_add_object(listing, file->path, strlen(file->path), &attr);
        }
    }
    snprintf(token, HUB_TOKEN_BYTES, "%zu", i);
    req->result.next_token = i < end ? token : NULL;
    return http_listing_finish(listing, &req->result);
}
