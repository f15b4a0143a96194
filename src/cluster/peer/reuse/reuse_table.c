/* SPDX-License-Identifier: Apache-2.0 */
/* The table of records about equivalent names: a ring buffer with a hash index. Both are allocated
 * with the first record. */
#include "cluster/peer/reuse/reuse_table.h"

#include <endian.h>
#include <string.h>

#define TABLE_BYTES_MAX (64 * ZC_MIB)

/* The directory under which the index stores the records. */
static const struct zc_digest table_listing = {.hi = 0x7265757365, .lo = 1};

struct reuse_entry {
    struct reuse_entry *next; /* in its bucket */
    uint64_t serial;
    size_t len;
    char encoded[];
};

bool reuse_record_encode(const struct reuse_record *r, struct zc_buf *out)
{
    uint8_t key[ZC_DIGEST_BYTES];
    size_t start = out->len;
    zc_digest_store(key, r->key);
    zc_buf_add(out, key, sizeof(key));
    for (unsigned i = 0; i < REUSE_TEXTS; i++) {
        const char *text = r->texts[i] ? r->texts[i] : "";
        zc_buf_add(out, text, strlen(text) + 1);
    }
    return !out->failed && out->len - start <= REUSE_RECORD_MAX;
}

bool reuse_record_decode(const char *p, size_t n, struct reuse_record *out)
{
    size_t at = ZC_DIGEST_BYTES;
    if (n < at || n > REUSE_RECORD_MAX)
        return false;
    out->key = zc_digest_load((const uint8_t *)p);
    for (unsigned i = 0; i < REUSE_TEXTS; i++) {
        size_t len = strnlen(p + at, n - at);
        if (len == n - at)
            return false;
        out->texts[i] = p + at;
        at += len + 1;
    }
    return at == n;
}

static struct zc_digest entry_key(const struct reuse_entry *e)
{
    return zc_digest_load((const uint8_t *)e->encoded);
}

/* Returns the pointer to the key's entry, or the NULL pointer that ends its bucket. */
static struct reuse_entry **table_link(struct reuse_table *t, struct zc_digest key)
{
    struct reuse_entry **link = &t->buckets[key.lo % t->capacity];
    while (*link && !zc_digest_eq(entry_key(*link), key))
        link = &(*link)->next;
    return link;
}

static struct reuse_entry *table_entry(struct reuse_table *t, struct zc_digest key)
{
    return t->ring ? *table_link(t, key) : NULL;
}

static void table_drop(struct reuse_table *t, struct reuse_entry *e)
{
    if (!e)
        return;
    *table_link(t, entry_key(e)) = e->next;
    t->ring[e->serial % t->capacity] = NULL;
    t->bytes -= e->len;
    free(e);
}

static bool table_insert(struct reuse_table *t, uint64_t serial, const char *encoded, size_t len)
{
    struct zc_digest key = zc_digest_load((const uint8_t *)encoded);
    if (!t->ring)
        t->ring = calloc(2 * (size_t)t->capacity, sizeof(struct reuse_entry *));
    if (!t->ring)
        return false;
    t->buckets = t->ring + t->capacity;
    t->serial = ZC_MAX(t->serial, serial + 1);
    table_drop(t, table_entry(t, key));
    table_drop(t, t->ring[serial % t->capacity]);
    struct reuse_entry *e = malloc(sizeof(*e) + len);
    if (!e)
        return false;
    *e = (struct reuse_entry){.serial = serial, .len = len};
    memcpy(e->encoded, encoded, len);
    *table_link(t, key) = t->ring[serial % t->capacity] = e;
    t->bytes += len;
    return true;
}

/* Returns the serial number for a record. If long records have used up the table's bytes, the ring
 * wraps around early. */
static uint64_t table_serial_for(struct reuse_table *t, struct zc_digest key)
{
    const struct reuse_entry *old = table_entry(t, key);
    uint64_t position = t->serial % t->capacity;
    if (old)
        return old->serial;
    if (t->bytes > TABLE_BYTES_MAX && !t->ring[position])
        return t->serial - position + t->capacity;
    return t->serial;
}

void reuse_table_put(struct reuse_table *t, const struct reuse_record *r)
{
    zc_autobuf struct zc_buf page = {0};
    uint64_t serial = 0;
    zc_buf_add(&page, &serial, sizeof(serial));
    if (!reuse_record_encode(r, &page))
        return;
    pthread_mutex_lock(&t->lock);
    serial = table_serial_for(t, r->key);
    bool added = table_insert(t, serial, page.p + sizeof(serial), page.len - sizeof(serial));
    pthread_mutex_unlock(&t->lock);
    memcpy(page.p, &(uint64_t){htole64(serial)}, sizeof(serial));
    if (added)
        zc_cache_put_listing(t->cache, table_listing, (uint32_t)(serial % t->capacity), page.p,
                             page.len);
}

bool reuse_table_get(struct reuse_table *t, struct zc_digest key, struct zc_buf *storage,
                     struct reuse_record *out)
{
    zc_buf_reset(storage);
    pthread_mutex_lock(&t->lock);
    const struct reuse_entry *e = table_entry(t, key);
    bool found = e && zc_buf_add(storage, e->encoded, e->len) == 0;
    pthread_mutex_unlock(&t->lock);
    return found && reuse_record_decode(storage->p, storage->len, out);
}

bool reuse_table_has(struct reuse_table *t, struct zc_digest key)
{
    pthread_mutex_lock(&t->lock);
    bool found = table_entry(t, key) != NULL;
    pthread_mutex_unlock(&t->lock);
    return found;
}

bool reuse_table_is_empty(struct reuse_table *t)
{
    pthread_mutex_lock(&t->lock);
    bool empty = t->bytes == 0;
    pthread_mutex_unlock(&t->lock);
    return empty;
}

static int table_load_page(void *user, uint32_t page, const void *p, size_t n)
{
    struct reuse_record r;
    uint64_t serial;
    if (n < sizeof(serial))
        return 0;
    memcpy(&serial, p, sizeof(serial));
    const char *encoded = (const char *)p + sizeof(serial);
    if (reuse_record_decode(encoded, n - sizeof(serial), &r))
        table_insert(user, le64toh(serial), encoded, n - sizeof(serial));
    return 0;
}

void reuse_table_init(struct reuse_table *t, struct zc_cache *cache, uint32_t capacity)
{
    *t = (struct reuse_table){.cache = cache, .capacity = capacity};
    pthread_mutex_init(&t->lock, NULL);
    zc_cache_get_listing(cache, table_listing, table_load_page, t);
}

void reuse_table_free(struct reuse_table *t)
{
    for (uint32_t i = 0; t->ring && i < t->capacity; i++)
        free(t->ring[i]);
    free(t->ring);
    pthread_mutex_destroy(&t->lock);
}
