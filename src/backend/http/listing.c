/* SPDX-License-Identifier: Apache-2.0 */
/* Directory entries from the keys and common prefixes of a flat listing. */
#include "backend/http/listing.h"

#include "backend/aws/text.h"

#include <errno.h>
#include <string.h>

struct zc_attr http_attr(const char *version, uint64_t size, int64_t mtime_ns, bool archived)
{
    return (struct zc_attr){.kind = version ? ZC_KIND_FILE : ZC_KIND_DIR,
                            .size = size,
                            .mtime_ns = mtime_ns - mtime_ns % ZC_NS_PER_S,
                            .mode = archived ? 0 : ZC_ID_UNSET,
                            .uid = ZC_ID_UNSET,
                            .gid = ZC_ID_UNSET,
                            .archived = archived,
                            .version = version ? version : ""};
}

static void listing_append(struct http_listing *l, const char *name, size_t n, struct zc_attr attr)
{
    char *text = malloc(n + strlen(attr.version) + 2);
    if (!text || !zc_grow(l->entries, l->capacity, l->n + 1)) {
        free(text);
        l->error = -ENOMEM;
        return;
    }
    memcpy(text, name, n);
    text[n] = '\0';
    attr.version = strcpy(text + n + 1, attr.version);
    l->entries[l->n++] = (struct zc_entry){.name = text, .attr = attr};
}

static void listing_append_directory(struct http_listing *l, const char *name, size_t n,
                                     int64_t mtime_ns)
{
    struct zc_attr attr = http_attr(NULL, 0, 0, false);
    attr.mtime_ns = mtime_ns;
    listing_append(l, name, n, attr);
}

/* Returns the part of a key after the listing's prefix and updates *n, or returns NULL. */
static const char *listing_relative(const struct http_listing *l, const char *key, size_t *n)
{
    size_t skip = strlen(l->prefix);
    if (!key || *n < skip || memcmp(key, l->prefix, skip) != 0)
        return NULL;
    *n -= skip;
    return key + skip;
}

void http_listing_add_prefix(struct http_listing *l, const char *key, size_t n)
{
    if (l->from)
        return;
    const char *name = listing_relative(l, key, &n);
    l->keys += name != NULL;
    if (name && n > 0 && name[n - 1] == '/' && s3_text_name_ok(name, n - 1))
        listing_append_directory(l, name, n - 1, 0);
    else
        l->skipped++;
}

/* Does the path follow the previous one, or for the first path, the start of the tree? */
static bool listing_in_order(const struct http_listing *l, const char *path, size_t n)
{
    if (l->previous.len) {
        int order = memcmp(path, l->previous.p, ZC_MIN(n, l->previous.len));
        return order > 0 || (order == 0 && n > l->previous.len);
    }
    size_t len = strlen(l->from);
    int order = memcmp(path, l->from, ZC_MIN(n, len));
    return order > 0 || (order == 0 && n > len && (unsigned char)path[len] >= '/');
}

/* A marker, or a key that cannot be shown, still shows the directories above it. */
static void listing_add_to_tree(struct http_listing *l, const char *path, size_t n,
                                const struct zc_attr *attr)
{
    if (!path || !listing_in_order(l, path, n)) {
        l->error = -ENOTSUP;
        return;
    }
    zc_buf_reset(&l->previous);
    if (zc_buf_add(&l->previous, path, n) < 0)
        l->error = -ENOMEM;
    size_t name = 0; /* the offset after the last valid directory */
    const char *slash;
    while ((slash = memchr(path + name, '/', n - name)) &&
           s3_text_name_ok(path + name, (size_t)(slash - path) - name))
        name = (size_t)(slash - path) + 1;
    if (s3_text_name_ok(path + name, n - name) && attr->version[0]) {
        listing_append(l, path, n, *attr);
        return;
    }
    bool is_marker = name == n;
    l->skipped += !is_marker;
    if (name > 0)
        listing_append_directory(l, path, name - 1, is_marker ? attr->mtime_ns : 0);
}

void http_listing_add_object(struct http_listing *l, const char *key, size_t n,
                             const struct zc_attr *attr)
{
    const char *name = listing_relative(l, key, &n);
    l->keys += name != NULL;
    if (l->from)
        listing_add_to_tree(l, name, n, attr);
    else if (name && n == 0)
        l->marker_ns = attr->mtime_ns;
    else if (name && s3_text_name_ok(name, n) && (attr->kind == ZC_KIND_DIR || attr->version[0]))
        listing_append(l, name, n, *attr);
    else
        l->skipped++;
}

static int listing_compare_names(const void *a, const void *b)
{
    return strcmp(((const struct zc_entry *)a)->name, ((const struct zc_entry *)b)->name);
}

/* Puts the directories first, sorted and without duplicates, and drops the files that they hide.
 * Files keep the store's order. */
static int listing_merge(struct http_listing *l)
{
    struct zc_entry *merged = calloc(l->n + 1, sizeof(*merged));
    size_t found = 0, n = 0;
    if (!merged)
        return -ENOMEM;
    for (size_t i = 0; i < l->n; i++) {
        if (l->entries[i].attr.kind == ZC_KIND_DIR)
            merged[found++] = l->entries[i];
    }
    qsort(merged, found, sizeof(*merged), listing_compare_names);
    for (size_t i = 0; i < found; i++) {
        if (n > 0 && listing_compare_names(&merged[n - 1], &merged[i]) == 0)
            free((char *)merged[i].name);
        else
            merged[n++] = merged[i];
    }
    size_t directories = n;
    for (size_t i = 0; i < l->n; i++) {
        const struct zc_entry *e = &l->entries[i];
        if (e->attr.kind == ZC_KIND_DIR)
            continue;
        if (bsearch(e, merged, directories, sizeof(*e), listing_compare_names)) {
            free((char *)e->name);
            l->skipped++;
        } else {
            merged[n++] = *e;
        }
    }
    free(l->entries);
    l->entries = merged;
    l->n = l->capacity = n;
    return 0;
}

int http_listing_finish(struct http_listing *l, struct zc_result *result)
{
    if (!l->error && (!l->from || !l->entries))
        l->error = listing_merge(l);
    if (l->error)
        return l->error;
    result->entries = l->entries;
    result->n = l->n;
    result->skipped = l->skipped;
    result->attr.mtime_ns = l->marker_ns;
    return 0;
}

void http_listing_free(struct http_listing *l)
{
    for (size_t i = 0; i < l->n; i++)
        free((char *)l->entries[i].name);
    free(l->entries);
    zc_buf_free(&l->previous);
}
