/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache of listing pages.
 *
 * Nodes do not request the same pages: a recursive listing starts at the directory that a node
 * happens to need, and the key ranges of a large directory depend on timing. A query is therefore
 * also answered with the remainder of a page that includes its start.
 */
#include "cluster/peer/listing/listing_cache.h"

#include "base/digest.h"

/* Compares entries in key order, in which the name of a directory ends with '/'. */
static int entry_compare(const void *left, const void *right)
{
    const struct zc_entry *a = left, *b = right;
    size_t i = 0;
    while (a->name[i] && a->name[i] == b->name[i])
        i++;
    int next_a = !a->name[i] && a->attr.kind == ZC_KIND_DIR ? '/' : (unsigned char)a->name[i];
    int next_b = !b->name[i] && b->attr.kind == ZC_KIND_DIR ? '/' : (unsigned char)b->name[i];
    return next_a - next_b; /* a directory equals its descendants */
}

static struct zc_list *cache_bucket(struct listing_cache *cache, const struct listing_query *query)
{
    uint64_t hash = zc_hash64(query->group, query->path, strlen(query->path));
    return &cache->buckets[hash % LISTING_BUCKETS];
}

static bool page_is_of_listing(const struct listing_page *page, const struct listing_query *query)
{
    const struct listing_query *own = &page->query;
    return own->group == query->group &&
           (own->kind == LISTING_TREE) == (query->kind == LISTING_TREE) &&
           strcmp(own->path, query->path) == 0 && strcmp(own->source, query->source) == 0;
}

static bool page_has_query(const struct listing_page *page, const struct listing_query *query)
{
    return page->query.kind == query->kind && strcmp(page->query.start, query->start) == 0 &&
           page_is_of_listing(page, query);
}

/* Returns the offset of the first entry that follows `key`, or with `inclusive` also equals it. */
static size_t page_seek(const struct listing_page *page, const struct zc_entry *key, bool inclusive)
{
    struct listing_reader in = {.p = page->entries.p, .n = page->entries.len};
    struct zc_entry entry;
    size_t offset = 0;
    while (peer_listing_decode_entry(&in, &entry) && entry_compare(&entry, key) < !inclusive)
        offset = page->entries.len - in.n;
    return offset;
}

/* The page_covers functions return the offset at which a page answers a query, or -1. */

static ssize_t page_covers_after(const struct listing_page *page, const struct zc_entry *key)
{
    if (entry_compare(&page->first, key) > 0 || entry_compare(key, &page->last) >= 0)
        return -1;
    return (ssize_t)page_seek(page, key, false);
}

/* The page must begin with the last entries of `previous`, which proves that no name lies between
 * the two, whatever the store's order. */
static ssize_t page_covers_next(const struct listing_page *page,
                                const struct listing_page *previous)
{
    ssize_t overlap = page_covers_after(page, &previous->last);
    if (overlap <= 0)
        return -1;
    size_t tail = page_seek(previous, &page->first, true);
    if (previous->entries.len - tail != (size_t)overlap)
        return -1;
    return memcmp(previous->entries.p + tail, page->entries.p, (size_t)overlap) == 0 ? overlap : -1;
}

/* The page must include the whole directory `from`. */
static ssize_t page_covers_tree(const struct listing_page *page, const char *from)
{
    const struct zc_entry key = {.name = from, .attr.kind = ZC_KIND_DIR};
    const struct zc_entry start = {.name = page->query.start, .attr.kind = ZC_KIND_DIR};
    if (entry_compare(&start, &key) > 0 ||
        (page->head.next_token && entry_compare(&key, &page->last) >= 0))
        return -1;
    return (ssize_t)page_seek(page, &key, true);
}

static ssize_t page_covers(const struct listing_page *page, const struct listing_query *query,
                           const struct listing_page *previous)
{
    if (!page->complete || !page->entries.len || !page_is_of_listing(page, query))
        return -1;
    if (query->kind == LISTING_TREE)
        return page_covers_tree(page, query->start);
    if (query->kind == LISTING_AFTER)
        return page_covers_after(page, &(struct zc_entry){.name = query->start});
    return previous ? page_covers_next(page, previous) : -1;
}

static bool page_precedes(const struct listing_page *page, const struct listing_query *query)
{
    return query->kind == LISTING_TOKEN && page->complete && page->entries.len &&
           page->head.next_token && strcmp(page->head.next_token, query->start) == 0 &&
           page_is_of_listing(page, query);
}

struct listing_page *peer_listing_cache_find(struct listing_cache *cache,
                                             const struct listing_query *query, int64_t now_ns,
                                             size_t *offset)
{
    struct zc_list *bucket = cache_bucket(cache, query);
    const struct listing_page *previous = NULL;
    int64_t oldest_ns = now_ns - query->max_age_ns;
    *offset = 0;
    zc_list_each (struct listing_page, page, bucket, bucket) {
        if (page->listed_ns >= oldest_ns && page_has_query(page, query))
            return page;
        if (!previous && page_precedes(page, query))
            previous = page;
    }
    zc_list_each (struct listing_page, page, bucket, bucket) {
        ssize_t at = page->listed_ns >= oldest_ns ? page_covers(page, query, previous) : -1;
        if (at >= 0) {
            *offset = (size_t)at;
            return page;
        }
    }
    return NULL;
}

struct listing_page *peer_listing_cache_add(struct listing_cache *cache,
                                            const struct listing_query *query, int64_t now_ns)
{
    size_t bytes = sizeof(struct listing_page) + strlen(query->source) + strlen(query->path) +
                   strlen(query->start) + 3;
    struct listing_page *page = malloc(bytes);
    if (!page)
        return NULL;
    *page = (struct listing_page){.query = *query, .listed_ns = now_ns, .bytes = bytes};
    char *path = stpcpy(page->text, query->source) + 1;
    char *start = stpcpy(path, query->path) + 1;
    stpcpy(start, query->start);
    page->query.source = page->text;
    page->query.path = path;
    page->query.start = start;
    zc_list_init(&page->fifo);
    zc_list_init(&page->waiters);
    zc_list_push_front(cache_bucket(cache, query), &page->bucket);
    return page;
}

static bool page_store_entries(struct listing_page *page, const struct zc_result *result)
{
    zc_autofree struct zc_entry *sorted = calloc(result->n, sizeof(*sorted));
    struct zc_buf *entries = &page->entries;
    size_t last = 0;
    if (!sorted)
        return false;
    memcpy(sorted, result->entries, result->n * sizeof(*sorted));
    if (page->query.kind != LISTING_TREE) /* the backend has checked the order of a tree */
        qsort(sorted, result->n, sizeof(*sorted), entry_compare);
    for (size_t i = 0; i < result->n; i++) {
        last = entries->len;
        peer_listing_encode_entry(&sorted[i], entries);
    }
    if (entries->failed || !zc_resize(entries->p, entries->len + 1))
        return false;
    entries->cap = entries->len + 1;
    struct listing_reader head = {.p = entries->p, .n = entries->len};
    struct listing_reader tail = {.p = entries->p + last, .n = entries->len - last};
    return peer_listing_decode_entry(&head, &page->first) &&
           peer_listing_decode_entry(&tail, &page->last);
}

bool peer_listing_cache_complete(struct listing_cache *cache, struct listing_page *page,
                                 const struct zc_result *result)
{
    if (result->n && !page_store_entries(page, result))
        return false;
    if (result->next_token) {
        page->head.next_token = strdup(result->next_token);
        if (!page->head.next_token)
            return false;
        page->bytes += strlen(result->next_token);
    }
    page->head.attr.mtime_ns = result->attr.mtime_ns;
    page->head.skipped = result->skipped;
    struct zc_list *bucket = cache_bucket(cache, &page->query);
    zc_list_each_safe (struct listing_page, old, bucket, bucket) {
        if (old->complete && old->listed_ns <= page->listed_ns && page_has_query(old, &page->query))
            peer_listing_cache_remove(cache, old);
    }
    page->complete = true;
    page->bytes += page->entries.cap;
    cache->bytes += page->bytes;
    zc_list_push_back(&cache->fifo, &page->fifo);
    return true;
}

void peer_listing_cache_remove(struct listing_cache *cache, struct listing_page *page)
{
    if (page->complete)
        cache->bytes -= page->bytes;
    zc_list_del(&page->bucket);
    zc_list_del(&page->fifo);
    zc_buf_free(&page->entries);
    free((char *)page->head.next_token);
    free(page);
}

void peer_listing_cache_trim(struct listing_cache *cache, uint64_t bytes)
{
    zc_list_each_safe (struct listing_page, page, &cache->fifo, fifo) {
        if (cache->bytes <= bytes)
            break;
        peer_listing_cache_remove(cache, page);
    }
}

void peer_listing_cache_init(struct listing_cache *cache, uint64_t limit)
{
    for (size_t i = 0; i < LISTING_BUCKETS; i++)
        zc_list_init(&cache->buckets[i]);
    zc_list_init(&cache->fifo);
    cache->bytes = 0;
    cache->limit = limit;
}
